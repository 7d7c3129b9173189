"""Results for a CI job: blocked checks, titles, severities and the written known-failures file."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from pykbroker.testing import Broker
from pykbroker_conformance.frame import eventually, known_failures
from pykbroker_conformance.frame.polling import NeverTrue
from pykbroker_conformance.frame.report.diagnosis import diagnose
from pykbroker_conformance.harness.process import StartFailed
from wire.errors import ErrorCode

CASES = (
    "transactions/test_read_committed.py::test_a_committed_transaction_is_not_in_the_list",
    "metadata/test_describe_cluster.py",
)


@pytest.mark.slower
def test_failed_step_is_reported_once_and_a_written_file_makes_the_run_pass(tmp_path: Path) -> None:
    def run(*options: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "pykbroker", "conformance", broker.bootstrap_servers, *CASES]
        return subprocess.run(
            [*command, "--workers=1", *options], capture_output=True, text=True, cwd=tmp_path
        )

    with Broker() as broker:
        broker.faults.on("EndTxn", times=None).fail("INVALID_TXN_STATE")
        first = run(
            "--write-known-failures=known.txt",
            *(f"--output=report.{each}" for each in ("json", "xml", "html")),
        )
        broker.requests.clear()
        second = run("--known-failures=known.txt", "--write-known-failures=again.txt")
        assert not broker.requests.of("EndTxn")
    report = json.loads((tmp_path / "report.json").read_text())
    [failed] = [each for each in report["checks"] if each["verdict"] == "fail"]
    title = "The suite cannot end a transaction. EndTxn: the error is INVALID_TXN_STATE instead of NONE"
    assert (failed["title"], first.returncode) == (title, 1)
    assert report["counts"]["blocked"] > 5
    assert f"1. [client fails] {title}" in first.stdout
    assert (tmp_path / "report.xml").read_text().count("<failure") == 1
    assert f'<a href="#problem-1">{title}</a>' in (tmp_path / "report.html").read_text()
    assert second.returncode == 0, second.stdout
    assert (tmp_path / "again.txt").read_text() == (tmp_path / "known.txt").read_text()


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(
    ("error", "severity"), [("OFFSET_OUT_OF_RANGE", "data loss"), ("UNKNOWN_SERVER_ERROR", "client fails")]
)
def test_failed_request_is_not_data_loss(tmp_path: Path, error: str, severity: str) -> None:
    cases = "test_sequence_numbers_start_again", "test_settings_and_offsets_are_not_inherited"
    with Broker() as broker:
        broker.faults.on("Fetch", times=None).fail(error)
        broker.faults.on("DeleteRecords", times=None).close_connection()
        command = [sys.executable, "-m", "pykbroker", "conformance", broker.bootstrap_servers]
        command += [f"combined/test_recreated_topics.py::{name}" for name in cases]
        subprocess.run([*command, "--workers=1", "--output=report.json"], cwd=tmp_path)
    checks = json.loads((tmp_path / "report.json").read_text())["checks"]
    assert {each["title"]: each["severity"] for each in checks} == {
        f"Fetch: the error is {error} instead of NONE": severity,
        "DeleteRecords: the broker closed the connection": "client fails",
    }


@pytest.mark.parametrize(
    ("statement", "operands", "text", "severity"),
    [
        (
            "assert (row.error_code, row.base_offset) == (ErrorCode.MESSAGE_TOO_LARGE, -1)",
            ("==", (10, 0), (ErrorCode.MESSAGE_TOO_LARGE, -1)),
            "base_offset is 0 instead of -1",
            "cosmetic",
        ),
        (
            "assert send().error_code == ErrorCode.INVALID_PRODUCER_EPOCH",
            ("==", 0, ErrorCode.INVALID_PRODUCER_EPOCH),
            "the error is NONE instead of INVALID_PRODUCER_EPOCH",
            "client fails",
        ),
        (
            "assert code in (ErrorCode.INVALID_CONFIG,)",
            ("in", 42, (ErrorCode.INVALID_CONFIG,)),
            "the error is INVALID_REQUEST but must be in INVALID_CONFIG",
            "cosmetic",
        ),
        (
            "assert committed_values(kafka, topic) == [b'a']",
            ("==", [], [b"a"]),
            "the list of committed record values is [] instead of [b'a']",
            "client fails",
        ),
        (
            "assert row.aborted_transactions is None",
            ("is", [], None),
            "aborted_transactions is [] instead of None",
            "cosmetic",
        ),
        (
            "assert len(batches_in(row.records)) == 1",
            ("==", 4, 1),
            "the number of batches is 4 instead of 1",
            "client fails",
        ),
        ("assert row.error_message", ("==", 1, 2), "error_message is missing", "cosmetic"),
    ],
)
def test_title_names_what_was_wrong(statement: str, operands: Any, text: str, severity: str) -> None:
    assert diagnose(AssertionError(), statement, operands) == (text, severity)


DECLARING_CASES = '''
from pykbroker_conformance.frame import case
from pykbroker_conformance.frame.transactions import committed_values
from wire.errors import ErrorCode
from wire.messages.produce import ProduceRequest

guarding = case(ProduceRequest, versions="latest", feature="produce", why="KIP-98", guards_data=True)

@guarding
def test_fencing(kafka):
    """A fenced write is rejected."""
    assert kafka.produce(kafka.topic(), b"a").error_code == ErrorCode.INVALID_PRODUCER_EPOCH

@guarding
def test_commit(kafka):
    """A committed record is read."""
    assert committed_values(kafka, kafka.topic()) == [b"a"]

@guarding
def test_detail(kafka):
    """A rejection leaves a field unset."""
    row = kafka.fetch(kafka.topic(), 5)
    assert row.partition_index == -1

def wait_leader(kafka):
    assert kafka.fetch(kafka.topic()).high_watermark == 7

@guarding
def test_preparation(kafka):
    """A case waits for a state before it tests something."""
    wait_leader(kafka)

@guarding
def test_null(kafka):
    """A case expects a list where the protocol allows null."""
    assert list(kafka.fetch(kafka.topic()).aborted_transactions) == []
'''


def test_accepted_fenced_write_and_missing_record_are_data_loss(tmp_path: Path) -> None:
    file = tmp_path / "test_declared.py"
    file.write_text(DECLARING_CASES)
    command = [sys.executable, "-m", "pytest", "-p", "pykbroker_conformance.conftest", str(file)]
    subprocess.run([*command, "--report-json=report.json"], cwd=tmp_path)
    checks = json.loads((tmp_path / "report.json").read_text())["checks"]
    assert {each["title"]: each["severity"] for each in checks} == {
        "Produce: the error is NONE instead of INVALID_PRODUCER_EPOCH": "data loss",
        "Fetch: the list of committed record values is [] instead of [b'a']": "data loss",
        "Fetch: partition_index is 0 instead of -1": "cosmetic",
        "Fetch: high_watermark is 0 instead of 7": "client fails",
        "Fetch: the response has null where a value is expected": "client fails",
    }


def test_failed_restart_is_not_blamed_on_a_response() -> None:
    assert (
        diagnose(StartFailed("exited with code 1"), "outages.restore()", None).text
        == "the broker did not start"
    )


def test_python_error_is_explained() -> None:
    error = ValueError("not enough values to unpack (expected 1, got 0)")
    assert diagnose(error, "(row,) = response.topics", None).text == "the number of topics is 0 instead of 1"


def test_timeout_names_the_condition_and_its_values() -> None:
    state = "Empty"
    with pytest.raises(NeverTrue, match=r"`state.lower\(\)` is 'empty' instead of 'stable'"):
        eventually(lambda: state.lower() == "stable", timeout_s=-1)
    with pytest.raises(NeverTrue, match=r"`state.isdigit\(\)` was still false"):
        eventually(lambda: state.isdigit(), timeout_s=-1)


def test_check_id_may_contain_a_number_sign() -> None:
    assert known_failures.split_line("a.py::test_x[a#b-v1]  # see #7 [x]") == (
        "a.py::test_x[a#b-v1]",
        " see #7 [x]",
    )
