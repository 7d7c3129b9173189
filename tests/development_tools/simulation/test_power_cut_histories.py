"""A sample of the power cuts of whole clusters, and the checks that they detect a broker that does not flush."""

from __future__ import annotations

import pytest

from pykbroker.log.journal import log_replay
from tests.programs.simulation.power_cuts.history import SINGLE_BROKER, THREE_BROKERS, outcome
from tests.support.world.cluster import NO_FLUSHES

ISR_OF_ONE = THREE_BROKERS._replace(events=("shrink_to_one",))
FULL_ISR = THREE_BROKERS._replace(events=("nothing",))


def is_noticed_by_a_client(failure):
    return failure is not None and ("is lost" in failure or "OFFSET_OUT_OF_RANGE" in failure)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("seed", range(1, 5))
def test_history_passes(seed):
    assert outcome(seed).failure is None


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(
    "layout", [SINGLE_BROKER, ISR_OF_ONE, FULL_ISR], ids=["single broker", "ISR of one", "full ISR"]
)
def test_clients_detect_a_leader_that_commits_unflushed_records(layout):
    outcomes = (outcome(seed, layout=layout, settings=NO_FLUSHES, check_rate=0) for seed in range(1, 9))
    assert any(is_noticed_by_a_client(each.failure) for each in outcomes)


def test_check_detects_an_unflushed_commit_before_the_power_cut():
    failure = outcome(1, layout=FULL_ISR, settings=NO_FLUSHES).failure
    assert "after a power cut on all machines, no replica has it (checked at: commit)" in failure


@pytest.mark.slower
def test_history_detects_a_replay_that_writes_nothing(monkeypatch):
    monkeypatch.setattr(log_replay, "writes_of", lambda entries, limit: ())
    outcomes = (outcome(seed, layout=SINGLE_BROKER) for seed in range(1, 13))
    assert any(is_noticed_by_a_client(each.failure) for each in outcomes)
