"""Parses `share.auto.offset.reset`: "latest", "earliest", or "by_duration:" with an ISO 8601 duration."""

from __future__ import annotations

import re

# The special timestamps of ListOffsets.
LATEST = -1
EARLIEST = -2
BY_DURATION = re.compile(
    r"by_duration:P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d+)?)S)?)?", re.IGNORECASE
)
UNIT_SECONDS = (86_400, 3_600, 60, 1)


def timestamp_for(reset: str, now_ms: int) -> int:
    """Return the ListOffsets timestamp at which a share group starts to consume."""
    match = BY_DURATION.fullmatch(reset)
    if match is None:
        return EARLIEST if reset.lower() == "earliest" else LATEST
    parts = zip(match.groups(), UNIT_SECONDS, strict=True)
    return max(0, now_ms - int(sum(float(count or 0) * seconds for count, seconds in parts) * 1000))
