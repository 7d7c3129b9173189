"""Installing pykbroker next to a project that pins an old client, or that has its own `wire` or `zk` module."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from pykbroker.base.installation.name_clashes import describe_clash
from pykbroker.tools.client import librdkafka
from tests.support.cli.fixtures import Run
from tests.support.paths import ROOT


def test_a_module_that_pykbroker_hides_is_detected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "path", [str(ROOT)])
    assert describe_clash() is None
    (tmp_path / "zk.py").touch()
    sys.path.append(str(tmp_path))
    assert str(tmp_path / "zk.py") in (describe_clash() or "")


def test_a_feature_of_a_newer_client_names_the_version(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(librdkafka, "libversion", lambda: ("2.3.0", 0x020300FF))
    done = run("kafka-verifiable-consumer", "--topic=t", "--group-id=g", "--group-protocol=consumer")
    assert done.code == 2
    assert "needs confluent-kafka 2.12 or later, and 2.3.0 is installed" in done.err
