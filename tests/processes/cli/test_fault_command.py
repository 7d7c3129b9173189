"""`pykbroker fault` controls a running `pykbroker dev`."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.support.processes.process import PYKBROKER, ServerProcess
from tests.support.waiting import DEADLINE_S, eventually


def test_fault_command_controls_a_dev_broker(tmp_path: Path) -> None:
    with ServerProcess(tmp_path, "--port=0", "--control=0", command="dev", default_options=False) as dev:
        dev.start()
        eventually(lambda: "\n" in dev.out)
        line = dev.out.splitlines()[0]
        assert dev.bootstrap in line
        control = line.strip().rpartition("/")[2]

        def run_fault(*arguments: str) -> subprocess.CompletedProcess[str]:
            full_command = [*PYKBROKER, "fault", "--control", control, *arguments]
            return subprocess.run(full_command, capture_output=True, text=True, timeout=DEADLINE_S)

        added = run_fault("add", "fail", "error=NOT_LEADER_OR_FOLLOWER", "api=Produce", "nth=3")
        assert (
            added.stdout == "id=1 kind=fail error=NOT_LEADER_OR_FOLLOWER api=Produce nth=3 times=1 hits=0\n"
        )
        assert run_fault("list").stdout == added.stdout
        wrong = run_fault("add", "fail")
        assert (wrong.returncode, wrong.stderr) == (1, "pykbroker: fail needs error\n")
        assert run_fault("add", "close_connection", "nth").returncode == 2
        assert run_fault("clear").stdout == "removed=1\n"
        assert "`pykbroker fault add KIND` adds one" in run_fault("list").stderr
        assert dev.stop() == 0
        assert "start `pykbroker dev --control PORT`" in run_fault("list").stderr
