"""The rules for a change of the voters, and what a voter's directory remembers for them."""

from __future__ import annotations

import pytest

from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.zk.simulated_ensemble import replica_on
from zk.database import Database
from zk.ensemble.change_rules import MAY_CHOOSE, find_unsafe_change, required_voters
from zk.ensemble.identity import IdentityMismatch, PeerIdentity, PeerVerifier
from zk.ensemble.node_ids import NO_DATA, NO_RECORD, NOT_RUNNING
from zk.ensemble.voter_set import VoterKey, VoterSet

OLD = 1, 2, 3
NEW = 1, 2, 4
ADDRESSES = None, None, None


@pytest.mark.parametrize(
    ("node_id", "member_of", "recorded", "running", "required"),
    [
        (1, OLD, OLD, NEW, MAY_CHOOSE),
        (1, OLD, NEW, OLD, NEW),
        (1, OLD, NO_RECORD, OLD, MAY_CHOOSE),
        (4, NO_DATA, OLD, NEW, MAY_CHOOSE),
        (3, OLD, NEW, (1, 2, 3, 4), (1, 2, 3, 4)),
        (3, OLD, NEW, NOT_RUNNING, NOT_RUNNING),
    ],
)
def test_record_of_another_list_binds_a_voter_with_data(node_id, member_of, recorded, running, required):
    assert required_voters(node_id, member_of, recorded, running) == required


@pytest.mark.parametrize(
    ("voters", "member_of"),
    [
        (NEW, {1: OLD, 2: OLD, 4: NO_DATA}),
        (NEW, {1: OLD}),
        (OLD, {1: OLD, 2: NO_DATA, 3: NO_DATA}),
        (OLD, {1: NO_DATA, 2: NO_DATA, 3: NO_DATA}),
        ((1, 2), {1: OLD, 2: OLD}),
        ((1, 2, 3, 4, 5), {1: OLD, 2: OLD, 3: NO_DATA}),
        ((1, 2, 4, 5, 6), {1: OLD, 2: NO_DATA} | dict.fromkeys((4, 5, 6), (1, 2, 4, 5, 6))),
        ((1, None, 4), {1: OLD}),
        ((None, None), {1: ADDRESSES}),
    ],
)
def test_change_that_keeps_a_majority_is_safe(voters, member_of):
    assert find_unsafe_change(voters, member_of) is None


@pytest.mark.parametrize(
    ("voters", "member_of", "reason"),
    [
        ((1, 4, 5), {1: OLD}, "node 1 was admitted among the voters 1,2,3, of which more than half"),
        (OLD, {1: (1, 2, 3, 4, 5, 6)}, "remove 3"),
        ((1, 3), {1: (1, 2)}, "remove 1"),
        (NEW, {1: NO_DATA, 2: OLD, 4: NO_DATA}, "node 1 has lost its metadata"),
        (NEW, {1: NO_DATA, 2: OLD, 4: NEW}, "node 1 has lost its metadata"),
        ((None, None), {1: (None,) * 5}, "remove 3"),
    ],
)
def test_change_that_keeps_no_majority_is_unsafe(voters, member_of, reason):
    assert reason in find_unsafe_change(voters, member_of)


def identity(node_id, member_of, recorded):
    record = VoterSet(tuple(map(VoterKey, recorded)))
    is_member = member_of == NEW
    server_id = NEW.index(node_id) + 1
    return PeerIdentity(
        server_id, node_id, NEW, None, is_member=is_member, recorded=record, member_of=member_of
    )


@pytest.mark.parametrize("own_member_of", [NO_DATA, NEW], ids=["new voter", "former voter of the list"])
@pytest.mark.parametrize(("recorded", "advice"), [(OLD, "Restore that list"), (NEW, "pykbroker recover")])
async def test_leader_forms_no_quorum_in_an_unsafe_change(caplog, own_member_of, recorded, advice):
    verifier = PeerVerifier(lambda: identity(4, own_member_of, NEW))
    remaining = identity(2, OLD, recorded).encode()
    verifier.verify_change([identity(1, OLD, recorded).encode(), remaining])
    with pytest.raises(IdentityMismatch, match="node 1 has lost its metadata"):
        verifier.verify_change([identity(1, NO_DATA, NO_RECORD).encode(), remaining])
    assert advice in caplog.text


def admitted_disk():
    """Return the disk of a full member of the list "1,2,3"."""
    disk = MemoryDisk()
    replica = replica_on(disk, "/a", "/b")
    replica.become_member(1)
    replica.database.storage.close()
    return disk


def test_member_is_provisional_in_another_list_until_it_returns():
    replica = replica_on(admitted_disk())
    replica.switch_membership("1,2,4")
    assert replica.is_provisional
    replica.switch_membership("1,2,3")
    assert not replica.is_provisional


def test_outdated_member_stays_provisional_in_its_list():
    replica = replica_on(admitted_disk())
    replica.mark_outdated()
    replica.switch_membership("1,2,3")
    assert replica.is_provisional
    assert replica.admitted_membership is None


def test_member_without_a_recorded_list_is_provisional_after_a_switch():
    disk = admitted_disk()
    disk.unlink("/zk/version-2/membership")
    replica = replica_on(disk)
    assert not replica.is_provisional
    replica.switch_membership("1,2,4")
    assert replica.is_provisional


def test_torn_write_keeps_the_membership():
    disk = admitted_disk()
    disk.inode("/zk/version-2/log.1").data[-3] ^= 1
    replica = replica_on(disk)
    assert replica.is_provisional
    assert replica.admitted_membership == "1,2,3"


def test_standalone_run_ends_the_membership():
    disk = admitted_disk()
    Database.open("/zk", now_ms=lambda: 0, files=disk).storage.close()
    assert replica_on(disk).admitted_membership is None
