"""The check whether every batch of a segment has a timestamp, so that retention can rely on the largest one.

A batch may have no largest timestamp: clients before Kafka 0.10 have no timestamps, and Sarama before 1.45.1 left the
field unset. Logs from earlier pykbroker versions and from other brokers store such batches as they were sent. Retention
would delete these records, however recent, together with old ones in the same segment.

So a segment is scanned once before deletion if its timestamps have expired but its file was modified within
retention.ms. If any batch has no timestamp, or a later one than the time index says, the segment's age counts from the
modification time. Most segments need no scan, because their files are as old as their timestamps. Likewise, a segment
is scanned before compaction if only its file is younger than min.compaction.lag.ms.
"""

from __future__ import annotations

from collections.abc import Callable

from pykbroker.base.machine.files import Files
from pykbroker.log.segments.batch_scan import scan_batches
from pykbroker.log.segments.segment import LogSegment
from wire.records.batch import DELETE_HORIZON_BIT, BatchHeader

PACE_BYTES = 1024 * 1024  # bytes read between calls of `pause`


class TimestampCheck:
    """One scan of a segment. Create it and call `end` on the log's thread; `run` may be called in another."""

    def __init__(self, files: Files, segment: LogSegment, pause: Callable[[float], None]) -> None:
        """`pause` is `Threads.pause`."""
        self._files = files
        self._segment = segment
        self._path = segment.handle.path
        self._size = segment.size
        self._largest_timestamp = segment.largest_timestamp()
        self._pause = pause
        self._all_have_timestamps = False

    def run(self) -> None:
        file = self._files.open(self._path, write=False)
        done = paused = 0
        try:
            for position, header, batch in scan_batches(file, 0, self._size, verify=False):
                if not has_timestamp(header) or header.max_timestamp > self._largest_timestamp:
                    return
                done = position + len(batch)
                if done - paused >= PACE_BYTES:
                    self._pause(0)
                    paused = done
        finally:
            file.close()
        self._all_have_timestamps = done == self._size

    def end(self) -> None:
        self._segment.timestamps_checked_upto = self._size if self._all_have_timestamps else 0


def has_timestamp(header: BatchHeader) -> bool:
    """Return whether the header's largest timestamp can be that of its records. This is true for an empty batch."""
    if not header.count or header.is_log_append_time:
        return True
    minimum = 0 if header.attributes & DELETE_HORIZON_BIT else max(0, header.base_timestamp)
    return header.max_timestamp >= minimum
