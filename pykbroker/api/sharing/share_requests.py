"""Validation and acknowledgement handling for the share group APIs (KIP-932)."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from pykbroker.api.context import Context
from pykbroker.api.partitions.partition_results import LEADER_ERRORS
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.base.partition_ids import TopicIdPartition
from pykbroker.core.sharing.acknowledgements import RENEW, AcknowledgementBatch
from pykbroker.core.sharing.sessions import ShareSessionKey
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from wire.messages import share_acknowledge, share_fetch

    Topics = Iterable[share_fetch.FetchTopic | share_acknowledge.AcknowledgeTopic]
    Batches = Sequence[share_fetch.AcknowledgementBatch | share_acknowledge.AcknowledgementBatch]

TYPES_PER_YIELD = 10_000
MAX_MEMBER_ID_LENGTH = 36
PER_PARTITION_ERRORS = (
    *LEADER_ERRORS,
    ErrorCode.UNKNOWN_TOPIC_ID,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ErrorCode.KAFKA_STORAGE_ERROR,
)
"""The errors that are reported for each partition instead of for the whole request."""


def check_share_groups_enabled(ctx: Context) -> None:
    """Raise UNSUPPORTED_VERSION unless share groups are enabled."""
    if not ctx.broker.feature_level("share.version"):
        raise ApiError(
            ErrorCode.UNSUPPORTED_VERSION,
            "Share groups are disabled: they need the feature share.version=1 on all brokers.",
        )


def check_member_id(member_id: str | None) -> None:
    if not member_id or len(member_id) > MAX_MEMBER_ID_LENGTH:
        raise ApiError(
            ErrorCode.INVALID_REQUEST,
            f"The client must generate a member ID of 1 to {MAX_MEMBER_ID_LENGTH} characters.",
        )


def session_key(group_id: str | None, member_id: str | None) -> ShareSessionKey:
    """Validate the group ID and member ID, and return the key of the member's share session."""
    check_member_id(member_id)
    if group_id is None or member_id is None:
        raise ApiError(ErrorCode.INVALID_REQUEST, "The group ID must not be null.")
    return ShareSessionKey(group_id, member_id)


def requested_partitions(topics: Topics) -> list[TopicIdPartition]:
    """Return the partitions that a request names."""
    return [(bytes(topic.topic_id), each.partition_index) for topic in topics for each in topic.partitions]


async def acknowledge(
    ctx: Context,
    member: ShareSessionKey,
    topics: Topics,
    is_renewal: bool,
    may_read: Callable[[str], bool] | None,
) -> Mapping[TopicIdPartition, ErrorCode]:
    """Apply the request's acknowledgements, wait until they are durable, and return each partition's error code."""
    image = ctx.broker.metadata.image
    codes: dict[TopicIdPartition, ErrorCode] = {}
    acknowledgements: dict[TopicIdPartition, list[AcknowledgementBatch]] = {}
    # RENEW is valid only in a request that sets is_renew_ack.
    max_type = RENEW if is_renewal and ctx.version >= 2 else RENEW - 1
    turns = TimeSlice(ctx.broker.clock)
    for topic in topics:
        topic_id = bytes(topic.topic_id)
        name = image.topic_names.get(topic_id)
        for entry in topic.partitions:
            partition = topic_id, entry.partition_index
            if name is None:
                codes[partition] = ErrorCode.UNKNOWN_TOPIC_ID
                continue
            rows = await parse_acknowledgements(entry.acknowledgement_batches, max_type, turns)
            if rows is None:
                codes[partition] = ErrorCode.INVALID_REQUEST
            elif may_read is not None and not may_read(name):
                codes[partition] = ErrorCode.TOPIC_AUTHORIZATION_FAILED
            elif image.partition(name, entry.partition_index) is None:
                codes[partition] = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            elif not rows:
                codes[partition] = ErrorCode.NONE
            else:
                acknowledgements[partition] = rows
    if not acknowledgements:
        return codes
    return codes | await ctx.broker.sharing.manager.acknowledge(member, acknowledgements)


async def parse_acknowledgements(
    batches: Batches, max_type: int, turns: TimeSlice
) -> list[AcknowledgementBatch] | None:
    """Validate and convert acknowledgement batches. Return None if a range or an acknowledge type is invalid."""
    parsed = []
    previous_last = -1
    for batch in batches:
        first = batch.first_offset
        last = batch.last_offset
        types = batch.acknowledge_types
        # A batch has one type for all of its offsets, or one for each.
        if last < first or first < previous_last or len(types) not in (1, last - first + 1):
            return None
        for at in range(0, len(types), TYPES_PER_YIELD):
            await turns.yield_if_due()
            chunk = types[at : at + TYPES_PER_YIELD]
            if min(chunk) < 0 or max(chunk) > max_type:
                return None
        parsed.append(AcknowledgementBatch(first, last, types))
        previous_last = last
    return parsed
