"""A sample of the power cuts of a lone leader, and the check that they detect a broker that does not flush."""

from __future__ import annotations

import pytest

from pykbroker.log.journal import log_replay
from tests.programs.simulation.lone_leader.history import outcome
from tests.support.world.cluster import NO_FLUSHES


@pytest.mark.parametrize("seed", range(1, 5))
def test_history_passes(seed):
    assert outcome(seed).failure is None


@pytest.mark.parametrize("seeds", [range(1, 13, 2), range(2, 14, 2)], ids=["single broker", "ISR of one"])
def test_history_detects_a_leader_that_commits_unflushed_records(seeds):
    failures = (outcome(seed, settings=NO_FLUSHES).failure or "" for seed in seeds)
    assert any("is lost" in each or "OFFSET_OUT_OF_RANGE" in each for each in failures)


def test_history_detects_a_replay_that_writes_nothing(monkeypatch):
    monkeypatch.setattr(log_replay, "writes_of", lambda entries, limit: ())
    failures = (outcome(seed).failure or "" for seed in range(1, 25, 2))
    assert any("is lost" in each or "OFFSET_OUT_OF_RANGE" in each for each in failures)
