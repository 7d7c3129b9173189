"""The restoration of each producer's recent batches from the log, after its state was loaded from a snapshot.

Kafka's snapshot format has one batch per producer. But a producer can have five batches in flight at shutdown, and
retries the unacknowledged ones even though they are in the log. The first retry would be out of order, and librdkafka
would then write all five again in a new epoch. So loading also reads the headers of the last batches before the
snapshot. Their number is limited, and suffices for ten concurrent producers. (Kafka uses only the snapshot.)
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from contextlib import suppress

from pykbroker.base.machine.files import Files
from pykbroker.log.segments.index import OFFSET_ENTRY_SIZE, OffsetIndex
from pykbroker.log.segments.segment import INDEX_SUFFIX, BatchPosition, CorruptSegmentError, LogSegment
from pykbroker.log.state.producers import ProducerStateManager
from wire.records.batch import HEADER_SIZE, BatchHeader, read_header

MAX_BATCHES = 50
MAX_SEGMENTS = 20
SMALL_SEGMENT_BYTES = 32 * 1024  # a segment up to this size is scanned from its start
# How many index entries to go back: enough for small batches, and then for any.
LOOKBACK_ENTRIES = (8, MAX_BATCHES)


def restore_last_batches(files: Files, segments: Sequence[LogSegment], state: ProducerStateManager) -> None:
    """Add the recent batches to `state`, which comes from a snapshot. `segments` are those of its log, ascending."""
    if not state.entries:
        return
    before = [each for each in segments if each.size and each.base_offset < state.map_end_offset]
    recent: list[BatchHeader] = []
    for segment in reversed(before[-MAX_SEGMENTS:]):
        headers: list[BatchHeader] = []
        with suppress(OSError):  # the state then has only what the snapshot had
            headers = last_headers(files, segment, state.map_end_offset)
        recent[:0] = headers
        if not headers or len(recent) >= MAX_BATCHES:
            break
    state.restore_batches(recent)


def last_headers(files: Files, segment: LogSegment, end_offset: int) -> list[BatchHeader]:
    """Return the headers of a segment's last batches before `end_offset`."""
    positions: deque[BatchPosition] = deque(maxlen=MAX_BATCHES)
    for start in _scan_starts(files, segment):
        positions.clear()
        try:
            for batch in segment.scan_headers(start):
                if batch.last_offset < end_offset:
                    positions.append(batch)
                if batch.last_offset == end_offset - 1:
                    break  # What follows may be torn or stale, because recovery has not verified it yet.
        except CorruptSegmentError:
            positions.clear()  # The damage may have begun in a header that looked valid.
        if len(positions) == MAX_BATCHES:
            break
    file = segment.handle.open()
    return [read_header(file.pread(HEADER_SIZE, batch.position), 0) for batch in positions]


def _scan_starts(files: Files, segment: LogSegment) -> list[int]:
    """Return the positions from which to try scanning, the latest first.

    This reads only the end of the offset index, which has 2 MB for a 1 GB segment.
    """
    if segment.size <= SMALL_SEGMENT_BYTES:
        return [0]
    path = segment.prefix + INDEX_SUFFIX
    size = files.size(path) // OFFSET_ENTRY_SIZE * OFFSET_ENTRY_SIZE
    if not size:
        return [0]  # The first append gets no entry, however large it is.
    tail = min(size, MAX_BATCHES * OFFSET_ENTRY_SIZE)
    file = files.open(path, write=False)
    try:
        index = OffsetIndex.decode(file.pread(tail, size - tail))
    finally:
        file.close()
    if not index:
        return []  # Kafka crashed, and left preallocated space after the entries
    return [index.positions[-count] if count <= len(index) else 0 for count in LOOKBACK_ENTRIES]
