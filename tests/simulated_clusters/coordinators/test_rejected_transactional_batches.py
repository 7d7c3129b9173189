"""Transactional batches that a partition's log rejects, regardless of the coordinator."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker.testing.simulated.client import Client
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.broker import broker_client
from tests.support.world.client import topic_data
from tests.support.world.decorators import in_world, on_cluster
from tests.support.world.transactional import TransactionalProducer
from wire.errors import ErrorCode
from wire.messages.create_topics import CreatableTopic
from wire.records.batch import TRANSACTIONAL_BIT
from wire.records.record import Record, build_batch


async def produce_once(
    client: Client, topic: str, producer: tuple[int, int], sequence: int, attributes: int
) -> Any:
    """Send one batch, and return the partition's response."""
    batch = build_batch(
        [Record(0, 0, None, b"v")],
        producer_id=producer[0],
        producer_epoch=producer[1],
        base_sequence=sequence,
        attributes=attributes,
    )
    data = topic_data(topic, batch)
    key = "me" if attributes else None
    response = await client.request(
        "Produce", 12, transactional_id=key, acks=-1, timeout_ms=9000, topic_data=[data]
    )
    return response.responses[0].partition_responses[0]


@in_world()
async def test_log_start_offset_is_returned_for_a_sequence_gap_but_not_for_a_fenced_batch(
    world: MemoryWorld,
) -> None:
    """A batch with an old epoch is rejected early, so its partition does not join the transaction."""
    async with broker_client(world.host("a"), {"transaction.state.log.num.partitions": "2"}) as client:
        topics = [CreatableTopic(name=name, num_partitions=1, replication_factor=1) for name in ("t", "u")]
        await client.request("CreateTopics", topics=topics, timeout_ms=9000)
        await client.request("FindCoordinator", key_type=1, coordinator_keys=["me"])
        identity = await client.request(
            "InitProducerId", transactional_id="me", transaction_timeout_ms=60_000
        )
        producer = identity.producer_id, identity.producer_epoch
        newer = identity.producer_id, identity.producer_epoch + 1
        assert not (await produce_once(client, "t", newer, 0, 0)).error_code

        fenced = await produce_once(client, "t", producer, 0, TRANSACTIONAL_BIT)
        assert (fenced.error_code, fenced.log_start_offset) == (ErrorCode.INVALID_PRODUCER_EPOCH, -1)
        (state,) = (await client.request("DescribeTransactions", transactional_ids=["me"])).transaction_states
        assert not state.topics

        gap = await produce_once(client, "u", producer, 3, TRANSACTIONAL_BIT)
        assert (gap.error_code, gap.log_start_offset) == (ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, 0)


@on_cluster()
async def test_follower_that_lacks_the_first_batch_refers_to_the_leader(cluster):
    await cluster.create_topic("t")
    producer = TransactionalProducer(cluster, "me")
    await producer.init_transactions()
    client = await cluster.connect(cluster.others(await cluster.leader("t"))[0])

    row = await produce_once(client, "t", (producer.id, producer.epoch), 1, TRANSACTIONAL_BIT)

    assert row.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER


@pytest.mark.parametrize("version", [11, 12])
@pytest.mark.parametrize("has_written_before", [False, True])
@on_cluster()
async def test_batch_does_not_overtake_one_that_the_new_leader_rejected_as_a_follower(
    cluster, version, has_written_before
):
    await cluster.create_topic("t")
    await cluster.produce("t", b"earlier")
    producer = TransactionalProducer(cluster, "me", legacy_protocol=version < 12)
    await producer.init_transactions()
    if version < 12:
        await producer.add("t", 0)
    leader = await cluster.leader("t")
    followers = cluster.others(leader)

    async def send(data, broker=followers[0]):
        response = await cluster.request(
            broker, "Produce", version, transactional_id="me", acks=-1, timeout_ms=9000, topic_data=[data]
        )
        return response.responses[0].partition_responses[0].error_code

    if has_written_before:
        data = topic_data("t", producer.batch("t", 0, b"before"))
        assert [await send(data), await send(data, leader)] == [ErrorCode.NOT_LEADER_OR_FOLLOWER, 0]
    first, second = (topic_data("t", producer.batch("t", 0, value)) for value in (b"a", b"b"))
    assert await send(first) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    await cluster.reassign("t", *followers)
    await cluster.wait_until(lambda: cluster.brokers[followers[0]].replicas.partition("t", 0).is_leader)
    assert [await send(each) for each in (second, first, second)] == [ErrorCode.NOT_LEADER_OR_FOLLOWER, 0, 0]
