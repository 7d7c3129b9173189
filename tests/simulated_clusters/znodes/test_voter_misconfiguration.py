"""One misconfigured or full node does not harm the other voters, and the voter set can be changed."""

from __future__ import annotations

from contextlib import suppress

import pytest
import trio

from pykbroker.errors import StartError
from pykbroker.server.cluster.voter import committed_cluster_id
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.world.voters import VotingCluster, on_voting_cluster, voter_settings
from tests.support.zk.simulated_ensemble import replica_on
from zk.operations import Create
from zk.storage import RESERVE_NAME

IDS = (0, 1, 2)
RESUME_S = 11  # The session timeout and two seconds.


async def start_failing(nodes: VotingCluster, node: int, message: str) -> None:
    with pytest.RaisesGroup(
        pytest.RaisesExc(StartError, match=message), flatten_subgroups=True, allow_unwrapped=True
    ):
        await nodes.new_broker(node).run(lambda: None)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("keeps_logs", [True, False], ids=["whole volume", "metadata only"])
@on_voting_cluster()
async def test_volume_of_another_cluster_is_rejected(
    nodes: VotingCluster, caplog: pytest.LogCaptureFixture, keeps_logs: bool
) -> None:
    await nodes.create_topic("staging")
    for _ in range(3):  # Each restart raises the epoch, so this volume would win an election.
        await nodes.stop_all()
        await nodes.start(*IDS)
    await nodes.stop_all()
    foreign = nodes.host(2).disk.contents()
    for each in IDS:
        nodes.host(each).kill(MemoryDisk())
    await nodes.start(*IDS)
    await nodes.create_topic("orders")
    await nodes.produce("orders", b"a")
    await nodes.stop(2)  # It must not be the last in-sync replica, because it loses its log.
    await nodes.stop_all()
    own = nodes.host(2).disk.contents()
    if not keeps_logs:
        foreign = {path: data for path, data in foreign.items() if path.startswith("/data/zk/")}
        foreign |= {path: data for path, data in own.items() if path.startswith("/data/log/")}
    nodes.host(2).kill(MemoryDisk.from_contents(foreign))
    async with trio.open_nursery() as nursery:
        if keeps_logs:
            nursery.start_soon(start_failing, nodes, 2, "log directories belong to cluster")
        await nodes.start(*((0, 1) if keeps_logs else IDS))
    assert nodes.brokers[0].metadata.image.topics.keys() == {"orders"}
    assert await nodes.consume("orders") == [b"a"]
    for node in IDS:
        assert any(
            f"Rejecting node {node}" in each and "INCONSISTENT_CLUSTER_ID" in each for each in caplog.messages
        )


@pytest.mark.parametrize(
    ("kept", "message"), [("/data/", "belongs to broker 1"), ("/data/zk/", "belongs to node 1")]
)
@on_voting_cluster()
async def test_volume_of_another_node_stops_startup(nodes: VotingCluster, kept: str, message: str) -> None:
    copied = {path: data for path, data in nodes.host(1).disk.contents().items() if path.startswith(kept)}
    nodes.kill(2, disk=MemoryDisk.from_contents(copied))
    with pytest.raises(StartError, match=message):
        nodes.new_broker(2)


@pytest.mark.parametrize("kept", ["/data/log/", "/data/zk/"])
@on_voting_cluster({"pykbroker.cluster.id": "ours"})
async def test_cluster_id_that_contradicts_the_data_stops_startup(nodes: VotingCluster, kept: str) -> None:
    nodes.kill(
        2,
        disk=MemoryDisk.from_contents(
            {p: d for p, d in nodes.host(2).disk.contents().items() if p.startswith(kept)}
        ),
    )
    nodes.node_overrides[2] = {"pykbroker.cluster.id": "theirs"}
    with pytest.raises(StartError, match="belongs to cluster ours"):
        nodes.new_broker(2)


@pytest.mark.parametrize("roles", ["broker", "broker,controller"])
@on_voting_cluster({"pykbroker.cluster.id": "ours"})
async def test_empty_node_with_another_cluster_id_does_not_join(nodes: VotingCluster, roles: str) -> None:
    node = 3 if roles == "broker" else 2
    if node in nodes.brokers:
        nodes.kill(node, disk=MemoryDisk())
    nodes.node_overrides[node] = {"pykbroker.cluster.id": "theirs", "process.roles": roles}
    await start_failing(
        nodes, node, "configured for cluster theirs, but the metadata belongs to cluster ours"
    )


def test_uncommitted_cluster_id_is_not_claimed() -> None:
    """The other voters may commit another one, and would then reject this node permanently."""
    database = replica_on(MemoryDisk()).database
    for path in "/cluster", "/brokers", "/brokers/ids":
        database.submit(Create(path), 1)
    database.submit(Create("/cluster/id", b'{"version":"1","id":"first"}'), 1)
    assert committed_cluster_id(database.tree) is None
    database.submit(Create("/brokers/ids/0"), 1)
    assert committed_cluster_id(database.tree) == "first"


@on_voting_cluster()
async def test_wrong_voter_list_is_logged_and_can_be_corrected(
    nodes: VotingCluster, caplog: pytest.LogCaptureFixture
) -> None:
    await nodes.stop(2)
    nodes.node_overrides[2] = voter_settings(0, 2)
    await nodes.start(2)
    await trio.sleep(50)
    warnings = [each.getMessage() for each in caplog.records if each.levelname == "WARNING"]
    assert sum("from 0,1,2 to 0,2 is pending: node 0 has the voters 0,1,2" in each for each in warnings) == 1
    assert nodes.voter(2).status().leader_id != -1
    await nodes.stop(2)
    nodes.node_overrides.clear()
    await nodes.start(2)
    nodes.kill(0)
    with trio.fail_after(RESUME_S):
        await nodes.create_topic("t", replicas=2)


async def change_voters(nodes: VotingCluster, *ids: int) -> None:
    """Stop the voters, change the list everywhere, and start all voters of the new list."""
    await nodes.stop_all()
    nodes.overrides |= voter_settings(*ids)
    await nodes.start(*ids)
    await nodes.wait_for_voters(*ids)


@pytest.mark.slower
@on_voting_cluster()
async def test_voters_can_be_added_replaced_and_removed(nodes: VotingCluster) -> None:
    await nodes.create_topic("t")
    await nodes.produce("t", b"a")
    await change_voters(nodes, 0, 1, 2, 3, 4)
    nodes.kill(3)
    nodes.kill(4)
    await nodes.create_topic("five")
    await change_voters(nodes, 0, 1, 2, 3, 5)
    await change_voters(nodes, 0, 1, 2)
    await nodes.wait_until(lambda: nodes.isr("t") == {0, 1, 2})
    nodes.kill(0)
    await nodes.produce("t", b"b")
    assert nodes.brokers[1].metadata.image.topics.keys() == {"t", "five"}


@on_voting_cluster(voter_settings(0, 1, 2, 3, 4), start=range(5))
async def test_smaller_voter_set_waits_for_the_only_voter_that_has_a_committed_change(
    nodes: VotingCluster,
) -> None:
    await nodes.wait_until(lambda: not any(nodes.voter(each).replica.is_provisional for each in range(5)))
    await nodes.stop(1)
    await nodes.stop(2)
    await trio.sleep(5)  # Broker 0 has to reconnect if its session was on one of those voters.
    await nodes.brokers[0].store.create("/committed")
    await nodes.stop_all()
    nodes.overrides |= voter_settings(0, 1, 2)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(nodes.start, 1, 2)
        await trio.sleep(30)
        assert nodes.quorum_leader is None
        await nodes.start(0)
    assert await nodes.brokers[1].store.exists("/committed")


@on_voting_cluster()
async def test_voters_that_missed_their_admission_form_no_second_quorum(nodes: VotingCluster) -> None:
    path = "/data/zk/version-2/membership"
    await nodes.wait_until(lambda: all(nodes.host(each).disk.exists(path) for each in IDS))
    previous = {each: nodes.host(each).disk.read(path) for each in (0, 1)}
    await change_voters(nodes, 0, 1, 2, 3, 4)
    for node, membership in previous.items():
        nodes.kill(node)
        nodes.host(node).disk.atomic_write(path, membership)
        nodes.node_overrides[node] = voter_settings(*IDS)
    await nodes.start(0, 1)
    await trio.sleep(10)
    assert [nodes.voter(each).status().state for each in range(5)].count("leader") == 1


@pytest.mark.parametrize(
    ("ids", "message"), [((0, 3, 4), "voters 0,1,2.*the settings remove 2"), ((0,), "one of several voters")]
)
@on_voting_cluster()
async def test_removing_a_majority_of_the_voters_stops_startup(
    nodes: VotingCluster, ids: tuple[int, ...], message: str
) -> None:
    await nodes.stop(0)
    nodes.overrides |= voter_settings(*ids)
    with pytest.raises(StartError, match=message):
        nodes.new_broker(0)


@on_voting_cluster()
async def test_member_of_an_earlier_release_stays_a_member(nodes: VotingCluster) -> None:
    """Its directory has no record of the voter set."""
    await nodes.stop_all()
    for each in IDS:
        nodes.host(each).disk.unlink("/data/zk/version-2/membership")
    with trio.fail_after(RESUME_S):
        await nodes.start(0, 1)
    assert nodes.host(0).disk.read("/data/zk/version-2/membership") == b"node.id=0\nvoters=0,1,2\n"


@pytest.mark.parametrize("is_leader", [True, False])
@on_voting_cluster()
async def test_changes_and_writes_resume_while_one_disk_stays_full(
    nodes: VotingCluster, is_leader: bool
) -> None:
    await nodes.create_topic("t")
    await nodes.produce("t", b"before")
    full = next(each for each in IDS if (each == nodes.quorum_leader) == is_leader)
    disk = nodes.host(full).disk
    nodes.voter(full).replica.database.storage._reserve._resize(0)
    assert disk.size(f"/data/zk/{RESERVE_NAME}") == 0
    disk.capacity = 0
    with trio.fail_after(RESUME_S):
        await nodes.produce("t", b"meanwhile")
        while "u" not in nodes.brokers[(full + 1) % 3].metadata.image.topics:
            with suppress(AssertionError):
                await nodes.create_topic("u", replicas=2)
            await trio.sleep(0.1)
    assert nodes.quorum_leader not in (None, full)
    disk.capacity = None
    await nodes.wait_until_in_sync("t")
    nodes.kill((full + 1) % 3)
    with trio.fail_after(RESUME_S):
        await nodes.produce("t", b"after")


@on_voting_cluster(voter_settings(0) | {"zookeeper.session.timeout.ms": "1500"}, start=(0,))
async def test_only_voter_grants_a_short_session_timeout(nodes: VotingCluster) -> None:
    nodes.node_overrides[1] = {"process.roles": "broker"}
    await nodes.start(1)
    assert nodes.brokers[1].store.timeout_ms == 1500
