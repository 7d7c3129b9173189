"""The mapping from internal error codes to those that clients receive, by API and version.

A client decides from the code alone whether to retry, look for another broker or give up, and it handles only the codes
that it was written for. So a code is replaced in two cases:

- The condition is temporary, but some clients treat its code as fatal in this API. For example, a Java consumer throws
  from `poll()` when SyncGroup returns COORDINATOR_LOAD_IN_PROGRESS. The replacement is a code that all clients retry.
- The code is newer than the request's version, so the client does not know it.

The rules are Kafka's where it has one (CoordinatorOperationExceptionHelper, GroupCoordinatorService, KafkaApis). The
others follow the behaviour of the Java clients, librdkafka, KafkaJS, Sarama and franz-go. The error message always
describes the original error, so that users see the real cause.

Authorization errors, and codes that a test injects by name, are sent unchanged.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from pykbroker.errors import ApiError
from wire.errors import ErrorCode

ALL_VERSIONS = 1 << 15  # higher than every API version

NONE = ErrorCode.NONE
LOADING = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
UNAVAILABLE = ErrorCode.COORDINATOR_NOT_AVAILABLE
NOT_COORDINATOR = ErrorCode.NOT_COORDINATOR
CONCURRENT = ErrorCode.CONCURRENT_TRANSACTIONS
STORAGE_ERROR = ErrorCode.KAFKA_STORAGE_ERROR
NOT_LEADER = ErrorCode.NOT_LEADER_OR_FOLLOWER


class ErrorCodeFallback(NamedTuple):
    """Replace any of the `codes` with `replacement` in request versions lower than `below`."""

    codes: tuple[ErrorCode, ...]
    replacement: ErrorCode
    below: int = ALL_VERSIONS


def producer_fenced_fallback(below: int) -> ErrorCodeFallback:
    """Replace PRODUCER_FENCED for versions that predate it (KIP-588)."""
    return ErrorCodeFallback((ErrorCode.PRODUCER_FENCED,), ErrorCode.INVALID_PRODUCER_EPOCH, below)


def transaction_abortable_fallback(below: int) -> ErrorCodeFallback:
    """Replace TRANSACTION_ABORTABLE for versions that predate it (KIP-890)."""
    return ErrorCodeFallback((ErrorCode.TRANSACTION_ABORTABLE,), ErrorCode.INVALID_TXN_STATE, below)


def stale_epoch(below: int) -> ErrorCodeFallback:
    """Replace STALE_MEMBER_EPOCH for versions without member epochs (KIP-1319)."""
    return ErrorCodeFallback((ErrorCode.STALE_MEMBER_EPOCH,), ErrorCode.ILLEGAL_GENERATION, below)


def unknown_group(below: int) -> ErrorCodeFallback:
    """Replace GROUP_ID_NOT_FOUND for versions that predate it (KIP-848)."""
    return ErrorCodeFallback((ErrorCode.GROUP_ID_NOT_FOUND,), ErrorCode.ILLEGAL_GENERATION, below)


# A coordinator that cannot use its log is replaced, or reloads the log.
LOG_UNAVAILABLE = ErrorCodeFallback((STORAGE_ERROR,), NOT_COORDINATOR)
REDISCOVER_COORDINATOR = ErrorCodeFallback((UNAVAILABLE, STORAGE_ERROR), NOT_COORDINATOR)

RULES: Mapping[str, tuple[ErrorCodeFallback, ...]] = {
    # Auto-creating a topic failed temporarily. Sarama treats every unexpected code here as fatal.
    "Metadata": (
        ErrorCodeFallback(
            (ErrorCode.NOT_CONTROLLER, ErrorCode.REQUEST_TIMED_OUT, STORAGE_ERROR),
            ErrorCode.LEADER_NOT_AVAILABLE,
        ),
    ),
    # NOT_ENOUGH_REPLICAS makes a producer retry with the same leader. From version 12 on, it must receive
    # CONCURRENT_TRANSACTIONS, because it no longer adds partitions to the transaction itself.
    "Produce": (
        ErrorCodeFallback((CONCURRENT,), ErrorCode.NOT_ENOUGH_REPLICAS, below=12),
        ErrorCodeFallback((LOADING, UNAVAILABLE, NOT_COORDINATOR), ErrorCode.NOT_ENOUGH_REPLICAS),
        producer_fenced_fallback(below=ALL_VERSIONS),
        transaction_abortable_fallback(below=11),
        ErrorCodeFallback((STORAGE_ERROR,), NOT_LEADER, below=4),
    ),
    "Fetch": (
        ErrorCodeFallback((STORAGE_ERROR,), NOT_LEADER, below=6),
        ErrorCodeFallback((ErrorCode.OFFSET_NOT_AVAILABLE,), NOT_LEADER, below=11),
    ),
    "ListOffsets": (
        ErrorCodeFallback((STORAGE_ERROR,), NOT_LEADER, below=3),
        ErrorCodeFallback((ErrorCode.OFFSET_NOT_AVAILABLE,), ErrorCode.LEADER_NOT_AVAILABLE, below=5),
    ),
    "FindCoordinator": (ErrorCodeFallback((STORAGE_ERROR,), UNAVAILABLE),),
    "OffsetCommit": (LOG_UNAVAILABLE, unknown_group(below=9)),
    "OffsetFetch": (
        ErrorCodeFallback((UNAVAILABLE, NOT_COORDINATOR, STORAGE_ERROR), LOADING),
    ),  # see api/groups/offset_fetches.py
    "JoinGroup": (REDISCOVER_COORDINATOR,),  # Sarama treats COORDINATOR_NOT_AVAILABLE as fatal
    "SyncGroup": (REDISCOVER_COORDINATOR, ErrorCodeFallback((LOADING,), ErrorCode.REBALANCE_IN_PROGRESS)),
    # The member need not react to a loading coordinator: its session restarts when the group is loaded.
    "Heartbeat": (ErrorCodeFallback((LOADING,), NONE), LOG_UNAVAILABLE),
    "LeaveGroup": (LOG_UNAVAILABLE,),
    "DescribeGroups": (LOG_UNAVAILABLE,),
    "DeleteGroups": (LOG_UNAVAILABLE,),
    "OffsetDelete": (LOG_UNAVAILABLE,),
    "ConsumerGroupHeartbeat": (LOG_UNAVAILABLE,),
    "ConsumerGroupDescribe": (LOG_UNAVAILABLE,),
    # These two are sent to every broker, so there is no other coordinator to find.
    "ListGroups": (ErrorCodeFallback((NOT_COORDINATOR, STORAGE_ERROR), UNAVAILABLE),),
    "ListTransactions": (ErrorCodeFallback((NOT_COORDINATOR, UNAVAILABLE, STORAGE_ERROR), LOADING),),
    # An idempotent producer has no coordinator, but the Java client would look for one after these codes.
    "InitProducerId": (
        producer_fenced_fallback(below=4),
        ErrorCodeFallback((UNAVAILABLE, STORAGE_ERROR), LOADING),
    ),
    "AddPartitionsToTxn": (producer_fenced_fallback(below=2), LOG_UNAVAILABLE),
    "AddOffsetsToTxn": (producer_fenced_fallback(below=2), LOG_UNAVAILABLE),
    "EndTxn": (producer_fenced_fallback(below=2), LOG_UNAVAILABLE),
    "DescribeTransactions": (LOG_UNAVAILABLE,),
    # Kafka's transaction coordinator throws on an unexpected code, and then never completes the transaction.
    "WriteTxnMarkers": (ErrorCodeFallback((LOADING, UNAVAILABLE, NOT_COORDINATOR), NOT_LEADER),),
    "TxnOffsetCommit": (
        producer_fenced_fallback(below=ALL_VERSIONS),
        transaction_abortable_fallback(below=4),
        unknown_group(below=6),
        stale_epoch(below=6),
        LOG_UNAVAILABLE,
        ErrorCodeFallback((CONCURRENT,), LOADING),
        ErrorCodeFallback((LOADING,), UNAVAILABLE, below=2),  # KAFKA-7296
    ),
}


def client_code(api: str, version: int, code: ErrorCode) -> ErrorCode:
    """Return the code that the client receives in place of `code`. An API's rules apply in order."""
    if not code:
        return code
    for codes, replacement, below in RULES.get(api, ()):
        if version < below and code in codes:
            code = replacement
    return code


def client_codes(api: str, version: int, codes: ErrorCode | list[ErrorCode]) -> ErrorCode | list[ErrorCode]:
    """Apply `client_code` to one code or to a list of codes."""
    if isinstance(codes, ErrorCode):
        return client_code(api, version, codes)
    return [client_code(api, version, code) if code else code for code in codes] if any(codes) else codes


def client_error(api: str, version: int, error: ApiError) -> ApiError:
    """Return the error with its code mapped for the client, keeping the original message."""
    code = client_code(api, version, error.code)
    return error if code is error.code else ApiError(code, error.message or error.code.meaning)
