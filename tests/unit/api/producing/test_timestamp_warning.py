"""A batch that is rejected for its timestamp is logged, because the broker's clock may be the wrong one."""

from __future__ import annotations

import pytest

from pykbroker.api.dispatch import WARNINGS_PER_REASON
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.world.broker import broker_client
from tests.support.world.client import create_topic, send_batch
from tests.support.world.decorators import in_world
from wire.errors import ErrorCode
from wire.records.record import Record, build_batch


@pytest.mark.parametrize(("side", "difference_ms"), [("after", 5000), ("before", -5000)])
@in_world()
async def test_rejection_is_logged_with_both_times_at_a_limited_rate(
    world: MemoryWorld, caplog: pytest.LogCaptureFixture, side: str, difference_ms: int
) -> None:
    setting = f"message.timestamp.{side}.max.ms"
    async with broker_client(world.host("a"), {f"log.{setting}": "1000"}) as client:
        await create_topic(client, "t")
        now_ms = world.clock.now_ms()
        timestamp = now_ms + difference_ms
        for number in range(9):
            response = await send_batch(client, "t", build_batch([Record(0, timestamp + number, None, b"")]))
            assert response.error_code == ErrorCode.INVALID_TIMESTAMP
    lines = [each for each in caplog.messages if "INVALID_TIMESTAMP" in each]
    assert len(lines) == WARNINGS_PER_REASON
    assert " to t-0: " in lines[0]
    assert f"{timestamp} is 5000 ms {side} the broker's time {now_ms}, but {setting} is 1000" in lines[0]
