"""Measure the broker code that the conformance suite does not reach or check. See README.md."""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from pykbroker_conformance.harness.process import SOURCE
from tests.programs.conformance.gaps import recording
from tests.programs.conformance.gaps.checks import (
    RecordedCheck,
    covering_checks,
    load_checks,
    unreached_branches,
)
from tests.programs.conformance.gaps.probes import STATEMENT, instrument, load_probes, source_files
from tests.programs.mutation import mutants
from tests.programs.mutation.results import Mutant
from tests.support.paths import ROOT

PYTEST = (sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider")
FIRST_ROUND = (
    10  # Most mutants fail one of the first checks, and collecting all takes longer than running these.
)
MAX_CLUSTER_CHECKS = 5


def record(directory: Path, pytest_arguments: list[str]) -> int:
    """Run cases against the directory's instrumented copy of the broker, which the first call creates."""
    if not (directory / "probed").exists():
        for package in "pykbroker", "wire", "zk":
            shutil.copytree(ROOT / package, directory / "source" / package)
        shutil.copytree(directory / "source", directory / "probed")
        instrument(directory / "probed")
    variables = {SOURCE: str(directory / "probed"), recording.OUTPUT_VARIABLE: str(directory / "recordings")}
    return subprocess.call([*PYTEST, "-p", recording.__name__, *pytest_arguments], env=os.environ | variables)


def print_branches(directory: Path) -> None:
    probes = load_probes(directory / "probed")
    unreached = sorted(unreached_branches(probes, load_checks(directory / "recordings")))
    counts = Counter(probe.file for probe in unreached)
    for probe in sorted(unreached, key=lambda probe: (-counts[probe.file], probe.file, probe.line)):
        print(f"{probe.file}:{probe.line} {probe.function}: {probe.kind}")
    print(f"{len(unreached)} of {sum(probe.kind != STATEMENT for probe in probes)} branches were not reached")


def first_failure(source: Path, mutant: Mutant, checks: list[RecordedCheck], max_checks: int) -> str | None:
    """Return the first of the checks that fails on the mutated broker."""
    single = [check for check in checks if check.nodes == 1][:max_checks]
    clustered = [check for check in checks if check.nodes > 1][:MAX_CLUSTER_CHECKS]
    rounds = [single[:FIRST_ROUND], single[FIRST_ROUND:], clustered]
    with TemporaryDirectory(dir=source.parent) as folder:
        copy = shutil.copytree(source, Path(folder, "source"), copy_function=os.link)
        (copy / mutant.file).unlink()
        (copy / mutant.file).write_text(mutant.source, encoding="utf-8")
        for selected in filter(None, rounds):
            options = ["-x", "-rfE", "--tb=no", f"--basetemp={folder}/run", f"--nodes={selected[0].nodes}"]
            command = [*PYTEST, *options, *(check.id for check in selected)]
            done = subprocess.run(
                command, env=os.environ | {SOURCE: str(copy)}, capture_output=True, text=True
            )
            if done.returncode == pytest.ExitCode.TESTS_FAILED:
                return re.findall(r"^(?:FAILED|ERROR) (.*)", done.stdout, re.MULTILINE)[0]
            if done.returncode:
                raise SystemExit(f"pytest could not run the checks:\n{done.stdout}{done.stderr}")
    return None


def print_mutants(directory: Path, arguments: argparse.Namespace) -> None:
    source = directory / "source"
    probes = load_probes(directory / "probed")
    checks = load_checks(directory / "recordings")
    sample = list(islice(mutants.sample(source, source_files(source), arguments.seed), arguments.count))

    def is_detected(number: int) -> bool:
        mutant = sample[number - 1]
        covering = covering_checks(probes, checks, mutant.file, mutant.line)
        failure = first_failure(source, mutant, covering, arguments.max_checks)
        outcome = f"detected by {failure}" if failure else f"SURVIVED; {len(covering)} checks run the line"
        print(
            f"{number}. {mutant.file}:{mutant.line} {outcome}\n  - {mutant.before}\n  + {mutant.after}",
            flush=True,
        )
        return failure is not None

    numbers = arguments.only or range(1, len(sample) + 1)
    with ThreadPoolExecutor(arguments.jobs) as pool:
        print(f"{sum(pool.map(is_detected, numbers))} of {len(numbers)} mutants were detected")


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.programs.conformance.gaps", description=__doc__)
    parser.add_argument("--directory", type=Path, default=ROOT / "build/gaps", help="where to keep the data")
    commands = parser.add_subparsers(dest="command", required=True)
    recorder = commands.add_parser("record", help="run cases, and add their coverage")
    recorder.add_argument("pytest_arguments", nargs=argparse.REMAINDER, help="a path, and then any options")
    commands.add_parser("branches", help="list the branches that no recorded check reaches")
    add = commands.add_parser("mutants", help="run the covering checks on random mutants").add_argument
    add("--seed", type=int, default=1, help="the seed of the sample (default: %(default)s)")
    add("--count", type=int, default=40, help="the size of the sample (default: %(default)s)")
    add("--only", type=int, nargs="+", metavar="NUMBER", help="run only these mutants of the sample")
    add("--max-checks", type=int, default=150, help="checks for each mutant (default: %(default)s)")
    add("--jobs", type=int, default=os.cpu_count(), help="parallel mutants (default: one per CPU)")
    arguments = parser.parse_args()
    directory = arguments.directory.resolve()
    if arguments.command == "record":
        return record(directory, arguments.pytest_arguments)
    if not (directory / "recordings").exists():
        parser.error(f"{directory} has no recordings; run the command `record` first")
    if arguments.command == "branches":
        print_branches(directory)
    else:
        print_mutants(directory, arguments)
    return 0


if __name__ == "__main__":
    sys.exit(main())
