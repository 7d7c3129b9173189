"""A pytest plugin that seeds the global random sources from SEED, and prints the command that repeats a failure.

Each test begins with the same state, so it makes the same choices alone as in a whole run.
"""

from __future__ import annotations

import os
import random
import shlex
import sys
from collections.abc import Iterator
from contextlib import suppress

import pytest

from pykbroker.testing.simulated.world import seeded_scheduler
from tests.support.seeds import SEED

MAX_COMMANDS = 20


def pytest_configure() -> None:
    # The order of a set of strings depends on this. It applies to the workers; the Makefile sets it for this process.
    os.environ["PYTHONHASHSEED"] = str(SEED)
    with suppress(ModuleNotFoundError):  # The environment of `make examples` has no Hypothesis.
        seed_hypothesis()


def seed_hypothesis() -> None:
    from hypothesis import HealthCheck, core, settings
    from hypothesis.internal.conjecture import providers

    settings.register_profile(
        "seeded",
        database=None,
        derandomize=False,
        # By default, Hypothesis fails a test if one example takes 0.2 s, which happens on a busy machine.
        deadline=None,
        suppress_health_check=[HealthCheck.too_slow],
    )
    settings.load_profile("seeded")
    core.global_force_seed = SEED
    # Hypothesis also draws the constants of all imported modules, so the examples would depend on the other tests.
    # No setting disables that.
    providers._get_local_constants = providers.Constants


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    random.seed(f"{SEED} {item.nodeid}")
    with seeded_scheduler(SEED):
        return (yield)


# A shared fixture runs only before its first test, so it must not consume that test's choices.
pytest_runtest_setup = pytest_runtest_call


def repeat_command(config: pytest.Config, test: str) -> str:
    """Return a shell command that runs one test in one process, with the seed and the options of this run."""
    words = [f"SEED={SEED}", f"PYTHONHASHSEED={SEED}"]
    if os.environ.get("PYKBROKER_PLAIN") == "1":
        words.append("PYKBROKER_PLAIN=1")
    python = sys.executable.removeprefix(f"{config.invocation_params.dir}{os.sep}")
    words += [python, "-m", "pytest", config.cwd_relative_nodeid(test)]
    for argument in map(str, config.invocation_params.args):
        selects_tests = argument in config.args or argument.startswith(("@", "--tier="))
        if not selects_tests:
            words.append(argument)
    if config.getoption("numprocesses", None):
        words.append("-n0")
    return shlex.join(words)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    reports = terminalreporter.getreports("failed") + terminalreporter.getreports("error")
    tests = sorted({report.nodeid for report in reports})
    if tests:
        terminalreporter.section("commands that repeat the failures")
    for test in tests[:MAX_COMMANDS]:
        terminalreporter.line(repeat_command(config, test))
    if len(tests) > MAX_COMMANDS:
        terminalreporter.line(f"... and {len(tests) - MAX_COMMANDS} more")
