"""The rewriting of a log's unflushed files, so that the flush after a recovery covers them.

After a failed fsync, a file can be readable although the disk lacks it, and the next fsync succeeds without writing
anything (base/machine/dropped_writes.py). Recovery would accept such batches, and the log would continue after a hole.

    file                                  how it is written again
    segments                              here, from the recovery point on
    leader epochs, partition.metadata     here
    producer snapshots                    recovery replaces those after the start of its scan; the others here
    offset, time and transaction indexes  recovery rebuilds the entries after the last flushed snapshot

A segment is rewritten before it is scanned. In the other order, a verified page could leave the cache in between.

Nothing here advances the recovery point, so a restart before the next flush repeats the work.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, suppress

from pykbroker.base.machine.dropped_writes import OUT_OF_SPACE
from pykbroker.base.program_log import get_logger
from pykbroker.log.checkpoints import PARTITION_METADATA
from pykbroker.log.recovery.loaded_log import LoadedLog
from pykbroker.log.segments.batch_scan import header_at
from pykbroker.log.segments.segment import LogSegment
from pykbroker.log.state.epochs import EPOCH_FILE

logger = get_logger("pykbroker.log.recovery")  # Operators set its level by this name.


def rewrite_unflushed_batches(
    loaded: LoadedLog, segment: LogSegment, position: int, pace: Callable[[int], None]
) -> None:
    """Rewrite the batches of `segment` from the recovery point on. The one at `position` is not after that point."""
    has_flushed_batches = segment.base_offset < loaded.recovery_point
    while has_flushed_batches and position < segment.size:
        header = header_at(segment.handle.open(), position, segment.size)
        # Whatever follows a damaged header is rewritten.
        if header is None or header.last_offset >= loaded.recovery_point:
            break
        position += header.size
    if position < segment.size:
        _rewrite(loaded, segment.handle.path, position, lambda: pace(0))


def rewrite_metadata_files(loaded: LoadedLog, directory: str) -> None:
    """Rewrite the small files that recovery keeps. Call this after it has removed the snapshots that it replaces."""
    snapshots = loaded.snapshots
    unflushed = [
        offset
        for offset in snapshots.offsets
        if offset > loaded.recovery_point or not loaded.ends.is_flushed(offset)
    ]
    snapshots.unsynced = sorted({*snapshots.unsynced, *unflushed})

    paths = [
        f"{directory}/{EPOCH_FILE}",
        f"{directory}/{PARTITION_METADATA}",
        *map(snapshots.path, unflushed),
    ]
    for path in paths:
        with suppress(FileNotFoundError):
            _rewrite(loaded, path, 0)


def _rewrite(
    loaded: LoadedLog, path: str, position: int, on_progress: Callable[[], None] = lambda: None
) -> None:
    """Rewrite a file from `position` on. If dropped bytes find no space, the log opens, but rejects appends."""
    files = loaded.files
    modified_ms = files.modified_ms(path)
    with closing(files.open(path)) as file:
        try:
            file.rewrite(range(position, file.size()), on_progress)
        except OSError as error:
            if error.errno not in OUT_OF_SPACE:
                raise
            loaded.failure = OSError(error.errno, error.strerror, path)
            logger.error(
                "Cannot rewrite %s after a failed flush (%s): its log rejects writes. Free space, and restart the broker",
                path,
                error.strerror,
            )
    # Retention can count from this time. Only the file's owner may set it.
    with suppress(OSError):
        files.set_modified_ms(path, modified_ms)
