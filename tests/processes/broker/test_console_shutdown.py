"""A broker shuts down cleanly on Windows console events.

Wine does not deliver Ctrl-Break or window-close events, so a thread in the broker calls the handler as Windows would.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from pykbroker_conformance.harness.process import shutdown_popen_arguments

if sys.platform != "win32":
    pytest.skip("only Windows has console events", allow_module_level=True)

CTRL_C, CTRL_BREAK, CLOSED = 0, 1, 2

SERVES = """
import os, sys, threading
from pykbroker.cli import main
from pykbroker.base.windows.stop_signals import handlers

def deliver_event():
    event = int(os.read(0, 10))
    any(handler(event) for handler in reversed(handlers))

threading.Thread(target=deliver_event, daemon=True).start()
sys.exit(main(["serve", "--listen", "127.0.0.1:0", "--data-dir", sys.argv[1]]))
"""


@pytest.mark.parametrize(("event", "exit_code"), [(CTRL_C, 130), (CTRL_BREAK, 0), (CLOSED, 129)])
def test_console_event_shuts_the_broker_down_cleanly(tmp_path: Path, event: int, exit_code: int) -> None:
    command = [sys.executable, "-c", SERVES, str(tmp_path)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as broker:
        assert broker.stdout is not None
        assert broker.stdin is not None
        assert broker.stdout.readline().startswith(b"pykbroker is ready on")
        broker.stdin.write(b"%d" % event)
        broker.stdin.flush()
        assert broker.wait() == exit_code
    assert (tmp_path / "log" / ".kafka_cleanshutdown").exists()


def test_failed_start_exits_while_stdin_is_open(tmp_path: Path) -> None:
    """The brokers of `pykbroker cluster` have an open standard input."""
    command = [
        sys.executable,
        "-m",
        "pykbroker",
        "serve",
        "--listen",
        "127.0.0.1:0",
        "--data-dir",
        str(tmp_path),
    ]
    command += ["--zookeeper", "127.0.0.1:1", "--set", "zookeeper.connection.timeout.ms=500"]
    with subprocess.Popen(
        command, stderr=subprocess.DEVNULL, **shutdown_popen_arguments(os.environ)
    ) as broker:
        assert broker.wait() == 75
