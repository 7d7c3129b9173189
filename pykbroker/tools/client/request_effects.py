"""What a request does to the cluster, which decides whether it may be sent again after its response was lost."""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum, auto
from typing import Any, TypeVar

from pykbroker.tools.client.errors import CommandError
from wire.errors import ErrorCode
from wire.schema import WireStruct

Error = TypeVar("Error", bound=CommandError)

MAY_BE_APPLIED = "the change may have been applied"


class Effect(Enum):
    READ = auto()
    IDEMPOTENT = auto()
    NOT_IDEMPOTENT = auto()


READ_WORDS = ("ApiVersions", "Describe", "Fetch", "Find", "List", "Metadata")
"""The name of every request that changes nothing contains one of these."""

NOT_IDEMPOTENT = {
    "CreateDelegationTokenRequest",  # It would create a second token.
    "ProduceRequest",  # `RecordWriter` makes it idempotent, with a producer ID.
    "WriteTxnMarkersRequest",  # It could abort the producer's next transaction.
}

ALREADY_REMOVED = {
    "AlterPartitionReassignmentsRequest": ErrorCode.NO_REASSIGNMENT_IN_PROGRESS,
    "AlterUserScramCredentialsRequest": ErrorCode.RESOURCE_NOT_FOUND,
    "DeleteGroupsRequest": ErrorCode.GROUP_ID_NOT_FOUND,
    "ExpireDelegationTokenRequest": ErrorCode.DELEGATION_TOKEN_NOT_FOUND,
    "OffsetDeleteRequest": ErrorCode.GROUP_ID_NOT_FOUND,
    "UnregisterBrokerRequest": ErrorCode.BROKER_ID_NOT_REGISTERED,
}
"""The error that a repeated removal gets if an earlier attempt has succeeded. topic_requests.py handles topics."""


def effect_of(request: Any) -> Effect:
    name = request._group.name
    if any(word in name for word in READ_WORDS) or getattr(request, "validate_only", False):
        return Effect.READ
    return Effect.NOT_IDEMPOTENT if name in NOT_IDEMPOTENT else Effect.IDEMPOTENT


def error_rows(part: object) -> Iterator[Any]:
    """Yield a response, or the entries at any depth in it, if they have an error code other than NONE."""
    if isinstance(part, WireStruct):
        if getattr(part, "error_code", 0):
            yield part
        for name in part._group.slots:
            value = getattr(part, name)
            if isinstance(value, list | tuple) and value and isinstance(value[0], WireStruct):
                for row in value:
                    yield from error_rows(row)


def clear_error(result: Any, code: int | None) -> None:
    """Turn the entries with this error into successes, because it shows that an earlier attempt was applied."""
    for row in error_rows(result):
        if row.error_code == code:
            row.error_code = ErrorCode.NONE


def with_uncertainty(error: Error, consequence: str = MAY_BE_APPLIED) -> Error:
    """Add to an error that an attempt has an unknown outcome."""
    if not error.may_have_been_applied:
        error.may_have_been_applied = True
        error.args = (f"{error}; {consequence}, so check that before you repeat it",)
    return error
