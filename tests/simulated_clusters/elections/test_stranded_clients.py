"""Clients leave a broker that is cut off from its cluster, unless it can still serve them."""

from __future__ import annotations

import pytest
import trio

from pykbroker.api.metadata.stranded_clients import KEEP_MS, SEARCH_MS
from tests.support.world.client import batch_of, fetch, send_batch
from tests.support.world.cluster import UNLIMITED_RETENTION
from tests.support.world.decorators import on_cluster
from wire.errors import ErrorCode
from wire.messages.fetch import FetchPartition, FetchTopic
from wire.messages.list_offsets import ListOffsetsPartition, ListOffsetsTopic
from wire.messages.metadata import MetadataRequestTopic

SUSPENSION_S = 15


async def cut_off_leader(cluster, kills_others=False):
    """Isolate the leader of t-0, which has one record. That broker also leads t-3, which is empty.

    It continues to lead a partition that has no other replica.
    """
    await cluster.create_topic("t", partitions=4)
    await cluster.create_topic("unreplicated", partitions=3, replicas=1)
    await cluster.produce("t", b"backlog")
    leader = await cluster.leader("t")
    assert await cluster.leader("t", 3) == leader
    if kills_others:
        cluster.isolate_store()
        for other in cluster.others(leader):
            cluster.kill(other)
    else:
        cluster.isolate(leader)
    await trio.sleep(SUSPENSION_S)
    return leader


async def reported_leader(client):
    response = await client.request("Metadata", topics=[MetadataRequestTopic(name="t")])
    return response.topics[0].partitions[0].leader_id


async def produce(client):
    return await send_batch(client, "t", batch_of(b"value"))


async def fetch_twice_at_the_end(client):
    first = await fetch(client, "t", 1)
    assert (first.error_code, first.high_watermark) == (0, 1), "a consumer must see the end of its backlog"
    return await fetch(client, "t", 1)


async def list_offsets(client):
    topic = ListOffsetsTopic(name="t", partitions=[ListOffsetsPartition(partition_index=0, timestamp=-1)])
    response = await client.request("ListOffsets", replica_id=-1, topics=[topic])
    return response.topics[0].partitions[0]


@pytest.mark.parametrize("send", [produce, fetch_twice_at_the_end, list_offsets])
@on_cluster(UNLIMITED_RETENTION, delay_s=0.001)
async def test_rejected_client_is_disconnected_at_its_next_metadata_request(cluster, send):
    leader = await cut_off_leader(cluster)
    async with await cluster.connect(leader) as client:
        assert await reported_leader(client) == leader  # The response is now cached.
        assert (await send(client)).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
        with pytest.raises(trio.BrokenResourceError):
            await reported_leader(client)


@on_cluster(UNLIMITED_RETENTION, delay_s=0.001)
async def test_backlog_stays_readable_beside_an_empty_partition(cluster):
    leader = await cut_off_leader(cluster)
    partitions = [FetchPartition(partition=index, partition_max_bytes=1000) for index in (0, 3)]
    async with await cluster.connect(leader) as client:
        for _ in range(3):
            response = await client.request(
                "Fetch", 12, topics=[FetchTopic(topic="t", partitions=partitions)]
            )
            backlog, empty = response.responses[0].partitions
            assert backlog.records
            assert empty.error_code == ErrorCode.NONE
            assert (await fetch(client, "t", 1)).error_code == ErrorCode.NONE
            assert await reported_leader(client) == leader


@on_cluster(UNLIMITED_RETENTION, delay_s=0.001)
async def test_rejected_client_stays_connected_if_the_broker_has_rejoined(cluster):
    leader = await cut_off_leader(cluster)
    async with await cluster.connect(leader) as client:
        assert (await produce(client)).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
        cluster.heal()
        await cluster.wait_until_in_sync("t")
        assert await reported_leader(client) == await cluster.leader("t")


@on_cluster(UNLIMITED_RETENTION, delay_s=0.001)
async def test_outage_of_the_metadata_store_rejects_no_consumer(cluster):
    await cluster.create_topic("t")
    await cluster.produce("t", b"backlog")
    leader = await cluster.leader("t")
    cluster.isolate_store()
    await trio.sleep(SUSPENSION_S)
    async with await cluster.connect(leader) as client:
        assert (await fetch_twice_at_the_end(client)).error_code == ErrorCode.NONE
        assert await reported_leader(client) == leader


@pytest.mark.parametrize("send", [produce, fetch_twice_at_the_end, list_offsets])
@on_cluster(UNLIMITED_RETENTION, delay_s=0.001)
async def test_rejected_client_stays_connected_while_another_partition_is_replicated(cluster, send):
    await cluster.create_topic("t")
    await cluster.produce("t", b"backlog")
    leader = await cluster.leader("t")
    survivor, victim = cluster.others(leader)
    await cluster.create_topic("healthy")
    await cluster.reassign("healthy", leader)
    await cluster.wait_until(lambda: cluster.partition("healthy").replicas == (leader,))
    await cluster.reassign("healthy", leader, survivor)
    await cluster.wait_until(lambda: cluster.isr("healthy") == {leader, survivor})
    cluster.isolate_store()
    cluster.kill(victim)
    await trio.sleep(SUSPENSION_S)
    async with await cluster.connect(leader) as client:
        assert (await send(client)).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
        assert await reported_leader(client) == leader
        assert (await send_batch(client, "healthy", batch_of(b"value"))).error_code == ErrorCode.NONE


async def write_unreplicated(client, index):
    assert (await send_batch(client, "unreplicated", batch_of(b"value"), index)).error_code == ErrorCode.NONE


async def fetch_unreplicated(client, index, **session):
    topic = FetchTopic(
        topic="unreplicated", partitions=[FetchPartition(partition=index, partition_max_bytes=99)]
    )
    response = await client.request("Fetch", 12, topics=[topic], **session)
    assert response.responses[0].partitions[0].error_code == ErrorCode.NONE
    return response.session_id


async def poll_idle_session(client, index):
    session_id = await fetch_unreplicated(client, index, session_epoch=0)
    for epoch in range(1, 6):
        await trio.sleep(1)
        response = await client.request("Fetch", 12, session_id=session_id, session_epoch=epoch)
        assert (response.error_code, list(response.responses)) == (ErrorCode.NONE, [])


def unreplicated_index(cluster, leader):
    partitions = cluster.brokers[leader].metadata.image.topics["unreplicated"].partitions
    return next(each.index for each in partitions if each.leader == leader)


async def survives_rejection(client):
    assert (await produce(client)).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    try:
        await reported_leader(client)
    except trio.BrokenResourceError:
        return False
    return True


@pytest.mark.parametrize("work", [write_unreplicated, fetch_unreplicated, poll_idle_session])
@on_cluster(UNLIMITED_RETENTION, delay_s=0.001, within_s=600)
async def test_last_broker_keeps_a_client_of_an_unreplicated_partition_for_a_while(cluster, work):
    leader = await cut_off_leader(cluster, kills_others=True)
    index = unreplicated_index(cluster, leader)
    async with await cluster.connect(leader) as client:
        assert not await survives_rejection(client)
    async with await cluster.connect(leader) as client:
        await work(client, index)
        assert await survives_rejection(client)
        await trio.sleep(KEEP_MS / 1000)
        await work(client, index)
        assert not await survives_rejection(client)


@on_cluster(UNLIMITED_RETENTION, delay_s=0.001, within_s=600)
async def test_client_of_an_unreplicated_partition_must_search_first_if_the_others_are_silent(cluster):
    leader = await cut_off_leader(cluster)
    for is_kept in False, True:
        async with await cluster.connect(leader) as client:
            await write_unreplicated(client, unreplicated_index(cluster, leader))
            assert await survives_rejection(client) == is_kept
        await trio.sleep(SEARCH_MS / 1000)
