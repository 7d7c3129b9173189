"""The time limits `--minutes` and `--check-timeout`."""

from __future__ import annotations

import signal
import time
from itertools import count
from types import SimpleNamespace

import pytest

from pykbroker_conformance.frame import time_limits
from pykbroker_conformance.frame.cases import NotRun


def test_no_check_starts_after_the_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    now_s = 100.0
    monkeypatch.setattr(time, "monotonic", lambda: now_s)
    deadline = time_limits.Deadline(60)
    now_s = 500.0  # Collection time does not count.
    deadline.pytest_runtest_setup()
    now_s = 559.0
    deadline.pytest_runtest_setup()
    now_s = 561.0
    with pytest.raises(NotRun):
        deadline.pytest_runtest_setup()


def test_check_times_out_without_sigalrm() -> None:
    before, interruptions = signal.getsignal(signal.SIGTERM), time_limits.Interruptions()

    def run_until_interrupted() -> None:
        # On a busy machine, the timer can expire before this call returns.
        interruptions.pytest_timeout_set_timer(SimpleNamespace(timeout=0.01))
        all(time.sleep(0.001) is None for _ in count())

    try:
        with pytest.raises(pytest.fail.Exception, match="timed out after"):
            run_until_interrupted()
    finally:
        interruptions.pytest_timeout_cancel_timer()
    assert signal.getsignal(signal.SIGTERM) is before
