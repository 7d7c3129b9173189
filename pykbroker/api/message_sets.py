"""Fetch v0 to v3: what stands in a log as record batches, for consumers that know message sets only.

v0-1 get format v0, v2-3 format v1. v3 has KIP-74 already: a first batch comes whole, however large. Before, max_bytes of a
partition was a hard limit, and a set simply broke off there, in the middle of a message: a consumer that got not one whole
message knows by that how to tell its user that the limit is too low. A batch that fits as it stands in the log comes
whole all the same, also where it grows by the conversion, or such a consumer could not come past it.

Batches that have nothing to show (control batches) are read over for the same reason.

Converting takes some microseconds a record, and one batch may have a million. So it is done in a worker thread, for one
partition after the other.
"""

from __future__ import annotations

from collections.abc import Sequence

from pykbroker.api.context import Context
from pykbroker.api.fetch_reading import Reading, read, refused
from pykbroker.api.partitions import FAILURES
from pykbroker.core.fetch_sessions import SessionPartition
from pykbroker.errors import ApiError
from pykbroker.log.old_message_formats import convert_down
from pykbroker.machine.turns import Turns
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import READ_UNCOMMITTED, PartitionRead
from wire.errors import ErrorCode
from wire.messages.fetch import FetchRequest
from wire.records.compression import DEFAULT_LIMIT

FIRST_WITH_FORMAT_V1 = 2
FIRST_WITH_WHOLE_BATCH = 3
MOST = 1 << 20  # bytes that one answer converts for a partition: they stay in memory until they are sent


async def read_message_sets(
    ctx: Context, request: FetchRequest, partitions: Sequence[SessionPartition]
) -> Reading:
    """As `read`, which gives these versions their rows without the records."""
    reading, turns = Reading(), Turns(ctx.broker.clock)
    most = min(request.max_bytes, ctx.broker.fetches.max_bytes)
    for wanted in partitions:
        await turns.others()
        read(ctx, request, [wanted], READ_UNCOMMITTED, reading)
        _, row = reading.answers[-1]
        if row.error_code:
            continue
        partition, _ = reading.watched[-1]
        limit = min(wanted.max_bytes, max(0, most - reading.byte_count))
        try:
            got = await message_set(ctx, partition, wanted.fetch_offset, limit, not reading.byte_count)
        except FAILURES as error:
            reading.answers[-1], reading.at_once = (wanted, refused(ctx, wanted, error)), True
            continue
        row.records, row.high_watermark = got.records, got.high_watermark
        reading.byte_count += len(got.records)
        if got.records and wanted.fetch_offset < partition.log.segments[-1].base_offset:
            reading.at_once = True  # a read ends with its segment
    return reading


async def message_set(
    ctx: Context, partition: Partition, from_offset: int, limit: int, min_one: bool
) -> PartitionRead:
    """As `Partition.read`. Raises: ApiError, OSError."""
    hard = ctx.version < FIRST_WITH_WHOLE_BATCH
    magic = 0 if ctx.version < FIRST_WITH_FORMAT_V1 else 1
    budget, offset = min(limit, MOST), from_offset

    def converted(got: PartitionRead) -> tuple[bytes, int]:
        pieces, next_offset = convert_down(bytes(got.records), magic, from_offset, budget)
        records = b"".join(pieces)
        if hard and pieces:
            records = records[: limit if len(got.records) > limit else max(limit, len(pieces[0]))]
        return records, next_offset

    while True:
        got = partition.read(offset, budget, READ_UNCOMMITTED, limit > 0 if hard else min_one, at_once=MOST)
        if not got.records:
            return got
        if len(got.records) > DEFAULT_LIMIT:  # it is one batch, which need not be read for that
            raise ApiError(
                ErrorCode.MESSAGE_TOO_LARGE, f"a batch of {len(got.records)} bytes is not converted"
            )
        try:
            records, offset = await ctx.run_in_thread(converted, got)
        except OSError as error:  # of a large batch, which is read there
            partition.faults.record_read_failure(error, offset)
            raise
        if records:
            return got._replace(records=records)
        partition.check_leader()  # others have had their turn
