"""Throughput and latency as an application sees them through confluent-kafka. README.md explains the settings."""

from __future__ import annotations

import os
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    TopicMetadata,
)
from fairness import warm_page_cache
from peers import Target
from procfs import CpuMeter

Figures = dict[str, float | None]
TIMEOUT_S = 120.0


def client_config(target: Target) -> dict[str, object]:
    plain = {"bootstrap.servers": target.bootstrap, "log_level": 0}
    if target.ca_file is None:
        return plain
    return plain | {"security.protocol": "ssl", "ssl.ca.location": target.ca_file}


@contextmanager
def fresh_topic(
    target: Target, partitions: int = 1, replicas: int = 1, config: dict[str, str] | None = None
) -> Iterator[str]:
    """Create a topic, wait until all replicas are in sync, and try to delete it afterwards."""
    admin = AdminClient(client_config(target))
    topic = "bench-" + uuid.uuid4().hex[:10]
    admin.create_topics([NewTopic(topic, partitions, replicas, config=config or {})])[topic].result(TIMEOUT_S)
    deadline = time.monotonic() + TIMEOUT_S
    while not is_ready(admin.list_topics(topic, timeout=TIMEOUT_S).topics.get(topic), partitions, replicas):
        assert time.monotonic() < deadline, f"{topic} was not ready within {TIMEOUT_S:.0f} s"
    try:
        yield topic
    finally:
        try:
            admin.delete_topics([topic])[topic].result(TIMEOUT_S)
        except KafkaException as error:
            print(f"{target.name}: {topic} not deleted: {error}")


def configure(target: Target, entity: str, name: str, value: str, kind: str = "topic") -> None:
    admin = AdminClient(client_config(target))
    change = ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource(kind, entity, incremental_configs=[change])
    admin.incremental_alter_configs([resource])[resource].result(TIMEOUT_S)


def is_ready(topic: TopicMetadata | None, partitions: int, replicas: int) -> bool:
    if topic is None or topic.error:
        return False
    return [len(each.isrs) for each in topic.partitions.values()] == [replicas] * partitions


def produce(target: Target, topic: str, count: int, size: int, partitions: int = 1) -> Figures:
    """Produce `count` records of `size` bytes round-robin. Return messages/s and CPU us per message."""
    failed: list[object] = []
    producer = Producer(
        {
            **client_config(target),
            "acks": "all",
            "linger.ms": 5,
            "queue.buffering.max.messages": 2_000_000,
            "queue.buffering.max.kbytes": 1_000_000,
            "delivery.report.only.error": True,
            "on_delivery": lambda error, _: failed.append(error),
        }
    )
    producer.list_topics(topic, timeout=10)
    payload, send = os.urandom(size), producer.produce
    meter, begin = CpuMeter(*target.pids), time.perf_counter()
    for number in range(count):
        while True:
            try:
                send(topic, payload, None, number % partitions)
                break
            except BufferError:  # The client's queue is full.
                producer.poll(0.01)
        if not number & 0xFFFF:
            producer.poll(0)
    left = producer.flush(TIMEOUT_S)
    elapsed_s = time.perf_counter() - begin
    assert not left, f"{left} of {count} not acknowledged"
    assert not failed, f"{len(failed)} of {count} failed: {failed[0]}"
    return {"rate": count / elapsed_s, "cpu_us": meter.us_per(count)}


def consume(target: Target, topic: str, count: int) -> Figures:
    """Consume `count` records from the beginning. Return messages/s and CPU us per message."""
    consumer = Consumer(
        {
            **client_config(target),
            "group.id": "bench-" + uuid.uuid4().hex[:8],
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
            "queued.min.messages": 1_000_000,
            "queued.max.messages.kbytes": 1_000_000,
            "fetch.queue.backoff.ms": 5,
        }
    )
    consumer.list_topics(topic, timeout=10)
    consumer.assign([TopicPartition(topic, 0, 0)])
    received = 0
    meter, begin = CpuMeter(*target.pids), time.perf_counter()
    while received < count and time.perf_counter() - begin < TIMEOUT_S:
        received += sum(
            1 for message in consumer.consume(min(10_000, count - received), 1.0) if message.error() is None
        )
    elapsed_s = time.perf_counter() - begin
    cpu_us = meter.us_per(count)
    consumer.close()
    assert received == count, f"{received} of {count} consumed in {elapsed_s:.0f} s"
    return {"rate": count / elapsed_s, "cpu_us": cpu_us}


def produce_and_consume(
    target: Target, count: int, size: int, wait_until_idle: Callable[[], None]
) -> tuple[Figures, Figures]:
    """Produce to a fresh topic and consume it, calling `wait_until_idle` before each step."""
    with fresh_topic(target) as topic:
        wait_until_idle()
        warm_page_cache(count, size)
        produced = produce(target, topic, count, size)
        wait_until_idle()
        return produced, consume(target, topic, count)


def transactions(target: Target, count: int, messages: int, transactional: bool = True) -> Figures:
    """Commit `count` transactions of `messages` records. Without `transactional`, flush instead of committing."""
    config = {**client_config(target), "linger.ms": 5 if messages > 1 else 0, "enable.idempotence": True}
    if transactional:
        config["transactional.id"] = "bench-" + uuid.uuid4().hex[:8]
    with fresh_topic(target) as topic:
        producer = Producer(config)
        if transactional:
            producer.init_transactions(TIMEOUT_S)
        warm_up = max(1, count // 10)
        meter, begin = CpuMeter(*target.pids), time.perf_counter()
        for number in range(count + warm_up):
            if number == warm_up:
                meter, begin = CpuMeter(*target.pids), time.perf_counter()
            if transactional:
                producer.begin_transaction()
            for _ in range(messages):
                producer.produce(topic, b"x" * 100, partition=0)
            if transactional:
                producer.commit_transaction(TIMEOUT_S)
            else:
                assert not producer.flush(TIMEOUT_S), "records were not acknowledged"
        elapsed_s = time.perf_counter() - begin
        return {"rate": count * messages / elapsed_s, "cpu_us": meter.us_per(count * messages)}


def write_one(
    producer: Producer, topic: str, partition: int, size: int = 1, timeout_s: float = TIMEOUT_S
) -> bool:
    """Produce one record, and return whether it was acknowledged in time."""
    errors: list[object] = []
    deadline = time.monotonic() + timeout_s
    producer.produce(
        topic, b"v" * size, partition=partition, on_delivery=lambda error, _: errors.append(error)
    )
    while not errors and time.monotonic() < deadline:
        producer.poll(0.1)
    assert not any(errors), f"a write failed: {errors[0]}"
    return bool(errors)


def one_message(target: Target, count: int, partitions: int = 1, replicas: int = 1) -> Figures:
    """Produce and flush one record at a time. Return the p50 and p99 latency in ms, and CPU us."""
    warm_up = count // 10
    with fresh_topic(target, partitions, replicas) as topic:
        producer = Producer({**client_config(target), "acks": "all", "linger.ms": 0})
        times_ms = []
        meter = CpuMeter(*target.pids)
        for number in range(count + warm_up):
            if number == warm_up:
                meter = CpuMeter(*target.pids)
            begin = time.perf_counter()
            producer.produce(topic, b"x" * 100, partition=number % partitions)
            assert not producer.flush(10), "a record was not acknowledged in 10 s"
            times_ms.append((time.perf_counter() - begin) * 1e3)
        cpu_us = meter.us_per(count)
    times_ms = sorted(times_ms[warm_up:])
    return {"p50": times_ms[len(times_ms) // 2], "p99": times_ms[int(len(times_ms) * 0.99)], "cpu_us": cpu_us}


def one_record_requests(
    target: Target, count: int, partitions: int, replicas: int, is_idempotent: bool
) -> Figures:
    """Produce each record in a request of its own, without waiting. Return requests/s and CPU us per request."""
    failed: list[object] = []
    config = client_config(target) | {
        "acks": "all",
        "enable.idempotence": is_idempotent,
        "batch.num.messages": 1,
        "linger.ms": 0,
        "delivery.report.only.error": True,
        "on_delivery": lambda error, _: failed.append(error),
    }
    with fresh_topic(target, partitions, replicas) as topic:
        producer = Producer(config)

        def write(record_count: int) -> None:
            for number in range(record_count):
                producer.produce(topic, b"x" * 100, partition=number % partitions)
            assert not producer.flush(TIMEOUT_S), "records were not acknowledged"

        # The first records wait for the connections, the producer ID and the followers' first fetches.
        producer.list_topics(topic, timeout=10)
        write(max(partitions, count // 10))
        meter = CpuMeter(*target.pids)
        begin = time.perf_counter()
        write(count)
        figures = {"rate": count / (time.perf_counter() - begin), "cpu_us": meter.us_per(count)}
    assert not failed, f"{len(failed)} of {count} failed: {failed[0]}"
    return figures
