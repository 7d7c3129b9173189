"""ListConfigResources (key 74): list the resources that have or can have configs (KIP-1142).

All topics and brokers are listed. Groups and client metrics subscriptions are listed only if they have a config.

Versions: v0 lists only client metrics subscriptions. v1 takes a list of resource types.
"""

from __future__ import annotations

from collections.abc import Iterator

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.cluster.znodes import desanitize
from pykbroker.core.controller.config_rules import ConfigResourceType
from wire.errors import ErrorCode
from wire.messages.list_config_resources import (
    ConfigResource,
    ListConfigResourcesRequest,
    ListConfigResourcesResponse,
)

MAX_INLINE_RESOURCES = 100
ENTITY_PREFIXES = {ConfigResourceType.GROUP: "groups/", ConfigResourceType.CLIENT_METRICS: "client-metrics/"}


@eager
async def handle(ctx: Context, request: ListConfigResourcesRequest) -> ListConfigResourcesResponse:
    resource_types: set[int] = (
        {ConfigResourceType.CLIENT_METRICS}
        if ctx.version == 0
        else {*request.resource_types} or {*ConfigResourceType}
    )
    if not resource_types <= {*ConfigResourceType}:
        return ListConfigResourcesResponse(error_code=int(ErrorCode.UNSUPPORTED_VERSION))
    image = ctx.broker.metadata.image
    is_large = len(image.topics) + len(image.configs) > MAX_INLINE_RESOURCES
    return await ctx.maybe_offload(_build_response, image, resource_types, is_large=is_large)


def _build_response(image: ClusterImage, resource_types: set[int]) -> ListConfigResourcesResponse:
    rows = [
        ConfigResource(resource_type=kind, resource_name=name)
        for kind in sorted(resource_types)
        for name in _names(image, kind)
    ]
    return ListConfigResourcesResponse(config_resources=rows)


def _names(image: ClusterImage, kind: int) -> Iterator[str]:
    if kind == ConfigResourceType.TOPIC:
        yield from image.topics
    elif kind in (ConfigResourceType.BROKER, ConfigResourceType.BROKER_LOGGER):
        yield from map(str, image.brokers)
    else:
        prefix = ENTITY_PREFIXES[ConfigResourceType(kind)]
        yield from (
            desanitize(each.removeprefix(prefix)) for each in image.configs if each.startswith(prefix)
        )
