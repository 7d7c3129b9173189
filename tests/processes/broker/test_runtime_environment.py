"""A broker process copes with closed pipes, full output devices, shared volumes and missing packages."""

from __future__ import annotations

import errno
import os
import signal
import stat
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
from trio.testing import MockClock

from pykbroker.assembly.late_imports import import_codecs, import_remaining
from pykbroker.base.processes.ready_notification import report_ready
from pykbroker.errors import StartError
from pykbroker.testing.simulated.threads import InlineThreads
from pykbroker_conformance.harness.process import pass_descriptor, request_shutdown, shutdown_popen_arguments
from tests.support.paths import ROOT
from tests.support.processes.process import ENVIRON, ServerProcess
from tests.support.waiting import DEADLINE_S


def test_broker_starts_when_stdout_is_a_broken_pipe(tmp_path: Path) -> None:
    read_fd, write_fd = os.pipe()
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
    ready_fd, child_ready_fd = os.pipe()
    os.close(read_fd)
    number, given = pass_descriptor(child_ready_fd)
    command += ["--ready-fd", str(number)]
    broker = subprocess.Popen(command, stdout=write_fd, **given, **shutdown_popen_arguments(os.environ))
    os.close(write_fd)
    os.close(child_ready_fd)
    with open(ready_fd) as ready:
        assert ready.readline()
    request_shutdown(broker)
    assert broker.wait(DEADLINE_S) == 0


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs /dev/full")
@pytest.mark.parametrize("closed", ["", "2", "012"])
def test_broker_starts_when_its_standard_streams_are_full_or_closed(tmp_path: Path, closed: str) -> None:
    """The name of its data directory cannot be encoded for the output either."""
    folder = os.fsencode(tmp_path) + b"/\xff\xc3\xa9"
    ready_fd, child_fd = os.pipe()
    streams = " ".join(f"{number}>&-" for number in closed) or ">/dev/full 2>&1"
    command = (
        f'exec "$0" -m pykbroker serve --listen 127.0.0.1:0 --data-dir "$1" --ready-fd {child_fd} {streams}'
    )
    environ = ENVIRON | {"PYTHONPATH": str(ROOT), "PYTHONIOENCODING": "ascii", "KAFKA_NUM_PARTITONS": "3"}
    broker = subprocess.Popen(["sh", "-c", command, sys.executable, folder], env=environ, pass_fds=[child_fd])
    os.close(child_fd)
    with open(ready_fd) as ready:
        assert ready.readline()
    files = [os.readlink(f"/proc/{broker.pid}/fd/{number}") for number in range(3)]
    assert not [file for file in files if file.startswith(str(tmp_path))]
    broker.send_signal(signal.SIGTERM)
    assert broker.wait(DEADLINE_S) == 0


def test_ready_descriptor_may_be_a_broken_pipe_but_not_closed() -> None:
    reader, writer = os.pipe()
    os.close(reader)
    report_ready(writer, "localhost:9092")
    with pytest.raises(StartError, match="give a descriptor that is open for writing"):
        report_ready(writer, "localhost:9092")  # The first call closed it.


@pytest.mark.slower(keep=3)
@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs /dev/full")
@pytest.mark.parametrize(
    ("command", "streams", "code"),
    [
        ("version", ">/dev/full", 1),
        ("settings", ">/dev/full", 1),
        ("settings", ">&-", 0),
        ("serve --help", ">/dev/full", 1),
        ("serve --listen x", ">/dev/full 2>/dev/full", 78),
        ("serve --listen x", "2>&-", 78),
        ("serve --nothing", "2>/dev/full", 2),
    ],
)
def test_command_exits_cleanly_when_it_cannot_print(command: str, streams: str, code: int) -> None:
    shell = f'"$0" -m pykbroker {command} {streams}'
    done = subprocess.run(["sh", "-c", shell, sys.executable], cwd=ROOT, stderr=subprocess.PIPE, text=True)
    assert (done.returncode, done.stderr.count("\n")) == (code, int(code == 1)), done.stderr


@pytest.mark.skipif(sys.platform == "win32", reason="Windows inherits permissions from the directory")
@pytest.mark.parametrize(("directory_mode", "private_mode"), [(0o775, 0o600), (0o2775, 0o660)])
def test_files_follow_the_umask_unless_they_contain_credentials(
    tmp_path: Path, directory_mode: int, private_mode: int
) -> None:
    if directory_mode & stat.S_ISGID and sys.platform != "linux":
        pytest.skip("only on Linux do new directories inherit the setgid bit")
    tmp_path.chmod(directory_mode)
    before = os.umask(0o002)
    try:
        broker = ServerProcess(tmp_path).start()
    finally:
        os.umask(before)
    assert broker.stop() == 0
    modes = {path: stat.S_IMODE(path.stat().st_mode) for path in broker.data_dir.rglob("*") if path.is_file()}
    private = {broker.data_dir / "log" / "pykbroker.znodes", *broker.store_dir.rglob("*")} & modes.keys()
    private.remove(broker.store_dir / ".lock")
    assert {"pykbroker.znodes", "log.1"} <= {path.name for path in private}
    assert modes == {path: private_mode if path in private else 0o664 for path in modes}


async def test_missing_codec_is_logged_at_startup(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    await import_codecs(InlineThreads())
    assert not caplog.records
    monkeypatch.setitem(sys.modules, "cramjam", None)  # As if it were not installed.
    await import_codecs(InlineThreads())
    lz4, snappy = sorted(record.getMessage() for record in caplog.records)
    assert "compression.type=lz4: import of cramjam" in lz4
    assert "compression.type=snappy: import of cramjam" in snappy


async def test_late_import_is_retried_when_descriptors_are_exhausted(
    monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    imported = Mock(side_effect=[OSError(errno.EMFILE, "too many"), None, OSError(errno.EIO, "failed"), None])
    monkeypatch.setattr("pykbroker.assembly.late_imports.modules", lambda: ["a", "b", "c"])
    monkeypatch.setattr("pykbroker.assembly.late_imports.import_module", imported)
    await import_remaining(InlineThreads())
    assert [each.args[0] for each in imported.call_args_list] == ["a", "a", "b", "c"]


def test_late_imports_lists_every_module_that_functions_import() -> None:
    """The broker imports them soon after startup, because an upgrade may replace the package while it runs."""
    program = """
import ast, pathlib, sys
from contextlib import suppress
from importlib import import_module
from pykbroker.assembly.late_imports import modules
ELSEWHERE = "backports", "compression", "wire.check"  # The last one is only for tests.
ELSEWHERE += "pykbroker.base.windows", "pykbroker.base.machine.task_poller"  # for other systems
# A broker whose settings ask for these has them since its start, and no other needs them.
ELSEWHERE += "cryptography.hazmat.primitives.serialization", "http.client", "jwt", "jwt.algorithms"
ELSEWHERE += "pykbroker.credentials.gssapi_client", "pykbroker.server.security.gssapi_server"
ELSEWHERE += ("cryptography",)  # loaded with a certificate that has the subject of its CA
ELSEWHERE += ("zlib_ng",)  # loaded by import_codecs
ELSEWHERE += ("crc32c",)  # loaded by the first checksum, which import_remaining computes
for name in modules():
    with suppress(ImportError):  # zstd has another home in each Python
        import_module(name)
missing = set()
for name, module in list(sys.modules.items()):
    file = getattr(module, "__file__", None) or ""
    if not file.endswith(".py") or name.partition(".")[0] not in ("pykbroker", "wire", "zk"):
        continue
    for function in ast.walk(ast.parse(pathlib.Path(file).read_text())):
        if isinstance(function, (ast.FunctionDef, ast.AsyncFunctionDef)):
            for node in ast.walk(function):
                if isinstance(node, ast.ImportFrom) and node.module not in (*sys.modules, *ELSEWHERE):
                    missing.add(f"{name}: {node.module}")
print(*sorted(missing), sep="\\n")
"""
    done = subprocess.run(
        [sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True, check=True
    )
    assert not done.stdout.strip(), done.stdout
