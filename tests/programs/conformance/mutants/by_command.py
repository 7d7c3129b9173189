"""Measure how many mutants `pykbroker conformance HOST:PORT` detects on a plain `pykbroker serve`.

    python -m tests.programs.conformance.mutants.by_command [NAME ...]

Each mutant meets the case that detects it in score.json. If that case passes here, the mutant meets the other cases of its
file. If it is skipped, the output says why. The result is a lower bound, and the exit code is 1 if a mutant is missed.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path
from typing import Any
from unittest import mock

from pykbroker_conformance.frame.report.results import FAIL, PASS
from pykbroker_conformance.harness.process import SOURCE, PykbrokerProcess
from tests.programs.conformance.mutants import score
from tests.programs.conformance.mutants.run import select_mutants
from tests.programs.conformance.mutants.selection import case_name
from tests.programs.mutants import Bug, write_mutated_copy

DETECTED = "detected"
SKIPPED = "skipped"
MISSED = "missed"


def run_command(address: str, selection: str) -> list[dict[str, Any]]:
    """Return the checks of one run of the command, which itself uses the unmodified packages."""
    command = [sys.executable, "-m", "pykbroker", "conformance", address, "--workers=1", "--output=json"]
    done = subprocess.run([*command, selection], capture_output=True, text=True)
    if not done.stdout:
        sys.exit(f"{selection}: {done.stderr}")
    checks: list[dict[str, Any]] = json.loads(done.stdout)["checks"]
    return checks


def outcome_of(bug: Bug, case: str) -> tuple[str, str]:
    """Return DETECTED with the failed check, SKIPPED with the reason, or MISSED with the case."""
    with tempfile.TemporaryDirectory(prefix="mutant-") as folder:
        write_mutated_copy(bug, Path(folder) / "source")
        broker = PykbrokerProcess(Path(folder) / "broker")
        try:
            with mock.patch.dict("os.environ", {SOURCE: str(Path(folder) / "source")}):
                broker.start()
            own = run_command(broker.bootstrap, case)
            failed = _failed(own)
            has_passed = any(check["verdict"] == PASS for check in own)
            if has_passed and not failed:
                failed = _failed(run_command(broker.bootstrap, case.partition("::")[0]))
        finally:
            broker.close()
    if failed:
        return DETECTED, failed[0]
    return (MISSED, case) if has_passed else (SKIPPED, own[-1]["reason"])


def _failed(checks: list[dict[str, Any]]) -> list[str]:
    return [check["id"] for check in checks if check["verdict"] == FAIL]


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("names", nargs="*", metavar="NAME", help="the mutants to run")
    scores = score.read(score.FILE)
    counts: Counter[str] = Counter()
    for bug in select_mutants(parser.parse_args().names):
        found_by = scores.get(bug.name, {}).get("last", {}).get("found_by") or ""
        if "/cases/" in found_by:
            outcome, detail = outcome_of(bug, case_name(found_by))
        else:
            outcome = SKIPPED
            detail = "score.json has no case that detects it"
        counts[outcome] += 1
        print(f"{bug.name:55} {outcome:8} {detail}", flush=True)
    print(", ".join(f"{counts[outcome]} {outcome}" for outcome in (DETECTED, SKIPPED, MISSED)))
    return 1 if counts[MISSED] else 0


if __name__ == "__main__":
    sys.exit(main())
