"""The framing and the constants of ZooKeeper's client protocol (zookeeper.jute). The messages are in zk/schemas.py.

    client                                   server
    length, ConnectRequest            ->
                                      <-     length, ConnectResponse (session ID 0: the session has expired)
    length, xid, type, request        ->
                                      <-     length, xid, zxid, error, response (absent after an error)

A session's responses are in request order. Watch events (-1), pings (-2), auth (-4) and SetWatches (-8) have fixed xids.

A multi is a sequence of operations, each preceded by a header (type, done, error), and ends with a header in which `done` is
set. Its response has the same structure.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from wire.errors import WireError
from wire.schema import Message
from zk import schemas
from zk.data import OPEN_ACL_UNSAFE, Acl, Perms, Stat, WatchEvent

XID_EVENT = -1
XID_PING = -2
XID_AUTH = -4
XID_SET_WATCHES = -8

REQUEST_HEADER = struct.Struct(">ii")  # xid, type
REPLY_HEADER = struct.Struct(">iqi")  # xid, zxid, error
_FRAMED_REPLY_HEADER = struct.Struct(">iiqi")  # length, xid, zxid, error
_MULTI_HEADER = struct.Struct(">i?i")  # type, done, error
_MULTI_END = _MULTI_HEADER.pack(-1, True, -1)
_INT = struct.Struct(">i")
_STAT_BYTES = struct.Struct(">qqqqiiiqiiq")  # The fields of schemas.Stat.


class Op:
    """The request types (ZooDefs.OpCode)."""

    CREATE, DELETE, EXISTS, GET_DATA, SET_DATA, GET_ACL, SET_ACL, GET_CHILDREN, SYNC = range(1, 10)
    PING, GET_CHILDREN2, CHECK, MULTI, CREATE2, RECONFIG, CHECK_WATCHES, REMOVE_WATCHES = range(11, 19)
    CREATE_CONTAINER, DELETE_CONTAINER, CREATE_TTL, MULTI_READ = range(19, 23)
    AUTH, SET_WATCHES, SASL, GET_EPHEMERALS, GET_ALL_CHILDREN_NUMBER = range(100, 105)
    SET_WATCHES2, ADD_WATCH, WHO_AM_I = range(105, 108)
    CLOSE_SESSION = -11
    ERROR = -1


class Flags:
    """The flags of a create request (CreateMode)."""

    PERSISTENT, EPHEMERAL, SEQUENTIAL, EPHEMERAL_SEQUENTIAL, CONTAINER, TTL, TTL_SEQUENTIAL = range(7)


class WatcherType:
    """The kinds of watches in removeWatches and checkWatches (Watcher.WatcherType)."""

    CHILDREN, DATA, ANY, PERSISTENT, RECURSIVE = range(1, 6)


# -- packets


def build(message: Message, layout: int = 0, /, **values: Any) -> bytes:
    """Serialize a message in the version `layout`."""
    return b"".join(message.build(layout, message(**values)))


def stat_bytes(stat: Stat | None) -> bytes:
    """Serialize a Stat, or zeros for None. This bypasses the schema, because half of all responses are a Stat."""
    return _STAT_BYTES.pack(*stat) if stat is not None else bytes(_STAT_BYTES.size)


def packet(*pieces: bytes) -> bytes:
    """Join the pieces and prepend their length."""
    return _INT.pack(sum(map(len, pieces))) + b"".join(pieces)


def request_packet(xid: int, op: int, body: bytes) -> bytes:
    return packet(REQUEST_HEADER.pack(xid, op), body)


def reply_packet(xid: int, zxid: int, error: int, body: bytes = b"") -> bytes:
    return _FRAMED_REPLY_HEADER.pack(REPLY_HEADER.size + len(body), xid, zxid, error) + body


def event_packet(event: WatchEvent) -> bytes:
    body = build(schemas.WatcherEvent, type=int(event.type), state=int(event.state), path=event.path or "")
    return reply_packet(XID_EVENT, event.zxid, 0, body)


def stat_of(parsed: schemas.Stat) -> Stat:
    """Convert a parsed Stat message to `zk.data.Stat`."""
    return Stat(*[getattr(parsed, name) for name in Stat._fields])


def acl_of(parsed: Sequence[schemas.Acl] | None) -> tuple[Acl, ...]:
    if parsed and len(parsed) == 1:  # Almost always the open ACL.
        only = parsed[0]
        if only.perms == Perms.ALL and only.id == "anyone" and only.scheme == "world":
            return OPEN_ACL_UNSAFE
    return tuple([Acl(entry.perms, entry.scheme, entry.id or "") for entry in parsed or ()])


# -- multi


def build_multi(operations: Iterable[tuple[int, int, bytes]]) -> bytes:
    """Serialize a multi from the (type, error, body) of each operation or result. A failed result has Op.ERROR."""
    pieces: list[bytes] = []
    for op, error, body in operations:
        pieces += (_MULTI_HEADER.pack(op, False, error), body)
    return b"".join((*pieces, _MULTI_END))


def read_multi(raw: bytes, messages: dict[int, Message | None]) -> Iterator[tuple[int, Any]]:
    """Yield (type, parsed body) for each operation or result of a multi.

    Args:
        messages: The message for each allowed type; None for a type without a body.

    Raises:
        WireError, struct.error: The multi is malformed, or contains another type.
    """
    pos = 0
    while True:
        op, done, _ = _MULTI_HEADER.unpack_from(raw, pos)
        pos += _MULTI_HEADER.size
        if done:
            return
        if op not in messages:
            raise WireError(f"a multi cannot contain an operation of type {op}")
        message = messages[op]
        body = None
        if message is not None:
            body, pos = message.parse(0, raw, pos)
        yield op, body
