"""A server as a service or in a container: SIGHUP, the dates in its log, readiness for systemd, and its user."""

from __future__ import annotations

import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from pykbroker.base.tls.dev_certificates import create_certificates
from pykbroker.cli.servers.serve import log_advertising_hint
from pykbroker.config.broker import BrokerConfig
from tests.support.processes.process import ENVIRON, PYKBROKER
from tests.support.waiting import DEADLINE_S

if sys.platform != "linux":
    pytest.skip("these need Linux's sessions, users and /proc", allow_module_level=True)
assert sys.platform == "linux"

import fcntl  # noqa: E402
import termios  # noqa: E402

USER = 54321
as_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can change its user")


@contextmanager
def server(
    directory: Path, *arguments: str, terminal: int | None = None, **environ: str
) -> Iterator[subprocess.Popen[str]]:
    """Start a command in a new session, which has no terminal unless one is given."""
    with subprocess.Popen(
        [*PYKBROKER, *arguments],
        cwd=directory,
        env=ENVIRON | environ,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE if terminal is None else terminal,
        text=True,
        start_new_session=True,
        preexec_fn=None if terminal is None else lambda: fcntl.ioctl(2, termios.TIOCSCTTY, 0),
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def wait_ready(process: subprocess.Popen[str]) -> None:
    assert process.stdout is not None
    assert "is ready" in process.stdout.readline(), process.communicate(timeout=DEADLINE_S)


@pytest.mark.parametrize("command", ["serve", "zookeeper"])
def test_service_notifies_systemd_and_survives_sighup(tmp_path: Path, command: str) -> None:
    name = f"pykbroker-{os.getpid()}-{command}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(f"\0{name}")
        systemd.settimeout(DEADLINE_S)
        with server(tmp_path, command, "--listen", "127.0.0.1:0", NOTIFY_SOCKET=f"@{name}") as process:
            assert systemd.recv(100) == b"READY=1"
            wait_ready(process)
            process.send_signal(signal.SIGHUP)
            process.send_signal(signal.SIGINT)
            process.communicate(timeout=DEADLINE_S)
            assert process.returncode == 128 + signal.SIGINT


def test_broker_at_a_terminal_logs_no_dates_and_stops_cleanly_on_sighup(tmp_path: Path) -> None:
    screen, terminal = os.openpty()
    try:
        with server(
            tmp_path,
            "serve",
            "--listen",
            "127.0.0.1:0",
            "--data-dir",
            ".",
            "--emulate",
            "4.0",
            terminal=terminal,
        ) as process:
            wait_ready(process)
            assert re.match(rb"\d\d:\d\d:\d\d\.\d{3} INFO ", os.read(screen, 4096))
            process.send_signal(signal.SIGHUP)
            assert process.wait() == 128 + signal.SIGHUP
        assert (tmp_path / "log" / ".kafka_cleanshutdown").exists()
    finally:
        os.close(screen)
        os.close(terminal)


def test_log_lines_in_a_pipe_have_dates(tmp_path: Path) -> None:
    with server(tmp_path, "serve", "--listen", "127.0.0.1:0", "--emulate", "4.0") as process:
        wait_ready(process)
        process.terminate()
        assert re.match(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3} ", process.communicate(timeout=DEADLINE_S)[1])


@pytest.mark.parametrize(
    ("settings", "is_logged"),
    [
        ({"listeners": "PLAINTEXT://0.0.0.0:9092"}, True),
        ({"listeners": "PLAINTEXT://:9092", "advertised.listeners": "PLAINTEXT://kafka:9092"}, False),
        ({}, False),
    ],
)
def test_wildcard_listener_without_an_advertised_address_is_logged(
    settings: dict[str, str], is_logged: bool, caplog: pytest.LogCaptureFixture
) -> None:
    with caplog.at_level("INFO"):
        log_advertising_hint(BrokerConfig(settings))
    assert ("advertised.listeners is not set" in caplog.text) == is_logged


@pytest.fixture
def volume() -> Iterator[Path]:
    """Return a directory that every user can reach. Skip the test if the other user cannot run this Python."""
    program = [sys.executable, "-c", "import pykbroker.assembly.broker"]
    try:
        subprocess.run(program, user=USER, group=0, cwd="/", check=True, capture_output=True)
    except (OSError, subprocess.CalledProcessError):
        pytest.skip("another user cannot read this installation")
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        os.chmod(directory, 0o755)
        yield Path(directory)


@pytest.mark.slower(keep=1)
@as_root
@pytest.mark.parametrize(
    "arguments",
    [
        "serve --set listeners=SSL://127.0.0.1:0 --set ssl.keystore.location=broker.pem --set log.dirs=data",
        "serve --listen 127.0.0.1:0 --data-dir data",
        "dev --port 0 --console 0 --data-dir data",
        "zookeeper --listen 127.0.0.1:0 --data-dir data",
    ],
    ids=["log.dirs", "data-dir", "dev", "zookeeper"],
)
def test_server_takes_over_a_volume_owned_by_root_and_drops_privileges(volume: Path, arguments: str) -> None:
    Path(create_certificates(str(volume / "tls")).broker).rename(volume / "broker.pem")
    (volume / "broker.pem").chmod(0o644)
    for run_as, uid in (("", 0), (f"{USER}:0", USER)):
        with server(volume, *arguments.split(), PYKBROKER_RUN_AS=run_as) as process:
            wait_ready(process)
            assert f"Uid:\t{uid}\t{uid}\t{uid}\t{uid}\n" in Path(f"/proc/{process.pid}/status").read_text()
            process.terminate()
            assert "ERROR" not in process.communicate(timeout=DEADLINE_S)[1]
            assert process.returncode == 0
        assert {each.stat().st_uid for each in (volume / "data").rglob("*")} == {uid}
    assert (volume / "broker.pem").stat().st_uid == 0


@as_root
def test_foreign_directory_is_not_taken_over(volume: Path) -> None:
    (volume / "photos").mkdir()
    (volume / "photos" / "cat.jpg").touch()
    with server(
        volume, "serve", "--listen", "127.0.0.1:0", "--set", "log.dirs=photos", PYKBROKER_RUN_AS=f"{USER}:0"
    ) as process:
        assert "it contains cat.jpg" in process.communicate(timeout=DEADLINE_S)[1]
    assert [(each.name, each.stat().st_uid) for each in sorted(volume.rglob("*"))] == [
        ("photos", 0),
        ("cat.jpg", 0),
    ]


@as_root
def test_malformed_user_stops_startup(tmp_path: Path) -> None:
    with server(tmp_path, "serve", "--listen", "127.0.0.1:0", PYKBROKER_RUN_AS="kafka") as process:
        assert "PYKBROKER_RUN_AS=kafka: not UID:GID" in process.communicate(timeout=DEADLINE_S)[1]
