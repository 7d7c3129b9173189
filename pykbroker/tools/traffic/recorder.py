"""The writer of recordings. It never drops an event silently: when its queue is full, clients wait."""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable
from typing import BinaryIO

from pykbroker.tools.traffic.conversation import Exchange, ExchangeListener, Peers, Timestamp
from pykbroker.tools.traffic.recording import (
    CLOSED,
    LEFT_OUT,
    OPENED,
    REQUEST,
    RESPONSE,
    Event,
    encode_event,
    encode_header,
    is_oversized_request,
    message_to_record,
    omission_reason,
)

MAX_QUEUED_EVENTS = 10_000


class Recorder(ExchangeListener):
    """Writes exchanges to a file in its own thread.

    Args:
        file: The recorder closes it.
        max_bytes: Recording stops before the file exceeds this size.
        on_failure: Receives the reason when recording stops.

    Attributes:
        failure: Why recording has stopped, or None.
        oversized_requests: The number of requests that the file lacks because of a memory limit.
    """

    def __init__(self, file: BinaryIO, max_bytes: int, on_failure: Callable[[str], None]) -> None:
        self._file = file
        self._remaining_bytes = max_bytes
        self._on_failure = on_failure
        self._queue: queue.Queue[tuple[str, Exchange | Peers, Timestamp] | None] = queue.Queue(
            MAX_QUEUED_EVENTS
        )
        self._started_at: Timestamp | None = None
        self._open_connections: set[int] = set()
        self.failure: str | None = None
        self.requests = self.connections = self.oversized_requests = 0
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def on_request(self, exchange: Exchange) -> None:
        self._queue.put((REQUEST, exchange, exchange.sent_at))

    def on_response(self, exchange: Exchange) -> None:
        self._queue.put((RESPONSE, exchange, exchange.responded_at or exchange.sent_at))

    def on_close(self, peers: Peers, now: Timestamp) -> None:
        self._queue.put((CLOSED, peers, now))

    def close(self) -> None:
        """Write the queued events and close the file. A second call does nothing."""
        self._queue.put(None)
        self._thread.join()
        try:
            self._file.close()
        except OSError as error:
            self.failure = self.failure or error.strerror or str(error)

    def _run(self) -> None:
        while (item := self._queue.get()) is not None:
            kind, subject, now = item
            if self.failure is None:
                try:
                    self._write(kind, subject, now)
                    if self._queue.empty():
                        self._file.flush()
                except OSError as error:
                    self._stop(error.strerror or str(error))
            if kind == RESPONSE and isinstance(subject, Exchange):
                subject.free()

    def _write(self, kind: str, subject: Exchange | Peers, now: Timestamp) -> None:
        if self._started_at is None:
            self._started_at = now
            self._write_line(encode_header(now.ms))
        ms = max((now.ns - self._started_at.ns) // 1000, 0) / 1000
        if isinstance(subject, Peers):
            if subject.number in self._open_connections:
                self._open_connections.remove(subject.number)
                self._write_line(encode_event(Event(ms, subject.number, CLOSED)))
            return
        number = subject.peers.number
        if kind == RESPONSE:
            data = message_to_record(subject, 1) if subject.request is not None else None
            if data is not None:
                self._write_line(encode_event(Event(ms, number, RESPONSE, data)))
            return
        if number not in self._open_connections:
            self._open_connections.add(number)
            self.connections += 1
            self._write_line(encode_event(Event(ms, number, OPENED, broker=subject.peers.broker)))
        data = message_to_record(subject, 0)
        self.requests += data is not None
        self.oversized_requests += is_oversized_request(subject)
        if data is None:
            event = Event(ms, number, LEFT_OUT, reason=omission_reason(subject))
        else:
            event = Event(ms, number, REQUEST, data)
        self._write_line(encode_event(event))

    def _write_line(self, line: bytes) -> None:
        if len(line) > self._remaining_bytes:
            self._stop("the recording has reached --max-size")
        if self.failure is None:
            self._remaining_bytes -= len(line)
            self._file.write(line)

    def _stop(self, reason: str) -> None:
        self.failure = reason
        self._on_failure(f"{reason}; recording has stopped, but clients are not affected")
