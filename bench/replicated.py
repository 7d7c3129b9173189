"""What replication costs: three pykbrokers beside three Apache Kafka 3.9.2, both with their znodes, on this machine.

    python bench/replicated.py                       `pykbroker cluster 3` beside Apache Kafka (needs Java 17 and Maven)
    python bench/replicated.py --alone               pykbroker alone
    python bench/replicated.py --scale 0.2 --rounds 1 --only produce     a quick look; some of: start, produce, latency

Topics have three partitions with three replicas each, and producers ask for acks=all. CPU is that of the three brokers
together, without the znodes; memory is that of all processes. Both clusters run all the time and are measured in turns, each
when both are idle. For the start and the idle figures Kafka has its quick settings, for all else its whole JIT and 1 GB of
heap for each broker.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from clients import Figures, fresh_topic, one_message, produce
from peers import Target
from procfs import children, cpu_s, resident_mb, wait_until_idle
from table import Results, Row, render

from pykbroker_conformance.harness.cluster import Cluster
from pykbroker_conformance.harness.process import PykbrokerProcess
from pykbroker_conformance.reference.cluster import KafkaCluster

OURS, KAFKA = "3 pykbrokers", "3 Apache Kafkas"
KAFKA_VERSION = "3.9.2"
PARTITIONS = REPLICAS = 3
IDLE_S = 5.0
SETTLES_S = 2.0  # what a start leaves to be done
SIZES = (("100 B", 200_000, 100), ("1 KiB", 200_000, 1024))
LATENCY = "one message"
# Deleted topics leave their memory to the next ones, as ours do: on some virtual machines memory that was never used costs
# more than what is written into it.
SETTINGS = {"log.segment.delete.delay.ms": "1000"}
KINDS = ("start", "produce", "latency")
ROWS = [
    Row("start", "ms", "start until all know each other: ms", False),
    Row("start", "mb", "idle memory, with the znodes: MB", False),
    Row("start", "cpu_percent", "idle CPU, with the znodes: % of a core", False, 1),
    *(
        row
        for size, _, _ in SIZES
        for row in (
            Row(size, "rate", f"produce {size}, acks=all: messages/s", True),
            Row(size, "cpu_us", f"produce {size}: CPU us a message, all brokers", False, 2),
        )
    ),
    Row(LATENCY, "p50", "one message acks=all: p50 ms", False, 2),
    Row(LATENCY, "p99", "one message acks=all: p99 ms", False, 2),
    Row(LATENCY, "cpu_us", "one message acks=all: CPU us, all brokers", False),
]


class ClusterCommand(PykbrokerProcess):
    """`pykbroker cluster N`, whose children are the brokers."""

    name = "pykbroker-cluster"

    def __init__(self, work_dir: Path, brokers: int = REPLICAS) -> None:
        super().__init__(work_dir)
        self._brokers = brokers

    def command(self) -> list[str]:
        where = ["--listen", "127.0.0.1:0", "--data-dir", str(self.data_dir)]
        return [self.python, "-m", "pykbroker", "cluster", str(self._brokers), *where]


Running = ClusterCommand | Cluster


def make(name: str, folder: Path, fast: bool) -> Running:
    """A fresh cluster; fast: the JVM may compile as it likes."""
    if name == OURS:
        return ClusterCommand(folder)
    return KafkaCluster(folder, KAFKA_VERSION, count=REPLICAS, settings=SETTINGS, tuned_for_speed=fast)


def processes(cluster: Running) -> tuple[tuple[int, ...], int]:
    """The brokers, and whoever keeps their znodes."""
    if isinstance(cluster, ClusterCommand):
        return tuple(children(cluster.pid)), cluster.pid
    assert cluster.zookeeper is not None
    return tuple(node.pid for node in cluster.nodes), cluster.zookeeper.pid


def start(name: str, folder: Path) -> Figures:
    """One start of a fresh cluster, and what it takes while nobody asks it for anything."""
    cluster = make(name, folder, fast=False)
    begin = time.perf_counter()
    try:
        cluster.start()
        took_s = time.perf_counter() - begin
        time.sleep(SETTLES_S)
        brokers, znodes = processes(cluster)
        pids = {*brokers, znodes} if isinstance(cluster, Cluster) else {znodes}  # else they are its children
        before_s = cpu_s(*pids) or 0.0
        time.sleep(IDLE_S)
        used_s = (cpu_s(*pids) or 0.0) - before_s
        return {"ms": took_s * 1e3, "mb": resident_mb(*pids), "cpu_percent": used_s / IDLE_S * 100}
    finally:
        cluster.close()


def into_fresh_topic(target: Target, count: int, size: int) -> Figures:
    with fresh_topic(target, PARTITIONS, REPLICAS) as topic:
        return produce(target, topic, count, size, PARTITIONS)


def measures(kinds: set[str], scale: float) -> dict[str, Callable[[Target], Figures]]:
    made: dict[str, Callable[[Target], Figures]] = {}
    if "produce" in kinds:
        for name, count, size in SIZES:
            made[name] = partial(into_fresh_topic, count=max(1000, int(count * scale)), size=size)
    if "latency" in kinds:
        count = max(100, int(1000 * scale))
        made[LATENCY] = partial(one_message, count=count, partitions=PARTITIONS, replicas=REPLICAS)
    return made


def measure(
    names: list[str], folder: Path, results: Results, kinds: set[str], arguments: argparse.Namespace
) -> None:
    """Rounds over measures over clusters; the first round warms up."""
    clusters: list[Running] = []
    targets = []
    try:
        for name in names:
            cluster = make(name, folder / f"{name} at work", fast=True)
            clusters.append(cluster)
            cluster.start()
            targets.append(Target(name, cluster.bootstrap, None, processes(cluster)[0]))
        for turn in range(arguments.rounds + 1):
            for name, work in measures(kinds, arguments.scale if turn else arguments.scale / 2).items():
                for target in targets:
                    wait_until_idle(*(pid for each in targets for pid in each.pids))
                    figures = work(target)
                    if turn:
                        results.add(name, target.name, figures)
    finally:
        for cluster in clusters:
            cluster.close()


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1.0, help="of the number of messages")
    parser.add_argument("--alone", action="store_true", help="without Apache Kafka")
    parser.add_argument("--only", default=",".join(KINDS), help=f"some of {','.join(KINDS)}")
    arguments = parser.parse_args()
    kinds = set(arguments.only.split(","))
    names = [OURS] if arguments.alone else [OURS, KAFKA]
    results = Results(names)
    with tempfile.TemporaryDirectory(prefix="replicated-") as text:
        folder = Path(text)
        if "start" in kinds:
            for turn in range(arguments.rounds):
                for name in names:
                    results.add("start", name, start(name, folder / f"{name} {turn}"))
        if kinds - {"start"}:
            measure(names, folder, results, kinds, arguments)
    print(f"Load of the machine: {os.getloadavg()[0]:.1f}\n")
    print(render(results, ROWS))
    return 0


if __name__ == "__main__":
    sys.exit(main())
