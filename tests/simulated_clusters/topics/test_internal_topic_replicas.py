"""The default replication factor of the internal topics."""

from __future__ import annotations

import pytest
import trio

from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from pykbroker.core.controller.config_rules import ConfigResourceType
from pykbroker.core.controller.internal_topics import MIN_ISR_SETTINGS, REPLICATION_SETTINGS, internal_topic
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import in_world
from wire.messages.describe_configs import DescribeConfigsResource
from wire.messages.offset_commit import OffsetCommitRequestPartition, OffsetCommitRequestTopic


async def start_cluster(world, nursery, count, configured=None, topics=REPLICATION_SETTINGS, min_isr=None):
    """Start `count` brokers, and create these internal topics."""
    cluster = Cluster(world, nursery)
    for setting in REPLICATION_SETTINGS.values():
        del cluster.settings[setting]
        cluster.settings |= {setting: configured} if configured else {}
    for setting in MIN_ISR_SETTINGS.values():
        cluster.settings.pop(setting, None)
        cluster.settings |= {setting: min_isr} if min_isr else {}
    await cluster.start_store()
    await cluster.start(*range(count))
    broker = cluster.brokers[count - 1]
    await cluster.wait_until(lambda: len(broker.metadata.image.brokers) == count)
    for name in topics:
        await broker.controller.topic_auto_creation.ensure(name)
    return cluster


def partitions(cluster):
    topics = next(iter(cluster.brokers.values())).metadata.image.topics
    return [each for name in REPLICATION_SETTINGS if name in topics for each in topics[name].partitions]


def replica_counts(cluster):
    return {count for each in partitions(cluster) for count in (len(each.replicas), len(each.isr))}


@pytest.mark.parametrize(
    ("first_brokers", "configured", "before", "after"),
    [(4, None, 3, 3), (2, None, 2, 3), (1, None, 1, 3), (3, "1", 1, 1)],
)
@in_world(delay_s=0.001, within_s=600)
async def test_default_follows_the_number_of_brokers(
    world: MemoryWorld, caplog, first_brokers: int, configured: str | None, before: int, after: int
) -> None:
    async with trio.open_nursery() as nursery:
        cluster = await start_cluster(world, nursery, first_brokers, configured)
        await cluster.wait_until(lambda: replica_counts(cluster) == {before})
        await cluster.start(*range(first_brokers, 4))
        await trio.sleep(10)
        assert replica_counts(cluster) == {after}
        assert "--replicas 3" not in caplog.text
        nursery.cancel_scope.cancel()


def min_isr_values(cluster):
    topics = next(iter(cluster.brokers.values())).metadata.image.topics
    return {topics[name].config["min.insync.replicas"] for name in MIN_ISR_SETTINGS}


async def set_min_isr(cluster, value):
    configs = cluster.brokers[cluster.controller].controller.configs
    for name in MIN_ISR_SETTINGS:
        await configs.change(f"topics/{name}", lambda stored: {**stored, "min.insync.replicas": value})


async def reassign_state_topics(cluster, *replicas):
    topics = cluster.brokers[cluster.controller].metadata.image.topics
    targets = {(name, each.index): replicas for name in MIN_ISR_SETTINGS for each in topics[name].partitions}
    outcome = await cluster.brokers[cluster.controller].controller.reassign(targets)
    assert not any(outcome.values())


@pytest.mark.parametrize(
    ("first_brokers", "replicas", "configured", "before", "after"),
    [
        (3, None, None, "2", "2"),
        (3, "3", None, "2", "2"),
        (3, "2", None, "1", "1"),
        (2, None, None, "1", "2"),
        (1, None, None, "1", "2"),
        (3, None, "1", "1", "1"),
        (1, None, "1", "1", "1"),
    ],
)
@in_world(delay_s=0.001, within_s=600)
async def test_default_min_isr_is_2_with_three_replicas(
    world: MemoryWorld, first_brokers, replicas, configured, before, after
) -> None:
    async with trio.open_nursery() as nursery:
        cluster = await start_cluster(world, nursery, first_brokers, replicas, min_isr=configured)
        await trio.sleep(1)
        assert min_isr_values(cluster) == {before}
        await cluster.start(*range(first_brokers, 4))
        await trio.sleep(10)
        assert min_isr_values(cluster) == {after}
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("controller_changes", [False, True])
@in_world(delay_s=0.001, within_s=600)
async def test_min_isr_is_raised_only_after_the_new_replicas_are_in_sync(
    world: MemoryWorld, controller_changes
) -> None:
    async with trio.open_nursery() as nursery:
        cluster = await start_cluster(world, nursery, 4, "1", topics=MIN_ISR_SETTINGS)
        leader, *added = [each for each in range(4) if each != cluster.controller]
        await reassign_state_topics(cluster, leader)
        await trio.sleep(10)
        for broker_id in added:
            cluster.block_link(leader, broker_id)
        await reassign_state_topics(cluster, leader, *added)
        await trio.sleep(10)
        assert min_isr_values(cluster) == {"1"}
        if controller_changes:
            await cluster.stop(cluster.controller)
        cluster.heal()
        await cluster.wait_until(lambda: min_isr_values(cluster) == {"2"})
        assert replica_counts(cluster) == {3}
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("first_brokers", [1, 3])
@in_world(delay_s=0.001, within_s=600)
async def test_min_isr_that_an_operator_has_lowered_stays(world: MemoryWorld, first_brokers: int) -> None:
    async with trio.open_nursery() as nursery:
        cluster = await start_cluster(world, nursery, first_brokers)
        await cluster.start(*range(first_brokers, 4))
        await cluster.wait_until(lambda: min_isr_values(cluster) == {"2"})
        await set_min_isr(cluster, "1")
        await reassign_state_topics(cluster, 1, 2, 3)
        await trio.sleep(10)
        await restart_all(cluster)
        assert min_isr_values(cluster) == {"1"}
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("pause_s", [0, 0.05, 20])
@in_world(delay_s=0.001, within_s=600)
async def test_offsets_survive_the_first_broker_after_others_join_one_by_one(
    world: MemoryWorld, pause_s
) -> None:
    async with trio.open_nursery() as nursery:
        cluster = await start_cluster(world, nursery, 1, None)
        await cluster.create_topic("t", replicas=1)
        await cluster.leader("t")
        rows = [
            OffsetCommitRequestTopic(name="t", partitions=[OffsetCommitRequestPartition(committed_offset=7)])
        ]
        response = await cluster.request(0, "OffsetCommit", 5, group_id="g", topics=rows)
        assert response.topics[0].partitions[0].error_code == 0
        for broker_id in 1, 2:
            await cluster.start(broker_id)
            await trio.sleep(pause_s)
        await cluster.wait_until(lambda: replica_counts(cluster) == {3})
        assert {each.replicas[0] for each in partitions(cluster)} == {0}
        cluster.kill(0)
        await trio.sleep(20)
        response = await cluster.request(1, "OffsetFetch", 5, group_id="g", topics=None)
        assert response.topics[0].partitions[0].committed_offset == 7
        nursery.cancel_scope.cancel()


@in_world(delay_s=0.001, within_s=600)
async def test_topic_with_fewer_replicas_than_its_setting_is_reported(world: MemoryWorld, caplog) -> None:
    async with trio.open_nursery() as nursery:
        cluster = await start_cluster(world, nursery, 1)
        await cluster.stop(0)
        cluster.settings |= dict.fromkeys(REPLICATION_SETTINGS.values(), "2")
        await cluster.start(0, 1)
        await trio.sleep(10)
        assert replica_counts(cluster) == {1}
        assert "reassign move __consumer_offsets --replicas 2" in caplog.text
        nursery.cancel_scope.cancel()


async def reassign_all(cluster, *replicas):
    targets = {(OFFSETS_TOPIC, each.index): replicas for each in partitions(cluster)}
    outcome = await cluster.brokers[cluster.controller].controller.reassign(targets)
    assert not any(outcome.values())
    await cluster.wait_until(lambda: {each.replicas for each in partitions(cluster)} == {replicas})


async def restart_all(cluster):
    await cluster.stop_all()
    await cluster.start(*cluster.host_names)
    await trio.sleep(20)


@in_world(delay_s=0.001, within_s=600)
async def test_topic_grows_only_with_three_brokers_even_after_restarts(world: MemoryWorld, caplog) -> None:
    async with trio.open_nursery() as nursery:
        cluster = await start_cluster(world, nursery, 1)
        await cluster.start(1)
        await restart_all(cluster)
        assert replica_counts(cluster) == {1}
        assert "reassign move __consumer_offsets --replicas 2" in caplog.text
        await cluster.start(2)
        await cluster.wait_until(lambda: replica_counts(cluster) == {3})
        assert "another program" not in caplog.text
        nursery.cancel_scope.cancel()


@in_world(delay_s=0.001, within_s=600)
async def test_growth_waits_until_every_partition_has_a_leader(world: MemoryWorld) -> None:
    async with trio.open_nursery() as nursery:
        cluster = await start_cluster(world, nursery, 1)
        await cluster.stop(0)
        await cluster.start(1, 2, 3)
        await trio.sleep(10)
        assert replica_counts(cluster) == {1}
        await cluster.start(0)
        await cluster.wait_until(lambda: replica_counts(cluster) == {3})
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("first_brokers", [1, 3])
@in_world(delay_s=0.001, within_s=600)
async def test_removed_replica_stays_removed(world: MemoryWorld, caplog, first_brokers: int) -> None:
    async with trio.open_nursery() as nursery:
        cluster = await start_cluster(world, nursery, first_brokers, topics=[OFFSETS_TOPIC])
        await cluster.start(*range(first_brokers, 3))
        await cluster.wait_until(lambda: replica_counts(cluster) == {3})
        await reassign_all(cluster, 0, 1)
        await trio.sleep(20)
        assert replica_counts(cluster) == {2}
        assert "--replicas 3" not in caplog.text
        await restart_all(cluster)
        assert replica_counts(cluster) == {2}
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("cause", ["reassignment", "earlier version", "CreateTopics"])
@in_world(delay_s=0.001, within_s=600)
async def test_other_short_topics_only_get_the_warning(world: MemoryWorld, caplog, cause: str) -> None:
    async with trio.open_nursery() as nursery:
        topics = [] if cause == "CreateTopics" else [OFFSETS_TOPIC]
        cluster = await start_cluster(world, nursery, 1, topics=topics)
        broker = cluster.brokers[0]
        if cause == "CreateTopics":
            count = internal_topic(OFFSETS_TOPIC, broker.config, broker.metadata.image).partitions
            await cluster.create_topic(OFFSETS_TOPIC, count, 1, {"cleanup.policy": "compact"})
        elif cause == "earlier version":
            topic = broker.metadata.image.topics[OFFSETS_TOPIC]
            data = znodes.format_topic(topic.topic_id, topic.partitions)
            await broker.store.set(znodes.topic_path(OFFSETS_TOPIC), data)
        await cluster.start(1)
        if cause == "reassignment":  # This ends with the original assignment.
            await reassign_all(cluster, 1)
            await reassign_all(cluster, 0)
        await cluster.start(2)
        await trio.sleep(20)
        assert replica_counts(cluster) == {1}
        assert caplog.text.count("reassign move __consumer_offsets --replicas 3 --execute") == 1
        nursery.cancel_scope.cancel()


@in_world(delay_s=0.001, within_s=900)
async def test_topic_from_a_broker_that_has_not_seen_the_third_grows(world):
    async with trio.open_nursery() as nursery:
        cluster = await start_cluster(world, nursery, 1, topics=())
        await cluster.start(1)
        await trio.sleep(1)
        cluster.block_link("zk", 1)
        await cluster.start(2)
        await trio.sleep(0.2)
        with trio.move_on_after(0.5):
            await cluster.request(1, "FindCoordinator", 3, key="g")
        cluster.heal()
        await cluster.wait_until(lambda: replica_counts(cluster) == {3})
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    ("count", "configured", "min_isr", "expected"),
    [
        (2, None, None, ("2", "1")),
        (3, None, None, ("3", "2")),
        (3, "2", None, ("2", "1")),
        (3, None, "1", ("3", "1")),
    ],
)
@in_world()
async def test_describe_configs_reports_what_the_topics_get(world, count, configured, min_isr, expected):
    async with trio.open_nursery() as nursery:
        cluster = await start_cluster(world, nursery, count, configured, min_isr=min_isr)
        resource = DescribeConfigsResource(
            resource_type=ConfigResourceType.BROKER, resource_name=str(count - 1)
        )
        response = await cluster.request(
            count - 1, "DescribeConfigs", resources=[resource], include_synonyms=True
        )
        entries = {each.name: each for each in response.results[0].configs}

        for name, min_isr_setting in MIN_ISR_SETTINGS.items():
            topic = cluster.brokers[count - 1].metadata.image.topics[name]
            assert (str(len(topic.partitions[0].replicas)), topic.config["min.insync.replicas"]) == expected
            described = entries[REPLICATION_SETTINGS[name]], entries[min_isr_setting]
            assert tuple(each.value for each in described) == expected
            assert tuple(each.synonyms[0].value for each in described) == expected
        nursery.cancel_scope.cancel()
