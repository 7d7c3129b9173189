"""Keeps the garbage collector from slowing down large imports of modules, and the commands that copy records."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import contextmanager

RARE_THRESHOLD = 500_000  # more objects than librdkafka's full queue keeps alive


@contextmanager
def paused_collector() -> Iterator[None]:
    """Pause the collector. Imports create no garbage, and each collection would scan everything that is loaded."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


@contextmanager
def rare_collections() -> Iterator[None]:
    """Collect garbage rarely while records are copied. By default, examining those in flight takes a third of the time."""
    thresholds = gc.get_threshold()
    gc.set_threshold(RARE_THRESHOLD, *thresholds[1:])
    try:
        yield
    finally:
        gc.set_threshold(*thresholds)
