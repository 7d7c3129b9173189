"""No random history of faults loses or reorders an acknowledged write. SEEDS=1-1000 runs other histories."""

from __future__ import annotations

import os

import pytest

from tests.programs.simulation.quorum.histories import run
from tests.support.seeds import derived_seed

FIRST, _, LAST = os.environ.get("SEEDS", "1-16").partition("-")
SEEDS = range(int(FIRST), int(LAST or FIRST) + 1)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("seed", SEEDS)
def test_history_keeps_the_invariants(seed: int) -> None:
    assert run(derived_seed(seed)).acknowledged
