"""Measure the broker's request path with small requests over raw sockets, without a client library."""

from __future__ import annotations

import selectors
import socket
import struct
import time
from collections.abc import Callable
from contextlib import closing

from clients import Figures, fresh_topic
from peers import Target
from procfs import CpuMeter

from pykbroker_conformance.harness import rawwire
from wire.errors import ErrorCode

CONNECTIONS, IN_FLIGHT = 50, 64


def pipelined(target: Target, frame: bytes, count: int, window: int = IN_FLIGHT) -> Figures:
    """Send requests on one connection with up to `window` in flight, and check the order of the responses."""
    with closing(rawwire.connect(target.bootstrap, 30)) as sock:
        meter, begin = CpuMeter(*target.pids), time.perf_counter()
        sent = received = 0
        pending = bytearray()
        while received < count:
            if sent < count and sent - received <= window // 2:
                more = min(window - (sent - received), count - sent)
                sock.sendall(b"".join(rawwire.with_correlation_id(frame, sent + i) for i in range(more)))
                sent += more
            data = sock.recv(1 << 18)
            if not data:
                raise ConnectionError("the broker closed the connection")
            pending += data
            received += _take_responses(pending, received)
        return {"rate": count / (time.perf_counter() - begin), "cpu_us": meter.us_per(count)}


def _take_responses(pending: bytearray, expected_id: int) -> int:
    """Remove the complete responses from `pending`, and return their number."""
    at = taken = 0
    while len(pending) - at >= 8:
        size, correlation_id = struct.unpack_from(">ii", pending, at)
        if len(pending) - at - 4 < size:
            break
        assert correlation_id == expected_id + taken, "correlation IDs are out of order"
        taken += 1
        at += 4 + size
    del pending[:at]
    return taken


def many_connections(target: Target, frame: bytes, count: int, connections: int = CONNECTIONS) -> Figures:
    """Send requests on many connections, with one in flight on each."""
    with selectors.DefaultSelector() as selector:
        socks: list[socket.socket] = []
        try:
            for _ in range(connections):
                sock = rawwire.connect(target.bootstrap, 30)
                sock.setblocking(False)
                selector.register(sock, selectors.EVENT_READ, bytearray())
                socks.append(sock)
            meter, begin = CpuMeter(*target.pids), time.perf_counter()
            for sock in socks:
                sock.send(frame)
            received = 0
            while received < count:
                received += _read_and_resend(selector, frame)
            return {"rate": count / (time.perf_counter() - begin), "cpu_us": meter.us_per(count)}
        finally:
            for sock in socks:
                sock.close()


def _read_and_resend(selector: selectors.BaseSelector, frame: bytes) -> int:
    received = 0
    ready = selector.select(30)
    assert ready, "no response within 30 s"
    for key, _ in ready:
        pending: bytearray = key.data
        sock: socket.socket = key.fileobj  # type: ignore[assignment]
        data = sock.recv(1 << 16)
        if not data:
            raise ConnectionError("the broker closed a connection")
        pending += data
        if len(pending) >= 4 and len(pending) - 4 >= struct.unpack_from(">i", pending)[0]:
            pending.clear()
            received += 1
            sock.send(frame)
    return received


def connects(target: Target, count: int) -> Figures:
    """Repeatedly connect, send ApiVersions and close."""
    meter, begin = CpuMeter(*target.pids), time.perf_counter()
    for _ in range(count):
        rawwire.api_versions(target.bootstrap, 30)
    return {"rate": count / (time.perf_counter() - begin), "cpu_us": meter.us_per(count)}


def _check_produce(target: Target, frame: bytes) -> None:
    """Check that the broker accepts the measured request. Kafka lists a new partition before its leader is ready."""
    deadline = time.monotonic() + 30
    with closing(rawwire.connect(target.bootstrap, 30)) as sock:
        while True:
            sock.sendall(frame)
            error = rawwire.produce_error(rawwire.read_frame(sock))
            if error != ErrorCode.NOT_LEADER_OR_FOLLOWER or time.monotonic() > deadline:
                break
            time.sleep(0.05)
    assert error == 0, f"Produce failed with error {error}"


def produce_one(target: Target, count: int, run: Callable[[Target, bytes, int], Figures]) -> Figures:
    batch = rawwire.record_batch(b"x" * 100, int(time.time() * 1000))
    with fresh_topic(target) as topic:
        frame = rawwire.produce_request(0, topic, batch)
        _check_produce(target, frame)
        run(target, frame, count // 10)
        return run(target, frame, count)


def metadata(target: Target, count: int, run: Callable[[Target, bytes, int], Figures]) -> Figures:
    with fresh_topic(target) as topic:
        frame = rawwire.metadata_request(0, topic)
        run(target, frame, count // 10)
        return run(target, frame, count)
