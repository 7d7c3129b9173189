"""Grow a cluster with `pykbroker reassign balance`, and shrink it again with `pykbroker reassign drain`.

    python bench/scale_out.py                              from 3 to 6 and to 36 brokers, and back to 3
    python bench/scale_out.py --brokers 3 6 3              other sizes
    python bench/scale_out.py --megabytes 100 --partitions 5000

The topics have mixed sizes and three replicas, and all brokers share this machine. Meanwhile an idempotent producer
with short backoffs writes a record every 20 ms, with acks=all, to the partitions of the largest topic in turn.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import count, cycle, pairwise

from clients import TIMEOUT_S, Figures
from confluent_kafka import KafkaError, Message, Producer
from confluent_kafka.admin import NewTopic
from idle_partitions import PRODUCER
from nodes import RunningCluster, running_cluster
from table import Results, Row, render_medians

SIZES = 3, 6, 3, 36, 3
PARTITIONS = 1200
MEGABYTES = 1000
TOPIC_WIDTHS = 24, 1, 1, 1, 3, 3, 3, 6, 6, 12
BUSY_TOPIC = "topic-0"
RECORD_BYTES = 10_000
WRITE_INTERVAL_S = 0.02
MEASURE = "scaling"
COST_ROWS = [
    Row(MEASURE, "copies", "replicas copied", False),
    Row(MEASURE, "seconds", "duration, s", False),
    Row(MEASURE, "write_s", "longest write, s", False, 2),
]
SPREAD_ROWS = [
    Row(MEASURE, "replica_spread", "largest difference between two brokers, replicas", False),
    Row(MEASURE, "leader_spread", "largest difference between two brokers, leaders", False),
]
ROWS = COST_ROWS + SPREAD_ROWS


def fill(cluster: RunningCluster, partitions: int, megabytes: int) -> None:
    topics: list[NewTopic] = []
    for width in cycle(TOPIC_WIDTHS):
        missing = partitions - sum(topic.num_partitions for topic in topics)
        if not missing:
            break
        topics.append(NewTopic(f"topic-{len(topics)}", min(width, missing), 3))
    cluster.create_topics(topics)

    producer = Producer({"bootstrap.servers": cluster.bootstrap, "linger.ms": 50, "log_level": 0})
    value = os.urandom(RECORD_BYTES)
    errors = []
    keys = cycle([(topic.topic, index) for topic in topics for index in range(topic.num_partitions)])
    for number in range(megabytes * 1_000_000 // RECORD_BYTES):
        topic, index = next(keys)
        producer.produce(topic, value, partition=index, on_delivery=lambda error, _: errors.append(error))
        if number % 5000 == 0:
            producer.flush(TIMEOUT_S)
    assert producer.flush(TIMEOUT_S) == 0, "a write timed out"
    assert not any(errors), "a write failed"


@contextmanager
def writing(cluster: RunningCluster) -> Iterator[list[float]]:
    """Write in the background, and yield a list that gets the duration of each write."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, **PRODUCER})
    width = len(producer.list_topics(BUSY_TOPIC, TIMEOUT_S).topics[BUSY_TOPIC].partitions)
    # The first write also waits for a producer ID.
    producer.produce(BUSY_TOPIC, b"v", partition=0)
    producer.flush(TIMEOUT_S)
    durations: list[float] = []
    errors = []
    stop = threading.Event()

    def on_delivery(error: KafkaError | None, message: Message) -> None:
        errors.append(error)
        durations.append(message.latency() or 0)

    def write() -> None:
        for number in count():
            producer.produce(BUSY_TOPIC, b"v", partition=number % width, on_delivery=on_delivery)
            producer.poll(0)
            if stop.wait(WRITE_INTERVAL_S):
                return

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield durations
    finally:
        stop.set()
        thread.join()
    assert producer.flush(TIMEOUT_S) == 0, "a write timed out"
    assert not any(errors), "a write failed"


def placement(cluster: RunningCluster) -> dict[tuple[str, int], tuple[int, list[int]]]:
    """Return each partition's leader and replicas."""
    topics = cluster.admin.list_topics(timeout=TIMEOUT_S).topics
    return {
        (name, each.id): (each.leader, each.replicas)
        for name, topic in topics.items()
        for each in topic.partitions.values()
    }


def spread(counts: Counter[int], brokers: int) -> int:
    return max(counts.values()) - min(counts[broker] for broker in range(brokers))


def run_command(cluster: RunningCluster, *words: str) -> None:
    command = [sys.executable, "-m", "pykbroker", *words, "--bootstrap-server", cluster.bootstrap]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def resize(cluster: RunningCluster, size: int) -> Figures:
    leaving = [str(broker) for broker in range(size, len(cluster.nodes))]
    if not leaving:
        cluster.grow(size)
    cluster.settle()
    before = placement(cluster)
    with writing(cluster) as durations:
        begin = time.monotonic()
        run_command(cluster, "reassign", *(["drain", *leaving] if leaving else ["balance"]), "--execute")
        seconds = time.monotonic() - begin
    cluster.settle()
    after = placement(cluster)

    for broker in leaving:
        run_command(cluster, "config", "set", "broker", broker, "cordoned.log.dirs=")
    cluster.shrink(size)
    return {
        "copies": sum(len(set(after[key][1]) - set(replicas)) for key, (_, replicas) in before.items()),
        "seconds": seconds,
        "write_s": max(durations),
        "replica_spread": spread(
            Counter(broker for _, replicas in after.values() for broker in replicas), size
        ),
        "leader_spread": spread(Counter(leader for leader, _ in after.values()), size),
    }


def measure(
    sizes: Sequence[int] = SIZES, partitions: int = PARTITIONS, megabytes: int = MEGABYTES
) -> Results:
    steps = [f"{old} to {new} brokers" for old, new in pairwise(sizes)]
    results = Results(list(dict.fromkeys(steps)))
    with running_cluster("pykbroker", sizes[0]) as cluster:
        fill(cluster, partitions, megabytes)
        for column, size in zip(steps, sizes[1:], strict=True):
            results.add(MEASURE, column, resize(cluster, size))
    return results


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--brokers", type=int, nargs="+", default=SIZES, metavar="COUNT", help="the first is the smallest"
    )
    parser.add_argument("--partitions", type=int, default=PARTITIONS)
    parser.add_argument(
        "--megabytes", type=int, default=MEGABYTES, help="the size of the records, before replication"
    )
    arguments = parser.parse_args()
    if len(arguments.brokers) < 2 or not 3 <= arguments.brokers[0] == min(arguments.brokers):
        parser.error("--brokers needs two sizes or more, of which the first is the smallest, and at least 3")
    results = measure(arguments.brokers, arguments.partitions, arguments.megabytes)
    print(render_medians(results, ROWS, results.brokers))


if __name__ == "__main__":
    main()
