"""The suite works in directories whose names have spaces and accents."""

from __future__ import annotations

import shlex
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from pykbroker.config.properties import parse_properties
from pykbroker_conformance.harness.command_broker import CommandBroker, broker_name
from pykbroker_conformance.reference.kafka import write_properties

needs_shell = pytest.mark.skipif(sys.platform == "win32", reason="the example is a shell script")


@needs_shell
@pytest.mark.parametrize("shell", ["sh -c", "env A=1 bash -o pipefail -c"])
@pytest.mark.parametrize(
    "script",
    [
        "'/my projects/café/python' -m broker {port}; exit 1",
        'HOME="/my projects" exec "/my projects/broker" {port}',
        r"/my\ projects/broker {port}",
        "./broker {port} # It's the new one.",
    ],
)
def test_broker_name_is_not_cut_at_a_space(shell: str, script: str) -> None:
    assert broker_name([*shell.split(), script]) == "broker"


@needs_shell
@pytest.mark.parametrize(
    "words",
    [
        ["printf", "%s", "{data}"],
        ["sh", "-c", "printf %s '{data}'"],
        ["sh", "-c", 'printf %s "{data}"'],
        ["sh", "-c", 'printf %s "$(printf %s "{data}")"'],
        ["sh", "-c", "cat <<END\n{data}\nEND"],
        ["sh", "-c", 'printf %s "$2"', "broker", "-c", "{data}"],
    ],
)
def test_data_directory_stays_one_argument(words: list[str], tmp_path: Path) -> None:
    work_dir = tmp_path / "my café"
    with closing(CommandBroker(shlex.join(["env", "PORT={port}", *words]), work_dir)) as broker:
        printed = subprocess.check_output(broker.command(), text=True)
    assert printed.strip() == str(work_dir / "data")


def test_properties_keep_accents_when_java_reads_them(tmp_path: Path) -> None:
    settings = {"log.dirs": "/my projects/café/数据"}
    path = write_properties(tmp_path / "server.properties", settings)
    assert parse_properties(path.read_text(encoding="latin-1")) == settings
