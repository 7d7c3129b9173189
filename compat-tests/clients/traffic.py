"""Background producers and consumers that verify delivery while a test disrupts the cluster."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator, Sequence

from pykbroker_conformance.clients.drivers.base import Driver, Message
from pykbroker_conformance.clients.members import Group
from pykbroker_conformance.frame import Kafka, Topic, eventually

PARTITIONS = 3
MESSAGES_PER_FLUSH = 30
FLUSH_INTERVAL_S = 0.02  # Leaves CPU time for the other clients.
PROGRESS_TIMEOUT_S = 60.0
STOP_TIMEOUT_S = 20.0


class ClientFailed(Exception):
    """A client stopped with an error."""


class Traffic:
    """An idempotent producer of numbered messages, and a consumer group, of one library."""

    def __init__(self, driver: Driver, topic: Topic, group: str) -> None:
        self.driver, self.topic = driver, topic
        assignor = "range" if "range" in driver.assignors else min(driver.assignors)
        self.group = Group(driver, group, topic.name, assignor)
        self.acknowledged = 0
        self._stop = threading.Event()
        self._error: BaseException | None = None
        self._thread = threading.Thread(target=self._produce, daemon=True)

    def start(self) -> None:
        self.group.join()
        self._thread.start()

    def _produce(self) -> None:
        try:
            with self.driver.producer(idempotent=True) as producer:
                while not self._stop.wait(FLUSH_INTERVAL_S):
                    sent = range(self.acknowledged, self.acknowledged + MESSAGES_PER_FLUSH)
                    for number in sent:
                        message = Message(b"%d" % number, partition=number % PARTITIONS)
                        producer.send(self.topic.name, message)
                    producer.flush(PROGRESS_TIMEOUT_S)
                    self.acknowledged = sent.stop
        except BaseException as error:
            self._error = error

    def check(self) -> None:
        for error in (self._error, *(member.error for member in self.group.members)):
            if error is not None:
                raise ClientFailed(f"{self.driver.name}: {error!r}") from error

    def progress(self) -> tuple[int, int]:
        self.check()
        return self.acknowledged, len(self.group.processed())

    def finish(self, kafka: Kafka) -> None:
        """Stop, and assert that every message was stored once and in order, and read in that order."""
        self._stop.set()
        self._thread.join(PROGRESS_TIMEOUT_S)
        self.check()
        assert not self._thread.is_alive(), f"{self.driver.name} is still waiting for acknowledgements"
        for partition in range(PARTITIONS):
            stored = [int(record.value or b"") for record in kafka.records(self.topic, partition=partition)]
            expected = list(range(partition, self.acknowledged, PARTITIONS))
            assert stored == expected, f"{self.driver.name}: {difference(expected, stored)}"
        try:
            self.group.wait(
                "all records", lambda: len(set(self._read())) >= self.acknowledged, PROGRESS_TIMEOUT_S
            )
        except AssertionError as error:
            raise AssertionError(f"{self.driver.name}: {error}; {self._unread()}") from None
        self.group.close()
        first_readings = list(dict.fromkeys(self._read()))
        for partition in range(PARTITIONS):
            read = [offset for where, offset in first_readings if where == partition]
            assert read == list(range(len(read))), f"{self.driver.name}: the group read out of order"

    def stop(self) -> None:
        """Stop all clients without verifying anything."""
        self._stop.set()
        for member in self.group.members:
            member.leaving.set()
        for thread in (self._thread, *(member.thread for member in self.group.members)):
            if thread is not None:
                thread.join(STOP_TIMEOUT_S)

    def _read(self) -> list[tuple[int, int]]:
        """Return (partition, offset) of all polled records, since a commit's response may be lost with the broker."""
        return [(record.partition, record.offset) for record in self.group.seen()]

    def _unread(self) -> str:
        everything = {(number % PARTITIONS, number // PARTITIONS) for number in range(self.acknowledged)}
        missing = sorted(everything - set(self._read()))
        return f"{len(missing)} unread, starting with (partition, offset) {missing[:5]}"


def difference(expected: Sequence[int], stored: Sequence[int]) -> str:
    lost, unexpected = sorted(set(expected) - set(stored)), sorted(set(stored) - set(expected))
    duplicated = len(stored) - len(set(stored))
    return f"{len(lost)} lost {lost[:5]}, {duplicated} duplicated, {len(unexpected)} extra {unexpected[:5]}, or reordered"


@contextlib.contextmanager
def started(traffic: Sequence[Traffic]) -> Iterator[None]:
    for each in traffic:
        each.start()
    try:
        yield
    finally:
        for each in traffic:
            each.stop()


def wait_for_progress(traffic: Sequence[Traffic]) -> None:
    """Wait until every client has produced and consumed more records."""
    before = {each: each.progress() for each in traffic}

    def all_progressed() -> bool:
        for each, (acknowledged, taken) in before.items():
            now = each.progress()
            assert now[0] > acknowledged, f"{each.driver.name}: nothing acknowledged after {acknowledged}"
            assert now[1] > taken, f"{each.driver.name}: nothing read after {taken}: {each.group.describe()}"
        return True

    eventually(all_progressed, PROGRESS_TIMEOUT_S)
