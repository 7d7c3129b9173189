"""The controller on a real metadata store: the znodes that it writes, its image, and both after a restart."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from pathlib import Path

import pytest
import trio

from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.broker_znodes import format_broker
from pykbroker.core.cluster.image import BrokerImage, ClusterImage, Endpoint
from pykbroker.core.controller.leader_election import incarnations_of, trusted_replicas
from pykbroker.core.controller.topic_creation_rules import NewTopic
from pykbroker.errors import StartError
from pykbroker.server.cluster import broker_registration
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.clocks import CountingClock
from tests.support.handlers.controller_broker import (
    ENDPOINTS,
    create_topics,
    error_code_of,
    open_store,
    start_controller,
)
from wire.errors import ErrorCode
from zk.data import Stat
from zk.embedded import EmbeddedStore
from zk.errors import ConnectionLoss
from zk.operations import Step

# -- start -------------------------------------------------------------------------------------------------------------


async def test_first_start_creates_kafkas_paths_registers_and_becomes_controller(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        tree = await cluster.tree()
        for path in znodes.PERSISTENT_PATHS:
            assert tree[path] is None, path
        assert znodes.parse_cluster_id(tree["/cluster/id"]) == cluster.cluster_id
        assert tree["/controller"] == (
            b'{"version":2,"brokerid":0,"timestamp":"1700000000000","kraftControllerEpoch":-1}'
        )
        assert tree["/controller_epoch"] == b"1"
        _, stat = await cluster.store.get("/brokers/ids/0")
        assert stat.version == 1
        assert stat.ephemeral_owner == cluster.store.session_id
        registered = BrokerImage(
            0,
            stat.czxid,
            (Endpoint("PLAINTEXT", "127.0.0.1", 9092),),
            transaction_version=2,
            incarnation=1,
            group_version=1,
            streams_version=1,
            share_version=2,
        )
        assert cluster.registration == registered
        assert cluster.image.brokers == {0: cluster.registration}
        assert (cluster.image.controller_id, cluster.image.controller_epoch) == (0, 1)
        assert cluster.controller.active


async def test_startup_retries_after_connection_loss(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each transaction fails twice with ConnectionLoss: first without being applied, and then after being applied."""
    attempts: Counter[str] = Counter()
    multi = EmbeddedStore.multi

    async def lossy_multi(self: EmbeddedStore, operations: Iterable[Step]) -> list[str | Stat | None]:
        steps = tuple(operations)
        attempts[steps[-1].path] += 1
        if attempts[steps[-1].path] == 2:
            await multi(self, steps)
        if attempts[steps[-1].path] <= 2:
            raise ConnectionLoss
        return await multi(self, steps)

    monkeypatch.setattr(EmbeddedStore, "multi", lossy_multi)
    async with start_controller(tmp_path) as cluster:
        assert cluster.controller.active
        assert cluster.image.brokers == {0: cluster.registration}
    assert attempts
    assert set(attempts.values()) <= {2, 3}


async def test_restart_keeps_the_metadata_and_bumps_the_epochs(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as first:
        (topic,) = await create_topics(first, NewTopic("orders", 3, 1, config={"retention.ms": "86400000"}))
        before, cluster_id, broker = first.image, first.cluster_id, first.registration
    async with start_controller(tmp_path) as second:
        assert second.cluster_id == cluster_id
        again = second.image.topics["orders"]
        assert (again.topic_id, again.partitions, again.config) == (
            topic.topic_id,
            topic.partitions,
            {"retention.ms": "86400000"},
        )
        assert second.image.topic_names == before.topic_names
        assert second.image.controller_epoch == before.controller_epoch + 1
        assert broker is not None
        assert second.registration is not None
        assert second.registration.epoch > broker.epoch
        await create_topics(second, NewTopic("more", 1, 1))


async def test_cluster_id_of_the_log_dirs_must_match_the_store(tmp_path: Path) -> None:
    clock = CountingClock()
    async with open_store(tmp_path / "zk", clock) as store:
        assert (
            await broker_registration.prepare_cluster(store, "khgGIW-wQ9-jiTWI2oHo1g", clock)
            == "khgGIW-wQ9-jiTWI2oHo1g"
        )
        assert await broker_registration.prepare_cluster(store, None, clock) == "khgGIW-wQ9-jiTWI2oHo1g"
        with pytest.raises(StartError, match="belong to cluster eCjo"):
            await broker_registration.prepare_cluster(store, "eCjoMik0TKymiqIbJegi8g", clock)


async def test_new_cluster_takes_the_configured_id_and_then_rejects_another(tmp_path: Path) -> None:
    clock = CountingClock()
    async with open_store(tmp_path / "zk", clock) as store:
        assert await broker_registration.prepare_cluster(store, None, clock, "wanted") == "wanted"
        with pytest.raises(StartError, match="INCONSISTENT_CLUSTER_ID"):
            await broker_registration.prepare_cluster(store, None, clock, "another")


async def test_duplicate_broker_id_fails_startup(tmp_path: Path) -> None:
    with pytest.raises(StartError, match=r"already registered with broker\.id=0"):
        async with start_controller(tmp_path, other_brokers=(BrokerImage(0, 0, ()),)):
            pass


async def test_legacy_topic_znode_gets_a_topic_id_and_partition_states(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        await cluster.store.create("/brokers/topics/old", b'{"version":1,"partitions":{"0":[0],"1":[0]}}')
    async with start_controller(tmp_path) as cluster:
        topic = cluster.image.topics["old"]
        assert len(topic.partitions) == 2
        written = znodes.parse_topic("old", await cluster.data("/brokers/topics/old"))
        assert (written.topic_id, written.version) == (topic.topic_id, 3)
        assert await cluster.data("/brokers/topics/old/partitions/1/state") == (
            b'{"controller_epoch":2,"leader":0,"version":1,"leader_epoch":0,"isr":[0]}'
        )
    async with start_controller(tmp_path) as cluster:
        assert cluster.image.topics["old"].topic_id == topic.topic_id


async def test_interrupted_topic_creation_is_completed_at_startup(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        await create_topics(cluster, NewTopic("t", 3, 1))
        for leaf in ("2/state", "2", "1/state"):
            await cluster.store.delete(f"/brokers/topics/t/partitions/{leaf}")
    async with start_controller(tmp_path) as cluster:
        assert [each.leader for each in cluster.image.topics["t"].partitions] == [0, 0, 0]
        assert not await cluster.is_absent("/brokers/topics/t/partitions/1/state")
        assert not await cluster.is_absent("/brokers/topics/t/partitions/2/state")


async def test_interrupted_topic_deletion_is_completed_at_startup(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        await create_topics(cluster, NewTopic("t", 2, 1))
        await cluster.store.create("/admin/delete_topics/t")
        await cluster.store.create("/admin/delete_topics/never-there")
    async with start_controller(tmp_path) as cluster:
        assert "t" not in cluster.image.topics
        assert await cluster.tree("/brokers/topics") == {}
        assert await cluster.tree("/config/topics") == {}
        assert await cluster.tree("/admin/delete_topics") == {}


async def test_partitions_led_by_a_dead_broker_get_a_new_leader_or_none(tmp_path: Path) -> None:
    async with start_controller(tmp_path, other_brokers=(BrokerImage(1, 0, ENDPOINTS),)) as cluster:
        await create_topics(cluster, NewTopic("t", assignments=[(0, (1, 0)), (1, (0, 1))]))
        await create_topics(cluster, NewTopic("alone", assignments=[(0, (1,))]))
    async with start_controller(tmp_path) as cluster:
        partitions = cluster.image.topics["t"].partitions + cluster.image.topics["alone"].partitions
        assert [(each.leader, each.isr, each.leader_epoch) for each in partitions] == [
            (0, (0,), 1),
            (0, (0,), 1),
            (-1, (1,), 1),
        ]
        assert await cluster.data("/brokers/topics/t/partitions/0/state") == (
            b'{"controller_epoch":2,"leader":0,"version":1,"leader_epoch":1,"isr":[0],"whole":{"0":1}}'
        )
        _, stat = await cluster.store.get("/brokers/topics/t/partitions/0/state")
        assert stat.version == partitions[0].partition_epoch == 1


async def test_unreadable_topic_znode_is_isolated_and_can_be_deleted(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        await create_topics(cluster, NewTopic("t", 1, 1))
        await cluster.store.create("/brokers/topics/bad", b"{")
    async with start_controller(tmp_path) as cluster:
        assert (set(cluster.image.topics), cluster.image.unreadable) == ({"t"}, {"bad"})
        (rejected,) = await cluster.controller.topics.create([NewTopic("bad", 1, 1)])
        assert error_code_of(rejected) is ErrorCode.TOPIC_ALREADY_EXISTS
        assert await cluster.controller.topics.delete(["bad"]) == [None]
        assert await cluster.is_absent("/brokers/topics/bad")
        await create_topics(cluster, NewTopic("bad", 1, 1))


async def test_startup_publishes_pending_deletions_so_that_their_logs_are_deleted(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        (created,) = await create_topics(cluster, NewTopic("t", 2, 1))
        await cluster.store.create("/admin/delete_topics/t")
    seen: list[tuple[set[str], set[bytes]]] = []
    async with start_controller(
        tmp_path,
        subscriber=lambda _, new: seen.append(({*new.topics}, {*new.deleted})),
    ) as cluster:
        assert seen == [(set(), {created.topic_id}), (set(), set())]


# -- notifications and leadership --------------------------------------------------------------------------------------


async def test_subscribers_and_waiters_are_notified_before_a_change_returns(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        seen: list[tuple[set[str], set[str]]] = []
        cluster.metadata.subscribe(lambda old, new: seen.append((set(old.topics), set(new.topics))))
        woken: list[ClusterImage] = []

        async def wait(task_status: trio.TaskStatus[None]) -> None:
            task_status.started()
            await cluster.metadata.wait_change()
            woken.append(cluster.metadata.image)

        async with trio.open_nursery() as nursery:
            await nursery.start(wait)
            await create_topics(cluster, NewTopic("t", 1, 1))
            assert seen == [(set(), {"t"})]
        assert woken == [cluster.image]
        await cluster.controller.topics.delete(["t"])
        assert seen[1:] == [({"t"}, set())]


async def test_a_deposed_controller_changes_nothing(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        await cluster.store.set("/controller_epoch", b"2")
        (result,) = await cluster.controller.topics.create([NewTopic("t", 1, 1)])
        assert error_code_of(result) is ErrorCode.NOT_CONTROLLER
        assert await cluster.tree("/brokers/topics") == {}
        assert cluster.image.topics == {}


async def test_broker_that_lost_the_election_returns_not_controller(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        await cluster.store.delete("/brokers/ids/0")
        await cluster.store.set("/controller", znodes.format_controller(5, 1))
        await cluster.controller.start(cluster.cluster_id, BrokerImage(0, 0, ()))
        assert not cluster.controller.active
        assert cluster.image.controller_id == 5
        (result,) = await cluster.controller.topics.create([NewTopic("t", 1, 1)])
        assert error_code_of(result) is ErrorCode.NOT_CONTROLLER
        assert [error_code_of(each) for each in await cluster.controller.topics.delete(["t"])] == [
            ErrorCode.NOT_CONTROLLER
        ]


async def test_unclean_restart_bumps_the_leader_epochs(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        await create_topics(cluster, NewTopic("t", 2, 1))
        for died, epoch in ((False, 0), (True, 1)):
            await cluster.store.delete("/brokers/ids/0")
            await cluster.controller.start(cluster.cluster_id, BrokerImage(0, 0, ENDPOINTS), died)
            assert [each.leader_epoch for each in cluster.image.topics["t"].partitions] == [epoch] * 2
            data, stat = await cluster.store.get("/brokers/topics/t/partitions/1/state")
            assert f'"leader_epoch":{epoch},'.encode() in (data or b"")
            assert stat.version == epoch


async def test_topic_from_another_writer_is_loaded_after_a_conflict(tmp_path: Path) -> None:
    async with start_controller(tmp_path) as cluster:
        await cluster.store.create("/brokers/topics/t", b'{"version":1,"partitions":{"0":[0]}}')
        (result,) = await cluster.controller.topics.create([NewTopic("t", 1, 1)])
        assert error_code_of(result) is ErrorCode.NOT_CONTROLLER
        (result,) = await cluster.controller.topics.create([NewTopic("t", 1, 1)])
        assert error_code_of(result) is ErrorCode.TOPIC_ALREADY_EXISTS
        assert len(cluster.image.topics["t"].partitions) == 1


async def test_restarted_replica_is_not_trusted_despite_a_newer_partition_state(tmp_path: Path) -> None:
    """The state is written after the broker has registered again, but before the controller has noticed that."""
    others = tuple(BrokerImage(each, 0, ENDPOINTS, transaction_version=2) for each in (1, 2))
    async with start_controller(tmp_path, other_brokers=others) as cluster:
        controller = cluster.controller
        await create_topics(cluster, NewTopic("t", assignments=[(0, (1, 2))]))
        await cluster.store.delete("/brokers/ids/2")
        await cluster.store.create("/brokers/ids/2", format_broker(others[1], 0), ephemeral=True)
        await controller.reassign({("t", 0): (2, 1)})
        # A topic from another writer makes the controller reload the metadata.
        await cluster.store.create("/brokers/topics/u", b'{"version":1,"partitions":{"0":[0]}}')
        await controller.topics.create([NewTopic("u", 1, 1)])
        await controller.update_brokers(await controller.registered_brokers.read())
        partition = cluster.image.topics["t"].partitions[0]
        assert 2 in partition.isr
        assert trusted_replicas(partition, incarnations_of(cluster.image.brokers)) == {1}


# -- full disk ---------------------------------------------------------------------------------------------------------


async def test_failed_write_changes_neither_the_store_nor_the_image(tmp_path: Path) -> None:
    disk = MemoryDisk()
    async with start_controller(tmp_path, files=disk) as cluster:
        await create_topics(cluster, NewTopic("t", 1, 1))
        before, tree = cluster.image, await cluster.tree()
        disk.capacity = disk.used_bytes + 10
        (result,) = await cluster.controller.topics.create([NewTopic("u", 1, 1)])
        assert error_code_of(result) is ErrorCode.KAFKA_STORAGE_ERROR
        assert [error_code_of(each) for each in await cluster.controller.topics.delete(["t"])] == [
            ErrorCode.KAFKA_STORAGE_ERROR
        ]
        assert set(cluster.image.topics) == set(before.topics)
        assert await cluster.tree() == tree
        disk.capacity = None
        await create_topics(cluster, NewTopic("u", 1, 1))
        assert set(cluster.image.topics) == {"t", "u"}


@pytest.mark.slower
async def test_partly_written_large_topic_is_hidden_until_it_is_completed(tmp_path: Path) -> None:
    disk = MemoryDisk()
    async with start_controller(tmp_path, files=disk) as cluster:
        disk.capacity = disk.used_bytes + 400_000
        (result,) = await cluster.controller.topics.create([NewTopic("large", 3000, 1)])
        assert error_code_of(result) is ErrorCode.KAFKA_STORAGE_ERROR
        assert cluster.image.topics == {}
        written = await cluster.tree("/brokers/topics/large/partitions")
        assert 0 < len(written) < 6000
        disk.capacity = None
        (result,) = await cluster.controller.topics.create([NewTopic("large", 3000, 1)])
        assert error_code_of(result) is ErrorCode.TOPIC_ALREADY_EXISTS
        assert all(each.leader == 0 for each in cluster.image.topics["large"].partitions)
        assert len(await cluster.tree("/brokers/topics/large/partitions")) == 6000
