"""The suite's connections detect invalid responses from a scripted peer."""

from __future__ import annotations

import socket
import struct
import threading
from collections.abc import Callable, Iterator
from functools import partial
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pykbroker_conformance.frame import Closed, InvalidResponse, NoResponse, eventually
from pykbroker_conformance.frame.connection import Connection
from pykbroker_conformance.frame.exchanges import Trace
from pykbroker_conformance.frame.quotas import until_throttled
from wire.messages.heartbeat import HeartbeatRequest, HeartbeatResponse

REQUEST = HeartbeatRequest(group_id="g", generation_id=1, member_id="m")
VALID = {
    3: struct.pack(">iih", 1, 0, 25),  # correlation id, throttle time, UNKNOWN_MEMBER_ID
    4: struct.pack(">ibihb", 1, 0, 0, 25, 0),  # with the tagged fields of header and body
}


class Peer:
    """A server that accepts one connection and sends prepared responses."""

    def __init__(self) -> None:
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address: tuple[str, int] = self._listener.getsockname()
        self.trace = Trace()
        self._done = threading.Event()
        self._threads: list[threading.Thread] = []

    def respond_with(self, *frames: bytes, close: bool = False) -> Connection:
        """Return a connection whose first request gets these frames in response."""

        def serve() -> None:
            sock, _ = self._listener.accept()
            with sock:
                sock.recv(65536)
                for data in frames:
                    sock.sendall(struct.pack(">i", len(data)) + data)
                if not close:
                    self._done.wait(10)

        thread = threading.Thread(target=serve)
        thread.start()
        self._threads.append(thread)
        return Connection(self.address, self.trace, lambda message: message.versions.last, timeout_s=5)

    def close(self) -> None:
        self._done.set()
        self._listener.close()
        for thread in self._threads:
            thread.join(10)


@pytest.fixture
def peer() -> Iterator[Peer]:
    made = Peer()
    yield made
    made.close()


@pytest.mark.parametrize("version", VALID)
def test_valid_response_is_traced(peer: Peer, version: int) -> None:
    with peer.respond_with(VALID[version]) as connection:
        assert connection.request(REQUEST, version) == HeartbeatResponse(error_code=25)
    shown = peer.trace.shown()[-1]
    assert "HeartbeatRequest v" in shown["request"]
    assert "error_code: 25 UNKNOWN_MEMBER_ID" in shown["response"]
    assert "00 19" in shown["received_hex"]
    assert not shown["note"]


INVALID: dict[str, tuple[int, Callable[[bytes], bytes]]] = {
    "another correlation id": (3, lambda right: struct.pack(">i", 2) + right[4:]),
    "a byte too many": (3, lambda right: right + b"\0"),
    "a byte too few": (3, lambda right: right[:-1]),
    "the newer header": (3, lambda right: right[:4] + b"\0" + right[4:]),
    "the older header": (4, lambda right: right[:4] + right[5:]),
    "the schema of the version before": (4, lambda right: VALID[3]),
}


@pytest.mark.parametrize("what", INVALID)
def test_invalid_response_is_rejected(peer: Peer, what: str) -> None:
    version, corrupt = INVALID[what]
    with peer.respond_with(corrupt(VALID[version])) as connection, pytest.raises(InvalidResponse):
        connection.request(REQUEST, version)
    assert "invalid response to" in peer.trace.shown()[-1]["note"]


def test_missing_response_times_out(peer: Peer) -> None:
    with peer.respond_with() as connection, pytest.raises(NoResponse):
        connection.request(REQUEST, 3, timeout_s=0.05)
    assert peer.trace.shown()[-1]["note"] == "timed out waiting for a response"


def test_close_instead_of_response(peer: Peer) -> None:
    with peer.respond_with(close=True) as connection, pytest.raises(Closed):
        connection.request(REQUEST, 3)


def test_wait_closed_is_false_after_a_response(peer: Peer) -> None:
    with peer.respond_with(VALID[3], close=True) as connection:
        connection.send(REQUEST, 3, expects_response=False)
        assert not connection.wait_closed()


def test_silence(peer: Peer) -> None:
    with peer.respond_with(VALID[3]) as connection:
        assert connection.silent(0.02)
        connection.send(REQUEST, 3)
        assert connection.receive().error_code == 25
        assert connection.silent(0.02)


def test_delay_without_a_throttle_time_is_reported(peer: Peer, monkeypatch: pytest.MonkeyPatch) -> None:
    with peer.respond_with() as connection:
        monkeypatch.setattr(connection, "request", partial(connection.request, timeout_s=0.05))
        with pytest.raises(NoResponse, match="without reporting a throttle time"):
            until_throttled(SimpleNamespace(connection=lambda about: connection), REQUEST, "client")


def test_close_while_waiting_for_a_throttle_time_is_reported(peer: Peer) -> None:
    with peer.respond_with(close=True) as connection, pytest.raises(Closed):
        until_throttled(SimpleNamespace(connection=lambda about: connection), REQUEST, "client")


def test_polling_does_not_hide_a_malformed_response() -> None:
    with pytest.raises(InvalidResponse):
        eventually(Mock(side_effect=[AssertionError(), InvalidResponse(), True]))
