"""Commands retry while a new leader or coordinator is not ready yet."""

from __future__ import annotations

import pytest

from pykbroker.client import record_sender
from pykbroker.testing import Broker
from tests.support.cli.fixtures import Run


@pytest.mark.parametrize(
    ("api", "error", "words"),
    [
        ("FindCoordinator", "COORDINATOR_NOT_AVAILABLE", "group describe readers"),
        ("DescribeGroups", "COORDINATOR_LOAD_IN_PROGRESS", "group describe readers"),
        ("DescribeGroups", "NOT_COORDINATOR", "lag readers"),
        ("OffsetFetch", "COORDINATOR_LOAD_IN_PROGRESS", "group describe readers"),
        ("DeleteGroups", "COORDINATOR_LOAD_IN_PROGRESS", "group delete readers --yes"),
        ("Produce", "NOT_LEADER_OR_FOLLOWER", "produce orders x"),
        ("Fetch", "NOT_LEADER_OR_FOLLOWER", "consume orders --max-messages 1"),
        ("ListOffsets", "NOT_LEADER_OR_FOLLOWER", "group reset readers --topic orders --to 1 --execute"),
        ("ListOffsets", "OFFSET_NOT_AVAILABLE", "lag readers"),
        ("ListPartitionReassignments", "NOT_CONTROLLER", "reassign list"),
        ("CreateTopics", "NOT_CONTROLLER", "topic create invoices"),
        ("AlterClientQuotas", "NOT_CONTROLLER", "config set user alice producer_byte_rate=1000"),
    ],
)
def test_command_retries_a_retriable_error(
    api: str, error: str, words: str, run: Run, broker: Broker
) -> None:
    broker.produce("orders", b"a book")
    run("group", "reset", "readers", "--topic", "orders", "--to", "earliest", "--execute")
    fault = broker.faults.on(api=api, times=1).fail(error)
    done = run(*words.split())
    assert done.code == 0, done.err
    assert fault.hits == 1


def test_produce_retries_a_storage_error_and_reports_the_wait(
    run: Run, broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Another broker may take over, or the disk may get free space again."""
    monkeypatch.setattr(record_sender, "STALL_NOTICE_MS", -1)
    broker.produce("orders", b"a book")
    fault = broker.faults.on(api="Produce", times=20).fail("KAFKA_STORAGE_ERROR")
    done = run("produce", "orders", "x")
    assert (done.code, fault.hits) == (0, 20), done.err
    assert done.err.count("has accepted no record") == 1
