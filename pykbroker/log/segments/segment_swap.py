"""The crash-safe replacement of several segments by their compacted version.

    Step                                                         After a crash, startup
    1. Write and sync the new files with the pass's own suffix.  removes the new files
    2. Rename all of them to .cleaned, and then each to .swap.   removes all new files if any is still .cleaned
    3. Rename the files of the old segments to .deleted.         removes the old segments, and does step 4
    4. Remove the .swap suffix from the new files.               does the rest of step 4

The last rename of step 2 is the commit point. A full disk can fail any rename. Before the commit point, the log then
stays as it was. After it, the log reads the new segment under its current names, and retries the remaining steps later.

The new segment covers the offsets from its base offset to the end of its last batch, and `recover_swaps` removes the
old segments that start in that range. The file system must persist renames in order, as journaling ones do.

From step 2 on, the names and their order are Kafka's (LocalLog.replaceSegments, LogLoader), so either broker can finish
the other's swap. A pass never writes a .cleaned file itself, because one from a late pass would undo a committed swap.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from pykbroker.base.machine.files import TEMP_SUFFIX, Files
from pykbroker.log.segments.index import TXN_INDEX_SUFFIX
from pykbroker.log.segments.segment import (
    INDEX_SUFFIX,
    LOG_SUFFIX,
    SEGMENT_SUFFIXES,
    TIME_INDEX_SUFFIX,
    LogSegment,
)

CLEANED_SUFFIX = ".cleaned"
SWAP_SUFFIX = ".swap"
NEW_FILES = (TXN_INDEX_SUFFIX, LOG_SUFFIX, INDEX_SUFFIX, TIME_INDEX_SUFFIX)  # the first one is optional
OFFSET_DIGITS = 20


def pass_suffix(unique: bytes) -> str:
    """Return the suffix of the files that belong to one compaction pass alone."""
    return f"{CLEANED_SUFFIX}-{unique.hex()}{TEMP_SUFFIX}"


class CleanedSegment(NamedTuple):
    """The result of step 1. `bases` are the base offsets of the segments that it replaces, its own first."""

    bases: list[int]
    size: int  # bytes
    suffix: str


class SegmentSwap:
    """Steps 2 to 4 for the segment `new`, which replaces the segments `old`."""

    def __init__(self, files: Files, old: Iterable[LogSegment], new: LogSegment, written_suffix: str) -> None:
        """Do step 2. `new` must have the suffix .swap. If this raises OSError, the log is unchanged."""
        paths = [
            new.prefix + suffix
            for suffix in NEW_FILES
            if suffix != TXN_INDEX_SUFFIX or files.exists(new.prefix + suffix + written_suffix)
        ]
        discard(files, new.prefix)  # An earlier swap may have failed to remove its files.
        try:
            for path in paths:
                files.rename(path + written_suffix, path + CLEANED_SUFFIX)
            for path in paths:
                files.rename(path + CLEANED_SUFFIX, path + SWAP_SUFFIX)
        except OSError:
            discard(files, new.prefix)
            raise
        self._old = list(old)
        self._new = new

    def finish(self, files_to_delete: list[str]) -> None:
        """Do steps 3 and 4, or resume them after an OSError. The .deleted paths are appended to `files_to_delete`."""
        while self._old:
            files_to_delete += self._old[0].rename_to_deleted()
            del self._old[0]
        self._new.remove_suffix()


def discard(files: Files, prefix: str) -> None:
    """Delete a new segment that was not swapped in. The .cleaned files go last, because they mark it as uncommitted."""
    for state in (SWAP_SUFFIX, CLEANED_SUFFIX):
        for suffix in NEW_FILES:
            files.unlink(prefix + suffix + state)


def recover_swaps(
    files: Files, directory: str, names: Iterable[str], end_of: Callable[[str, int], int]
) -> bool:
    """Complete or roll back the swaps that a crash interrupted, and return whether there were any.

    `end_of(name, base_offset)` returns the offset after the last batch of a segment file.
    """
    listed = [name for name in names if name[:OFFSET_DIGITS].isdigit()]
    cleaned = [name for name in listed if name.endswith(CLEANED_SUFFIX)]
    swaps = [name for name in listed if name.endswith(SWAP_SUFFIX)]
    if not cleaned and not swaps:
        return False
    if cleaned:
        unfinished_from = min(int(name[:OFFSET_DIGITS]) for name in cleaned)
        uncommitted = [name for name in swaps if int(name[:OFFSET_DIGITS]) >= unfinished_from]
        for name in uncommitted + cleaned:  # the .cleaned files go last: they mark the others as uncommitted
            files.unlink(f"{directory}/{name}")
        swaps = [name for name in swaps if name not in uncommitted]
    covered = [
        range(int(name[:OFFSET_DIGITS]), end_of(name, int(name[:OFFSET_DIGITS])))
        for name in swaps
        if name[OFFSET_DIGITS:] == LOG_SUFFIX + SWAP_SUFFIX
    ]
    for name in listed:
        if name[OFFSET_DIGITS:] in SEGMENT_SUFFIXES and any(
            int(name[:OFFSET_DIGITS]) in part for part in covered
        ):
            files.unlink(f"{directory}/{name}")
    for name in swaps:
        files.rename(f"{directory}/{name}", f"{directory}/{name.removesuffix(SWAP_SUFFIX)}")
    return True
