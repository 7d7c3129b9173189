"""Rewriting of the broker addresses in responses, so that clients keep connecting through the proxy.

A response with addresses is decoded, changed and encoded again. All its other fields survive, including unknown tagged
fields. For these APIs, the ApiVersions response is capped at the versions that the proxy can decode. Otherwise a newer
broker and client could agree on a version whose addresses cannot be rewritten.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from pykbroker.tools.traffic.messages import locate_body, replace_body
from wire.api_keys import (
    API_VERSIONS,
    DESCRIBE_CLUSTER,
    FETCH,
    FIND_COORDINATOR,
    METADATA,
    PRODUCE,
    SHARE_ACKNOWLEDGE,
    SHARE_FETCH,
)
from wire.catalog import apis
from wire.framing import LENGTH_BYTES, frame

AddressMapper = Callable[[str, int], tuple[str, int]]
"""Maps a broker's advertised host and port to the address that clients should use."""

MIN_VERSION_WITH_ADDRESSES = {
    PRODUCE: 10,
    FETCH: 16,
    METADATA: 0,
    FIND_COORDINATOR: 0,
    DESCRIBE_CLUSTER: 0,
    SHARE_FETCH: 0,
    SHARE_ACKNOWLEDGE: 0,
}
"""For each API key, the first version whose response can contain broker addresses."""


def may_need_rewrite(key: int, version: int) -> bool:
    return key == API_VERSIONS or version >= MIN_VERSION_WITH_ADDRESSES.get(key, 1 << 16)


def rewrite_response(key: int, version: int, response: bytes, map_address: AddressMapper) -> bytes:
    """Return a length-prefixed response with the proxy's addresses. Raise WireError if it cannot be decoded."""
    start, response_version = locate_body(key, 1, version, response, LENGTH_BYTES)
    body, _ = apis()[key][1].parse(response_version, response, start)
    if key == API_VERSIONS:
        changed = cap_api_versions(body)
    else:
        changed = rewrite_addresses(addresses_in(body), map_address)
    return frame(replace_body(key, 1, version, response, body, LENGTH_BYTES)) if changed else response


def addresses_in(body: Any) -> Iterable[Any]:
    for name in ("brokers", "coordinators", "node_endpoints"):
        yield from getattr(body, name, None) or ()
    if hasattr(body, "host"):
        yield body  # FindCoordinator before version 4 has a single coordinator.


def rewrite_addresses(rows: Iterable[Any], map_address: AddressMapper) -> bool:
    """Map the address of each row, and return whether any row had one."""
    changed = False
    for row in rows:
        if row.host and row.port > 0:  # An unavailable coordinator has no address.
            row.host, row.port = map_address(row.host, row.port)
            changed = True
    return changed


def cap_api_versions(body: Any) -> bool:
    """Cap the versions of the APIs that return addresses, and return whether any was lowered."""
    changed = False
    for row in body.api_keys:
        if row.api_key in MIN_VERSION_WITH_ADDRESSES:
            highest = apis()[row.api_key][1].versions.last
            if row.max_version > highest >= row.min_version:
                row.max_version = highest
                changed = True
    return changed
