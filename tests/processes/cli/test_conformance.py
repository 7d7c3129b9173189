"""`pykbroker conformance` against a broker that requires authentication, or lacks what the cases need."""

from __future__ import annotations

import json
import re
import shlex
import subprocess
from pathlib import Path

from pykbroker.testing import Broker
from pykbroker_conformance.harness.process import PykbrokerProcess
from tests.support.cli.fixtures import Run
from tests.support.processes.process import PYKBROKER

PLAIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
CASE = "groups/test_offset_commit.py::test_any_offset"


def test_sasl_broker_needs_command_config(run_plain: Run, tmp_path: Path) -> None:
    """Without credentials the run stops before the first case. With them, each case authenticates."""
    with Broker(sasl="PLAIN") as broker:
        refused = run_plain("conformance", broker.bootstrap_servers)
        config_file = tmp_path / "client.properties"
        settings = broker.client_settings().items()
        config_file.write_text(
            "".join(f"{name}={value}\n" for name, value in settings if name != "bootstrap.servers")
        )
        command = [*PYKBROKER, "conformance", broker.bootstrap_servers, CASE]
        done = subprocess.run([*command, "--command-config", config_file], capture_output=True, text=True)
    assert refused.code == 69
    assert "--command-config FILE with security.protocol=SASL_PLAINTEXT" in refused.err
    assert "Failing areas: none. Passing areas: groups." in done.stdout, done.stderr
    assert done.returncode == 0


def test_run_without_a_check_is_an_error() -> None:
    with Broker() as broker:
        command = [*PYKBROKER, "conformance", broker.bootstrap_servers, "security/test_authentication.py"]
        done = subprocess.run([*command, "--workers=1"], capture_output=True, text=True)
    assert done.stdout.startswith(f"No check ran on {broker.bootstrap_servers}.")
    assert "no SASL_PLAINTEXT listener is given (--listener)" in done.stdout
    assert done.returncode == 2


def test_rerun_command_fails_again_and_no_report_has_the_password(tmp_path: Path) -> None:
    password = "a-wrong-password"
    (tmp_path / "users.json").write_text(json.dumps({"users": {"alice": {"password": password}}}))
    settings = {
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": f'{PLAIN_MODULE} required user_alice="right";',
    }
    with PykbrokerProcess(tmp_path / "broker", settings, protocols=["SASL_PLAINTEXT"]) as broker:
        command = [*PYKBROKER, "conformance", broker.bootstrap, "security/test_sasl.py", "-k", "plain"]
        command += ["--listener", f"SASL_PLAINTEXT={broker.listeners['SASL_PLAINTEXT']}", "--quick"]
        command += ["--credentials=users.json", "--workers=1"]
        command += [f"--output=r.{extension}" for extension in ("json", "html", "xml")]
        first = subprocess.run(command, capture_output=True, text=True, cwd=tmp_path)
        rerun = re.findall(r"rerun +pykbroker (.*)", first.stdout)[0]
        again = subprocess.run([*PYKBROKER, *shlex.split(rerun)], capture_output=True, text=True)
    assert (first.returncode, again.returncode) == (1, 1)
    assert "; 1 failed" in again.stdout
    for report in first.stdout, *(file.read_text() for file in tmp_path.glob("r.*")):
        for spelling in password, password.encode().hex(), password[:8].encode().hex(" "):
            assert spelling not in report
