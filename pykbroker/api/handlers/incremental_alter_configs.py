"""IncrementalAlterConfigs (key 44): set, delete, append to or subtract from individual config keys (KIP-339).

The resources are topics, this broker (an empty name selects the cluster-wide defaults), client metrics subscriptions,
groups, and this broker's loggers. Log levels are reset by a restart (KIP-412).
"""

from __future__ import annotations

from pykbroker.api.config_requests import alter, build_results
from pykbroker.api.context import Context
from pykbroker.core.controller.config_changes import ConfigChange
from pykbroker.errors import ApiError
from wire.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResourceResponse,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)


async def handle(ctx: Context, request: IncrementalAlterConfigsRequest) -> IncrementalAlterConfigsResponse:
    rows = await alter(ctx, request, to_change, incremental=True, row=AlterConfigsResourceResponse)
    return IncrementalAlterConfigsResponse(responses=rows)


def to_change(config: AlterableConfig) -> ConfigChange:
    return ConfigChange(config.name, config.config_operation, config.value)


def error_response(
    _ctx: Context, request: IncrementalAlterConfigsRequest, error: ApiError
) -> IncrementalAlterConfigsResponse:
    errors = [error] * len(request.resources)
    rows = build_results(AlterConfigsResourceResponse, request.resources, errors)
    return IncrementalAlterConfigsResponse(responses=rows)
