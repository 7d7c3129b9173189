"""The shared implementation of AlterConfigs and IncrementalAlterConfigs.

Kafka counterpart: ConfigAdminManager.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

from pykbroker.api.context import Context
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.core.controller.config_changes import ConfigChange
from pykbroker.core.controller.config_rules import ConfigAlteration, ConfigResourceType
from pykbroker.core.controller.duplicate_names import repeated
from pykbroker.errors import ApiError
from pykbroker.server.cluster.broker_loggers import alter_levels
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from wire.messages import alter_configs, incremental_alter_configs

    Request = alter_configs.AlterConfigsRequest | incremental_alter_configs.IncrementalAlterConfigsRequest

Row = TypeVar("Row")  # the message's AlterConfigsResourceResponse


async def alter(
    ctx: Context,
    request: Request,
    change: Callable[[Any], ConfigChange],
    incremental: bool,
    row: Callable[..., Row],
) -> list[Row]:
    """Apply the request and return one result per resource.

    Args:
        change: Converts one config entry of the request.
        row: The API's AlterConfigsResourceResponse type.
    """
    alterations = await ctx.maybe_offload(to_alterations, request, change, incremental)
    errors = await apply_alterations(ctx, alterations, request.validate_only)
    return await ctx.maybe_offload(build_results, row, request.resources, errors)


def to_alterations(
    request: Request, change: Callable[[Any], ConfigChange], incremental: bool
) -> list[ConfigAlteration]:
    return [
        ConfigAlteration(each.resource_type, each.resource_name, [*map(change, each.configs)], incremental)
        for each in request.resources
    ]


async def apply_alterations(
    ctx: Context, alterations: Sequence[ConfigAlteration], validate_only: bool
) -> list[ApiError | None]:
    """Apply the alterations and return the error of each, in request order."""
    duplicates, stored, loggers = await ctx.maybe_offload(classify, alterations)
    errors = await ctx.broker.controller.configs.alter(stored, validate_only)
    turns = TimeSlice(ctx.broker.clock)
    for alteration in loggers:
        await turns.yield_if_due()
        errors.append(_alter_loggers(ctx, alteration, validate_only))
    return await ctx.maybe_offload(
        errors_in_request_order, alterations, duplicates, zip([*stored, *loggers], errors, strict=True)
    )


ResourceKey = tuple[int, str]
"""A resource's type and name."""


def classify(
    alterations: Sequence[ConfigAlteration],
) -> tuple[Collection[ResourceKey], list[ConfigAlteration], list[ConfigAlteration]]:
    """Return the duplicated resources, the alterations to store, and the alterations of log levels."""
    duplicates = repeated((each.kind, each.name) for each in alterations)
    stored: list[ConfigAlteration] = []
    loggers: list[ConfigAlteration] = []
    for alteration in alterations:
        if (alteration.kind, alteration.name) not in duplicates:
            is_logger = alteration.kind == ConfigResourceType.BROKER_LOGGER and alteration.incremental
            (loggers if is_logger else stored).append(alteration)
    return duplicates, stored, loggers


def errors_in_request_order(
    alterations: Iterable[ConfigAlteration],
    duplicates: Iterable[ResourceKey],
    errors: Iterable[tuple[ConfigAlteration, ApiError | None]],
) -> list[ApiError | None]:
    by_name = {(each.kind, each.name): error for each, error in errors}
    for name in duplicates:
        by_name[name] = ApiError(ErrorCode.INVALID_REQUEST, "Each resource must appear at most once.")
    return [by_name[each.kind, each.name] for each in alterations]


def _alter_loggers(ctx: Context, alteration: ConfigAlteration, validate_only: bool) -> ApiError | None:
    try:
        alter_levels(alteration, ctx.broker.id, validate_only)
    except ApiError as error:
        return error
    return None


def build_results(
    row: Callable[..., Row],
    resources: Sequence[alter_configs.AlterConfigsResource | incremental_alter_configs.AlterConfigsResource],
    errors: Sequence[ApiError | None],
) -> list[Row]:
    return [
        row(error_message=None, resource_type=each.resource_type, resource_name=each.resource_name)
        if error is None
        else row(
            error_code=int(error.code),
            error_message=error.message or error.code.meaning,
            resource_type=each.resource_type,
            resource_name=each.resource_name,
        )
        for each, error in zip(resources, errors, strict=True)
    ]
