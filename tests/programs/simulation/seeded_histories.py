"""The command line of the simulations whose histories a seed alone determines."""

from __future__ import annotations

import argparse
import os
from typing import NamedTuple

from tests.programs.simulation.mutation_run import report_mutants
from tests.programs.simulation.runs import FAILED, run_all
from tests.programs.simulation.timeline import Timeline


class Outcome(NamedTuple):
    seed: int
    summary: str
    failure: str | None = None

    def __str__(self):
        if self.failure is not None:
            return f"seed {self.seed} {FAILED}: {self.failure}"
        return f"seed {self.seed}: {self.summary}"


def main(package, description, outcome, mutants=()):
    """Run `outcome(seed)` for the seeds on the command line, and return whether any has failed."""
    parser = argparse.ArgumentParser(prog=f"python -m {package}", description=description)
    parser.add_argument("--seeds", default="1-100", metavar="FIRST[-LAST]", help="default: 1-100")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="default: one process per CPU")
    if mutants:
        parser.add_argument(
            "--mutants",
            nargs="*",
            metavar="NAME",
            help="report which of these mutants (default: all) the seeds detect",
        )
    args = parser.parse_args()
    first, _, last = args.seeds.partition("-")
    seeds = range(int(first), int(last or first) + 1)
    if mutants and args.mutants is not None:
        return bool(report_mutants(args.mutants, seeds, args.jobs, mutants, package))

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
