"""The commands work with proxy variables, and with spaces and accents in paths."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from pykbroker.base.processes.programs import split_command
from pykbroker.testing import Broker
from tests.support.kerberos import needs_kerberos
from tests.support.processes.process import PYKBROKER
from wire.records.record import Record, build_batch

HTTP_CLIENTS = """
import os
from pykbroker.tools.registry.values.client import RegistryClient
from pykbroker.testing.control_port.control_client import ControlTarget, call_control_port
assert RegistryClient(os.environ["SCHEMA_REGISTRY_URL"]).subjects() == []
control = ControlTarget(os.environ["PYKBROKER_CONTROL_URL"].removeprefix("http://"), None)
assert call_control_port(control, "GET", "/faults") == 0
print(os.environ["https_proxy"])
"""
KEYTAB_READER = """
import os, re
from pykbroker.config.properties import parse_properties
with open(os.environ["PYKBROKER_COMMAND_CONFIG"], encoding="latin-1") as file:  # As Java does.
    jaas = parse_properties(file.read())["sasl.jaas.config"]
os.stat(re.search('keyTab="(.*?)"', jaas)[1])
"""


def run(*words: str, environ: dict[str, str] | None = None) -> subprocess.CompletedProcess[str]:
    return subprocess.run([*PYKBROKER, *words], env=environ, capture_output=True, text=True)


def test_own_clients_bypass_the_proxy_and_the_command_keeps_it() -> None:
    with socket.socket() as proxy:
        proxy.bind(("127.0.0.1", 0))  # It does not listen, so a request through it fails.
        url = f"http://127.0.0.1:{proxy.getsockname()[1]}"
        environ = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        environ |= dict.fromkeys(("http_proxy", "https_proxy", "all_proxy"), url)
        done = run(
            "run", "--schema-registry", "--control", "--", sys.executable, "-c", HTTP_CLIENTS, environ=environ
        )
    assert done.returncode == 0, done.stderr
    assert url in done.stdout


@needs_kerberos
def test_java_settings_name_a_keytab_with_an_accent(tmp_path: Path) -> None:
    folder = tmp_path / "my café"
    folder.mkdir()
    environ = os.environ | {"TMPDIR": str(folder)}
    done = run("run", "--kerberos", "--", sys.executable, "-c", KEYTAB_READER, environ=environ)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize(
    ("name", "data"),
    [("my orders.log", build_batch([Record(0, 0, None, b"")])[:-1]), ("my orders.jsonl", b"\x1f\x8b\x08")],
    ids=["truncate", "gunzip"],
)
def test_import_quotes_the_path_in_a_suggested_command(name: str, data: bytes, tmp_path: Path) -> None:
    path = tmp_path / name
    path.write_bytes(data)
    with Broker() as broker:
        broker.create_topic("orders")
        done = run("import", str(path), "--topic", "orders", "--bootstrap-server", broker.bootstrap_servers)
    suggestion = done.stderr.split("`")[1]
    assert str(path) in split_command(suggestion)
