"""Our server and Apache ZooKeeper return the same errors, bodies and events for the same random requests.

Zxids, times and session IDs are not compared, because ZooKeeper also assigns a zxid to a failed request. The tests are
skipped if Java or the jars are missing. SEEDS=1-50 runs more seeds.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any

import pytest

from pykbroker_conformance.harness import rawwire
from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.reference.kafka import ZooKeeperServer
from tests.support.processes.process import ServerProcess
from tests.support.seeds import seeded_random
from zk import proto, schemas
from zk.data import OPEN_ACL_UNSAFE, READ_ACL_UNSAFE, Acl
from zk.proto import Op

FIRST, _, LAST = os.environ.get("SEEDS", "1-2").partition("-")
REQUESTS = 500
NAMES = ("a", "b", "c")
BAD_PATHS = (
    "",
    "a",
    "/a/",
    "//",
    "/a//b",
    "/.",
    "/a/../b",
    "/a\0",
    "/a\u0001",
    "/zookeeper",
    "/zookeeper/quota",
)
ACLS = (
    OPEN_ACL_UNSAFE,
    OPEN_ACL_UNSAFE,
    OPEN_ACL_UNSAFE,
    READ_ACL_UNSAFE,
    (),
    (Acl(31, "auth", ""),),
    (Acl(31, "digest", "u:x"), Acl(1, "world", "anyone")),
    (Acl(31, "ip", "127.0.0.1"),),
    (Acl(31, "nonsense", "x"),),
)

READS = (Op.EXISTS, Op.GET_DATA, Op.GET_CHILDREN, Op.GET_CHILDREN2)
RESPONSES: dict[int, Any] = {
    Op.CREATE: schemas.PathResponse,
    Op.CREATE2: schemas.Create2Response,
    Op.CREATE_CONTAINER: schemas.Create2Response,
    Op.EXISTS: schemas.StatResponse,
    Op.SET_DATA: schemas.StatResponse,
    Op.SET_ACL: schemas.StatResponse,
    Op.GET_DATA: schemas.GetDataResponse,
    Op.GET_ACL: schemas.GetACLResponse,
    Op.GET_CHILDREN: schemas.GetChildrenResponse,
    Op.GET_CHILDREN2: schemas.GetChildren2Response,
    Op.GET_EPHEMERALS: schemas.GetChildrenResponse,
    Op.GET_ALL_CHILDREN_NUMBER: schemas.GetAllChildrenNumberResponse,
    Op.SYNC: schemas.PathResponse,
    Op.ERROR: schemas.ErrorResponse,
}


class RequestGenerator:
    """Random requests. They use few paths, so that they often affect the same znodes."""

    def __init__(self, seed: int, root: str) -> None:
        self._rng, self._root = seeded_random(seed), root

    def path(self, reads: bool = False) -> str:
        """Return a random path. With `reads` it is never "", which ZooKeeper reads as the root and no client sends."""
        rng = self._rng
        if rng.random() < 0.04:
            return rng.choice(BAD_PATHS[reads:])
        return self._root + "".join(f"/{rng.choice(NAMES)}" for _ in range(rng.choice((0, 1, 1, 1, 2, 2, 3))))

    def write(self, in_multi: bool = False) -> tuple[int, bytes]:
        rng, path = self._rng, self.path()
        version = rng.choice((-1, -1, -1, 0, 1, 7))
        data = rng.choice((None, b"", b"x", b"longer"))
        kinds = [Op.CREATE, Op.CREATE, Op.CREATE2, Op.CREATE_CONTAINER, Op.DELETE, Op.SET_DATA]
        op = rng.choice([*kinds, Op.CHECK if in_multi else Op.SET_ACL])
        if op in (Op.CREATE, Op.CREATE2, Op.CREATE_CONTAINER):
            flags = 4 if op == Op.CREATE_CONTAINER else rng.choice((0, 0, 0, 1, 2, 3))
            return op, proto.build(
                schemas.CreateRequest, path=path, data=data, acl=rng.choice(ACLS), flags=flags
            )
        if op == Op.SET_DATA:
            return op, proto.build(schemas.SetDataRequest, path=path, data=data, version=version)
        if op == Op.SET_ACL:
            return op, proto.build(schemas.SetACLRequest, path=path, acl=rng.choice(ACLS), version=version)
        return op, proto.build(schemas.VersionRequest, path=path, version=version)

    def read(self) -> tuple[int, bytes]:
        return self._rng.choice(READS), proto.build(
            schemas.ReadRequest, path=self.path(reads=True), watch=self._rng.random() < 0.5
        )

    def any(self) -> tuple[int, bytes]:
        rng = self._rng
        chance = rng.random()
        if chance < 0.4:
            return self.write()
        if chance < 0.7:
            return self.read()
        if chance < 0.8:
            steps = [self.write(in_multi=True) for _ in range(rng.choice((0, 1, 2, 3)))]
            return Op.MULTI, proto.build_multi([(op, -1, body) for op, body in steps])
        if chance < 0.84:
            reads = [self.read() for _ in range(rng.choice((1, 2, 3)))]
            kept = [(op, -1, body) for op, body in reads if op in (Op.GET_DATA, Op.GET_CHILDREN)]
            return Op.MULTI_READ, proto.build_multi(kept)
        if chance < 0.92:
            op = rng.choice((Op.ADD_WATCH, Op.REMOVE_WATCHES, Op.CHECK_WATCHES))
            kind = rng.choice((0, 1) if op == Op.ADD_WATCH else (1, 2, 3, 4, 5))
            return op, proto.build(schemas.WatchesRequest, path=self.path(), type=kind)
        op = rng.choice((Op.GET_ACL, Op.GET_EPHEMERALS, Op.GET_ALL_CHILDREN_NUMBER, Op.SYNC))
        return op, proto.build(schemas.PathRequest, path=self.path(reads=True))


class Session:
    """A session on either server. `events` collects the watch events that arrive between responses."""

    def __init__(self, bootstrap: str) -> None:
        self.sock: socket.socket = rawwire.connect(bootstrap, 20)
        self.sock.sendall(
            proto.packet(proto.build(schemas.ConnectRequest, timeout_ms=20_000, password=bytes(16)))
        )
        assert schemas.ConnectResponse.parse(0, rawwire.read_frame(self.sock))[0].session_id
        self.events: list[tuple[int, str]] = []

    def __enter__(self) -> Session:
        return self

    def __exit__(self, *exc: object) -> None:
        self.request(Op.CLOSE_SESSION, b"")
        self.sock.close()

    def request(self, op: int, body: bytes, xid: int = 1) -> tuple[int, object]:
        """Send a request, and return the error code and the normalized response."""
        self.sock.sendall(proto.request_packet(xid, op, body))
        while True:
            frame = rawwire.read_frame(self.sock)
            got, _, error = proto.REPLY_HEADER.unpack_from(frame)
            rest = frame[proto.REPLY_HEADER.size :]
            if got == proto.XID_EVENT:
                event, _ = schemas.WatcherEvent.parse(0, rest)
                self.events.append((event.type, event.path))
            else:
                assert got == xid
                return error, None if error else normalize_response(op, rest)

    def take_events(self) -> list[tuple[int, str]]:
        """Return the events so far, sorted, because the order of the events of one change is unspecified."""
        self.request(Op.PING, b"", proto.XID_PING)
        events, self.events = sorted(self.events), []
        return events


def normalize_response(op: int, body: bytes) -> object:
    """Parse a response, without the values that differ between correct servers."""
    if op in (Op.MULTI, Op.MULTI_READ):
        kinds = {**RESPONSES, Op.DELETE: None, Op.CHECK: None}
        return [(each, normalize_value(result)) for each, result in proto.read_multi(body, kinds)]
    message = RESPONSES.get(op)
    return len(body) if message is None else normalize_value(message.parse(0, body)[0])


def normalize_value(value: Any) -> object:
    if hasattr(value, "czxid"):
        kind = "session" if value.ephemeral_owner > 0 else value.ephemeral_owner
        return (value.version, value.cversion, value.aversion, kind, value.data_length, value.num_children)
    if isinstance(value, list):
        return sorted((normalize_value(each) for each in value), key=repr)
    if hasattr(type(value), "__slots__") and not isinstance(value, str | bytes | int):
        return [
            (name, normalize_value(getattr(value, name)))
            for name in type(value).__slots__
            if name != "unknown_tags"
        ]
    return value


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, str]]:
    """Provide the addresses of our server and of Apache's."""
    apache = ZooKeeperServer(tmp_path_factory.mktemp("apache"), "3.9.3")
    ours = ServerProcess(tmp_path_factory.mktemp("ours"), command="zookeeper")
    try:
        apache.start()
        yield ours.start().bootstrap, apache.bootstrap
    except Unavailable as error:
        pytest.skip(str(error))
    finally:
        ours.kill()
        apache.close()


@pytest.mark.slower
@pytest.mark.parametrize("seed", range(int(FIRST), int(LAST or FIRST) + 1))
def test_responses_and_events_match_apache_zookeeper(servers: tuple[str, str], seed: int) -> None:
    root = f"/{seed}"
    requests, rng = RequestGenerator(seed, root), seeded_random(seed)
    with ExitStack() as stack:
        sides = [[stack.enter_context(Session(server)) for _ in range(2)] for server in servers]
        for side in sides:
            request = proto.build(schemas.CreateRequest, path=root, acl=OPEN_ACL_UNSAFE, flags=0)
            assert side[0].request(Op.CREATE, request)[0] == 0
        for number in range(REQUESTS):
            session, (op, body) = rng.randrange(2), requests.any()
            ours, theirs = (
                (side[session].request(op, body), [each.take_events() for each in side]) for side in sides
            )
            assert ours == theirs, f"request {number} of session {session}: operation {op}, {body!r}"
