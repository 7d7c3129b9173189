"""Turns the chunks of one partition into batches of a good size, for `RecordWriter`."""

from __future__ import annotations

from collections.abc import Iterator, MutableSequence, Sequence

from pykbroker.tools.client.record_chunks import RecordChunk, estimated_size
from wire.errors import WireError
from wire.records.batch import Codec, read_header
from wire.records.compression import MAX_LIMIT
from wire.records.record import Record, build_batch, read_records

SMALL_BATCH_BYTES = 64 * 1024  # Encoding a smaller batch again takes less time than a flush of its own.


class OutgoingBatch:
    """An encoded batch, and how often it has been sent."""

    def __init__(self, data: bytes, may_split: bool = True) -> None:
        self.data = data
        self.header = read_header(data)
        self.may_split = may_split
        self.attempts = 0

    @property
    def offset_count(self) -> int:
        return self.header.last_offset_delta + 1


class BatchBuilder:
    """Merges records and small batches into batches of up to `max_bytes`, before compression.

    A merged batch has the codec of the first compressed batch in it, or else `codec`.
    """

    def __init__(self, codec: Codec, max_bytes: int) -> None:
        self._default_codec = codec
        self._max_bytes = max_bytes
        self._records: list[Record] = []
        self._size = 0
        self._stored_codec = Codec.NONE

    def add(self, chunk: RecordChunk, batches: MutableSequence[OutgoingBatch]) -> int:
        """Add a chunk, append the batches that this completes, and return the approximate bytes of the chunk."""
        if chunk.batch is None:
            return self.add_records(chunk.decode(), Codec.NONE, batches)
        records = self._decode_if_small(chunk.batch)
        if records is not None:
            return self.add_records(records, read_header(chunk.batch).codec, batches)
        self.finish(batches)
        batches.append(OutgoingBatch(chunk.batch))
        return len(chunk.batch)

    def _decode_if_small(self, batch: bytes) -> Sequence[Record] | None:
        if len(batch) >= min(SMALL_BATCH_BYTES, self._max_bytes):
            return None
        try:
            return read_records(batch, limit=self._max_bytes)
        except WireError:  # It is large after decompression, or invalid, which the broker reports.
            return None

    def add_records(
        self, records: Sequence[Record], codec: Codec, batches: MutableSequence[OutgoingBatch]
    ) -> int:
        """Like `add`, for records that were stored with this codec."""
        added_size = 0
        for record in records:
            size = estimated_size(record)
            if self._size + size > self._max_bytes:
                self.finish(batches)
            self._records.append(record)
            self._size += size
            self._stored_codec = self._stored_codec or codec
            added_size += size
        return added_size

    def finish(self, batches: MutableSequence[OutgoingBatch]) -> None:
        """Append the incomplete batch, if there is one."""
        if self._records:
            encoded = self.encode(self._records, self._stored_codec or self._default_codec)
            batches.extend(OutgoingBatch(each) for each in encoded)
        self._records = []
        self._size = 0
        self._stored_codec = Codec.NONE

    def encode(self, records: Sequence[Record], codec: Codec) -> Iterator[bytes]:
        """Yield the batches for merged records. A restore overrides this to keep their offsets."""
        yield build_batch(records, codec=codec)

    def split(self, batch: OutgoingBatch) -> list[OutgoingBatch]:
        """Return the halves of a batch that a broker has found too large, or nothing if it cannot be split."""
        if not batch.may_split or batch.header.count == 1:
            return []
        records = read_records(batch.data, limit=MAX_LIMIT)
        half = len(records) // 2
        codec = batch.header.codec or self._default_codec
        return [OutgoingBatch(build_batch(part, codec=codec)) for part in (records[:half], records[half:])]
