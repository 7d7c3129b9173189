"""The fixtures and hooks of all tests. An `async def test_*` runs under Trio without a marker or a plugin."""

from __future__ import annotations

import inspect
import logging
import signal
from typing import Any

import pytest

from tests.environment import hide_callers_variables
from tests.support.kafka_python_sockets import close_dropped_sockets
from tests.tiers import check_kept_ids

# A run of only compat-tests does not load this file, because the caller's own broker may need the caller's credentials.
hide_callers_variables()
close_dropped_sockets()

for number in {signal.SIGINT, getattr(signal, "SIGHUP", signal.SIGINT)}:  # Windows has no SIGHUP
    # A shell ignores these signals in background jobs, and the brokers that tests start would inherit that.
    if signal.getsignal(number) is signal.SIG_IGN:
        signal.signal(number, lambda *_: None)

MISSED_CHANGES: list[logging.LogRecord] = []
logging.getLogger("pykbroker.server.partitions.slow_pass").addFilter(MISSED_CHANGES.append)


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem() -> Any:
    """Check each function while it has all of its parameter sets, because options such as `--lf` drop some later."""
    collected = yield
    if isinstance(collected, list) and collected:
        check_kept_ids(collected)
    return collected


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Any:
    """Fail any test in which the slow pass of a fetch session finds a change, which clients notice only as a delay."""
    MISSED_CHANGES.clear()
    result = yield
    assert not MISSED_CHANGES, MISSED_CHANGES[0].getMessage()
    return result


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    if not inspect.iscoroutinefunction(pyfuncitem.obj):
        return None
    import trio

    arguments: dict[str, Any] = {
        name: pyfuncitem.funcargs[name] for name in inspect.signature(pyfuncitem.obj).parameters
    }
    clock = arguments.get("autojump_clock")

    async def run() -> None:
        await pyfuncitem.obj(**arguments)

    trio.run(run, clock=clock)
    return True


@pytest.fixture
def caplog(caplog: pytest.LogCaptureFixture) -> pytest.LogCaptureFixture:
    """Capture pykbroker's warnings, whatever an earlier test in this process did to the loggers."""
    for name in list(logging.root.manager.loggerDict):
        if name.partition(".")[0] in ("pykbroker", "wire", "zk"):
            logger = logging.getLogger(name)
            logger.level, logger.propagate, logger.disabled = logging.NOTSET, True, False
    logging.disable(logging.NOTSET)
    logging.root.setLevel(logging.WARNING)  # This also clears the cached levels of all loggers.
    caplog.handler.setLevel(logging.NOTSET)
    return caplog


@pytest.fixture
def autojump_clock() -> Any:
    """A virtual clock that jumps to the next deadline when every task waits."""
    import trio.testing

    return trio.testing.MockClock(autojump_threshold=0)
