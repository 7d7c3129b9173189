"""Compare the throughput and CPU time of `pykbroker zookeeper` and Apache ZooKeeper on the same disk.

    python bench/znodes.py [--rounds 3] [--scale 1.0] [--alone] [--only read]

The client sends prebuilt packets over raw sockets. The servers are warmed up and measured alternately. Apache ZooKeeper
runs with the full JIT and a 1 GB heap, and needs Java 17 and Maven.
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
TIMEOUT_S = 30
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

MEASURES = {  # name -> (packet, sessions, in flight per session, total requests)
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
    """`pykbroker zookeeper` without a connection limit."""

    name = "pykbroker-zookeeper"

    def command(self) -> list[str]:
        listen = ["--listen", self.bootstrap or "127.0.0.1:0", "--data-dir", str(self.data_dir)]
        return [self.python, "-m", "pykbroker", "zookeeper", *listen, "--max-connections-per-ip", "0"]

    def _probe(self) -> bool:
        return bool(self.bootstrap)


def session(address: str) -> socket.socket:
    return with_session(rawwire.connect(address, TIMEOUT_S))


def with_session(sock: socket.socket) -> socket.socket:
    sock.sendall(proto.packet(proto.build(schemas.ConnectRequest, timeout_ms=20_000, password=bytes(16))))
    response, _ = schemas.ConnectResponse.parse(0, rawwire.read_frame(sock))
    assert response.session_id, "no session"
    return sock


def call(sock: socket.socket, packet: bytes) -> int:
    """Send a request and return the response's error code."""
    sock.sendall(packet)
    return int(struct.unpack_from(">i", rawwire.read_frame(sock), 12)[0])


@contextmanager
def sessions(address: str, count: int) -> Iterator[list[socket.socket]]:
    """Open sessions, and close them afterwards so that their ephemeral znodes are deleted."""
    socks = [session(address) for _ in range(count)]
    try:
        yield socks
    finally:
        for sock in socks:
            sock.setblocking(True)
            call(sock, proto.request_packet(2, proto.Op.CLOSE_SESSION, b""))
            sock.close()


def make_znode(address: str) -> None:
    created = proto.build(schemas.CreateRequest, path=PATH, data=DATA, acl=OPEN_ACL_UNSAFE, flags=0)
    with sessions(address, 1) as (sock,):
        assert call(sock, proto.request_packet(1, proto.Op.CREATE, created)) == 0


def drive(socks: list[socket.socket], packet: bytes, in_flight: int, count: int) -> None:
    """Send `count` requests in total, with up to `in_flight` outstanding on each connection."""
    epoll = select.epoll()
    states = {}
    for sock in socks:
        sock.setblocking(False)
        epoll.register(sock, select.EPOLLIN)
        sock.send(packet * in_flight)
        states[sock.fileno()] = (sock, in_flight, b"")
    received, sent = 0, in_flight * len(socks)
    while received < sent:
        ready = epoll.poll(TIMEOUT_S)
        assert ready, f"no response within {TIMEOUT_S} s"
        for fd, _ in ready:
            sock, waiting, rest = states[fd]
            taken, rest = take_responses(rest + sock.recv(1 << 18))
            received += taken
            waiting -= taken
            more = min(in_flight - waiting, max(count - sent, 0)) if waiting <= in_flight // 2 else 0
            if more:
                sock.send(packet * more)
                sent += more
            states[fd] = (sock, waiting + more, rest)
    epoll.close()


def take_responses(data: bytes) -> tuple[int, bytes]:
    """Return the number of complete responses and the remaining bytes."""
    at = taken = 0
    while len(data) - at >= REPLY.size:
        length, xid, _, error = REPLY.unpack_from(data, at)
        if len(data) - at - 4 < length:
            break
        assert (xid, error) == (1, 0), f"unexpected response: xid {xid}, error {error}"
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
    parser.add_argument("--scale", type=float, default=1.0, help="scale the request counts by this")
    parser.add_argument("--alone", action="store_true", help="skip Apache ZooKeeper")
    parser.add_argument("--only", default="", help="run the measurements whose names contain this")
    arguments = parser.parse_args()
    servers: list[BrokerProcess] = [OurServer()]
    if not arguments.alone:
        server_settings = {"tickTime": "2000"}
        servers.append(ZooKeeperServer(version="3.9.3", settings=server_settings, tuned_for_speed=True))
    names = [name for name in MEASURES if arguments.only in name]
    results = Results([server.name for server in servers])
    try:
        for server in servers:
            server.start()
            make_znode(server.bootstrap)
        for round_number in range(arguments.rounds + 1):  # Round 0 is a warm-up.
            for name in names:
                for server in servers:
                    figures = measure(
                        server, name, arguments.scale if round_number else arguments.scale * 0.5
                    )
                    if round_number:
                        results.add(name, server.name, figures)
    finally:
        for server in servers:
            server.close()
    print(f"Load average: {os.getloadavg()[0]:.1f}\n")
    print(render(results, ROWS))
    return 0


if __name__ == "__main__":
    sys.exit(main())
