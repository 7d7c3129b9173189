"""Producers that saturate one broker with small acks=1 requests, from a process of their own."""

from __future__ import annotations

import multiprocessing
import selectors
import struct
import time
from collections.abc import Iterator
from contextlib import contextmanager
from ctypes import c_double
from dataclasses import dataclass
from multiprocessing.synchronize import Event

from clients import TIMEOUT_S

from pykbroker_conformance.harness import rawwire

PIPELINED_SHARE = 0.2
PIPELINE_DEPTH = 5


@dataclass
class Connection:
    in_flight: int
    response_bytes: int
    pending_bytes: int = 0


@contextmanager
def busy_producers(address: str, topic: str, partitions: int, count: int) -> Iterator[c_double]:
    """Run `count` producers. Yield a counter of the mean round trips of those that have one request in flight."""
    context = multiprocessing.get_context("spawn")
    round_trips = context.RawValue(c_double)
    connected = context.Event()
    request = produce_request(topic, partitions)
    process = context.Process(target=produce_forever, args=(address, request, count, round_trips, connected))
    process.start()
    try:
        assert connected.wait(TIMEOUT_S), "the busy producers did not connect"
        yield round_trips
        assert process.is_alive(), "the busy producers failed"
    finally:
        process.kill()
        process.join()


def produce_request(topic: str, partitions: int) -> bytes:
    """Build a Produce v7 request with one small record for each partition."""
    batch = rawwire.record_batch(b"v", int(time.time() * 1000))
    # No transactional ID, acks=1, the timeout, and one topic.
    body = struct.pack(">hhii", -1, 1, 30_000, 1) + rawwire.string(topic) + struct.pack(">i", partitions)
    for index in range(partitions):
        body += struct.pack(">ii", index, len(batch)) + batch
    return rawwire.request(rawwire.PRODUCE, 7, 0, body)


def produce_forever(
    address: str, request: bytes, count: int, round_trips: c_double, connected: Event
) -> None:
    sequential = count - int(count * PIPELINED_SHARE)
    selector = selectors.DefaultSelector()
    for number in range(count):
        sock = rawwire.connect(address, TIMEOUT_S)
        sock.sendall(request)
        response = rawwire.read_frame(sock)
        assert rawwire.produce_error(response) == 0, "the broker rejected the first request"
        in_flight = 1 if number < sequential else PIPELINE_DEPTH
        selector.register(sock, selectors.EVENT_READ, Connection(in_flight, 4 + len(response)))
    for key in selector.get_map().values():
        key.fileobj.sendall(request * key.data.in_flight)
    connected.set()
    while True:
        for key, _ in selector.select():
            connection = key.data
            data = key.fileobj.recv(1 << 16)
            if not data:
                raise ConnectionError("the broker closed a connection")
            # All responses have the same size, so they can be counted without parsing.
            received_bytes = connection.pending_bytes + len(data)
            responses, connection.pending_bytes = divmod(received_bytes, connection.response_bytes)
            if connection.in_flight == 1:
                round_trips.value += responses / sequential
            key.fileobj.sendall(request * responses)
