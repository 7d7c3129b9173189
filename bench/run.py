"""Compare pykbroker with other brokers, and print a table of medians and ratios.

    python bench/run.py                              pykbroker as in production, bare, and as `dev`
    python bench/run.py --tansu --kfake --kafka      with tansu (pip), kfake (Go) and Apache Kafka (Maven)
    python bench/run.py --baseline EXECUTABLE        as in production, with another installed pykbroker
    python bench/run.py --scale 0.1 --reps 1         a quick run
    python bench/run.py --only produce,start         selected measurements
    python bench/run.py --kafka --only durable       only the second table, in which the brokers flush
    python bench/run.py --only services --disk hdd   only the third table, on a slow disk; needs root

bench/README.md describes the method.
"""

from __future__ import annotations

import argparse
import json
import shutil
import sys
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from statistics import median

import peers
import procfs
import python_build
import start
from clients import Figures, one_message, produce_and_consume, transactions
from disks import SLOW_DISKS, temporary_files_on
from fairness import in_order_of_round
from idle_consumer import PARTITION_COUNTS, end_to_end, one_active_partition
from peers import Target
from services import DURATION_S, WORKLOADS, run_workload
from small_requests import connects, many_connections, metadata, pipelined, produce_one
from table import Results, Row, render
from throughput import throughput

from pykbroker_conformance.harness.fetched import Unavailable
from wire.records.parsing import IS_COMPILED

UNFLUSHED_KINDS = (
    "throughput",
    "produce",
    "latency",
    "transactions",
    "small",
    "service-cpu",
    "idle",
    "start",
)
KINDS = (*UNFLUSHED_KINDS, "durable", "services")
SIZES = (("100 B", 3_000_000, 100), ("1 KiB", 800_000, 1024))
FRANZ_GO_SIZES = (("100 B, franz-go", 6_000_000, 100), ("1 KiB, franz-go", 800_000, 1024))
WARM_UP_ROUNDS = 2  # For the JIT, the page cache and lazy imports.
KAFKA_WARM_UP_ROUNDS = 8  # for its JIT compiler
NON_TRANSACTIONAL = "without transactions, 750"
ROWS = [
    *(
        row
        for size, _, _ in (*FRANZ_GO_SIZES, *SIZES)
        for what in ("produce", "consume")
        for row in (
            Row(f"{what} {size}", "rate", f"{what} {size}, acks=all: messages/s", True),
            Row(f"{what} {size}", "cpu_us", f"{what} {size}: broker CPU us per message", False, 2),
        )
    ),
    Row("latency", "p50", "one message acks=all: p50 ms", False, 2),
    Row("latency", "p99", "one message acks=all: p99 ms", False, 2),
    Row("latency", "cpu_us", "one message acks=all: broker CPU us", False, 0),
    Row("end to end", "p50", "one message acks=1, until it is consumed: p50 ms", False, 2),
    *(
        row
        for what in ("transactions of 1", "transactions of 750", NON_TRANSACTIONAL)
        for row in (
            Row(what, "rate", f"{what} x 100 B: messages/s", True),
            Row(what, "cpu_us", f"{what} x 100 B: broker CPU us per message", False, 1),
        )
    ),
    *(
        row
        for what in ("Produce", "Metadata")
        for how in ("64 in flight", "50 connections")
        for row in (
            Row(f"{what} {how}", "rate", f"{what} of one, {how}: requests/s", True),
            Row(f"{what} {how}", "cpu_us", f"{what} of one, {how}: broker CPU us", False, 1),
        )
    ),
    Row("connects", "rate", "connect, ApiVersions, close: times/s", True),
    *(Row(name, "cpu_us", f"{name} workload: broker CPU us per record", False, 1) for name in WORKLOADS),
    *(
        Row(
            f"1 of {each} partitions",
            "cpu_us",
            f"1 of {each} partitions is active: broker CPU us per record",
            False,
        )
        for each in PARTITION_COUNTS
    ),
    Row("start", "ms", "start to first ApiVersions response: ms", False, 0),
    Row("start", "cpu_ms", "start to first ApiVersions response: CPU ms", False, 0),
    Row("start", "mb", "idle memory: MB", False, 1),
    Row("start", "stop_ms", "SIGTERM to exit: ms", False, 0),
]
DURABLE_ROWS = [
    Row("latency", "p50", "one record at a time with `acks=all`, median ms", False, 2),
    Row("end to end", "p50", "one record with `acks=1`, until it is consumed, median ms", False, 2),
    Row(
        "Produce 64 in flight", "rate", "one-record Produce, 64 in flight on one connection, requests/s", True
    ),
    Row("Produce 50 connections", "rate", "one-record Produce from 50 connections, requests/s", True),
    Row("produce 100 B, franz-go", "rate", "produce 100 B with franz-go, records/s", True),
    Row("produce 1 KiB, franz-go", "rate", "produce 1 KiB with franz-go, records/s", True),
    Row("transactions of 1", "rate", "transactions of one record, records/s", True),
    Row("transactions of 750", "rate", "transactions of 750 records, records/s", True),
]
DURABLE_SCALE = 0.25  # Every write takes a flush, and one of Kafka's connections gets no more.
SERVICE_ROWS = [
    row
    for name in WORKLOADS
    for row in (
        Row(name, "p50", f"{name} workload: until consumed, median ms", False, 1),
        Row(name, "p99", f"{name} workload: until consumed, p99 ms", False, 1),
        Row(name, "disk_writes", f"{name} workload: disk writes/s", False),
        Row(name, "disk_bytes", f"{name} workload: bytes written per byte of records", False, 1),
        Row(name, "cpu_us", f"{name} workload: broker CPU us per record", False, 1),
    )
]


def measures(
    kinds: set[str], scale: float, wait_until_idle: Callable[[], None]
) -> list[tuple[str, Callable[[Target], dict[str, Figures]]]]:
    """Return each selected benchmark's name and function. A function returns its figures by measurement."""

    def both_ways(size: str, count: int, size_bytes: int, target: Target) -> dict[str, Figures]:
        produced, consumed = produce_and_consume(
            target, max(1000, int(count * scale)), size_bytes, wait_until_idle
        )
        return {f"produce {size}": produced, f"consume {size}": consumed}

    def single(name: str, work: Callable[[Target], Figures], target: Target) -> dict[str, Figures]:
        return {name: work(target)}

    selected: list[tuple[str, Callable[[Target], dict[str, Figures]]]] = []
    if "throughput" in kinds:
        for name, count, size in FRANZ_GO_SIZES:
            count = max(1000, int(count * scale))
            transfer = partial(throughput, name=name, count=count, size=size, wait_until_idle=wait_until_idle)
            selected.append((name, transfer))
    if "produce" in kinds:
        selected += [(size, partial(both_ways, size, count, bytes_)) for size, count, bytes_ in SIZES]
    if "latency" in kinds:
        work: Callable[[Target], Figures] = partial(one_message, count=max(100, int(2000 * scale)))
        selected.append(("latency", partial(single, "latency", work)))
        work = partial(end_to_end, count=max(100, int(2000 * scale)))
        selected.append(("end to end", partial(single, "end to end", work)))
    if "transactions" in kinds:
        for name, count, size in (
            ("transactions of 1", 1000, 1),
            ("transactions of 750", 200, 750),
            (NON_TRANSACTIONAL, 200, 750),
        ):
            work = partial(
                transactions,
                count=max(10, int(count * scale)),
                messages=size,
                transactional=name != NON_TRANSACTIONAL,
            )
            selected.append((name, partial(single, name, work)))
    if "small" in kinds:
        count = max(1000, int(20_000 * scale))
        for what, request in (("Produce", produce_one), ("Metadata", metadata)):
            for name, how in (("64 in flight", pipelined), ("50 connections", many_connections)):
                title = f"{what} {name}"
                selected.append((title, partial(single, title, partial(request, count=count, run=how))))
        work = partial(connects, count=max(100, int(500 * scale)))
        selected.append(("connects", partial(single, "connects", work)))
    if "service-cpu" in kinds or "services" in kinds:
        for name, workload in WORKLOADS.items():
            work = partial(
                run_workload,
                workload=workload,
                duration_s=DURATION_S * scale,
                wait_until_idle=wait_until_idle,
            )
            selected.append((name, partial(single, name, work)))
    if "idle" in kinds:
        for partitions in PARTITION_COUNTS:
            name = f"1 of {partitions} partitions"
            work = partial(one_active_partition, partitions=partitions, count=max(100, int(1000 * scale)))
            selected.append((name, partial(single, name, work)))
    return selected


def is_settled(results: Results, name: str, rows: list[Row] = ROWS) -> bool:
    """Return whether a measurement needs no more rounds. p99 is ignored, because it never stabilizes."""
    return all(results.is_settled(row) for row in rows if row.measure.endswith(name) and row.key != "p99")


def measure_all(
    targets: list[Target],
    results: Results,
    kinds: set[str],
    scale: float,
    reps: int,
    most_reps: int,
    rows: list[Row] = ROWS,
) -> None:
    """Run the measurements that `rows` need, in a changing order of the brokers. A failure is only recorded."""
    wait_until_idle = partial(procfs.wait_until_idle, *(pid for target in targets for pid in target.pids))
    wait_until_idle()
    for round_number in range(-KAFKA_WARM_UP_ROUNDS, max(reps, most_reps)):
        warm_up = round_number < 0
        for name, work in measures(kinds, scale, wait_until_idle):
            if not any(row.measure.endswith(name) for row in rows):
                continue
            if round_number >= reps and is_settled(results, name, rows):
                continue
            for target in in_order_of_round(targets, round_number):
                if round_number < -WARM_UP_ROUNDS and target.name != "kafka":
                    continue
                label = "warm-up" if warm_up else f"round {round_number + 1}"
                print(f"{label}: {name} on {target.name}", file=sys.stderr, flush=True)
                try:
                    figures = work(target)
                except Exception as error:
                    results.errors.append(f"{target.name}, {name}: {error!r}"[:300])
                    continue
                if not warm_up:
                    for measure, values in figures.items():
                        results.add(measure, target.name, values)


def measure_durable(names: list[str], kinds: set[str], scale: float, reps: int, most_reps: int) -> Results:
    return measure_flushing(names, kinds, scale * DURABLE_SCALE, reps, most_reps, DURABLE_ROWS)


def measure_services(
    names: list[str], disk: str, scale: float, reps: int, most_reps: int, rows: list[Row]
) -> Results:
    with temporary_files_on(disk):
        return measure_flushing(names, {"services"}, scale, reps, most_reps, rows)


def measure_flushing(
    names: list[str], kinds: set[str], scale: float, reps: int, most_reps: int, rows: list[Row]
) -> Results:
    """Measure `rows` on brokers that flush each record before they acknowledge it."""
    results = Results(names)
    with ExitStack() as stack:
        targets = []
        for name in names:
            target = peers.start_target(name, is_durable=True)
            stack.callback(target.process.close)
            targets.append(target)
        measure_all(targets, results, kinds, scale, reps, most_reps, rows)
    return results


def measure_starts(names: list[str], results: Results, reps: int, most_reps: int) -> None:
    # Round -1 compiles modules and formats Kafka's log directory.
    for round_number in range(-1, max(reps, most_reps)):
        if round_number >= reps and is_settled(results, "start"):
            return
        for name in in_order_of_round(names, round_number):
            print(f"starting {name}", file=sys.stderr, flush=True)
            try:
                figures = start.measure(name)
                if round_number >= 0:
                    results.add("start", name, figures)
            except Exception as error:
                results.errors.append(f"{name}, start: {error!r}"[:300])


def parse(argv: list[str] | None = None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--peers",
        nargs="+",
        default=[],
        metavar="NAME=HOST:PORT[/PID]",
        help="compare with running brokers; a PID adds their CPU time",
    )
    peers.add_baseline_option(parser)
    parser.add_argument("--construct", action="store_true", help="compare with pykbroker.codec=construct")
    parser.add_argument("--tansu", action="store_true", help="compare with tansu")
    parser.add_argument("--kfake", action="store_true", help="compare with kfake, franz-go's test broker")
    parser.add_argument("--kafka", action="store_true", help="compare with Apache Kafka 4.4.0")
    parser.add_argument("--without-ours", action="store_true", help="compare the first peer with the others")
    parser.add_argument("--scale", type=float, default=1.0, help="scale the counts by this (default 1.0)")
    parser.add_argument("--reps", type=int, default=3, help="minimum number of rounds (default 3)")
    parser.add_argument("--most-reps", type=int, default=24, help="maximum number of rounds (default 24)")
    parser.add_argument("--only", default=",".join(KINDS), help=f"any of {','.join(KINDS)}")
    parser.add_argument(
        "--workloads",
        nargs="+",
        choices=WORKLOADS,
        default=WORKLOADS,
        help="those of `services` (default all)",
    )
    parser.add_argument(
        "--disk",
        choices=["own", *SLOW_DISKS],
        default="own",
        help="the disk of `services`; a slow one needs root",
    )
    parser.add_argument("--tls", action="store_true", help="use TLS; runs only produce and latency")
    parser.add_argument("--json", metavar="FILE", help="save the figures of every round")
    arguments = parser.parse_args(argv)
    if unknown := set(arguments.only.split(",")) - set(KINDS):
        parser.error(f"--only accepts {', '.join(KINDS)}, not {', '.join(sorted(unknown))}")
    if arguments.tls:
        arguments.only = ",".join(set(arguments.only.split(",")) & {"produce", "latency"})
    return arguments


def chosen_brokers(arguments: argparse.Namespace) -> list[str]:
    names = [] if arguments.without_ours else ["pykbroker"]
    if arguments.baseline:
        names.append(arguments.baseline)
    elif not arguments.without_ours:
        names += ["bare"] if arguments.tls else ["bare", "dev"]
    return names + [name for name in ("construct", "tansu", "kfake", "kafka") if getattr(arguments, name)]


def print_cpu_ratio(results: Results, baseline: str) -> None:
    ratios_by_row = [results.ratios(row, baseline) for row in ROWS if row.key == "cpu_us"]
    medians = [median(ratios) for ratios in ratios_by_row if ratios]
    if medians:
        print(f"\nCPU time to the baseline's, as the median of {len(medians)} rows: {median(medians):.2f}")


def main() -> int:
    arguments = parse()
    measurable = set(KINDS)
    if shutil.which("go") is None:
        print("Skipping the throughput with franz-go, because Go is not installed.", file=sys.stderr)
        measurable.remove("throughput")
    kinds = set(arguments.only.split(",")) & measurable
    unflushed_kinds = kinds.intersection(UNFLUSHED_KINDS)
    names = chosen_brokers(arguments)
    durable_names = [name for name in names if name in ("pykbroker", "kafka", arguments.baseline)]
    durable = Results(durable_names)
    services = Results([])
    targets: list[Target] = []
    busy_before, all_before = procfs.machine_busy_s()
    try:
        external = [peers.parse_target(text) for text in arguments.peers]
        results = Results(names + [target.name for target in external])
        if "start" in kinds:
            measure_starts(
                [name for name in names if name != "dev"],
                results,
                max(3, arguments.reps),
                arguments.most_reps,
            )
        if "durable" in kinds and durable_names:
            durable = measure_durable(
                durable_names, measurable, arguments.scale, arguments.reps, arguments.most_reps
            )
        if "services" in kinds and durable_names:
            services = measure_services(
                [*durable_names, "unflushed"] if "pykbroker" in names else durable_names,
                arguments.disk,
                arguments.scale,
                arguments.reps,
                arguments.most_reps,
                [row for row in SERVICE_ROWS if row.measure in arguments.workloads],
            )
        if unflushed_kinds - {"start"}:
            targets += [peers.start_target(name, arguments.tls) for name in names]
            measure_all(
                targets + external,
                results,
                unflushed_kinds,
                arguments.scale,
                arguments.reps,
                arguments.most_reps,
            )
    except (Unavailable, ValueError) as error:
        print(error, file=sys.stderr)
        return 2
    finally:
        for target in targets:
            if target.process:
                target.process.close()
    busy_after, all_after = procfs.machine_busy_s()
    busy = (busy_after - busy_before) / (all_after - all_before)
    if unflushed_kinds:
        print(f"No broker flushes:\n\n{render(results, ROWS)}")
    if arguments.baseline:
        print_cpu_ratio(results, arguments.baseline)
    if durable.figures or durable.errors:
        print(f"\nEvery broker flushes, which is pykbroker's default:\n\n{render(durable, DURABLE_ROWS)}")
    if services.figures or services.errors:
        print(f"\nServices with default settings, on the disk `{arguments.disk}`:\n")
        print(render(services, SERVICE_ROWS))
    print(f"\n{python_build.describe()}")
    print(f"pykbroker is {'compiled' if IS_COMPILED else 'plain Python'}, as `pykbroker version` reports.")
    print(f"Scale {arguments.scale}; the machine was {busy:.0%} busy, including this run. ", end="")
    print("For ratios marked (less), lower is better.")
    if arguments.json:
        with open(arguments.json, "w") as file:
            figures = results.figures | {("durable", *key): value for key, value in durable.figures.items()}
            figures |= {("services", *key): value for key, value in services.figures.items()}
            json.dump({" / ".join(key): value for key, value in figures.items()}, file, indent=1)
    return 1 if results.errors or durable.errors or services.errors else 0


if __name__ == "__main__":
    sys.exit(main())
