"""AlterUserScramCredentials (key 51): set and delete SCRAM credentials (KIP-554). Each user has its own result.

The client sends the salted password, never the password itself. Any broker accepts the request. The change applies on
that broker when it responds, and the other brokers are notified immediately. A change that locks the broker out of the
others succeeds as in Kafka, but its result has a warning as its message.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, TypeGuard

from pykbroker.api.context import Context
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.base.program_log import get_logger
from pykbroker.config.behavior import Behavior
from pykbroker.core.cluster.znodes import sanitize
from pykbroker.core.controller.duplicate_names import repeated
from pykbroker.core.security.scram_limits import WARNING_PREFIX
from pykbroker.core.security.scram_users import (
    USER_PREFIX,
    ScramChange,
    apply_changes,
    mechanism_of,
    unacceptable_credential,
    upsertion,
)
from pykbroker.errors import ApiError
from pykbroker.server.security.inter_broker_user import locks_broker_out
from wire.errors import ErrorCode
from wire.messages.alter_user_scram_credentials import (
    AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult,
    ScramCredentialDeletion,
    ScramCredentialUpsertion,
)

if TYPE_CHECKING:
    Row = ScramCredentialDeletion | ScramCredentialUpsertion

logger = get_logger(__name__)

ChangesByUser = dict[str, Sequence[ScramChange] | ApiError]
"""Each user's changes, or the error that rejects all of them."""


async def handle(
    ctx: Context, request: AlterUserScramCredentialsRequest
) -> AlterUserScramCredentialsResponse:
    by_user = await ctx.maybe_offload(group_by_user, request, ctx.broker.config.behavior)
    errors = {}
    turns = TimeSlice(ctx.broker.clock)
    for user, changes in by_user.items():
        await turns.yield_if_due()
        errors[user] = changes if isinstance(changes, ApiError) else await alter(ctx, user, changes)
    return build_response(errors)


def group_by_user(request: AlterUserScramCredentialsRequest, behavior: Behavior) -> ChangesByUser:
    """Group the changes by user. One invalid change or repeated mechanism rejects all of that user's changes."""
    rows: list[Row] = [*request.deletions, *request.upsertions]
    duplicates = {user for user, _ in repeated((row.name, row.mechanism) for row in rows)}
    too_many = () if behavior.accepts_two_scram_mechanisms else repeated(row.name for row in rows)
    by_user: dict[str, list[ScramChange] | ApiError] = {}
    for row in rows:
        user = row.name
        user_changes = by_user.setdefault(user, [])
        if isinstance(user_changes, ApiError):
            continue
        try:
            user_changes.append(to_change(row, behavior))
        except ApiError as error:
            by_user[user] = error
    for user, changes in by_user.items():
        if not isinstance(changes, ApiError) and (user in duplicates or user in too_many):
            message = (
                "The request changes the same SCRAM mechanism of this user more than once."
                if user in duplicates
                else "A request can change only one mechanism of a user; send one request for each."
            )
            by_user[user] = ApiError(ErrorCode.DUPLICATE_RESOURCE, message)
    return dict(by_user)


def to_change(row: Row, behavior: Behavior) -> ScramChange:
    """Validate a deletion or upsertion and convert it, or raise ApiError."""
    if not row.name:
        raise unacceptable_credential("The user name must not be empty.")
    if is_upsertion(row):
        return upsertion(
            row.mechanism,
            bytes(row.salt),
            bytes(row.salted_password),
            row.iterations,
            behavior.checks_salted_password_length,
        )
    return ScramChange(mechanism_of(row.mechanism), None)


def is_upsertion(row: Row) -> TypeGuard[ScramCredentialUpsertion]:
    return hasattr(row, "salted_password")


async def alter(ctx: Context, user: str, changes: Sequence[ScramChange]) -> ApiError | None:
    """Store a user's changes, and return the error or the warning if there is one."""
    try:
        await ctx.broker.controller.configs.change(
            USER_PREFIX + sanitize(user), lambda stored: apply_changes(stored, changes)
        )
    except ApiError as error:
        return error
    broker = ctx.broker
    if len(broker.metadata.image.brokers) > 1 and await locks_broker_out(
        broker.config, broker.world.threads, user, changes
    ):
        warning = (
            f"Broker {broker.id} authenticates to the other brokers as {user}, and can no longer open connections to them."
            " Replication stalls until you set the old password again; `pykbroker manual rotation` shows how to change it."
        )
        logger.warning("%s", warning)
        return ApiError(ErrorCode.NONE, WARNING_PREFIX + warning)
    return None


def build_response(errors: dict[str, ApiError | None]) -> AlterUserScramCredentialsResponse:
    return AlterUserScramCredentialsResponse(
        results=[
            AlterUserScramCredentialsResult(user=user, error_message=None)
            if error is None
            else AlterUserScramCredentialsResult(
                user=user, error_code=int(error.code), error_message=error.message or error.code.meaning
            )
            for user, error in errors.items()
        ]
    )


def error_response(
    _ctx: Context, request: AlterUserScramCredentialsRequest, error: ApiError
) -> AlterUserScramCredentialsResponse:
    rows: list[Row] = [*request.deletions, *request.upsertions]
    return build_response({row.name: error for row in rows})
