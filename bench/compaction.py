"""Measure log compaction, and its effect on another client.

    python bench/compaction.py --kafka
    python bench/compaction.py --scale 0.02 --reps 1       a quick run

A topic is filled with random keys of 36 bytes and values of 100 bytes, and then gets cleanup.policy=compact. The time runs
until the cleaner's checkpoint reaches the active segment, which adds up to 0.4 s of timers. Meanwhile another client
produces one record at a time to another topic. Kafka's first round is discarded, for its JIT compiler.

CPU time and memory include the cleaner's child process. Memory growth is largest in the first round.
Kafka allocates its map at startup, so its figure excludes the map.
"""

from __future__ import annotations

import argparse
import time
from contextlib import ExitStack
from random import Random
from typing import NamedTuple

from clients import client_config, configure, fresh_topic
from confluent_kafka import Producer
from light_client import baseline_rate, produce_until
from peers import Target, make
from procfs import cpu_s, resident_mb
from table import Results, Row, render

SETTINGS = {
    "log.cleaner.backoff.ms": "100",
    "log.cleaner.dedupe.buffer.size": str(128 << 20),
    "log.flush.offset.checkpoint.interval.ms": "300",  # pykbroker then also writes the cleaner's checkpoint.
}
RECORDS_PER_FLUSH = 50_000
MAX_COMPACTION_S = 600


class Workload(NamedTuple):
    records: int
    keys: int
    records_per_batch: int
    codec: str = "none"


WORKLOADS = {
    "large": Workload(5_000_000, 1_000_000, 100),
    "small": Workload(500_000, 100_000, 1),
    "ten": Workload(1_000_000, 200_000, 10),
    "lz4": Workload(1_000_000, 200_000, 10, "lz4"),
    "unique": Workload(1_000_000, 10_000_000, 100),
}


def fill(target: Target, topic: str, workload: Workload) -> None:
    """Produce the workload's records, and one more in a new segment."""
    producer = Producer(
        client_config(target)
        | {"batch.num.messages": workload.records_per_batch, "compression.type": workload.codec}
    )
    rng = Random(1)
    for number in range(workload.records):
        producer.produce(topic, b"v" * 100, b"customer-%027d" % rng.randrange(workload.keys))
        if number % RECORDS_PER_FLUSH == 0:
            producer.flush()
    producer.flush()
    configure(target, topic, "segment.ms", "1000")
    time.sleep(2)
    producer.produce(topic, b"rolls the segment", b"last")
    producer.flush()


def measure(target: Target, workload: Workload) -> dict[str, float | None]:
    assert target.process is not None
    with (
        fresh_topic(target) as other,
        fresh_topic(target, config={"min.cleanable.dirty.ratio": "0"}) as topic,
    ):
        fill(target, topic, workload)
        checkpoint = next(target.process.work_dir.rglob(f"{topic}-0")).with_name("cleaner-offset-checkpoint")
        rate_before = baseline_rate(target, other)
        memory_mb = [resident_mb(*target.pids)]
        configure(target, topic, "cleanup.policy", "compact")
        begin = time.monotonic()
        cpu_before_s = cpu_s(*target.pids)

        def is_compacted() -> bool:
            memory_mb.append(resident_mb(*target.pids))
            assert time.monotonic() < begin + MAX_COMPACTION_S, "the compaction did not finish"
            return checkpoint.exists() and f"{topic} 0 {workload.records}" in checkpoint.read_text()

        rate, longest_s = produce_until(target, other, is_compacted)
        return {
            "seconds": time.monotonic() - begin,
            "cpu": cpu_s(*target.pids) - cpu_before_s,
            "rate": 100 * rate / rate_before,
            "wait": 1000 * longest_s,
            "memory": max(memory_mb) - memory_mb[0],
        }


def rows_of(name: str) -> list[Row]:
    return [
        Row(name, "seconds", f"{name}: compaction, s", more_is_better=False, digits=1),
        Row(
            name,
            "cpu",
            f"{name}: CPU time with the other client's requests, s",
            more_is_better=False,
            digits=1,
        ),
        Row(name, "rate", f"{name}: other client's rate, % of before", more_is_better=True),
        Row(name, "wait", f"{name}: other client's longest wait, ms", more_is_better=False),
        Row(name, "memory", f"{name}: memory growth, MB", more_is_better=False),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--kafka", action="store_true", help="compare with Apache Kafka")
    parser.add_argument("--only", choices=WORKLOADS, help="only this workload")
    parser.add_argument("--scale", type=float, default=1.0, help="multiply the numbers of records and keys")
    parser.add_argument("--keys", type=int, help="possible keys (default: the workload's)")
    parser.add_argument("--reps", type=int, default=3, help="rounds (default 3)")
    arguments = parser.parse_args()
    names = [arguments.only] if arguments.only else list(WORKLOADS)
    results = Results(["pykbroker", "kafka"] if arguments.kafka else ["pykbroker"])
    with ExitStack() as stack:
        targets = []
        for broker in results.brokers:
            process = stack.enter_context(make(broker, settings=SETTINGS))
            targets.append(Target(broker, process.bootstrap, process, (process.pid,)))
        for name in names:
            full = WORKLOADS[name]
            keys = arguments.keys or round(full.keys * arguments.scale)
            workload = full._replace(records=round(full.records * arguments.scale), keys=keys)
            if arguments.kafka:
                measure(targets[-1], workload)
            for _ in range(arguments.reps):
                for target in targets:
                    results.add(name, target.name, measure(target, workload))
    print(render(results, [row for name in names for row in rows_of(name)]))


if __name__ == "__main__":
    main()
