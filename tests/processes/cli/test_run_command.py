"""`pykbroker run` as a process: its environment, exit status, reports, signals and terminal."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from pykbroker.cli import main
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.listeners import broker_listeners
from pykbroker.testing.docker.containers.spec import spec_of_options
from pykbroker.testing.docker.stack.running import Stack
from pykbroker.testing.simulated.disk import Inode
from pykbroker_conformance.harness.process import free_port
from tests.support.processes.process import PYKBROKER

RUN = [*PYKBROKER, "run"]
DEFINE_PYKBROKER = f"import subprocess, sys; pykbroker = lambda *a: subprocess.call({RUN[:-1]!r} + [*a]); "
posix_only = pytest.mark.skipif(sys.platform == "win32", reason="needs POSIX signals")


def run(*options: str, program: str, **more: Any) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*RUN, *options, "--", sys.executable, "-c", program], capture_output=True, text=True, **more
    )


@contextmanager
def started(*arguments: str) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen([*RUN, *arguments], stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def test_command_gets_stdio_and_decides_the_exit_status(tmp_path: Path) -> None:
    done = run(program="import sys; print(input().upper()); sys.exit(7)", input="in\n", cwd=tmp_path)
    assert (done.returncode, done.stdout) == (7, "IN\n")
    assert done.stderr.startswith("pykbroker: warning: the command failed before any client sent a request")
    assert "another broker" not in done.stderr
    assert list(tmp_path.iterdir()) == []


def test_cluster_registry_and_control_port_are_ready_and_exported() -> None:
    program = """
import json, os
from http.client import HTTPConnection
def get(variable, path):
    connection = HTTPConnection(os.environ[variable].removeprefix("http://"))
    connection.request("GET", path)
    return json.load(connection.getresponse())
third = get("PYKBROKER_CONTROL_URL", "/brokers/broker-2/health")["bootstrap_servers"]
print(json.dumps([os.environ["BROKERS"], third, get("SCHEMA_REGISTRY_URL", "/subjects")]))
"""
    done = run("--brokers", "3", "--schema-registry", "--control", "--export", "BROKERS", program=program)
    assert (done.returncode, done.stderr) == (0, "")
    servers, third, subjects = json.loads(done.stdout)
    assert (servers.split(",")[2:], subjects) == ([third], [])


def test_fixed_port_keeps_the_advertised_host() -> None:
    port = free_port()
    program = """
import os
from confluent_kafka.admin import AdminClient
admin = AdminClient({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
print(*(f"{each.host}:{each.port}" for each in admin.list_topics().brokers.values()))
"""
    done = run(f"--port={port}", f"--set=advertised.listeners=PLAINTEXT://localhost:{port}", program=program)
    assert done.stdout == f"localhost:{port}\n"


@posix_only
def test_interrupted_command_gets_no_warning() -> None:
    done = run(program="import signal; signal.signal(2, signal.SIG_DFL); signal.raise_signal(2)")
    assert (done.returncode, done.stderr) == (130, "")


def test_inter_broker_traffic_is_not_a_client() -> None:
    done = run("--brokers", "2", "--set", "pykbroker.create.topics=orders:1:2", program="")
    assert "no client sent a request" in done.stderr


@pytest.mark.parametrize("status", [0, 1])
def test_failed_requests_are_listed_only_after_a_failure(status: int) -> None:
    done = run(program=f"{DEFINE_PYKBROKER} pykbroker('topic', 'describe', 'missing'); sys.exit({status})")
    assert ("missing from pykbroker-command: UNKNOWN_TOPIC_OR_PARTITION" in done.stderr) == bool(status)
    assert "no client" not in done.stderr


def test_settings_come_from_config_env_file_and_set(tmp_path: Path) -> None:
    (tmp_path / "server.properties").write_text(
        "num.partitions=2\nlog.dirs=data\npykbroker.create.topics=a:1:1"
    )
    (tmp_path / "kafka.env").write_text("KAFKA_NUM_PARTITIONS=5")
    program = (
        f"{DEFINE_PYKBROKER} pykbroker('topic', 'create', 'b'); pykbroker('topic', 'describe', 'a', 'b')"
    )
    done = run("--config", "server.properties", "--env-file", "kafka.env", program=program, cwd=tmp_path)
    assert "a  (1 partition)" in done.stdout
    assert "b  (5 partitions)" in done.stdout
    assert not (tmp_path / "data").exists()


def test_listeners_keep_their_security_and_bind_to_loopback() -> None:
    settings = {
        "listeners": "SASL_SSL://0.0.0.0:9093,PLAINTEXT://:9092",
        "advertised.listeners": "SASL_SSL://example.org:1,PLAINTEXT://localhost:2",
    }
    first, second = spec_of_options(settings, 2, 7000).clusters[0].brokers
    assert first.settings["listeners"] == "SASL_SSL://127.0.0.1:7000,PLAINTEXT://127.0.0.1:9092"
    assert [each.port for each in broker_listeners(BrokerConfig(second.settings))] == [7001, 0]
    assert second.settings["advertised.listeners"] == "SASL_SSL://localhost:0,PLAINTEXT://localhost:0"


def test_stopping_does_not_copy_the_records(monkeypatch: pytest.MonkeyPatch) -> None:
    stack = Stack(spec_of_options({}, 1, None))
    copies = []
    monkeypatch.setattr(Inode, "__deepcopy__", lambda inode, memo: copies.append(inode) or inode)
    stack.stop()
    assert copies == []


def test_missing_command_exits_like_a_shell() -> None:
    done = subprocess.run([*RUN, "no-such-program", "--port"], capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (127, "pykbroker: no-such-program: command not found\n")


@pytest.mark.parametrize("options", [["--compose=a.yml", "--brokers=2"], ["--skip=kafka"], ["--export=A=B"]])
def test_contradictory_options_are_rejected(options: list[str]) -> None:
    assert main(["run", *options]) == 2


def test_without_a_command_it_serves_until_it_is_stopped() -> None:
    with started() as process:
        address = process.stdout.readline().removeprefix("pykbroker is ready on ").partition(";")[0]
        assert process.stdout.readline().split() == ["broker", f"PLAINTEXT://{address}"]
        socket.create_connection(("127.0.0.1", int(address.rpartition(":")[2]))).close()


GRANDCHILD = """
import subprocess, sys, threading
subprocess.Popen([sys.executable, "-c", "import threading; threading.Event().wait()"])
print("started", flush=True)
"""


@pytest.mark.parametrize("is_killed", [False, True])
def test_no_process_outlives_run(is_killed: bool) -> None:
    with started(
        sys.executable, "-c", GRANDCHILD + ("threading.Event().wait()" if is_killed else "")
    ) as process:
        assert process.stdout.readline() == "started\n"
        if is_killed:
            process.kill()
        assert process.stdout.read() == ""  # the pipe ends when the last process that has it does


@pytest.mark.slower(keep=1)
@posix_only
@pytest.mark.parametrize("name", ["SIGTERM", "SIGINT", "SIGHUP"])
def test_signal_reaches_the_command_while_the_broker_still_runs(name: str) -> None:
    program = f"""{DEFINE_PYKBROKER} import signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.{name}])
print("started", flush=True)
signal.sigwait([signal.{name}])
sys.exit(40 + pykbroker("topic", "list"))
"""
    with started(sys.executable, "-c", program) as process:
        process.stdout.readline()
        process.send_signal(getattr(signal, name))
        assert process.wait() == 40


@posix_only
def test_background_process_finishes_its_output() -> None:
    # The child writes only when run waits for it, which it notices by the end of the group's leader.
    child = """
import os
try:
    while True:
        os.kill(os.getpgrp(), 0)
except ProcessLookupError:
    print("last line")
"""
    patient = (
        "from pykbroker.base.processes import foreground; foreground.LINGER_S = 300; import pykbroker.cli"
    )
    program = f"import subprocess, sys; subprocess.Popen([sys.executable, '-c', {child!r}])"
    command = [sys.executable, "-c", f"{patient}; pykbroker.cli.main()", "run", sys.executable, "-c", program]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.stdout == "last line\n"
    assert "killed" not in done.stderr


@posix_only
def test_run_dies_of_the_interrupt_that_ended_the_command() -> None:
    with started("sh", "-c", "echo started; exec sleep 300") as process:
        process.stdout.readline()
        process.send_signal(signal.SIGINT)
        assert process.wait() == -signal.SIGINT


@posix_only
@pytest.mark.parametrize(("content", "status"), [(b"exit $1\n", 7), (b"\x7fELF\0\0\n", 126)])
def test_text_file_without_an_interpreter_line_runs_in_sh(
    tmp_path: Path, content: bytes, status: int
) -> None:
    (tmp_path / "test").write_bytes(content)
    (tmp_path / "test").chmod(0o755)
    assert subprocess.run([*RUN, "./test", "7"], cwd=tmp_path, capture_output=True).returncode == status


def test_variables_of_an_application_in_a_container_keep_a_free_port() -> None:
    environ = {"container": "podman", "KAFKA_NUM_PARTITIONS": "3", "KAFKA_COMPRESSION_TYPE": "none"}
    program = "import os; print(os.environ['KAFKA_COMPRESSION_TYPE'], os.environ['KAFKA_BOOTSTRAP_SERVERS'])"
    done = run(program=program, env=os.environ | environ)
    assert done.stdout.startswith("none 127.0.0.1:")
    assert not done.stdout.endswith(":9092\n")
    assert "Leaving KAFKA_COMPRESSION_TYPE to the command" in done.stderr


def test_client_without_credentials_counts_as_a_client() -> None:
    jaas = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_a="b";'
    done = run(
        "--set=listeners=SASL_PLAINTEXT://:0",
        "--set=sasl.enabled.mechanisms=PLAIN",
        f"--set=listener.name.sasl_plaintext.plain.sasl.jaas.config={jaas}",
        program=f"{DEFINE_PYKBROKER} pykbroker('topic', 'list')",
    )
    assert done.returncode == 0
    assert "client sent a request" not in done.stderr


@posix_only
def test_death_by_signal_is_reported_like_a_shell() -> None:
    assert run(program="import os; os.kill(os.getpid(), 9)").returncode == 137


SHELL = """
import fcntl, os, signal, subprocess, sys, termios
fcntl.ioctl(0, termios.TIOCSCTTY, 0)
def enter_foreground():
    os.setpgid(0, 0)
    os.tcsetpgrp(0, os.getpid())
    signal.signal(signal.SIGTTOU, signal.SIG_DFL)
signal.signal(signal.SIGTTOU, signal.SIG_IGN)
job = subprocess.Popen(sys.argv[1:], preexec_fn=enter_foreground).pid
while os.WIFSTOPPED(status := os.waitpid(job, os.WUNTRACED)[1]):
    print("<stopped>", flush=True)
    os.tcsetpgrp(0, job)
    os.killpg(job, signal.SIGCONT)
print(f"<exit {os.waitstatus_to_exitcode(status)}>", flush=True)
"""
INTERACTIVE = """
import os
print("<asking>", flush=True)
print(f"<got {input()}, foreground {os.tcgetpgrp(0) == os.getpgrp()}>", flush=True)
try:
    print(f"<got {input()}>", flush=True)
    input()
except KeyboardInterrupt:
    os._exit(5)
"""


@pytest.mark.slower(keep=1)
@posix_only
@pytest.mark.parametrize("wrapper", [[], ["sh", "-c", '"$@"; exit', "sh"]], ids=["own job", "in a script"])
def test_command_reads_the_terminal_and_gets_ctrl_z_and_ctrl_c(wrapper: list[str]) -> None:
    master, terminal = os.openpty()
    command = [sys.executable, "-c", SHELL, *wrapper, *RUN, sys.executable, "-c", INTERACTIVE]
    with subprocess.Popen(command, stdin=terminal, stdout=terminal, stderr=terminal, start_new_session=True):
        os.close(terminal)
        try:
            for typed, expected in [
                (b"", b"<asking>"),
                (b"one\n", b"<got one, foreground True>"),
                (b"\x1a", b"<stopped>"),
                (b"two\n", b"<got two>"),
                (b"\x03", b"<exit 5>"),
            ]:
                os.write(master, typed)
                shown = b""
                while expected not in shown:
                    shown += os.read(master, 1)
        finally:
            os.close(master)


@posix_only
@pytest.mark.parametrize("reads", ["", "read line; "], ids=["shared terminal", "lent terminal"])
def test_ctrl_c_ends_a_script_around_run(reads: str) -> None:
    master, terminal = os.openpty()
    script = ["bash", "-c", '"$@"; echo "<continued>"', "bash"]
    inner = ["sh", "-c", f"{reads}echo '<started>'; exec sleep 300"]
    command = [sys.executable, "-c", SHELL, *script, *RUN, *inner]
    with subprocess.Popen(command, stdin=terminal, stdout=terminal, stderr=terminal, start_new_session=True):
        os.close(terminal)
        try:
            shown = b""
            for typed, expected in [(b"\n", b"<started>"), (b"\x03", b"<exit ")]:
                os.write(master, typed)
                while expected not in shown:
                    shown += os.read(master, 1)
            assert b"<continued>" not in shown
        finally:
            os.close(master)
