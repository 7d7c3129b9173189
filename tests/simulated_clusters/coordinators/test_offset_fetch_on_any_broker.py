"""Every broker serves OffsetFetch, because a librdkafka consumer hangs forever after NOT_COORDINATOR."""

from __future__ import annotations

from typing import Any

import pytest
import trio

from pykbroker.api.groups.offset_fetches import FORWARD_TIMEOUT_S
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import on_cluster
from tests.support.world.transactional import GROUP, ClusterClient
from wire.errors import ErrorCode
from wire.messages.offset_commit import OffsetCommitRequestPartition, OffsetCommitRequestTopic
from wire.messages.offset_fetch import (
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopic,
    OffsetFetchRequestTopics,
)

COMMITTED = {("t", 1): 7, ("u", 0): 8}


async def commit(cluster: Cluster, coordinator: int) -> None:
    topics = [
        OffsetCommitRequestTopic(
            name=name,
            partitions=[
                OffsetCommitRequestPartition(
                    partition_index=index, committed_offset=offset, committed_metadata="m"
                )
            ],
        )
        for (name, index), offset in COMMITTED.items()
    ]
    response = await cluster.request(
        coordinator, "OffsetCommit", 8, group_id="g", generation_id_or_member_epoch=-1, topics=topics
    )
    assert [row.error_code for topic in response.topics for row in topic.partitions] == [0, 0]


async def fetch(
    cluster: Cluster, broker_id: int, version: int, everything: bool
) -> dict[tuple[str, int], int]:
    """Fetch either all committed offsets, or those of partitions 1 and 0 of both topics."""
    names = cluster.brokers[broker_id].metadata.image.topic_names
    ids = {name: topic_id for topic_id, name in names.items()}
    if version < 8:
        old = [OffsetFetchRequestTopic(name=name, partition_indexes=[1, 0]) for name in "tu"]
        response = await cluster.request(
            broker_id, "OffsetFetch", version, group_id="g", topics=None if everything else old
        )
    else:
        new = [
            OffsetFetchRequestTopics(name=name, topic_id=ids[name], partition_indexes=[1, 0]) for name in "tu"
        ]
        group = OffsetFetchRequestGroup(group_id="g", topics=None if everything else new)
        (response,) = (await cluster.request(broker_id, "OffsetFetch", version, groups=[group])).groups
    assert ErrorCode(response.error_code) is ErrorCode.NONE

    def name_of(topic: Any) -> str:
        return names[topic.topic_id] if version >= 10 else str(topic.name)

    return {
        (name_of(topic), row.partition_index): row.committed_offset
        for topic in response.topics
        for row in topic.partitions
    }


@pytest.mark.parametrize("version", [5, 8, 10])
@on_cluster()
async def test_every_broker_returns_the_committed_offsets(cluster: Cluster, version: int) -> None:
    await cluster.create_topic("t", partitions=2)
    await cluster.create_topic("u", partitions=2)
    await commit(cluster, await ClusterClient(cluster).coordinator("g", GROUP))
    # Each broker returns all offsets, or the requested ones in request order.
    for broker_id in cluster.brokers:
        assert await fetch(cluster, broker_id, version, everything=True) == COMMITTED
        found = await fetch(cluster, broker_id, version, everything=False)
        assert list(found.items()) == [(("t", 1), 7), (("t", 0), -1), (("u", 1), -1), (("u", 0), 8)]


@on_cluster()
async def test_unreachable_coordinator_causes_a_retriable_error(cluster: Cluster) -> None:
    await cluster.create_topic("t", partitions=2)
    await cluster.create_topic("u", partitions=2)
    coordinator = await ClusterClient(cluster).coordinator("g", GROUP)
    await commit(cluster, coordinator)
    other = cluster.others(coordinator)[0]
    cluster.kill(coordinator)
    # The client retries on another broker until it succeeds.
    group = OffsetFetchRequestGroup(group_id="g", topics=None)
    codes = set()
    with trio.fail_after(60):
        while True:
            (response,) = (await cluster.request(other, "OffsetFetch", 8, groups=[group])).groups
            codes.add(ErrorCode(response.error_code))
            if not response.error_code:
                break
            await trio.sleep(0.5)
    assert codes == {ErrorCode.NONE, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS}
    assert await fetch(cluster, other, 8, everything=True) == COMMITTED


@on_cluster()
async def test_forwarded_requests_to_a_suspended_coordinator_time_out_concurrently(cluster: Cluster) -> None:
    await cluster.create_topic("t")
    coordinator = await ClusterClient(cluster).coordinator("g", GROUP)
    other = cluster.others(coordinator)[0]
    group = OffsetFetchRequestGroup(group_id="g", topics=None)
    codes = []

    async def fetch_offsets() -> None:
        (response,) = (await cluster.request(other, "OffsetFetch", 8, groups=[group])).groups
        codes.append(ErrorCode(response.error_code))

    cluster.pause(coordinator)
    with trio.move_on_after(FORWARD_TIMEOUT_S + 1):
        async with trio.open_nursery() as nursery:
            for _ in range(5):
                nursery.start_soon(fetch_offsets)
    cluster.resume(coordinator)
    assert codes == [ErrorCode.COORDINATOR_LOAD_IN_PROGRESS] * 5
