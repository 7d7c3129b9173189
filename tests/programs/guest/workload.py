"""Clients that run transactions, overwrite compacted keys and create topics, and the check of what was acknowledged.

The clients append a line `EVENT NUMBER` to a history file for each acknowledgement, so they can be killed at any time.
"""

from __future__ import annotations

import itertools
import threading
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from pathlib import Path

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

TIMEOUT_S = 300
PARTITIONS = 3  # of the topic "orders", which the manual creates
KEYS = 20
GROUP = {"group.id": "copier", "enable.auto.commit": False, "isolation.level": "read_committed"}
TRANSACTIONAL = {"transactional.id": "copier", "transaction.timeout.ms": TIMEOUT_S * 1000}


def key_of(number: int) -> int:
    """Return the key of a compacted record. Every tenth key is never overwritten, so compaction must keep it."""
    return number % KEYS if number % 10 else number


class Workload:
    def __init__(self, settings: dict[str, str], history: Path) -> None:
        self._settings, self._history = settings, history

    def prepare(self) -> None:
        self._history.write_text("")
        config = {"cleanup.policy": "compact", "segment.bytes": "4096", "min.cleanable.dirty.ratio": "0.01"}
        admin = AdminClient(self._settings)
        admin.create_topics([NewTopic("compacted", 1, config=config)])["compacted"].result()

    def _record(self, event: str, number: int) -> None:
        with self._history.open("a") as file:
            file.write(f"{event} {number}\n")

    def events(self) -> dict[str, set[int]]:
        found = defaultdict(set)
        for event, number in map(str.split, self._history.read_text().splitlines()):
            found[event].add(int(number))
        return found

    def run(self, first: int) -> None:
        """Run the clients until the process is killed. They number their operations from `first`."""

        def repeat(client: Callable[[Iterator[int]], None]) -> None:
            numbers = itertools.count(first)
            while True:
                with suppress(KafkaException):
                    client(numbers)

        for client in self._transact, self._overwrite:
            threading.Thread(target=repeat, args=[client]).start()
        repeat(self._create_topics)

    def _transact(self, numbers: Iterator[int]) -> None:
        producer, consumer = Producer(self._settings | TRANSACTIONAL), Consumer(self._settings | GROUP)
        producer.init_transactions(TIMEOUT_S)
        for number in numbers:
            producer.begin_transaction()
            for index in range(PARTITIONS):
                producer.produce("orders", str(number), partition=index)
            offsets = [TopicPartition("orders", 0, number)]
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), TIMEOUT_S)
            producer.flush(TIMEOUT_S)
            if number % 4:
                self._record("committing", number)
                producer.commit_transaction(TIMEOUT_S)
                self._record("committed", number)
            else:
                producer.abort_transaction(TIMEOUT_S)

    def _overwrite(self, numbers: Iterator[int]) -> None:
        def on_delivery(error: KafkaError | None, message: Message) -> None:
            if error is None:
                self._record("written", int(message.value() or b""))

        producer = Producer(self._settings | {"enable.idempotence": True})
        for number in numbers:
            producer.produce("compacted", f"{number:100}", str(key_of(number)), on_delivery=on_delivery)
            if number % 5 == 0:
                producer.flush(TIMEOUT_S)

    def _create_topics(self, numbers: Iterator[int]) -> None:
        """Create topics, and delete most of them again so that startup stays short."""
        admin = AdminClient(self._settings)
        for number in numbers:
            name = f"topic-{number}"
            admin.create_topics([NewTopic(name, 2, config={"retention.bytes": str(number)})])[name].result()
            self._record("created", number)
            if number % 8:
                self._record("deleting", number)
                admin.delete_topics([name])[name].result()
                self._record("deleted", number)

    def check(self) -> str:
        """Check that everything acknowledged has survived, and return a summary."""
        events = self.events()
        checks = self._check_transactions, self._check_compaction, self._check_topics
        return ", ".join(check(events) for check in checks)

    def _check_transactions(self, events: dict[str, set[int]]) -> str:
        # This ends the open transaction.
        Producer(self._settings | TRANSACTIONAL).init_transactions(TIMEOUT_S)
        counts = Counter(self._read("orders", PARTITIONS))
        assert not (lost := events["committed"] - counts.keys()), f"lost transactions: {lost}"
        assert not (extra := counts.keys() - events["committing"]), (
            f"aborted transactions are visible: {extra}"
        )
        broken = {number for number, count in counts.items() if count != PARTITIONS}
        assert not broken, f"partial or duplicated transactions: {broken}"
        with closing(Consumer(self._settings | GROUP)) as consumer:
            (committed,) = consumer.committed([TopicPartition("orders", 0)], TIMEOUT_S)
        assert committed.offset == max(counts), f"{committed} is not of the last transaction, {max(counts)}"
        return f"{len(events['committed'])} transactions"

    def _check_compaction(self, events: dict[str, set[int]]) -> str:
        stored = self._read("compacted", 1)
        assert stored == sorted(set(stored)), "compacted records are duplicated or out of order"
        latest = {key_of(number): number for number in stored}
        lost = {number for number in events["written"] if latest.get(key_of(number), -1) < number}
        assert not lost, f"lost compacted records: {lost}"
        return f"{len(events['written'])} records compacted to {len(stored)}"

    def _check_topics(self, events: dict[str, set[int]]) -> str:
        admin = AdminClient(self._settings)
        topics = {
            int(name.removeprefix("topic-")): topic
            for name, topic in admin.list_topics(timeout=TIMEOUT_S).topics.items()
            if name.startswith("topic-")
        }
        assert not (lost := events["created"] - events["deleting"] - topics.keys()), f"lost topics: {lost}"
        assert not (back := events["deleted"] & topics.keys()), f"deleted topics are back: {back}"
        for number, topic in topics.items():
            (config,) = admin.describe_configs([ConfigResource("topic", topic.topic)]).values()
            assert config.result()["retention.bytes"].value == str(number), f"{topic} has lost its settings"
            assert sum(each.leader >= 0 for each in topic.partitions.values()) == 2, f"{topic} is incomplete"
        return f"{len(events['created'])} topics created and {len(events['deleted'])} deleted"

    def _read(self, topic: str, partitions: int) -> list[int]:
        numbers, ended = [], set()
        with closing(Consumer(self._settings | GROUP | {"enable.partition.eof": True})) as consumer:
            consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in range(partitions)])
            while len(ended) < partitions:
                message = consumer.poll(TIMEOUT_S)
                assert message is not None, f"cannot read {topic}"
                if message.error() is None:
                    numbers.append(int(message.value() or b""))
                else:
                    assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                    ended.add(message.partition())
        return numbers
