"""The logs as the journal's replay will leave them, without writing anything (log/journal).

After a power cut, a segment can lack records that only the journal has. That is no damage, so `verify-logs` reads each
segment with its entries laid over it. The marker is read whenever the segment is opened, because a running broker may
have limited it.
"""

from __future__ import annotations

import os
from bisect import bisect_right
from collections.abc import Sequence
from typing import Any

from pykbroker.base.machine.files import File, Files
from pykbroker.base.text.words import pluralize
from pykbroker.log.flushing.journal_link import JournalEntry, read_marker
from pykbroker.log.journal.log_replay import Write, segment_path, writes_of
from pykbroker.log.journal.rounds import list_journals, read_journals
from pykbroker.log.segments.segment import LOG_SUFFIX

EntriesByLink = dict[bytes, list[JournalEntry]]


class ReplayedFiles:
    """A `Files` whose segments include the journals' entries.

    Attributes:
        errors: Why a journal cannot be replayed completely, by its log directory.
    """

    def __init__(self, files: Files) -> None:
        self._files = files
        self._entries: dict[str, EntriesByLink] = {}  # by log directory
        self.errors: dict[str, str] = {}

    def __getattr__(self, name: str) -> Any:
        return getattr(self._files, name)

    def open(self, path: str, *, create: bool = False, write: bool = True) -> File | ReplayedSegment:
        writes = self._writes_to(path) if path.endswith(LOG_SUFFIX) and not write else []
        file = self._files.open(path, create=create, write=write)
        return ReplayedSegment(file, writes) if writes else file

    def _writes_to(self, path: str) -> list[Write]:
        log_path = os.path.dirname(path)
        directory = os.path.dirname(log_path)
        if directory not in self._entries:
            self._entries[directory] = self._read_journals(directory)
        if not self._entries[directory]:
            return []

        marker = read_marker(self._files, log_path)
        if marker is None:
            return []
        entries = self._entries[directory].get(marker.link_id)
        if not entries or segment_path(log_path, entries[0]) != path:
            return []
        return list(writes_of(entries, marker.limit))

    def _read_journals(self, directory: str) -> EntriesByLink:
        try:
            content = read_journals(self._files, list_journals(self._files, directory))
            if content.damaged_rounds:  # A running broker may have reused their space during the read.
                content = read_journals(self._files, list_journals(self._files, directory))
        except FileNotFoundError:
            return {}  # A running broker has flushed the entries.
        except OSError as error:
            self.errors[directory] = str(error)
            return {}

        if content.damaged_rounds:
            damage = pluralize(content.damaged_rounds, "damaged write")
            self.errors[directory] = f"it has {damage}, so any log there may lack its last records"
        return content.by_link


class ReplayedSegment:
    """The reading part of a `File`, for a segment after these writes, which are ascending."""

    def __init__(self, file: File, writes: Sequence[Write]) -> None:
        self._file = file
        self._writes = writes
        self._ends = [position + len(data) for position, data in writes]
        self.close = file.close

    def size(self) -> int:
        return max(self._file.size(), self._ends[-1])

    def pread(self, length: int, position: int) -> bytes:
        end = min(position + length, self.size())
        result = bytearray(self._file.pread(length, position).ljust(end - position, b"\0"))
        for write in self._writes[bisect_right(self._ends, position) :]:
            if write.position >= end:
                break
            start = max(write.position, position)
            data = write.data[start - write.position : end - write.position]
            result[start - position : start - position + len(data)] = data
        return bytes(result)
