"""ApiVersions: what this broker serves.

Every client asks this first. v0: keys and ranges. v1: throttle time. v3 (KIP-511): flexible, but its response header stays
version 0, because a client that asked with a version unknown to the broker must be able to read the answer; client software
name and version, which must be words (KIP-511); features (KIP-584). v4: supported features may start at level 0 (KIP-1022);
those of v3 that do are left out, for its clients cannot read them. v5: a client that has metadata says which broker it wants
to reach, and learns that it came to another one, by an old address or through a proxy; it then begins again with its
bootstrap addresses (KIP-1242).
"""

from __future__ import annotations

import struct
from collections.abc import Mapping

from pykbroker.api.context import Context
from pykbroker.api.served_versions import APIS, BY_KEY
from wire.errors import ErrorCode
from wire.messages.api_versions import (
    ApiVersion,
    ApiVersionsRequest,
    ApiVersionsResponse,
    FinalizedFeatureKey,
    SupportedFeatureKey,
)

API_VERSIONS = 18
FIRST_WITH_FEATURES = 3
FIRST_WITH_LEVEL_0 = 4
ANY_NODE = -1

LONGEST_NAME = 100  # of a client's software, as it is remembered
TELEMETRY = 71, 72  # are announced where somebody wants metrics of clients, as in Kafka

_rows: dict[bool, list[ApiVersion]] = {}  # with those, and without


def handle(ctx: Context, request: ApiVersionsRequest) -> ApiVersionsResponse:
    """Raises nothing: an error has an answer without ranges, and the connection goes on."""
    if error := refusal(ctx, request):
        return ApiVersionsResponse(error_code=error)
    response = ApiVersionsResponse(api_keys=advertised_to(ctx))
    if ctx.version >= FIRST_WITH_FEATURES:
        name, version = request.client_software_name, request.client_software_version
        ctx.software = name[:LONGEST_NAME], version[:LONGEST_NAME]
        add_features(ctx, response)
    return response


def advertised_to(ctx: Context) -> list[ApiVersion]:
    release, with_telemetry = ctx.broker.config.release, ctx.broker.telemetry is not None
    if release is None:
        return announced(with_telemetry)
    from pykbroker.api.emulated_versions import advertised_versions

    return [
        ApiVersion(api_key=key, min_version=lowest, max_version=highest)
        for key, (lowest, highest) in advertised_versions(ctx.broker, release).items()
        if with_telemetry or key not in TELEMETRY
    ]


def announced(with_telemetry: bool) -> list[ApiVersion]:
    if with_telemetry not in _rows:
        _rows[with_telemetry] = [
            ApiVersion(api_key=api.key, min_version=api.lowest, max_version=api.highest)
            for api in APIS
            if with_telemetry or api.key not in TELEMETRY
        ]
    return _rows[with_telemetry]


def add_features(ctx: Context, response: ApiVersionsResponse) -> None:
    from pykbroker.core.cluster.features import HIGHEST, LOWEST

    broker, release = ctx.broker, ctx.broker.config.release
    supported: Mapping[str, tuple[int, int]]
    levels: Mapping[str, int]
    if release is None:
        supported = {name: (LOWEST, highest) for name, highest in HIGHEST.items()}
        levels = {name: broker.feature_level(name) for name in HIGHEST}
    else:
        from pykbroker.api.emulated_versions import finalized_levels

        supported, levels = release.supported_features, finalized_levels(broker, release)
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


def refusal(ctx: Context, request: ApiVersionsRequest) -> ErrorCode:
    """NONE, INVALID_REQUEST (a bad name of software, half a destination), REBOOTSTRAP_REQUIRED (another broker is meant)."""
    if ctx.version >= 3 and not (
        is_word(request.client_software_name) and is_word(request.client_software_version)
    ):
        return ErrorCode.INVALID_REQUEST
    cluster_id, node_id = request.cluster_id, request.node_id
    if (cluster_id is None) != (node_id == ANY_NODE):
        return ErrorCode.INVALID_REQUEST
    broker = ctx.broker
    if cluster_id is None or (cluster_id, node_id) == (broker.metadata.image.cluster_id, broker.id):
        return ErrorCode.NONE
    return ErrorCode.REBOOTSTRAP_REQUIRED


def is_word(text: str) -> bool:
    """A letter or digit, then letters, digits, '-', '.', and at the end no '-' or '.' (KIP-511)."""
    inner = text.replace("-", "").replace(".", "")
    return bool(text) and text[0] not in "-." and text[-1] not in "-." and inner.isascii() and inner.isalnum()


def unsupported(correlation_id: int) -> list[bytes]:
    """The answer to a version above our range: version 0, error 35, one row, so that the client can ask again."""
    own = BY_KEY[API_VERSIONS]
    body = struct.pack(
        ">ihihhh", correlation_id, ErrorCode.UNSUPPORTED_VERSION, 1, own.key, own.lowest, own.highest
    )
    return [struct.pack(">i", len(body)), body]
