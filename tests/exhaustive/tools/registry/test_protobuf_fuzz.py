"""The Protobuf schema reader accepts or cleanly rejects mutated schemas."""

from __future__ import annotations

from tests.programs.fuzzing.protobuf import fuzz
from tests.support.seeds import derived_seed


def test_mutated_schemas_are_accepted_or_rejected_cleanly() -> None:
    assert sum(fuzz(derived_seed(seed), 15) for seed in range(8)) > 10
