"""What the flusher (log_flusher.py) knows about a partition."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Protocol

import trio

from pykbroker.log.log import Log
from pykbroker.server.partitions.disk_faults import DiskFaults


@dataclass(slots=True)
class FlushCall:
    """A task in `LogFlusher.flush`, which waits for all files of the log up to `end_offset`."""

    end_offset: int
    ended: trio.Event = field(default_factory=trio.Event)
    error: OSError | None = None


@dataclass(slots=True)
class FlushStatus:
    """The flushes of one partition. Only `LogFlusher` and its journal writers change it.

    Attributes:
        last_flush_ms: The monotonic time at which the last job began.
        is_requested: A job or a round that has not begun yet will cover the log's end.
        calls: The tasks that wait for the next job.
        error: The error of the last job or round, which should have flushed the records before `failed_end_offset`.
    """

    last_flush_ms: int
    is_requested: bool = False
    is_paused: bool = False
    calls: list[FlushCall] = field(default_factory=list)
    error: OSError | None = None
    failed_end_offset: int = 0


class Flushable(Protocol):
    """The part of `Partition` that the flusher uses."""

    log: Log
    closed: bool
    faults: DiskFaults
    flush_status: FlushStatus

    @property
    def is_flush_due(self) -> bool: ...
    def on_flush_ended(self) -> None: ...
