"""The clock that retention uses, which is checked against the metadata store's."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker.base.machine.clock import MIN_JUMP_MS
from pykbroker.server.upkeep.retention_clock import COMPARE_TIMEOUT_S, RetentionClock
from tests.support.clocks import CountingClock
from zk.errors import SessionExpired


async def test_clock_comparison_is_retried_after_session_expiry(autojump_clock: Any) -> None:
    """This happens when a suspended machine resumes, and a new session starts shortly afterwards."""
    clock, calls = CountingClock(), 0

    async def server_ms() -> int:
        nonlocal calls
        calls += 1
        if calls < 3:
            raise SessionExpired
        return clock.now_ms() - 2 * MIN_JUMP_MS

    retention_clock = RetentionClock(clock, server_ms)
    await retention_clock.compare()
    assert retention_clock.now_ms() == clock.now_ms() - 2 * MIN_JUMP_MS


async def test_clock_comparison_times_out_and_keeps_the_local_time(autojump_clock: Any) -> None:
    async def server_ms() -> int:
        raise SessionExpired

    clock = CountingClock()
    retention_clock = RetentionClock(clock, server_ms)
    begin = autojump_clock.current_time()
    await retention_clock.compare()
    assert autojump_clock.current_time() - begin <= COMPARE_TIMEOUT_S
    assert retention_clock.now_ms() == clock.now_ms()


async def test_slow_local_clock_is_logged_and_still_used(
    autojump_clock: Any, caplog: pytest.LogCaptureFixture
) -> None:
    """Such a broker rejects the timestamps of producers, and no other message explains why."""
    clock = CountingClock()

    async def server_ms() -> int:
        return clock.now_ms() + 5 * 3_600_000

    retention_clock = RetentionClock(clock, server_ms)
    await retention_clock.compare()
    assert retention_clock.now_ms() == clock.now_ms()
    assert "clock is 300 minutes behind the metadata store's" in caplog.text
