"""The producer snapshots of a log, which are also the offsets at which recovery can resume.

A snapshot is taken at a roll, at a close, and before a checkpoint that follows many flushed records. The segment's
indexes are saved at the same time, and one flush makes all of these files durable. An end file marks the snapshot until
then (segment_ends.py). So a snapshot that is at most the recovery point and has no end file shows that the indexes and
the producer state before it are complete on disk, and recovery does not read those batches.

producers.py describes the format.
"""

from __future__ import annotations

from bisect import bisect_right, insort
from collections.abc import Callable, Collection, Iterable, Sequence

from pykbroker.base.machine.files import Files
from pykbroker.log.segments.segment import LogSegment, offset_name
from pykbroker.log.state.last_batches import restore_last_batches
from pykbroker.log.state.producers import SNAPSHOT_SUFFIX, CorruptSnapshot, ProducerStateManager


class ProducerSnapshots:
    """The snapshot files of the log in `directory`.

    Attributes:
        offsets: The offsets of all snapshots, ascending.
        unsynced: Those that no flush has covered yet, ascending.
    """

    __slots__ = ("_files", "directory", "offsets", "unsynced")

    def __init__(self, files: Files, directory: str, offsets: Iterable[int] = ()) -> None:
        self._files = files
        self.directory = directory
        self.offsets = list(offsets)
        self.unsynced: list[int] = []

    def path(self, offset: int) -> str:
        return f"{self.directory}/{offset_name(offset)}{SNAPSHOT_SUFFIX}"

    @property
    def latest_offset(self) -> int:
        """The offset of the latest snapshot, or 0 if there is none."""
        return self.offsets[-1] if self.offsets else 0

    def offsets_upto(self, max_offset: int) -> list[int]:
        return self.offsets[: bisect_right(self.offsets, max_offset)]

    def is_needed_at(self, offset: int) -> bool:
        return offset > 0 and offset not in self.offsets

    def take(self, offset: int, state: ProducerStateManager) -> None:
        """Write `state`, which must cover the log up to `offset`, without syncing it."""
        self._files.atomic_write(self.path(offset), state.encode(), durable=False)
        insort(self.offsets, offset)
        insort(self.unsynced, offset)

    def load(self, offset: int, segments: Sequence[LogSegment]) -> ProducerStateManager | None:
        """Return the state at `offset`, or None if there is no valid snapshot. A corrupt one is deleted."""
        if offset not in self.offsets:
            return None
        try:
            state = ProducerStateManager.decode(self._files.read(self.path(offset)), offset)
        except (CorruptSnapshot, FileNotFoundError):
            self.remove_at({offset})
            return None
        restore_last_batches(self._files, segments, state)
        return state

    def load_latest(self, max_offset: int, segments: Sequence[LogSegment]) -> ProducerStateManager:
        """Return the state of the latest valid snapshot up to `max_offset`, or an empty one at the start of `segments`."""
        first_offset = segments[0].base_offset
        for offset in reversed(self.offsets_upto(max_offset)):
            if offset >= first_offset and (state := self.load(offset, segments)) is not None:
                return state
        return ProducerStateManager(first_offset)

    def remove_after(self, end_offset: int) -> bool:
        """Delete the snapshots with a higher offset, and return whether there were any."""
        return self._remove_if(lambda offset: offset > end_offset)

    def remove_before(self, start_offset: int) -> None:
        self._remove_if(lambda offset: offset < start_offset)

    def remove_at(self, offsets: Collection[int]) -> None:
        self._remove_if(lambda offset: offset in offsets)

    def remove_all(self) -> None:
        self._remove_if(lambda _: True)

    def _remove_if(self, is_obsolete: Callable[[int], bool]) -> bool:
        """Delete the snapshots with these offsets, the latest first, and return whether there were any."""
        obsolete = [offset for offset in reversed(self.offsets) if is_obsolete(offset)]
        for offset in obsolete:
            self._files.unlink(self.path(offset))
            self.offsets.remove(offset)
            if offset in self.unsynced:
                self.unsynced.remove(offset)
        return bool(obsolete)

    def remove_superseded(self, bases: Collection[int], recovery_point: int) -> None:
        """Delete the snapshots inside segments, except for the latest one up to `recovery_point` and those after it."""
        latest = max(self.offsets_upto(recovery_point), default=0)
        self._remove_if(lambda offset: offset < latest and offset not in bases)
