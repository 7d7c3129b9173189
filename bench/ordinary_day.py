"""Run an ordinary day on two installed versions with default settings, and report what has become worse.

    sudo unshare --mount python bench/ordinary_day.py build/previous/bin/pykbroker build/candidate/bin/pykbroker

In a day, librdkafka, aiokafka, Java and Sarama each write keyed records to 100 partitions, and consume them in a group that
commits. Meanwhile one producer loads 200 MB with acks=1, another keeps a transaction open for a minute, and an operator
runs `export`, `import` and `backup`. In a cluster, the three nodes also restart in turn. A day takes about 90 seconds.

The producers have their libraries' default acks and idempotence. They and the consumers are those of the conformance
suite, whose short session timeout of 6 s turns a stall into a rebalance. The exit code is 1 if any figure is worse, and
day_comparison.py says what counts as that. It needs Go, Java 17, Maven, and for a slow disk what disks.py needs.
"""

from __future__ import annotations

import argparse
import json
import logging
import multiprocessing
import sys
import tempfile
import threading
import time
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import nullcontext
from functools import partial
from itertools import product
from pathlib import Path
from urllib.request import urlopen

import day_workloads as workloads
from confluent_kafka.admin import NewTopic
from day_comparison import Day, Setup, compare
from day_workloads import LIBRARIES, TIMEOUT_S, Figures, Service
from disks import SLOW_DISKS, slow_disk
from nodes import Node, RunningCluster, SingleBroker
from peers import find_executable

from pykbroker_conformance.harness.cluster import Cluster
from pykbroker_conformance.harness.process import free_port

PARTITIONS = 100
SMALL_TOPICS = ("bulk", "ledger", "imported")
SMALL_TOPIC_PARTITIONS = 6
QUIET_S = 10  # Before the bulk load and the first restart.
RESTART_PAUSE_S = 10


def run_day(executable: str, setup: Setup) -> Day:
    with (
        # The operator's files are on another disk than the brokers' data.
        tempfile.TemporaryDirectory(prefix="operator-") as operator_folder,
        nullcontext() if setup.disk == "own" else slow_disk(SLOW_DISKS[setup.disk]) as disk,
        tempfile.TemporaryDirectory(prefix="day-", dir=disk) as data_folder,
    ):
        nodes = create_nodes(executable, Path(data_folder), setup.nodes)
        with Cluster("pykbroker", [*nodes]) as processes:
            cluster = RunningCluster(processes)
            topics = [NewTopic(library, PARTITIONS, setup.nodes) for library in LIBRARIES]
            topics += [NewTopic(name, SMALL_TOPIC_PARTITIONS, setup.nodes) for name in SMALL_TOPICS]
            cluster.create_topics(topics)

            figures = run_workloads(executable, cluster, Path(operator_folder))
            metrics = read_metrics([node.metrics_address for node in nodes])
            add_stored_figures(figures, cluster.bootstrap)
            figures["brokers"]["errors"] = sum(count_logged_errors(node.log_path) for node in nodes)
    return Day(figures, metrics)


def create_nodes(executable: str, folder: Path, count: int) -> list[Node] | list[SingleBroker]:
    if count == 1:
        return [SingleBroker([executable], folder)]
    voters = [f"127.0.0.1:{free_port()}" for _ in range(count)]
    return [Node([executable], folder, node_id, voters, settings={}) for node_id in range(count)]


def run_workloads(executable: str, cluster: RunningCluster, folder: Path) -> dict[str, Figures]:
    bootstrap = cluster.bootstrap
    services = [Service(library, bootstrap) for library in LIBRARIES]
    day_ended = threading.Event()
    with (
        ThreadPoolExecutor(len(services) + 2) as threads,
        ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as other_process,
    ):
        list(threads.map(Service.join_group, services))
        running = {service.name: threads.submit(service.run, day_ended) for service in services}
        try:
            transaction = threads.submit(workloads.long_transaction, bootstrap, "ledger")
            time.sleep(QUIET_S)
            load = other_process.submit(workloads.bulk_load, bootstrap, "bulk")
            commands = threads.submit(run_commands, executable, bootstrap, folder)
            # A node ends with the thread that has started it, so this must be the main thread.
            figures = {"brokers": restart_in_turn(cluster)}
            figures |= {"transaction": transaction.result(), "bulk load": load.result()} | commands.result()
        finally:
            day_ended.set()
        return {name: future.result() for name, future in running.items()} | figures


def run_commands(executable: str, bootstrap: str, folder: Path) -> dict[str, Figures]:
    run = partial(workloads.timed_command, executable, bootstrap)
    file = folder / "export.jsonl"
    return {
        "export": run("export", "java", "--to", file),
        "import": run("import", file, "--topic", "imported", "--by-key"),
        "backup": run("backup", folder / "backup"),
    }


def restart_in_turn(cluster: RunningCluster) -> Figures:
    if len(cluster.nodes) == 1:
        return {}
    durations = []
    for node in cluster.nodes:
        node.stop_timeout_s = TIMEOUT_S
        begin = time.monotonic()
        node.stop()
        node.start()
        if not cluster.wait_in_sync(TIMEOUT_S):
            raise TimeoutError(f"the replicas were not in sync {TIMEOUT_S:.0f} s after a restart")
        durations.append(time.monotonic() - begin)
        time.sleep(RESTART_PAUSE_S)
    return {"longest restart until in sync, s": max(durations)}


def add_stored_figures(figures: dict[str, Figures], bootstrap: str) -> None:
    figures["bulk load"] |= workloads.count_numbers(bootstrap, "bulk", workloads.BULK_RECORDS)
    figures["transaction"] |= workloads.count_numbers(bootstrap, "ledger", workloads.TRANSACTION_S)
    for group, generation in workloads.generations(bootstrap).items():
        figures[group]["rebalances"] = generation - 1


def count_logged_errors(log: Path) -> int:
    errors = [line for line in log.read_text().splitlines() if line.split()[2:3] == ["ERROR"]]
    for line in errors:
        print(f"  a broker: {line}", file=sys.stderr)
    return len(errors)


def read_metrics(addresses: list[str]) -> dict[str, float]:
    """Return the sum of each metric over its labels and all brokers."""
    sums: dict[str, float] = {}
    for address in addresses:
        with urlopen(f"http://{address}/metrics", timeout=TIMEOUT_S) as response:
            samples = [line for line in response.read().decode().splitlines() if line and line[0] != "#"]
        for sample in samples:
            series, _, value = sample.rpartition(" ")
            name = series.partition("{")[0]
            sums[name] = sums.get(name, 0.0) + float(value)
    return sums


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "previous", type=find_executable, help="the pykbroker executable of the previous release"
    )
    parser.add_argument("candidate", type=find_executable, help="that of the version to check")
    parser.add_argument("--disks", nargs="+", choices=["own", *SLOW_DISKS], default=["own", "hdd"])
    parser.add_argument("--nodes", nargs="+", type=int, choices=[1, 3], default=[1, 3])
    parser.add_argument("--json", type=Path, metavar="FILE", help="save every figure and metric")
    arguments = parser.parse_args()
    logging.getLogger("aiokafka").setLevel(logging.CRITICAL)  # It logs each retry.

    regressions = []
    saved = {}
    for disk, nodes in product(arguments.disks, arguments.nodes):
        setup = Setup(disk, nodes)
        days = []
        for executable in (arguments.previous, arguments.candidate):
            print(f"{setup}: running {executable}", file=sys.stderr)
            days.append(run_day(executable, setup))
        report, worse = compare(setup, *days)
        print(f"\n## {setup}\n\n{report}\n", flush=True)
        regressions += [f"{setup}: {title}" for title in worse]
        saved[str(setup)] = [day._asdict() for day in days]
        if arguments.json:
            arguments.json.write_text(json.dumps(saved, indent=1))

    print(
        "\n".join(["Worse without an upgrade note:", *regressions])
        if regressions
        else "Nothing is worse without an upgrade note."
    )
    return 1 if regressions else 0


if __name__ == "__main__":
    sys.exit(main())
