"""The wire format between the servers of an ensemble. Parsers work incrementally and check each length before they buffer.

An election connection (QuorumCnxManager) starts with a greeting and then carries notifications:

    greeting       version (8, negative), the sender's ID (8), length (4), its HOST:PORT for elections
    notification   length (4), state (4), leader (8), zxid (8), round (8), epoch (8), format version (4), ...

A connection between a follower and its leader carries Jute QuorumPackets without framing. A snapshot follows its SNAP packet
as a stream of unknown length, so the reader has to walk through it to find the end. It is the body of a snapshot file
(zk/snapshot.py), and is stored as such.

Four extensions use space that Apache ZooKeeper ignores:

- A provisional server (quorum.py) sets a padding field of its notifications, and the config version of its FOLLOWER_INFO.
- The identity of a voter (identity.py) follows the address in its greeting. Only a server that sent one gets an identity
  frame in reply. Apache ZooKeeper parses that address, so ensembles that it can join use no identities.
- Identities and tree digests (digest.py) travel as attributes in the `auth_info` of packets that have no other use for it.
- A server that shuts down sends a last PING with such an attribute, so that its peers do not log a failure.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from zk.access import MAX_IDENTITY_BYTES, Identity
from zk.jute import INT, LONG, NULL, pack_buffer, pack_string


class PacketType:
    """The values of QuorumPacket.type."""

    REQUEST, PROPOSAL, ACK, COMMIT, PING, REVALIDATE, SYNC = range(1, 8)
    NEW_LEADER, FOLLOWER_INFO, UP_TO_DATE, DIFF, TRUNC, SNAP = range(10, 16)
    OBSERVER_INFO, LEADER_INFO, ACK_EPOCH = range(16, 19)


class PeerState:
    """The values of QuorumPeer.ServerState in a notification."""

    LOOKING, FOLLOWING, LEADING, OBSERVING = range(4)


MAX_DATA_BYTES = 2 * 1024 * 1024  # Twice jute.maxbuffer, which is ZooKeeper's limit too.
MAX_IDENTITIES = 200
MAX_SNAPSHOT_BYTES = 4 << 30
MAX_GREETING_BYTES = 2048
MAX_NOTIFICATION_BYTES = 512 * 1024
LAST_EPOCH = (1 << 31) - 2  # The next epoch must still fit into the upper half of a zxid.
LAST_ROUND = 1 << 62
PROTOCOL_VERSION = 0x10000  # The learner protocol of ZooKeeper 3.4 and later.
SIGNATURE = pack_string("BenWasHere")  # Follows a snapshot.
ALREADY_ACCEPTED = -1  # Replaces the current epoch in an ACK_EPOCH that the leader must not count.
# The names of attributes.
IDENTITY = "pykbroker.identity"
DIGEST = "pykbroker.digest"
SHUTDOWN = "pykbroker.shutdown"


class ProtocolError(Exception):
    """A peer violated the protocol, so its connection is closed."""


class Packet(NamedTuple):
    """A QuorumPacket."""

    type: int
    zxid: int
    data: bytes | None = None
    auth_info: tuple[Identity, ...] = ()

    def attribute(self, name: str) -> str | None:
        return next((each.id for each in self.auth_info if each.scheme == name), None)

    def with_attribute(self, name: str, value: str | None) -> Packet:
        return self if value is None else self._replace(auth_info=(*self.auth_info, Identity(name, value)))


_HEADER = struct.Struct(">iqi")  # type, zxid, length of the data


def pack(packet: Packet) -> bytes:
    identities = b"".join(pack_string(each.scheme) + pack_string(each.id) for each in packet.auth_info)
    count = INT.pack(len(packet.auth_info)) if packet.auth_info else NULL
    return INT.pack(packet.type) + LONG.pack(packet.zxid) + pack_buffer(packet.data) + count + identities


class PacketReader:
    """Split a stream into packets. The item after a SNAP packet is the snapshot, as bytes. `feed` raises ProtocolError."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._snapshot: SnapshotReader | None = None

    def feed(self, data: bytes) -> Iterator[Packet | bytes]:
        self._buffer += data
        while True:
            found = self._next_snapshot() if self._snapshot is not None else self._next_packet()
            if found is None:
                return
            yield found

    def _next_snapshot(self) -> bytes | None:
        assert self._snapshot is not None
        whole = self._snapshot.feed(bytes(self._buffer))
        self._buffer.clear()
        if whole is None:
            return None
        self._buffer += self._snapshot.rest
        self._snapshot = None
        return whole

    def _next_packet(self) -> Packet | None:
        buffer = self._buffer
        if len(buffer) < _HEADER.size:
            return None
        packet_type, zxid, length = _HEADER.unpack_from(buffer)
        _check_length(length, MAX_DATA_BYTES)
        pos = _HEADER.size + max(length, 0)
        if len(buffer) < pos + 4:
            return None
        (count,) = INT.unpack_from(buffer, pos)
        _check_length(count, MAX_IDENTITIES)
        texts: list[str] = []
        end = pos + 4
        for _ in range(2 * max(count, 0)):
            text, end = _read_string(buffer, end)
            if text is None:
                return None
            texts.append(text)
        data = None if length < 0 else bytes(buffer[_HEADER.size : pos])
        del buffer[:end]
        if packet_type == PacketType.SNAP:
            self._snapshot = SnapshotReader()
        auth_info = tuple([Identity(*pair) for pair in zip(texts[::2], texts[1::2], strict=True)])
        return Packet(packet_type, zxid, data, auth_info)


def _check_length(length: int, limit: int) -> None:
    if not -1 <= length <= limit:
        raise ProtocolError(f"it sent a length of {length}, and the limit is {limit}")


def _read_string(buffer: bytearray, pos: int) -> tuple[str | None, int]:
    """Return the string at `pos` and its end. The string is None if it is still incomplete."""
    if len(buffer) < pos + 4:
        return None, pos
    (length,) = INT.unpack_from(buffer, pos)
    _check_length(length, MAX_IDENTITY_BYTES)
    end = pos + 4 + max(length, 0)
    if len(buffer) < end:
        return None, pos
    return bytes(buffer[pos + 4 : end]).decode(errors="replace"), end


_SESSION_BYTES = 12
_STAT_BYTES = 68  # The ACL reference and the Stat that follow a znode's data.


class SnapshotReader:
    """Find the end of a snapshot in a stream: sessions, ACL lists, znodes up to the path "/", and SIGNATURE.

    Attributes:
        rest: The bytes that arrived after the snapshot.
    """

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._pos = 0
        self._steps = self._walk()
        self._wanted = next(self._steps)  # The buffer length that the next step needs.
        self.rest = b""

    def feed(self, data: bytes) -> bytes | None:
        """Return the snapshot without SIGNATURE once it is complete, or raise ProtocolError."""
        self._buffer += data
        if len(self._buffer) > MAX_SNAPSHOT_BYTES:
            raise ProtocolError(f"it sent a snapshot of more than {MAX_SNAPSHOT_BYTES} bytes")
        while len(self._buffer) >= self._wanted:
            try:
                self._wanted = next(self._steps)
            except StopIteration:
                end = self._pos - len(SIGNATURE)
                if self._buffer[end : self._pos] != SIGNATURE:
                    raise ProtocolError("its snapshot has no signature") from None
                self.rest = bytes(self._buffer[self._pos :])
                return bytes(self._buffer[:end])
        return None

    def _count(self, limit: int) -> int:
        count: int = INT.unpack_from(self._buffer, self._pos)[0]
        _check_length(count, limit)
        self._pos += 4
        return max(count, 0)

    def _skip(self, limit: int, size: int = 1) -> None:
        """Skip a count and that many items of `size` bytes."""
        count = self._count(limit)
        self._pos += count * size

    def _walk(self) -> Iterator[int]:
        """Walk through the snapshot, and yield the buffer length that each step needs."""
        yield 4
        self._skip(MAX_SNAPSHOT_BYTES // _SESSION_BYTES, _SESSION_BYTES)
        yield self._pos + 4
        for _ in range(self._count(MAX_SNAPSHOT_BYTES)):
            yield self._pos + 12
            self._pos += 8
            for _ in range(self._count(MAX_DATA_BYTES)):
                self._pos += 4
                for _ in range(2):
                    yield self._pos + 4
                    self._skip(MAX_DATA_BYTES)
            yield self._pos
        while True:
            yield self._pos + 4
            start = self._pos + 4
            length = self._count(MAX_DATA_BYTES)
            self._pos += length
            yield self._pos
            if length == 1 and self._buffer[start] == ord("/"):
                break
            yield self._pos + 4
            self._skip(MAX_DATA_BYTES)
            self._pos += _STAT_BYTES
        self._pos += len(SIGNATURE)
        yield self._pos


# -- elections


class Notification(NamedTuple):
    """A server's state, its election round, and the candidate that it votes for or follows, with that one's history."""

    state: int
    leader: int
    zxid: int
    round: int
    epoch: int
    is_provisional: bool = False


_NOTIFICATION = struct.Struct(">iqqqq")
_OLD_NOTIFICATION = struct.Struct(">iqqq")  # Has no epoch; the zxid implies it.
# The format version, and padding that distinguishes it from version 0. The padding marks provisional servers.
_VERSION = struct.Struct(">ii")
_GREETING = struct.Struct(">qqi")
_GREETING_VERSIONS = (-65536, -65535)
GREETING_HEADER_BYTES = _GREETING.size
_IDENTITY_MAGIC = b"node"  # A notification starts with a PeerState instead.


def pack_notification(notification: Notification) -> bytes:
    raw = _NOTIFICATION.pack(*notification[:5]) + _VERSION.pack(1, notification.is_provisional)
    return INT.pack(len(raw)) + raw


def parse_notification(raw: bytes) -> Notification:
    """Parse a notification without its length prefix, or raise ProtocolError."""
    if len(raw) < _OLD_NOTIFICATION.size:
        raise ProtocolError(f"it sent a notification of {len(raw)} bytes")
    if len(raw) >= _NOTIFICATION.size:
        is_provisional = raw[_NOTIFICATION.size :] == _VERSION.pack(1, True)
        found = Notification(*_NOTIFICATION.unpack_from(raw))._replace(is_provisional=is_provisional)
    else:
        state, leader, zxid, round_ = _OLD_NOTIFICATION.unpack_from(raw)
        found = Notification(state, leader, zxid, round_, zxid >> 32)
    if not 0 <= found.round < LAST_ROUND:
        raise ProtocolError(f"it sent the invalid election round {found.round}")
    return found


def pack_greeting(server_id: int, address: str, identity: str | None = None) -> bytes:
    body = (address if identity is None else f"{address}\n{identity}").encode()
    return _GREETING.pack(_GREETING_VERSIONS[0], server_id, len(body)) + body


def parse_greeting_header(header: bytes) -> tuple[int, int]:
    """Return the sender's server ID and the length of the body, or raise ProtocolError."""
    version, server_id, length = _GREETING.unpack(header)
    if version not in _GREETING_VERSIONS or not 0 < length <= MAX_GREETING_BYTES:
        raise ProtocolError(f"it sent an invalid greeting (version {version}, {length} bytes)")
    return server_id, length


def parse_greeting_body(body: bytes) -> tuple[str, str | None]:
    """Return the sender's address, and its identity if it sent one."""
    address, _, identity = body.decode(errors="replace").partition("\n")
    return address, identity or None


def pack_identity_frame(identity: str) -> bytes:
    return pack_buffer(_IDENTITY_MAGIC + identity.encode())


def parse_identity_frame(frame: bytes) -> str | None:
    """Return the identity in a frame, or None if the frame is a notification."""
    if not frame.startswith(_IDENTITY_MAGIC):
        return None
    return frame.removeprefix(_IDENTITY_MAGIC).decode(errors="replace")


# -- packet payloads

_LEARNER_INFO = struct.Struct(">qiq")  # server ID, PROTOCOL_VERSION, config version
_PROVISIONAL_CONFIG_VERSION = -1
_SESSION = struct.Struct(">qi")
_REQUEST = struct.Struct(">qii")
_VALIDITY = struct.Struct(">q?")


def follower_info(server_id: int, accepted_epoch: int, is_provisional: bool = False) -> Packet:
    config_version = _PROVISIONAL_CONFIG_VERSION if is_provisional else 0
    data = _LEARNER_INFO.pack(server_id, PROTOCOL_VERSION, config_version)
    return Packet(PacketType.FOLLOWER_INFO, accepted_epoch << 32, data)


def parse_follower_info(packet: Packet) -> tuple[int, bool]:
    """Return the sender's server ID and whether it is provisional, or raise ProtocolError."""
    if not 0 <= packet.zxid >> 32 < LAST_EPOCH:
        raise ProtocolError(f"it sent the invalid accepted epoch {packet.zxid >> 32}")
    if packet.data is None or len(packet.data) < _SESSION.size:
        raise ProtocolError("it sent no server ID")
    server_id, version = _SESSION.unpack_from(packet.data)
    if version < PROTOCOL_VERSION:
        raise ProtocolError("it is older than ZooKeeper 3.4")
    return server_id, packet.data[_SESSION.size :] == LONG.pack(_PROVISIONAL_CONFIG_VERSION)


def parse_digest(packet: Packet) -> int | None:
    """Return the tree digest that a packet carries, if any, or raise ProtocolError."""
    text = packet.attribute(DIGEST)
    try:
        return None if text is None else int(text, 16)
    except ValueError:
        raise ProtocolError("it sent a malformed digest") from None


def pack_sessions(sessions: Sequence[tuple[int, int]]) -> bytes:
    """Pack pairs of session ID and timeout in ms."""
    return b"".join([_SESSION.pack(*session) for session in sessions])


def parse_sessions(data: bytes | None) -> list[tuple[int, int]]:
    if data is not None and len(data) % _SESSION.size:
        raise ProtocolError("it sent a truncated list of sessions")
    return list(_SESSION.iter_unpack(data or b""))


def pack_validity(session_id: int, is_valid: bool) -> bytes:
    return _VALIDITY.pack(session_id, is_valid)


def parse_validity(data: bytes | None) -> tuple[int, bool]:
    if data is None or len(data) != _VALIDITY.size:
        raise ProtocolError("it sent a malformed REVALIDATE response")
    session_id, is_valid = _VALIDITY.unpack(data)
    return session_id, is_valid


class Request(NamedTuple):
    """A client request that a follower forwards. `op` is a `proto.Op`, and `body` excludes the request header."""

    session_id: int
    cxid: int
    op: int
    body: bytes


def pack_request(request: Request, auth_info: tuple[Identity, ...]) -> Packet:
    return Packet(PacketType.REQUEST, -1, _REQUEST.pack(*request[:3]) + request.body, auth_info)


def parse_request(packet: Packet) -> Request:
    data = packet.data
    if data is None or len(data) < _REQUEST.size:
        raise ProtocolError("it forwarded a request without a header")
    session_id, cxid, op = _REQUEST.unpack_from(data)
    return Request(session_id, cxid, op, data[_REQUEST.size :])
