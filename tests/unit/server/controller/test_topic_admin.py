"""Creating, expanding and deleting topics: the stored metadata, the image, and rejected requests."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from pykbroker.base.uuids import format_uuid
from pykbroker.core.cluster.image import TopicImage
from pykbroker.core.controller.topic_creation_rules import NewPartitions, NewTopic
from pykbroker.server.cluster.cluster_writer import pack_transactions
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.handlers.controller_broker import create_topics, error_code_of, start_controller
from wire.errors import ErrorCode
from zk.operations import Create


async def test_created_topic_is_stored_in_kafkas_format(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        (topic,) = await create_topics(cluster, NewTopic("orders", 2, 1, config={"retention.ms": "86400000"}))
        name = format_uuid(topic.topic_id)
        assert await cluster.tree("/brokers/topics") == {
            "/brokers/topics/orders": (
                f'{{"partitions":{{"0":[0],"1":[0]}},"topic_id":"{name}","adding_replicas":{{}},'
                f'"removing_replicas":{{}},"version":3}}'
            ).encode(),
            "/brokers/topics/orders/partitions": None,
            "/brokers/topics/orders/partitions/0": None,
            "/brokers/topics/orders/partitions/0/state": (
                b'{"controller_epoch":1,"leader":0,"version":1,"leader_epoch":0,"isr":[0]}'
            ),
            "/brokers/topics/orders/partitions/1": None,
            "/brokers/topics/orders/partitions/1/state": (
                b'{"controller_epoch":1,"leader":0,"version":1,"leader_epoch":0,"isr":[0]}'
            ),
        }
        assert await cluster.tree("/config/topics") == {
            "/config/topics/orders": b'{"version":1,"config":{"retention.ms":"86400000"}}'
        }
        assert await cluster.tree("/config/changes") == {}
        assert cluster.image.topics["orders"] is topic


async def test_only_one_of_concurrent_creations_succeeds(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        results: list[object] = []

        async def one() -> None:
            results.extend(await cluster.controller.topics.create([NewTopic("t", 1, 1)]))

        async with trio.open_nursery() as nursery:
            for _ in range(5):
                nursery.start_soon(one)
        created = [each for each in results if isinstance(each, TopicImage)]
        assert created == [cluster.image.topics["t"]]
        others = [error_code_of(each) for each in results if each not in created]
        assert others == [ErrorCode.TOPIC_ALREADY_EXISTS] * 4


async def test_topics_of_one_request_succeed_or_fail_independently(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        results = await cluster.controller.topics.create(
            [NewTopic("a.b", 1, 1), NewTopic("a_b", 1, 1), NewTopic("", 1, 1), NewTopic("c", 1, 1)]
        )
        assert isinstance(results[0], TopicImage)
        assert error_code_of(results[1]) is ErrorCode.INVALID_TOPIC_EXCEPTION
        assert error_code_of(results[2]) is ErrorCode.INVALID_TOPIC_EXCEPTION
        assert isinstance(results[3], TopicImage)
        assert set(cluster.image.topics) == {"a.b", "c"}


async def test_validate_only_changes_nothing(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        before, tree = cluster.image, await cluster.tree()
        (result,) = await cluster.controller.topics.create([NewTopic("t", 5, 1)], validate_only=True)
        assert isinstance(result, TopicImage)
        assert len(result.partitions) == 5
        assert cluster.image is before
        assert await cluster.tree() == tree


async def test_invalid_topic_configs_are_rejected(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        results = await cluster.controller.topics.create(
            [
                NewTopic("a", 1, 1, config={"retention.mss": "1"}),
                NewTopic("b", 1, 1, config={"retention.ms": "soon"}),
                NewTopic("c", 1, 1, config={"retention.ms": None}),
            ]
        )
        assert [error_code_of(each) for each in results] == [ErrorCode.INVALID_CONFIG] * 3
        assert "Unknown topic config name: retention.mss" in str(results[0])
        assert "Null value not supported for topic configs: retention.ms" in str(results[2])


async def test_default_partition_count_comes_from_the_broker_config(tmp_path: Path) -> None:
    async with start_controller(tmp_path, {"num.partitions": "7"}) as cluster:
        (topic,) = await create_topics(cluster, NewTopic("t"))
        assert len(topic.partitions) == 7


async def test_request_above_the_partition_limit_is_rejected_entirely(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        results = await cluster.controller.topics.create(
            [NewTopic("a", 2_000_000_000, 1), NewTopic("b", 1, 1)]
        )
        assert [error_code_of(each) for each in results] == [ErrorCode.POLICY_VIOLATION] * 2


@pytest.mark.slower
async def test_a_large_topic_takes_several_transactions_and_can_be_deleted_again(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        await create_topics(cluster, NewTopic("large", 1500, 1))
        await create_topics(cluster, NewTopic("small", 1, 1))
        assert await cluster.controller.topics.delete(["large"]) == [None]
        assert set(await cluster.tree("/brokers/topics")) == {
            "/brokers/topics/small",
            "/brokers/topics/small/partitions",
            "/brokers/topics/small/partitions/0",
            "/brokers/topics/small/partitions/0/state",
        }
        assert await cluster.tree("/admin/delete_topics") == {}


def test_operation_groups_are_packed_and_split_only_if_too_large() -> None:
    steps = [Create(f"/{number}") for number in range(9)]
    groups = [steps[0:2], steps[2:3], steps[3:8], steps[8:9]]
    assert list(pack_transactions(groups, 3)) == [steps[0:3], steps[3:6], steps[6:8], steps[8:9]]
    assert list(pack_transactions([], 3)) == []
    large = [Create(f"/{number}", bytes(400_000)) for number in range(5)]
    expected = [large[:2], [*large[2:3], steps[0]], large[3:5]]
    assert list(pack_transactions([large[:1], large[1:2], large[2:3], steps[:1], large[3:]])) == expected, (
        "a transaction has at most 1 MB"
    )


async def test_added_partitions_keep_the_existing_ones_and_survive_a_restart(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        (before,) = await create_topics(cluster, NewTopic("t", 2, 1))
        (grown,) = await cluster.controller.topics.create_partitions([NewPartitions("t", 4)])
        assert isinstance(grown, TopicImage)
        assert cluster.image.topics["t"] is grown
        assert grown.partitions[:2] == before.partitions
        assert grown.topic_id == before.topic_id
        assert len(grown.partitions) == 4
    async with start_controller(tmp_path) as cluster:
        assert cluster.image.topics["t"].partitions == grown.partitions


async def test_rejected_or_validate_only_expansion_changes_nothing(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        await create_topics(cluster, NewTopic("t", 2, 1))
        results = await cluster.controller.topics.create_partitions(
            [NewPartitions("t", 1), NewPartitions("u", 3)]
        )
        assert [error_code_of(each) for each in results] == [
            ErrorCode.INVALID_PARTITIONS,
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ]
        tree = await cluster.tree()
        (validated,) = await cluster.controller.topics.create_partitions(
            [NewPartitions("t", 3)], validate_only=True
        )
        assert isinstance(validated, TopicImage)
        assert await cluster.tree() == tree
        assert len(cluster.image.topics["t"].partitions) == 2


async def test_deleted_topic_leaves_no_znodes(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        tree = await cluster.tree()
        await create_topics(cluster, NewTopic("t", 2, 1, config={"retention.ms": "1"}))
        results = await cluster.controller.topics.delete(["t", "nope"])
        assert results[0] is None
        assert error_code_of(results[1]) is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        assert "t" not in cluster.image.topics
        assert await cluster.tree() == tree
        (again,) = await create_topics(cluster, NewTopic("t", 1, 1))
        assert again.config == {}


@pytest.mark.slower
async def test_deletion_on_a_full_disk_hides_the_topics_and_completes_later(tmp_path: Path) -> None:
    """The topics leave the image at once, although their znodes cannot be removed yet."""
    disk = MemoryDisk()
    async with start_controller(tmp_path, files=disk) as cluster:
        before = await cluster.tree()
        await create_topics(
            cluster, NewTopic("large", 1500, 1), NewTopic("small", 1, 1), NewTopic("kept", 1, 1)
        )
        # This is enough for the deletion markers, but not for removing the znodes.
        disk.capacity = disk.used_bytes + 500
        assert await cluster.controller.topics.delete(["large", "small"]) == [None, None]
        assert set(cluster.image.topics) == {"kept"}
        (rejected,) = await cluster.controller.topics.create([NewTopic("small", 1, 1)])
        assert error_code_of(rejected) is ErrorCode.KAFKA_STORAGE_ERROR
        assert set(cluster.image.topics) == {"kept"}
        disk.capacity = None
        (again,) = await create_topics(cluster, NewTopic("small", 1, 1))
        assert again.partitions[0].leader == 0
        assert await cluster.controller.topics.delete(["small", "kept"]) == [None, None]
        assert await cluster.tree() == before
