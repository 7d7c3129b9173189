"""How pykbroker finds out whether a process is running."""

from __future__ import annotations

import os
import subprocess
import sys

from pykbroker.base.processes.programs import is_running


def test_is_running_is_true_until_the_process_exits() -> None:
    assert is_running(os.getpid())
    with subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE) as process:
        assert is_running(process.pid)
        process.communicate(b"\n")
        assert not is_running(process.pid)
