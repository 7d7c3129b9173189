"""A broker process handles signals, and retries its startup after a session expiry."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from importlib import metadata
from pathlib import Path

import pytest

from pykbroker_conformance.harness.process import request_shutdown, shutdown_popen_arguments
from tests.support.processes.process import ServerProcess

NEEDS_SIGNALS = pytest.mark.skipif(sys.platform == "win32", reason="Windows cannot send signals to a process")


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(
    ("name", "exit_code"),
    [
        pytest.param("SIGTERM", 0, marks=NEEDS_SIGNALS),
        pytest.param("SIGINT", 130, marks=NEEDS_SIGNALS),
        (None, 0),
    ],
)
def test_signal_right_after_readiness_shuts_down_cleanly(
    tmp_path: Path, name: str | None, exit_code: int
) -> None:
    """With `name` None, the test uses the platform's own way to request a shutdown."""
    for run in range(4 if name else 1):
        broker = ServerProcess(tmp_path / str(run)).start()
        assert (broker.signal(getattr(signal, name)) if name else broker.stop()) == exit_code
        assert (broker.data_dir / "log" / ".kafka_cleanshutdown").exists()
        assert f"Running pykbroker {metadata.version('pykbroker')}" in broker.err


INTERRUPTED_IMPORT = """
import os, signal, sys

class Interrupt:
    def find_spec(name, path, target=None):
        if name == {module!r}:
            os.kill(os.getpid(), signal.SIGINT)

sys.meta_path.insert(0, Interrupt)
from pykbroker.cli import main
sys.exit(main(["serve"]))
"""


@NEEDS_SIGNALS
@pytest.mark.parametrize(
    ("module", "exit_code", "error"),
    # Click ends the line on which the terminal has echoed ^C.
    [("pykbroker.cli.commands", -signal.SIGINT, ""), ("pykbroker.cli.servers.serve", 130, "\n")],
)
def test_ctrl_c_during_the_first_imports_exits_without_a_traceback(
    module: str, exit_code: int, error: str
) -> None:
    command = [sys.executable, "-c", INTERRUPTED_IMPORT.format(module=module)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (exit_code, "", error)


LOSES_ITS_SESSION = """
import sys
from pykbroker.config.loading import NamedOptions, load
from pykbroker.assembly.process import run
from pykbroker.server.registration import Registration
from zk.errors import SessionExpired

register, lost = Registration.register, []

async def loses_the_first(registration, load):
    await register(registration, load)
    if not lost:
        lost.append(registration)
        raise SessionExpired()

Registration.register = loses_the_first
loaded = load(options=NamedOptions(listen="127.0.0.1:0", data_dir=sys.argv[1]))
sys.exit(run(loaded.config, loaded.paths))
"""


def test_startup_is_retried_when_the_metadata_session_expires(tmp_path: Path) -> None:
    """Not every installation has a service manager that would restart the broker."""
    command = [sys.executable, "-c", LOSES_ITS_SESSION, str(tmp_path)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, **shutdown_popen_arguments(os.environ)) as broker:
        assert broker.stdout is not None
        assert broker.stdout.readline().startswith(b"pykbroker is ready on 127.0.0.1:")
        request_shutdown(broker)
        assert broker.wait() == 0
