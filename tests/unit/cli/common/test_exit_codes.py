"""Failing commands exit with the codes that the manual lists."""

import pytest

from tests.support.processes.doc_examples import DOCS

PAGE = (DOCS / "tools" / "environment.md").read_text(encoding="utf-8")


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "corrupt.jsonl").write_text('{"value": \n')


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("topic list --bootstrap-server {broker}", 0),
        ("topic describe missing --bootstrap-server {broker}", 1),
        ("topic --unknown", 2),
        ("replay corrupt.jsonl --bootstrap-server {broker}", 65),
        ("tap --read corrupt.jsonl", 65),
        ("replay missing --bootstrap-server {broker}", 66),
        ("tap --read missing", 66),
        ("verify-logs missing", 66),
        ("topic list --command-config missing --bootstrap-server {broker}", 66),
        ("tap --upstream {broker} --listen {broker}", 69),
        ("record missing/file --upstream {broker} --listen :0", 73),
        ("tap --upstream {broker} --listen a:b", 78),
    ],
)
def test_command_exits_with_the_code_in_the_table(run_plain, broker, line, code):
    result = run_plain(*line.format(broker=broker.bootstrap_servers).split())
    assert result.code == code, result.err
    assert f"\n| {code} |" in PAGE


@pytest.mark.parametrize(
    "line",
    [
        "import missing.jsonl --topic orders",
        "import corrupt.jsonl --topic orders",
        "export orders --to corrupt.jsonl/orders.jsonl",
    ],
)
def test_file_error_of_import_and_export_is_a_listed_exception(run, broker, line):
    broker.create_topic("orders")
    words = line.split()
    result = run(*words)
    assert (result.code, ".jsonl" in result.err) == (1, True), result.err
    assert f"`pykbroker {words[0]}`" in PAGE
