"""The session of a dead broker ends within a second, and that of a running broker does not."""

from __future__ import annotations

import socket

import pytest
import trio

from pykbroker.core.cluster.znodes import broker_path
from pykbroker.server.cluster.crash_detection import OFFERS, is_refusal
from tests.support.world.admin import create_topic_on
from tests.support.world.client import batch_of
from tests.support.world.cluster import NO_CRASH_DETECTION, STORE_HOST, UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster
from tests.support.world.voters import VotingCluster, on_voting_cluster
from wire.errors import ErrorCode

SETTINGS = UNLIMITED_RETENTION | {"min.insync.replicas": "2", "auto.leader.rebalance.enable": "false"}
SESSION_S = 6


def sessions(cluster: Cluster) -> dict[int, int]:
    """Return the session that owns each broker's registration."""
    nodes = cluster.znodes.tree.nodes
    return {each: nodes[broker_path(each)].ephemeral_owner for each in range(3) if broker_path(each) in nodes}


async def settle(cluster: Cluster) -> int:
    """Create a topic whose leader is not the controller, and return that leader after the store has reached all brokers."""
    await cluster.wait_until(lambda: cluster.controller in cluster.brokers and len(sessions(cluster)) == 3)
    others = cluster.others(cluster.controller)
    await create_topic_on(cluster, "t", *others, cluster.controller)
    await cluster.produce("t", b"a")
    await trio.sleep(2)
    return others[0]


async def stall_after_kill(cluster: Cluster, victim: int) -> float:
    """Return the virtual seconds until a write succeeds."""
    began = trio.current_time()
    cluster.kill(victim)
    await cluster.produce("t", b"b")
    assert await cluster.consume("t") == [b"a", b"b"]
    return trio.current_time() - began


def reject_traffic(cluster: Cluster, broker_id: int, *hosts: str) -> None:
    for host in hosts:
        cluster.world.network.reject_traffic(host, f"b{broker_id}")
        cluster.world.network.reject_traffic(f"b{broker_id}", host)


@pytest.mark.parametrize("victim", range(3))
@on_cluster(SETTINGS, delay_s=0.001)
async def test_writes_resume_within_a_second_with_a_separate_store(cluster: Cluster, victim: int) -> None:
    await settle(cluster)
    assert await stall_after_kill(cluster, victim) < 1


@pytest.mark.parametrize("victim", range(3))
@on_voting_cluster()
async def test_writes_resume_within_a_second_with_a_quorum(nodes: VotingCluster, victim: int) -> None:
    await settle(nodes)
    assert await stall_after_kill(nodes, victim) < 1


@pytest.mark.parametrize("uses_leader", [True, False], ids=["quorum leader", "quorum follower"])
@on_voting_cluster()
async def test_crash_of_a_node_that_is_no_voter_is_detected(nodes: VotingCluster, uses_leader: bool) -> None:
    nodes.node_overrides[3] = {"process.roles": "broker"}
    for _ in range(20):  # The broker connects to a random voter.
        await nodes.start(3)
        session_id = nodes.brokers[3].store.session_id
        await trio.sleep(2)
        peers = {each.peer_host for each in nodes.world.network.sources.values() if is_store_connection(each)}
        if (f"b{nodes.quorum_leader}" in peers) == uses_leader:
            break
        await nodes.stop(3)
    else:
        pytest.fail("the broker always chose another voter")
    nodes.kill(3)
    await trio.sleep(0.5)
    assert session_id not in nodes.znodes.sessions


def is_store_connection(source: object) -> bool:
    return source.owner.host_name == "b3" and getattr(source, "peer_port", None) == 9093


@on_cluster(SETTINGS | NO_CRASH_DETECTION, delay_s=0.001)
async def test_setting_turns_the_detection_off(cluster: Cluster) -> None:
    leader = await settle(cluster)
    assert OFFERS not in cluster.znodes.tree.nodes
    assert await stall_after_kill(cluster, leader) > SESSION_S / 2


@on_cluster(SETTINGS, delay_s=0.001)
async def test_session_without_an_offer_keeps_its_timeout(cluster: Cluster) -> None:
    """This is how version 1.1.0, Apache Kafka and all other ZooKeeper clients appear to the store."""
    leader = await settle(cluster)
    await cluster.stop(leader)
    cluster.settings |= NO_CRASH_DETECTION
    await cluster.start(leader)
    await trio.sleep(2)
    cluster.kill(leader)
    await trio.sleep(SESSION_S / 2)
    assert leader in sessions(cluster)


@on_cluster(SETTINGS, delay_s=0.001)
async def test_paused_broker_keeps_its_session_even_if_its_connection_is_reset(cluster: Cluster) -> None:
    leader, before = await settle(cluster), sessions(cluster)
    cluster.pause(leader)
    reject_traffic(cluster, leader, STORE_HOST)
    cluster.heal()
    await trio.sleep(SESSION_S / 3)
    cluster.resume(leader)
    await trio.sleep(2 * SESSION_S)
    assert sessions(cluster) == before


@on_cluster(SETTINGS, delay_s=0.001)
async def test_connection_timeout_is_no_evidence(cluster: Cluster) -> None:
    leader = await settle(cluster)
    cluster.world.network.block_connections(STORE_HOST, f"b{leader}")
    assert await stall_after_kill(cluster, leader) > SESSION_S / 2


@on_cluster(SETTINGS, delay_s=0.001)
async def test_address_that_has_always_refused_the_store_is_no_evidence(cluster: Cluster) -> None:
    leader = await settle(cluster)
    await cluster.stop(leader)
    cluster.world.network.reject_traffic(STORE_HOST, f"b{leader}")
    await cluster.start(leader)
    await trio.sleep(2)
    before = sessions(cluster)
    reject_traffic(cluster, leader, STORE_HOST)
    await trio.sleep(1)
    cluster.heal()
    await trio.sleep(2 * SESSION_S)
    assert sessions(cluster) == before


@on_cluster(SETTINGS, delay_s=0.001)
async def test_restarted_store_ends_no_session(cluster: Cluster) -> None:
    await settle(cluster)
    before = sessions(cluster)
    cluster.kill_store()
    await trio.sleep(1)
    await cluster.start_store()
    await trio.sleep(2 * SESSION_S)
    assert sessions(cluster) == before


@pytest.mark.slower(keep=["killed-0", "killed-2", "stopped-1"])
@pytest.mark.parametrize("victim", range(3))
@pytest.mark.parametrize("is_killed", [True, False], ids=["killed", "stopped"])
@on_voting_cluster()
async def test_restarted_voter_ends_no_other_session(
    nodes: VotingCluster, victim: int, is_killed: bool
) -> None:
    await settle(nodes)
    before = sessions(nodes)
    if is_killed:
        nodes.kill(victim)
    else:
        await nodes.stop(victim)
    await trio.sleep(1)
    await nodes.start(victim)
    restarted = nodes.brokers[victim].store.session_id
    await trio.sleep(3 * SESSION_S)
    assert sessions(nodes) == before | {victim: restarted}


@pytest.mark.parametrize("downtime_s", [0, 0.1, 0.2, 0.3])
@on_cluster(SETTINGS, delay_s=0.01)
async def test_quickly_restarted_broker_keeps_its_new_session(cluster: Cluster, downtime_s: float) -> None:
    leader = await settle(cluster)
    cluster.kill(leader)
    await trio.sleep(downtime_s)
    await cluster.start(leader)
    restarted = cluster.brokers[leader].store.session_id
    await trio.sleep(2 * SESSION_S)
    assert sessions(cluster)[leader] == restarted


@pytest.mark.parametrize("acks", [1, -1])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_false_verdict_loses_no_acknowledged_record(cluster: Cluster, acks: int) -> None:
    leader = await settle(cluster)
    reject_traffic(cluster, leader, STORE_HOST, *(f"b{each}" for each in cluster.others(leader)))
    errors = set()
    for _ in range(20):
        await trio.sleep(0.05)
        errors.add(
            (await cluster.send_batch(leader, "t", batch_of(b"x"), acks=acks, timeout_ms=50)).error_code
        )
    assert leader not in sessions(cluster), "the verdict was reached"
    assert ErrorCode.NONE not in errors
    cluster.heal()
    await cluster.wait_until_in_sync("t")
    await cluster.produce("t", b"b")
    assert await cluster.consume("t") == [b"a", b"b"]


@on_cluster(SETTINGS, delay_s=0.001)
async def test_remembered_address_is_no_evidence(cluster: Cluster) -> None:
    leader = await settle(cluster)
    cluster.world.network.lookup_errors[STORE_HOST] = socket.EAI_AGAIN
    assert await stall_after_kill(cluster, leader) > SESSION_S / 2


@on_cluster(SETTINGS, delay_s=0.001)
async def test_refusal_at_another_address_than_the_one_that_accepted_is_no_evidence(cluster: Cluster) -> None:
    leader, network = await settle(cluster), cluster.world.network
    await trio.sleep(60)  # The store's next regular lookup is far away.
    network.stale_addresses[f"b{leader}"] = network.host("other").host_name
    assert await stall_after_kill(cluster, leader) > SESSION_S / 2


@pytest.mark.parametrize("sessions_later", [0, 2])
@on_cluster(SETTINGS, delay_s=0.001)
async def test_crash_of_a_broker_at_the_stale_address_of_another_does_not_end_that_session(
    cluster: Cluster, sessions_later: int
) -> None:
    moved, network = await settle(cluster), cluster.world.network
    crashed = next(each for each in cluster.others(moved) if each != cluster.controller)
    await cluster.stop(moved)
    network.stale_addresses[f"b{moved}"] = f"b{crashed}"
    await cluster.start(moved)
    await trio.sleep(2)
    session_id = sessions(cluster)[moved]
    cluster.kill(crashed)
    await trio.sleep(sessions_later * SESSION_S)
    reject_traffic(cluster, moved, STORE_HOST)
    await trio.sleep(1)
    assert session_id in cluster.znodes.sessions


@on_cluster(SETTINGS, delay_s=0.001)
async def test_crash_is_detected_after_a_stale_name_is_corrected(cluster: Cluster) -> None:
    moved, network = await settle(cluster), cluster.world.network
    await cluster.stop(moved)
    network.stale_addresses[f"b{moved}"] = f"b{cluster.controller}"
    await cluster.start(moved)
    await trio.sleep(2)
    cluster.heal()
    await trio.sleep(10)
    cluster.kill(moved)
    await trio.sleep(1)
    assert moved not in sessions(cluster)


def caused_by(cause: BaseException) -> OSError:
    error = OSError("all attempts to connect failed")
    error.__cause__ = cause
    return error


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (ConnectionRefusedError(), True),
        (caused_by(ExceptionGroup("", [ConnectionRefusedError(), ConnectionRefusedError()])), True),
        (caused_by(ExceptionGroup("", [ConnectionRefusedError(), TimeoutError()])), False),
        (caused_by(trio.TooSlowError()), False),
        (ConnectionResetError(), False),
    ],
)
def test_host_refuses_only_if_all_of_its_addresses_do(error: OSError, expected: bool) -> None:
    assert is_refusal(error) is expected
