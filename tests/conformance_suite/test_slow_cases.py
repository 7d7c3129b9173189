"""Slow cases, and the profiles for which the suite starts another broker."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from pykbroker.testing import Broker
from pykbroker_conformance.reference.observable import with_overrides
from tests.support.paths import ROOT

FILE = "compat-tests/cases/behaviour/settings/test_broker_settings.py"
WITH_PROFILE, ORDINARY = "test_full_fetch_session_cache", "test_internal_topic_settings"
SELECTION = ("-k", f"profile_restricted and session_cache or {ORDINARY}")


def verdicts(tmp_path: Path, *arguments: str) -> dict[str, str]:
    """Run Python with these arguments, which end with the option for a JSON report, and return each case's verdict."""
    report = tmp_path / "report.json"
    subprocess.run([sys.executable, "-m", *arguments, report], cwd=ROOT, check=True, capture_output=True)
    checks = json.loads(report.read_text())["checks"]
    return {each["id"].partition("::")[2].partition("[")[0]: each["verdict"] for each in checks}


@pytest.mark.slower
def test_suite_starts_a_broker_with_the_profile(tmp_path: Path) -> None:
    assert verdicts(tmp_path, "pytest", FILE, *SELECTION, "--report-json") == {
        WITH_PROFILE: "pass",
        ORDINARY: "pass",
    }


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(
    ("slots", "options", "verdict"),
    [("1000", (), "not observable"), ("0", (), "pass"), ("0", ("--quick",), None)],
)
def test_running_broker_needs_the_settings(
    tmp_path: Path, slots: str, options: tuple[str, ...], verdict: str | None
) -> None:
    with Broker({"max.incremental.fetch.session.cache.slots": slots}) as broker:
        command = (
            "pykbroker",
            "conformance",
            broker.bootstrap_servers,
            FILE,
            "--workers",
            "1",
            *SELECTION,
            *options,
        )
        found = verdicts(tmp_path, *command, "--output")
    assert (found.get(WITH_PROFILE), found[ORDINARY]) == (verdict, "pass")


def test_empty_override_removes_a_setting() -> None:
    assert with_overrides({"a": "1", "b": "2"}, {"a": "", "c": ""}) == {"b": "2", "c": ""}
