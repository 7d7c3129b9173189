"""Voters that are configured only by address follow the same membership rules as those of controller.quorum.voters."""

from __future__ import annotations

import pytest
import trio

from pykbroker.server.cluster.voter import QuorumVoter, VoterStore
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.world.voters import VotingCluster, on_voting_cluster
from zk.ensemble.voter_set import read_voter_set

LONG_S = 30  # Many elections could complete in this time.
MEMBERSHIP = "/data/zk/version-2/membership"


def servers(*ids: int, ports: dict[int, int] | None = None) -> dict[str, str]:
    addresses = (f"b{each}:{(ports or {}).get(each, 9093)}" for each in ids)
    return {
        "advertised.listeners": "PLAINTEXT://b{id}:9092",
        "controller.quorum.voters": "",
        "controller.quorum.bootstrap.servers": ",".join(addresses),
    }


def recorded_ids(nodes: VotingCluster, node: int) -> list[int]:
    voter_set = read_voter_set(nodes.voter(node).replica.database.tree)
    assert voter_set is not None
    return [each.node_id for each in voter_set.voters]


async def wait_until_members(nodes: VotingCluster, *ids: int) -> None:
    await nodes.wait_until(lambda: not any(nodes.voter(each).replica.is_provisional for each in ids))


def new_voter(nodes: VotingCluster, node: int) -> QuorumVoter:
    store = nodes.new_broker(node).metadata_store
    assert isinstance(store, VoterStore)
    return store.voter


async def run_without_quorum(nodes: VotingCluster, *ids: int) -> None:
    """Run the voters of some nodes for a while, and check that none of them ever serves."""
    voters = [new_voter(nodes, each) for each in ids]
    replicas = [each.replica for each in voters]
    epochs = [each.current_epoch for each in replicas]
    async with trio.open_nursery() as nursery:
        for each in voters:
            nursery.start_soon(each.run)
        await trio.sleep(LONG_S)
        nursery.cancel_scope.cancel()
    assert [each.current_epoch for each in replicas] == epochs
    for each in ids:
        nodes.host(each).kill()


@on_voting_cluster(servers(0, 1, 2))
async def test_removed_voter_forms_no_quorum(nodes: VotingCluster, caplog: pytest.LogCaptureFixture) -> None:
    await nodes.stop_all()
    nodes.overrides |= servers(0, 1, 3)
    nodes.node_overrides[2] = servers(0, 1, 2)
    await run_without_quorum(nodes, 0, 1, 2)  # The removed voter does not take the new one's place.
    await nodes.start(0, 1, 3)
    await wait_until_members(nodes, 0, 1, 3)
    assert recorded_ids(nodes, 1) == [0, 1, 3]
    assert nodes.quorum_leader is not None
    assert [each[:2] for each in nodes.voter(nodes.quorum_leader).status().voters] == [
        (each, nodes.voter(each).replica.directory_id) for each in (0, 1, 3)
    ]
    await nodes.stop_all()
    caplog.clear()
    await run_without_quorum(nodes, 1, 2)
    assert any(
        "Rejecting node 2" in each and "expects the voter at b3:9093" in each for each in caplog.messages
    )
    await nodes.start(1, 3)


@on_voting_cluster(servers(0, 1, 2))
async def test_replacing_a_majority_forms_no_quorum(
    nodes: VotingCluster, caplog: pytest.LogCaptureFixture
) -> None:
    await wait_until_members(nodes, 0, 1, 2)
    await nodes.stop_all()
    nodes.overrides |= servers(0, 3, 4)
    await run_without_quorum(nodes, 0, 3, 4)
    assert any("the voters 0,1,2" in each and "the settings remove 2" in each for each in caplog.messages)
    nodes.overrides |= servers(0, 1, 2)
    await nodes.start(0, 1)


@on_voting_cluster(servers(0, 1, 2))
async def test_address_changes_in_a_rolling_restart(nodes: VotingCluster) -> None:
    await wait_until_members(nodes, 0, 1, 2)
    nodes.overrides |= servers(0, 1, 2, ports={2: 9094})
    for node in 2, 1, 0:
        await nodes.stop(node)
        await nodes.start(node)
        await wait_until_members(nodes, node)
    nodes.kill(0)
    await nodes.create_topic("t", replicas=2)


TWO_LISTENERS = {
    "listeners": "PLAINTEXT://b{id}:9092,CONTROLLER://b{id}:9093,OTHER://b{id}:9094",
    "controller.listener.names": "CONTROLLER,OTHER",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OTHER:PLAINTEXT",
}


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0)], ids=str)
@on_voting_cluster(servers(0, 1, 2) | TWO_LISTENERS)
async def test_voters_switch_to_another_listener_in_a_rolling_restart(
    nodes: VotingCluster, order: tuple[int, ...]
) -> None:
    await wait_until_members(nodes, 0, 1, 2)
    nodes.overrides |= servers(0, 1, 2, ports=dict.fromkeys(range(3), 9094))
    for node in order:
        await nodes.stop(node)
        await nodes.create_topic(f"without-{node}", replicas=2)
        await nodes.start(node)
        await wait_until_members(nodes, node)


@on_voting_cluster(servers(0, 1, 2))
async def test_all_addresses_change_at_once(nodes: VotingCluster) -> None:
    await nodes.create_topic("t")
    await nodes.stop_all()
    nodes.overrides |= servers(0, 1, 2, ports=dict.fromkeys(range(3), 9094))
    await nodes.start(0, 1, 2)
    await wait_until_members(nodes, 0, 1, 2)
    assert await nodes.brokers[0].store.exists("/brokers/topics/t")


@on_voting_cluster(servers(0, 1, 2))
async def test_node_with_another_id_replaces_a_voter_at_its_address(nodes: VotingCluster) -> None:
    await wait_until_members(nodes, 0, 1, 2)
    nodes.kill(2, disk=MemoryDisk())
    nodes.node_overrides[2] = {"broker.id": "7"}
    async with trio.open_nursery() as nursery:
        nursery.start_soon(new_voter(nodes, 2).run)
        await nodes.wait_until(lambda: recorded_ids(nodes, 0) == [0, 1, 7])
        nursery.cancel_scope.cancel()


@on_voting_cluster(servers(0, 1, 2))
async def test_member_of_an_earlier_release_stays_a_member(nodes: VotingCluster) -> None:
    """Its directory has neither the addresses nor a directory ID."""
    await wait_until_members(nodes, 0, 1, 2)
    await nodes.stop_all()
    for each in 0, 1:
        nodes.host(each).disk.atomic_write(MEMBERSHIP, b"node.id=%d\nvoters=?,?,?\n" % each)
        nodes.host(each).disk.unlink("/data/zk/version-2/directoryId")
    await nodes.start(0, 1)
    assert nodes.host(0).disk.read(MEMBERSHIP).endswith(b"addresses=b0:9093,b1:9093,b2:9093\n")


@on_voting_cluster(servers(0, 1, 2))
async def test_dead_voter_is_replaced_with_a_list_of_node_ids(nodes: VotingCluster) -> None:
    await nodes.create_topic("t")
    nodes.kill(2)
    nodes.edit_voters((0, 1, 3), on=(0, 1, 3))
    await nodes.start(3)
    await nodes.stop(0)
    await nodes.stop(1)
    await nodes.start(0, 1)
    await nodes.wait_for_voters(0, 1, 3)
    assert await nodes.brokers[0].store.exists("/brokers/topics/t")
    nodes.edit_voters((0, 1, 2, 3), on=(0, 1, 2, 3))
    await nodes.start(2)  # Its directory still has the addresses.
    await nodes.wait_for_voters(0, 1, 2, 3)
