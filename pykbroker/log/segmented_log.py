"""How the segments of a log come and go.

A new one begins when the last is full or old enough. Whole ones go at the beginning, where records were deleted or are past
their time; at the end a follower cuts off what its leader does not have; and a compaction puts one in the place of several
(segment_swap.py).

Whatever goes takes along what is known of it: epochs, producers, snapshots, the recovery point. The order of steps is chosen
so that a process which dies in between leaves a log without a hole.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from pykbroker.errors import ApiError
from pykbroker.log import segment_swap
from pykbroker.log.flush import FlushedLog
from pykbroker.log.recovery import Loader, RecoveredLog
from pykbroker.log.segment import Segment
from pykbroker.machine.files import waiting_for_others
from wire.errors import ErrorCode

REMOVED_AT_ONCE = 32  # segments: three or four files of each are renamed


class SegmentedLog(FlushedLog):
    """The operations of a `Log` that roll, delete, truncate and replace segments."""

    # a new one

    def roll(self, base_offset: int, now_ms: int) -> Segment:
        """Begins a new segment at `base_offset`, which is at or above the end offset. An empty active one is replaced.

        Raises: OSError.
        """
        if self.failure is not None:
            raise self._refusal(self.failure)
        old = self._active
        if not old.size and old.base_offset == base_offset:
            return old
        new = Segment(self.pool, self.path, base_offset, 0, self._limits, now_ms)
        try:
            if old.size:
                old.seal()
                if self.recovery_point < self.log_end_offset:
                    self._ends.note(self.log_end_offset)
                self._bytes_since_snapshot += old.size
                if self.producers.is_snapshot_due(self._bytes_since_snapshot):
                    self._take_snapshot(base_offset)
            new.create()
        except OSError:
            old.sealed = False  # it stays the active one
            raise
        self.segments.append(new)
        self._bases.append(base_offset)
        self._active = new
        self._directory_changed = True
        self._set_roll_time()
        if not old.size:
            # This comes last: it may fail, and what has lost a file must not be appended to.
            self._remove_segments([old])
        return new

    # the old ones

    def advance_start(self, offset: int) -> None:
        """Records before `offset` are gone: DeleteRecords, retention, what a leader tells its followers. Whole segments go.

        Of very many, only the first REMOVED_AT_ONCE go now, and retention takes the others. The oldest goes first and the
        epochs last: whenever the process dies, what is left is a log without a hole. Raises: ApiError OFFSET_OUT_OF_RANGE
        above the end offset; OSError.
        """
        if offset > self.log_end_offset:
            raise ApiError(
                ErrorCode.OFFSET_OUT_OF_RANGE, f"offset {offset} is above the log end {self.log_end_offset}"
            )
        start = self.log_start_offset = max(self.log_start_offset, offset)
        self._remove_segments(self.segments[: min(bisect_right(self._bases, start) - 1, REMOVED_AT_ONCE)])
        self._ends.forget_upto(self._bases[0])
        self.epochs.truncate_start(start)

    def truncate_to(self, offset: int) -> None:
        """Drops what is at `offset` and behind it: a follower does so where it differs from its leader. Whole batches go.

        Raises: OSError; if a part of the log may have gone, it takes no appends then until it is opened anew.
        """
        if offset >= self.log_end_offset:
            self.epochs.truncate_end(offset)  # one that began here without a record was never the leader's
            return
        if offset <= self._bases[0]:
            self.restart_at(offset)
            return
        with self.cutting():
            self._truncate_to(offset)

    @contextmanager
    def cutting(self) -> Iterator[None]:
        """Around each step of a cut: if it fails, the log takes nothing more until it is opened anew."""
        try:
            with waiting_for_others():
                yield
        except OSError as error:
            if self.failure is None:
                self.failure, self.is_half_cut = error, True
            raise

    def _truncate_to(self, offset: int) -> None:
        keep = bisect_right(self._bases, offset)
        if self._bases[keep - 1] == offset:
            keep -= 1
        self._remove_segments(self.segments[: keep - 1 : -1])  # the newest first, for the same reason
        self._active = self.segments[-1]
        self._active.sealed = False
        self._active.truncate(offset)
        self._cut_at(self._active.next_offset())

    def restart_at(self, offset: int) -> None:
        """Drops everything; the log is empty and goes on at `offset`.

        Raises: OSError, as `truncate_to`.
        """
        with self.cutting():
            self._restart_at(offset)

    def _restart_at(self, offset: int) -> None:
        new = Segment(self.pool, self.path, offset, 0, self._limits, self._active.created_ms)
        try:
            self._remove_segments(self.segments[::-1])
        finally:
            if not self.segments:  # whatever fails, those who look at a log find a segment
                self.segments.append(new)
                self._bases.append(offset)
                self._active = new
        for snapshot in list(self._snapshots):
            self._remove_snapshot(snapshot)
        new.create()
        self.log_start_offset = offset
        self._cut_at(offset)

    def _cut_at(self, end_offset: int) -> None:
        """The log ends at `end_offset` now: what else is known of it follows."""
        self.cuts += 1
        self.log_end_offset = end_offset
        self.log_start_offset = min(self.log_start_offset, end_offset)
        self.recovery_point = min(self.recovery_point, end_offset)
        self.cleaned_upto = min(self.cleaned_upto, end_offset)
        self.epochs.truncate_end(end_offset)
        self._ends.truncate_end(end_offset)
        self._directory_changed = True
        self._set_roll_time()
        loaded = RecoveredLog(
            self.segments, self.epochs, self._ends, self.producers, self.log_start_offset, end_offset, 0
        )
        loaded.snapshots = self._snapshots
        Loader(self.pool, self.path, self._limits, 0).load_producers(loaded, end_offset, trust_absence=False)
        self.producers = loaded.producers
        self._unsynced_snapshots = [
            offset for offset in self._unsynced_snapshots if offset in self._snapshots
        ]

    def _remove_segments(self, doomed: list[Segment]) -> None:
        self.settle()
        for segment in doomed:
            self.aside += segment.set_aside()
            number = self.segments.index(segment)
            del self.segments[number], self._bases[number]
            if segment.base_offset in self._snapshots:
                self._remove_snapshot(segment.base_offset)
        self._directory_changed = self._directory_changed or bool(doomed)

    def replace_segments(self, bases: Sequence[int], size: int, cuts: int) -> list[str] | None:
        """The segments with these bases give way to what a compaction made of them, `size` bytes under the first one's name.

        cuts: as it was when the compaction began. Returns the paths of files to be removed; None if these segments are not
        there any more, and all stays as it is. Raises: OSError; the log is whole then, with the old segments or the new one.
        """
        first = bisect_right(self._bases, bases[0]) - 1
        last = first + len(bases)
        if cuts != self.cuts or self._bases[first:last] != bases or last == len(self.segments):
            return None
        old = self.segments[first:last]
        limits, created_ms = self._limits, old[-1].created_ms
        new = Segment(
            self.pool, self.path, bases[0], size, limits, created_ms, suffix=segment_swap.SWAP_SUFFIX
        )
        new.sealed = True
        self._exchange = segment_swap.SegmentSwap(self.pool.files, old, new)
        self.segments[first:last], self._bases[first:last] = [new], [bases[0]]
        self._directory_changed = True
        self.settle()
        for offset in set(bases[1:]) & set(self._snapshots):
            self._remove_snapshot(offset)
        aside, self.aside = self.aside, []
        return aside

    def settle(self) -> None:
        """Makes an end of an exchange of segments that the disk interrupted. Raises: OSError; the next call tries again."""
        if self._exchange is not None:
            self._exchange.finish(self.aside)
            self._exchange = None
