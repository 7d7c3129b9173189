"""Log incarnations keep a replica that silently lost records from leading, even if it is in the ISR."""

from __future__ import annotations

import json
from unittest.mock import AsyncMock

import pytest
import trio

from pykbroker.core.cluster.znodes import state_path
from pykbroker.core.controller.reassignment import is_reassigning
from pykbroker.log.checkpoints import RECOVERY_POINTS, read_offsets
from pykbroker.log.directories.log_incarnation import incarnation_continues, read_incarnation
from tests.support.world.admin import create_topic_where, create_topic_without_controller
from tests.support.world.client import fetch
from tests.support.world.cluster import STORE_HOST, UNLIMITED_RETENTION, Cluster, host_name
from tests.support.world.decorators import on_cluster

SETTINGS = UNLIMITED_RETENTION | {"auto.leader.rebalance.enable": "false"}
VALUES = [b"%d" % number for number in range(10)]
LOG = "/data/log/t-0/"


@pytest.mark.parametrize("shutdown", ["killed", "stopped"])
@on_cluster(SETTINGS)
async def test_log_restored_from_a_backup_does_not_truncate_other_replicas(
    cluster: Cluster, shutdown: str
) -> None:
    await cluster.create_topic("t")
    await cluster.produce("t", b"old")
    await cluster.wait_until_in_sync("t")
    copy = {path: data for path, data in cluster.host(0).disk.contents().items() if path.startswith(LOG)}
    for value in VALUES:
        await cluster.produce("t", value)
    await cluster.wait_until_in_sync("t")
    # All brokers stop, and the first to restart has an old backup of the log.
    if shutdown == "killed":
        cluster.kill_all()
    else:
        for each in (1, 2, 0):
            await cluster.stop(each)
    disk = cluster.host(0).disk
    for path in [path for path in disk.names if path.startswith(LOG)]:
        disk.unlink(path)
    for path, data in copy.items():
        disk.atomic_write(path, data)
    await cluster.start(0)
    await trio.sleep(15)
    # The other replicas still have the newer records.
    await cluster.start(1, 2)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"old", *VALUES]


@on_cluster(SETTINGS)
async def test_restored_logs_are_reported_in_one_line_and_only_in_the_first_run(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    for topic in "t", "u":
        await cluster.create_topic(topic)
        await cluster.produce(topic, b"old")
        await cluster.wait_until_in_sync(topic)
    await cluster.stop(0)
    disk = cluster.host(0).disk
    for path, data in disk.contents().items():
        if path.endswith("/partition.metadata"):
            disk.atomic_write(path, data)
    for expected in 1, 0:
        caplog.clear()
        await cluster.start(0)
        await trio.sleep(15)
        await cluster.wait_until_in_sync("t")
        assert caplog.text.count("was copied or restored from a backup") == expected
        assert caplog.text.count("Registering again") == expected
        await cluster.stop(0)


@on_cluster(SETTINGS, brokers=4)
async def test_partition_state_write_does_not_hide_an_unreported_data_loss(cluster: Cluster) -> None:
    topic, (leader, crashed, third) = await create_topic_without_controller(cluster)
    controller = cluster.controller
    for value in VALUES:
        await cluster.produce(topic, value)
    await cluster.wait_until(lambda: cluster.isr(topic) == {leader, crashed, third})
    # A follower restarts after a power cut, and the controller learns of it late.
    cluster.block_link(crashed, leader)
    cluster.host(crashed).crash()
    cluster.kill(crashed)
    async with trio.open_nursery() as nursery:

        async def delay_notifications() -> None:
            await trio.sleep(4.5)
            cluster.block_link(STORE_HOST, controller, one_way=True)

        nursery.start_soon(delay_notifications)
        await cluster.start(crashed)
    # The controller writes the partition's state. Then it and the leader die.
    with trio.move_on_after(0.3):
        await cluster.reassign(topic, leader, crashed, third, controller)
    cluster.kill(controller)
    cluster.kill(leader)
    cluster.heal()
    await trio.sleep(40)
    await cluster.start(leader, controller)
    assert await cluster.consume(topic) == VALUES


@pytest.mark.parametrize("replicas", [1, 3])
@on_cluster(SETTINGS)
async def test_loss_of_flushed_records_is_durably_recorded_before_the_first_append(
    cluster: Cluster, replicas: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    await cluster.create_topic("t", replicas=replicas)
    await cluster.produce("t", *VALUES)
    victim = await cluster.leader("t")
    await cluster.stop(victim)
    disk = cluster.host(victim).disk
    disk.atomic_write(f"{LOG}{0:020}.log", b"")
    incarnation = read_incarnation(disk, ["/data/log"])
    # The broker crashes before it can begin a new incarnation.
    monkeypatch.setattr("pykbroker.server.registration.Registration.renew_on_suspect_log", AsyncMock())
    await cluster.start(victim)
    await cluster.wait_until(lambda: any(each.topic == "t" for each in cluster.brokers[victim].replicas))

    crashed = disk.after_crash()
    assert read_offsets(crashed, "/data/log", RECOVERY_POINTS)["t", 0] == 0
    assert read_incarnation(crashed, ["/data/log"]) == incarnation
    assert incarnation_continues(crashed, cluster.brokers[victim].log_dirs.dirs, died=False) == (
        replicas == 1
    )


@pytest.mark.parametrize("fault", ["full disk", "missing directory", "power cut and full disk"])
@pytest.mark.parametrize("wait_s", [0, 70])
@on_cluster(SETTINGS | {"log.dirs": "/data/a,/data/b"})
async def test_loss_outlasts_a_restart_although_the_run_file_was_not_writable(
    cluster: Cluster, fault: str, wait_s: int
) -> None:
    for topic in "first", "t":
        await cluster.create_topic(topic)
    await cluster.produce("t", *VALUES)
    await cluster.wait_until_in_sync("t")
    victim = await cluster.leader("t")
    others = cluster.others(victim)
    if fault == "power cut and full disk":
        cluster.host(victim).crash()
        cluster.kill_all()
    else:
        for each in (*others, victim):
            await cluster.stop(each)
    disk = cluster.host(victim).disk
    if fault != "power cut and full disk":
        disk.inode(f"/data/b/t-0/{0:020}.log").truncate(0)
        await cluster.start(victim)
    if fault == "missing directory":
        disk.rename("/data/a", "/data/gone")
    else:
        disk.room = lambda _: 0
    if victim not in cluster.brokers:
        await cluster.start(victim)
    async with await cluster.connect(victim) as client:
        await fetch(client, "t")  # This opens the log.
    await trio.sleep(70)
    if fault == "missing directory":
        disk.rename("/data/gone", "/data/a")
    else:
        del disk.room
    await trio.sleep(wait_s)
    await cluster.stop(victim)

    await cluster.start(victim)
    await trio.sleep(15)
    await cluster.start(*others)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == VALUES


@pytest.mark.parametrize("delay_s", [0.4, 1.5])
@on_cluster(SETTINGS)
async def test_reassignment_completes_although_the_new_replica_is_slow_to_respond_to_the_controller(
    cluster: Cluster, delay_s: float
) -> None:
    topic = await create_topic_where(cluster, lambda state: cluster.controller != state.leader, replicas=1)
    (new,) = {*cluster.others(cluster.controller)} - {cluster.partition(topic).leader}
    slow = {host_name(new), host_name(cluster.controller)}
    cluster.world.network.delay = lambda start, end: delay_s * ({start, end} == slow)
    await cluster.reassign(topic, new)
    await cluster.wait_until(lambda: cluster.partition(topic).replicas == (new,))


@on_cluster(SETTINGS | {"zookeeper.session.timeout.ms": "18000"}, brokers=7, delay_s=0.002)
async def test_earlier_response_does_not_confirm_replicas_that_joined_the_isr_later(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    controller = cluster.controller
    leader, hanging, *new = cluster.others(controller)[:4]
    await cluster.create_topic("t", replicas=1)
    await cluster.reassign("t", leader, controller)
    await cluster.wait_until(lambda: cluster.partition("t").replicas == (leader, controller))
    await cluster.produce("t", *VALUES)
    # A retry for the topic begins, gets a response from the future replicas, and waits for the hanging broker.
    cluster.block_link(controller, hanging)
    with monkeypatch.context() as patch:
        patch.setattr("pykbroker.server.cluster.liveness_check.PROBE_TIMEOUT_S", 10)
        cluster.brokers[controller].controller.state_machine._defer([("t", 0)])
        await trio.sleep(1)
    partition = cluster.brokers[await cluster.leader("t")].replicas.partition("t", 0)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.reassign, "t", *new)
        while partition.followers is None or not partition.followers.maximal_isr.issuperset(new):  # noqa: ASYNC110 - no event to wait for
            await trio.sleep(0.001)
        for each in new:
            cluster.isolate(each)
            cluster.host(each).crash()
            cluster.kill(each)
    await trio.sleep(13)
    # The hanging broker has not learned of the reassignment.
    assert {leader, controller} < {*cluster.partition("t", known_by=controller).replicas}
    assert await cluster.consume("t") == VALUES


@on_cluster(SETTINGS, brokers=4, delay_s=0.002)
async def test_removed_replicas_keep_their_logs_until_the_new_replicas_respond(cluster: Cluster) -> None:
    # The controller must be an old replica, so that it does not lose power.
    topic = await create_topic_where(cluster, lambda state: cluster.controller in state.replicas, replicas=2)
    former = cluster.partition(topic).replicas
    new = sorted({0, 1, 2, 3} - {*former})
    for value in VALUES:
        await cluster.produce(topic, value)
    await cluster.wait_until(lambda: cluster.isr(topic) == {*former})
    leader = await cluster.leader(topic)
    partition = cluster.brokers[leader].replicas.partition(topic, 0)
    # The new replicas lose power just as the leader proposes them for the ISR.
    await cluster.reassign(topic, *new)
    while partition.followers is None or not partition.followers.maximal_isr.issuperset(new):  # noqa: ASYNC110 - no event to wait for
        await trio.sleep(0.0002)
    for each in new:
        cluster.host(each).crash()
        cluster.kill(each)
    await trio.sleep(13)
    assert await cluster.consume(topic) == VALUES
    # The reassignment completes when they return.
    await cluster.start(*new)
    await cluster.wait_until(lambda: cluster.isr(topic) == {*new})
    assert await cluster.consume(topic) == VALUES


@on_cluster(SETTINGS)
async def test_single_replica_partition_can_grow_and_be_reassigned(cluster: Cluster) -> None:
    await cluster.create_topic("t", replicas=1)
    await cluster.produce("t", *VALUES)
    (first,) = cluster.partition("t").replicas
    others = cluster.others(first)
    for requested in ([first, *others], others[:1], [first]):
        await cluster.reassign("t", *requested)
        await cluster.wait_until(lambda requested=requested: cluster.isr("t") == {*requested})
        await cluster.wait_until(lambda: not is_reassigning(cluster.partition("t")))
    assert await cluster.consume("t") == VALUES


@on_cluster(SETTINGS)
async def test_partition_state_without_incarnations_lets_the_first_broker_lead(cluster: Cluster) -> None:
    """An older release wrote the state, and all brokers were killed before it was rewritten."""
    await cluster.create_topic("t")
    await cluster.produce("t", b"old")
    await cluster.wait_until_in_sync("t")
    store, path = cluster.brokers[cluster.controller].store, state_path("t", 0)
    state = json.loads((await store.get(path))[0] or b"")
    del state["whole"]
    await store.set(path, json.dumps(state).encode())
    cluster.kill_all()
    await cluster.start(0)
    with trio.fail_after(15):  # The other brokers' sessions have to expire.
        assert await cluster.leader("t") == 0
