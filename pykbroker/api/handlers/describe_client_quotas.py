"""DescribeClientQuotas (key 48): list the quotas of the users, client IDs and IP addresses that match a filter (KIP-546)."""

from __future__ import annotations

from collections.abc import Mapping

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.quotas.quota_order import ordered
from pykbroker.config.behavior import Behavior
from pykbroker.core.security.quota_entities import FilterComponent, check_filter, matching_entities
from pykbroker.errors import ApiError
from wire.messages.describe_client_quotas import (
    DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
    EntityData,
    EntryData,
    ValueData,
)

MAX_INLINE_ENTITIES = 100  # more are searched in a worker thread


@eager
async def handle(ctx: Context, request: DescribeClientQuotasRequest) -> DescribeClientQuotasResponse:
    configs = ctx.broker.metadata.image.configs
    behavior = ctx.broker.config.behavior
    is_large = len(configs) > MAX_INLINE_ENTITIES
    return await ctx.maybe_offload(describe, configs, request, behavior, is_large=is_large)


def describe(
    configs: Mapping[str, Mapping[str, str]], request: DescribeClientQuotasRequest, behavior: Behavior
) -> DescribeClientQuotasResponse:
    components = [
        FilterComponent(each.entity_type, each.match_type, each.match) for each in request.components
    ]
    check_filter(components)
    entries = [
        EntryData(
            entity=[
                EntityData(entity_type=kind, entity_name=name)
                for kind, name in ordered(entity, behavior.described_entity_order)
            ],
            values=[
                ValueData(key=key, value=value) for key, value in ordered(quotas, *behavior.quota_key_orders)
            ],
        )
        for entity, quotas in matching_entities(configs, components, request.strict)
    ]
    return DescribeClientQuotasResponse(error_message=None, entries=entries)


def error_response(
    _ctx: Context, _request: DescribeClientQuotasRequest, error: ApiError
) -> DescribeClientQuotasResponse:
    """Report the error with null entries, since an empty list would mean that nothing matched."""
    return DescribeClientQuotasResponse(
        error_code=int(error.code), error_message=error.message or error.code.meaning, entries=None
    )
