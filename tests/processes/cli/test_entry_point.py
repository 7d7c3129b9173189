"""The output and the exit status of the `pykbroker` process."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from pykbroker import cli
from pykbroker.config.kerberos import KEYTAB_EXAMPLE
from pykbroker.config.loading import load
from pykbroker.errors import ExitCode
from tests.support.waiting import DEADLINE_S


def run(*arguments: str, cwd: Path, **environ: str) -> subprocess.CompletedProcess[str]:
    """Run `python -m pykbroker` in a subprocess, without inherited KAFKA_* variables."""
    clean = {name: value for name, value in os.environ.items() if not name.startswith("KAFKA_")}
    return subprocess.run(
        [sys.executable, "-m", "pykbroker", *arguments],
        cwd=cwd,
        env=clean | environ,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )


@pytest.mark.parametrize(
    ("arguments", "environ", "code", "line"),
    [
        (
            ["--set", "num.partitions=abc"],
            {},
            78,
            "pykbroker: num.partitions=abc: not a whole number; give 1 or more",
        ),
        (
            [],
            {"KAFKA_LISTENERS": "SASL_PLAINTEXT://:9092"},
            78,
            f"pykbroker: sasl.enabled.mechanisms=GSSAPI: it needs a keytab; set sasl.jaas.config={KEYTAB_EXAMPLE}"
            " or give one or more of OAUTHBEARER, PLAIN, SCRAM-SHA-256, SCRAM-SHA-512",
        ),
        (
            ["--set", "authorizer.class.name=com.example.Mine"],
            {},
            78,
            "pykbroker: authorizer.class.name=com.example.Mine: pykbroker cannot load Java classes;"
            " use org.apache.kafka.metadata.authorizer.StandardAuthorizer, whose ACLs it supports",
        ),
        (
            ["--config", "missing.properties"],
            {},
            66,
            "pykbroker: --config missing.properties: No such file or directory",
        ),
    ],
)
def test_startup_error_is_one_line_with_an_exit_code(
    arguments: list[str], environ: dict[str, str], code: int, line: str, tmp_path: Path
) -> None:
    done = run("serve", *arguments, cwd=tmp_path, **environ)
    assert (done.returncode, done.stdout, done.stderr) == (code, "", line + "\n")
    assert list(tmp_path.iterdir()) == []  # No data directory was created.


def test_version_prints_the_release_and_the_build_type(capsys: pytest.CaptureFixture[str]) -> None:
    for arguments in (["version"], ["--version"]):
        assert cli.main(arguments) == 0
        assert re.fullmatch(
            r"pykbroker \d+\.\d+\.\d+ \((compiled|plain Python)\), commit [\w-]+\n", capsys.readouterr().out
        )


def test_environment_variables_are_printed_as_a_properties_file(tmp_path: Path) -> None:
    """The output is valid input for --config, and a comment names the variable of each line."""
    environ = {
        "KAFKA_NUM_PARTITIONS": "3",
        "KAFKA_LISTENERS": "PLAINTEXT://127.0.0.1:0",
        "KAFKA_SSL_KEY_PASSWORD": r"hunter\\2",
        "KAFKA_HEAP_OPTS": "-Xmx1g",
    }
    printed = run("settings", "--from-environment", cwd=tmp_path, **environ)
    assert (printed.returncode, printed.stderr) == (0, "")
    assert "# KAFKA_NUM_PARTITIONS\nnum.partitions=3\n" in printed.stdout
    assert "ssl.key.password=[hidden]\n" in printed.stdout
    assert printed.stdout.endswith("# not settings: KAFKA_HEAP_OPTS\n")
    file = tmp_path / "server.properties"
    file.write_text(run("settings", "--from-environment", "--show-passwords", cwd=tmp_path, **environ).stdout)
    given = load(str(file)).config.given
    assert (given["num.partitions"], given["ssl.key.password"]) == ("3", r"hunter\2")


def test_invalid_variable_is_reported_after_the_printed_file(tmp_path: Path) -> None:
    done = run("settings", "--from-environment", cwd=tmp_path, KAFKA_NUM_PARTITIONS="many")
    assert "num.partitions=many" in done.stdout
    assert (done.returncode, done.stderr.count("\n")) == (ExitCode.CONFIG, 1)
    assert "KAFKA_NUM_PARTITIONS" in done.stderr
