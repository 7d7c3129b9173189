"""What connects one segment file of a log with the journal's entries. log/journal describes the rules.

The marker is the empty file `09223372036854775807.journal-<link ID>-<limit>.cleaned`. A log has at most one, and every
change is a rename.

The name makes Apache Kafka and older releases take the marker for the leftover of a compaction, which they delete before
they change the log. They then discard the swap files from that offset on, so it is the largest one.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

from pykbroker.base.machine.dropped_writes import OUT_OF_SPACE
from pykbroker.base.machine.files import Files
from pykbroker.log.segments.segment import LogSegment, offset_name
from pykbroker.log.segments.segment_swap import CLEANED_SUFFIX

LINK_ID_BYTES = 8
NO_LIMIT = 2**63 - 1
MARKER_PREFIX = f"{offset_name(2**63 - 1)}.journal-"
MARKER_NAME = re.compile(re.escape(MARKER_PREFIX) + r"([0-9a-f]{16})-([0-9]+)" + re.escape(CLEANED_SUFFIX))


class Marker(NamedTuple):
    """A replay may write the entries with `link_id`, up to the position `limit` of their segment."""

    link_id: bytes
    limit: int

    @property
    def name(self) -> str:
        return f"{MARKER_PREFIX}{self.link_id.hex()}-{self.limit}{CLEANED_SUFFIX}"


VOID_MARKER = Marker(bytes(LINK_ID_BYTES), 0)


def find_marker(names: Iterable[str]) -> Marker | None:
    """Return the marker among the names of a log's files."""
    for name in names:
        if match := MARKER_NAME.fullmatch(name):
            return Marker(bytes.fromhex(match[1]), int(match[2]))
    return None


def read_marker(files: Files, directory: str) -> Marker | None:
    return find_marker(name for name, _ in files.listdir(directory))


def write_marker(files: Files, directory: str, marker: Marker) -> None:
    """Give the log in `directory` this marker, in place of the one that it may have. The directory is not synced."""
    former = read_marker(files, directory)
    if former is None:
        files.open(f"{directory}/{marker.name}", create=True).close()
        return
    try:
        files.rename(f"{directory}/{former.name}", f"{directory}/{marker.name}")
    except OSError as error:
        if error.errno not in OUT_OF_SPACE or marker.limit:
            raise
        # XFS needs space even for a rename. No marker forbids a replay too, but a crash may then report a false loss.
        files.unlink(f"{directory}/{former.name}")


class JournalEntry(NamedTuple):
    """The batches from `first_offset` to `end_offset`, which start at `position` in the segment `segment_offset`."""

    link_id: bytes
    log_name: str
    segment_offset: int
    position: int
    first_offset: int
    end_offset: int
    data: bytes

    @property
    def end_position(self) -> int:
        return self.position + len(self.data)


class JournalLink:
    """The link of `segment`, whose log is in `directory`. The constructor writes the marker, or raises OSError.

    Attributes:
        is_open: A flush has covered the marker, and its limit was not lowered, so the segment may be journaled.
        synced_position: The segment file is synced up to here.
        journaled_position: The end of the last entry, whose round may still be running.
        flushed_position: The end of the bytes that are durable in the segment or in the journal.
    """

    __slots__ = (
        "_files",
        "directory",
        "flushed_position",
        "is_open",
        "journaled_position",
        "marker",
        "segment",
        "synced_position",
    )

    def __init__(self, files: Files, directory: str, segment: LogSegment, link_id: bytes) -> None:
        self._files = files
        self.directory = directory
        self.segment = segment
        self.marker = Marker(link_id, NO_LIMIT)
        self.is_open = False
        self.synced_position = 0
        self.journaled_position = 0
        self.flushed_position = 0
        write_marker(files, directory, self.marker)

    @property
    def marker_path(self) -> str:
        return f"{self.directory}/{self.marker.name}"

    @property
    def is_limited(self) -> bool:
        return self.marker.limit != NO_LIMIT

    @property
    def is_synced(self) -> bool:
        """Whether the segment needs none of its entries any more."""
        return self.synced_position >= self.journaled_position

    def limit_to(self, position: int) -> None:
        """Forbid a replay from `position` on, and any further entry. Call this before the segment is changed there."""
        self.is_open = False
        if self.is_synced:
            position = 0  # No entry is needed, and this limit can be set on a full disk.
        if position < self.marker.limit:
            marker = self.marker._replace(limit=position)
            write_marker(self._files, self.directory, marker)
            self.marker = marker

    def on_synced(self, position: int, is_complete: bool) -> None:
        """Apply a flush of the segment up to `position`. A complete one has covered all other files of the log too."""
        self.synced_position = max(self.synced_position, position)
        self.flushed_position = max(self.flushed_position, position)
        if is_complete and not self.is_limited:
            self.is_open = True
