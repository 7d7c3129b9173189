"""A group's offsets for a deleted topic never apply to a new topic with the same name."""

from __future__ import annotations

import pytest
import trio

from pykbroker.api.groups import offset_commits
from pykbroker.core.groups.commands import OffsetToCommit
from tests.support.handlers.handler_client import versions_of
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import on_cluster
from tests.support.world.transactional import GROUP, ClusterClient, TransactionalProducer
from wire.messages.offset_commit import OffsetCommitRequestPartition, OffsetCommitRequestTopic
from wire.messages.offset_fetch import (
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopic,
    OffsetFetchRequestTopics,
)


async def group_away_from_controller(cluster: Cluster) -> tuple[str, int]:
    """Return a group whose coordinator is not the controller, and that coordinator."""
    for group in "abc":
        coordinator = await ClusterClient(cluster).coordinator(group, GROUP)
        if coordinator != cluster.controller:
            return group, coordinator
    raise AssertionError("the controller coordinates all groups")


async def commit(cluster: Cluster, group: str, offset: int, retention_ms: int = -1) -> None:
    client = ClusterClient(cluster)
    row = OffsetCommitRequestPartition(partition_index=0, committed_offset=offset)
    await client.request_with_retries(
        lambda: client.coordinator(group, GROUP),
        lambda response: response.topics[0].partitions[0].error_code,
        "OffsetCommit",
        4,
        group_id=group,
        generation_id_or_member_epoch=-1,
        retention_time_ms=retention_ms,
        topics=[OffsetCommitRequestTopic(name="t", partitions=[row])],
    )


async def fetched_offsets(cluster: Cluster, group: str) -> set[int]:
    """Return the offsets of t-0 that any broker reports in any version of OffsetFetch."""
    # This waits until the coordinator has loaded.
    await TransactionalProducer(cluster, "").group_offset(group, "t")
    offsets = set()
    for broker_id, broker in cluster.brokers.items():
        topic_id = broker.metadata.image.topics["t"].topic_id
        for version in versions_of("OffsetFetch", since=1):
            for names_topic in (True, False) if version > 1 else (True,):
                if version < 8:
                    topics = [OffsetFetchRequestTopic(name="t", partition_indexes=[0])]
                    response = await cluster.request(
                        broker_id,
                        "OffsetFetch",
                        version,
                        group_id=group,
                        topics=topics if names_topic else None,
                    )
                else:
                    rows = [OffsetFetchRequestTopics(name="t", topic_id=topic_id, partition_indexes=[0])]
                    groups = [OffsetFetchRequestGroup(group_id=group, topics=rows if names_topic else None)]
                    (response,) = (
                        await cluster.request(broker_id, "OffsetFetch", version, groups=groups)
                    ).groups
                assert not response.error_code
                offsets |= {row.committed_offset for topic in response.topics for row in topic.partitions}
    return offsets


async def recreate(cluster: Cluster) -> None:
    await cluster.delete_topic("t")
    await cluster.create_topic("t", replicas=1)


@pytest.mark.parametrize("retention_ms", [-1, 3_600_000])
@on_cluster({"offsets.topic.replication.factor": "1"})
async def test_old_offsets_are_dropped_if_the_coordinator_was_down(
    cluster: Cluster, retention_ms: int
) -> None:
    await cluster.create_topic("t", replicas=1)
    group, coordinator = await group_away_from_controller(cluster)
    await commit(cluster, group, 5, retention_ms)
    await cluster.stop(coordinator)
    await recreate(cluster)
    await cluster.start(coordinator)
    assert await fetched_offsets(cluster, group) == {-1}
    await commit(cluster, group, 2)
    assert await fetched_offsets(cluster, group) == {2}


@pytest.mark.parametrize("retention_ms", [-1, 3_600_000])
@on_cluster({"zookeeper.session.timeout.ms": "60000"})
async def test_old_offsets_are_dropped_if_the_coordinator_was_suspended(
    cluster: Cluster, retention_ms: int
) -> None:
    await cluster.create_topic("t", replicas=1)
    group, coordinator = await group_away_from_controller(cluster)
    await commit(cluster, group, 5, retention_ms)
    cluster.pause(coordinator)
    await cluster.create_topic("other", replicas=1)  # The next two changes queue up after this one.
    await recreate(cluster)
    cluster.resume(coordinator)
    await trio.sleep(3)
    assert await fetched_offsets(cluster, group) == {-1}


@on_cluster()
async def test_old_offsets_are_dropped_if_a_transaction_commits_them_later(cluster: Cluster) -> None:
    await cluster.create_topic("t", replicas=1)
    producer = TransactionalProducer(cluster, "copier")
    await producer.init_transactions()
    await producer.commit_offset("g", "t", 5)
    await recreate(cluster)
    await producer.end_transaction(committed=True)
    assert await fetched_offsets(cluster, "g") == {-1}


async def commit_without_topic_id(cluster: Cluster) -> tuple[str, int]:
    """Commit offset 5 as earlier releases did. Stop the coordinator, and return the group and that broker."""
    await cluster.create_topic("t", replicas=1)
    group, coordinator = await group_away_from_controller(cluster)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(offset_commits, "OffsetToCommit", lambda *fields: OffsetToCommit(*fields[:-1]))
        await commit(cluster, group, 5)
    await cluster.stop(coordinator)
    return group, coordinator


@on_cluster({"offsets.topic.replication.factor": "1"})
async def test_offsets_from_before_an_upgrade_last_as_long_as_their_topic(cluster: Cluster) -> None:
    group, coordinator = await commit_without_topic_id(cluster)
    await cluster.start(coordinator)
    assert await fetched_offsets(cluster, group) == {5}
    await cluster.stop(coordinator)
    await recreate(cluster)
    await cluster.start(coordinator)
    assert await fetched_offsets(cluster, group) == {-1}


@on_cluster({"offsets.topic.replication.factor": "1"})
async def test_old_offsets_are_dropped_if_the_topic_was_deleted_during_the_upgrade(cluster: Cluster) -> None:
    group, coordinator = await commit_without_topic_id(cluster)
    await cluster.delete_topic("t")
    await cluster.start(coordinator)
    await trio.sleep(1)
    await cluster.create_topic("t", replicas=1)
    assert await fetched_offsets(cluster, group) == {-1}


@on_cluster()
async def test_old_offsets_in_znodes_are_ignored(cluster: Cluster) -> None:
    async def fetch() -> int:
        topics = [OffsetFetchRequestTopic(name="t", partition_indexes=[0])]
        response = await cluster.request_controller("OffsetFetch", 0, group_id="g", topics=topics)
        return response.topics[0].partitions[0].committed_offset

    await cluster.create_topic("t", replicas=1)
    for offset in 5, 2:
        topic = OffsetCommitRequestTopic(
            name="t", partitions=[OffsetCommitRequestPartition(committed_offset=offset)]
        )
        await cluster.request_controller("OffsetCommit", 0, group_id="g", topics=[topic])
        assert await fetch() == offset
        await recreate(cluster)
        assert await fetch() == -1
