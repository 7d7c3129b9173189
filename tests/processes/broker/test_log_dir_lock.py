"""Only one process can use a log directory."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from pykbroker.base.machine.files import DiskFiles
from pykbroker.errors import StartError
from pykbroker.log.directories.log_manager import LogManager
from tests.support.log.log_directories import start_log_manager


def test_lock_excludes_a_second_process(tmp_path: Path) -> None:
    """The lock is an fcntl lock, like Java's. A second broker gets a one-line error."""
    path = str(tmp_path / "data")
    manager = start_log_manager(DiskFiles(), path)
    code = (
        "import sys\nfrom pykbroker.base.machine.files import DiskFiles\n"
        "from pykbroker.log.directories.log_manager import LogManager\n"
        "from pykbroker.errors import StartError\n"
        "try:\n    LogManager.open(DiskFiles(), [sys.argv[1]])\nexcept StartError as e:\n    print(e)\n"
    )

    def other() -> str:
        run = subprocess.run([sys.executable, "-c", code, path], capture_output=True, text=True)
        return run.stdout + run.stderr

    assert "another broker uses this directory" in other()
    with pytest.raises(StartError, match="another broker"):
        LogManager.open(DiskFiles(), [path])
    assert "another broker uses this directory" in other()  # The failed attempt kept the lock.
    manager.close()
    assert other() == ""
