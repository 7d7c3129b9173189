"""Transactions with so many partitions that the coordinator writes their markers in several steps."""

from __future__ import annotations

from typing import Any

import pytest
import trio

from pykbroker.core.cluster.topics import TRANSACTION_STATE_TOPIC
from pykbroker.server.coordinators.markers import MAX_INLINE_MARKERS
from pykbroker.server.partitions.partition import Partition
from pykbroker.testing.simulated.client import Client
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.seeds import seeded_world
from tests.support.world.broker import running_broker
from tests.support.world.client import connect
from tests.support.world.decorators import in_world
from wire.errors import ErrorCode
from wire.messages.add_partitions_to_txn import AddPartitionsToTxnTopic
from wire.messages.create_topics import CreatableTopic
from wire.messages.incremental_alter_configs import AlterableConfig, AlterConfigsResource
from wire.messages.produce import PartitionProduceData, TopicProduceData
from wire.records.batch import TRANSACTIONAL_BIT
from wire.records.record import Record, build_batch

PARTITIONS = 2 * MAX_INLINE_MARKERS + 20
ONE_COORDINATOR = {"transaction.state.log.num.partitions": "1"}


async def init_producer(client: Client, transactional_id: str = "p") -> dict[str, Any]:
    """Initialize the producer, and return its ID and epoch as request fields."""
    while True:
        response = await client.request(
            "InitProducerId", 4, transactional_id=transactional_id, transaction_timeout_ms=60_000
        )
        if response.error_code == 0:
            break
        assert response.error_code == ErrorCode.CONCURRENT_TRANSACTIONS
        await trio.sleep(0.1)
    return {"producer_id": response.producer_id, "producer_epoch": response.producer_epoch}


async def add(client: Client, producer: dict[str, Any], *partitions: int) -> set[int]:
    """Add partitions to the transaction, and return the error codes."""
    response = await client.request(
        "AddPartitionsToTxn",
        3,
        v3_and_below_transactional_id="p",
        **{f"v3_and_below_{name}": value for name, value in producer.items()},
        v3_and_below_topics=[AddPartitionsToTxnTopic(name="t", partitions=partitions)],
    )
    (topic,) = response.results_by_topic_v3_and_below
    return {each.partition_error_code for each in topic.results_by_partition}


async def send(client: Client, producer: dict[str, Any], *partitions: int) -> None:
    batch = build_batch([Record(0, 0, None, b"x")], base_sequence=0, attributes=TRANSACTIONAL_BIT, **producer)
    rows = [PartitionProduceData(index=index, records=batch) for index in partitions]
    data = [TopicProduceData(name="t", partition_data=rows)]
    response = await client.request(
        "Produce", 11, transactional_id="p", acks=-1, timeout_ms=5_000, topic_data=data
    )
    assert {row.error_code for row in response.responses[0].partition_responses} == {0}


async def limit_state_records(client: Client, max_message_bytes: int) -> None:
    """Set max.message.bytes of the transaction state topic."""
    setting = AlterableConfig(name="max.message.bytes", config_operation=0, value=str(max_message_bytes))
    resource = AlterConfigsResource(resource_type=2, resource_name=TRANSACTION_STATE_TOPIC, configs=[setting])
    response = await client.request("IncrementalAlterConfigs", resources=[resource])
    assert response.responses[0].error_code == 0


async def prepare(client: Client) -> None:
    topic = CreatableTopic(name="t", num_partitions=PARTITIONS, replication_factor=1)
    assert (await client.request("CreateTopics", topics=[topic])).topics[0].error_code == 0
    await client.request("FindCoordinator", key_type=1, coordinator_keys=["p"])


@pytest.mark.slower
def test_restart_after_a_kill_writes_the_remaining_markers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """No late marker may end the next transaction."""
    world = seeded_world()
    host = world.host("a")
    disks: list[MemoryDisk] = []
    append_marker = Partition.append_marker

    def capture_and_append(*arguments: Any) -> int:
        disks.append(host.disk.after_kill())
        return append_marker(*arguments)

    async def main() -> None:
        async with (
            running_broker(host, ONE_COORDINATOR),
            await connect(world, "a") as client,
        ):
            await prepare(client)
            producer = await init_producer(client)
            all_partitions = range(PARTITIONS)
            assert await add(client, producer, *all_partitions) == {0}
            await send(client, producer, *all_partitions)
            # Before each marker, capture the disk that a kill would leave.
            monkeypatch.setattr(Partition, "append_marker", capture_and_append)
            response = await client.request("EndTxn", 3, transactional_id="p", **producer, committed=True)
            assert response.error_code == 0
            await init_producer(client)  # InitProducerId waits for the markers.
            monkeypatch.undo()

    async def check_after_restart() -> None:
        async with (
            running_broker(host, ONE_COORDINATOR) as broker,
            await connect(world, "a") as client,
        ):
            producer = await init_producer(client)
            logs = [broker.replicas.partition("t", index).log for index in range(PARTITIONS)]
            assert not any(log.producers.ongoing for log in logs)
            assert not any(log.producers.aborted for log in logs)
            assert {log.log_end_offset for log in logs} <= {2, 3}, "one record, and one or two markers"
            assert await add(client, producer, 0, PARTITIONS - 1) == {0}
            await send(client, producer, 0, PARTITIONS - 1)
            await trio.sleep(5)
            assert [index for index, log in enumerate(logs) if log.producers.ongoing] == [0, PARTITIONS - 1]

    world.run(main)
    assert len(disks) == PARTITIONS
    # A broker that starts from such a disk writes the missing markers.
    for disk in (disks[0], disks[MAX_INLINE_MARKERS], disks[-1]):
        world = seeded_world()
        host = world.host("a")
        host.disk = disk
        host.kill()
        world.run(check_after_restart)


@in_world()
async def test_oversized_transaction_does_not_crash_the_coordinator(world: MemoryWorld) -> None:
    """The transaction's state record is limited by max.message.bytes of __transaction_state."""
    async with (
        running_broker(world.host("a"), ONE_COORDINATOR) as broker,
        await connect(world, "a") as client,
    ):
        await prepare(client)
        # The limit has room for about fifty partitions.
        await limit_state_records(client, 700)
        producer = await init_producer(client)
        assert await add(client, producer, *range(50)) == {0}
        assert await add(client, producer, *range(PARTITIONS)) == {ErrorCode.UNKNOWN_SERVER_ERROR}
        assert await add(client, producer, 50) == {0}
        await init_producer(client, "other")
        # The transaction can still end after the limit is lowered.
        await limit_state_records(client, 200)
        response = await client.request("EndTxn", 3, transactional_id="p", **producer, committed=True)
        assert response.error_code == 0
        assert broker.transactions.failures == 0
