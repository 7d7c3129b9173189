"""The sleep between the rounds of a periodic task."""

import trio

SHORTEST_PAUSE_MS = 100
"""The interval that applies if a setting asks for less, such as 0."""


def at_least_shortest(setting_ms: float) -> float:
    """Convert an interval setting to seconds, and apply the minimum."""
    return max(SHORTEST_PAUSE_MS, setting_ms) / 1000


async def pause(setting_ms: float) -> None:
    await trio.sleep(at_least_shortest(setting_ms))
