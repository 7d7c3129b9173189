"""Compare the CPU time of a produced batch with Apache Kafka's, for each codec and batch size. This needs Java 17 and Maven.

    python bench/validation.py [--rounds 3] [--baseline EXECUTABLE]

Both brokers decompress and validate every record, and neither flushes. confluent-kafka sends batches of keyed JSON records
of about 275 bytes to one partition, one batch at a time. The first rounds are discarded, for Kafka's JIT compiler.
"""

from __future__ import annotations

import argparse
from contextlib import ExitStack
from itertools import product
from statistics import median

import peers
from clients import TIMEOUT_S, client_config, fresh_topic
from confluent_kafka import Producer
from procfs import CpuMeter, wait_until_idle
from services import json_events

CODECS = ("gzip", "snappy", "lz4", "zstd")
BATCH_COUNTS = {1: 1500, 10: 1000, 100: 400, 1000: 80}  # by the number of records in a batch
NO_FLUSH = {"flush.messages": str(2**63 - 1)}
SETTLE_S = 0.1
VALUES = json_events(max(BATCH_COUNTS))


def cpu_us_per_batch(target: peers.Target, topic: str, codec: str, record_count: int, scale: float) -> float:
    failures: list[object] = []
    config = {
        "compression.type": codec,
        "batch.num.messages": record_count,
        "linger.ms": 1000,
        "delivery.report.only.error": True,
        "on_delivery": lambda error, _: failures.append(error),
    }
    producer = Producer(client_config(target) | config)
    producer.list_topics(topic, timeout=TIMEOUT_S)

    def send_batch() -> None:
        for number in range(record_count):
            producer.produce(topic, VALUES[number], str(number), 0)
        assert not producer.flush(TIMEOUT_S), "a batch was not acknowledged"

    send_batch()
    wait_until_idle(*target.pids, interval_s=SETTLE_S)
    batch_count = max(1, int(BATCH_COUNTS[record_count] * scale))
    meter = CpuMeter(*target.pids)
    for _ in range(batch_count):
        send_batch()
    cpu_us = meter.us_per(batch_count)
    assert not failures, failures[0]
    assert cpu_us is not None
    return cpu_us


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=3, help="the number of measured rounds (default 3)")
    parser.add_argument(
        "--warm-up", type=int, default=3, help="the number of Kafka's discarded rounds (default 3)"
    )
    parser.add_argument("--scale", type=float, default=1.0, help="a factor for the number of batches")
    peers.add_baseline_option(parser)
    arguments = parser.parse_args()
    names = ["pykbroker", "kafka", *filter(None, [arguments.baseline])]
    cases = list(product(CODECS, BATCH_COUNTS))
    costs: dict[tuple[str, str, int], list[float]] = {}

    with ExitStack() as stack:
        topics = []
        for name in names:
            target = peers.start_target(name)
            assert target.process is not None
            stack.callback(target.process.stop)
            topics.append((target, stack.enter_context(fresh_topic(target, config=NO_FLUSH))))
        for target, topic in topics:
            for codec, record_count in cases * (arguments.warm_up if target.name == "kafka" else 0):
                cpu_us_per_batch(target, topic, codec, record_count, arguments.scale)
        for (codec, record_count), (target, topic) in product(cases * arguments.rounds, topics):
            cost = cpu_us_per_batch(target, topic, codec, record_count, arguments.scale)
            costs.setdefault((target.name, codec, record_count), []).append(cost)

    print("CPU us per batch (medians), and pykbroker's ratio to each peer")
    for codec, record_count in cases:
        ours, *others = (median(costs[name, codec, record_count]) for name in names)
        peer_columns = [
            f"{name} {cost:5.0f} ({ours / cost:.2f})" for name, cost in zip(names[1:], others, strict=True)
        ]
        print(f"{codec:6} {record_count:4} records: pykbroker {ours:5.0f}", *peer_columns, sep=", ")


if __name__ == "__main__":
    main()
