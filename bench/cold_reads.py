"""Measure a consumer that reads a backlog from the disk, and the waits of another client meanwhile. This needs Linux.

    TMPDIR=/mnt/disk python bench/cold_reads.py --kafka
    python bench/cold_reads.py --megabytes 50 --reps 1       a quick run

The brokers keep their logs in TMPDIR, so the result describes that disk. Each round first removes the backlog from the page
cache. The other client sends Metadata requests, which need no disk.
"""

from __future__ import annotations

import argparse
import os
import time
from contextlib import ExitStack, closing

from bystander import bystander
from clients import client_config, fresh_topic
from confluent_kafka import Consumer, Producer, TopicPartition
from peers import Target, make
from procfs import wait_until_idle
from table import Results, Row, render

PARTITIONS = 24
VALUE = os.urandom(10_000)
RECORDS_PER_BATCH = 50
RECORDS_PER_FLUSH = 5_000
MAX_READ_S = 600
ROWS = [
    Row("backlog", "seconds", "read the backlog, s", more_is_better=False, digits=1),
    Row("backlog", "wait", "other client's longest wait, ms", more_is_better=False),
]


def fill(target: Target, topic: str, records: int) -> None:
    producer = Producer(client_config(target) | {"linger.ms": 20})
    for number in range(records):
        producer.produce(topic, VALUE, partition=number // RECORDS_PER_BATCH % PARTITIONS)
        if number % RECORDS_PER_FLUSH == 0:
            producer.flush()
    producer.flush()


def evict(target: Target, topic: str) -> None:
    """Write the topic's segments to the disk, and remove them from the page cache."""
    assert target.process is not None
    for path in target.process.work_dir.rglob(f"{topic}-*/*.log"):
        with path.open("rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def measure(target: Target, topic: str, records: int) -> dict[str, float | None]:
    evict(target, topic)
    settings = {"group.id": "backlog", "enable.auto.commit": False, "fetch.queue.backoff.ms": 10}
    with (
        bystander(target.bootstrap) as worst_ms,
        closing(Consumer(client_config(target) | settings)) as consumer,
    ):
        time.sleep(3)  # The first consumer makes the broker create its offsets topic.
        worst_ms()
        begin = time.monotonic()
        consumer.assign([TopicPartition(topic, index, 0) for index in range(PARTITIONS)])
        count = 0
        while count < records:
            assert time.monotonic() < begin + MAX_READ_S, f"only {count} of {records} records arrived"
            count += sum(not message.error() for message in consumer.consume(500, 0.1))
        return {"seconds": time.monotonic() - begin, "wait": worst_ms()}


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--kafka", action="store_true", help="compare with Apache Kafka")
    parser.add_argument("--megabytes", type=int, default=1000, help="the size of the backlog (default 1000)")
    parser.add_argument("--reps", type=int, default=3, help="rounds (default 3)")
    arguments = parser.parse_args()
    records = arguments.megabytes * 1_000_000 // len(VALUE)
    results = Results(["pykbroker", "kafka"] if arguments.kafka else ["pykbroker"])
    with ExitStack() as stack:
        backlogs = []
        for broker in results.brokers:
            process = stack.enter_context(make(broker))
            target = Target(broker, process.bootstrap, process, (process.pid,))
            topic = stack.enter_context(
                fresh_topic(target, PARTITIONS, config={"segment.bytes": str(16 << 20)})
            )
            fill(target, topic, records)
            wait_until_idle(*target.pids)
            backlogs.append((target, topic))
        for _ in range(arguments.reps):
            for target, topic in backlogs:
                results.add("backlog", target.name, measure(target, topic, records))
    print(render(results, ROWS))


if __name__ == "__main__":
    main()
