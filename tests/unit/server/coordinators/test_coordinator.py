"""The group coordinator loads and unloads its shards as leadership changes and as partitions fail."""

from __future__ import annotations

import pytest
import trio
from trio.testing import MockClock

from pykbroker.core.cluster.image import ClusterImage, PartitionImage
from pykbroker.core.cluster.placement import partition_of
from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from pykbroker.core.groups.commands import (
    CommitOffsets,
    DescribeGroup,
    FetchOffsets,
    ListGroups,
    OffsetToCommit,
)
from pykbroker.errors import ApiError
from tests.support.clocks import BusyClock
from tests.support.handlers.group_broker import BROKER_ID, GroupClient, group_client, local_topic
from tests.support.handlers.loop_monitor import monitor_loop
from wire.records.batch import Codec, read_header

GROUPS = [f"group-{i}" for i in range(20)]


async def commit(client: GroupClient, group_id: str, offset: int) -> None:
    command = CommitOffsets(group_id, "", None, -1, (OffsetToCommit("t", 0, offset),))
    await client.broker.groups.submit(group_id, command)


async def committed(client: GroupClient, group_id: str) -> int:
    (found,) = await client.broker.groups.submit(group_id, FetchOffsets(group_id, (("t", (0,)),)))
    offset: int = found.offset
    return offset


def led_by(image: ClusterImage, leader: int, epoch: int) -> ClusterImage:
    """Return the image with every partition of the offsets topic led by one broker."""
    offsets = image.topics[OFFSETS_TOPIC]
    rows = tuple(PartitionImage(row.index, leader, epoch, (leader,), (leader,)) for row in offsets.partitions)
    return image.with_topics([offsets._replace(partitions=rows)])


async def test_groups_are_spread_over_the_partitions_by_their_hash(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        for offset, group_id in enumerate(GROUPS):
            await commit(client, group_id, offset)
        assert [await committed(client, group_id) for group_id in GROUPS] == list(range(20))
        used = {index for index, partition in client.broker.partitions.items() if partition.log.batches}
        assert used == {partition_of(group_id, 50) for group_id in GROUPS}
        lists = await client.broker.groups.submit_to_all(ListGroups())
        assert sorted(group.group_id for groups in lists for group in groups) == sorted(GROUPS)


async def test_commits_use_the_configured_compression_codec(autojump_clock: MockClock) -> None:
    async with group_client({"offsets.topic.compression.codec": str(Codec.LZ4.value)}) as client:
        await commit(client, "g", 3)
        (batch,) = client.broker.partitions[partition_of("g", 50)].log.batches
        assert read_header(batch).codec is Codec.LZ4


async def test_missing_offsets_topic_returns_not_coordinator(autojump_clock: MockClock) -> None:
    async with group_client(has_offsets_topic=False) as client:
        with pytest.raises(ApiError, match="NOT_COORDINATOR"):
            client.broker.groups.post("g", DescribeGroup("g"))
        assert await client.broker.groups.submit_to_all(ListGroups()) == []


async def test_partitions_without_groups_cost_no_task(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        nursery = client.broker.groups._nursery
        assert nursery is not None
        assert len(client.broker.groups.loaded_machines()) == 50
        assert not nursery.child_tasks
        await commit(client, "g", 1)
        assert len(nursery.child_tasks) == 1


async def test_offsets_are_reloaded_when_leadership_returns(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        broker = client.broker
        await commit(client, "g", 1)
        broker.set_image(led_by(broker.metadata.image, BROKER_ID + 1, 1))
        with pytest.raises(ApiError, match="NOT_COORDINATOR"):
            await commit(client, "g", 2)
        broker.set_image(led_by(broker.metadata.image, BROKER_ID, 2))
        assert await committed(client, "g") == 1


async def test_shard_rejects_requests_until_its_leadership_is_confirmed(
    autojump_clock: MockClock,
) -> None:
    """After a power loss, the metadata still names the broker as leader of a log that may have lost records."""
    async with group_client() as client:
        await commit(client, "g", 1)
        partition = client.broker.partitions[partition_of("g", 50)]
        partition.is_leader = False
        with pytest.raises(ApiError, match="NOT_COORDINATOR"):
            await committed(client, "g")
        partition.is_leader = True
        assert await committed(client, "g") == 1


async def test_shard_loads_once_its_leadership_is_confirmed(autojump_clock: MockClock) -> None:
    """After a kill, the confirmation may have to wait until the other brokers' sessions expire."""
    async with group_client() as client:
        broker = client.broker
        await commit(client, "g", 1)
        partition = broker.partitions[partition_of("g", 50)]
        partition.is_leader, partition.high_watermark = False, 0
        broker.set_image(led_by(broker.metadata.image, BROKER_ID, 1))
        await trio.sleep(10)
        partition.become_leader()
        assert await committed(client, "g") == 1
        assert broker.groups.failures == 0


async def test_new_leader_epoch_reloads_the_shard(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        broker = client.broker
        await commit(client, "g", 1)
        before = broker.groups.shard_for("g")
        broker.set_image(led_by(broker.metadata.image, BROKER_ID, 0))
        assert broker.groups.shard_for("g") is before, "an unchanged epoch must not reload the shard"
        broker.set_image(led_by(broker.metadata.image, BROKER_ID, 1))
        assert broker.groups.shard_for("g") is not before


async def test_adding_partitions_to_the_offsets_topic_moves_no_group(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        await commit(client, "g", 1)
        client.broker.set_image(
            client.broker.metadata.image.with_topics([local_topic(OFFSETS_TOPIC, 60, b"o" * 16)])
        )
        assert await committed(client, "g") == 1


async def test_recreated_offsets_topic_starts_empty(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        broker = client.broker
        await commit(client, "g", 1)
        broker.set_image(broker.metadata.image.without_topics([OFFSETS_TOPIC]))
        with pytest.raises(ApiError, match="NOT_COORDINATOR"):
            await committed(client, "g")
        broker.partitions.clear()
        broker.set_image(broker.metadata.image.with_topics([local_topic(OFFSETS_TOPIC, 3, b"p" * 16)]))
        assert await committed(client, "g") == -1


async def test_failing_disk_does_not_cause_constant_reloads(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        groups = client.broker.groups
        await commit(client, "g", 1)
        partition = client.broker.partitions[partition_of("g", 50)]
        partition.fails_with = OSError(28, "No space left on device")
        for _ in range(20):
            with pytest.raises(ApiError, match="COORDINATOR"):
                await commit(client, "g", 2)
            assert await committed(client, "g") == 1, "reads must still succeed"
            await trio.sleep(1)
        assert groups.failures == 2, "the write is retried only every ten seconds"
        partition.fails_with = None
        await trio.sleep(10)
        await commit(client, "g", 2)
        assert await committed(client, "g") == 2


async def test_failed_load_is_retried_on_a_later_request(
    autojump_clock: MockClock,
) -> None:
    async with group_client() as client:
        broker, index = client.broker, partition_of("g", 50)
        await commit(client, "g", 1)
        broker.partitions[index].log.read_error = OSError(5, "Input/output error")
        broker.groups.on_resignation(index)
        broker.groups.on_election(index, 1)
        await trio.testing.wait_all_tasks_blocked()
        with pytest.raises(ApiError, match="NOT_COORDINATOR"):
            await committed(client, "g")
        broker.partitions[index].log.read_error = None
        await trio.sleep(2)
        assert await committed(client, "g") == 1


async def test_offsets_of_a_deleted_topic_are_removed_one_shard_at_a_time(
    autojump_clock: MockClock,
) -> None:
    """Every group may have offsets for the topic, so other tasks run between the shards."""
    async with group_client(clock=BusyClock()) as client:
        broker = client.broker
        broker.set_image(broker.metadata.image.with_topics([local_topic("t", 1, b"t" * 16)]))
        for group_id in GROUPS:
            await commit(client, group_id, 7)
        used = [partition for partition in broker.partitions.values() if partition.log.batches]
        written = sum(len(partition.log.batches) for partition in used)
        with monitor_loop(lambda: sum(len(partition.log.batches) for partition in used)) as monitor:
            broker.set_image(broker.metadata.image.without_topics(["t"]))
            assert [await committed(client, group_id) for group_id in GROUPS] == [-1] * len(GROUPS)
        assert sum(len(partition.log.batches) for partition in used) == written + len(used)
        assert monitor.max_per_iteration == 1
