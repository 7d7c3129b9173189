"""The checkpoint files of a log directory, which store one offset per log. Kafka counterpart: OffsetCheckpointFile.

The logs must not wait for the disk, so a checkpoint is replaced in three steps: `begin` captures the offsets,
`CheckpointJob.run` writes and syncs a temporary file in a worker thread, and `end` renames it.

An entry has only a topic name and a partition, so it could outlive the records that it describes. The next startup
would then treat new records as flushed, or apply the old log start offset to them. These rules prevent that:

1. Before a log is recreated, or appended to after a truncation, `cap` lowers its entries to the new end offset.
2. `cap` writes immediately, without a sync. A journaling file system persists directory changes in order, so a startup
   that finds the new log's files also finds the new checkpoint. It may be incomplete, and then counts as missing.
   Only the log start offsets are synced, because nothing else has them, and they are rarely lowered.
3. If a write in progress has a higher entry, `cap` cancels its rename.
4. Before a log is recreated, `forget` durably removes its recovery point. A power cut can undo the creation, and an entry
   without a log would keep the partition offline (log_incarnation.py). It can also undo a rename that has already
   removed the entry, so the removed keys are remembered until `forget` or the next `write` syncs the directory.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress

from pykbroker.base.machine.files import Files
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.log.checkpoints import (
    CLEANED_UPTO,
    HIGH_WATERMARKS,
    LOG_STARTS,
    RECOVERY_POINTS,
    format_offsets,
    read_offsets,
)

NEW_SUFFIX = ".new"


class OffsetCheckpointFile:
    """One checkpoint file. `offsets` mirrors its content, and an entry of 0 is equivalent to none."""

    __slots__ = ("_directory", "_files", "_is_durable", "_name", "_next", "_removed", "offsets")

    def __init__(self, files: Files, directory: str, name: str, is_durable: bool = False) -> None:
        self._files = files
        self._is_durable = is_durable
        self._directory = directory
        self._name = name
        self._next: dict[TopicPartition, int] | None = None  # being written, and still valid
        self._removed: set[TopicPartition] = set()  # by the last rename, which may not be durable yet
        self.offsets: dict[TopicPartition, int] = {}

    @property
    def path(self) -> str:
        return f"{self._directory}/{self._name}"

    def load(self) -> bool:
        """Read the file. If it is corrupt, return False and treat it as empty."""
        try:
            self.offsets = read_offsets(self._files, self._directory, self._name)
        except ValueError:
            self.offsets = {}
            return False
        return True

    def begin(self, offsets: dict[TopicPartition, int]) -> bool:
        """Return whether `offsets` differ from the file. If so, `write` and `end` must follow."""
        self._next = None if offsets == self.offsets else offsets
        return self._next is not None

    def write(self, data: bytes) -> None:
        """Write and sync the temporary file, in a worker thread."""
        if self._removed:  # `end` replaces them.
            self._files.sync_directory(self._directory)
        file = self._files.open(self.path + NEW_SUFFIX, create=True)
        try:
            file.truncate(0)
            file.pwritev([data], len(data), 0)
            file.fsync()
        except OSError:
            with suppress(OSError):  # The file would take the last free space of a full disk.
                file.truncate(0)
            raise
        finally:
            file.close()

    def end(self) -> bool:
        """Rename the temporary file into place. Return False if `cap` has made it obsolete."""
        if self._next is None:
            return False
        self._files.rename(self.path + NEW_SUFFIX, self.path)
        self._removed = self.offsets.keys() - self._next.keys()
        self.offsets = self._next
        self._next = None
        return True

    def cap(
        self,
        key: TopicPartition,
        max_offset: int,
        is_gone: Callable[[TopicPartition], bool] = lambda _: False,
        durable: bool = False,
    ) -> None:
        """Lower the log's entry to at most `max_offset`.

        A write also lowers the entries for which `is_gone` is true to 0, so that recreating a topic needs only one.
        """
        if self._next is not None and self._next.get(key, 0) > max_offset:
            self._next = None
        if self.offsets.get(key, 0) > max_offset:
            offsets = {other: 0 if is_gone(other) else offset for other, offset in self.offsets.items()}
            offsets[key] = max_offset
            self._files.atomic_write(self.path, format_offsets(offsets), durable=durable or self._is_durable)
            self.offsets = offsets

    def forget(self, key: TopicPartition, is_gone: Callable[[TopicPartition], bool]) -> None:
        """Durably remove the log's entry, if it has one.

        The event loop waits for this. So a write also removes the entries for which `is_gone` is true, and recreating
        any number of deleted topics needs only one.
        """
        if self._next is not None and key in self._next:
            self._next = None
        if key in self.offsets:
            self._next = None  # It may have the other entries.
            offsets = {
                other: offset for other, offset in self.offsets.items() if other != key and not is_gone(other)
            }
            self._files.atomic_write(self.path, format_offsets(offsets))
            self.offsets = offsets
        elif key in self._removed:
            self._files.sync_directory(self._directory)
            self._removed = set()

    def raise_to(self, min_offsets: dict[TopicPartition, int]) -> None:
        """Durably raise these entries. A write in progress may lack them, so its rename is cancelled."""
        raised = {key: offset for key, offset in min_offsets.items() if offset > self.offsets.get(key, 0)}
        if raised:
            self._next = None
            self._files.atomic_write(self.path, format_offsets(self.offsets | raised))
            self.offsets = self.offsets | raised


class Checkpoints:
    """The checkpoint files of one log directory."""

    def __init__(self, files: Files, directory: str) -> None:
        self.recovery_points = OffsetCheckpointFile(files, directory, RECOVERY_POINTS)
        self.log_starts = OffsetCheckpointFile(files, directory, LOG_STARTS, is_durable=True)
        self.high_watermarks = OffsetCheckpointFile(files, directory, HIGH_WATERMARKS)
        self.cleaned_upto = OffsetCheckpointFile(files, directory, CLEANED_UPTO)

    def __iter__(self) -> Iterator[OffsetCheckpointFile]:
        return iter((self.recovery_points, self.log_starts, self.high_watermarks, self.cleaned_upto))


class CheckpointJob:
    """New content for several checkpoint files. `run` may be called in another thread, and `end` must follow its success."""

    def __init__(self, content: Iterable[tuple[OffsetCheckpointFile, dict[TopicPartition, int]]]) -> None:
        self._content: Sequence[tuple[OffsetCheckpointFile, dict[TopicPartition, int]]] = [
            (file, offsets) for file, offsets in content if file.begin(offsets)
        ]
        self.is_complete = False  # `end` has put every file into place

    def __bool__(self) -> bool:
        """Return whether there is anything to write."""
        return bool(self._content)

    def run(self) -> None:
        for file, offsets in self._content:
            file.write(format_offsets(offsets))

    def end(self) -> None:
        renamed = [file.end() for file, _ in self._content]
        self.is_complete = all(renamed)
