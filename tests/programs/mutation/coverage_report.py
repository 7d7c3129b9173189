"""Report the branch coverage of the safety-critical source. See docs/development/mutation-testing.md."""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from coverage import Coverage

from tests.programs.mutation.scope import AREAS, source_files
from tests.support.paths import ROOT

DEFAULT_TESTS = ("tests/unit", "tests/smoke", "compat-tests/cases", "--case-versions=some", "--no-slow-cases")

# `patch` makes the Python processes that a test starts record too. A process that is killed loses its data.
CONFIGURATION = """\
[run]
branch = true
parallel = true
patch = subprocess
data_file = {directory}/data
source_dirs = {root}/pykbroker, {root}/wire, {root}/zk
disable_warnings = no-data-collected
"""


def measure(directory: Path, commands: list[list[str]]) -> tuple[dict[str, Any], bool]:
    """Run Python modules in parallel under coverage.py, and write the reports to `directory`.

    Returns:
        The entry of each file in coverage.py's JSON report, and whether all commands succeeded.
    """
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    configuration = directory / "coveragerc"
    configuration.write_text(CONFIGURATION.format(directory=directory, root=ROOT))
    python = [sys.executable, "-m", "coverage", "run", f"--rcfile={configuration}", "-m"]
    with (directory / "output.log").open("w") as log, ThreadPoolExecutor(len(commands)) as pool:
        statuses = [
            *pool.map(lambda command: subprocess.call(python + command, stdout=log, stderr=log), commands)
        ]
    coverage = Coverage(config_file=configuration)
    coverage.combine()
    return write_reports(coverage, directory), not any(statuses)


def write_reports(coverage: Coverage, directory: Path, files: list[str] | None = None) -> dict[str, Any]:
    """Write coverage.json and missing.txt, and return the former's entries for `files` or for all measured files."""
    coverage.json_report(files, outfile=str(directory / "coverage.json"))
    with (directory / "missing.txt").open("w") as missing:
        coverage.report(source_files(), show_missing=True, skip_covered=True, file=missing)
    return json.loads((directory / "coverage.json").read_text())["files"]


def table(files: Mapping[str, Any]) -> Iterator[str]:
    """Yield the branch and statement coverage of each area, of all areas, and of all source if it was measured."""
    rows = {area: source_files(area) for area in AREAS} | {"safety-critical": source_files()}
    if files.keys() - rows["safety-critical"]:
        rows["all source"] = [*files]
    yield f"{'':16}{'branches':>26}{'statements':>26}"
    for title, names in rows.items():
        total: Counter[str] = Counter()
        for name in names:
            total.update(
                {key: value for key, value in files[name]["summary"].items() if isinstance(value, int)}
            )
        shares = (
            (total["covered_branches"], total["num_branches"]),
            (total["covered_lines"], total["num_statements"]),
        )
        yield f"{title:16}" + "".join(
            f"{f'{part} of {whole}':>19}{part / whole:7.1%}" for part, whole in shares
        )


def simulation_commands(seeds: int, jobs: int) -> list[list[str]]:
    """Return commands that divide the seeds of both simulations among `jobs` processes each."""
    bounds = [seeds * job // jobs for job in range(jobs + 1)]
    ranges = [f"{bounds[job] + 1}-{bounds[job + 1]}" for job in range(jobs) if bounds[job] < bounds[job + 1]]
    programs = (["tests.programs.simulation", "--jobs=1"], ["tests.programs.simulation.quorum"])
    return [[*program, f"--seeds={each}"] for each in ranges for program in programs]


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.programs.mutation.coverage_report", description=__doc__
    )
    add = parser.add_argument
    add("--only", choices=("tests", "simulation"), help="measure only one of the two")
    add(
        "--seeds", type=int, default=300, help="the number of seeds of each simulation (default: %(default)s)"
    )
    add("--jobs", type=int, default=os.cpu_count(), help="the number of processes (default: one per CPU)")
    add(
        "paths",
        nargs="*",
        metavar="TEST",
        help="the tests to measure (default: unit, smoke and conformance tests)",
    )
    arguments = parser.parse_args()
    os.chdir(ROOT)
    os.environ["PYTHONHASHSEED"] = "0"  # The simulation would otherwise start again, without coverage.py.
    tests = [
        "pytest",
        "-q",
        f"-n{2 * arguments.jobs}",
        "--dist=worksteal",
        *(arguments.paths or DEFAULT_TESTS),
    ]
    runs = {"tests": [tests], "simulation": simulation_commands(arguments.seeds, arguments.jobs)}
    status = 0
    for name in [arguments.only] if arguments.only else runs:
        directory = Path("build/coverage", name)
        print(f"\nMeasuring the {name}; the output is in {directory}/output.log", flush=True)
        files, passed = measure(ROOT / directory, runs[name])
        print(*table(files), f"The missing lines and branches are in {directory}/missing.txt", sep="\n")
        if not passed:
            print(f"FAILED: the {name} did not pass, so these figures may be too low")
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
