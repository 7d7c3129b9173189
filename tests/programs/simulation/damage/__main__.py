"""Run histories with a damaged replica: python -m tests.programs.simulation.damage --seeds 1-1000. See simulation.md."""

from __future__ import annotations

import argparse
import os
import sys

from tests.programs.simulation.damage.history import outcome
from tests.programs.simulation.runs import fix_hash_seed, run_all
from tests.programs.simulation.timeline import Timeline


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.programs.simulation.damage", description=__doc__)
    parser.add_argument("--seeds", default="1-100", metavar="FIRST[-LAST]", help="default: 1-100")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="default: one process per CPU")
    args = parser.parse_args()
    first, _, last = args.seeds.partition("-")
    seeds = range(int(first), int(last or first) + 1)
    failed = []
    for each in run_all(outcome, seeds, min(args.jobs, len(seeds))):
        print(each, flush=True)
        if each.failure is not None:
            failed.append(each.seed)
    if failed:
        timeline = Timeline()
        failure = str(outcome(failed[0], timeline).failure)
        print(*timeline.relevant_to(failure), failure, sep="\n")
    print(f"{len(failed)} of {len(seeds)} failed", *failed)
    return bool(failed)


if __name__ == "__main__":
    fix_hash_seed()
    sys.exit(main())
