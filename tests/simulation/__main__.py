"""Runs many histories of a cluster, each from its seed: python -m tests.simulation --seeds 1-1000.

Of a seed that fails it finds the shortest plan that still does, and tells it as a story.
"""

from __future__ import annotations

import argparse
import gc
import os
import sys
from collections.abc import Iterable
from functools import partial
from multiprocessing import Pool

from tests.simulation.kinds import KINDS
from tests.simulation.plans import MOST_TROUBLES, Plan, plan_of
from tests.simulation.runs import Outcome, outcome, shortest
from tests.simulation.simulation import CLIENTS
from tests.simulation.stories import Story


def options() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.simulation",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--seeds", default="1-100", help="FIRST-LAST")
    parser.add_argument("--seed", type=int, help="only this one")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="processes")
    parser.add_argument("--troubles", type=int, default=MOST_TROUBLES, help="how many at most in each run")
    parser.add_argument("--kind", action="append", choices=KINDS, help="only such troubles", metavar="KIND")
    parser.add_argument(
        "--without", nargs="+", default=[], metavar="PART", help="numbers of troubles and names of clients"
    )
    parser.add_argument("--trace", action="store_true", help="tell everything, and at once")
    parser.add_argument("--planted", nargs="*", metavar="BUG", help="which planted bugs do these seeds find?")
    return parser


def tell(found: Outcome) -> None:
    """The shortest plan that fails like this one."""
    plan, short = found.plan, shortest(found)
    kept = {*short.clients, *(str(each.number) for each in short.troubles)}
    left_out = [
        each for each in (*plan.clients, *(str(each.number) for each in plan.troubles)) if each not in kept
    ]
    story = Story()
    failed = outcome(short, story)
    print(f"\nThe shortest plan of seed {plan.seed} that fails:\n")
    for line in story.about(str(failed.failure)):
        print(line)
    without = f" --without {' '.join(left_out)}" if left_out else ""
    print(f"\n{failed.failure}\n\nOnce more: python -m tests.simulation --seed {plan.seed}{without}")


def spare_the_collector() -> None:
    """What is loaded stays, and a run leaves 20,000 objects at most: by default they are looked at thirty times."""
    gc.freeze()
    gc.set_threshold(50_000)


def outcomes(plans: Iterable[Plan], jobs: int) -> Iterable[Outcome]:
    """In the order of the plans."""
    if jobs == 1:
        spare_the_collector()
        yield from map(outcome, plans)
        return
    with Pool(jobs, spare_the_collector) as pool:
        yield from pool.imap(outcome, plans)


def main() -> int:
    given = options().parse_args()
    first, _, last = given.seeds.partition("-")
    seeds = range(int(first), int(last or first) + 1)
    if given.seed is not None:
        seeds = range(given.seed, given.seed + 1)
    if given.planted is not None:
        from tests.simulation.planting import tell_found

        return bool(tell_found(given.planted, seeds, given.jobs))
    planned = partial(plan_of, kinds=given.kind or [*KINDS], clients=[*CLIENTS], most_troubles=given.troubles)
    plans = [planned(seed).without(*given.without) for seed in seeds]
    if given.trace:
        return max(outcome(plan, Story(tells_all=True)).failure is not None for plan in plans)
    failed = []
    for each in outcomes(plans, min(given.jobs, len(plans))):
        print(each, flush=True)
        if each.failure is not None:
            failed.append(each)
    if failed:
        print(f"{len(failed)} of {len(plans)} failed: {', '.join(str(each.plan.seed) for each in failed)}")
        tell(failed[0])
    return bool(failed)


if __name__ == "__main__":
    # The order of a set's strings depends on it, so every run has the same one, whatever is exported.
    if os.environ.get("PYTHONHASHSEED") != "0":
        os.execve(sys.executable, sys.orig_argv, os.environ | {"PYTHONHASHSEED": "0"})
    sys.exit(main())
