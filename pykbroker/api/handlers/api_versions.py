"""ApiVersions (key 18): the API versions and features that this broker supports. It is every client's first request.

Versions:

- v1 adds the throttle time.
- v3 adds the client software's name and version (KIP-511), and features (KIP-584). It is flexible, but the response
  header stays at version 0, so that a client can read the response even if the broker does not know its version.
- v4 allows supported features with a minimum level of 0 (KIP-1022). v3 omits them, because its clients cannot read them.
- v5 lets the client name the cluster and broker that it expects (KIP-1242). If a stale address or a proxy has led it
  elsewhere, it gets REBOOTSTRAP_REQUIRED and starts again from its bootstrap servers.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.served_versions import own_apis
from pykbroker.core.cluster.features import MAX_LEVELS, MIN_LEVEL
from wire.api_keys import GET_TELEMETRY_SUBSCRIPTIONS, PUSH_TELEMETRY
from wire.errors import ErrorCode
from wire.messages.api_versions import (
    ApiVersion,
    ApiVersionsRequest,
    ApiVersionsResponse,
    FinalizedFeatureKey,
    SupportedFeatureKey,
)
from wire.records import gaps

FIRST_WITH_FEATURES = 3
FIRST_WITH_LEVEL_0 = 4
ANY_NODE = -1

MAX_SOFTWARE_NAME_LENGTH = 100  # the client software's name and version are truncated to this
# As in Kafka, these are advertised only if client telemetry is enabled.
TELEMETRY_APIS = GET_TELEMETRY_SUBSCRIPTIONS, PUSH_TELEMETRY


@eager
async def handle(ctx: Context, request: ApiVersionsRequest) -> ApiVersionsResponse:
    """Return the supported versions. An error response has no versions and leaves the connection open."""
    if error := validate(ctx, request):
        return ApiVersionsResponse(error_code=error)
    response = ApiVersionsResponse(api_keys=advertised_to(ctx))
    if ctx.version >= FIRST_WITH_FEATURES:
        name = request.client_software_name
        version = request.client_software_version
        ctx.client.software = name[:MAX_SOFTWARE_NAME_LENGTH], version[:MAX_SOFTWARE_NAME_LENGTH]
        add_features(ctx, response)
        # Only a restore asks for this extension, and an emulated release does not have it.
        if gaps.TAG in (request.unknown_tags or ()) and ctx.broker.config.release is None:
            response.unknown_tags = {gaps.TAG: b""}
    return response


def advertised_to(ctx: Context) -> list[ApiVersion]:
    release = ctx.broker.config.release
    with_telemetry = ctx.broker.telemetry is not None
    if release is None:
        return own_versions(with_telemetry, ctx.broker.metadata_store.quorum is not None)
    from pykbroker.api.emulation.emulated_versions import advertised_versions  # noqa: PLC0415

    return [
        ApiVersion(api_key=key, min_version=lowest, max_version=highest)
        for key, (lowest, highest) in advertised_versions(ctx.broker, release).items()
        if with_telemetry or key not in TELEMETRY_APIS
    ]


@cache
def own_versions(with_telemetry: bool, has_quorum: bool) -> list[ApiVersion]:
    return [
        ApiVersion(api_key=api.key, min_version=api.lowest, max_version=api.highest)
        for api in own_apis(has_quorum)
        if with_telemetry or api.key not in TELEMETRY_APIS
    ]


def add_features(ctx: Context, response: ApiVersionsResponse) -> None:
    broker = ctx.broker
    release = ctx.broker.config.release
    supported: Mapping[str, tuple[int, int]]
    levels: Mapping[str, int]
    if release is None:
        supported = {name: (MIN_LEVEL, highest) for name, highest in MAX_LEVELS.items()}
        levels = {name: broker.feature_level(name) for name in MAX_LEVELS}
    else:
        from pykbroker.api.emulation.emulated_versions import finalized_levels  # noqa: PLC0415

        supported = release.supported_features
        levels = finalized_levels(broker, release)
    response.finalized_features_epoch = broker.config.integer("pykbroker.features.epoch")
    response.finalized_features = [
        FinalizedFeatureKey(name=name, min_version_level=level, max_version_level=level)
        for name, level in levels.items()
        if level
    ]
    response.supported_features = [
        SupportedFeatureKey(name=name, min_version=lowest, max_version=highest)
        for name, (lowest, highest) in supported.items()
        if lowest or ctx.version >= FIRST_WITH_LEVEL_0
    ]


def validate(ctx: Context, request: ApiVersionsRequest) -> ErrorCode:
    """Return the request's error code, which is NONE for a valid request.

    An invalid software name, or only one of cluster ID and node ID, is INVALID_REQUEST. A request that is meant for
    another broker is REBOOTSTRAP_REQUIRED.
    """
    if ctx.version >= 3 and not (
        is_valid_software_name(request.client_software_name)
        and is_valid_software_name(request.client_software_version)
    ):
        return ErrorCode.INVALID_REQUEST
    cluster_id = request.cluster_id
    node_id = request.node_id
    if (cluster_id is None) != (node_id == ANY_NODE):
        return ErrorCode.INVALID_REQUEST
    if cluster_id is None:
        return ErrorCode.NONE
    broker = ctx.broker
    # The controller can connect before a new broker has loaded the cluster ID, which is empty until then.
    if node_id == broker.id and broker.metadata.image.cluster_id in (cluster_id, ""):
        return ErrorCode.NONE
    return ErrorCode.REBOOTSTRAP_REQUIRED


def is_valid_software_name(text: str) -> bool:
    """Return whether the text has only ASCII letters and digits, with '-' and '.' allowed inside (KIP-511)."""
    inner = text.replace("-", "").replace(".", "")
    return bool(text) and text[0] not in "-." and text[-1] not in "-." and inner.isascii() and inner.isalnum()
