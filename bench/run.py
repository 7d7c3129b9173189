"""Measure pykbroker beside other brokers, in turns, and print one table of medians and ratios.

    python bench/run.py                              pykbroker alone
    python bench/run.py --tansu --kfake --kafka      beside tansu (pip), kfake (Go) and Apache Kafka (Maven)
    python bench/run.py --peers NAME=HOST:PORT[/PID] beside a broker that runs already; the PID tells its CPU time
    python bench/run.py --scale 0.1 --reps 1         a quick look
    python bench/run.py --only produce,start         some of: produce, latency, transactions, small, start
    python bench/run.py --kafka --tls                produce and latency by TLS

Every round does every measure on every broker before the next round begins, and the broker that goes first changes from
round to round. Broker CPU is user and system time of the process by /proc, the figure that other work on the machine bends
least. Two warm-up rounds are discarded. Each throughput measurement waits until the disk and all brokers are idle, so that
it does not pay for the writeback, JIT compilation or garbage collection of the previous one.

A measure whose rounds span more than 10 % is repeated until its median holds (table.py), or until --most-reps.
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Callable
from functools import partial

import peers
import procfs
import python_build
import start
from clients import Figures, one_message, there_and_back, transactions
from peers import Target
from small_requests import connects, many_connections, metadata, pipelined, produce_one
from table import Results, Row, render

from pykbroker_conformance.harness.fetched import Unavailable
from wire.records.parsing import IS_COMPILED

KINDS = ("produce", "latency", "transactions", "small", "start")
SIZES = (("100 B", 3_000_000, 100), ("1 KiB", 800_000, 1024))
WARM_UP_ROUNDS = 2  # for the JIT, the page cache and late imports
WITHOUT = "without transactions, 750"
ROWS = [
    *(
        row
        for size, _, _ in SIZES
        for what in ("produce", "consume")
        for row in (
            Row(f"{what} {size}", "rate", f"{what} {size}, acks=all: messages/s", True),
            Row(f"{what} {size}", "cpu_us", f"{what} {size}: broker CPU us a message", False, 2),
        )
    ),
    Row("latency", "p50", "one message acks=all: p50 ms", False, 2),
    Row("latency", "p99", "one message acks=all: p99 ms", False, 2),
    Row("latency", "cpu_us", "one message acks=all: broker CPU us", False, 0),
    *(
        row
        for what in ("transactions of 1", "transactions of 750", WITHOUT)
        for row in (
            Row(what, "rate", f"{what} x 100 B: messages/s", True),
            Row(what, "cpu_us", f"{what} x 100 B: broker CPU us a message", False, 1),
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
    Row("start", "ms", "start to first ApiVersions answer: ms", False, 0),
    Row("start", "cpu_ms", "start to first ApiVersions answer: CPU ms", False, 0),
    Row("start", "mb", "idle memory: MB", False, 1),
    Row("start", "stop_ms", "SIGTERM to exit: ms", False, 0),
]


def measures(
    kinds: set[str], scale: float, rest: Callable[[], None]
) -> list[tuple[str, Callable[[Target], dict[str, Figures]]]]:
    """(name, function of a target that gives figures by measure)."""

    def both_ways(size: str, count: int, size_bytes: int, target: Target) -> dict[str, Figures]:
        produced, consumed = there_and_back(target, max(1000, int(count * scale)), size_bytes, rest)
        return {f"produce {size}": produced, f"consume {size}": consumed}

    def single(name: str, work: Callable[[Target], Figures], target: Target) -> dict[str, Figures]:
        return {name: work(target)}

    made: list[tuple[str, Callable[[Target], dict[str, Figures]]]] = []
    if "produce" in kinds:
        made += [(size, partial(both_ways, size, count, bytes_)) for size, count, bytes_ in SIZES]
    if "latency" in kinds:
        work: Callable[[Target], Figures] = partial(one_message, count=max(100, int(2000 * scale)))
        made.append(("latency", partial(single, "latency", work)))
    if "transactions" in kinds:
        for name, count, size in (
            ("transactions of 1", 1000, 1),
            ("transactions of 750", 200, 750),
            (WITHOUT, 200, 750),
        ):
            work = partial(
                transactions, count=max(10, int(count * scale)), messages=size, transactional=name != WITHOUT
            )
            made.append((name, partial(single, name, work)))
    if "small" in kinds:
        count = max(1000, int(20_000 * scale))
        for what, request in (("Produce", produce_one), ("Metadata", metadata)):
            for name, how in (("64 in flight", pipelined), ("50 connections", many_connections)):
                title = f"{what} {name}"
                made.append((title, partial(single, title, partial(request, count=count, how=how))))
        work = partial(connects, count=max(100, int(500 * scale)))
        made.append(("connects", partial(single, "connects", work)))
    return made


def is_settled(results: Results, name: str) -> bool:
    """Whether more rounds of that measure are of no use. The slowest hundredth of a run never comes to rest."""
    return all(results.is_settled(row) for row in ROWS if row.measure.endswith(name) and row.key != "p99")


def measure_all(
    targets: list[Target], results: Results, kinds: set[str], scale: float, reps: int, most_reps: int
) -> None:
    """Rounds over measures over brokers; a part that a broker cannot do is noted, the others go on."""
    rest = partial(procfs.wait_until_idle, *(pid for target in targets for pid in target.pids))
    rest()
    for round_number in range(-WARM_UP_ROUNDS, max(reps, most_reps)):
        warm_up = round_number < 0
        first = round_number % len(targets)
        for name, work in measures(kinds, scale, rest):
            if round_number >= reps and is_settled(results, name):
                continue
            for target in targets[first:] + targets[:first]:
                label = "warm-up" if warm_up else f"round {round_number + 1}"
                print(f"{label}: {name} on {target.name}", file=sys.stderr, flush=True)
                try:
                    figures = work(target)
                except Exception as error:
                    results.errors.append(f"{target.name}, {name}: {error!r}"[:300])
                    continue
                if not warm_up:
                    for measure, found in figures.items():
                        results.add(measure, target.name, found)


def measure_starts(names: list[str], results: Results, reps: int, most_reps: int) -> None:
    # The first round compiles modules, and formats Kafka's folder.
    for round_number in range(-1, max(reps, most_reps)):
        if round_number >= reps and is_settled(results, "start"):
            return
        for name in names:
            print(f"start of {name}", file=sys.stderr, flush=True)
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
    parser.add_argument("--peers", nargs="+", default=[], metavar="NAME=HOST:PORT[/PID]")
    parser.add_argument("--tansu", action="store_true", help="start tansu beside it")
    parser.add_argument(
        "--kfake", action="store_true", help="start kfake, franz-go's broker for tests, beside it"
    )
    parser.add_argument("--kafka", action="store_true", help="start Apache Kafka 4.4.0 beside it")
    parser.add_argument("--without-ours", action="store_true", help="peers only; the first is compared")
    parser.add_argument("--scale", type=float, default=1.0, help="share of the full counts (default 1.0)")
    parser.add_argument("--reps", type=int, default=3, help="rounds of each measure, at least (default 3)")
    parser.add_argument("--most-reps", type=int, default=24, help="and at most (default 24)")
    parser.add_argument("--only", default=",".join(KINDS), help=f"some of {','.join(KINDS)}")
    parser.add_argument("--tls", action="store_true", help="by TLS: produce and latency alone")
    parser.add_argument("--json", metavar="FILE", help="write every figure of every round there")
    arguments = parser.parse_args(argv)
    if unknown := set(arguments.only.split(",")) - set(KINDS):
        parser.error(f"--only knows {', '.join(KINDS)}, not {', '.join(sorted(unknown))}")
    if arguments.tls:
        arguments.only = ",".join(set(arguments.only.split(",")) & {"produce", "latency"})
    return arguments


def main() -> int:
    arguments = parse()
    kinds = set(arguments.only.split(","))
    names = [] if arguments.without_ours else ["pykbroker"]
    names += [name for name in ("tansu", "kfake", "kafka") if getattr(arguments, name)]
    targets: list[Target] = []
    busy_before, all_before = procfs.machine_busy_s()
    try:
        given = [peers.at_address(text) for text in arguments.peers]
        results = Results(names + [target.name for target in given])
        if "start" in kinds:
            measure_starts(names, results, max(3, arguments.reps), arguments.most_reps)
        if kinds - {"start"}:
            targets += [peers.started(name, arguments.tls) for name in names]
            measure_all(targets + given, results, kinds, arguments.scale, arguments.reps, arguments.most_reps)
    except (Unavailable, ValueError) as error:
        print(error, file=sys.stderr)
        return 2
    finally:
        for target in targets:
            if target.process:
                target.process.close()
    busy_after, all_after = procfs.machine_busy_s()
    busy = (busy_after - busy_before) / (all_after - all_before)
    print(render(results, ROWS))
    print(f"\n{python_build.told()}")
    print(f"pykbroker is {'compiled' if IS_COMPILED else 'plain Python'}, as `pykbroker version` reports.")
    print(f"scale {arguments.scale}, machine {busy:.0%} busy (all its work). ", end="")
    print("Ratios marked (less) are better when small.")
    if arguments.json:
        with open(arguments.json, "w") as file:
            json.dump({" / ".join(key): value for key, value in results.figures.items()}, file, indent=1)
    return 1 if results.errors else 0


if __name__ == "__main__":
    sys.exit(main())
