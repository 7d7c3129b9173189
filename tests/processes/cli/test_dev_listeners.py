"""The listeners that `pykbroker dev` reports."""

from __future__ import annotations

import re
import subprocess
import sys

import pytest

from pykbroker.config.jaas import PLAIN_MODULE
from tests.support.json_http import request_json


def test_ready_line_names_all_listeners() -> None:
    listeners = (
        "listeners=A://127.0.0.1:0,B://127.0.0.1:0",
        "listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT",
    )
    command = [
        sys.executable,
        "-m",
        "pykbroker",
        "dev",
        "--console=0",
        *(f"--set={each}" for each in listeners),
    ]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as dev:
        line = dev.stdout.readline()
        dev.kill()
    assert re.match(
        r"pykbroker is ready on (\S+); data in memory; listeners A://\1, B://127.0.0.1:\d+; ", line
    )


@pytest.mark.parametrize(
    "settings",
    [
        ["sasl.enabled.mechanisms=SCRAM-SHA-256"],
        [
            "sasl.enabled.mechanisms=PLAIN",
            f'listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN_MODULE} required user_anna="secret";',
        ],
    ],
    ids=["without credentials", "with credentials"],
)
def test_console_of_a_sasl_listener_is_offered_only_if_it_can_connect(settings: list[str]) -> None:
    sets = [f"--set={each}" for each in ("listeners=SASL_PLAINTEXT://127.0.0.1:0", *settings)]
    command = [sys.executable, "-m", "pykbroker", "dev", "--console=0", *sets]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as dev:
        try:
            line = dev.stdout.readline()
            assert line.startswith("pykbroker is ready")
            has_credentials = len(settings) > 1
            assert ("console" in line) == has_credentials
            if has_credentials:
                url, token = re.search(r"(http://\S+)/#token=(\w+)", line).groups()
                assert request_json(url, "GET", "/api/topics", None, {})[0] == 401
                assert (
                    request_json(url, "GET", "/api/topics", None, {"Authorization": f"Bearer {token}"})[0]
                    == 200
                )
        finally:
            dev.kill()
        assert ("Not starting the web console" in dev.stderr.read()) != has_credentials
