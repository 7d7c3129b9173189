"""Compare replication on `pykbroker cluster 3` and on three combined KRaft nodes of Apache Kafka 4.4.0.

    python bench/replicated.py                       needs Java 17 and Maven
    python bench/replicated.py --alone               pykbroker only
    python bench/replicated.py --scale 0.2 --warm-up 1 --rounds 1 --only produce
    python bench/replicated.py --alone --baseline /old/bin/pykbroker --warm-up 1 --only service --disk cloud

Topics have three replicas, and producers use acks=all. The one-record requests and the service workload go to 12
partitions, and the others to three. Each cluster has its default durability, so only pykbroker's leaders flush. CPU time
and memory include the metadata store. All clusters keep running and are measured alternately. Kafka uses its fast-startup
settings for the startup and idle rows, and otherwise the full JIT and a 1 GB heap per broker.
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

from clients import Figures, fresh_topic, one_message, one_record_requests, produce
from disks import SLOW_DISKS, temporary_files_on
from fairness import in_order_of_round, warm_page_cache
from peers import Target, add_baseline_option
from procfs import cpu_s, resident_mb, wait_until_idle
from services import DURATION_S, Workload, run_workload
from table import Results, Row, render

from pykbroker_conformance.harness.cluster import Cluster
from pykbroker_conformance.harness.process import PykbrokerProcess
from pykbroker_conformance.reference.cluster import KafkaCluster

OURS, KAFKA = "3 pykbrokers", "3 Apache Kafkas"
KAFKA_VERSION = "4.4.0"
PARTITIONS = REPLICAS = 3
WARM_UP_ROUNDS = 40  # Kafka's CPU time per record falls for about 20.
IDLE_S = 5.0
SETTLE_S = 2.0  # For work that continues after startup.
SIZES = (("100 B", 200_000, 100), ("1 KiB", 200_000, 1024))
LATENCY = "one message"
REQUESTS = "one-record requests"
IDEMPOTENT_REQUESTS = "one-record requests with idempotence"
REQUEST_COUNT = 8000
SERVICE = "12 partitions, 2,000 records/s"
SERVICE_WORKLOAD = Workload(partitions=12, producers=4, records_per_s=2000, groups=1, replicas=REPLICAS)
SERVICE_WARM_UP_ROUNDS = 6  # It takes seconds, and the other measurements warm up most of its code.
# Free deleted topics' pages as promptly as pykbroker does: on some virtual machines, touching fresh memory costs more
# than the write itself.
SETTINGS = {"log.segment.delete.delay.ms": "1000"}
KINDS = ("start", "produce", "latency", "requests", "service")
ROWS = [
    Row("start", "ms", "start until all brokers are registered: ms", False),
    Row("start", "mb", "idle memory, with the metadata store: MB", False),
    Row("start", "cpu_percent", "idle CPU, with the metadata store: % of a core", False, 1),
    *(
        row
        for size, _, _ in SIZES
        for row in (
            Row(size, "rate", f"produce {size}, acks=all: messages/s", True),
            Row(size, "cpu_us", f"produce {size}: CPU us per message, all brokers", False, 2),
        )
    ),
    Row(LATENCY, "p50", "one message acks=all: p50 ms", False, 2),
    Row(LATENCY, "p99", "one message acks=all: p99 ms", False, 2),
    Row(LATENCY, "cpu_us", "one message acks=all: CPU us, all brokers", False),
    *(
        row
        for name in (REQUESTS, IDEMPOTENT_REQUESTS)
        for row in (
            Row(name, "rate", f"{name}: requests/s", True),
            Row(name, "cpu_us", f"{name}: CPU us per request, all brokers", False),
        )
    ),
    Row(SERVICE, "p50", f"{SERVICE}: until consumed, p50 ms", False, 1),
    Row(SERVICE, "p99", f"{SERVICE}: until consumed, p99 ms", False, 1),
    Row(SERVICE, "cpu_us", f"{SERVICE}: CPU us per record, all brokers", False),
]


class ClusterCommand(PykbrokerProcess):
    """`pykbroker cluster N`, whose children are the brokers."""

    name = "pykbroker-cluster"

    def __init__(self, work_dir: Path, brokers: int = REPLICAS, executable: str | None = None) -> None:
        super().__init__(work_dir)
        self._brokers = brokers
        self._program = [self.python, "-m", "pykbroker"] if executable is None else [executable]

    def command(self) -> list[str]:
        where = ["--listen", "127.0.0.1:0", "--data-dir", str(self.data_dir)]
        return [*self._program, "cluster", str(self._brokers), *where]


AnyCluster = ClusterCommand | Cluster


def make(name: str, folder: Path, fast: bool) -> AnyCluster:
    """Create a cluster without starting it. `name` may be the path of a pykbroker. `fast` enables the JVM's full JIT."""
    if name == KAFKA:
        return KafkaCluster(folder, KAFKA_VERSION, count=REPLICAS, settings=SETTINGS, tuned_for_speed=fast)
    return ClusterCommand(folder, executable=None if name == OURS else name)


def processes(cluster: AnyCluster) -> tuple[int, ...]:
    """Return the roots of the process trees of the brokers and the metadata store."""
    return (
        (cluster.pid,) if isinstance(cluster, ClusterCommand) else tuple(node.pid for node in cluster.nodes)
    )


def start(name: str, folder: Path) -> Figures:
    """Measure a fresh cluster's startup time, and its memory and CPU use when idle."""
    cluster = make(name, folder, fast=False)
    begin = time.perf_counter()
    try:
        cluster.start()
        elapsed_s = time.perf_counter() - begin
        time.sleep(SETTLE_S)
        pids = processes(cluster)
        before_s = cpu_s(*pids) or 0.0
        time.sleep(IDLE_S)
        used_s = (cpu_s(*pids) or 0.0) - before_s
        return {"ms": elapsed_s * 1e3, "mb": resident_mb(*pids), "cpu_percent": used_s / IDLE_S * 100}
    finally:
        cluster.close()


def produce_to_fresh_topic(target: Target, count: int, size: int) -> Figures:
    with fresh_topic(target, PARTITIONS, REPLICAS) as topic:
        warm_page_cache(REPLICAS * count, size)
        return produce(target, topic, count, size, PARTITIONS)


def measures(kinds: set[str], scale: float) -> dict[str, Callable[[Target], Figures]]:
    selected: dict[str, Callable[[Target], Figures]] = {}
    if "produce" in kinds:
        for name, count, size in SIZES:
            selected[name] = partial(produce_to_fresh_topic, count=max(1000, int(count * scale)), size=size)
    if "latency" in kinds:
        count = max(100, int(1000 * scale))
        selected[LATENCY] = partial(one_message, count=count, partitions=PARTITIONS, replicas=REPLICAS)
    if "requests" in kinds:
        for name in (REQUESTS, IDEMPOTENT_REQUESTS):
            selected[name] = partial(
                one_record_requests,
                count=max(100, int(REQUEST_COUNT * scale)),
                partitions=SERVICE_WORKLOAD.partitions,
                replicas=REPLICAS,
                is_idempotent=name == IDEMPOTENT_REQUESTS,
            )
    if "service" in kinds:
        duration_s = max(0.5, DURATION_S * scale)
        selected[SERVICE] = partial(run_workload, workload=SERVICE_WORKLOAD, duration_s=duration_s)
    return selected


def measure(
    names: list[str], folder: Path, results: Results, kinds: set[str], arguments: argparse.Namespace
) -> None:
    """Run all measurements on all clusters. The first rounds warm up Kafka's JIT."""
    clusters: list[AnyCluster] = []
    targets = []
    try:
        for number, name in enumerate(names):
            cluster = make(name, folder / f"cluster {number} at work", fast=True)
            clusters.append(cluster)
            cluster.start()
            targets.append(Target(name, cluster.bootstrap, None, processes(cluster)))
        for round_number in range(-arguments.warm_up, arguments.rounds):
            for name, work in measures(kinds, arguments.scale).items():
                if name == SERVICE and round_number < -SERVICE_WARM_UP_ROUNDS:
                    continue
                for target in in_order_of_round(targets, round_number):
                    if round_number >= 0:
                        wait_until_idle(*(pid for each in targets for pid in each.pids))
                    figures = work(target)
                    if round_number >= 0:
                        results.add(name, target.name, figures)
    finally:
        for cluster in clusters:
            cluster.close()


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--warm-up", type=int, default=WARM_UP_ROUNDS, help="number of discarded rounds")
    parser.add_argument("--scale", type=float, default=1.0, help="scale the message counts by this")
    parser.add_argument("--alone", action="store_true", help="skip Apache Kafka")
    parser.add_argument("--only", default=",".join(KINDS), help=f"any of {','.join(KINDS)}")
    parser.add_argument("--disk", choices=["own", *SLOW_DISKS], default="own", help="a slow one needs root")
    add_baseline_option(parser)
    arguments = parser.parse_args()
    kinds = set(arguments.only.split(","))
    names = [OURS] if arguments.alone else [OURS, KAFKA]
    if arguments.baseline:
        names.append(arguments.baseline)
    results = Results(names)
    with temporary_files_on(arguments.disk), tempfile.TemporaryDirectory(prefix="replicated-") as text:
        folder = Path(text)
        if "start" in kinds:
            for round_number in range(arguments.rounds):
                for number, name in enumerate(names):
                    results.add(
                        "start", name, start(name, folder / f"cluster {number} in round {round_number}")
                    )
        if kinds - {"start"}:
            measure(names, folder, results, kinds, arguments)
    print(f"Load average: {os.getloadavg()[0]:.1f}\n")
    print(render(results, ROWS))
    return 0


if __name__ == "__main__":
    sys.exit(main())
