"""Every entry of the inventory has a case that exists, or a reason (tests/programs/conformance/inventory)."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from fnmatch import filter as matching
from pathlib import Path

import pytest

from pykbroker.config.group import GROUP
from tests.programs.conformance.inventory import coverage, page
from tests.programs.conformance.inventory.page import Row
from tests.support.paths import ROOT

CASES = ROOT / "compat-tests" / "cases"


@pytest.fixture(scope="module")
def rows() -> list[Row]:
    return page.rows()


def test_every_entry_has_a_case_or_a_reason(rows: list[Row]) -> None:
    assert [row.entry for row in rows if not row.cases and row.reason is None] == []


def test_every_case_exists_and_names_an_entry(rows: list[Row]) -> None:
    listed = coverage.read_cases()
    assert listed.keys() <= {row.entry for row in rows}
    existing = {
        coverage.case_id(f"{path.as_posix()}::{name}")
        for path in CASES.rglob("test_*.py")
        for name in re.findall(r"^def (test_\w+)", path.read_text(), re.M)
    }
    assert {case for cases in listed.values() for case in cases} <= existing


def test_every_reason_is_needed(rows: list[Row]) -> None:
    for reason in coverage.read_reasons():
        entries = [row.entry for row in rows if row.reason == reason]
        assert [pattern for pattern in reason.patterns if not matching(entries, pattern)] == []


def test_group_settings_are_complete(rows: list[Row]) -> None:
    """Their list is written down, so a setting that pykbroker adopts from a new Kafka release could be missing."""
    assert {f"group {name}" for name in GROUP} <= {row.entry for row in rows}


def test_page_is_current() -> None:
    """Regenerate it with the command at its top."""
    assert (ROOT / "docs" / "generated" / "conformance-inventory.md").read_text() == page.page()


@pytest.mark.slower
def test_measurement_credits_only_what_a_case_checks(tmp_path: Path) -> None:
    """The case checks the error of an unknown topic. It reads the response's base_offset too, but accepts any."""
    case, measured = tmp_path / "cases" / "test_it.py", tmp_path / "measured.json"
    case.parent.mkdir()
    measured.write_text("{}")
    (tmp_path / "conftest.py").write_text(
        "from pathlib import Path\n"
        "from pykbroker_conformance.conftest import *\n"
        "from tests.programs.conformance.inventory import coverage\n"
        f"coverage.MEASURED = Path({str(measured)!r})\n"
    )
    case.write_text(
        "from pykbroker_conformance.frame import case\n"
        "from wire.messages.produce import ProduceRequest\n"
        "@case(ProduceRequest, versions='latest', feature='f', why='w')\n"
        "def test_it(kafka):\n"
        "    'It.'\n"
        "    row = kafka.produce(kafka.topic(), b'x', partition=5)\n"
        "    assert row.error_code == 3 and row.base_offset < 100\n"
    )
    plugin = "tests.programs.conformance.inventory.measure"
    subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-p", plugin, f"--rootdir={tmp_path}", case],
        cwd=ROOT,
        check=True,
    )
    found = json.loads(measured.read_text())
    assert found["error Produce UNKNOWN_TOPIC_OR_PARTITION"] == "test_it.py::test_it"
    assert "field Produce.responses.partition_responses.base_offset" not in found
