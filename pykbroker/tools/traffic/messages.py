"""Access to the body of an encoded message. `direction` is 0 for a request and 1 for a response."""

from __future__ import annotations

from typing import Any

from wire.api_keys import API_VERSIONS
from wire.catalog import apis
from wire.errors import ErrorCode
from wire.headers import parse_request_header, parse_response_header

UNSUPPORTED = ErrorCode.UNSUPPORTED_VERSION.to_bytes(2, "big")


def locate_body(key: int, direction: int, version: int, data: bytes, begin: int = 0) -> tuple[int, int]:
    """Return the position and the version of the body, or raise WireError.

    `version` is the request's, and `begin` is where the message starts in `data`. A broker responds with version 0 to
    an ApiVersions request whose version it does not support.
    """
    if direction == 0:
        return parse_request_header(data)[1], version
    _, start = parse_response_header(key, version, data, begin)
    return start, 0 if key == API_VERSIONS and data[start : start + 2] == UNSUPPORTED else version


def replace_body(
    key: int, direction: int, version: int, data: bytes, body: Any, begin: int = 0
) -> list[bytes]:
    """Return the parts of the message with its original header and a new body, or raise WireError."""
    start, version = locate_body(key, direction, version, data, begin)
    return [data[begin:start], *map(bytes, apis()[key][direction].build(version, body))]
