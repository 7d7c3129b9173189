"""The quarantine for data that is removed from a log, but may be valuable: files with the suffix .cut in its directory.

A log must be a prefix of what was written to it, so one corrupt batch takes all later batches with it, even valid ones.
Only the operator can judge their value, so they are kept and reported. A tail of zeros is not kept: it is preallocated
space, or the file system's filler for writes that never reached the disk. log_recovery.py reports that case.

A follower also keeps the records that it has to truncate, if they may be committed (server/replication/truncation.py).
The repair of a compacted log keeps the old segments (server/upkeep/repair/log_repair.py).

A file is named `<first offset>-<end offset>.log.cut`, and retention deletes it when it would have deleted its records
(retention/decisions.py). The names that versions up to 1.2.0 wrote have no end offset, and those files stay.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from itertools import count
from typing import NamedTuple

from pykbroker.base.machine.files import File, Files
from pykbroker.base.program_log import get_logger
from pykbroker.log.segments.segment import LOG_SUFFIX, LogSegment, offset_name

QUARANTINE_SUFFIX = ".cut"
NAME_WITH_END = re.compile(r"\d{20}-(\d{20})\.log(-\d+)?\.cut")
CHUNK_BYTES = 1024 * 1024

logger = get_logger("pykbroker.log.quarantine")  # Operators set its level by this name.


class QuarantineFile(NamedTuple):
    """A file in a log's quarantine. `end_offset` is None if an earlier version wrote it."""

    name: str
    size: int
    modified_ms: int
    end_offset: int | None


def list_quarantine(files: Files, directory: str, names: Iterable[str] | None = None) -> list[QuarantineFile]:
    """Return the quarantine files of the log in `directory`. `names` are the directory's entries, if they are known."""
    found = []
    if names is None:
        names = [name for name, _ in files.listdir(directory)]
    for name in names:
        if name.endswith(QUARANTINE_SUFFIX):
            path = f"{directory}/{name}"
            match = NAME_WITH_END.fullmatch(name)
            with suppress(FileNotFoundError):
                end_offset = int(match[1]) if match else None
                found.append(QuarantineFile(name, files.size(path), files.modified_ms(path), end_offset))
    return found


class Quarantine:
    """The data that one recovery or truncation removes from the log in `directory`.

    The end offset in a file's name is at least `min_end_offset`.
    """

    def __init__(self, files: Files, directory: str, min_end_offset: int = 0) -> None:
        self._min_end_offset = min_end_offset
        self._files = files
        self._directory = directory
        self._reason = ""
        self._kept: list[str] = []
        self.bytes = 0
        self.next_offset = 0  # the offset after the last removed record, as far as it is known

    def set_reason(self, reason: str) -> None:
        """Record why the log is truncated. The first reason wins."""
        self._reason = self._reason or reason

    def add_tail(self, segment: LogSegment, end: int, from_offset: int) -> None:
        """Copy the bytes from the segment's last valid batch to `end` into a file that is named after `from_offset`."""
        file = segment.handle.open()
        path = self._free_path(from_offset)
        try:
            copy_to = self._files.open(path, create=True)
            try:
                copy_range(file, copy_to, segment.size, end)
                with suppress(OSError):  # An unflushed copy is better than none.
                    copy_to.fsync()
                    self._files.sync_directory(self._directory)
            finally:
                copy_to.close()
        except OSError as error:
            self._files.unlink(path)
            name = f"not written ({error.strerror})"
        else:
            name = path.rpartition("/")[2]
        self._add(name, end - segment.size)

    def add_segment(self, segment: LogSegment) -> None:
        """Move an entire segment into quarantine."""
        if segment.size:
            try:
                self.next_offset = max(self.next_offset, segment.next_offset())
            except OSError:
                self.next_offset = max(self.next_offset, segment.base_offset)
        self.take_file(segment)
        segment.delete()

    def prepare_copy(self, segment: LogSegment, offset: int) -> Callable[[], None]:
        """Return a function that durably copies the segment from the batch with `offset` on, and may run in any thread.

        The caller must call it. Both raise OSError.
        """
        batch = segment.locate(offset)
        files = self._files
        end = segment.size
        if batch is None:
            return lambda: None
        path = self._free_path(batch.base_offset)
        source = files.open(segment.handle.path, write=False)

        def copy() -> None:
            with closing(source), closing(files.open(path, create=True)) as target:
                try:
                    copy_range(source, target, batch.position, end)
                    target.fsync()
                    files.sync_directory(self._directory)
                except OSError as error:
                    files.unlink(path)
                    reason = f"{error.strerror}; the quarantine needs {end - batch.position} bytes"
                    raise OSError(error.errno, reason, path) from None
            self._add(path.rpartition("/")[2], end - batch.position)

        return copy

    def take_file(self, segment: LogSegment) -> None:
        """Rename the .log file of a segment that is about to be removed."""
        if segment.size:
            path = self._free_path(segment.base_offset)
            self._files.rename(segment.handle.path, path)
            self._add(path.rpartition("/")[2], segment.size)

    def take_foreign_file(self, path: str, base_offset: int) -> None:
        """Move a segment file here from another directory of the same file system."""
        self._files.rename(path, self._free_path(base_offset))

    def describe_files(self) -> str:
        return ", ".join(self._kept[:5]) + (f" and {len(self._kept) - 5} more" if self._kept[5:] else "")

    def _add(self, name: str, size: int) -> None:
        self._kept.append(name)
        self.bytes += size

    def _free_path(self, offset: int) -> str:
        """Return an unused path for the records from `offset` on."""
        end_offset = max(offset + 1, self.next_offset, self._min_end_offset)
        stem = f"{self._directory}/{offset_name(offset)}-{offset_name(end_offset)}{LOG_SUFFIX}"
        paths = (f"{stem}{'' if number == 1 else f'-{number}'}{QUARANTINE_SUFFIX}" for number in count(1))
        return next(path for path in paths if not self._files.exists(path))

    def report(self, log_end_offset: int) -> None:
        """Log a warning if anything was removed."""
        if self._kept:
            records = self.next_offset - log_end_offset  # Damage can hide the offsets.
            logger.warning(
                "Truncated log %s to offset %d: %s. Removed %d bytes (%s records). Quarantine files: %s",
                self._directory,
                log_end_offset,
                self._reason,
                self.bytes,
                f"about {records}" if records > 0 else "an unknown number of",
                self.describe_files(),
            )


def copy_range(source: File, target: File, position: int, end: int) -> None:
    start = position
    while position < end:
        data = source.pread(min(CHUNK_BYTES, end - position), position)
        if not data:
            return
        target.pwritev([data], len(data), position - start)
        position += len(data)


def is_all_zeros(file: File, position: int, end: int) -> bool:
    """Return whether the bytes from `position` to `end` are all zero."""
    while position < end:
        data = file.pread(min(CHUNK_BYTES, end - position), position)
        if not data:
            break
        if data.count(0) != len(data):
            return False
        position += len(data)
    return True
