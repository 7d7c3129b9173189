"""Measure tables of docs/performance.md, and rewrite them there and in the README. Use an otherwise idle machine.

    python bench/report.py                    all tables; needs Go, Java 17 and Maven
    python bench/report.py clients testing    only these
    python bench/report.py --trial            check this script at a tiny scale, and leave the page unchanged

A table is between the lines `<!-- table NAME -->` and `<!-- end -->`. If a measurement fails, its table stays as it was.
The page names the machine of the last complete run. A table from another machine names its own.
"""

from __future__ import annotations

import argparse
import os
import platform
import re
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import median

import failover
import idle_partitions
import peers
import replicated
import run
import scale_out
import testing
from fleet import run_fleet
from nodes import running_cluster
from small_requests import many_connections, metadata, produce_one
from table import Results, Row, advantage, render_medians

PAGE = Path(__file__).parents[1] / "docs" / "performance.md"
README = Path(__file__).parents[1] / "README.md"
COMPARED = ["pykbroker", "Kafka"]
BROKER_ROWS = [
    Row("produce 100 B, franz-go", "rate", "produce 100 B with franz-go, records/s", True),
    Row("consume 100 B, franz-go", "rate", "consume 100 B with franz-go, records/s", True),
    Row("produce 1 KiB, franz-go", "rate", "produce 1 KiB with franz-go, records/s", True),
    Row("consume 1 KiB, franz-go", "rate", "consume 1 KiB with franz-go, records/s", True),
    Row("Produce 50 connections", "rate", "one-record Produce from 50 connections, requests/s", True),
    Row("transactions of 1", "rate", "one-record transactions/s", True),
    Row("latency", "p50", "one record with `acks=all`, median ms", False),
    Row("latency", "p99", "one record with `acks=all`, 99th percentile ms", False),
    Row("end to end", "p50", "one record with `acks=1`, until it is consumed, median ms", False),
    Row("produce 100 B, franz-go", "cpu_us", "CPU time per produced record of 100 B, us", False),
    Row("consume 100 B, franz-go", "cpu_us", "CPU time per consumed record of 100 B, us", False),
    Row("service", "cpu_us", "CPU time per record of the service workload, us", False),
    Row("start", "ms", "startup to the first response, ms", False),
    Row("start", "mb", "memory when it has settled, MB", False),
]
SERVICE_SHAPES = {
    "service": "12 partitions, 2,000 records/s",
    "keyed": "100 partitions, 2,000 records/s",
    "sparse": "1,000 partitions, 2,000 records/s",
    "wide": "100 partitions, 20,000 records/s",
}
SERVICE_ROWS = [
    row
    for name, shape in SERVICE_SHAPES.items()
    for row in (
        Row(name, "p50", f"{shape}: until it is consumed, median ms", False),
        Row(name, "disk_writes", f"{shape}: disk writes/s", False),
        Row(name, "disk_bytes", f"{shape}: bytes written per byte of records", False),
    )
]
REPLICA_ROWS = [
    Row(replicated.REQUESTS, "rate", "one-record requests from one producer, requests/s", True),
    Row(replicated.IDEMPOTENT_REQUESTS, "rate", "the same with idempotence, requests/s", True),
    Row(replicated.SERVICE, "p50", f"{replicated.SERVICE}: until it is consumed, median ms", False),
    Row("1 KiB", "rate", "produce 1 KiB, records/s", True),
    Row("1 KiB", "cpu_us", "produce 1 KiB, CPU time per record, us", False),
    Row(replicated.LATENCY, "p50", "one record at a time, median ms", False),
]
COMPARISONS = {
    "durable": (run.DURABLE_ROWS, "one broker; both flush"),
    "broker": (BROKER_ROWS, "one broker; neither flushes"),
    "replicas": (REPLICA_ROWS, "three replicas; only pykbroker flushes"),
}
"""The rows and the settings of each table that compares the two brokers."""
HEADLINES = [
    ("broker", "start", "ms"),
    ("broker", "start", "mb"),
    ("durable", "Produce 50 connections", "rate"),
    ("broker", "consume 100 B, franz-go", "rate"),
]
"""The table, the measure and the key of the README's rows. It also has the worst row of all COMPARISONS."""
CLIENT_ROWS = [
    Row("waiting", "cpu_percent", "100 group members that wait for records", False),
    Row("Produce", "cpu_percent", "1,000 one-record Produce requests per second", False),
    Row("Metadata", "cpu_percent", "1,000 one-topic Metadata requests per second", False),
]


def broker_table(is_trial: bool) -> str:
    rounds = 1 if is_trial else 5
    results = Results(["pykbroker", "kafka"])
    run.measure_starts(results.brokers, results, rounds, rounds)
    with ExitStack() as stack:
        targets = []
        for name in results.brokers:
            target = peers.start_target(name)
            stack.callback(target.process.close)
            targets.append(target)
        scale = 0.001 if is_trial else 0.5
        run.measure_all(targets, results, set(run.KINDS), scale, rounds, rounds, BROKER_ROWS)
    return render_medians(results, BROKER_ROWS, COMPARED, compares=True)


def durable_table(is_trial: bool) -> str:
    rounds = 1 if is_trial else 5
    results = run.measure_durable(
        ["pykbroker", "kafka"], set(run.KINDS), 0.001 if is_trial else 1.0, rounds, rounds
    )
    return render_medians(results, run.DURABLE_ROWS, COMPARED, compares=True)


def services_table(is_trial: bool) -> str:
    rounds = 1 if is_trial else 3
    scale = 0.01 if is_trial else 1.0
    results = run.measure_services(
        ["pykbroker", "kafka", "unflushed"], "own", scale, rounds, rounds, SERVICE_ROWS
    )
    return render_medians(results, SERVICE_ROWS, [*COMPARED, "pykbroker without a flush"])


def replicas_table(is_trial: bool) -> str:
    results = Results([replicated.OURS, replicated.KAFKA])
    if is_trial:
        arguments = argparse.Namespace(scale=0.001, warm_up=0, rounds=1)
    else:
        arguments = argparse.Namespace(scale=0.5, warm_up=replicated.WARM_UP_ROUNDS, rounds=3)
    kinds = {"produce", "latency", "requests", "service"}
    with tempfile.TemporaryDirectory(prefix="replicated-") as folder:
        replicated.measure(results.brokers, Path(folder), results, kinds, arguments)
    return render_medians(results, REPLICA_ROWS, COMPARED, compares=True)


def failover_table(is_trial: bool) -> str:
    results = failover.measure(["pykbroker", "kafka"], rounds=1 if is_trial else 3)
    return render_medians(results, failover.ROWS, COMPARED)


def partitions_table(is_trial: bool) -> str:
    counts = [10] if is_trial else idle_partitions.IDLE_COUNTS
    results = Results([f"{count:,} idle partitions" for count in counts])
    for _ in range(1 if is_trial else 3):
        for column, count in zip(results.brokers, counts, strict=True):
            results.add(idle_partitions.MEASURE, column, idle_partitions.measure("pykbroker", count))
    return render_medians(results, idle_partitions.ROWS, results.brokers)


def scaling_table(is_trial: bool) -> str:
    if is_trial:
        results = scale_out.measure([3, 4, 3], partitions=30, megabytes=1)
    else:
        # The sizes end where they begin, so they can be repeated for three rounds.
        first, *steps = scale_out.SIZES
        results = scale_out.measure([first, *steps * 3])
    table = render_medians(results, scale_out.COST_ROWS, results.brokers)
    spread = max(
        median(results.values(row, step)) for row in scale_out.SPREAD_ROWS for step in results.brokers
    )
    return (
        f"{table} Afterwards, the brokers' numbers of replicas and of leaders differ by {spread:.0f} or less."
    )


def clients_table(is_trial: bool) -> str:
    services = 1 if is_trial else 50
    instances = 10
    partitions = 12
    rounds = 1 if is_trial else 3
    results = Results(["pykbroker"])
    with running_cluster("pykbroker", 1) as cluster:
        target = peers.Target("pykbroker", cluster.bootstrap, pids=cluster.pids)
        for _ in range(rounds):
            for name, request in (("Produce", produce_one), ("Metadata", metadata)):
                cpu_s = request(target, 1000 if is_trial else 20_000, many_connections)["cpu_us"] / 1e6
                results.add(name, target.name, {"cpu_percent": 100 * cpu_s * 1000})
        # The groups form during the first intervals.
        intervals = list(run_fleet(cluster, services, instances, partitions, "0:35"))
        hundreds = services * instances / 100
        for figures in intervals[-rounds:]:
            assert figures["assigned"] == services * partitions, "the groups have not formed"
            results.add("waiting", target.name, {"cpu_percent": figures["cpu_percent"] / hundreds})
    return render_medians(results, CLIENT_ROWS, ["% of a core"])


def testing_table(is_trial: bool) -> str:
    results = Results(["pykbroker"])
    for name, figures in testing.measure(rounds=1 if is_trial else 20).figures.items():
        for elapsed_ms, _ in figures:
            results.add(name, "pykbroker", {"ms": elapsed_ms})
    rows = [Row(name, key, name, False) for name, key in results.figures]
    return render_medians(results, rows, ["ms"])


TABLES = {
    "durable": durable_table,
    "services": services_table,
    "broker": broker_table,
    "replicas": replicas_table,
    "failover": failover_table,
    "clients": clients_table,
    "partitions": partitions_table,
    "scaling": scaling_table,
    "testing": testing_table,
}


def describe_version() -> str:
    output = subprocess.check_output([sys.executable, "-m", "pykbroker", "version"], text=True)
    version = output.strip().partition(", commit")[0]
    return f"Measured on {version}."


def describe_machine() -> str:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    processor = model[1] if model else platform.machine()
    return f"The machine has {os.cpu_count()} cores of {processor}, and Python {platform.python_version()}."


def table_of(page: str, name: str) -> str:
    return page.partition(f"<!-- table {name} -->")[2].partition("<!-- end -->")[0].strip()


def readme_table(page: str) -> str:
    """Return the README's excerpt of the page: the HEADLINES, and the worst comparison."""
    cells_of = {}
    advantages = {}
    for name, (rows, settings) in COMPARISONS.items():
        _heading, _separator, *lines, _, _note = table_of(page, name).splitlines()
        for row, line in zip(rows, lines, strict=True):
            title, ours, theirs, verdict = line.strip("| ").split(" | ")
            key = name, row.measure, row.key
            cells_of[key] = [title, settings, ours, theirs, verdict]
            advantages[key] = advantage(row, ours, theirs)

    worst = min(advantages, key=lambda key: advantages[key])
    cells_of[worst][0] += " (the worst row)"
    shown = [key for key in HEADLINES if key != worst] + [worst]
    lines = [f"| {' | '.join(cells_of[key])} |" for key in shown]
    return "\n".join(["|  | settings | pykbroker | Kafka | pykbroker is |", "|---|---|---|---|---|", *lines])


def write_pages(page: str) -> None:
    PAGE.write_text(page, encoding="utf-8")
    readme = README.read_text(encoding="utf-8")
    README.write_text(replace_table(readme, "headlines", readme_table(page)), encoding="utf-8")


def replace_table(page: str, name: str, table: str) -> str:
    """Return the page with new text between the markers of one table.

    Raises:
        ValueError: A marker is missing.
    """
    before, start, rest = page.partition(f"<!-- table {name} -->")
    old_table, end, after = rest.partition("<!-- end -->")
    if not end or "<!-- table" in old_table:
        raise ValueError(f"the page lacks a marker of the table {name}")
    return f"{before}{start}\n\n{table}\n\n{end}{after}"


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("tables", nargs="*", metavar="TABLE", help=f"any of {', '.join(TABLES)}")
    parser.add_argument("--trial", action="store_true", help="use a tiny scale, and only print the tables")
    arguments = parser.parse_args()
    if unknown := set(arguments.tables) - TABLES.keys():
        parser.error(f"the tables are {', '.join(TABLES)}, not {', '.join(sorted(unknown))}")
    version = describe_version()
    machine = describe_machine()
    for name in arguments.tables or TABLES:
        begin = time.monotonic()
        table = f"{TABLES[name](arguments.trial)} {version}"
        print(f"\n{name} took {time.monotonic() - begin:.0f} s\n\n{table}", flush=True)
        if not arguments.trial:
            page = PAGE.read_text(encoding="utf-8")
            if machine not in page.splitlines():
                table += f" {machine}"
            write_pages(replace_table(page, name, table))
    if not arguments.trial and not arguments.tables:
        page = PAGE.read_text(encoding="utf-8").replace(f" {machine}", "")
        write_pages(replace_table(page, "machine", machine))


if __name__ == "__main__":
    main()
