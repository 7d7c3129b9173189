"""AlterClientQuotas: sets and removes quotas of users, client ids and addresses (KIP-546); each entity stands for itself.

Every broker may be asked. When it is answered, the quotas are in force on this one, and the others hear of them at once.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial
from typing import NamedTuple

from pykbroker.api.context import Context
from pykbroker.api.quota_order import ordered
from pykbroker.core.controller.duplicate_names import repeated
from pykbroker.core.security.quota_entities import IP, Change, Entity, changed, path_of
from pykbroker.errors import ApiError
from pykbroker.machine.turns import Turns
from wire.errors import ErrorCode
from wire.messages.alter_client_quotas import (
    AlterClientQuotasRequest,
    AlterClientQuotasResponse,
    EntityData,
    ResponseEntryData,
)


class Wanted(NamedTuple):
    """Changes of one entity. path: where its quotas stand, or why there is no such entity."""

    entity: Entity
    path: str | ApiError
    changes: Sequence[Change]


async def handle(ctx: Context, request: AlterClientQuotasRequest) -> AlterClientQuotasResponse:
    wanted = await ctx.compute(entities, request)
    outcome = []
    turns = Turns(ctx.broker.clock)
    for each in wanted:
        await turns.others()
        outcome.append(await alter(ctx, each, request.validate_only))
    return await ctx.compute(answer, wanted, outcome, ctx.broker.config.behavior.altered_entity_order)


def entities(request: AlterClientQuotasRequest) -> list[Wanted]:
    """Each entity once. Of one that stands there twice nothing is changed, since nobody can tell what was meant."""
    wanted = []
    for entry in request.entries:
        entity = {each.entity_type: each.entity_name for each in entry.entity}
        changes = [Change(each.key, None if each.remove else each.value) for each in entry.ops]
        try:
            wanted.append(Wanted(entity, path_of(entity), changes))
        except ApiError as error:
            wanted.append(Wanted(entity, error, changes))
    twice = repeated(each.path for each in wanted if isinstance(each.path, str))
    if not twice:
        return wanted
    refusal = ApiError(ErrorCode.INVALID_REQUEST, "The request has this entity more than once.")
    once = {each.path: each for each in wanted}
    return [each._replace(path=refusal) if path in twice else each for path, each in once.items()]


async def alter(ctx: Context, wanted: Wanted, validate_only: bool) -> ApiError | None:
    """None when it is done, or could be if validate_only."""
    if isinstance(wanted.path, ApiError):
        return wanted.path
    change = partial(changed, is_of_address=IP in wanted.entity, changes=wanted.changes)
    try:
        if validate_only:
            change(ctx.broker.metadata.image.config(wanted.path))
        else:
            await ctx.broker.controller.configs.change(wanted.path, change)
    except ApiError as error:
        return error
    return None


def answer(
    wanted: Iterable[Wanted], outcome: Iterable[ApiError | None], order: Sequence[str] = ()
) -> AlterClientQuotasResponse:
    return AlterClientQuotasResponse(
        entries=[row(ordered(each.entity, order), error) for each, error in zip(wanted, outcome, strict=True)]
    )


def row(entity: Iterable[tuple[str, str | None]], error: ApiError | None) -> ResponseEntryData:
    return ResponseEntryData(
        error_code=0 if error is None else int(error.code),
        error_message=None if error is None else error.message or error.code.meaning,
        entity=[EntityData(entity_type=kind, entity_name=name) for kind, name in entity],
    )


def refuse(_ctx: Context, request: AlterClientQuotasRequest, error: ApiError) -> AlterClientQuotasResponse:
    """The answer to a request that failed as a whole."""
    wanted = entities(request)
    return answer(wanted, [error] * len(wanted))
