"""Select the tests of a tier (tests/tiers.py), check the skips (tests/skips.py), and tune the garbage collector.

The objects that collection creates live until the end. Scanning them would take a tenth of the CPU time.
"""

from __future__ import annotations

import gc
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests import skips
from tests.tiers import FAST, LONG, MARKER, SLOW, may_contain, with_tiers

pytest_plugins = ["tests.environment", "tests.seeding"]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--tier", choices=(FAST, SLOW, LONG), help="run only the tests of this tier; write it with `=`"
    )


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", MARKER)
    # Workers, and the pytest runs that tests start, must not inherit the variable.
    if os.environ.pop(skips.VARIABLE, ""):
        config.pluginmanager.register(skips.SkipCheck())


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not even import the files of the other tiers."""
    tier = config.getoption("--tier")
    return True if tier and not may_contain(collection_path, tier) else None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if tier := config.getoption("--tier"):
        selected, others = [], []
        for item, its_tier in with_tiers(items):
            (selected if its_tier == tier else others).append(item)
        config.hook.pytest_deselected(items=others)
        items[:] = selected


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[object]:
    gc.disable()
    try:
        return (yield)
    finally:
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_runtestloop(session: pytest.Session) -> Iterator[object]:
    gc.freeze()
    gc.set_threshold(5000, 10, 10)
    try:
        return (yield)
    finally:
        if not hasattr(session.config, "workerinput"):
            gc.unfreeze()  # The summary imports Hypothesis, which calls gc.get_referrers.
