"""Transactions: validated operations with all versions and names resolved, so that applying them is deterministic.

The types and their encoding are ZooKeeper's (org.apache.zookeeper.txn in zookeeper.jute), so each implementation can read
the other's logs. The digest of the tree that ZooKeeper may append to a transaction is ignored.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from zk.data import Acl
from zk.jute import INT, LONG, JuteError, Reader, pack_acl, pack_buffer, pack_string


class OpCode:
    """The values of ZooDefs.OpCode that occur in transactions."""

    CREATE = 1
    DELETE = 2
    SET_DATA = 5
    SET_ACL = 7
    CHECK = 13
    MULTI = 14
    CREATE2 = 15
    CREATE_CONTAINER = 19
    DELETE_CONTAINER = 20
    CREATE_TTL = 21
    CREATE_SESSION = -10
    CLOSE_SESSION = -11
    ERROR = -1


class CreateTxn(NamedTuple):
    """A new znode. `parent_cversion` counts all children that the parent has had, including this one; -1 adds one."""

    path: str
    data: bytes | None
    acl: tuple[Acl, ...]
    ephemeral: bool
    parent_cversion: int


class CreateContainerTxn(NamedTuple):
    path: str
    data: bytes | None
    acl: tuple[Acl, ...]
    parent_cversion: int


class CreateTtlTxn(NamedTuple):
    path: str
    data: bytes | None
    acl: tuple[Acl, ...]
    parent_cversion: int
    ttl_ms: int


class DeleteTxn(NamedTuple):
    path: str


class SetDataTxn(NamedTuple):
    """New data, with the new version."""

    path: str
    data: bytes | None
    version: int


class SetAclTxn(NamedTuple):
    """A new ACL, with the new ACL version."""

    path: str
    acl: tuple[Acl, ...]
    aversion: int


class CheckTxn(NamedTuple):
    path: str
    version: int


class CreateSessionTxn(NamedTuple):
    timeout_ms: int


class CloseSessionTxn(NamedTuple):
    """The end of a session, with the ephemerals to delete. None means all of them, as in the logs of old servers."""

    paths: tuple[str, ...] | None


class ErrorTxn(NamedTuple):
    """A failed request. It uses up a zxid in ZooKeeper and in an ensemble, but a standalone store does not log it."""

    code: int


class MultiTxn(NamedTuple):
    steps: tuple[StepTxn, ...]


AnyCreateTxn = CreateTxn | CreateContainerTxn | CreateTtlTxn
StepTxn = AnyCreateTxn | DeleteTxn | SetDataTxn | CheckTxn | ErrorTxn
Body = StepTxn | SetAclTxn | CreateSessionTxn | CloseSessionTxn | MultiTxn
Pieces = Sequence[bytes]
"""The parts of an encoded transaction. They are joined only once, because copying a megabyte takes a millisecond."""


class Txn(NamedTuple):
    """A transaction. `cxid` is the xid of the client's request, and `time` is in milliseconds since the epoch."""

    session_id: int
    cxid: int
    zxid: int
    time: int
    body: Body


_HEADER = struct.Struct(">qiqqi")
_STEP_TYPES = frozenset(
    (
        OpCode.CREATE,
        OpCode.CREATE2,
        OpCode.CREATE_CONTAINER,
        OpCode.CREATE_TTL,
        OpCode.DELETE,
        OpCode.DELETE_CONTAINER,
        OpCode.SET_DATA,
        OpCode.CHECK,
        OpCode.ERROR,
    )
)


def changes_of(txn: Txn) -> int:
    """Return the number of znode changes in a transaction, as a measure of the cost of replaying it."""
    return len(txn.body.steps) if isinstance(txn.body, MultiTxn) else 1


def encode(txn: Txn) -> bytes:
    code, pieces = _encode_body(txn.body)
    return b"".join((_HEADER.pack(txn.session_id, txn.cxid, txn.zxid, txn.time, code), *pieces))


def decode(raw: bytes) -> Txn:
    """Decode a transaction. Raise JuteError if it is malformed or of an unsupported type."""
    if len(raw) < _HEADER.size:
        raise JuteError(f"{len(raw)} bytes are too few for a transaction")
    session_id, cxid, zxid, time, code = _HEADER.unpack_from(raw)
    return Txn(session_id, cxid, zxid, time, _decode_body(code, Reader(raw, _HEADER.size)))


def _encode_body(body: Body) -> tuple[int, Pieces]:
    code, pack = _ENCODERS[type(body)]
    return code, pack(body)


def _decode_body(code: int, reader: Reader) -> Body:
    parse = _DECODERS.get(code)
    if parse is None:
        raise JuteError(f"transactions of type {code} are not supported (16 is reconfig)")
    return parse(reader)


def _pack_create(body: CreateTxn) -> Pieces:
    return (
        pack_string(body.path),
        pack_buffer(body.data),
        pack_acl(body.acl),
        b"\1" if body.ephemeral else b"\0",
        INT.pack(body.parent_cversion),
    )


def _parse_create(reader: Reader) -> CreateTxn:
    path = reader.string()
    data = reader.buffer()
    acl = reader.acl()
    ephemeral = reader.flag()
    return CreateTxn(path, data, acl, ephemeral, reader.i32() if reader.pos < reader.end else -1)


def _pack_create_container(body: CreateContainerTxn | CreateTtlTxn) -> Pieces:
    return (
        pack_string(body.path),
        pack_buffer(body.data),
        pack_acl(body.acl),
        INT.pack(body.parent_cversion),
    )


def _parse_create_container(reader: Reader) -> CreateContainerTxn:
    return CreateContainerTxn(reader.string(), reader.buffer(), reader.acl(), reader.i32())


def _parse_create_ttl(reader: Reader) -> CreateTtlTxn:
    return CreateTtlTxn(reader.string(), reader.buffer(), reader.acl(), reader.i32(), reader.i64())


def _pack_set_data(body: SetDataTxn) -> Pieces:
    return pack_string(body.path), pack_buffer(body.data), INT.pack(body.version)


def _pack_set_acl(body: SetAclTxn) -> Pieces:
    return pack_string(body.path), pack_acl(body.acl), INT.pack(body.aversion)


def _pack_check(body: CheckTxn) -> Pieces:
    return pack_string(body.path), INT.pack(body.version)


def _pack_close(body: CloseSessionTxn) -> Pieces:
    return () if body.paths is None else (INT.pack(len(body.paths)), *map(pack_string, body.paths))


def _parse_close(reader: Reader) -> CloseSessionTxn:
    return CloseSessionTxn(reader.strings() if reader.pos < reader.end else None)


def _pack_multi(body: MultiTxn) -> Pieces:
    pieces = [INT.pack(len(body.steps))]
    for step in body.steps:
        code, step_pieces = _encode_body(step)
        pieces += (INT.pack(code), INT.pack(sum(map(len, step_pieces))), *step_pieces)
    return pieces


def _parse_multi(reader: Reader) -> MultiTxn:
    return MultiTxn(tuple([_parse_step(reader) for _ in range(reader.count(8))]))


def _parse_step(reader: Reader) -> StepTxn:
    code = reader.i32()
    raw = reader.buffer()
    if code not in _STEP_TYPES or raw is None:
        raise JuteError(f"a multi cannot contain a transaction of type {code}")
    step: Any = _decode_body(code, Reader(raw))
    return step  # type: ignore[no-any-return]


_ENCODERS: dict[type, tuple[int, Callable[[Any], Pieces]]] = {
    CreateTxn: (OpCode.CREATE, _pack_create),
    CreateContainerTxn: (OpCode.CREATE_CONTAINER, _pack_create_container),
    CreateTtlTxn: (
        OpCode.CREATE_TTL,
        lambda body: (*_pack_create_container(body), LONG.pack(body.ttl_ms)),
    ),
    DeleteTxn: (OpCode.DELETE, lambda body: (pack_string(body.path),)),
    SetDataTxn: (OpCode.SET_DATA, _pack_set_data),
    SetAclTxn: (OpCode.SET_ACL, _pack_set_acl),
    CheckTxn: (OpCode.CHECK, _pack_check),
    CreateSessionTxn: (OpCode.CREATE_SESSION, lambda body: (INT.pack(body.timeout_ms),)),
    CloseSessionTxn: (OpCode.CLOSE_SESSION, _pack_close),
    ErrorTxn: (OpCode.ERROR, lambda body: (INT.pack(body.code),)),
    MultiTxn: (OpCode.MULTI, _pack_multi),
}

_DECODERS: dict[int, Callable[[Reader], Body]] = {
    OpCode.CREATE: _parse_create,
    OpCode.CREATE2: _parse_create,
    OpCode.CREATE_CONTAINER: _parse_create_container,
    OpCode.CREATE_TTL: _parse_create_ttl,
    OpCode.DELETE: lambda reader: DeleteTxn(reader.string()),
    OpCode.DELETE_CONTAINER: lambda reader: DeleteTxn(reader.string()),
    OpCode.SET_DATA: lambda reader: SetDataTxn(reader.string(), reader.buffer(), reader.i32()),
    OpCode.SET_ACL: lambda reader: SetAclTxn(reader.string(), reader.acl(), reader.i32()),
    OpCode.CHECK: lambda reader: CheckTxn(reader.string(), reader.i32()),
    OpCode.CREATE_SESSION: lambda reader: CreateSessionTxn(reader.i32()),
    OpCode.CLOSE_SESSION: _parse_close,
    OpCode.ERROR: lambda reader: ErrorTxn(reader.i32()),
    OpCode.MULTI: _parse_multi,
}
