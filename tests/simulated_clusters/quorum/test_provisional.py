"""Servers that may have lost data do not count towards a majority (zk/ensemble/quorum.py)."""

from __future__ import annotations

import pytest
import trio

from tests.support.seeds import seeded_random
from tests.support.zk.simulated_ensemble import Ensemble, Server, damage_log, with_ensemble
from zk.ensemble.quorum import is_quorum
from zk.operations import Create

LONG_S = 30  # Many elections could complete in this time.


async def write_standalone(server: Server, *paths: str) -> None:
    """Write to a stopped server's directory as `pykbroker recover` or a single broker does."""
    database = server.open_database()
    for path in paths:
        database.submit(Create(path), 1)
    await database.close()


@pytest.mark.parametrize(
    ("servers", "size", "provisional", "expected"),
    [
        ({1, 2}, 3, set(), True),
        ({1}, 3, set(), False),
        ({1, 2}, 4, set(), False),
        ({1, 2}, 3, {2}, False),
        ({1, 2}, 3, {3}, True),
        ({1, 2, 3}, 3, {1, 2, 3}, True),
        ({1, 2, 3, 4}, 5, {3, 4}, False),
    ],
)
def test_quorum_rule(servers: set[int], size: int, provisional: set[int], expected: bool) -> None:
    assert is_quorum(servers, range(1, size + 1), provisional) == expected


@with_ensemble(is_started=False)
async def test_new_ensemble_starts_only_when_all_servers_are_up(ensemble: Ensemble) -> None:
    ensemble.start(*ensemble.servers[1:])
    await trio.sleep(LONG_S)
    assert not any(each.serving for each in ensemble.servers)
    assert any(
        "waiting for node 1 at s1:2181 (connection refused)" in each for each in ensemble.invariants.messages
    )
    ensemble.start()
    await ensemble.roles()
    assert all(each.is_member for each in ensemble.servers)


@pytest.mark.parametrize("index", range(3))
@with_ensemble(is_started=False)
async def test_new_ensemble_takes_over_the_data_of_a_standalone_server(
    ensemble: Ensemble, index: int
) -> None:
    await write_standalone(ensemble.servers[index], "/kept", "/too")
    ensemble.start()
    assert all(each.paths == {"/kept", "/too"} for each in await ensemble.roles())


@pytest.mark.parametrize("loss", ["replaced", "damaged", "voters changed"])
@with_ensemble()
async def test_provisional_server_does_not_help_an_outdated_one_to_lead(
    ensemble: Ensemble, loss: str
) -> None:
    one, other, outdated = ensemble.servers
    outdated.stop()
    await ensemble.new_client(one, other).create("/acknowledged")
    ensemble.stop(one, other)
    if loss == "replaced":
        one.replace_disk()
    elif loss == "damaged":
        damage_log(one, seeded_random(1))
    else:
        one.disk.atomic_write("/zk/version-2/membership", b"[1, 2, 3, 4, 5]")
    ensemble.start(one, outdated)
    await trio.sleep(LONG_S)
    assert not one.serving
    assert not outdated.serving
    ensemble.start(other)
    assert all("/acknowledged" in each.paths for each in await ensemble.roles())


@with_ensemble(size=5)
async def test_provisional_server_is_admitted_only_when_all_servers_have_acknowledged(
    ensemble: Ensemble,
) -> None:
    _, new, absent, *_ = await ensemble.roles()
    absent.stop()
    new.replace_disk()
    new.start()
    await trio.sleep(LONG_S)
    assert new.serving
    assert not new.is_member
    absent.start()
    await ensemble.roles()
    assert new.is_member


@pytest.mark.parametrize("count", [1, 9], ids=["fewer writes", "more writes"])
@pytest.mark.parametrize("index", range(3))
@with_ensemble()
async def test_majority_of_members_overrides_a_server_that_ran_standalone(
    ensemble: Ensemble, index: int, count: int
) -> None:
    alone = ensemble.servers[index]
    others = [each for each in ensemble.servers if each is not alone]
    alone.stop()
    await ensemble.new_client(*others).create("/acknowledged")
    ensemble.stop(*others)
    await write_standalone(alone, *(f"/alone-{number}" for number in range(count)))
    assert not alone.is_member
    alone.disk.atomic_write("/zk/version-2/currentEpoch", b"%d" % others[0].replica.current_epoch)
    ensemble.invariants.allows_divergence = True
    ensemble.start()
    assert all(each.paths == {"/acknowledged"} for each in await ensemble.roles())
    assert not any("diverged" in each or "Resigning" in each for each in ensemble.invariants.messages[-8:])


@with_ensemble()
async def test_provisional_leader_sends_snapshots_to_members(ensemble: Ensemble) -> None:
    """The latest history wins if members are no majority, and its zxids may mean something else on a member."""
    leader, member, alone = await ensemble.roles()
    alone.stop()
    await ensemble.new_client(leader).create("/replaced")
    await ensemble.roles(leader, member)
    ensemble.stop(leader, member)
    leader.replace_disk()
    await write_standalone(alone, *(f"/alone-{number}" for number in range(9)))
    ensemble.invariants.allows_divergence = True
    ensemble.start()
    assert (await ensemble.roles())[0] is alone
    assert member.paths == leader.paths == alone.paths
    assert not any("diverged" in each for each in ensemble.invariants.messages)


@with_ensemble()
async def test_provisional_server_that_wins_an_election_by_mistake_resigns(ensemble: Ensemble) -> None:
    *members, new = ensemble.servers
    ensemble.stop()
    new.replace_disk()
    ensemble.start()
    await trio.sleep(0.0001)
    for each in ensemble.servers:
        election = each.peer._election
        election.vote = election.vote._replace(leader=new.id)
        election._decide()
        each.peer._election_changed.set()
    assert (await ensemble.roles())[0] in members
    assert any("a majority of full members is available" in each for each in ensemble.invariants.messages)
