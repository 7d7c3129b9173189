"""AlterConfigs (key 33): replace a resource's whole configuration (KIP-133). Omitted keys revert to their defaults.

It is deprecated in favour of IncrementalAlterConfigs, because two clients that each set one key undo each other's change.
"""

from __future__ import annotations

from pykbroker.api.config_requests import alter, build_results
from pykbroker.api.context import Context
from pykbroker.core.controller.config_changes import ConfigChange, Operation
from pykbroker.errors import ApiError
from wire.messages.alter_configs import (
    AlterableConfig,
    AlterConfigsRequest,
    AlterConfigsResourceResponse,
    AlterConfigsResponse,
)


async def handle(ctx: Context, request: AlterConfigsRequest) -> AlterConfigsResponse:
    rows = await alter(ctx, request, to_change, incremental=False, row=AlterConfigsResourceResponse)
    return AlterConfigsResponse(responses=rows)


def to_change(config: AlterableConfig) -> ConfigChange:
    return ConfigChange(config.name, Operation.SET, config.value)


def error_response(_ctx: Context, request: AlterConfigsRequest, error: ApiError) -> AlterConfigsResponse:
    errors = [error] * len(request.resources)
    return AlterConfigsResponse(
        responses=build_results(AlterConfigsResourceResponse, request.resources, errors)
    )
