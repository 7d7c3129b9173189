"""The sleep between the rounds of a periodic task."""

import trio

MIN_INTERVAL_MS = 100
"""The interval that applies if a setting asks for less, such as 0."""


def interval_seconds(setting_ms: float) -> float:
    """Convert an interval setting to seconds, and apply the minimum."""
    return max(MIN_INTERVAL_MS, setting_ms) / 1000


async def pause(setting_ms: float) -> None:
    await trio.sleep(interval_seconds(setting_ms))
