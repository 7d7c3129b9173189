"""`pykbroker reassign move` and `kafka-reassign-partitions`."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pykbroker.cli.kafka_scripts.kafka_reassign_partitions import current_assignment_json
from pykbroker.cli.kafka_scripts.log_dir_moves import Replica, ReplicaLocation, format_move_status
from pykbroker.cli.kafka_scripts.reassignment_throttles import plan_moves
from pykbroker.testing import Broker, Cluster
from pykbroker.tools.client.cluster import Cluster as ClusterClient
from pykbroker.tools.client.reassignment_requests import PartitionReassignment, list_reassignments
from tests.support.cli.fixtures import Run
from tests.support.waiting import eventually
from wire.errors import ErrorCode
from wire.messages.list_partition_reassignments import ListPartitionReassignmentsResponse


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(2) as running:
        yield running


def test_move_reassigns_a_topic(run_plain: Run, cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    where = ("--bootstrap-server", cluster.bootstrap_servers)
    run_plain("topic", "create", "orders", "--partitions", "2", "--replicas", "1", *where)
    move = ("reassign", "move", "orders", "--replicas", "2", "--output", "json", *where)
    planned = run_plain(*move)
    assert len(planned.json) == 2
    assert planned.err == "Nothing was changed. Add --execute to start the reassignment.\n"
    assert run_plain(*move, "--execute", "--wait").err == "The reassignment is complete.\n"
    assert not run_plain("reassign", "list", "--output", "json", *where).json
    (described,) = run_plain("topic", "describe", "orders", "--output", "json", *where).json
    assert [len(each["replicas"]) for each in described["partitions"]] == [2, 2]
    assert run_plain(*move).err == "No partition needs to be reassigned.\n"
    with monkeypatch.context() as patch:
        unfinished = {("orders", number): PartitionReassignment([0, 1], [1], [0]) for number in (0, 1)}
        patch.setattr("pykbroker.tools.client.reassignment_requests.list_reassignments", lambda _: unfinished)
        again = run_plain("reassign", "move", "orders", "--output", "json", *where).json
        assert {len(each["new"]) for each in again} == {1}, (
            "a reassignment in progress must not inflate the replica count"
        )
    assert (
        "no partition of orders is being reassigned" in run_plain("reassign", "cancel", "orders", *where).err
    )
    bad_commands = {
        "--brokers 7": "broker 7 is not available; the live brokers are ",
        "--brokers x": "--brokers x: give broker IDs",
        "--replicas 3": "replication factor 3 exceeds the number of brokers, 2",
    }
    for words, output in bad_commands.items():
        assert output in run_plain("reassign", "move", "orders", *words.split(), *where).err


def test_request_is_resent_after_not_controller(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """pykbroker forwards such a request to the controller, but other brokers reject it."""
    with ClusterClient.bootstrap(cluster.bootstrap_servers, None) as client:
        node_ids, found = client.nodes(), client.controller
        other = next(node for node in node_ids if node != found)
        original_send = client.send_once

        def reject_on_other_node(request: Any, node: int | None = None, *options: Any) -> Any:
            if node == other:
                return ListPartitionReassignmentsResponse(error_code=ErrorCode.NOT_CONTROLLER)
            return original_send(request, node, *options)

        monkeypatch.setattr(client, "send_once", reject_on_other_node)
        client.controller = other
        assert list_reassignments(client) == {}
        assert client.controller == found


def test_offline_broker_does_not_block_a_plan(cluster: Cluster) -> None:
    """The plan may exist in order to move that broker's partitions."""
    with ClusterClient.bootstrap(cluster.bootstrap_servers, None) as client:
        (row,) = json.loads(current_assignment_json({("orders", 0): [77]}, client))["partitions"]
    assert row == {"topic": "orders", "partition": 0, "replicas": [77], "log_dirs": ["any"]}


def test_kafka_reassign_partitions_executes_a_plan(run_plain: Run, cluster: Cluster, tmp_path: Path) -> None:
    where = ("--bootstrap-server", cluster.bootstrap_servers)
    script = ("kafka-reassign-partitions", *where, "--reassignment-json-file", str(tmp_path / "plan.json"))
    run_plain("topic", "create", "moving", "--replicas", "1", *where)
    (described,) = run_plain("topic", "describe", "moving", "--output", "json", *where).json
    (old,) = described["partitions"][0]["replicas"]
    new = next(
        each
        for each in (0, 1, 2)
        if each != old and f"broker {each} is" not in config_of(run_plain, each, where)
    )
    plan = {"version": 1, "partitions": [{"topic": "moving", "partition": 0, "replicas": [new]}]}
    (tmp_path / "plan.json").write_text(json.dumps(plan))
    is_elsewhere = (
        f"There is no active reassignment of partition moving-0, but replica set is {old} rather than {new}."
    )
    assert is_elsewhere in run_plain(*script, "--verify").out
    assert "Successfully started partition reassignment for moving-0" in run_plain(*script, "--execute").out
    eventually(lambda: "is still in progress" not in run_plain(*script, "--verify").out)
    assert "Reassignment of partition moving-0 is completed." in run_plain(*script, "--verify").out
    (tmp_path / "plan.json").write_text("[]")
    assert (
        'expected something like {"version": 1, "partitions": [{"topic": "orders",'
        in run_plain(*script, "--verify").err
    )


def test_new_target_may_keep_a_replica_whose_broker_is_down(run_plain, tmp_path):
    with Cluster(4) as cluster:
        where = ("--bootstrap-server", cluster.bootstrap_servers)

        def execute(*replicas):
            plan = {"version": 1, "partitions": [{"topic": "t", "partition": 0, "replicas": replicas}]}
            (tmp_path / "plan.json").write_text(json.dumps(plan))
            options = ("--execute", "--additional", "--reassignment-json-file", str(tmp_path / "plan.json"))
            return run_plain("kafka-reassign-partitions", *options, *where)

        # The move cannot complete, because its source is down.
        assert (
            run_plain("kafka-topics", "--create", "--topic", "t", "--replica-assignment", "2", *where).code
            == 0
        )
        cluster.kill(2)
        eventually(lambda: cluster.leader_id("t") is None)
        assert execute(3).code == 0
        cluster.kill(3)
        eventually(lambda: "the brokers are 0, 1\n" in execute(7).err)

        assert execute(3, 1).code == 0
        with ClusterClient.bootstrap(cluster.bootstrap_servers, None) as client:
            assert sorted(list_reassignments(client)["t", 0].adding) == [1, 3]


def test_kafka_reassign_partitions_generates_a_plan(run_plain: Run, cluster: Cluster, tmp_path: Path) -> None:
    where = ("--bootstrap-server", cluster.bootstrap_servers)
    run_plain("topic", "create", "planned", "--partitions", "2", "--replicas", "1", *where)
    (tmp_path / "topics.json").write_text(json.dumps({"version": 1, "topics": [{"topic": "planned"}]}))
    options = (
        "--generate",
        "--topics-to-move-json-file",
        str(tmp_path / "topics.json"),
        "--broker-list",
        "1",
    )
    proposal = json.loads(run_plain("kafka-reassign-partitions", *options, *where).out.splitlines()[-1])
    assert [each["replicas"] for each in proposal["partitions"]] == [[1], [1]]


def test_throttle_covers_the_sources_and_targets_of_moves() -> None:
    """Partition 0 is already moving from broker 1 to 3, and must now go to 4. Partition 1 gains a replica."""
    plan = {("orders", 0): [2, 4], ("orders", 1): [1, 2]}
    now = {
        ("orders", 0): PartitionReassignment([1, 2, 3], [3], [1]),
        ("other", 0): PartitionReassignment([5, 6], [6], [5]),
    }
    assert plan_moves(plan, {("orders", 0): [1, 2, 3], ("orders", 1): [1]}, now) == {
        ("orders", 0): ({1, 2}, {4}),
        ("orders", 1): ({1}, {2}),
        ("other", 0): ({5}, {6}),
    }


def test_log_directory_of_a_replica_is_described_and_verified(
    run: Run, broker: Broker, tmp_path: Path
) -> None:
    broker.produce("orders", "a book")
    log_dirs = json.loads(run("kafka-log-dirs", "--describe").out.splitlines()[2])
    path = log_dirs["brokers"][0]["logDirs"][0]["logDir"]
    plan = {"topic": "orders", "partition": 0, "replicas": [0], "log_dirs": [path]}
    (tmp_path / "plan.json").write_text(json.dumps({"version": 1, "partitions": [plan]}))
    script = ("kafka-reassign-partitions", "--reassignment-json-file", str(tmp_path / "plan.json"))
    done = run(*script, "--execute", "--replica-alter-log-dirs-throttle", "1000000").out
    assert f"Successfully started moving log directory to {path} for replica orders-0 with broker 0" in done
    output = run(*script, "--verify").out
    assert "Reassignment of replica orders-0-0 completed successfully." in output
    assert "Clearing broker-level throttles on broker 0" in output
    replica = Replica("orders", 0, 1)
    assert (
        format_move_status(replica, "/b", ReplicaLocation("/a", "/b"))
        == "Reassignment of replica orders-0-1 is still in progress."
    )
    assert "is being moved to log dir /c instead of /b." in format_move_status(
        replica, "/b", ReplicaLocation("/a", "/c")
    )
    assert "is not being moved from log dir /a to /b." in format_move_status(
        replica, "/b", ReplicaLocation("/a")
    )
    assert "is not found in any live log dir" in format_move_status(replica, "/b", ReplicaLocation())


def config_of(run_plain: Run, node: int, where: tuple[str, str]) -> str:
    """Return the stderr of `config describe broker`, which reports a missing broker."""
    return run_plain("config", "describe", "broker", str(node), *where).err
