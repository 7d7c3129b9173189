"""The requests and the broker connections of a replay."""

from __future__ import annotations

import socket
from typing import Any

from pykbroker.base.machine.readiness import POLLIN, POLLOUT
from pykbroker.tools.traffic.conversation import expects_response
from pykbroker.tools.traffic.frames import MAX_FRAME_BYTES
from pykbroker.tools.traffic.messages import locate_body
from pykbroker.tools.traffic.recording import Event
from pykbroker.tools.traffic.relay import NonBlockingSocket
from wire.api_keys import PRODUCE
from wire.catalog import apis
from wire.errors import WireError
from wire.framing import FrameReader
from wire.headers import parse_request_header


class RecordedRequest:
    """A request from a recording, with its recorded and its actual response. Decoding raises WireError.

    Attributes:
        version: The version to send, which can differ from the recorded one.
        has_recorded_ids: False if the request already has the target broker's IDs.
        member_id: If set, this replaces the request's member ID.
        recorded_data, response_data: The recorded and the actual response, without the length prefix.
        failure: The reason why no response will arrive.
    """

    def __init__(self, event: Event) -> None:
        self.ms = event.ms
        self.connection = event.connection
        self.data = event.data
        header, self._start = parse_request_header(event.data)
        self.key, self.recorded_version, self.correlation_id, self.client_id = header
        self.version = self.recorded_version
        self.expects_response = self.key != PRODUCE or expects_response(self.recorded_version, event.data)
        self.has_recorded_ids = True
        self.member_id = ""
        self.recorded_data: bytes | None = None
        self.response_data: bytes | None = None
        self.failure = ""

    @property
    def is_done(self) -> bool:
        return self.response_data is not None or self.failure != ""

    def body(self) -> Any:
        """Decode the request as it was recorded."""
        return apis()[self.key][0].parse(self.recorded_version, self.data, self._start)[0]

    def recorded_response(self) -> Any:
        assert self.recorded_data is not None
        return self._decode_response(self.recorded_data, self.recorded_version)

    def response(self) -> Any:
        assert self.response_data is not None
        return self._decode_response(self.response_data, self.version)

    def _decode_response(self, data: bytes, version: int) -> Any:
        start, version = locate_body(self.key, 1, version, data)
        return apis()[self.key][1].parse(version, data, start)[0]


class ReplayConnection:
    """A non-blocking connection to a broker."""

    def __init__(self, stream: socket.socket) -> None:
        self.stream = stream
        self._socket = NonBlockingSocket(stream)
        self._unsent = b""
        self._frames = FrameReader(MAX_FRAME_BYTES)
        self._in_flight: dict[int, RecordedRequest] = {}
        self.is_closed = False

    @property
    def poll_mask(self) -> int:
        return POLLIN | (POLLOUT if self._unsent else 0)

    @property
    def has_buffered_data(self) -> bool:
        return self._socket.has_buffered_data()

    def send(self, request: RecordedRequest, data: bytes) -> None:
        if request.expects_response:
            self._in_flight[request.correlation_id] = request
        self._unsent += data
        self.pump()

    def pump(self) -> None:
        """Send and receive as much as possible without blocking."""
        try:
            while self._unsent and (sent := self._socket.send(memoryview(self._unsent))):
                self._unsent = self._unsent[sent:]
            while (data := self._socket.receive()) is not None:
                if not data:
                    self.close("the broker closed the connection")
                    return
                for response in self._frames.split(data):
                    request = self._in_flight.pop(int.from_bytes(response[:4], "big", signed=True), None)
                    if request is not None:
                        request.response_data = response
        except (OSError, WireError) as error:
            self.close(str(error))

    def close(self, reason: str = "the client closed the connection") -> None:
        self.is_closed = True
        self.stream.close()
        for request in self._in_flight.values():
            request.failure = reason
        self._in_flight.clear()
