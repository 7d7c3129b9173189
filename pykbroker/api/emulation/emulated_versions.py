"""The API versions and features of an emulated Kafka release (`pykbroker.emulate`).

Clients get the versions that both the release and pykbroker support, so nothing incomplete is advertised. Any other version
closes the connection, as it does in Kafka. The brokers of a cluster keep using pykbroker's own versions with each other.
They are recognized by their client ID, which grants no permission: the authorizer checks their requests as always.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property, partial
from typing import TYPE_CHECKING

from pykbroker.api.context import Handler, HandlerResult
from pykbroker.api.dispatch import Dispatcher
from pykbroker.api.dispatching.bound_apis import BoundApi, HandlerWrapper
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.emulation.single_voter import QUORUM_APIS
from pykbroker.api.served_versions import APIS, BY_KEY, DESCRIBE_QUORUM, own_apis
from pykbroker.core.cluster.features import SETTINGS
from pykbroker.server.net.connection import ProtocolError
from pykbroker.server.peers.client_ids import purpose_of
from wire.api_keys import API_VERSIONS, PRODUCE
from wire.errors import ErrorCode
from wire.messages.api_versions import ApiVersion, ApiVersionsResponse
from wire.schema import WireStruct

if TYPE_CHECKING:
    from pykbroker.api.context import Context
    from pykbroker.api.services import Services
    from pykbroker.config.emulation import Range, Release

FIRST_PRODUCE_WITH_BATCHES = 3
KNOWN_APIS = dict(sorted((api.key, api) for api in (*APIS, DESCRIBE_QUORUM, *QUORUM_APIS)))


def advertised_versions(broker: Services, release: Release) -> dict[int, Range]:
    """Return the version range of each API key that the release and pykbroker have in common."""
    versions = {}
    store = broker.metadata_store
    apis = own_apis(store.quorum is not None) if store.is_shared else KNOWN_APIS.values()
    for api in apis:
        lowest, highest = release.apis.get(api.name, (0, -1))
        lowest, highest = max(lowest, api.lowest), min(highest, api.highest)
        if lowest <= highest:
            versions[api.key] = lowest, highest
    return versions


def finalized_levels(broker: Services, release: Release) -> Mapping[str, int]:
    """Return the level of each feature of the release. Features that pykbroker cannot change keep the recorded level."""
    return {
        name: min(broker.feature_level(name), highest)
        if name in SETTINGS
        else release.finalized_features.get(name, 0)
        for name, (_, highest) in release.supported_features.items()
    }


class EmulatingDispatcher(Dispatcher):
    """A dispatcher that accepts only the request versions of the emulated release from clients."""

    def __init__(self, broker: Services, *wrappers: HandlerWrapper, uses_construct: bool = False) -> None:
        super().__init__(broker, *wrappers, uses_construct=uses_construct)
        assert broker.config.release is not None
        self._release = broker.config.release
        self._accepted = advertised_versions(broker, self._release)
        if not self._release.behavior.accepts_message_sets:
            self._accepted[PRODUCE] = FIRST_PRODUCE_WITH_BATCHES, self._accepted[PRODUCE][1]

    def _bind(self, key: int, version: int) -> BoundApi | None:
        lowest, highest = self._accepted.get(key, (0, -1))
        if lowest <= version <= highest:
            return super()._bind(key, version) if key in BY_KEY else self._bind_api(KNOWN_APIS[key], version)
        if key == API_VERSIONS:
            return self._unsupported_api_versions
        api = KNOWN_APIS.get(key)
        name = f"API key {key}" if api is None else api.name
        accepted = f"only versions {lowest} to {highest}" if key in self._accepted else "no version of it"
        reason = f"it sent {name} v{version}, but the emulation of {self._release} accepts {accepted}"
        if api is None or key not in BY_KEY or not api.lowest <= version <= api.highest:
            raise ProtocolError(reason)
        bound = super()._bind(key, version)
        assert bound is not None
        bound.wrap(lambda bound: partial(handle_for_brokers, bound.handle, reason))
        return bound

    @cached_property
    def _unsupported_api_versions(self) -> BoundApi:
        """Respond in version 0 with the range that the client can retry with (KIP-511)."""
        lowest, highest = self._accepted[API_VERSIONS]
        row = ApiVersion(api_key=API_VERSIONS, min_version=lowest, max_version=highest)
        bound = BoundApi(BY_KEY[API_VERSIONS], 0, self._uses_construct)

        @eager
        async def handle(_ctx: Context, _request: WireStruct) -> ApiVersionsResponse:
            return ApiVersionsResponse(error_code=ErrorCode.UNSUPPORTED_VERSION, api_keys=[row])

        bound.handle = handle
        return bound


@eager
async def handle_for_brokers(
    handle: Handler, reason: str, ctx: Context, request: WireStruct
) -> HandlerResult:
    """Call the handler for another broker, and close the connection of any other client."""
    if purpose_of(ctx.client_id) is None:
        raise ProtocolError(reason)
    return await handle(ctx, request)
