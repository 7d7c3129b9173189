"""Workloads shaped like production services: many partitions, idempotent producers, compression and consumer groups.

Records are produced at a fixed rate, so batches are as small as a real service's. The results are the delay until a record
is consumed, the writes of the broker's disk, and the broker's CPU time.
"""

from __future__ import annotations

import json
import random
import struct
import time
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from statistics import mean

from clients import TIMEOUT_S, Figures, client_config, fresh_topic
from confluent_kafka import Consumer, Producer
from disks import disk_writes
from peers import Target
from procfs import CpuMeter

DURATION_S = 6.0
WARM_UP_SHARE = 1 / 3  # The first records create files, so the delay and the disk's writes omit them.
DISTINCT_VALUES, DISTINCT_KEYS = 1000, 100_003
MAX_BURST = 2000  # The most records that a late producer sends without a pause.
SENT_AT = struct.Struct("d")  # The first bytes of each value are the monotonic time at which it was produced.
# `consume` returns only a full batch before its timeout, so a longer one would add to the measured delay.
TIMED_POLL_S = 0.002
POLL_S = 0.1


@dataclass(frozen=True, slots=True)
class Workload:
    """Producers that write `records_per_s` in total to one topic, and `groups` of one consumer that each read all of it."""

    partitions: int
    producers: int
    records_per_s: int
    groups: int
    producer_config: dict[str, object] = field(default_factory=dict)
    replicas: int = 1


WORKLOADS = {
    "service": Workload(12, 4, 2_000, 2),
    "keyed": Workload(100, 4, 2_000, 1),
    "sparse": Workload(1000, 4, 2_000, 1),
    "wide": Workload(100, 4, 20_000, 2),
    "lz4": Workload(32, 2, 40_000, 1, {"compression.type": "lz4", "linger.ms": 50}),
    "zstd": Workload(32, 2, 40_000, 1, {"compression.type": "zstd", "linger.ms": 50}),
    "fan-out": Workload(12, 1, 2_000, 20),
}


class DiskMeter:
    """Measures the writes of a broker's disk, from its creation on."""

    def __init__(self, target: Target) -> None:
        self._path = None if target.process is None else target.process.work_dir
        self._before = None if self._path is None else disk_writes(self._path)
        self._begin = time.monotonic()

    def figures(self, record_bytes: float) -> Figures:
        """Return the requests per second, and the bytes per byte of records. Both are None if the disk is unknown."""
        after = None if self._path is None else disk_writes(self._path)
        if after is None or self._before is None:
            return {"disk_writes": None, "disk_bytes": None}
        return {
            "disk_writes": (after.requests - self._before.requests) / (time.monotonic() - self._begin),
            "disk_bytes": (after.byte_count - self._before.byte_count) / record_bytes,
        }


def run_workload(
    target: Target, workload: Workload, duration_s: float, wait_until_idle: Callable[[], None] = lambda: None
) -> Figures:
    """Run a workload on a fresh topic.

    Returns:
        The first group's delay in ms, the figures of `DiskMeter`, and the CPU us per produced record, which includes
        its delivery to every group.
    """
    count = max(1, int(workload.records_per_s * duration_s))
    warm_up_count = int(count * WARM_UP_SHARE)
    values = json_events(DISTINCT_VALUES)
    with fresh_topic(target, workload.partitions, workload.replicas) as topic, ExitStack() as stack:
        consumers = [
            stack.enter_context(closing(subscribe(target, topic, f"{topic}-{number}")))
            for number in range(workload.groups)
        ]
        wait_for_assignments(consumers)

        failures: list[object] = []
        config = client_config(target) | workload.producer_config
        config |= {"enable.idempotence": True, "delivery.report.only.error": True}
        config["on_delivery"] = lambda error, _: failures.append(error)
        config["queue.buffering.max.messages"] = (
            0  # A broker that falls behind shows as a delay, not as an error.
        )
        producers = [Producer(config) for _ in range(workload.producers)]
        for producer in producers:
            producer.list_topics(topic, timeout=30)
        time.sleep(1)  # librdkafka requests a producer ID after half a second.
        wait_until_idle()

        with ThreadPoolExecutor(workload.groups) as threads:
            cpu = CpuMeter(*target.pids)
            timed_reader = threads.submit(time_records, consumers[0], count)
            readers = [threads.submit(count_records, consumer, count) for consumer in consumers[1:]]

            produce_at_rate(producers, topic, values, range(warm_up_count), workload.records_per_s)
            measured_from = time.monotonic()
            disk = DiskMeter(target)
            produce_at_rate(producers, topic, values, range(warm_up_count, count), workload.records_per_s)
            left = sum(producer.flush(TIMEOUT_S) for producer in producers)
            figures = disk.figures((count - warm_up_count) * mean(map(len, values)))
            assert not left, f"{left} of {count} not acknowledged"
            assert not failures, f"{len(failures)} of {count} failed: {failures[0]}"

            times = timed_reader.result()
            received = [len(times), *(reader.result() for reader in readers)]
            figures["cpu_us"] = cpu.us_per(count)
    assert received == [count] * workload.groups, f"the groups consumed {received} of {count} records"

    delays_ms = sorted((consumed - sent) * 1000 for sent, consumed in times if sent >= measured_from)
    figures["p50"] = delays_ms[len(delays_ms) // 2]
    figures["p99"] = delays_ms[len(delays_ms) * 99 // 100]
    return figures


def json_events(count: int) -> list[bytes]:
    """Return `count` reproducible JSON documents of about 275 bytes."""
    rng = random.Random(1)
    return [
        json.dumps(
            {
                "id": str(uuid.UUID(int=rng.getrandbits(128))),
                "user": rng.randrange(10**6),
                "event": rng.choice(["view", "click", "order"]),
                "path": f"/products/{rng.randrange(10**4)}",
                "price": round(rng.random() * 100, 2),
                "tags": ["a", "bb", "ccc"] * 8,
            }
        ).encode()
        for _ in range(count)
    ]


def subscribe(target: Target, topic: str, group: str) -> Consumer:
    consumer = Consumer({**client_config(target), "group.id": group, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    return consumer


def wait_for_assignments(consumers: list[Consumer]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while unassigned := [consumer for consumer in consumers if not consumer.assignment()]:
        assert time.monotonic() < deadline, f"{len(unassigned)} consumers were not assigned partitions"
        for consumer in unassigned:
            consumer.poll(0.01)


def produce_at_rate(
    producers: list[Producer], topic: str, values: list[bytes], numbers: range, records_per_s: int
) -> None:
    """Produce a keyed record for each number, alternating between the producers."""
    begin = time.monotonic()
    sent = 0
    while sent < len(numbers):
        now = time.monotonic()
        sent_at = SENT_AT.pack(now)
        due = min(len(numbers), int((now - begin) * records_per_s), sent + MAX_BURST)
        for number in numbers[sent:due]:
            key = str(number * 7919 % DISTINCT_KEYS)
            value = sent_at + values[number % len(values)][SENT_AT.size :]
            producers[number % len(producers)].produce(topic, value, key)
        sent = due
        time.sleep(0.001)


def count_records(consumer: Consumer, count: int) -> int:
    """Consume until `count` records have arrived or TIMEOUT_S has passed. Return their number."""
    received, deadline = 0, time.monotonic() + TIMEOUT_S
    while received < count and time.monotonic() < deadline:
        received += sum(message.error() is None for message in consumer.consume(5000, POLL_S))
    return received


def time_records(consumer: Consumer, count: int) -> list[tuple[float, float]]:
    """Like `count_records`, but return the times at which each record was produced and consumed."""
    times: list[tuple[float, float]] = []
    deadline = time.monotonic() + TIMEOUT_S
    while len(times) < count and time.monotonic() < deadline:
        messages = consumer.consume(5000, TIMED_POLL_S)
        now = time.monotonic()
        for message in messages:
            if message.error() is None:
                (sent_at,) = SENT_AT.unpack_from(message.value())
                times.append((sent_at, now))
    return times
