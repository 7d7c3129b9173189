"""Servers reject peers of another cluster or voter set, and detect diverged data."""

from __future__ import annotations

import json
import logging

import pytest
import trio

from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.zk.simulated_ensemble import Ensemble, replica_on, with_ensemble
from zk.data import READ_ACL_UNSAFE
from zk.ensemble import peer_log
from zk.ensemble.digest import DigestedNodes
from zk.ensemble.identity import IdentityMismatch, PeerIdentity, PeerVerifier, find_mismatch
from zk.ensemble.packets import ProtocolError
from zk.operations import Create, Delete, SetAcl, SetData

OWN = PeerIdentity(1, 10, (10, 20, 30), "ours")
PEER = PeerIdentity(2, 20, (10, 20, 30), "ours")
ADDRESSES_ONLY = (None, None, None)


@pytest.mark.parametrize(
    ("own", "peer", "expected"),
    [
        (OWN, PEER, None),
        (OWN, PEER._replace(cluster_id=None), None),
        (OWN._replace(cluster_id=None), PEER, None),
        (OWN, PEER._replace(voters=ADDRESSES_ONLY), None),
        (OWN, PEER._replace(cluster_id="theirs"), "its cluster ID is theirs, but this node's is ours"),
        (
            OWN,
            PEER._replace(voters=(10, 20)),
            "it has the voters 10,20, but this node has the voters 10,20,30",
        ),
        (OWN, PEER._replace(voters=(10, 20, 40)), "INCONSISTENT_VOTER_SET"),
        (OWN, PEER._replace(voters=(None, None)), "it has 2 voters"),
        (OWN, PEER._replace(server_id=3, node_id=30), "expects node 20"),
        (OWN._replace(voters=ADDRESSES_ONLY), PEER._replace(node_id=10), "also has node.id=10"),
        (OWN._replace(voters=ADDRESSES_ONLY), PEER._replace(server_id=3), "order the voters differently"),
    ],
)
def test_mismatch_says_what_differs(own: PeerIdentity, peer: PeerIdentity, expected: str | None) -> None:
    found = find_mismatch(own, PeerIdentity.decode(peer.encode()), 2)
    assert found is None if expected is None else expected in (found or "")


@pytest.mark.parametrize(
    "text", ["", "[]", "{}", '{"voters":1}', "[" * 2000, OWN.encode().replace("10", "1e999")]
)
def test_malformed_identity_is_a_protocol_error(text: str) -> None:
    with pytest.raises(ProtocolError):
        PeerIdentity.decode(text)


def rejections(ensemble: Ensemble) -> list[str]:
    return [each for each in ensemble.invariants.messages if each.startswith("Rejecting")]


@pytest.mark.parametrize("index", range(3))
@with_ensemble()
async def test_server_of_another_cluster_is_rejected_although_its_history_is_later(
    ensemble: Ensemble, index: int
) -> None:
    await ensemble.new_client().create("/ours")
    await ensemble.roles()
    ensemble.stop()
    foreign = ensemble.servers[index]
    for each in ensemble.servers:
        each.cluster_id = "theirs" if each is foreign else "ours"
    for name in ("currentEpoch", "acceptedEpoch"):
        foreign.disk.atomic_write(f"/zk/version-2/{name}", b"50")
    ensemble.start()
    leader, _ = await ensemble.roles(*(each for each in ensemble.servers if each is not foreign))
    await trio.sleep(30)
    assert not foreign.serving
    assert leader.replica.current_epoch < 50
    logged = rejections(ensemble)
    assert (
        sum(f"node {foreign.id} as a quorum peer: its cluster ID is theirs" in each for each in logged) == 2
    )
    assert sum("its cluster ID is ours" in each for each in logged) == 2
    assert len(logged) == 4


@with_ensemble(size=5)
async def test_votes_for_a_rejected_server_are_ignored_when_a_new_server_relays_them(
    ensemble: Ensemble,
) -> None:
    *ours, new, foreign = ensemble.servers
    ensemble.stop()
    new.replace_disk()
    foreign.cluster_id = "theirs"
    for name in ("currentEpoch", "acceptedEpoch"):
        foreign.disk.atomic_write(f"/zk/version-2/{name}", b"50")
    for each in ours:
        each.cluster_id = "ours"
    ensemble.start(new, foreign)
    await trio.sleep(1)
    ensemble.start()
    leader, *_ = await ensemble.roles(*ours, new)
    assert leader.replica.current_epoch < 50


@pytest.mark.parametrize("is_foreign_leader", [True, False])
@pytest.mark.parametrize("verifies", ["leader", "follower"])
@with_ensemble(is_started=False, size=2)
async def test_each_end_of_a_follower_connection_verifies_the_other(
    ensemble: Ensemble, verifies: str, is_foreign_leader: bool
) -> None:
    """The cluster IDs become known, and differ, only after the election connection was verified."""
    ensemble.start()
    leader, follower = await ensemble.roles()
    for server in leader, follower:
        identity = PeerIdentity(server.id, server.id, (1, 2), f"{(server is leader) == is_foreign_leader}")
        server.peer._verifier._own = lambda identity=identity: identity
    (follower if verifies == "leader" else leader).peer._verifier.verify = lambda *arguments: None
    follower.peer._term._leader_link.close()
    leader.peer._term._nursery.cancel_scope.cancel()
    await trio.sleep(30)
    assert not leader.serving
    assert not follower.serving


@with_ensemble()
async def test_server_with_another_voter_list_is_rejected_and_both_sides_log_it(ensemble: Ensemble) -> None:
    first, second, wrong = ensemble.servers
    wrong.stop()
    wrong.voters = (1, 3)  # It now has server ID 2.
    wrong.start()
    await trio.sleep(30)
    await ensemble.roles(first, second)
    assert not wrong.serving
    assert {each.split(" (")[0] for each in rejections(ensemble)} >= {
        "Rejecting node 1 as a quorum peer: it has the voters 1,2,3, but this node has the voters 1,3",
        "Rejecting node 3 as a quorum peer: it has the voters 1,3, but this node has the voters 1,2,3",
    }


@pytest.mark.parametrize("index", range(3))
@with_ensemble(is_started=False)
async def test_server_without_an_identity_is_rejected(ensemble: Ensemble, index: int) -> None:
    anonymous = ensemble.servers[index]
    ensemble.start()
    await ensemble.roles()
    anonymous.stop()
    others = await ensemble.roles(*(each for each in ensemble.servers if each is not anonymous))
    anonymous.sends_identity = False
    anonymous.start()
    await trio.sleep(30)
    assert not anonymous.serving
    assert all(each.serving for each in others)
    expected = f"Rejecting node {anonymous.id} as a quorum peer: it sent no valid identity"
    assert {each.split(",")[0] for each in rejections(ensemble)} == {expected}


@pytest.mark.parametrize("method", ["verify", "verify_dialed"])
async def test_identity_of_a_release_before_1_8_is_rejected(method: str, caplog) -> None:
    fields = json.loads(PEER.encode())
    del fields["member_of"]
    verifier = PeerVerifier(lambda: OWN)
    with pytest.raises(IdentityMismatch):
        getattr(verifier, method)(2, json.dumps(fields))
    assert verifier.rejected == {2}
    assert "Rejecting node 20 as a quorum peer" in caplog.text
    assert "1.8.0 or later" in caplog.text


@with_ensemble(has_provisional=False)
async def test_follower_with_other_transactions_under_the_same_zxids_gets_a_snapshot(
    ensemble: Ensemble,
) -> None:
    leader, _, diverged = await ensemble.roles()
    diverged.stop()
    await ensemble.new_client(leader).create("/acknowledged")
    database = diverged.open_database()
    database.begin_epoch(leader.replica.current_epoch)
    while database.tree.zxid < leader.replica.last_zxid:
        database.submit(Create("/diverged-", sequential=True), 1)
    await database.close()
    ensemble.invariants.allows_divergence = True
    diverged.start()
    await ensemble.until(lambda: diverged.serving)
    assert diverged.paths == {"/acknowledged"}
    assert any(f"has diverged from node {leader.id}" in each for each in ensemble.invariants.messages)


@with_ensemble()
async def test_follower_that_diverges_while_it_serves_gets_a_snapshot(ensemble: Ensemble) -> None:
    await ensemble.new_client().create("/a", b"right")
    _, follower, _ = await ensemble.roles()
    ensemble.invariants.allows_divergence = True
    nodes = follower.replica.database.tree.nodes
    nodes["/a"] = nodes["/a"]._replace(data=b"wrong")
    await ensemble.until(lambda: follower.replica.database.tree.nodes["/a"].data == b"right")


def test_digest_follows_every_kind_of_change() -> None:
    replica = replica_on(MemoryDisk())
    digests = [replica.checksum]
    for operation in (
        Create("/a", b"x"),
        Create("/a/b"),
        SetData("/a", b"y"),
        SetAcl("/a", READ_ACL_UNSAFE),
        Delete("/a/b"),
    ):
        replica.database.submit(operation, 1)
        assert replica.checksum == DigestedNodes(replica.database.tree.nodes).digest
        digests.append(replica.checksum)
    assert len(set(digests)) == len(digests)
    node = replica.database.tree.nodes["/a"]
    for field, value in {"data": b"z", "acl": (), "version": 7, "ephemeral_owner": 1, "mzxid": 99}.items():
        assert (
            DigestedNodes({"/a": node._replace(**{field: value})}).digest
            != DigestedNodes({"/a": node}).digest
        )
    assert DigestedNodes({"/b": node}).digest != DigestedNodes({"/a": node}).digest


async def test_repeated_messages_are_logged_once_per_interval(
    autojump_clock: object, caplog: pytest.LogCaptureFixture
) -> None:
    log = peer_log.RateLimitedLog(logging.getLogger("test"))
    for _ in range(61):
        log.warning("lost %s", "node 2")
        await trio.sleep(1)
    assert caplog.messages == ["lost node 2", "lost node 2 (repeated 59 times)"]
    for number in range(1000):
        log.warning("from %d", number)
    assert len(caplog.messages) <= 2 + peer_log.MAX_KEYS


async def test_cluster_id_that_a_server_learns_later_is_verified() -> None:
    own = OWN._replace(cluster_id=None)
    verifier, foreign = PeerVerifier(lambda: own), PEER._replace(cluster_id="theirs").encode()
    verifier.verify(2, foreign)
    own = OWN
    with pytest.raises(ProtocolError, match="its cluster ID is theirs"):
        verifier.verify(2, foreign)
    assert verifier.own_identity() == OWN.encode()


@pytest.mark.slower(keep=["132", "231", "111"])
@pytest.mark.parametrize("hosts", ["132", "213", "231", "312", "321", "111", "333"])
@with_ensemble()
async def test_quorum_forms_after_stale_names_are_corrected(ensemble: Ensemble, hosts: str) -> None:
    ensemble.stop()
    ensemble.stale_names = {f"s{name}": f"s{host}" for name, host in enumerate(hosts, 1)}
    ensemble.start()
    await trio.sleep(10)
    ensemble.stale_names = {}
    leader, *followers = await ensemble.roles()
    leader.stop()
    await ensemble.roles(*followers)
