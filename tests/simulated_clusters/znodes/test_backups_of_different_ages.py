"""The newest backup wins when a cluster is restored, and an outdated node destroys nothing that was committed."""

from __future__ import annotations

from itertools import permutations

import pytest
import trio

from pykbroker.core.security.acls import ANY
from pykbroker.core.security.operations import ResourceType
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.world.acls import AUTHORIZER, create_acls, decisions, topic_acl
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster
from tests.support.world.voters import VotingCluster, on_voting_cluster
from wire.messages.alter_user_scram_credentials import ScramCredentialDeletion, ScramCredentialUpsertion
from wire.messages.create_topics import CreatableReplicaAssignment, CreatableTopic
from wire.messages.delete_acls import DeleteAclsFilter
from wire.messages.incremental_alter_configs import AlterableConfig, AlterConfigsResource
from zk import snapshot

IDS = (0, 1, 2)
COPY_LAG_S = 5  # Each broker has written its copy of the metadata by then.
Backups = dict[int, dict[str, bytes]]


async def add_user(cluster: Cluster, name: str) -> None:
    user = ScramCredentialUpsertion(
        name=name, mechanism=1, iterations=4096, salt=b"salt", salted_password=bytes(32)
    )
    response = await cluster.request_controller("AlterUserScramCredentials", upsertions=[user])
    assert [each.error_code for each in response.results] == [0]


async def remove_user(cluster: Cluster, name: str) -> None:
    response = await cluster.request_controller(
        "AlterUserScramCredentials", deletions=[ScramCredentialDeletion(name=name, mechanism=1)]
    )
    assert [each.error_code for each in response.results] == [0]


async def revoke(cluster: Cluster, topic: str) -> None:
    requested = DeleteAclsFilter(
        resource_type_filter=ResourceType.TOPIC,
        resource_name_filter=topic,
        pattern_type_filter=ANY,
        principal_filter=None,
        host_filter=None,
        operation=ANY,
        permission_type=ANY,
    )
    response = await cluster.request_controller("DeleteAcls", filters=[requested])
    assert len(response.filter_results[0].matching_acls) == 1


async def set_retention(cluster: Cluster, topic: str, value: str) -> None:
    change = AlterableConfig(name="retention.bytes", config_operation=0, value=value)
    resource = AlterConfigsResource(resource_type=2, resource_name=topic, configs=[change])
    response = await cluster.request_controller("IncrementalAlterConfigs", resources=[resource])
    assert [each.error_code for each in response.responses] == [0]


async def take_backups(cluster: Cluster) -> Backups:
    """Back up the brokers 0, 1 and 2 in this order, with changes in between, and stop them."""
    backups: Backups = {}

    async def back_up(broker: int) -> None:
        await trio.sleep(COPY_LAG_S)
        backups[broker] = cluster.host(broker).disk.contents()

    for name in "kept", "deleted", "recreated", "on-first":
        await cluster.create_topic(name, settings={"retention.bytes": "1000000"})
        await cluster.produce(name, b"old")
    await cluster.reassign("on-first", 0)
    await create_acls(cluster, 0, topic_acl("kept"), topic_acl("revoked"))
    for name in "kept", "removed":
        await add_user(cluster, name)
    await back_up(0)
    await cluster.delete_topic("deleted")
    await revoke(cluster, "revoked")
    await create_acls(cluster, 0, topic_acl("temporary"))
    await set_retention(cluster, "kept", "2000000")
    await back_up(1)
    await remove_user(cluster, "removed")
    await add_user(cluster, "added")
    await revoke(cluster, "temporary")
    await cluster.delete_topic("recreated")
    await cluster.create_topic("recreated")
    await cluster.produce("recreated", b"new")
    for name in "kept", "on-first":
        await set_retention(cluster, name, "3000000")
    await back_up(2)
    cluster.kill_all()
    return backups


async def check_newest_state(cluster: Cluster) -> None:
    await cluster.wait_until_in_sync("kept", "recreated")
    await trio.sleep(30)  # A controller would recreate a topic's znodes in this time.
    for broker in cluster.brokers.values():
        image = broker.metadata.image
        assert {name: topic.config for name, topic in image.topics.items()} == {
            "kept": {"retention.bytes": "3000000"},
            "on-first": {"retention.bytes": "3000000"},
            "recreated": {},
        }
        assert [name for name in ("kept", "removed", "added") if image.config(f"users/{name}")] == [
            "kept",
            "added",
        ]
    assert [decisions(cluster, name) for name in ("kept", "revoked", "temporary")] == [
        {True},
        {False},
        {False},
    ]
    assert await cluster.consume("kept") == await cluster.consume("on-first") == [b"old"]
    assert await cluster.consume("recreated") == [b"new"]


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("order", [*permutations(IDS), None], ids=str)
@on_cluster(AUTHORIZER | UNLIMITED_RETENTION)
async def test_newest_copy_wins_in_any_order(cluster: Cluster, order: tuple[int, ...] | None) -> None:
    for broker, files in (await take_backups(cluster)).items():
        cluster.host(broker).kill(MemoryDisk.from_contents(files))
    cluster.kill_store(MemoryDisk())
    await cluster.start_store()
    for together in [IDS] if order is None else zip(order):
        await cluster.start(*together)
        await trio.sleep(COPY_LAG_S)
    await check_newest_state(cluster)


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0)], ids=str)
@on_cluster(AUTHORIZER | UNLIMITED_RETENTION)
async def test_changes_during_the_recovery_outlast_later_reports(
    cluster: Cluster, order: tuple[int, ...]
) -> None:
    await take_backups(cluster)
    first, *others = order
    cluster.kill_store(MemoryDisk())
    await cluster.start_store()
    await cluster.start(first)
    await revoke(cluster, "kept")
    await remove_user(cluster, "kept")
    await create_acls(cluster, first, topic_acl("granted"))
    await add_user(cluster, "later")
    await cluster.start(*others)
    await trio.sleep(COPY_LAG_S)
    assert (decisions(cluster, "kept"), decisions(cluster, "granted")) == ({False}, {True})
    for broker in cluster.brokers.values():
        assert [name for name in ("kept", "later") if broker.metadata.image.config(f"users/{name}")] == [
            "later"
        ]


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("with_metadata", [(), (0,), (0, 1), IDS], ids=str)
@on_voting_cluster(AUTHORIZER)
async def test_newest_backup_of_the_voters_wins(nodes: VotingCluster, with_metadata: tuple[int, ...]) -> None:
    for node, files in (await take_backups(nodes)).items():
        kept = {
            path: data
            for path, data in files.items()
            if node in with_metadata or not path.startswith("/data/zk")
        }
        nodes.host(node).kill(MemoryDisk.from_contents(kept))
    await nodes.start(*IDS)
    await check_newest_state(nodes)


async def outdate_two_nodes(nodes: VotingCluster, backup: MemoryDisk) -> None:
    """Commit a record and a znode that only node 2 keeps, and restore node 0 from `backup`."""
    await nodes.stop(1)
    await nodes.produce("t", b"acknowledged")
    await nodes.brokers[2].store.create("/acknowledged")
    await trio.sleep(2)
    nodes.kill(2)
    nodes.kill(0, disk=backup)


@on_voting_cluster()
async def test_restored_node_waits_for_the_node_that_has_everything(nodes: VotingCluster) -> None:
    await nodes.create_topic("t")
    await nodes.produce("t", b"first")
    await outdate_two_nodes(nodes, MemoryDisk.from_contents(nodes.host(0).disk.contents()))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(nodes.start, 0, 1)
        await trio.sleep(60)
        assert nodes.quorum_leader is None
        await nodes.start(2)
    await nodes.wait_until_in_sync("t")
    assert await nodes.consume("t") == [b"first", b"acknowledged"]
    assert await nodes.brokers[0].store.exists("/acknowledged")


@on_voting_cluster()
async def test_committed_data_that_a_rolled_back_quorum_lacks_is_quarantined(
    nodes: VotingCluster, caplog: pytest.LogCaptureFixture
) -> None:
    """A node cannot distinguish a restored file system snapshot from its original disk."""
    await nodes.create_topic("t")
    await nodes.produce("t", b"first")
    await trio.sleep(COPY_LAG_S)
    await outdate_two_nodes(nodes, nodes.host(0).disk.after_kill())
    await nodes.start(0, 1)
    await nodes.produce("t", b"instead")
    await nodes.produce("t", b"and more")
    await nodes.start(2)
    await nodes.wait_until_in_sync("t")
    await nodes.stop_all()
    files = nodes.host(2).disk.contents()
    errors = [each.message for each in caplog.records if each.levelname == "ERROR"]
    (metadata,) = (path for path in files if "/cut.snapshot." in path)
    assert "/acknowledged" in snapshot.decode(0, files[metadata]).nodes
    assert any(each.startswith("Discarding committed metadata") and metadata in each for each in errors)
    (records,) = (path for path in files if path.endswith(".cut"))
    assert b"acknowledged" in files[records]
    assert any(each.startswith("Truncated t-0 from offset 2 to 1") for each in errors)


@on_cluster(AUTHORIZER)
async def test_newest_copy_does_not_delete_a_topic_that_its_broker_had_not_loaded(cluster: Cluster) -> None:
    controller = cluster.controller
    lagging = cluster.others(controller)[0]
    cluster.block_link(controller, lagging)
    requested = CreatableTopic(
        name="t",
        num_partitions=-1,
        replication_factor=-1,
        assignments=[CreatableReplicaAssignment(partition_index=0, broker_ids=[controller])],
    )
    await cluster.request_controller("CreateTopics", topics=[requested], timeout_ms=0)
    await trio.sleep(COPY_LAG_S)
    await cluster.produce("t", b"a")
    cluster.kill(controller)
    await create_acls(cluster, lagging, topic_acl("t"))
    await cluster.brokers[lagging].metadata_recovery.update_local_copy()
    assert "t" not in cluster.brokers[lagging].metadata.image.topics
    cluster.kill_all()
    cluster.heal()
    cluster.kill_store(MemoryDisk())
    await cluster.start_store()
    await cluster.start(lagging)
    await cluster.start(controller)
    assert await cluster.consume("t") == [b"a"]


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0)], ids=str)
@pytest.mark.parametrize("has_metadata", [True, False])
@on_voting_cluster()
async def test_records_of_the_last_backup_survive_a_restore_of_all_nodes(
    nodes: VotingCluster, has_metadata: bool, order: tuple[int, ...]
) -> None:
    """Each node is stopped for its backup in turn, as the manual describes."""
    topics, backups, values = ("a", "b", "c"), {}, []
    for topic in topics:
        await nodes.create_topic(topic, settings={"min.insync.replicas": "2"} if has_metadata else {})
    for node in order:
        values.append(b"before the backup of %d" % node)
        for topic in topics:
            await nodes.produce(topic, values[-1])
        await nodes.stop(node)
        backups[node] = nodes.host(node).disk.contents()
        await nodes.start(node)
        await nodes.wait_until_in_sync(*topics)
    await nodes.stop_all()
    for node, files in backups.items():
        kept = {path: data for path, data in files.items() if has_metadata or not path.startswith("/data/zk")}
        nodes.host(node).kill(MemoryDisk.from_contents(kept))
    await nodes.start(*IDS)
    await nodes.wait_until_in_sync(*topics)
    assert [await nodes.consume(topic) for topic in topics] == [values] * len(topics)
