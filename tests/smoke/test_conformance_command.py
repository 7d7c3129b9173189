"""`pykbroker conformance` starts a broker and checks it."""

from __future__ import annotations

import shlex
import subprocess
import sys

from tests.support.processes.process import PYKBROKER
from tests.support.waiting import DEADLINE_S

SAMPLE = (
    "metadata/test_api_versions.py::test_ranges",
    "records/test_produce_and_fetch.py",
    "groups/test_offset_commit.py::test_any_offset",
    "transactions/test_describe_producers.py",
)


def test_broker_passes_a_sample_of_the_cases(shared_broker) -> None:
    options = ["--quick", "--workers=1", f"--timeout={DEADLINE_S}"]
    words = [*PYKBROKER, "conformance", shared_broker.bootstrap, *options, *SAMPLE]
    done = subprocess.run(words, capture_output=True, text=True)
    assert "matches Apache Kafka" in done.stdout, done.stderr
    assert done.returncode == 0, done.stdout


def test_start_option_runs_a_restartable_broker() -> None:
    """The start command may be a shell script."""
    serve = (
        f"{shlex.quote(sys.executable)} -m pykbroker serve --listen 127.0.0.1:{{port}} --data-dir '{{data}}'"
    )
    command = f"sh -c {shlex.quote(f'{serve}; exit 1')}"
    case = "restarts/test_after_a_restart.py::test_producer_ids_are_not_reused"
    words = [*PYKBROKER, "conformance", "--start", command, case]
    done = subprocess.run(words, capture_output=True, text=True)
    assert done.stdout.startswith("pykbroker matches Apache Kafka in 1 of 1 checks."), done.stderr
    assert done.returncode == 0
