"""The lag history of consumer groups. It is sampled while a console page is open, and old samples are thinned out."""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Mapping

from pykbroker.base.machine.clock import SystemClock

MAX_GROUPS = 1000
MAX_POINTS = 600  # More than an hour at one sample per 10 s.
MAX_GAP_MS = 5 * 60_000  # A background tab polls only once a minute.
MIN_INTERVAL_MS = 2000  # Several pages can poll at the same time.

Point = tuple[int, int | None]
"""A time and the lag. None means that the lag is unknown until the next point."""


class LagHistory:
    """Lag samples by cluster and group name."""

    def __init__(self) -> None:
        self._points: OrderedDict[tuple[str, str], list[Point]] = OrderedDict()
        self._lock = threading.Lock()  # Each HTTP request has its own thread.

    def record(self, cluster: str, lags: Mapping[str, int | None]) -> None:
        """Add a sample for each of the named groups."""
        now_ms = SystemClock().now_ms()
        with self._lock:
            for name, lag in lags.items():
                points = self._points.setdefault((cluster, name), [])
                self._points.move_to_end((cluster, name))
                add_point(points, now_ms, lag)
            while len(self._points) > MAX_GROUPS:
                self._points.popitem(last=False)

    def record_all(self, cluster: str, lags: Mapping[str, int | None]) -> None:
        """Add a sample for each of the named groups, and mark the lag of the cluster's other groups as unknown."""
        with self._lock:
            sampled = [
                name
                for (known, name), points in self._points.items()
                if known == cluster and points[-1][1] is not None
            ]
        self.record(cluster, {**dict.fromkeys(sampled), **lags})

    def points(self, cluster: str, name: str) -> list[Point]:
        with self._lock:
            return list(self._points.get((cluster, name), ()))


def add_point(points: list[Point], now_ms: int, lag: int | None) -> None:
    """Append a sample. When the list exceeds MAX_POINTS, merge its older half in pairs."""
    if points and now_ms < points[-1][0]:
        points.clear()  # The clock was set back.
    if points and now_ms - points[-1][0] > MAX_GAP_MS:
        points.append((points[-1][0] + 1, None))
    elif len(points) > 1 and now_ms - points[-2][0] < MIN_INTERVAL_MS and points[-1][1] is not None:
        points.pop()
    points.append((now_ms, lag))
    if len(points) > MAX_POINTS:
        earlier = points[: MAX_POINTS // 2]
        points[: MAX_POINTS // 2] = map(peak, earlier[::2], earlier[1::2])


def peak(first: Point, second: Point) -> Point:
    """Return the point with the higher lag, so that thinning keeps the peaks."""
    return max(first, second, key=lambda point: -1 if point[1] is None else point[1])
