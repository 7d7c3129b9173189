"""The requests and the broker connections of a replay."""

from __future__ import annotations

import socket
from typing import Any

from pykbroker.cli.traffic.conversation import PRODUCE, wants_answer
from pykbroker.cli.traffic.frames import LONGEST
from pykbroker.cli.traffic.messages import body_at
from pykbroker.cli.traffic.passage import End
from pykbroker.cli.traffic.recording import Event
from pykbroker.machine.readiness import POLLIN, POLLOUT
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
        self.wants_answer = self.key != PRODUCE or wants_answer(self.recorded_version, event.data)
        self.is_recorded = True
        self.member_id = ""
        self.recorded: bytes | None = None
        self.answered: bytes | None = None
        self.fault = ""

    @property
    def is_over(self) -> bool:
        return self.answered is not None or self.fault != ""

    def body(self) -> Any:
        """Decode the request as it was recorded."""
        return apis()[self.key][0].parse(self.recorded_version, self.data, self._start)[0]

    def recorded_answer(self) -> Any:
        assert self.recorded is not None
        return self._decode_response(self.recorded, self.recorded_version)

    def answer(self) -> Any:
        assert self.answered is not None
        return self._decode_response(self.answered, self.version)

    def _decode_response(self, data: bytes, version: int) -> Any:
        start, version = body_at(self.key, 1, version, data)
        return apis()[self.key][1].parse(version, data, start)[0]


class Link:
    """A non-blocking connection to a broker."""

    def __init__(self, stream: socket.socket) -> None:
        self.stream = stream
        self._socket = End(stream)
        self._unsent = b""
        self._frames = FrameReader(LONGEST)
        self._in_flight: dict[int, RecordedRequest] = {}
        self.is_over = False

    @property
    def mask(self) -> int:
        return POLLIN | (POLLOUT if self._unsent else 0)

    @property
    def has_more(self) -> bool:
        return self._socket.has_more()

    def send(self, request: RecordedRequest, data: bytes) -> None:
        if request.wants_answer:
            self._in_flight[request.correlation_id] = request
        self._unsent += data
        self.go()

    def go(self) -> None:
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
                        request.answered = response
        except (OSError, WireError) as error:
            self.close(str(error))

    def close(self, reason: str = "the client closed the connection") -> None:
        self.is_over = True
        self.stream.close()
        for request in self._in_flight.values():
            request.fault = reason
        self._in_flight.clear()
