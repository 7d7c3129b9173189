"""A sample of the random changes of the voters."""

from __future__ import annotations

import pytest

from tests.programs.simulation.voters.history import outcome
from tests.support.seeds import derived_seed


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("number", range(1, 21))
def test_history_passes(number):
    assert outcome(derived_seed(number)).failure is None
