"""AlterClientQuotas (key 49): set and remove the quotas of users, client IDs and IP addresses (KIP-546).

Each entity has its own result. Any broker accepts the request. The quotas apply on that broker when it responds, and
the other brokers are notified immediately.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial
from typing import NamedTuple

from pykbroker.api.context import Context
from pykbroker.api.quotas.quota_order import ordered
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.core.controller.duplicate_names import repeated
from pykbroker.core.security.quota_entities import IP, Entity, QuotaChange, apply_changes, path_of
from pykbroker.errors import ApiError
from wire.errors import ErrorCode
from wire.messages.alter_client_quotas import (
    AlterClientQuotasRequest,
    AlterClientQuotasResponse,
    EntityData,
    ResponseEntryData,
)


class QuotaAlteration(NamedTuple):
    """The changes to one entity. `path` is its config path, or the error if the entity is invalid."""

    entity: Entity
    path: str | ApiError
    changes: Sequence[QuotaChange]


async def handle(ctx: Context, request: AlterClientQuotasRequest) -> AlterClientQuotasResponse:
    alterations = await ctx.maybe_offload(to_alterations, request)
    errors = []
    turns = TimeSlice(ctx.broker.clock)
    for alteration in alterations:
        await turns.yield_if_due()
        errors.append(await alter(ctx, alteration, request.validate_only))
    return await ctx.maybe_offload(
        build_response, alterations, errors, ctx.broker.config.behavior.altered_entity_order
    )


def to_alterations(request: AlterClientQuotasRequest) -> list[QuotaAlteration]:
    """Return one alteration per distinct entity. An entity that appears twice is ambiguous and gets an error."""
    alterations = []
    for entry in request.entries:
        entity = {each.entity_type: each.entity_name for each in entry.entity}
        changes = [QuotaChange(each.key, None if each.remove else each.value) for each in entry.ops]
        try:
            alterations.append(QuotaAlteration(entity, path_of(entity), changes))
        except ApiError as error:
            alterations.append(QuotaAlteration(entity, error, changes))
    duplicates = repeated(each.path for each in alterations if isinstance(each.path, str))
    if not duplicates:
        return alterations
    duplicate_error = ApiError(ErrorCode.INVALID_REQUEST, "The entity appears more than once in the request.")
    by_path = {each.path: each for each in alterations}
    return [
        each._replace(path=duplicate_error) if path in duplicates else each for path, each in by_path.items()
    ]


async def alter(ctx: Context, alteration: QuotaAlteration, validate_only: bool) -> ApiError | None:
    """Apply or only validate one entity's changes, and return the error if there is one."""
    if isinstance(alteration.path, ApiError):
        return alteration.path
    change = partial(apply_changes, is_ip=IP in alteration.entity, changes=alteration.changes)
    try:
        if validate_only:
            change(ctx.broker.metadata.image.config(alteration.path))
        else:
            await ctx.broker.controller.configs.change(alteration.path, change)
    except ApiError as error:
        return error
    return None


def build_response(
    alterations: Iterable[QuotaAlteration], errors: Iterable[ApiError | None], order: Sequence[str] = ()
) -> AlterClientQuotasResponse:
    return AlterClientQuotasResponse(
        entries=[
            entity_result(ordered(each.entity, order), error)
            for each, error in zip(alterations, errors, strict=True)
        ]
    )


def entity_result(entity: Iterable[tuple[str, str | None]], error: ApiError | None) -> ResponseEntryData:
    return ResponseEntryData(
        error_code=0 if error is None else int(error.code),
        error_message=None if error is None else error.message or error.code.meaning,
        entity=[EntityData(entity_type=kind, entity_name=name) for kind, name in entity],
    )


def error_response(
    _ctx: Context, request: AlterClientQuotasRequest, error: ApiError
) -> AlterClientQuotasResponse:
    alterations = to_alterations(request)
    return build_response(alterations, [error] * len(alterations))
