"""Commands retry while a new leader or coordinator is not ready yet."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.client import record_sender
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.settings import ClientSettings
from pykbroker.tools.client.topic_lookup import LATEST, list_offsets
from tests.support.cli.fixtures import Run
from wire.errors import ErrorCode
from wire.messages.metadata import MetadataResponsePartition, MetadataResponseTopic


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


def test_list_offsets_repeats_only_the_moved_partition_at_its_new_leader() -> None:
    def orders(*leaders: int) -> MetadataResponseTopic:
        rows = [
            MetadataResponsePartition(partition_index=index, leader_id=each)
            for index, each in enumerate(leaders)
        ]
        return MetadataResponseTopic(name="orders", partitions=rows)

    def send(request: Any, node: int) -> Any:
        (partition,) = request.topics[0].partitions
        nodes.append(node)
        code = ErrorCode.NOT_LEADER_OR_FOLLOWER if node == 2 else ErrorCode.NONE
        row = SimpleNamespace(partition_index=partition.partition_index, error_code=code, offset=10 * node)
        return SimpleNamespace(topics=[SimpleNamespace(name="orders", partitions=[row])])

    nodes: list[int] = []
    cluster: Any = Cluster("unused:9092", ClientSettings({}))
    cluster.send_once = send
    cluster.metadata = lambda _: SimpleNamespace(topics=[orders(1, 3)])
    assert list_offsets(cluster, [orders(1, 2)], LATEST) == {("orders", 0): 10, ("orders", 1): 30}
    assert nodes == [1, 2, 3]


def test_produce_retries_a_storage_error_and_reports_the_wait(
    run: Run, broker: Broker, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Another broker may take over, or the disk may get free space again."""
    monkeypatch.setattr(record_sender, "STALL_NOTICE_MS", -1)
    broker.produce("orders", b"a book")
    fault = broker.faults.on(api="Produce", times=20).fail("KAFKA_STORAGE_ERROR")
    (tmp_path / "client.properties").write_text("retry.backoff.ms=10\nretry.backoff.max.ms=50\n")
    done = run("produce", "orders", "x", "--command-config", str(tmp_path / "client.properties"))
    assert (done.code, fault.hits) == (0, 20), done.err
    assert done.err.count("has accepted no record") == 1
