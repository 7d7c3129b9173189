"""The checks of a produced batch that depend on its request. The log validates its contents."""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import single_batch_size
from pykbroker.server.partitions.partition import Partition
from wire.errors import ErrorCode
from wire.messages.produce import ProduceRequest
from wire.records.batch import ATTRIBUTES_OFFSET, CODEC_MASK, MAGIC_OFFSET, MAGIC_V2, BatchHeader, Codec

# The only client ID that may write to internal topics. Kafka's tools use it.
ADMIN_CLIENT_ID = "__admin_client"
ACKS_ALL = -1
VALID_ACKS = frozenset({ACKS_ALL, 0, 1})

FIRST_VERSION_WITH_BATCHES = 3
FIRST_VERSION_WITH_ZSTD = 7


def check_batch(
    ctx: Context,
    request: ProduceRequest,
    partition: Partition,
    records: bytes | memoryview | None,
    header: BatchHeader | None,
) -> None:
    """Raise ApiError if this request must not append the batch, whatever its records contain."""
    version = ctx.version
    if records is None:
        raise ApiError(ErrorCode.INVALID_RECORD, "the request has no records for this partition")
    if header is None:
        if version >= FIRST_VERSION_WITH_BATCHES and is_message_set(records):
            raise ApiError(
                ErrorCode.INVALID_RECORD,
                f"Produce v{version} takes record batches of format v2, not a message set v{records[MAGIC_OFFSET]}",
            )
    elif header.is_transactional:
        if request.transactional_id is None:
            raise ApiError(
                ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
                "the batch is transactional, but the request has no transactional ID",
            )
    elif (
        FIRST_VERSION_WITH_BATCHES <= version < FIRST_VERSION_WITH_ZSTD
        and header.attributes & CODEC_MASK == Codec.ZSTD
    ):
        raise ApiError(
            ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, f"zstd needs Produce v7 or later, not v{version}"
        )
    if request.acks not in VALID_ACKS:
        if version >= FIRST_VERSION_WITH_BATCHES:
            single_batch_size(records)  # Kafka reports a malformed batch first
        raise ApiError(ErrorCode.INVALID_REQUIRED_ACKS, f"acks must be -1 (all), 0 or 1, not {request.acks}")
    if partition.is_internal and ctx.client_id != ADMIN_CLIENT_ID:
        raise ApiError(
            ErrorCode.INVALID_TOPIC_EXCEPTION,
            f"clients cannot produce to the internal topic {partition.topic}",
        )


def is_message_set(records: bytes | memoryview) -> bool:
    """Return whether the records are in format v0 or v1. Data too short for any format is left for the log to reject."""
    return len(records) > ATTRIBUTES_OFFSET + 1 and records[MAGIC_OFFSET] < MAGIC_V2
