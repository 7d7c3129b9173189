"""Down-conversion of record batches to message sets for Fetch v0 to v3.

Versions 0 and 1 get message format v0, and versions 2 and 3 get format v1. Version 3 returns the first batch in full,
however large (KIP-74). In earlier versions partition_max_bytes is a hard limit that truncates the last message, and a
consumer that receives no complete message reports that its limit is too low. But a batch whose stored size fits is
returned in full even if conversion enlarges it, or the consumer could never get past it. For the same reason, batches
without messages (control batches) are skipped.

Conversion takes a few microseconds per record, and a batch can have a million. So it runs in a worker thread, one
partition at a time.

Kafka counterpart: LazyDownConversionRecords.
"""

from __future__ import annotations

from functools import partial

from pykbroker.api.context import Context
from pykbroker.errors import DecompressionLimitError
from pykbroker.log.batches.old_message_formats import convert_down
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import READ_UNCOMMITTED, PartitionRead
from wire.errors import ErrorCode

FIRST_WITH_FORMAT_V1 = 2
FIRST_WITH_SOFT_LIMIT = 3
MAX_CONVERTED_BYTES = 1 << 20  # per partition; converted records stay in memory until they are sent


async def read_message_set(
    ctx: Context, partition: Partition, from_offset: int, limit: int, min_one: bool
) -> PartitionRead:
    """Read from the partition like `Partition.read`, and convert the records to a message set."""
    is_hard_limit = ctx.version < FIRST_WITH_SOFT_LIMIT
    magic = 0 if ctx.version < FIRST_WITH_FORMAT_V1 else 1
    budget = min(limit, MAX_CONVERTED_BYTES)
    offset = from_offset

    def convert(result: PartitionRead, max_bytes: int) -> tuple[bytes, int]:
        if len(result.records) > max_bytes:  # a single batch, rejected without reading it
            raise DecompressionLimitError(ErrorCode.MESSAGE_TOO_LARGE, max_bytes)
        pieces, next_offset = convert_down(bytes(result.records), magic, from_offset, budget, max_bytes)
        records = b"".join(pieces)
        if is_hard_limit and pieces:
            records = records[: limit if len(result.records) > limit else max(limit, len(pieces[0]))]
        return records, next_offset

    while True:
        result = partition.read(
            offset,
            budget,
            READ_UNCOMMITTED,
            limit > 0 if is_hard_limit else min_one,
            max_in_memory=MAX_CONVERTED_BYTES,
            defers_check=True,
        )
        if result.check is not None:
            while result.check.step():
                await ctx.yield_if_due()
            result = partition.finish_check(result, READ_UNCOMMITTED)
        if not result.records:
            return result
        try:
            records, offset = await ctx.run_decompression(
                partial(convert, result), partition.settings.decompression_limit
            )
        except OSError as error:  # a large batch is read from disk in the thread
            partition.faults.record_read_failure(error, offset)
            raise
        if records:
            return result._replace(records=records)
        partition.check_leader()  # the leader may have changed during the conversion
