"""A short, seeded run of the fuzzer in fuzz.py."""

from __future__ import annotations

from collections import Counter

from tests.programs.fuzzing.values import check_seed
from tests.support.seeds import derived_seed


def test_produce_writes_back_what_consume_prints() -> None:
    totals: Counter[str] = Counter()
    for seed in range(600):
        check_seed(derived_seed(seed), totals)
    assert len(totals) == 6
    assert min(totals.values()) > 30
