"""The bytes that servers exchange, compared with Apache ZooKeeper's layout, and the limits of every parser.

Both ends of a simulated connection run the same code, so only a comparison with fixed layouts notices a changed format.
"""

from __future__ import annotations

import json
import struct
from collections.abc import Callable
from itertools import product
from random import Random

import pytest

from tests.support.seeds import seeded_random
from zk.access import MAX_IDENTITY_BYTES, Identity
from zk.ensemble import packets
from zk.ensemble.packets import (
    SIGNATURE,
    Notification,
    Packet,
    PacketReader,
    PacketType,
    PeerState,
    ProtocolError,
    SnapshotReader,
)
from zk.ensemble.voter_set import VoterKey, VoterSet, parse_voter_set


def int32(value: int) -> bytes:
    return struct.pack(">i", value)


def int64(value: int) -> bytes:
    return struct.pack(">q", value)


def buffer(data: bytes | None) -> bytes:
    return int32(-1) if data is None else int32(len(data)) + data


def accepts(parse: Callable[..., object], *arguments: object) -> bool:
    try:
        parse(*arguments)
    except ProtocolError:
        return False
    return True


def random_snapshot(rng: Random) -> bytes:
    def some(build: Callable[[], bytes]) -> bytes:
        count = rng.randint(0, 2)
        return int32(count) + b"".join(build() for _ in range(count))

    def field() -> bytes:
        return buffer(rng.choice((None, b"", b"/", b"value")))

    sessions = some(lambda: rng.randbytes(12))
    acls = some(lambda: rng.randbytes(8) + some(lambda: rng.randbytes(4) + field() + field()))
    paths = rng.sample((b"", b"a", b"/a", b"/zookeeper"), rng.randint(0, 3))
    return (
        sessions
        + acls
        + b"".join(buffer(each) + field() + rng.randbytes(68) for each in paths)
        + buffer(b"/")
    )


def test_constants_are_those_of_apache_zookeeper() -> None:
    names = "REQUEST PROPOSAL ACK COMMIT PING REVALIDATE SYNC - - NEW_LEADER FOLLOWER_INFO UP_TO_DATE DIFF TRUNC SNAP"
    numbered = enumerate([*names.split(), "OBSERVER_INFO", "LEADER_INFO", "ACK_EPOCH"], 1)
    assert all(getattr(PacketType, name) == number for number, name in numbered if name != "-")
    assert (PeerState.LOOKING, PeerState.FOLLOWING, PeerState.LEADING, PeerState.OBSERVING) == (0, 1, 2, 3)
    assert (packets.ALREADY_ACCEPTED, buffer(b"BenWasHere")) == (-1, SIGNATURE)


@pytest.mark.parametrize("seed", range(5))
def test_reader_returns_each_item_with_its_last_byte(seed: int) -> None:
    rng = seeded_random(seed)
    items: list[tuple[Packet | bytes, bytes]] = []
    for _ in range(12):
        auth_info = tuple(Identity("ip", rng.choice(("", "ü"))) for _ in range(rng.randint(0, 2)))
        kind, data = rng.choice((PacketType.PING, PacketType.SNAP)), rng.choice((None, b"", b"x", b"data"))
        packet = Packet(kind, rng.getrandbits(63), data, auth_info)
        identities = b"".join(buffer(each.scheme.encode()) + buffer(each.id.encode()) for each in auth_info)
        items.append(
            (
                packet,
                int32(kind) + int64(packet.zxid) + buffer(data) + int32(len(auth_info) or -1) + identities,
            )
        )
        assert packets.pack(packet) == items[-1][1]
        if kind == PacketType.SNAP:
            snapshot = random_snapshot(rng)
            items.append((snapshot, snapshot + SIGNATURE))
            assert not accepts(SnapshotReader().feed, snapshot + SIGNATURE[:-1] + b"?")
    reader = PacketReader()
    for item, data in items:
        assert [list(reader.feed(bytes([byte]))) for byte in data] == [[]] * (len(data) - 1) + [[item]]
    assert list(PacketReader().feed(b"".join(data for _, data in items))) == [item for item, _ in items]


HEADER = int32(PacketType.PING) + int64(0)
SNAP = packets.pack(Packet(PacketType.SNAP, 0))
LENGTH_FIELDS = {
    "data": (HEADER, packets.MAX_DATA_BYTES),
    "identities": (HEADER + int32(-1), packets.MAX_IDENTITIES),
    "scheme": (HEADER + int32(-1) + int32(1), MAX_IDENTITY_BYTES),
    "sessions": (SNAP, (1 << 32) // 12),
    "ACL entries": (SNAP + int32(0) + int32(1) + int64(1), packets.MAX_DATA_BYTES),
    "path": (SNAP + int32(0) + int32(0), packets.MAX_DATA_BYTES),
    "znode data": (SNAP + int32(0) + int32(0) + buffer(b"/a"), packets.MAX_DATA_BYTES),
}


@pytest.mark.parametrize("field", LENGTH_FIELDS)
def test_length_must_be_null_or_within_its_limit(field: str) -> None:
    prefix, limit = LENGTH_FIELDS[field]
    outcomes = [
        accepts(list, PacketReader().feed(prefix + int32(each))) for each in (-2, -1, limit, limit + 1)
    ]
    assert outcomes == [False, True, True, False]


def test_snapshot_must_be_within_its_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    data = int32(0) + int32(0) + buffer(b"/") + SIGNATURE
    for excess in (0, 1):
        monkeypatch.setattr(packets, "MAX_SNAPSHOT_BYTES", len(data) - excess)
        assert accepts(SnapshotReader().feed, data) == (not excess)


@pytest.mark.parametrize("is_provisional", [False, True])
def test_notification_layout(is_provisional: bool) -> None:
    notification = Notification(2, 3, 5 << 32 | 1, 7, 6, is_provisional)
    raw = int32(2) + int64(3) + int64(5 << 32 | 1) + int64(7) + int64(6) + int32(1) + int32(is_provisional)
    assert packets.pack_notification(notification) == buffer(raw)
    assert packets.parse_notification(raw) == notification
    for size in range(len(raw)):  # Older servers send no format version, and still older ones no epoch.
        assert accepts(packets.parse_notification, raw[:size]) == (size >= 28)
        if size >= 28:
            assert packets.parse_notification(raw[:size]) == (
                2,
                3,
                5 << 32 | 1,
                7,
                6 if size >= 36 else 5,
                False,
            )
    rounds = [
        packets.pack_notification(notification._replace(round=each))[4:] for each in (-1, 0, 2**62 - 1, 2**62)
    ]
    assert [accepts(packets.parse_notification, each) for each in rounds] == [False, True, True, False]
    assert packets.parse_identity_frame(raw) is None


@pytest.mark.parametrize("identity", [None, "node 1"])
def test_greeting_layout(identity: str | None) -> None:
    body = b"a:1" if identity is None else b"a:1\nnode 1"
    greeting = packets.pack_greeting(4, "a:1", identity)
    assert greeting == int64(-65536) + int64(4) + buffer(body)
    assert packets.parse_greeting_header(greeting[: packets.GREETING_HEADER_BYTES]) == (4, len(body))
    assert packets.parse_greeting_body(body) == ("a:1", identity)
    limit = packets.MAX_GREETING_BYTES
    for version, length in product(range(-65537, -65533), (-1, 0, 1, limit, limit + 1)):
        is_valid = version in (-65536, -65535) and length in (1, limit)
        assert accepts(packets.parse_greeting_header, int64(version) + int64(4) + int32(length)) == is_valid
    assert packets.parse_identity_frame(packets.pack_identity_frame("node 1")[4:]) == "node 1"


@pytest.mark.parametrize("is_provisional", [False, True])
def test_follower_info_layout(is_provisional: bool) -> None:
    data = int64(4) + int32(0x10000) + int64(-is_provisional)
    packet = packets.follower_info(4, 9, is_provisional) if is_provisional else packets.follower_info(4, 9)
    assert packet == Packet(11, 9 << 32, data, ())
    assert packets.parse_follower_info(packet) == (4, is_provisional)
    assert packets.parse_follower_info(packet._replace(data=data[:12])) == (4, False)
    for invalid in (None, data[:11], int64(4) + int32(0xFFFF)):
        assert not accepts(packets.parse_follower_info, packet._replace(data=invalid))
    zxids = (-1, 0, (2**31 - 2 << 32) - 1, 2**31 - 2 << 32)
    outcomes = [accepts(packets.parse_follower_info, packet._replace(zxid=each)) for each in zxids]
    assert outcomes == [False, True, True, False]


def test_payload_layouts_and_sizes() -> None:
    sessions, validity = int64(1) + int32(2) + int64(3) + int32(4), int64(1) + b"\1"
    request, auth_info = packets.Request(1, 2, 3, b"body"), (Identity("ip", "::1"),)
    forwarded = Packet(PacketType.REQUEST, -1, int64(1) + int32(2) + int32(3) + b"body", auth_info)
    assert (packets.pack_sessions([(1, 2), (3, 4)]), packets.parse_sessions(sessions)) == (
        sessions,
        [(1, 2), (3, 4)],
    )
    assert (packets.pack_validity(1, True), packets.parse_validity(validity)) == (validity, (1, True))
    assert (packets.pack_request(request, auth_info), packets.parse_request(forwarded)) == (
        forwarded,
        request,
    )
    assert packets.parse_sessions(None) == []
    for size in (None, *range(26)):
        data = None if size is None else bytes(size)
        assert accepts(packets.parse_sessions, data) == (size in (None, 0, 12, 24))
        assert accepts(packets.parse_validity, data) == (size == 9)
        assert accepts(packets.parse_request, forwarded._replace(data=data)) == ((size or 0) >= 16)


def test_attributes_are_found_by_name() -> None:
    packet = (
        Packet(PacketType.PING, 0)
        .with_attribute(packets.IDENTITY, "node")
        .with_attribute(packets.DIGEST, None)
    )
    assert (packet.attribute(packets.IDENTITY), packets.parse_digest(packet)) == ("node", None)
    assert packets.parse_digest(packet.with_attribute(packets.DIGEST, "1f")) == 31
    assert not accepts(packets.parse_digest, packet.with_attribute(packets.DIGEST, "1g"))


def test_malformed_voter_set_is_ignored() -> None:
    voter = {"node_id": 1, "directory_id": "d", "address": None}
    assert parse_voter_set(json.dumps({"voters": [voter]}).encode()) == VoterSet((VoterKey(1, "d"),))
    broken = [{key: value for key, value in voter.items() if key != missing} for missing in voter]
    broken += [voter | {"node_id": each} for each in (None, "one", float("inf"))]
    documents = [{}, [], {"voters": 1}, *({"voters": [each]} for each in broken)]
    for data in (None, b"{", b"\xff", b"[" * 100_000, *(json.dumps(each).encode() for each in documents)):
        assert parse_voter_set(data) is None
