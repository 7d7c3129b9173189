"""The mutants still apply to the source."""

from __future__ import annotations

import pytest

from tests.simulation.mutants.bug import Bug, patched
from tests.zk.ensemble.mutants import MUTANTS


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_mutant_applies_and_compiles(mutant: Bug) -> None:
    for file, text in patched(mutant).items():
        compile(text, file, "exec")
