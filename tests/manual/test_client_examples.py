"""Run the programs and commands of the manual's pages on running a broker, groups and transactions."""

from __future__ import annotations

import sys

from pykbroker.cli.installation.manual import find_page
from tests.support.processes.doc_examples import blocks, check_output, commands_in
from tests.support.processes.process import PYKBROKER, ServerProcess


def pykbroker(broker: ServerProcess, *arguments: str) -> str:
    return check_output(broker.work_dir, *PYKBROKER, *arguments, "--bootstrap-server", broker.bootstrap)


def follow(broker: ServerProcess, page: str) -> list[str]:
    """Run a page's programs and then its commands. Return the lines that they print."""
    text = find_page(page).read_text()
    programs = [each.replace("127.0.0.1:9092", broker.bootstrap) for each in blocks(text, "python")]
    outputs = [check_output(broker.work_dir, sys.executable, "-c", program) for program in programs]
    outputs += [pykbroker(broker, *command) for command in commands_in(text)]
    return "".join(outputs).splitlines()


def test_client_reads_its_first_record(own_broker: ServerProcess) -> None:
    assert "b'hello'" in follow(own_broker.start(), "running.md")


def test_consumer_group_and_share_group_read_the_record(own_broker: ServerProcess) -> None:
    pykbroker(own_broker.start(), "produce", "orders", "a book")
    assert {"b'a book'", "a book"} <= set(follow(own_broker, "groups.md"))


def test_transaction_commits_the_record(own_broker: ServerProcess) -> None:
    pykbroker(own_broker.start(), "produce", "orders", "a book")
    follow(own_broker, "transactions.md")
    assert pykbroker(own_broker, "consume", "invoices", "--committed", "--max-messages", "1") == "a book\n"
