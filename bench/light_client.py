"""A client that produces one record at a time, to show how a broker's other work affects its rate."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import closing

from clients import TIMEOUT_S
from peers import Target
from procfs import wait_until_idle

from pykbroker_conformance.harness import rawwire

BASELINE_S = 3.0
CHECK_INTERVAL_S = 0.05


def produce_until(target: Target, topic: str, is_done: Callable[[], bool]) -> tuple[float, float]:
    """Produce one record at a time. Return the records per second, and the longest wait in seconds."""
    request = rawwire.produce_request(0, topic, rawwire.record_batch(b"x", int(time.time() * 1000)))
    waits = []
    with closing(rawwire.connect(target.bootstrap, TIMEOUT_S)) as sock:
        while not waits or not is_done():
            next_check = time.perf_counter() + CHECK_INTERVAL_S
            while (sent := time.perf_counter()) < next_check:
                sock.sendall(request)
                error = rawwire.produce_error(rawwire.read_frame(sock))
                waits.append(time.perf_counter() - sent)
                assert error == 0, f"Produce failed with error {error}"
    return len(waits) / sum(waits), max(waits)


def baseline_rate(target: Target, topic: str) -> float:
    """Return the records per second on a broker that has no other work."""
    wait_until_idle(*target.pids)
    end = time.monotonic() + BASELINE_S
    rate, _ = produce_until(target, topic, lambda: time.monotonic() > end)
    return rate
