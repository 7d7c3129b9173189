"""AlterUserScramCredentials: sets and removes passwords for SCRAM (KIP-554); each user stands for himself.

The client sends the salted password, never the password. Every broker may be asked. When it is answered, this broker knows
the change, and the others hear of it at once.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, TypeGuard

from pykbroker.api.context import Context
from pykbroker.config.behavior import Behavior
from pykbroker.core.cluster.znodes import sanitize
from pykbroker.core.controller.duplicate_names import repeated
from pykbroker.core.security.scram_users import (
    USERS,
    ScramChange,
    changed,
    insertion,
    mechanism_of,
    unacceptable,
)
from pykbroker.errors import ApiError
from pykbroker.machine.turns import Turns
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

Wanted = dict[str, Sequence[ScramChange] | ApiError]
"""User -> what changes, or why nothing does."""


async def handle(
    ctx: Context, request: AlterUserScramCredentialsRequest
) -> AlterUserScramCredentialsResponse:
    wanted = await ctx.compute(changes_of_users, request, ctx.broker.config.behavior)
    outcome = {}
    turns = Turns(ctx.broker.clock)
    for user, changes in wanted.items():
        await turns.others()
        outcome[user] = changes if isinstance(changes, ApiError) else await alter(ctx, user, changes)
    return answer(outcome)


def changes_of_users(request: AlterUserScramCredentialsRequest, behavior: Behavior) -> Wanted:
    """Of a user with something wrong, or with a mechanism that stands there twice, nothing is changed."""
    rows: list[Row] = [*request.deletions, *request.upsertions]
    twice = {user for user, _ in repeated((row.name, row.mechanism) for row in rows)}
    too_many = () if behavior.accepts_two_scram_mechanisms else repeated(row.name for row in rows)
    wanted: dict[str, list[ScramChange] | ApiError] = {}
    for row in rows:
        user = row.name
        before = wanted.setdefault(user, [])
        if isinstance(before, ApiError):
            continue
        try:
            if user in twice:
                message = "The request has a mechanism of this user more than once."
                raise ApiError(ErrorCode.DUPLICATE_RESOURCE, message)
            if user in too_many:
                message = "A request can change only one mechanism of a user; send one request for each."
                raise ApiError(ErrorCode.DUPLICATE_RESOURCE, message)
            before.append(change_of(row, behavior))
        except ApiError as error:
            wanted[user] = error
    return dict(wanted)


def change_of(row: Row, behavior: Behavior) -> ScramChange:
    """Raises: ApiError."""
    if not row.name:
        raise unacceptable("A user has a name.")
    if is_upsertion(row):
        return insertion(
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
    """None when it is done."""
    try:
        await ctx.broker.controller.configs.change(
            USERS + sanitize(user), lambda stored: changed(stored, changes)
        )
    except ApiError as error:
        return error
    return None


def answer(outcome: dict[str, ApiError | None]) -> AlterUserScramCredentialsResponse:
    return AlterUserScramCredentialsResponse(
        results=[
            AlterUserScramCredentialsResult(user=user, error_message=None)
            if error is None
            else AlterUserScramCredentialsResult(
                user=user, error_code=int(error.code), error_message=error.message or error.code.meaning
            )
            for user, error in outcome.items()
        ]
    )


def refuse(
    _ctx: Context, request: AlterUserScramCredentialsRequest, error: ApiError
) -> AlterUserScramCredentialsResponse:
    """The answer to a request that failed as a whole."""
    rows: list[Row] = [*request.deletions, *request.upsertions]
    return answer({row.name: error for row in rows})
