"""A `--start` command that can run only one broker at a time gets no failure from the cases for a new broker."""

from __future__ import annotations

import subprocess
import sys

import pytest

from pykbroker.base.processes.programs import quote_argument
from tests.support.processes.process import PYKBROKER

CASES = [
    "restarts/test_after_a_restart.py::test_producer_ids_are_not_reused",
    "restarts/test_first_requests.py::test_coordinator_requests_before_find_coordinator",
]


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("options", ["--data-dir fixed", "--data-dir fixed --set broker.rack={data}"])
def test_cases_for_a_new_broker_are_skipped(options, tmp_path) -> None:
    command = f"{quote_argument(sys.executable)} -m pykbroker serve --listen 127.0.0.1:{{port}} {options}"
    words = [*PYKBROKER, "conformance", "--start", command, "--workers", "1", *CASES]
    done = subprocess.run(words, cwd=tmp_path, capture_output=True, text=True)
    assert "in 1 of 1 checks" in done.stdout, done.stdout + done.stderr
    assert done.returncode == 0
