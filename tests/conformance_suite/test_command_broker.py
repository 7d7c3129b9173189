"""Error messages for a `--start` command that does not start a usable broker."""

from __future__ import annotations

import os
import shlex
import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from pykbroker.base.processes.programs import quote_argument
from pykbroker_conformance.harness.command_broker import CommandBroker
from pykbroker_conformance.harness.command_cluster import CommandCluster, check_start_command
from pykbroker_conformance.harness.process import StartFailed
from tests.support.paths import ROOT

TIMEOUT_S = 30.0

MINIMAL_BROKER = """
import socket, sys
listener = socket.create_server(("127.0.0.1", int(sys.argv[1])))
while True:
    with listener.accept()[0] as client:
        client.recv(1000)
        client.sendall(bytes([0, 0, 0, 10, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0]))
"""


def python(program: str, *arguments: object) -> str:
    """Return the command line that runs this program."""
    return " ".join([*map(quote_argument, (sys.executable, "-c", program, *map(str, arguments))), "{port}"])


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("broker --port 9092", "the command must contain {port}"),
        ("./nothing {port}", "[WinError 2]" if sys.platform == "win32" else "No such file or directory"),
        (
            python("import sys; print('no such setting'); sys.exit(3)"),
            " exited with code 3:\nno such setting",
        ),
    ],
)
def test_a_command_that_starts_no_broker(command: str, message: str) -> None:
    assert message in (check_start_command(command, str) or "")


def test_start_failure_explains_invalid_response() -> None:
    """The author of a new broker needs to see why its response was rejected."""
    wrong = CommandBroker(python(MINIMAL_BROKER.replace("0, 7", "0, 8")))
    try:
        wrong.launch()
        while not wrong.is_ready() and not isinstance(wrong.probe_error, ValueError):
            assert wrong.running
        wrong.start_timeout_s = 0.0
        with pytest.raises(StartFailed, match=r"correlation ID 8 \(expected 7\)"):
            wrong.wait_ready()
    finally:
        wrong.close()


ORPHANING_SCRIPT = """
import subprocess, sys
lasting = "import socket, sys; s = socket.create_connection(('127.0.0.1', int(sys.argv[1]))); print(flush=True); s.recv(1)"
subprocess.Popen([sys.executable, "-c", lasting, sys.argv[1]], stdout=subprocess.PIPE).stdout.readline()
"""


def test_orphaned_broker_is_killed() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        error = check_start_command(python(ORPHANING_SCRIPT, server.getsockname()[1]), str)
        assert "start the broker with `exec`" in (error or "")
        server.settimeout(TIMEOUT_S)
        with server.accept()[0] as left:
            left.settimeout(TIMEOUT_S)
            with suppress(ConnectionResetError):
                assert left.recv(1) == b""


def test_broker_without_metadata_is_rejected() -> None:
    """A broker that supports only ApiVersions would fail every check for the same reason."""

    def describe(_: str) -> None:
        raise AssertionError("the broker closed the connection")

    assert "but ApiVersions or Metadata fails" in (
        check_start_command(python(MINIMAL_BROKER), describe) or ""
    )


def test_each_node_gets_its_id_and_the_ports_of_all(tmp_path: Path) -> None:
    cluster = CommandCluster("broker {id} {port} {ports} {peer_ports} {data}", tmp_path, 3)
    _, ids, own, ports, peers, data = zip(*(node.command() for node in cluster.nodes), strict=True)
    cluster.close()
    assert ids == ("1", "2", "3")
    assert {*ports} == {",".join(own)}
    assert len({*peers}) == 1
    assert len({*own, *peers[0].split(",")}) == 6
    assert len({*data}) == 3


@pytest.mark.slower
@pytest.mark.skipif(sys.platform == "win32", reason="the example is a shell script")
def test_example_script_starts_a_cluster() -> None:
    script = ROOT / "compat-tests" / "examples" / "start-pykbroker.sh"
    start = f"sh {shlex.quote(str(script))} {{id}} {{port}} {{data}} {{peer_ports}}"
    command = [sys.executable, "-m", "pykbroker", "conformance", "--nodes=3", f"--start={start}"]
    environ = os.environ | {"PYKBROKER": str(Path(sys.executable).with_name("pykbroker"))}
    done = subprocess.run(
        [*command, "admin/test_partitions.py::test_move"], capture_output=True, text=True, env=environ
    )
    assert "matches Apache Kafka in 2 of 2 checks" in done.stdout, done.stderr
