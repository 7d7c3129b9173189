"""The clients of ordinary_day.py. Each function runs one for a day, and returns its figures."""

from __future__ import annotations

import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterable
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from statistics import quantiles

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from pykbroker_conformance.clients import drivers
from pykbroker_conformance.clients.drivers.base import BrokerError, Driver, Message, Received
from pykbroker_conformance.clients.members import Member
from wire.stored.group_metadata import GroupMetadataKey, GroupMetadataValue

Figures = dict[str, float]

LIBRARIES = {
    "confluent-kafka": ("all", False),
    "aiokafka": ("1", False),
    "java": ("all", True),
    "sarama": ("1", False),
}
"""The default `acks` of each library, and whether it is idempotent by default."""
KEYS = 1000
RECORDS_PER_FLUSH = 10
FLUSH_INTERVAL_S = 0.2
BULK_RECORDS = 200_000
BULK_VALUE_BYTES = 1000
TRANSACTION_S = 60
TIMEOUT_S = 120.0
GROUP_METADATA_KEY = b"\0\x02"


@dataclass
class TimedMember(Member):
    """A group member that notes when it first gets each value."""

    arrivals: dict[bytes | None, float] = field(default_factory=dict)

    def polled(self, records: Iterable[Received]) -> None:
        records = list(records)
        now = time.monotonic()
        for record in records:
            self.arrivals.setdefault(record.value, now)
        super().polled(records)


class Service:
    """A producer of keyed records and a committing consumer, of one library. Its name is also its topic and its group."""

    def __init__(self, library: str, bootstrap: str) -> None:
        self.name = library
        self._driver: Driver = drivers.make(library, bootstrap)
        self._member = TimedMember(library, library, "range", threading.Condition())
        self._consumer = threading.Thread(target=self._consume, daemon=True)
        self._errors = 0
        self._sent_at: dict[bytes, float] = {}  # Only the acknowledged values.
        self._write_delays: list[float] = []

    def join_group(self) -> None:
        self._consumer.start()
        with self._member.changed:
            if not self._member.changed.wait_for(lambda: self._member.assigned, TIMEOUT_S):
                raise TimeoutError(f"the consumer of {self.name} got no partitions")

    def _consume(self) -> None:
        """Start the consumer again after an error, as an application's supervisor would."""
        while not self._member.leaving.is_set():
            try:
                self._driver.run_member(self._member)
            except BrokerError as error:
                self._report("consumer", error)
                time.sleep(1)

    def _report(self, client: str, error: Exception) -> None:
        self._errors += 1
        print(f"  the {client} of {self.name}: {error}", file=sys.stderr)

    def run(self, day_ended: threading.Event) -> Figures:
        self._produce(day_ended)
        with self._member.changed:
            self._member.changed.wait_for(lambda: not self._unread(), TIMEOUT_S)
        self._member.leaving.set()
        self._consumer.join(TIMEOUT_S)
        self._driver.close()
        return self._figures()

    def _produce(self, day_ended: threading.Event) -> None:
        acks, is_idempotent = LIBRARIES[self.name]
        first = 0
        with self._driver.producer(acks=acks, idempotent=is_idempotent) as producer:
            while not day_ended.wait(FLUSH_INTERVAL_S):
                numbers = range(first, first + RECORDS_PER_FLUSH)
                first = numbers.stop
                values = [b"%0200d" % number for number in numbers]
                begin = time.monotonic()
                try:
                    for number, value in zip(numbers, values, strict=True):
                        producer.send(self.name, Message(value, b"key-%d" % (number % KEYS), partition=None))
                    producer.flush(TIMEOUT_S)
                except BrokerError as error:
                    self._report("producer", error)
                    continue
                self._write_delays.append(time.monotonic() - begin)
                self._sent_at |= dict.fromkeys(values, begin)

    def _unread(self) -> int:
        return len(self._sent_at.keys() - self._member.arrivals.keys())

    def _figures(self) -> Figures:
        arrivals = self._member.arrivals
        read_delays = [arrivals[value] - sent for value, sent in self._sent_at.items() if value in arrivals]
        readings = Counter((record.partition, record.offset) for record in self._member.seen)
        return {
            "errors": self._errors,
            "lost records": self._unread(),
            "records stored twice": len(readings) - len(arrivals),
            "records read twice": readings.total() - len(readings),
            **delay_figures("write", self._write_delays),
            **delay_figures("delivery", read_delays),
        }


def delay_figures(name: str, delays: list[float]) -> Figures:
    return {f"median {name}, s": quantiles(delays, n=2)[0], f"longest {name}, s": max(delays)}


def bulk_load(bootstrap: str, topic: str) -> Figures:
    """Write as fast as possible with acks=1. Run this in a process of its own, because it keeps the interpreter busy."""
    failures: list[KafkaError] = []
    settings = {"bootstrap.servers": bootstrap, "acks": 1, "log_level": 0, "delivery.report.only.error": True}
    producer = Producer(settings | {"on_delivery": lambda error, _message: failures.append(error)})
    begin = time.monotonic()
    for number in range(BULK_RECORDS):
        while True:
            try:
                producer.produce(topic, (b"%d" % number).ljust(BULK_VALUE_BYTES))
                break
            except BufferError:
                producer.poll(0.05)
    producer.flush()
    return {"errors": len(failures), "duration, s": time.monotonic() - begin}


def long_transaction(bootstrap: str, topic: str) -> Figures:
    """Write a record every second in one transaction, and commit it after a minute."""
    settings = {"bootstrap.servers": bootstrap, "transactional.id": topic, "log_level": 0}
    producer = Producer(settings | {"transaction.timeout.ms": int(TRANSACTION_S + TIMEOUT_S) * 1000})
    try:
        producer.init_transactions(TIMEOUT_S)
        producer.begin_transaction()
        for number in range(TRANSACTION_S):
            producer.produce(topic, b"%d" % number)
            producer.poll(0)
            time.sleep(1)
        begin = time.monotonic()
        producer.commit_transaction(TIMEOUT_S)
    except KafkaException as error:
        print(f"  the transaction: {error}", file=sys.stderr)
        return {"errors": 1}
    return {"errors": 0, "commit, s": time.monotonic() - begin}


def timed_command(executable: str, bootstrap: str, *arguments: str | Path) -> Figures:
    begin = time.monotonic()
    command = [executable, *map(str, arguments), "--bootstrap-server", bootstrap]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        print(f"  {arguments[0]}: {done.stderr.strip().splitlines()[-1]}", file=sys.stderr)
        return {"errors": 1}
    return {"errors": 0, "duration, s": time.monotonic() - begin}


def stored_records(bootstrap: str, topic: str) -> list[tuple[bytes | None, bytes | None]]:
    """Return the committed keys and values of a topic."""
    settings = {
        "bootstrap.servers": bootstrap,
        "group.id": "unused",
        "enable.auto.commit": False,
        "log_level": 0,
    }
    with closing(
        Consumer(settings | {"enable.partition.eof": True, "fetch.queue.backoff.ms": 10})
    ) as consumer:
        unfinished = set(consumer.list_topics(topic, TIMEOUT_S).topics[topic].partitions)
        consumer.assign([TopicPartition(topic, partition, offset=-2) for partition in unfinished])
        records = []
        while unfinished:
            message = consumer.poll(TIMEOUT_S)
            if message is None:
                raise TimeoutError(f"the partitions {sorted(unfinished)} of {topic} could not be read")
            if message.error() is None:
                records.append((message.key(), message.value()))
            elif message.error().code() == KafkaError._PARTITION_EOF:
                unfinished.discard(message.partition())
    return records


def count_numbers(bootstrap: str, topic: str, expected: int) -> Figures:
    """Compare a topic with the `expected` different values that were written to it."""
    values = Counter(value for _, value in stored_records(bootstrap, topic))
    return {"lost records": expected - len(values), "records stored twice": values.total() - len(values)}


def generations(bootstrap: str) -> dict[str, int]:
    """Return each group's last generation that had members. Every rebalance starts a new one."""
    found = {}
    for key, value in stored_records(bootstrap, "__consumer_offsets"):
        if key and value and key.startswith(GROUP_METADATA_KEY):
            group = GroupMetadataValue.parse(int.from_bytes(value[:2]), value, 2)[0]
            if group.members:
                found[GroupMetadataKey.parse(2, key, 2)[0].group] = group.generation
    return found
