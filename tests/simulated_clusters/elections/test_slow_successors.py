"""A controlled shutdown finds successors that are slow to accept a connection, and does not wait for hopeless ones."""

import pytest
import trio

from pykbroker.server.cluster.liveness_check import PROBE_TIMEOUT_S
from pykbroker.server.controller import batches
from pykbroker.server.controller.controller import SUCCESSOR_TIMEOUT_S
from pykbroker.server.peers.identity_check import ExpectedBroker
from tests.support.world.admin import create_topic_on
from tests.support.world.decorators import on_cluster

SETTINGS = {"auto.leader.rebalance.enable": "false", "zookeeper.session.timeout.ms": "30000"}
GIVING_UP = "is shutting down without handing over"


def slow_down_handshakes(monkeypatch):
    verify = ExpectedBroker.verify

    async def verify_slowly(*arguments):
        await trio.sleep(1.2 * PROBE_TIMEOUT_S)
        await verify(*arguments)

    monkeypatch.setattr(ExpectedBroker, "verify", verify_slowly)


async def hand_over(cluster, broker_id):
    """Return how long the handover takes."""
    began = trio.current_time()
    await cluster.brokers[broker_id].replication.controlled_shutdown()
    return trio.current_time() - began


def isr_members(cluster, known_by):
    partitions = cluster.brokers[known_by].metadata.image.topics["t"].partitions
    return {broker_id for each in partitions for broker_id in each.isr}


@on_cluster(SETTINGS, delay_s=0.001)
async def test_handover_needs_no_new_connection(cluster, monkeypatch):
    await cluster.create_topic("t", 3)
    await trio.sleep(5)
    stopping = cluster.controller
    others = cluster.others(stopping)
    slow_down_handshakes(monkeypatch)
    assert await hand_over(cluster, stopping) < PROBE_TIMEOUT_S
    assert isr_members(cluster, others[0]) == {*others}


@on_cluster(SETTINGS, delay_s=0.001)
async def test_new_controller_repeats_the_handover_until_its_connections_are_open(
    cluster, monkeypatch, caplog
):
    await cluster.create_topic("t", 3)
    stopping = cluster.others(cluster.controller)[0]
    others = cluster.others(stopping)
    await cluster.elect_controller(stopping)
    slow_down_handshakes(monkeypatch)
    assert await hand_over(cluster, stopping) > PROBE_TIMEOUT_S
    assert isr_members(cluster, others[0]) == {*others}
    assert GIVING_UP not in caplog.text


@on_cluster(SETTINGS, delay_s=0.001)
async def test_hung_successor_is_reported_and_leaves_time_for_the_flush(cluster, caplog):
    stopping = cluster.controller
    hung = cluster.others(stopping)[0]
    await create_topic_on(cluster, "t", stopping, hung)
    await trio.sleep(5)
    cluster.pause(hung)
    assert await hand_over(cluster, stopping) < SUCCESSOR_TIMEOUT_S + 3
    assert f"Broker {stopping} {GIVING_UP} 1 partitions" in caplog.text


@pytest.mark.parametrize("partitions", [3, 30])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_brokers_that_stop_together_do_not_wait_for_each_other(
    cluster, monkeypatch, caplog, partitions
):
    monkeypatch.setattr(batches, "PARTITIONS_PER_BATCH", 3)
    await cluster.create_topic("t", partitions)
    await trio.sleep(5)
    began = trio.current_time()
    async with trio.open_nursery() as nursery:
        for broker_id in cluster.brokers:
            nursery.start_soon(hand_over, cluster, broker_id)
    assert trio.current_time() - began < SUCCESSOR_TIMEOUT_S / 2
    assert GIVING_UP not in caplog.text
