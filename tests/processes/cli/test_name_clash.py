"""A project's own modules, such as `wire`, `zk` or `queue`, do not break the commands."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from pykbroker.testing import KafkaContainer
from pykbroker_conformance.harness.process import free_port
from tests.support.processes.process import ServerProcess


def python_with(folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    environ = os.environ | {"PYTHONPATH": os.pathsep.join([str(folder), os.environ.get("PYTHONPATH", "")])}
    return subprocess.run(
        [sys.executable, *arguments], env=environ, cwd=folder, capture_output=True, text=True
    )


@pytest.mark.parametrize("module", ["wire.py", "zk/__init__.py"])
def test_import_explains_a_name_clash(tmp_path: Path, module: str) -> None:
    (tmp_path / module).parent.mkdir(exist_ok=True)
    (tmp_path / module).touch()
    done = python_with(tmp_path, "-c", "import pykbroker.testing; print('loaded'); pykbroker.testing.Broker")
    assert done.stdout == "loaded\n"  # pytest loads the plugin even if no test uses a broker
    message = done.stderr.splitlines()[-1]
    assert str(tmp_path / module) in message
    assert "`pipx install` or `uv tool install`, and use `pykbroker run" in message


def test_command_line_works_despite_a_name_clash(tmp_path: Path) -> None:
    (tmp_path / "wire.py").touch()
    done = python_with(tmp_path, "-m", "pykbroker", "version")
    assert (done.returncode, done.stderr) == (0, "")


# Like the installed command, this does not search the working directory. Without pidfds, `cluster` cannot fork.
COMMAND = "import os, sys; from pykbroker.cli import main; vars(os).pop('pidfd_open', None); sys.exit(main())"


@pytest.mark.parametrize(("command", "argument"), [("serve", "--schema-registry=0"), ("cluster", "1")])
def test_child_process_imports_nothing_from_the_working_directory(
    tmp_path: Path, command: str, argument: str
) -> None:
    (tmp_path / "queue.py").write_text("open('imported', 'w').close()")
    program = [sys.executable, "-Pc", COMMAND]
    # The registry needs a fixed port.
    listen = f"--listen=127.0.0.1:{free_port() if command == 'serve' else 0}"
    with ServerProcess(tmp_path, argument, listen, command=command, program=program) as server:
        assert server.start().stop() == 0
    assert not (tmp_path / "imported").exists()


def test_container_script_imports_nothing_from_the_folder_of_the_tests(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "types.py").touch()
    monkeypatch.syspath_prepend(tmp_path)
    script = (
        "/etc/confluent/docker/run & kafka-topics --bootstrap-server localhost:9092 --create --topic t; wait"
    )
    with KafkaContainer().with_kraft().with_command(["sh", "-c", script]) as kafka:
        assert "t" in kafka.broker.topics


def test_child_process_starts_despite_an_encodings_module_on_the_path(tmp_path: Path) -> None:
    (tmp_path / "encodings.py").touch()
    program = [sys.executable, "-m", "pykbroker"]
    listen = f"--listen=127.0.0.1:{free_port()}"
    with ServerProcess(tmp_path, "--schema-registry=0", listen, program=program) as server:
        assert server.start().stop() == 0
