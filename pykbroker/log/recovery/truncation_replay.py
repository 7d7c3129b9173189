"""The rebuild of the producer state for a truncation, in short steps before the truncation itself.

The state at the new end offset comes from the latest snapshot before it, which is usually a whole segment away.
Replaying that in one call would block the event loop for seconds.

A prepared state stays valid until the history before its offset changes, which takes a truncation or a compaction.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence

from pykbroker.log.recovery.replay import producer_state_at
from pykbroker.log.segments.segment import LogSegment
from pykbroker.log.state.producers import ProducerStateManager
from pykbroker.log.state.snapshots import ProducerSnapshots

STEP_BYTES = 512 * 1024


class TruncationReplay:
    """The progress of one log's rebuild. Each truncation must call `finish`, and each compaction `discard`."""

    __slots__ = ("_snapshots", "_state")

    def __init__(self, snapshots: ProducerSnapshots) -> None:
        self._snapshots = snapshots
        self._state: ProducerStateManager | None = None

    def step(self, offset: int, segments: Sequence[LogSegment]) -> bool:
        """Replay about STEP_BYTES of the batches before `offset`. Return False instead if little remains."""
        state, start = self._take_state(offset, segments)
        boundary = _next_boundary(segments, start)
        if boundary is None or boundary >= offset:
            self._state = state
            return False
        self._state = producer_state_at(boundary, segments, self._snapshots, state=state)
        return True

    def finish(self, end_offset: int, segments: Sequence[LogSegment]) -> ProducerStateManager:
        """Return the producer state of the truncated log."""
        state, _ = self._take_state(end_offset, segments)
        return producer_state_at(end_offset, segments, self._snapshots, state=state)

    def discard(self) -> None:
        """Forget the prepared state, because a transaction that is open in it may have lost its marker."""
        self._state = None

    def _take_state(
        self, offset: int, segments: Sequence[LogSegment]
    ) -> tuple[ProducerStateManager | None, int]:
        """Remove and return the prepared state if it is the best start for `offset`, and the offset of that start."""
        state = self._state
        self._state = None
        snapshot_offset = max(self._snapshots.offsets_upto(offset), default=0)
        start = max(segments[0].base_offset, snapshot_offset)
        if state is not None and start < state.map_end_offset <= offset:
            return state, state.map_end_offset
        return None, start


def _next_boundary(segments: Sequence[LogSegment], offset: int) -> int | None:
    """Return the end of a batch about STEP_BYTES after `offset`, or else the next segment's base offset, or None."""
    following = bisect_right(segments, offset, 1, key=lambda each: each.base_offset)
    segment = segments[following - 1]
    index = segment.index
    slot = bisect_right(index.positions, index.lookup(offset - segment.base_offset) + STEP_BYTES)
    if slot < len(index):
        return segment.base_offset + index.offsets[slot] + 1
    return segments[following].base_offset if following < len(segments) else None
