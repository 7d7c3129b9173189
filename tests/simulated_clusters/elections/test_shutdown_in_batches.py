"""A broker with many partitions hands them over in batches, with the guarantees of a single handover."""

import logging
from contextlib import suppress
from functools import partial
from unittest.mock import Mock

import pytest
import trio

from pykbroker.errors import ApiError
from pykbroker.server.controller import batches
from pykbroker.server.controller.controller import Controller
from pykbroker.server.peers.shutdown_batch_tag import MAX_BYTES, TAG
from pykbroker.server.replication import handover
from pykbroker.server.replication.handover import MAX_RETRIES, RECONNECT_TIMEOUT_S
from tests.support.world.admin import create_topic_on, elect_leader
from tests.support.world.cluster import UNLIMITED_RETENTION
from tests.support.world.decorators import on_cluster
from wire.errors import ErrorCode
from wire.records.record import Record, build_batch
from zk.connection import Connection
from zk.errors import SessionMoved

SETTINGS = UNLIMITED_RETENTION | {
    "min.insync.replicas": "2",
    "auto.leader.rebalance.enable": "false",
    "replica.high.watermark.checkpoint.interval.ms": "3600000",
}
BATCH = build_batch([Record(0, 0, None, b"v")])


class Requests:
    """Records the size of each ControlledShutdown request's batch, or None, and calls `before` first."""

    def __init__(self):
        self.sizes = []

    async def before(self):
        pass


@pytest.fixture(autouse=True)
def requests(monkeypatch):
    recorded = Requests()
    original = Controller.controlled_shutdown

    async def record(controller, broker_id, broker_epoch, batch):
        recorded.sizes.append(batch and len(batch))
        await recorded.before()
        return await original(controller, broker_id, broker_epoch, batch)

    monkeypatch.setattr(batches, "PARTITIONS_PER_BATCH", 3)
    monkeypatch.setattr(Controller, "controlled_shutdown", record)
    return recorded


def states(cluster, broker_id):
    return cluster.brokers[broker_id].metadata.image.topics["t"].partitions


@pytest.mark.parametrize("is_controller", [False, True])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_only_the_current_batch_stops_writes(cluster, requests, is_controller, caplog):
    caplog.set_level(logging.INFO)
    await cluster.create_topic("t", 9)
    await trio.sleep(1)
    other = cluster.others(cluster.controller)[0]
    stopping = cluster.controller if is_controller else cluster.others(cluster.controller)[1]
    unwritable = []

    async def write_all():
        unwritable.append([])
        for state in states(cluster, other):
            with trio.move_on_after(0.1) as wait:
                assert not (await cluster.send_batch(state.leader, "t", BATCH, state.index)).error_code
            if wait.cancelled_caught:
                unwritable[-1].append(state.index)

    requests.before = write_all
    await cluster.stop(stopping)
    assert unwritable == [[0, 1, 2], [3, 4, 5], [6, 7, 8], []]
    assert "Shutting down: handing over 9 partitions" in caplog.text


@pytest.mark.slower(keep=["0-0", "0.01-1", "0.04-0", "5-1"])
@pytest.mark.parametrize("returning", [0, 1])
@pytest.mark.parametrize("second_after_s", [0, 0.01, 0.04, 5])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_one_replica_serves_all_that_was_acknowledged_during_the_stops(
    cluster, second_after_s, returning
):
    replicas = cluster.others(cluster.controller)
    acknowledged = {f"t{number}": 0 for number in range(8)}
    for number, topic in enumerate(acknowledged):
        await create_topic_on(cluster, topic, *(replicas if number % 2 else reversed(replicas)))

    async def write(topic):
        with suppress(OSError, trio.BrokenResourceError):
            while not (await cluster.send_batch(cluster.partition(topic).leader, topic, BATCH)).error_code:
                acknowledged[topic] += 1

    await trio.sleep(1)
    async with trio.open_nursery() as nursery:
        for topic in acknowledged:
            nursery.start_soon(write, topic)
        await trio.sleep(0.05)
        nursery.start_soon(cluster.stop, replicas[0])
        await trio.sleep(second_after_s)
        await cluster.stop(replicas[1])
    await cluster.start(replicas[returning])
    for topic, count in acknowledged.items():
        assert len(await cluster.consume(topic)) >= count > 0


@on_cluster(SETTINGS, delay_s=0.001)
async def test_leader_does_not_wait_for_a_departed_follower_outside_the_isr(cluster, requests):
    await cluster.create_topic("t", 6)
    controller = cluster.controller
    stopping = cluster.others(controller)[0]
    # The broker keeps fetching after this, but may not rejoin.
    epoch = cluster.brokers[stopping].registration.last_epoch
    await cluster.brokers[controller].controller.state_machine.controlled_shutdown(stopping, epoch)
    await trio.sleep(2)
    await cluster.brokers[stopping].replication.controlled_shutdown()
    for state in states(cluster, controller):
        assert not (
            await cluster.send_batch(state.leader, "t", BATCH, state.index, timeout_ms=500)
        ).error_code


@on_cluster(SETTINGS, delay_s=0.001)
async def test_leader_does_not_wait_for_a_follower_that_caught_up_during_the_batches(
    cluster, requests, monkeypatch
):
    await cluster.create_topic("t", 9)
    controller = cluster.controller
    stopping = cluster.others(controller)[0]
    epoch = cluster.brokers[stopping].registration.last_epoch
    await cluster.brokers[controller].controller.state_machine.controlled_shutdown(stopping, epoch)
    await trio.sleep(2)
    next_epochs = [each.leader_epoch + 1 for each in states(cluster, controller)]
    monkeypatch.setattr(handover, "MAX_BATCHING_S", 0)
    await cluster.brokers[stopping].replication.controlled_shutdown()
    assert requests.sizes == [3, None]
    for state in states(cluster, controller):
        row = await cluster.send_batch(state.leader, "t", BATCH, state.index, timeout_ms=500)
        assert not row.error_code
    assert [each.leader_epoch for each in states(cluster, controller)] == next_epochs


@pytest.mark.parametrize("alone_count", [1, 3])
@on_cluster(SETTINGS | {"min.insync.replicas": "1"}, delay_s=0.001)
async def test_sole_isr_member_fetches_if_it_becomes_a_follower_during_the_batches(
    cluster, requests, alone_count
):
    controller = cluster.controller
    stopping, returning = cluster.others(controller)
    for number in range(alone_count):
        await create_topic_on(cluster, f"alone{number}", returning, stopping)
    for number in range(18):
        await create_topic_on(cluster, f"t{number}", controller, stopping)
    await cluster.stop(returning)
    await cluster.wait_until(lambda: cluster.isr("alone0") == {stopping})
    requests.sizes.clear()
    requests.before = partial(trio.sleep, 0.8)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.stop, stopping)
        await cluster.wait_until(lambda: len(requests.sizes) == 2)
        await cluster.start(returning)
        await cluster.wait_until(lambda: cluster.isr("alone0") == {stopping, returning})
        assert await elect_leader(cluster, "alone0") == 0
        row = await cluster.send_batch(returning, "alone0", BATCH, timeout_ms=500)
        assert not row.error_code
        assert None not in requests.sizes


@on_cluster(SETTINGS | {"min.insync.replicas": "1"}, delay_s=0.001)
async def test_batches_end_if_an_isr_shrinks_to_the_stopping_broker_during_its_batch(cluster, requests):
    stopping, other = cluster.others(cluster.controller)
    await create_topic_on(cluster, "alone", other, stopping)
    for number in range(8):
        await create_topic_on(cluster, f"t{number}", cluster.controller, stopping)
    await trio.sleep(1)

    async def stop_other():
        requests.before = trio.lowlevel.checkpoint
        await cluster.stop(other)

    requests.before = stop_other
    await cluster.stop(stopping)
    assert requests.sizes == [3, None, None]  # The second request is the other broker's.


@on_cluster(SETTINGS, delay_s=0.001)
async def test_controller_of_an_earlier_version_gets_no_batch(cluster, requests):
    await cluster.create_topic("t", 9)
    controller = cluster.controller
    stopping = cluster.others(controller)[0]
    metadata = cluster.brokers[stopping].metadata
    earlier = metadata.image.brokers[controller]._replace(accepts_shutdown_batches=False)
    metadata.swap(metadata.image._replace(brokers={**metadata.image.brokers, controller: earlier}))
    await cluster.stop(stopping)
    assert requests.sizes == [None]


@on_cluster(SETTINGS | {"zookeeper.session.timeout.ms": "30000"}, delay_s=0.001)
async def test_hung_broker_ends_the_batches(cluster, requests):
    await cluster.create_topic("t", 30)
    await trio.sleep(1)
    controller = cluster.controller
    stopping, hung = cluster.others(controller)
    cluster.pause(hung)
    await cluster.brokers[stopping].replication.controlled_shutdown()
    assert requests.sizes == [3, None]
    assert not any(stopping in each.isr for each in states(cluster, controller))


@pytest.mark.parametrize(("s_per_partition", "batch_count"), [(0, 6), (1, 8)], ids=["hundreds", "thousands"])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_rest_moves_at_once_when_time_runs_short(
    cluster, requests, monkeypatch, s_per_partition, batch_count
):
    monkeypatch.setattr(batches, "BATCHING_S_PER_PARTITION", s_per_partition)
    await cluster.create_topic("t", 30)
    await trio.sleep(1)
    requests.before = partial(trio.sleep, 0.9)
    await cluster.stop(cluster.others(cluster.controller)[0])
    assert requests.sizes == [3] * batch_count + [None]


@on_cluster(SETTINGS, delay_s=0.001)
async def test_successor_that_hangs_after_long_batches_leaves_time_for_the_flush(
    cluster, requests, monkeypatch
):
    monkeypatch.setattr(batches, "BATCHING_S_PER_PARTITION", 1)
    stopping, successor = cluster.others(cluster.controller)
    for number in range(30):
        await create_topic_on(cluster, f"t{number}", stopping, successor)
    await trio.sleep(5)

    async def hang_in_the_ninth_batch():
        if requests.sizes[-1] is not None:
            await trio.sleep(0.6)
        if len(requests.sizes) == 9:
            cluster.pause(successor)

    requests.before = hang_in_the_ninth_batch
    began = trio.current_time()
    await cluster.stop(stopping)
    assert requests.sizes == [3] * 9 + [None]
    assert trio.current_time() - began < 8


@on_cluster(SETTINGS, brokers=4, delay_s=0.001)
async def test_crash_is_handled_before_the_remaining_batches(cluster, requests):
    await cluster.create_topic("t", 40)
    await trio.sleep(1)
    controller = cluster.controller
    stopping, crashed, _ = cluster.others(controller)
    requests.before = partial(trio.sleep, 0.3)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.stop, stopping)
        await cluster.wait_until(lambda: len(requests.sizes) == 2)
        cluster.kill(crashed)
        await cluster.wait_until(lambda: all(each.leader != crashed for each in states(cluster, controller)))
        assert any(each.leader == stopping for each in states(cluster, controller))


@on_cluster(SETTINGS, delay_s=0.001)
async def test_shutdown_continues_with_the_next_controller(cluster, requests):
    await cluster.create_topic("t", 9)
    controller = cluster.controller
    stopping, other = cluster.others(controller)

    async def kill_controller():
        if controller in cluster.brokers:
            cluster.kill(controller)

    requests.before = kill_controller
    await cluster.brokers[stopping].replication.controlled_shutdown()
    assert {each.leader for each in states(cluster, other)} == {other}


def drop_store_connection_at_next_write(monkeypatch, broker, is_applied):
    """Close the connection instead of responding, as ZooKeeper does after an abandoned connection's late handshake."""
    submit = Connection.submit

    def reject_once(connection, operation, xid):
        if connection.session_id != broker.store.session_id:
            return submit(connection, operation, xid)
        monkeypatch.setattr(Connection, "submit", submit)
        if is_applied:
            submit(connection, operation, xid)
        raise SessionMoved(None)

    monkeypatch.setattr(Connection, "submit", reject_once)


@pytest.mark.parametrize("is_applied", [False, True])
@pytest.mark.parametrize("partitions", [3, 9])
@on_cluster(SETTINGS, delay_s=0.015)
async def test_controller_hands_over_after_its_store_connection_is_replaced(
    cluster, monkeypatch, caplog, partitions, is_applied
):
    await cluster.create_topic("t", partitions)
    await trio.sleep(5)
    stopping = cluster.controller
    others = cluster.others(stopping)
    drop_store_connection_at_next_write(monkeypatch, cluster.brokers[stopping], is_applied)
    await cluster.brokers[stopping].replication.controlled_shutdown()
    assert "the connection was lost before the response arrived" in caplog.text
    assert all(sorted(each.isr) == sorted(others) for each in states(cluster, others[0]))


@pytest.mark.parametrize("is_gone_before", [False, True])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_shutdown_waits_briefly_and_only_for_a_store_that_was_connected(
    cluster, requests, is_gone_before
):
    await cluster.create_topic("t", 3)
    await trio.sleep(5)
    stopping = cluster.brokers[cluster.others(cluster.controller)[0]]
    failed_at = []

    async def lose_store():
        cluster.kill_store()
        await trio.sleep(0.1)

    async def fail():
        if not is_gone_before:
            await lose_store()
        failed_at.append(trio.current_time())
        raise ApiError(ErrorCode.NOT_CONTROLLER)

    if is_gone_before:
        await lose_store()
    requests.before = fail
    with pytest.raises(ApiError):
        await stopping.replication.controlled_shutdown()
    assert len(failed_at) == 1
    waited_s = trio.current_time() - failed_at[0]
    assert waited_s == pytest.approx(0 if is_gone_before else RECONNECT_TIMEOUT_S, abs=0.1)


@on_cluster(SETTINGS)
async def test_shutdown_reports_the_error_of_its_last_retry(cluster, requests, caplog):
    requests.before = Mock(side_effect=ApiError(ErrorCode.NOT_CONTROLLER))
    await cluster.stop(cluster.others(cluster.controller)[0])
    assert requests.sizes == [None] * (1 + MAX_RETRIES)
    assert "Controlled shutdown failed; stopping" in caplog.text


@pytest.mark.parametrize("field", [b"", b"t", b"t-x", b"\xff-0", b"t-0," * MAX_BYTES], ids=len)
@on_cluster(SETTINGS)
async def test_malformed_batch_is_rejected(cluster, requests, field):
    response = await cluster.request_controller(
        "ControlledShutdown", 3, broker_id=0, unknown_tags={TAG: field}
    )
    assert response.error_code == ErrorCode.INVALID_REQUEST
    assert requests.sizes == []
