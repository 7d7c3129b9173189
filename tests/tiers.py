"""The tier of each test, which its folder and the marker `slower` decide. See docs/development/test-suite.md.

`make test` runs the fast tier, `make test-slow` the slow one, and `make test-long` the long one. Each test is in exactly
one of them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from pathlib import Path

import pytest

from tests.support.paths import ROOT

FAST = "fast"
SLOW = "slow"
LONG = "long"
NEXT_TIER = {FAST: SLOW, SLOW: LONG}

MARKER = "slower(keep=0): move a test to the next tier, except for its first `keep` parameter sets, or those listed"

FOLDERS = {
    "tests/unit": FAST,
    "tests/smoke": FAST,
    "tests/exhaustive": SLOW,
    "tests/simulated_clusters": SLOW,
    "tests/embedded": SLOW,
    "tests/processes": SLOW,
    "tests/apache": SLOW,
    "tests/manual": SLOW,
    "tests/deployment": SLOW,
    "tests/repository": SLOW,
    "tests/conformance_suite": SLOW,
    "tests/development_tools": SLOW,
    "compat-tests/cases": SLOW,
    "compat-tests/clients": SLOW,
}


@cache
def tier_of_path(path: Path) -> str | None:
    """Return the entry of `FOLDERS` that applies to a file or folder of this checkout, if there is one."""
    return FOLDERS.get("/".join(path.parts[len(ROOT.parts) :][:2]))


def may_contain(path: Path, tier: str) -> bool:
    """Return whether pytest has to collect a file or folder to find the tests of a tier."""
    own_tier = tier_of_path(path)
    if own_tier in (tier, None):
        return True
    if NEXT_TIER[own_tier] != tier:
        return False
    return path.suffix != ".py" or b"mark.slower" in path.read_bytes()


def parameter_id(item: pytest.Item) -> str:
    return item.name.partition("[")[2].removesuffix("]")


def check_kept_ids(parameter_sets: Sequence[pytest.Item]) -> None:
    """Reject an unknown ID in a function's `keep`, or a renamed parameter would silently move to the next tier."""
    marker = parameter_sets[0].get_closest_marker("slower")
    keep = marker.kwargs.get("keep", 0) if marker else 0
    if isinstance(keep, int):
        return
    if unknown := set(keep) - {parameter_id(item) for item in parameter_sets}:
        function = parameter_sets[0].name.partition("[")[0]
        raise pytest.Collector.CollectError(f"{function} has no parameter sets {sorted(unknown)} to keep")


def with_tiers(items: Iterable[pytest.Item]) -> Iterator[tuple[pytest.Item, str]]:
    """Yield each test with its tier, or raise pytest.UsageError if one is in no tier."""
    parameter_sets: Counter[str] = Counter()
    for item in items:
        tier = tier_of_path(item.path)
        if tier is None:
            raise pytest.UsageError(
                f"{item.nodeid} is in no tier: move it into a folder that tests/tiers.py lists"
            )
        if marker := item.get_closest_marker("slower"):
            if not may_contain(item.path, NEXT_TIER[tier]):
                raise pytest.UsageError(
                    f"{item.nodeid} is in no tier: write `pytest.mark.slower` in its own file"
                )
            function = item.nodeid.partition("[")[0]
            parameter_sets[function] += 1
            keep = marker.kwargs.get("keep", 0)
            if isinstance(keep, int):
                is_kept = parameter_sets[function] <= keep
            else:
                is_kept = parameter_id(item) in keep
            if not is_kept:
                tier = NEXT_TIER[tier]
        yield item, tier
