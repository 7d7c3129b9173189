"""The removal of failed transaction markers from a segment.

Early builds of version 0.1.0 compressed the markers of topics with their own `compression.type`. The append then failed,
and the following records reused the marker's offset.
"""

from __future__ import annotations

from collections.abc import Sequence

from pykbroker.base.machine.files import Files
from pykbroker.log.segments.batch_scan import SCAN_CHUNK_BYTES
from pykbroker.log.segments.segment import LogSegment


def remove_failed_markers(files: Files, segment: LogSegment, markers: Sequence[tuple[int, int]]) -> int:
    """Rewrite a segment without the markers at these start and end positions, and return the bytes removed."""
    path = segment.handle.path
    temporary = path + ".tmp"
    source = segment.handle.open()
    target = files.open(temporary, create=True)
    try:
        position = 0
        new_size = 0
        # The empty marker at the end makes the loop copy the last batches too.
        for marker_start, marker_end in [*markers, (segment.size, segment.size)]:
            while position < marker_start:
                data = source.pread(min(SCAN_CHUNK_BYTES, marker_start - position), position)
                target.pwritev([data], len(data), new_size)
                position += len(data)
                new_size += len(data)
            position = marker_end
        target.fsync()
    except OSError:
        files.unlink(temporary)  # Other logs need the space if the disk is nearly full.
        raise
    finally:
        target.close()
    segment.handle.close()
    files.rename(temporary, path)
    removed_bytes = segment.size - new_size
    segment.size = new_size
    return removed_bytes
