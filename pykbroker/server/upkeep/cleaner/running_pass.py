"""What the log cleaner gives to the thread or the child process that runs a pass."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from pykbroker.log.compaction.compaction_pass import PassInput
from pykbroker.log.segments.segment_swap import CleanedSegment


class RunningPass(NamedTuple):
    """A pass, and its two connections to the log. Each of the functions raises if the pass must end.

    Attributes:
        bytes_per_second: This pass's share of log.cleaner.io.max.bytes.per.second.
        check_aborted: Can be called from any thread.
        swap_in: Must be called on the event loop, before the pass writes its next segment.
    """

    task: PassInput
    bytes_per_second: float
    check_aborted: Callable[[], None]
    swap_in: Callable[[CleanedSegment], None]
