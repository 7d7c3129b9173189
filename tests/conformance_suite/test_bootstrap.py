"""A bad or unreachable address and an unusable credentials file are each reported once."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from pykbroker_conformance.frame.broker_info import Account, BrokerInfo, read_credentials
from pykbroker_conformance.frame.needs import Brokers
from tests.support.paths import ROOT


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(
    ("given", "message"), [("1", "cannot connect to the broker"), ("localhost", "not HOST:PORT")]
)
def test_bad_address_is_a_usage_error(given: str, message: str) -> None:
    command = [
        sys.executable,
        "-m",
        "pytest",
        "compat-tests/cases/schema",
        "--bootstrap",
        given,
        "-p",
        "no:cacheprovider",
    ]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=100)
    assert done.returncode == pytest.ExitCode.USAGE_ERROR
    assert message in done.stderr
    assert len(done.stderr.strip().splitlines()) == 1


@pytest.mark.parametrize(
    ("given", "found"), [("localhost:9092", "127.0.0.1"), ("127.0.0.2:9092", "127.0.0.2")]
)
def test_bootstrap_address_may_be_an_alias(given: str, found: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Cases compare the addresses that the broker advertises with these."""
    brokers = [SimpleNamespace(node_id=7, host="127.0.0.1", port=9092)]
    monkeypatch.setattr(BrokerInfo, "_cluster", lambda _: SimpleNamespace(brokers=brokers))
    assert BrokerInfo(given).nodes == {7: (found, 9092)}


def test_a_case_may_need_a_single_broker() -> None:
    alone, three = SimpleNamespace(nodes={0: ()}), SimpleNamespace(nodes={0: (), 1: (), 2: ()})
    assert Brokers(at_most=1).lack(alone) is None
    assert Brokers(at_most=1).lack(three) == "too many brokers: the cluster has 3, the case allows 1"
    assert Brokers(3).lack(alone) == "too few brokers: the cluster has 1, the case needs 3"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_credentials_file_encodings(tmp_path: Path, encoding: str) -> None:
    file = tmp_path / "users.json"
    file.write_bytes('{"users": {"bob": {"password": "Grüße"}}}'.encode(encoding))
    assert read_credentials(file) == ({"bob": Account("Grüße")}, None)


@pytest.mark.parametrize("text", ["", "[]", '{"users": ["bob"]}', '{"users": {"bob": {"password": null}}}'])
def test_invalid_credentials_file_is_rejected(tmp_path: Path, text: str) -> None:
    file = tmp_path / "users.json"
    file.write_text(text)
    with pytest.raises(ValueError, match=r"."):
        read_credentials(file)
