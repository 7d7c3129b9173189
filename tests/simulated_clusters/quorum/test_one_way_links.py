"""A healthy majority elects a leader although the links of the remaining server work in only one direction."""

from __future__ import annotations

import pytest
import trio

from tests.support.zk.simulated_ensemble import ONE_WAY_FAULTS, Ensemble, with_ensemble
from zk.ensemble.config import Timeouts

TIMEOUTS = Timeouts(tick_s=1.0, init_s=15.0, sync_s=5.0, silence_s=2.0)  # The timeouts of KRaft-style voters.
ELECTION_S = 5.0


def stop_all(ensemble: Ensemble) -> None:
    for server in ensemble.servers:
        server.kill()
        server.timeouts = TIMEOUTS


@pytest.mark.slower(
    keep=[
        "cannot accept-0-0",
        "cannot accept-0-40",
        "cannot accept-2-3",
        "cannot connect-0-5.5",
        "cannot connect-2-1",
    ]
)
@pytest.mark.parametrize("pause_s", [0, 1, 3, 5.5, 40])
@pytest.mark.parametrize("index", [0, 2])
@pytest.mark.parametrize("fault", ["cannot accept", "cannot connect"])
@with_ensemble()
async def test_majority_elects_a_leader_whenever_its_last_server_starts(
    ensemble: Ensemble, fault: str, index: int, pause_s: float
) -> None:
    faulty = ensemble.servers[index]
    first, last = (each for each in ensemble.servers if each is not faulty)
    stop_all(ensemble)
    ensemble.break_one_way(faulty, fault)
    ensemble.start(faulty, first)
    await trio.sleep(pause_s)
    last.start()
    await ensemble.until(lambda: first.serving and last.serving, ELECTION_S)


@pytest.mark.parametrize("fault", ONE_WAY_FAULTS)
@with_ensemble()
async def test_majority_replaces_a_candidate_whose_links_fail_after_its_vote(
    ensemble: Ensemble, fault: str
) -> None:
    first, second, faulty = ensemble.servers
    stop_all(ensemble)
    ensemble.start()
    await ensemble.until(lambda: all(each.peer._election.vote.leader == 3 for each in ensemble.servers))
    ensemble.break_one_way(faulty, fault)
    await ensemble.until(lambda: first.serving and second.serving, ELECTION_S)
    ensemble.world.network.heal()
    await ensemble.roles()


@pytest.mark.parametrize("pause_s", [0.5, 1.5, 2.5, 4])
@with_ensemble(size=5)
async def test_three_of_five_elect_a_leader_while_one_is_down_and_one_is_unreachable(
    ensemble: Ensemble, pause_s: float
) -> None:
    *healthy, _, faulty = ensemble.servers
    stop_all(ensemble)
    ensemble.break_one_way(faulty, "cannot accept")
    for server in faulty, *healthy:
        await trio.sleep(pause_s)
        server.start()
    await ensemble.until(lambda: all(each.serving for each in healthy), 2 * ELECTION_S)


@with_ensemble()
async def test_majority_avoids_an_unreachable_candidate_that_never_withdraws(ensemble: Ensemble) -> None:
    """Apache ZooKeeper and earlier releases keep voting for themselves."""
    first, second, faulty = ensemble.servers
    stop_all(ensemble)
    ensemble.break_one_way(faulty, "cannot accept")
    ensemble.start()
    faulty.peer._election.avoid = lambda candidate, until: None
    await ensemble.until(lambda: first.serving and second.serving, ELECTION_S)


@with_ensemble()
async def test_unreachable_server_follows_the_only_other_one(ensemble: Ensemble) -> None:
    healthy, _, faulty = ensemble.servers
    stop_all(ensemble)
    ensemble.break_one_way(faulty, "cannot accept")
    ensemble.start(healthy, faulty)
    await ensemble.until(lambda: healthy.is_leader and faulty.serving, ELECTION_S)


@with_ensemble()
async def test_leader_waits_for_followers_until_another_quorum_is_possible(ensemble: Ensemble) -> None:
    """A follower has a deadline for the leader's response. The leader resigns only after that follower has given up."""
    healthy, _, faulty = ensemble.servers
    stop_all(ensemble)
    ensemble.break_one_way(faulty, "cannot accept")
    messages = ensemble.invariants.messages
    messages.clear()
    ensemble.start(healthy, faulty)
    await ensemble.roles(healthy, faulty)
    actions = [each.partition(" quorum leader:")[0] for each in messages if " quorum leader:" in each]
    assert actions[:2] == ["Looking for another", "Resigning as"]


@with_ensemble()
async def test_both_sides_log_the_address_that_does_not_respond(ensemble: Ensemble) -> None:
    *healthy, faulty = ensemble.servers
    stop_all(ensemble)
    ensemble.break_one_way(faulty, "cannot accept")
    ensemble.start()
    await ensemble.roles(*healthy)
    await trio.sleep(ELECTION_S)
    assert set(ensemble.invariants.messages) >= {
        "Looking for another quorum leader: node 3 won the election, but does not respond at s3:2181",
        "Resigning as quorum leader: the other voters did not connect; check that they can reach s3:2181",
    }


@with_ensemble()
async def test_wait_for_the_leader_grows_on_a_slow_network(ensemble: Ensemble) -> None:
    stop_all(ensemble)
    for server in ensemble.servers:
        server.timeouts = TIMEOUTS._replace(silence_s=10.0, sync_s=10.0)
    ensemble.world.network.delay = lambda start, end: 0.8  # The first response takes four times as long.
    ensemble.start()
    await ensemble.roles()
    assert any("does not respond" in each for each in ensemble.invariants.messages)
