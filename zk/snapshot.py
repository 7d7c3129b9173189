"""Encode and decode snapshots in the format of ZooKeeper's FileSnap.

    header      magic "ZKSN", version 2, database ID -1
    sessions    a count, then the ID (8 bytes) and the timeout in ms (4) of each
    ACL cache   a count, then the number (8) and the entries of each ACL; number -1 is the open ACL
    znodes      path, data, ACL number and StatPersisted, parents first; the root's path is "", and "/" ends the list
    seal        the Adler-32 of everything before it (8), and the string "/"

Newer ZooKeeper releases append a digest and the zxid after the seal, which are ignored. Snapshots written here
are consistent. ZooKeeper's are fuzzy: they may contain later transactions than their name says, and replaying the
log makes them consistent.

Loading a snapshot is most of a store's startup, so that loop is optimized by hand, to 2-3 us per znode.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from typing import NamedTuple
from zlib import adler32

from zk.data import OPEN_ACL_UNSAFE, Acl
from zk.jute import INT, LONG, JuteError, Reader, pack_acl, pack_buffer, pack_string
from zk.tree import Node

_HEADER = struct.Struct(">4siq")
HEADER = _HEADER.pack(b"ZKSN", 2, -1)
_SESSION = struct.Struct(">qi")
# ACL number, czxid, mzxid, ctime, mtime, version, cversion, aversion, ephemeral owner, pzxid.
_ACL_AND_STAT = struct.Struct(">qqqqqiiiqq")
_REST_OF_NODE = struct.Struct(">qqqqqiiiqqi")  # The same, and the length of the next path.
_END_OF_NODES = pack_string("/")
_OPEN_ACL_NUMBER = -1


class Snapshot(NamedTuple):
    """The state after the transaction `zxid`. `nodes` has parents before children, and `sessions` maps IDs to timeouts."""

    zxid: int
    nodes: dict[str, Node]
    sessions: dict[int, int]


def encode(snapshot: Snapshot) -> bytes:
    numbers: dict[tuple[Acl, ...], int] = {OPEN_ACL_UNSAFE: _OPEN_ACL_NUMBER}
    nodes = _encode_nodes(snapshot.nodes, numbers)
    del numbers[OPEN_ACL_UNSAFE]
    body = b"".join(
        [
            HEADER,
            INT.pack(len(snapshot.sessions)),
            *(_SESSION.pack(*session) for session in snapshot.sessions.items()),
            INT.pack(len(numbers)),
            *(LONG.pack(number) + pack_acl(acl) for acl, number in numbers.items()),
            *nodes,
            _END_OF_NODES,
        ]
    )
    return body + LONG.pack(adler32(body)) + _END_OF_NODES


def _encode_nodes(nodes: Mapping[str, Node], numbers: dict[tuple[Acl, ...], int]) -> list[bytes]:
    """Encode the znodes, and add each new ACL to `numbers`."""
    pieces: list[bytes] = []
    for path, node in nodes.items():
        number = numbers.setdefault(node.acl, len(numbers))
        pieces += (
            pack_string("" if path == "/" else path),
            pack_buffer(node.data),
            _ACL_AND_STAT.pack(number, *node[2:]),
        )
    return pieces


def decode(zxid: int, raw: bytes) -> Snapshot:
    """Decode a snapshot file. Raise JuteError if it is corrupt."""
    if raw[: _HEADER.size] != HEADER:
        raise JuteError("the file is not a snapshot")
    reader = Reader(raw, _HEADER.size)
    sessions = {reader.i64(): reader.i32() for _ in range(reader.count(_SESSION.size))}
    acls = {reader.i64(): reader.acl() for _ in range(reader.count(12))}
    acls[_OPEN_ACL_NUMBER] = OPEN_ACL_UNSAFE
    try:
        nodes, end = _decode_nodes(raw, reader.pos, acls)
        seal: int = LONG.unpack_from(raw, end)[0]
    except (struct.error, KeyError, UnicodeDecodeError) as error:
        raise JuteError(f"the znodes are truncated, corrupt or in an unsupported format: {error!r}") from None
    if adler32(memoryview(raw)[:end]) != seal:
        raise JuteError("the checksum is wrong")
    return Snapshot(zxid, nodes, sessions)


def _decode_nodes(raw: bytes, pos: int, acls: Mapping[int, tuple[Acl, ...]]) -> tuple[dict[str, Node], int]:
    """Return the znodes that start at `pos`, and the position after them.

    Slices need no bounds check: one past the end is merely short, and the next unpack then fails.

    Raises:
        struct.error, KeyError, UnicodeDecodeError: The data is corrupt.
    """
    nodes: dict[str, Node] = {}
    unpack_length = INT.unpack_from
    unpack_rest = _REST_OF_NODE.unpack_from
    new = tuple.__new__
    (length,) = unpack_length(raw, pos)
    start = pos + 4
    while True:
        pos = start + length
        path = raw[start:pos].decode() or "/"
        if length == 1 and path == "/":
            return nodes, pos
        (data_length,) = unpack_length(raw, pos)
        pos += 4
        data: bytes | None = None
        if data_length >= 0:
            data = raw[pos : pos + data_length]
            pos += data_length
        following = unpack_rest(raw, pos)
        number, czxid, mzxid, ctime, mtime, version, cversion, aversion, owner, pzxid, length = following
        if length < 0:
            raise KeyError(path)
        node = (data, acls[number], czxid, mzxid, ctime, mtime, version, cversion, aversion, owner, pzxid)
        nodes[path] = new(Node, node)
        start = pos + _REST_OF_NODE.size
