"""The `--read FILE` option, which takes a packet capture or a recording."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable
from io import BufferedReader

from pykbroker.base.text.words import pluralize
from pykbroker.errors import ExitCode
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.traffic.capture import InvalidCaptureError, read_packets
from pykbroker.tools.traffic.capture_decoder import CaptureDecoder
from pykbroker.tools.traffic.conversation import Conversation, ExchangeListener, Peers, Timestamp
from pykbroker.tools.traffic.frames import MemoryBudget
from pykbroker.tools.traffic.recording import (
    CLOSED,
    OPENED,
    REQUEST,
    RESPONSE,
    Event,
    InvalidRecordingError,
    read_events,
)
from wire.framing import frame

Report = Callable[[str], None]


def read_file(
    path: str, listener: ExchangeListener, report: Report, budget: MemoryBudget | None = None
) -> None:
    """Pass the exchanges in a file to a listener. The path "-" is standard input."""
    try:
        with sys.stdin.buffer if path == "-" else open(path, "rb") as file:
            assert isinstance(file, BufferedReader)
            if file.peek(1)[:1] == b"{":
                decode_recording(read_events(file), listener, report, budget or MemoryBudget())
                return
            decoder = CaptureDecoder(listener, report, budget or MemoryBudget())
            decoder.decode(read_packets(file))
    except (InvalidCaptureError, InvalidRecordingError) as error:
        raise CommandError(f"--read {path}: {error}", ExitCode.DATAERR) from None
    except OSError as error:
        if error.filename != path:
            raise
        raise CommandError(f"--read {path}: {error.strerror}", ExitCode.NOINPUT) from None
    if decoder.tls_connections:
        report(
            f"skipped {pluralize(decoder.tls_connections, 'TLS connection')}: encrypted traffic cannot be decoded"
        )


def decode_recording(
    recorded_events: Iterable[Event], listener: ExchangeListener, report: Report, budget: MemoryBudget
) -> None:
    """Pass the exchanges of a recording to a listener."""
    conversations: dict[int, Conversation] = {}
    for event in recorded_events:
        now = Timestamp(event.began_ms + int(event.ms), int(event.ms * 1e6))
        if event.kind == OPENED:
            peers = Peers(event.connection, f"connection {event.connection}", event.broker)
            conversations[event.connection] = Conversation(peers, listener, report, budget)
        elif event.connection not in conversations:
            continue
        elif event.kind == REQUEST:
            conversations[event.connection].feed_requests(frame([event.data]), now)
        elif event.kind == RESPONSE:
            conversations[event.connection].feed_responses(frame([event.data]), now)
        elif event.kind == CLOSED:
            conversations.pop(event.connection).close()
    for conversation in conversations.values():
        conversation.close()
