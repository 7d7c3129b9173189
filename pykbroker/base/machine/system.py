"""The standard modules with which the clock, the blocking clients and the HTTP ports reach the system.

Code that can run in a test's process looks them up here at each use, as in `system.socket.create_connection(...)`. Only
pykbroker.testing replaces them, with modules that a test cannot patch (testing/patches.py).
"""

from __future__ import annotations

import socket
import time
from typing import Any

__all__ = ["http_client", "socket", "time", "wall_clock_ns"]


def http_client() -> Any:
    """Return the module `http.client`. Few processes need it, and its imports are slow."""
    import http.client  # noqa: PLC0415

    return http.client


def wall_clock_ns() -> int:
    return time.time_ns()
