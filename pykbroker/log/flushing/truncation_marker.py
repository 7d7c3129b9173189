"""The record of a truncation that is not flushed yet, stored as the empty file `pykbroker.truncated`.

A power cut can undo the truncation of one file and keep later changes to another. New batches could then seem to
continue removed ones, and the replica would differ from its leader unnoticed. So `Partition` appends nothing to a
truncated log until a flush has covered the truncation.

The file carries that rule across a kill, and saves the next startup from flushing every log. It needs no sync, because
whatever a power cut leaves is on the disk. Kafka has no counterpart.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress

from pykbroker.base.machine.files import Files

TRUNCATION_FILE = "pykbroker.truncated"


class TruncationMarker:
    """The marker of the log in `directory`, whose files have these `names`."""

    __slots__ = ("_files", "directory", "is_set")

    def __init__(self, files: Files, directory: str, names: Collection[str]) -> None:
        self._files = files
        self.directory = directory
        self.is_set = TRUNCATION_FILE in names

    def set(self) -> bool:
        """Call this before the truncation. Return False if the file cannot be created, as on some full disks."""
        self.is_set = True
        try:
            self._files.open(f"{self.directory}/{TRUNCATION_FILE}", create=True).close()
        except OSError:
            return False
        return True

    def clear(self) -> None:
        self.is_set = False
        with suppress(OSError):  # A leftover file costs the next startup one flush.
            self._files.unlink(f"{self.directory}/{TRUNCATION_FILE}")
