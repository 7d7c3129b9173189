"""Time limits for a broker that may hang: `--check-timeout` for each check, and `--minutes` for the run.

If a check fails after more than half its timeout, the other versions of its case are not run, because they would wait
for the same thing.
"""

from __future__ import annotations

import _thread
import signal
import threading
import time
from collections.abc import Iterator
from typing import Any

import pytest

from pykbroker_conformance.frame.cases import NotRun

SLOW_SIBLING = "another version of the case took too long"
SLOW_CASE_S = 90.0  # The additional time of a slow case, which may wait for a minute.


def add_options(group: pytest.OptionGroup) -> None:
    group.addoption(
        "--check-timeout",
        type=float,
        metavar="SECONDS",
        help="fail a check after this time, and skip the other versions of a case that failed slowly",
    )
    group.addoption(
        "--minutes", type=float, metavar="MINUTES", help="skip the checks that have not started by then"
    )


def configure(config: pytest.Config) -> None:
    if limit_s := config.getoption("--check-timeout"):
        config.pluginmanager.register(CheckTimeout(limit_s), "conformance-haste")
        if not hasattr(signal, "SIGALRM"):
            config.pluginmanager.register(Interruptions(), "conformance-interruptions")
    if minutes := config.getoption("--minutes"):
        config.pluginmanager.register(Deadline(minutes * 60), "conformance-deadline")


class Deadline:
    """A plugin that skips all remaining checks once `time_s` has passed since the first one."""

    def __init__(self, time_s: float) -> None:
        self._time_s = time_s
        self._started_s: float | None = None

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self) -> None:
        now_s = time.monotonic()
        if self._started_s is None:
            self._started_s = now_s
        elif now_s > self._started_s + self._time_s:
            raise NotRun("the run reached its time limit (--minutes)", _use_item_location=True)


class CheckTimeout:
    """A plugin that limits the duration of each check."""

    def __init__(self, limit_s: float) -> None:
        self._limit_s = limit_s
        self._slow: set[str] = set()  # Cases that failed slowly.

    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        for item in items:
            marker = item.get_closest_marker("case")
            limit_s = self._limit_s + (SLOW_CASE_S if marker and marker.args[0].slow else 0)
            item.add_marker(pytest.mark.timeout(limit_s, func_only=True))  # Reporting does not count.

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        if _case(item) in self._slow:
            raise NotRun(SLOW_SIBLING, _use_item_location=True)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item: pytest.Item, call: pytest.CallInfo[None]) -> Iterator[Any]:
        report = yield
        if call.excinfo is not None and call.duration > self._limit_s / 2:  # It may be a known failure.
            self._slow.add(_case(item))
        return report


class Interruptions:
    """A plugin that times out a check on Windows, where pytest-timeout would abort the whole run.

    It cannot interrupt a blocking call, such as a socket read, so these need their own timeouts.
    """

    def __init__(self) -> None:
        self._timer = threading.Timer(0, lambda: None)
        self._previous_handler: Any = None
        self._is_running = False

    @pytest.hookimpl(tryfirst=True)
    def pytest_timeout_set_timer(self, settings: Any) -> bool:
        def fail(*_: object) -> None:
            if self._is_running:
                pytest.fail(f"timed out after {settings.timeout:g} s")

        self._is_running = True
        self._previous_handler = signal.signal(signal.SIGTERM, fail)  # Windows never delivers SIGTERM itself.
        self._timer = threading.Timer(settings.timeout, _thread.interrupt_main, [signal.SIGTERM])
        self._timer.start()
        return True

    @pytest.hookimpl(tryfirst=True)
    def pytest_timeout_cancel_timer(self) -> bool:
        self._is_running = False
        self._timer.cancel()
        self._timer.join()
        signal.signal(signal.SIGTERM, self._previous_handler)
        return True


def _case(item: pytest.Item) -> str:
    return item.nodeid.partition("[")[0]
