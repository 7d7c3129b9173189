"""Run random histories of an ensemble, each from its seed: python -m tests.programs.simulation.quorum --seeds 1-1000."""

from __future__ import annotations

import argparse
import sys
import traceback

from tests.programs.simulation.quorum.histories import run


def report(seed: int) -> str:
    try:
        history = run(seed)
    except Exception as group:
        error: BaseException = group
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        function = traceback.extract_tb(error.__traceback__)[-1].name
        return f"seed {seed} FAILED: {type(error).__name__}: {error} ({function})"
    return f"seed {seed}: {len(history.acknowledged)} acknowledged"


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.programs.simulation.quorum", description=__doc__)
    parser.add_argument("--seeds", default="1-100", help="FIRST-LAST")
    parser.add_argument(
        "--mutants", nargs="*", metavar="NAME", help="report which mutants the tests find instead"
    )
    arguments = parser.parse_args()
    if arguments.mutants is not None:
        from tests.programs.simulation.quorum.mutation_run import count_survivors

        return bool(count_survivors(arguments.mutants))
    first, _, last = arguments.seeds.partition("-")
    failed = 0
    for seed in range(int(first), int(last or first) + 1):
        line = report(seed)
        failed += "FAILED" in line
        print(line, flush=True)
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
