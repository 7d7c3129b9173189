"""Operator histories with explicit steps, and a check that the histories can detect a loss."""

from __future__ import annotations

import pytest

from pykbroker.core.controller import log_choice
from pykbroker.server.controller import log_comparison
from tests.programs.simulation.operators.history import outcome
from tests.programs.simulation.operators.plans import Plan, Step


def plan(*actions: str, seed: int = 1, uses_quorum: bool = False) -> Plan:
    steps = tuple(Step(number, action, seed + number) for number, action in enumerate(actions))
    return Plan(seed, uses_quorum, min_isr=2, place="topic", flushes=False, steps=steps)


@pytest.mark.parametrize("uses_quorum", [False, True])
def test_nodes_find_each_other_after_stale_dns(uses_quorum: bool) -> None:
    assert outcome(plan("change_addresses", uses_quorum=uses_quorum)).failure is None


def test_history_detects_an_election_that_does_not_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    # The controller imports log_comparison lazily. An import during this test would keep the stand-in permanently.
    for module in log_choice, log_comparison:
        monkeypatch.setattr(module, "awaited_replicas", lambda partition, ends: [])
    plans = (plan("stop", "cut_all_power", "return_late", seed=seed) for seed in range(10))
    assert any("acknowledged writes were given up" in str(outcome(each).failure) for each in plans)
