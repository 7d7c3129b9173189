"""A confluent-kafka producer and consumer that run through a fault, and the checks of their histories.

An idempotent producer writes to all partitions of a topic, and one group member commits what it has read. The library
must recover from every fault by itself, so any delivery error is a violation.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import count
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from pykbroker_conformance.faults.clients import offset_of
from tests.support.faults.history_check import History, describe_anomalies, value_of
from tests.support.processes.background import BackgroundThread
from tests.support.waiting import DEADLINE_S, eventually

STEP_S = 0.02
MAX_IN_FLIGHT = 2000  # Per partition. Records that wait for a leader stay in the client's memory.
CONSUME_BATCH = 500
QUIET = {"log_level": 0}
COMMON = QUIET | {"socket.timeout.ms": 10_000}
"""By default, librdkafka waits for a minute before it abandons a silent broker."""


class RecordingProducer(BackgroundThread):
    """Produce numbered records to all partitions at a steady rate.

    Attributes:
        acknowledged: For each partition, the offset of each record number.
        errors: The delivery errors.
    """

    def __init__(self, bootstrap: str, topic: str, partitions: int, per_second: int) -> None:
        self.acknowledged: list[dict[int, int]] = [{} for _ in range(partitions)]
        self.errors: list[str] = []
        self.sent = [0] * partitions
        self._topic = topic
        self._per_step = max(1, round(per_second * STEP_S / partitions))
        self._producer = Producer(
            COMMON | {"bootstrap.servers": bootstrap, "enable.idempotence": True, "acks": "all"}
        )
        self._has_failed = False
        super().__init__()

    def __exit__(self, *exc: object) -> None:
        """Stop producing. If the test has failed, discard the records in flight instead of waiting for them."""
        self._has_failed = any(exc)
        super().__exit__(*exc)

    def _run(self) -> None:
        while not self._stopped.wait(STEP_S):
            for index in range(len(self.sent)):
                if self.sent[index] - len(self.acknowledged[index]) < MAX_IN_FLIGHT:
                    self._send(index)
            self._producer.poll(0)
        if self._has_failed:
            self._producer.purge()
        self._producer.flush(DEADLINE_S)

    def _send(self, index: int) -> None:
        for number in range(self.sent[index], self.sent[index] + self._per_step):

            def on_delivery(error: KafkaError | None, message: Message, number: int = number) -> None:
                if error is None:
                    self.acknowledged[index][number] = offset_of(message)
                else:
                    self.errors.append(f"record {number} of {self._topic}-{index} failed: {error}")

            self._producer.produce(self._topic, value_of(number, 1), partition=index, on_delivery=on_delivery)
        self.sent[index] += self._per_step

    @property
    def total(self) -> int:
        """The number of acknowledged records."""
        return sum(map(len, self.acknowledged))

    def stalled_partitions(self, since: Sequence[int]) -> list[int]:
        """Return the partitions with no acknowledged record that was sent after `since`, a copy of `sent`."""
        return [index for index, before in enumerate(since) if len(self.acknowledged[index]) <= before]


class RecordingConsumer(BackgroundThread):
    """Consume a topic in a group, and commit after each batch.

    Attributes:
        read: For each partition, the records received during each assignment, that is, between two rebalances.
        committed: The last acknowledged commit of each partition.
        violations: The assignments that began before a committed offset.
    """

    def __init__(self, bootstrap: str, topic: str, group: str) -> None:
        self.read: dict[int, dict[str, list[tuple[int, bytes]]]] = defaultdict(lambda: defaultdict(list))
        self.committed: dict[int, int] = defaultdict(int)
        self.violations: list[str] = []
        self._uncommitted: dict[int, int] = {}
        self._topic = topic
        self._assignments = count(1)
        self._assignment = ""
        self._consumer = Consumer(
            COMMON
            | {
                "bootstrap.servers": bootstrap,
                "group.id": group,
                "enable.auto.commit": False,
                "auto.offset.reset": "earliest",
            }
        )
        super().__init__()

    def _run(self) -> None:
        def on_assign(*_: object) -> None:
            self._assignment = f"the group, in its assignment {next(self._assignments)},"

        self._consumer.subscribe([self._topic], on_assign=on_assign)
        while not self._stopped.is_set():
            messages = [each for each in self._consumer.consume(CONSUME_BATCH, 0.2) if not each.error()]
            for message in messages:
                self._record(message.partition(), message.offset(), message.value())
            self._uncommitted |= {each.partition(): (each.offset() or 0) + 1 for each in messages}
            if self._uncommitted:
                self._commit()
        self._consumer.close()

    def _record(self, partition: int, offset: int, value: bytes) -> None:
        assignment = self.read[partition][self._assignment]
        if not assignment and offset < self.committed[partition]:
            self.violations.append(
                f"the group resumed at offset {offset} of partition {partition}, although offset"
                f" {self.committed[partition]} was committed"
            )
        assignment.append((offset, value))

    def _commit(self) -> None:
        """Commit the pending offsets. Those that fail stay pending."""
        wanted = [
            TopicPartition(self._topic, partition, offset) for partition, offset in self._uncommitted.items()
        ]
        with suppress(KafkaException):
            for each in self._consumer.commit(offsets=wanted, asynchronous=False):
                if each.error is None:
                    self.committed[each.partition] = self._uncommitted.pop(each.partition)


def read_partitions(bootstrap: str, topic: str, partitions: int) -> Iterator[list[tuple[int, bytes]]]:
    """Yield the offsets and values that a new consumer reads from each partition."""
    consumer = Consumer(
        COMMON | {"bootstrap.servers": bootstrap, "group.id": "at the end", "enable.partition.eof": True}
    )
    try:
        for index in range(partitions):
            consumer.assign([TopicPartition(topic, index, 0)])
            found = []
            at_end = False
            while not at_end:
                messages = eventually(
                    lambda: consumer.consume(CONSUME_BATCH, 0.2), what=f"the end of {topic}-{index}"
                )
                for message in messages:
                    if message.error() is None:
                        found.append((message.offset(), message.value()))
                    at_end |= is_partition_eof(message)
            yield found
    finally:
        consumer.close()


def is_partition_eof(message: Any) -> bool:
    return message.error() is not None and message.error().code() == KafkaError._PARTITION_EOF


def violations(
    topic: str,
    producer: RecordingProducer,
    consumer: RecordingConsumer,
    stored: Sequence[list[tuple[int, bytes]]],
) -> list[str]:
    """Describe every violation in the clients' histories. The group must have consumed all records."""
    found = [*producer.errors, *consumer.violations]
    for index, records in enumerate(stored):
        read = consumer.read[index]
        found += describe_anomalies(
            History(f"{topic}-{index}", producer.acknowledged[index], dict(read), records)
        )
        seen = {offset for assignment in read.values() for offset, _ in assignment}
        if missed := [offset for offset, _ in records if offset not in seen]:
            found.append(
                f"{topic}-{index}: the group skipped {len(missed)} records, starting at offset {missed[0]}"
            )
    return found
