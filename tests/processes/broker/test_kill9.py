"""Repeated `kill -9` loses, duplicates and reorders no record of an idempotent producer.

A librdkafka producer (acks=all, five requests in flight) writes increasing numbers under several keys. Each round kills
the broker while batches are in flight, and restarts it on the same port and data. Every other round first drops the
broker's responses, so that requests are stored but not acknowledged. A group commits offsets meanwhile. At the end, each
key must have the values 0, 1, 2, ..., each acknowledged record must be at its acknowledged offset, and the last committed
offsets must be stored.

The page cache survives SIGKILL; tests/unit/log simulates power failures.
PYKBROKER_KILL_ROUNDS sets the number of rounds, and PYKBROKER_KILL_RECORDS the total number of acknowledged records.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pykbroker_conformance.harness.process import PykbrokerProcess
from tests.support.processes.dropping_proxy import DroppingProxy
from tests.support.waiting import DEADLINE_S, eventually

confluent_kafka = pytest.importorskip("confluent_kafka")

ROUNDS = int(os.environ.get("PYKBROKER_KILL_ROUNDS", "10"))
RECORDS = int(os.environ.get("PYKBROKER_KILL_RECORDS", "0"))
SLOWEST = 200  # records per second
PARTITIONS, KEYS = 6, 12
RECORDS_A_SECOND, MOST_WAITING = 6000, 5000
IN_FLIGHT = 5  # requests; librdkafka keeps one or two of each partition in flight when it is idempotent
TOPIC, GROUP = "counted", "counters"


class CountingProducer:
    """A thread that produces the next number of each key in turn, until it is stopped."""

    def __init__(self, bootstrap: str) -> None:
        self._producer = confluent_kafka.Producer(
            {
                "bootstrap.servers": bootstrap,
                "enable.idempotence": True,
                "acks": "all",
                "max.in.flight.requests.per.connection": IN_FLIGHT,
                "linger.ms": 2,
                "batch.num.messages": 50,  # many small batches, so that some are always in flight
                "message.timeout.ms": 0,  # The restarts can take minutes, and each wait has its own deadline.
                "reconnect.backoff.ms": 10,
                "reconnect.backoff.max.ms": 50,
                "retry.backoff.ms": 10,
                "log_level": 0,
            }
        )
        self.acknowledged: dict[tuple[int, int], tuple[bytes, bytes]] = {}
        self.errors: list[str] = []
        self.sent = 0
        self._progress = threading.Condition()
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def start(self) -> None:
        self._thread.start()

    def _delivered(self, error: object, message: Any) -> None:
        if error is not None:
            self.errors.append(str(error))
            return
        place = (message.partition(), message.offset())
        if place in self.acknowledged:
            self.errors.append(f"offset acknowledged twice: {place}")
        self.acknowledged[place] = (message.key(), message.value())

    def _run(self) -> None:
        while not self._stop.is_set():
            room = MOST_WAITING - len(self._producer)  # Bound the backlog on a slow machine.
            for _ in range(min(room, RECORDS_A_SECOND // 200)):
                number, key = divmod(self.sent, KEYS)
                self._producer.produce(
                    TOPIC,
                    b"%d" % number,
                    b"key-%d" % key,
                    partition=key % PARTITIONS,
                    on_delivery=self._delivered,
                )
                self.sent += 1
            self._producer.poll(0.005)
            with self._progress:
                self._progress.notify_all()

    def wait_acknowledged(self, more: int) -> None:
        """Wait until this many further records have been acknowledged."""
        wanted = len(self.acknowledged) + more
        with self._progress:
            reached = self._progress.wait_for(
                lambda: len(self.acknowledged) >= wanted or bool(self.errors), DEADLINE_S + more / SLOWEST
            )
        assert not self.errors, self.errors[:3]
        assert reached, f"{len(self.acknowledged)} of {wanted} acknowledged, {self.sent} sent"

    def stop(self) -> None:
        self._stop.set()
        self._thread.join(DEADLINE_S)

    def finish(self) -> None:
        self.stop()
        assert not self._producer.flush(DEADLINE_S), "records left without an acknowledgement"
        assert not self.errors, self.errors[:3]


@pytest.fixture
def proxy() -> Iterator[DroppingProxy]:
    made = DroppingProxy()
    yield made
    made.close()


@pytest.fixture
def broker(tmp_path: Path, proxy: DroppingProxy) -> Iterator[PykbrokerProcess]:
    """A broker that clients reach through the proxy."""
    made = PykbrokerProcess(
        tmp_path / "broker", {"advertised.listeners": f"PLAINTEXT://127.0.0.1:{proxy.port}"}
    )
    made.start()
    proxy.target = made.bootstrap
    yield made
    made.close()


def create_topic(bootstrap: str) -> None:
    from confluent_kafka.admin import AdminClient, NewTopic

    client = AdminClient({"bootstrap.servers": bootstrap})
    client.create_topics([NewTopic(TOPIC, PARTITIONS, 1)])[TOPIC].result(DEADLINE_S)


def commit(bootstrap: str, offsets: dict[int, int]) -> None:
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": GROUP, "log_level": 0})
    places = [confluent_kafka.TopicPartition(TOPIC, p, offset) for p, offset in offsets.items()]

    def is_committed() -> bool:
        try:
            consumer.commit(offsets=places, asynchronous=False)
        except confluent_kafka.KafkaException as error:
            if error.args[0].retriable():  # The coordinator is still loading.
                return False
            raise
        return True

    eventually(is_committed)
    consumer.close()


def committed(bootstrap: str) -> dict[int, int]:
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": GROUP, "log_level": 0})
    asked = [confluent_kafka.TopicPartition(TOPIC, p) for p in range(PARTITIONS)]
    found = consumer.committed(asked, timeout=DEADLINE_S)
    consumer.close()
    return {place.partition: place.offset for place in found}


def read_all(bootstrap: str) -> list[list[Any]]:
    """Return every record of every partition."""
    consumer = confluent_kafka.Consumer(
        {"bootstrap.servers": bootstrap, "group.id": "reader", "enable.auto.commit": False, "log_level": 0}
    )
    places = [confluent_kafka.TopicPartition(TOPIC, p, 0) for p in range(PARTITIONS)]
    ends = [consumer.get_watermark_offsets(place, timeout=DEADLINE_S)[1] for place in places]
    consumer.assign(places)
    records: list[list[Any]] = [[] for _ in places]
    while any(len(got) < end for got, end in zip(records, ends, strict=True)):
        messages = eventually(
            lambda: consumer.consume(10_000, 0.5),
            what=lambda: f"more records, after {[len(got) for got in records]} of {ends}",
        )
        for message in messages:
            assert message.error() is None, message.error()
            records[message.partition()].append(message)
    consumer.close()
    return records


def check(records: list[list[Any]], counter: CountingProducer) -> None:
    """Assert that offsets and each key's values are consecutive, and that every acknowledged record is at its offset."""
    seen: dict[bytes, int] = {}
    total = 0
    for partition, messages in enumerate(records):
        for offset, message in enumerate(messages):
            assert message.offset() == offset, f"partition {partition} skips from {offset - 1}"
            key, number = message.key(), int(message.value())
            expected = seen.get(key, -1) + 1
            assert number == expected, f"{key!r}: expected {expected}, found {number} at {partition}:{offset}"
            seen[key] = number
            promised = counter.acknowledged.get((partition, offset))
            assert promised == (key, message.value()), f"{partition}:{offset} was acknowledged as {promised}"
            total += 1
    assert total == counter.sent == len(counter.acknowledged)
    print(f"{total:,} records were acknowledged, and each is there once")


def test_idempotent_producer_writes_exactly_once_across_kills(
    broker: PykbrokerProcess, proxy: DroppingProxy
) -> None:
    """Recovery restores each producer's last five batches, so that it detects their retries (KIP-98)."""
    create_topic(broker.bootstrap)
    counter = CountingProducer(broker.bootstrap)
    counter.start()
    try:
        counter.wait_acknowledged(500)
        for round_number in range(ROUNDS):
            offsets = dict.fromkeys(range(PARTITIONS), round_number * 10 + 1)
            commit(broker.bootstrap, offsets)
            counter.wait_acknowledged(max(200 + 37 * (round_number % 7), RECORDS // ROUNDS))
            if round_number % 2:
                proxy.drop_responses()
                assert proxy.wait_dropped(IN_FLIGHT), (
                    "the producer has fewer requests in flight than expected"
                )
            broker.kill9()
            proxy.forward()
            broker.start()
            assert committed(broker.bootstrap) == offsets, f"committed offsets after round {round_number}"
        counter.wait_acknowledged(500)
    finally:
        counter.stop()
    counter.finish()
    check(read_all(broker.bootstrap), counter)
