"""`pykbroker zookeeper` beside Apache ZooKeeper, on the same disk: requests a second, and the server's CPU time for each.

    python bench/znodes.py [--rounds 3] [--scale 1.0] [--alone] [--server ours]

Raw sockets and ready-made packets, so that the client costs little. Each server is measured in turns and warmed up before;
Apache's has its whole JIT and 1 GB of heap. Needs Java 17 and Maven unless `--alone`.
"""

from __future__ import annotations

import argparse
import os
import select
import socket
import struct
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

from procfs import CpuMeter
from table import Results, Row, render

from pykbroker_conformance.harness import rawwire
from pykbroker_conformance.harness.process import BrokerProcess, PykbrokerProcess
from pykbroker_conformance.reference.kafka import ZooKeeperServer
from zk import proto, schemas
from zk.data import OPEN_ACL_UNSAFE

PATH = "/bench"
DATA = b"x" * 100
SESSIONS, IN_FLIGHT = 50, 64
PATIENCE_S = 30
REPLY = struct.Struct(">iiqi")  # length, xid, zxid, error

SET = proto.request_packet(
    1, proto.Op.SET_DATA, proto.build(schemas.SetDataRequest, path=PATH, data=DATA, version=-1)
)
GET = proto.request_packet(1, proto.Op.GET_DATA, proto.build(schemas.ReadRequest, path=PATH, watch=False))
CREATE = proto.request_packet(
    1,
    proto.Op.CREATE,
    proto.build(schemas.CreateRequest, path=PATH + "/s-", data=DATA, acl=OPEN_ACL_UNSAFE, flags=3),
)

MEASURES = {  # name -> packet, sessions, requests in flight on each, how many requests
    "write, one at a time": (SET, 1, 1, 3_000),
    f"write, {IN_FLIGHT} in flight": (SET, 1, IN_FLIGHT, 30_000),
    f"write, {SESSIONS} sessions": (SET, SESSIONS, 1, 20_000),
    f"create ephemeral, {SESSIONS} sessions": (CREATE, SESSIONS, 1, 10_000),
    "read, one at a time": (GET, 1, 1, 10_000),
    f"read, {IN_FLIGHT} in flight": (GET, 1, IN_FLIGHT, 60_000),
    f"read, {SESSIONS} sessions": (GET, SESSIONS, 1, 40_000),
}
ROWS = [
    row
    for name in MEASURES
    for row in (
        Row(name, "rate", f"{name}: requests/s", True),
        Row(name, "cpu_us", f"{name}: server CPU us", False, 1),
    )
]


class OurServer(PykbrokerProcess):
    """`pykbroker zookeeper`, as clients of it are counted in tests: any number from one address."""

    name = "pykbroker-zookeeper"

    def command(self) -> list[str]:
        listen = ["--listen", self.bootstrap or "127.0.0.1:0", "--data-dir", str(self.data_dir)]
        return [self.python, "-m", "pykbroker", "zookeeper", *listen, "--max-connections-per-ip", "0"]

    def _answers(self) -> bool:
        return bool(self.bootstrap)


def session(address: str) -> socket.socket:
    """A connection with a session of its own."""
    return with_session(rawwire.connect(address, PATIENCE_S))


def with_session(sock: socket.socket) -> socket.socket:
    sock.sendall(proto.packet(proto.build(schemas.ConnectRequest, timeout_ms=20_000, password=bytes(16))))
    response, _ = schemas.ConnectResponse.parse(0, rawwire.read_frame(sock))
    assert response.session_id, "no session"
    return sock


def ask(sock: socket.socket, packet: bytes) -> int:
    """The error code of the answer."""
    sock.sendall(packet)
    return int(struct.unpack_from(">i", rawwire.read_frame(sock), 12)[0])


@contextmanager
def sessions(address: str, count: int) -> Iterator[list[socket.socket]]:
    """Closed in the end, so that their ephemeral znodes go."""
    socks = [session(address) for _ in range(count)]
    try:
        yield socks
    finally:
        for sock in socks:
            sock.setblocking(True)
            ask(sock, proto.request_packet(2, proto.Op.CLOSE_SESSION, b""))
            sock.close()


def make_znode(address: str) -> None:
    """The one that is written and read."""
    created = proto.build(schemas.CreateRequest, path=PATH, data=DATA, acl=OPEN_ACL_UNSAFE, flags=0)
    with sessions(address, 1) as (sock,):
        assert ask(sock, proto.request_packet(1, proto.Op.CREATE, created)) == 0


def drive(socks: list[socket.socket], packet: bytes, in_flight: int, count: int) -> None:
    """`count` requests in all, up to `in_flight` unanswered on each connection."""
    epoll = select.epoll()
    owed = {}
    for sock in socks:
        sock.setblocking(False)
        epoll.register(sock, select.EPOLLIN)
        sock.send(packet * in_flight)
        owed[sock.fileno()] = (sock, in_flight, b"")
    answered, sent = 0, in_flight * len(socks)
    while answered < sent:
        ready = epoll.poll(PATIENCE_S)
        assert ready, f"no answer in {PATIENCE_S} s"
        for fd, _ in ready:
            sock, waiting, rest = owed[fd]
            taken, rest = whole_answers(rest + sock.recv(1 << 18))
            answered += taken
            waiting -= taken
            more = min(in_flight - waiting, max(count - sent, 0)) if waiting <= in_flight // 2 else 0
            if more:
                sock.send(packet * more)
                sent += more
            owed[fd] = (sock, waiting + more, rest)
    epoll.close()


def whole_answers(data: bytes) -> tuple[int, bytes]:
    """How many whole answers there are, and what is behind them."""
    at = taken = 0
    while len(data) - at >= REPLY.size:
        length, xid, _, error = REPLY.unpack_from(data, at)
        if len(data) - at - 4 < length:
            break
        assert (xid, error) == (1, 0), f"answer {xid} with error {error}"
        at += 4 + length
        taken += 1
    return taken, data[at:]


def measure(server: BrokerProcess, name: str, scale: float) -> dict[str, float | None]:
    packet, clients, in_flight, count = MEASURES[name]
    count = max(int(count * scale), clients * in_flight)
    with sessions(server.bootstrap, clients) as socks:
        drive(socks, packet, in_flight, count // 10)
        meter, begin = CpuMeter(server.pid), time.perf_counter()
        drive(socks, packet, in_flight, count)
        return {"rate": count / (time.perf_counter() - begin), "cpu_us": meter.us_per(count)}


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1.0, help="of the number of requests")
    parser.add_argument("--alone", action="store_true", help="without Apache ZooKeeper")
    parser.add_argument("--only", default="", help="measures whose name holds this")
    arguments = parser.parse_args()
    servers: list[BrokerProcess] = [OurServer()]
    if not arguments.alone:
        quick = {"tickTime": "2000"}
        servers.append(ZooKeeperServer(version="3.9.3", settings=quick, tuned_for_speed=True))
    names = [name for name in MEASURES if arguments.only in name]
    results = Results([server.name for server in servers])
    try:
        for server in servers:
            server.start()
            make_znode(server.bootstrap)
        for turn in range(arguments.rounds + 1):  # the first warms up
            for name in names:
                for server in servers:
                    figures = measure(server, name, arguments.scale if turn else arguments.scale * 0.5)
                    if turn:
                        results.add(name, server.name, figures)
    finally:
        for server in servers:
            server.close()
    print(f"Load of the machine: {os.getloadavg()[0]:.1f}\n")
    print(render(results, ROWS))
    return 0


if __name__ == "__main__":
    sys.exit(main())
