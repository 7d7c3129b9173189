"""Measure the broker's CPU time for a backlog that it must verify. This needs Linux.

    python bench/backlog.py --baseline /opt/release/bin/pykbroker
    python bench/backlog.py --megabytes 20 --reps 1       a quick run

A broker skips the verification of records that it has written or verified in the last seconds, so each round first waits
until that has expired. The backlog is in the page cache, which makes the share of the verification as large as it can be.
"""

from __future__ import annotations

import argparse
import os
import time
from contextlib import ExitStack, closing

from clients import client_config, fresh_topic
from confluent_kafka import Consumer, Producer, TopicPartition
from peers import Target, add_baseline_option, make
from procfs import CpuMeter
from table import Results, Row, render

from pykbroker.log.state.trusted_offsets import TRUST_MS

MAX_READ_S = 600
# The bytes of a value, the records in a batch, and the share of --megabytes
SHAPES = {"large": (10_000, 50, 1.0), "medium": (1000, 16, 1.0), "single": (100, 1, 0.03)}
ROWS = [
    Row("large", "cpu", "batches of 500 KB, CPU µs per MB", more_is_better=False),
    Row("medium", "cpu", "batches of 16 KB, CPU µs per MB", more_is_better=False),
    Row("single", "cpu", "batches of one 100-byte record, CPU µs per MB", more_is_better=False),
]


def fill(target: Target, topic: str, records: int, value_bytes: int, per_batch: int) -> None:
    producer = Producer(client_config(target) | {"linger.ms": 20, "batch.num.messages": per_batch, "acks": 1})
    value = os.urandom(value_bytes)
    for number in range(records):
        producer.produce(topic, value, partition=0)
        if number % 5000 == 0:
            producer.flush()
    producer.flush()


def measure(target: Target, topic: str, records: int, value_bytes: int) -> dict[str, float | None]:
    settings = {"group.id": "backlog", "enable.auto.commit": False, "fetch.queue.backoff.ms": 10}
    with closing(Consumer(client_config(target) | settings)) as consumer:
        consumer.committed([TopicPartition(topic, 0)], MAX_READ_S)  # This creates the offsets topic.
        meter = CpuMeter(*target.pids)
        deadline = time.monotonic() + MAX_READ_S
        consumer.assign([TopicPartition(topic, 0, 0)])
        count = 0
        while count < records:
            assert time.monotonic() < deadline, f"only {count} of {records} records arrived"
            count += sum(not message.error() for message in consumer.consume(500, 0.1))
        return {"cpu": meter.us_per(max(records * value_bytes // 1_000_000, 1))}


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add_baseline_option(parser)
    parser.add_argument("--megabytes", type=int, default=500, help="the size of a backlog (default 500)")
    parser.add_argument("--reps", type=int, default=3, help="rounds (default 3)")
    arguments = parser.parse_args()
    results = Results(["pykbroker", arguments.baseline] if arguments.baseline else ["pykbroker"])
    with ExitStack() as stack:
        backlogs = []
        for broker in results.brokers:
            process = stack.enter_context(make(broker))
            target = Target(broker, process.bootstrap, process, (process.pid,))
            for shape, (value_bytes, per_batch, share) in SHAPES.items():
                topic = stack.enter_context(fresh_topic(target, 1))
                records = int(arguments.megabytes * share * 1_000_000 / value_bytes)
                fill(target, topic, records, value_bytes, per_batch)
                backlogs.append((shape, target, topic, records, value_bytes))

        for _ in range(arguments.reps):
            time.sleep(TRUST_MS / 1000)
            for shape, target, topic, records, value_bytes in backlogs:
                results.add(shape, target.name, measure(target, topic, records, value_bytes))
    print(render(results, ROWS))


if __name__ == "__main__":
    main()
