"""Send one record at a time to a consumer, and measure its latency, or what the consumer's idle partitions cost."""

from __future__ import annotations

import time
from contextlib import closing
from statistics import median

from clients import TIMEOUT_S, Figures, client_config, fresh_topic
from confluent_kafka import Consumer, Producer, TopicPartition
from peers import Target
from procfs import CpuMeter

PARTITION_COUNTS = 10, 1000
WARM_UP_RECORDS = 100


def one_active_partition(target: Target, partitions: int, count: int) -> Figures:
    """Produce and consume one record at a time. Return the CPU us per record, which covers one Produce and one Fetch."""
    config = client_config(target)
    with (
        fresh_topic(target, partitions) as topic,
        closing(Consumer({**config, "group.id": topic, "enable.auto.commit": False})) as consumer,
    ):
        consumer.assign([TopicPartition(topic, index, 0) for index in range(partitions)])
        producer = Producer({**config, "linger.ms": 0})

        def transfer(records: int) -> None:
            for _ in range(records):
                producer.produce(topic, b"x" * 100, partition=0)
                assert not producer.flush(TIMEOUT_S), "a record was not acknowledged"
                message = consumer.poll(TIMEOUT_S)
                assert message is not None, "a record was not consumed"
                assert message.error() is None, message.error()

        transfer(WARM_UP_RECORDS)
        meter = CpuMeter(*target.pids)
        transfer(count)
        return {"cpu_us": meter.us_per(count)}


def end_to_end(target: Target, count: int) -> Figures:
    """Return the median time in ms from producing a record with acks=1 until a consumer has it."""
    config = client_config(target)
    with (
        fresh_topic(target) as topic,
        closing(Consumer({**config, "group.id": topic, "enable.auto.commit": False})) as consumer,
    ):
        consumer.assign([TopicPartition(topic, 0, 0)])
        producer = Producer({**config, "linger.ms": 0, "acks": 1})
        times_ms = []
        for _ in range(WARM_UP_RECORDS + count):
            begin = time.perf_counter()
            producer.produce(topic, b"x" * 100, partition=0)
            message = consumer.poll(TIMEOUT_S)
            times_ms.append((time.perf_counter() - begin) * 1e3)
            assert message is not None, "a record was not consumed"
            assert message.error() is None, message.error()
            assert not producer.flush(TIMEOUT_S), "a record was not acknowledged"
        return {"p50": median(times_ms[WARM_UP_RECORDS:])}
