"""The marker of a log whose disk has lost or changed flushed records (docs/decisions/0017-damaged-replicas.md).

The marker is an empty file `pykbroker.damaged-<first offset>-<last offset>` in the log's directory, so it needs no free
blocks. One range covers all known damage, and may include intact records. Kafka and earlier versions ignore the file.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress

from pykbroker.base.machine.files import Files

MARKER_NAME = re.compile(r"pykbroker\.damaged-(\d{1,19})-(\d{1,19})")
NEW_MARKERS_FILE = "pykbroker.new-markers"  # in a log directory (verification/marking.py)
NO_DAMAGE = range(0)


def describe_offsets(offsets: range) -> str:
    return f"offsets {offsets.start} to {offsets.stop - 1}"


def marker_name(offsets: range) -> str:
    return f"pykbroker.damaged-{offsets.start}-{offsets.stop - 1}"


class DamageMarker:
    """The damaged offsets of the log in `directory`, whose files are `names`. No method raises a disk error.

    Attributes:
        offsets: Empty unless the log is known to be damaged.
        reason: The latest evidence, or "" if an earlier run found it.
    """

    __slots__ = ("_files", "_stored_name", "directory", "offsets", "reason")

    def __init__(self, files: Files, directory: str, names: Iterable[str] = ()) -> None:
        self._files = files
        self.directory = directory
        self.offsets = NO_DAMAGE
        self.reason = ""
        self._stored_name = ""
        self.load(names)

    def load(self, names: Iterable[str]) -> None:
        """Take the range from the marker among these file names, if there is one."""
        for name in names:
            if match := MARKER_NAME.fullmatch(name):
                self.offsets = range(int(match[1]), int(match[2]) + 1)
                self._stored_name = name

    def add(self, offsets: range, reason: str) -> None:
        """Extend the range so that it covers `offsets`."""
        if offsets:
            known = self.offsets or offsets
            self.reason = reason
            self._set(min(known.start, offsets.start), max(known.stop, offsets.stop))

    def delete_before(self, offset: int) -> None:
        """Forget the damage before `offset`, because retention or DeleteRecords has deleted those records."""
        if self.offsets:
            self._set(max(self.offsets.start, offset), self.offsets.stop)

    def truncate_end(self, end_offset: int) -> None:
        """Forget the damage from `end_offset` on, because the log now ends there."""
        if self.offsets:
            self._set(self.offsets.start, min(self.offsets.stop, end_offset))

    def _set(self, start: int, stop: int) -> None:
        self.offsets = range(start, stop)
        self.save()

    @property
    def is_saved(self) -> bool:
        return self._stored_name == self._name()

    def _name(self) -> str:
        return marker_name(self.offsets) if self.offsets else ""

    def save(self) -> None:
        """Update the file, without a sync. After a disk error, `is_saved` is False and the next call tries again."""
        if self.is_saved:
            return
        name = self._name()
        stored_path = f"{self.directory}/{self._stored_name}"
        with suppress(OSError):
            if not name:
                self._files.unlink(stored_path)
            elif self._stored_name and self._files.exists(stored_path):
                self._files.rename(stored_path, f"{self.directory}/{name}")
            else:
                self._files.open(f"{self.directory}/{name}", create=True).close()
            self._stored_name = name

    def clear_if_removed(self) -> None:
        """End the marker if an operator has removed its file."""
        if not self._stored_name or self._files.exists(f"{self.directory}/{self._stored_name}"):
            return
        # Only a listing tells a removed file from a disk that fails or is not mounted.
        with suppress(OSError):
            if all(name != self._stored_name for name, _ in self._files.listdir(self.directory)):
                self.offsets = NO_DAMAGE
                self._stored_name = ""
