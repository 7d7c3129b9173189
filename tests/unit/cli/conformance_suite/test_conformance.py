"""`pykbroker conformance`: case selection, unreachable brokers, reports and complete runs."""

from __future__ import annotations

import socket
import threading
from pathlib import Path

import pytest

from pykbroker.cli.common.progress import Progress
from pykbroker.cli.conformance_suite.suite_plan import STDOUT, SuitePlan, report_files
from pykbroker.cli.conformance_suite.suite_run import pytest_arguments, select_cases, suite_folder
from pykbroker.tools.client.errors import CommandError
from tests.support.cli.fixtures import Run

SUITE = suite_folder()
CASE = "groups/test_offset_commit.py::test_any_offset"


@pytest.mark.parametrize(
    ("plan", "expected"),
    [
        (SuitePlan(address=""), ["cases"]),
        (SuitePlan(address="", clients="python"), ["cases", "clients"]),
        (SuitePlan(address="", only="groups,hostile"), ["cases/behaviour/groups", "cases/hostile"]),
        (SuitePlan(address="", cases=[f"{CASE}[v9]"]), [f"cases/behaviour/{CASE}[v9]"]),
        (SuitePlan(address="", cases=[f"compat-tests/cases/behaviour/{CASE}"]), [f"cases/behaviour/{CASE}"]),
        (SuitePlan(address="", cases=["hostile/test_frames.py"]), ["cases/hostile/test_frames.py"]),
    ],
)
def test_options_select_the_cases(plan: SuitePlan, expected: list[str]) -> None:
    assert list(select_cases(plan, SUITE)) == expected


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_cases_are_read_from_a_list_file(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "cases").write_text(
        f"{CASE}\n# of last week\n\nhostile/test_frames.py  # all of them\n", encoding, newline="\r\n"
    )
    found = list(select_cases(SuitePlan(address="", list_file=str(tmp_path / "cases")), SUITE))
    assert found == [f"cases/behaviour/{CASE}", "cases/hostile/test_frames.py"]


@pytest.mark.parametrize(
    ("plan", "expected"),
    [
        (SuitePlan(address="", only="group"), "the areas are .*groups, "),
        (SuitePlan(address="", cases=["test_nothing.py::test_a"]), "no 'test_nothing.py::test_a'"),
        (SuitePlan(address="", cases=["::test_a"]), "no '::test_a'"),
    ],
)
def test_unknown_selection_is_rejected(plan: SuitePlan, expected: str) -> None:
    with pytest.raises(CommandError, match=expected):
        list(select_cases(plan, SUITE))


def test_few_cases_run_without_workers() -> None:
    assert "-n" not in pytest_arguments(SuitePlan(address=""), SUITE, [CASE])
    assert "-n" in pytest_arguments(SuitePlan(address=""), SUITE, ["cases"])
    assert "-n" in pytest_arguments(SuitePlan(address="", workers=2), SUITE, [CASE])


def test_refused_connection_is_reported_with_a_fix(run_plain: Run) -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))  # The port is reserved, but refuses connections.
        where = f"127.0.0.1:{unused.getsockname()[1]}"
        done = run_plain("conformance", where)
    fix = "start a broker with `pykbroker serve`, or give a broker's address: pykbroker conformance HOST:PORT"
    assert (done.code, done.err) == (69, f"pykbroker: {where}: connection refused; {fix}\n")


def test_output_option_selects_the_report_format(run_plain: Run) -> None:
    """A file's extension selects its format, and a bare format name prints the report."""
    found = report_files(None, None, ["a.html", "json"])
    assert found == {"html": str(Path("a.html").resolve()), "json": STDOUT}
    assert "--output': 'pdf'" in run_plain("conformance", "localhost:1", "--output", "pdf").err
    assert "only one" in run_plain("conformance", "localhost:1", "--output", "json", "--output", "junit").err


def test_missing_or_malformed_address_is_rejected(run_plain: Run) -> None:
    assert "or --start COMMAND" in run_plain("conformance").err
    assert "--start broker 'x: No closing quotation" in run_plain("conformance", "--start", "broker 'x").err
    done = run_plain("conformance", "localhost")
    assert (done.code, done.err) == (
        2,
        "pykbroker: localhost: not HOST:PORT; give for example 127.0.0.1:9092\n",
    )


def test_progress_is_printed_without_a_terminal_on_request(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The conformance run requests it for CI logs. Other commands print no progress there."""
    monkeypatch.setattr("pykbroker.cli.common.progress.UPDATE_INTERVAL_MS", 0)
    for in_logs, expected in ((True, "reading\n1 of 9\n"), (False, "")):
        with Progress(in_logs=in_logs) as progress:
            progress.begin("reading")
            for number in range(1, 10):
                progress.update(f"{number} of 9")
        assert capsys.readouterr().err == expected


def test_port_with_another_protocol_is_reported(run_plain: Run) -> None:
    def respond() -> None:
        client, _ = server.accept()
        with client:
            client.recv(1000)
            client.sendall(b"SSH-2.0-OpenSSH_9.2\r\n")

    with socket.create_server(("127.0.0.1", 0)) as server:
        responder = threading.Thread(target=respond)
        responder.start()
        done = run_plain("conformance", f"127.0.0.1:{server.getsockname()[1]}")
        responder.join()
    assert done.code == 69
    assert len(done.err.splitlines()) == 1
