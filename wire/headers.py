"""Request and response headers, and the header version of each API version.

Request header v0 has the API key, API version and correlation ID. v1 adds the client ID, and v2 adds tagged fields. The
client ID is never compact, so a broker can read it without knowing the API version. Response header v0 has the
correlation ID, and v1 adds tagged fields. Flexible API versions use the newest headers. Special cases:

- ControlledShutdown v0 uses request header v0.
- ApiVersions always uses response header v0, because the client does not yet know what the broker supports (KIP-511).
- An ApiVersions request newer than any known version is treated as flexible, so that the broker can respond.

This code is hand-written for speed. Tests compare it with the declarations in `wire.messages.headers`.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, NamedTuple

from wire import api_keys
from wire.api_keys import API_VERSIONS, CONTROLLED_SHUTDOWN
from wire.errors import WireError
from wire.runtime import unknown_fields

if TYPE_CHECKING:
    from wire.schema import Buffer


# The first flexible version of each API key. A test compares this table with the declarations.
NEVER = 999
FIRST_FLEXIBLE = {
    api_keys.PRODUCE: 9,
    api_keys.FETCH: 12,
    api_keys.LIST_OFFSETS: 6,
    api_keys.METADATA: 9,
    api_keys.LEADER_AND_ISR: 4,
    api_keys.STOP_REPLICA: 2,
    api_keys.UPDATE_METADATA: 6,
    api_keys.CONTROLLED_SHUTDOWN: 3,
    api_keys.OFFSET_COMMIT: 8,
    api_keys.OFFSET_FETCH: 6,
    api_keys.FIND_COORDINATOR: 3,
    api_keys.JOIN_GROUP: 6,
    api_keys.HEARTBEAT: 4,
    api_keys.LEAVE_GROUP: 4,
    api_keys.SYNC_GROUP: 4,
    api_keys.DESCRIBE_GROUPS: 5,
    api_keys.LIST_GROUPS: 3,
    api_keys.SASL_HANDSHAKE: NEVER,
    api_keys.API_VERSIONS: 3,
    api_keys.CREATE_TOPICS: 5,
    api_keys.DELETE_TOPICS: 4,
    api_keys.DELETE_RECORDS: 2,
    api_keys.INIT_PRODUCER_ID: 2,
    api_keys.OFFSET_FOR_LEADER_EPOCH: 4,
    api_keys.ADD_PARTITIONS_TO_TXN: 3,
    api_keys.ADD_OFFSETS_TO_TXN: 3,
    api_keys.END_TXN: 3,
    api_keys.WRITE_TXN_MARKERS: 1,
    api_keys.TXN_OFFSET_COMMIT: 3,
    api_keys.DESCRIBE_ACLS: 2,
    api_keys.CREATE_ACLS: 2,
    api_keys.DELETE_ACLS: 2,
    api_keys.DESCRIBE_CONFIGS: 4,
    api_keys.ALTER_CONFIGS: 2,
    api_keys.ALTER_REPLICA_LOG_DIRS: 2,
    api_keys.DESCRIBE_LOG_DIRS: 2,
    api_keys.SASL_AUTHENTICATE: 2,
    api_keys.CREATE_PARTITIONS: 2,
    api_keys.CREATE_DELEGATION_TOKEN: 2,
    api_keys.RENEW_DELEGATION_TOKEN: 2,
    api_keys.EXPIRE_DELEGATION_TOKEN: 2,
    api_keys.DESCRIBE_DELEGATION_TOKEN: 2,
    api_keys.DELETE_GROUPS: 2,
    api_keys.ELECT_LEADERS: 2,
    api_keys.INCREMENTAL_ALTER_CONFIGS: 1,
    api_keys.ALTER_PARTITION_REASSIGNMENTS: 0,
    api_keys.LIST_PARTITION_REASSIGNMENTS: 0,
    api_keys.OFFSET_DELETE: NEVER,
    api_keys.DESCRIBE_CLIENT_QUOTAS: 1,
    api_keys.ALTER_CLIENT_QUOTAS: 1,
    api_keys.DESCRIBE_USER_SCRAM_CREDENTIALS: 0,
    api_keys.ALTER_USER_SCRAM_CREDENTIALS: 0,
    api_keys.VOTE: 0,
    api_keys.BEGIN_QUORUM_EPOCH: 1,
    api_keys.END_QUORUM_EPOCH: 1,
    api_keys.DESCRIBE_QUORUM: 0,
    api_keys.ALTER_PARTITION: 0,
    api_keys.UPDATE_FEATURES: 0,
    api_keys.ENVELOPE: 0,
    api_keys.FETCH_SNAPSHOT: 0,
    api_keys.DESCRIBE_CLUSTER: 0,
    api_keys.DESCRIBE_PRODUCERS: 0,
    api_keys.BROKER_REGISTRATION: 0,
    api_keys.BROKER_HEARTBEAT: 0,
    api_keys.UNREGISTER_BROKER: 0,
    api_keys.DESCRIBE_TRANSACTIONS: 0,
    api_keys.LIST_TRANSACTIONS: 0,
    api_keys.ALLOCATE_PRODUCER_IDS: 0,
    api_keys.CONSUMER_GROUP_HEARTBEAT: 0,
    api_keys.CONSUMER_GROUP_DESCRIBE: 0,
    api_keys.CONTROLLER_REGISTRATION: 0,
    api_keys.GET_TELEMETRY_SUBSCRIPTIONS: 0,
    api_keys.PUSH_TELEMETRY: 0,
    api_keys.ASSIGN_REPLICAS_TO_DIRS: 0,
    api_keys.LIST_CONFIG_RESOURCES: 0,
    api_keys.DESCRIBE_TOPIC_PARTITIONS: 0,
    api_keys.SHARE_GROUP_HEARTBEAT: 0,
    api_keys.SHARE_GROUP_DESCRIBE: 0,
    api_keys.SHARE_FETCH: 0,
    api_keys.SHARE_ACKNOWLEDGE: 0,
    api_keys.ADD_RAFT_VOTER: 0,
    api_keys.REMOVE_RAFT_VOTER: 0,
    api_keys.UPDATE_RAFT_VOTER: 0,
    api_keys.INITIALIZE_SHARE_GROUP_STATE: 0,
    api_keys.READ_SHARE_GROUP_STATE: 0,
    api_keys.WRITE_SHARE_GROUP_STATE: 0,
    api_keys.DELETE_SHARE_GROUP_STATE: 0,
    api_keys.READ_SHARE_GROUP_STATE_SUMMARY: 0,
    api_keys.STREAMS_GROUP_HEARTBEAT: 0,
    api_keys.STREAMS_GROUP_DESCRIBE: 0,
    api_keys.DESCRIBE_SHARE_GROUP_OFFSETS: 0,
    api_keys.ALTER_SHARE_GROUP_OFFSETS: 0,
    api_keys.DELETE_SHARE_GROUP_OFFSETS: 0,
    api_keys.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE: 0,
    api_keys.UNREGISTER_CONTROLLER: 0,
}

_FIXED = struct.Struct(">hhi")
_FIXED_AND_LENGTH = struct.Struct(">hhih")
_CORRELATION_ID = struct.Struct(">i")


class RequestHeader(NamedTuple):
    """A parsed request header. `client_id` is None if it is null, and in header v0."""

    key: int
    version: int
    correlation_id: int
    client_id: str | None


def request_header_version(key: int, version: int) -> int:
    """Return 0, 1 or 2. Raises WireError for an unknown API key."""
    first = FIRST_FLEXIBLE.get(key)
    if first is None:
        raise WireError(f"unknown API key {key} (version {version})", "request header")
    if version >= first:
        return 2
    return 0 if key == CONTROLLED_SHUTDOWN and version == 0 else 1


def response_header_version(key: int, version: int) -> int:
    """Return 0 or 1. Raises WireError for an unknown API key."""
    return 1 if request_header_version(key, version) == 2 and key != API_VERSIONS else 0


def parse_request_header(buf: Buffer) -> tuple[RequestHeader, int]:
    """Return the header and the position of the body. Raises WireError for a malformed header or unknown API key."""
    pos = 0
    try:
        key, version, correlation_id = _FIXED.unpack_from(buf)
        header_version = request_header_version(key, version)
        pos = _FIXED.size
        client_id = None
        if header_version:
            length = int.from_bytes(buf[pos : pos + 2], "big", signed=True)
            pos += 2
            if length >= 0:
                client_id = str(buf[pos : pos + length], "utf-8")
                pos += length
        if header_version == 2:
            pos = skip_tagged_fields(buf, pos)
    except (struct.error, IndexError, UnicodeDecodeError) as error:
        raise WireError(f"malformed: {error}", "request header", pos) from None
    if pos > len(buf):
        raise WireError("truncated", "request header", len(buf))
    return RequestHeader(key, version, correlation_id, client_id), pos


def build_request_header(key: int, version: int, correlation_id: int, client_id: str | None = None) -> bytes:
    """Encode a request header. Raises WireError for an unknown API key or a client ID above 32,767 bytes."""
    header_version = request_header_version(key, version)
    try:
        if header_version == 0:
            return _FIXED.pack(key, version, correlation_id)
        data = b"" if client_id is None else client_id.encode()
        length = -1 if client_id is None else len(data)
        fixed = _FIXED_AND_LENGTH.pack(key, version, correlation_id, length)
    except (struct.error, UnicodeEncodeError) as error:
        raise WireError(str(error), "request header") from None
    return fixed + data + b"\0" if header_version == 2 else fixed + data


def parse_response_header(key: int, version: int, buf: Buffer, pos: int = 0) -> tuple[int, int]:
    """Return the correlation ID and the position of the body."""
    try:
        correlation_id: int = _CORRELATION_ID.unpack_from(buf, pos)[0]
    except struct.error:
        raise WireError("truncated", "response header", len(buf)) from None
    pos += 4
    return correlation_id, skip_tagged_fields(buf, pos) if response_header_version(key, version) else pos


def build_response_header(key: int, version: int, correlation_id: int) -> bytes:
    header = _CORRELATION_ID.pack(correlation_id)
    return header + b"\0" if response_header_version(key, version) else header


def skip_tagged_fields(buf: Buffer, pos: int, end: int | None = None) -> int:
    """Return the position after a section of tagged fields."""
    end = len(buf) if end is None else end
    try:
        if buf[pos] == 0:
            return pos + 1
        return unknown_fields(buf, pos + 1, end, buf[pos])[1]
    except IndexError:
        raise WireError("truncated", "tagged fields", end) from None
