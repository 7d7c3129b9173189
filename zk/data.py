"""The value types of ZooKeeper's data model: Stat, ACLs, watch events and paths (zookeeper.jute, ZooDefs).

They have the same meaning in memory, on the wire and on disk.
"""

from __future__ import annotations

import enum
from typing import NamedTuple

from zk.errors import BadArguments

MAX_PACKET_BYTES = 0xFFFFF  # jute.maxbuffer


class Stat(NamedTuple):
    """The metadata of a znode, with the fields in wire order. Times are milliseconds since the epoch."""

    czxid: int  # The transaction that created the znode.
    mzxid: int  # The transaction that last set its data.
    ctime: int
    mtime: int
    version: int  # The number of changes to its data.
    cversion: int  # The number of children created and deleted.
    aversion: int  # The number of changes to its ACL.
    ephemeral_owner: int  # The owning session, or 0 if the znode is persistent.
    data_length: int  # Also 0 if the data is null.
    num_children: int
    pzxid: int  # The transaction that last created or deleted a child.


class Perms:
    """The bits of `Acl.perms`."""

    READ = 1
    WRITE = 2
    CREATE = 4
    DELETE = 8
    ADMIN = 16
    ALL = 31


class Acl(NamedTuple):
    """An ACL entry, which grants `perms` to an identity. Children do not inherit it."""

    perms: int
    scheme: str
    id: str


OPEN_ACL_UNSAFE: tuple[Acl, ...] = (Acl(Perms.ALL, "world", "anyone"),)
READ_ACL_UNSAFE: tuple[Acl, ...] = (Acl(Perms.READ, "world", "anyone"),)

CONTAINER_OWNER = -1 << 63  # The `ephemeral_owner` of a container.
MAX_TTL_MS = (1 << 40) - 1
_TTL_OWNER = -1 << 56  # The `ephemeral_owner` of a TTL znode, whose low 40 bits are the TTL in ms.


def ttl_owner(ttl_ms: int) -> int:
    """Return the `ephemeral_owner` that encodes a TTL (EphemeralType)."""
    return _TTL_OWNER | ttl_ms


def ttl_of(owner: int) -> int:
    """Return the TTL in milliseconds that an `ephemeral_owner` encodes, or 0 if it encodes none."""
    return owner & MAX_TTL_MS if owner < 0 and owner >> 40 == _TTL_OWNER >> 40 else 0


def is_session_owner(owner: int) -> bool:
    """Return whether an `ephemeral_owner` is a session ID, as opposed to 0, a container or a TTL."""
    return owner > 0 or (owner < 0 and owner != CONTAINER_OWNER and not ttl_of(owner))


class EventType(enum.IntEnum):
    """ZooKeeper's Watcher.Event.EventType."""

    NONE = -1  # The session's state changed.
    NODE_CREATED = 1
    NODE_DELETED = 2
    NODE_DATA_CHANGED = 3
    NODE_CHILDREN_CHANGED = 4


class KeeperState(enum.IntEnum):
    """The values of ZooKeeper's Watcher.Event.KeeperState that are used here."""

    DISCONNECTED = 0
    SYNC_CONNECTED = 3
    EXPIRED = -112
    CLOSED = 7


class WatchEvent(NamedTuple):
    """A watch notification. `zxid` is the transaction that caused it, or -1 for a change of the session's state."""

    type: EventType
    path: str | None
    zxid: int = -1
    state: KeeperState = KeeperState.SYNC_CONNECTED


_ILLEGAL_RANGES = (("\0", "\x1f"), ("\x7f", "\x9f"), ("\ud800", "\uf8ff"), ("\ufff0", "\uffff"))


def check_path(path: str) -> None:
    """Raise BadArguments unless `path` is a valid absolute znode path (PathUtils.validatePath)."""
    if path == "/":
        return
    if not path.startswith("/"):
        raise BadArguments(path, f"{path!r} is not a valid znode path: it must start with /")
    if path.endswith("/"):
        raise BadArguments(path, f"{path!r} is not a valid znode path: it must not end with /")
    closed = path + "/"
    for illegal in ("//", "/./", "/../"):
        if illegal in closed:
            raise BadArguments(path, f"{path!r} is not a valid znode path: {illegal!r} is not allowed")
    if not (path.isascii() and path.isprintable()):
        _check_characters(path)


def _check_characters(path: str) -> None:
    """Reject illegal characters. ZooKeeper checks UTF-16 units, so it also rejects everything above U+FFFF."""
    for position, character in enumerate(path):
        if character > "\uffff" or any(low <= character <= high for low, high in _ILLEGAL_RANGES):
            raise BadArguments(
                path, f"{path!r} is not a valid znode path: {character!r} at {position} is not allowed"
            )


def parent_of(path: str) -> str:
    return path[: path.rindex("/")] or "/"
