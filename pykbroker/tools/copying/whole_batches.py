"""Copying batches without decoding their records, which takes a tenth of the time."""

from __future__ import annotations

from pykbroker.tools.client.record_chunks import RecordChunk
from pykbroker.tools.client.record_reader import FetchedBatches
from pykbroker.tools.copying.share_originals import TOPIC_HEADER
from wire.errors import WireError
from wire.records.batch import (
    ATTRIBUTES_OFFSET,
    CODEC_MASK,
    HEADER_SIZE,
    MAGIC_OFFSET,
    MAGIC_V2,
    NO_LEADER_EPOCH,
    NO_PRODUCER_EPOCH,
    NO_PRODUCER_ID,
    NO_SEQUENCE,
    Codec,
    crc32c,
    pack_header,
    read_header,
)
from wire.records.compression import decompress
from wire.records.visible import stored_batches_in

MIN_BATCH_BYTES = 4096  # Smaller batches are merged anyway, and decoding all of them together is faster.


def first_codec(data: bytes) -> Codec:
    """Return the codec of the first fetched batch. The copies get it too, so that a compressed record still fits."""
    if len(data) < HEADER_SIZE or data[MAGIC_OFFSET] != MAGIC_V2:
        return Codec.NONE
    try:
        return read_header(data).codec
    except WireError:  # Decoding the batch reports it.
        return Codec.NONE


def whole_batches(fetched: FetchedBatches, end: int, max_bytes: int) -> list[RecordChunk] | None:
    """Return the visible batches as a producer could send them, or None if they have to be decoded.

    That includes a batch above `max_bytes`, which may have a record that is too large for the target.
    """
    try:
        return _convert(fetched, end, max_bytes)
    except WireError:  # Decoding the batches reports it.
        return None


def _convert(fetched: FetchedBatches, end: int, max_bytes: int) -> list[RecordChunk] | None:
    data = memoryview(fetched.data)
    chunks: list[RecordChunk] = []
    for position, size, header, is_visible in stored_batches_in(fetched.data, fetched.aborted):
        if header is None or size > max_bytes:
            return None
        if header.base_offset >= end:
            break
        if not is_visible or not header.count:
            continue

        is_within_range = fetched.fetch_offset <= header.base_offset and header.next_offset <= end
        is_complete = header.count == header.last_offset_delta + 1
        are_small = len(chunks) > 1 and position < len(chunks) * MIN_BATCH_BYTES
        if not (is_within_range and is_complete) or header.is_log_append_time or are_small:
            return None
        if crc32c(data[position + ATTRIBUTES_OFFSET : position + size]) != header.crc:
            return None  # The copy gets a new checksum, which would hide the damage.
        body = data[position + HEADER_SIZE : position + size]
        if TOPIC_HEADER.encode() in bytes(decompress(header.codec, body)):
            return None  # A share group's dead letter may lack its value.

        plain = header._replace(
            base_offset=0,
            partition_leader_epoch=NO_LEADER_EPOCH,
            attributes=header.attributes & CODEC_MASK,
            producer_id=NO_PRODUCER_ID,
            producer_epoch=NO_PRODUCER_EPOCH,
            base_sequence=NO_SEQUENCE,
        )
        batch = pack_header(plain, [body]) + body
        chunks.append(RecordChunk(fetched.partition, header.base_offset, header.count, batch=batch))
    return chunks
