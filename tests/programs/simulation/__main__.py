"""Run the deterministic cluster simulation: python -m tests.programs.simulation --seeds 1-1000.

If a seed fails, the simulation shrinks its plan and prints a timeline of the failure. See docs/development/simulation.md.
"""

from __future__ import annotations

import argparse
import os
import shlex
import sys
from collections.abc import Iterable
from dataclasses import replace
from functools import partial

from tests.programs.simulation.fault_kinds import KINDS
from tests.programs.simulation.plans import CHECK_RATE, MAX_FAULTS, plan_of
from tests.programs.simulation.runs import Outcome, fix_hash_seed, outcome, run_all, shrink
from tests.programs.simulation.simulation import CLIENTS
from tests.programs.simulation.timeline import Timeline


def options() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.programs.simulation",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "--seeds", default="1-100", metavar="FIRST-LAST", help="the seeds to run (default: 1-100)"
    )
    parser.add_argument("--seed", type=int, help="run only this seed")
    parser.add_argument(
        "--jobs", type=int, default=os.cpu_count(), help="the number of processes (default: one per CPU)"
    )
    parser.add_argument(
        "--faults",
        type=int,
        default=MAX_FAULTS,
        help="the maximum number of main faults in a run (default: %(default)s)",
    )
    parser.add_argument(
        "--kind",
        action="append",
        choices=KINDS,
        metavar="KIND",
        help=f"inject only this kind of fault; can be repeated. The kinds are: {'; '.join(KINDS)}",
    )
    parser.add_argument(
        "--without",
        nargs="+",
        default=[],
        metavar="PART",
        help=f"remove faults (by number) or clients from the plan. The clients are: {', '.join(CLIENTS)}",
    )
    parser.add_argument(
        "--check-rate",
        type=float,
        default=CHECK_RATE,
        metavar="RATE",
        help="check the nth durability promise of each kind with a probability of RATE/n; inf checks all"
        " (default: %(default)s)",
    )
    parser.add_argument("--trace", action="store_true", help="print every event as it happens")
    parser.add_argument(
        "--mutants",
        nargs="*",
        metavar="NAME",
        help="report which of these mutants (default: all) the seeds detect",
    )
    return parser


def report_failure(found: Outcome, args: argparse.Namespace) -> None:
    """Shrink the plan of a failed run, and print its timeline and the command that reproduces it."""
    plan, smallest = found.plan, shrink(found)
    kept = {*smallest.clients, *(str(each.number) for each in smallest.faults)}
    removed = [
        each for each in (*plan.clients, *(str(each.number) for each in plan.faults)) if each not in kept
    ]
    timeline = Timeline()
    failed = outcome(smallest, timeline)
    print(f"\nTimeline of the smallest failing plan of seed {plan.seed}:\n")
    for line in timeline.relevant_to(str(failed.failure)):
        print(line)
    print(f"\n{failed.failure}\n\nTo reproduce: {command_for(plan.seed, args, removed)}")


def command_for(seed: int, args: argparse.Namespace, removed: Iterable[str]) -> str:
    """Return the command that runs the seed without `removed`. It repeats every option that affects the plan."""
    words = ["python", "-m", "tests.programs.simulation", "--seed", str(seed)]
    if args.faults != MAX_FAULTS:
        words += "--faults", str(args.faults)
    if args.check_rate != CHECK_RATE:
        words += "--check-rate", str(args.check_rate)
    for kind in args.kind or ():
        words += "--kind", kind
    if without := [*args.without, *removed]:
        words += "--without", *without
    return shlex.join(words)


def main() -> int:
    args = options().parse_args()
    first, _, last = args.seeds.partition("-")
    seeds = range(int(first), int(last or first) + 1)
    if args.seed is not None:
        seeds = range(args.seed, args.seed + 1)
    if args.mutants is not None:
        from tests.programs.simulation.mutation_run import report_mutants

        return bool(report_mutants(args.mutants, seeds, args.jobs))
    planned = partial(plan_of, kinds=args.kind or [*KINDS], clients=[*CLIENTS], max_faults=args.faults)
    plans = [replace(planned(seed).without(*args.without), check_rate=args.check_rate) for seed in seeds]
    if args.trace:
        has_failed = False
        for plan in plans:
            traced = outcome(plan, Timeline(prints_all=True))
            print(traced, flush=True)
            has_failed |= traced.failure is not None
        return has_failed
    failed = []
    for each in run_all(outcome, plans, min(args.jobs, len(plans))):
        print(each, flush=True)
        if each.failure is not None:
            failed.append(each)
    if failed:
        print(f"{len(failed)} of {len(plans)} failed: {', '.join(str(each.plan.seed) for each in failed)}")
        report_failure(failed[0], args)
    return bool(failed)


if __name__ == "__main__":
    fix_hash_seed()
    sys.exit(main())
