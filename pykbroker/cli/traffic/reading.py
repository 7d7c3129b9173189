"""The `--read FILE` option, which takes a packet capture or a recording."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable
from io import BufferedReader

from pykbroker.cli.traffic.capture import NoCapture, packets
from pykbroker.cli.traffic.conversation import Audience, Conversation, Moment, Peers
from pykbroker.cli.traffic.frames import Room
from pykbroker.cli.traffic.recording import ANSWER, CLOSED, OPENED, REQUEST, Event, NoRecording, events
from pykbroker.cli.traffic.watching import TrafficWatcher
from pykbroker.client.failure import Failed
from pykbroker.errors import ExitCode
from pykbroker.text.words import pluralize
from wire.framing import frame

Report = Callable[[str], None]


def read_file(path: str, listener: Audience, report: Report, budget: Room | None = None) -> None:
    """Pass the exchanges in a file to a listener. The path "-" is standard input."""
    try:
        with sys.stdin.buffer if path == "-" else open(path, "rb") as file:
            assert isinstance(file, BufferedReader)
            if file.peek(1)[:1] == b"{":
                decode_recording(events(file), listener, report, budget or Room())
                return
            decoder = TrafficWatcher(listener, report, budget or Room())
            decoder.watch(packets(file))
    except (NoCapture, NoRecording) as error:
        raise Failed(f"--read {path}: {error}", ExitCode.DATAERR) from None
    except OSError as error:
        if error.filename != path:
            raise
        raise Failed(f"--read {path}: {error.strerror}", ExitCode.NOINPUT) from None
    if decoder.encrypted:
        report(
            f"skipped {pluralize(decoder.encrypted, 'TLS connection')}: encrypted traffic cannot be decoded"
        )


def decode_recording(
    recorded_events: Iterable[Event], listener: Audience, report: Report, budget: Room
) -> None:
    """Pass the exchanges of a recording to a listener."""
    conversations: dict[int, Conversation] = {}
    for event in recorded_events:
        now = Moment(event.began_ms + int(event.ms), int(event.ms * 1e6))
        if event.kind == OPENED:
            peers = Peers(event.connection, f"connection {event.connection}", event.broker)
            conversations[event.connection] = Conversation(peers, listener, report, budget)
        elif event.connection not in conversations:
            continue
        elif event.kind == REQUEST:
            conversations[event.connection].asked(frame([event.data]), now)
        elif event.kind == ANSWER:
            conversations[event.connection].answered(frame([event.data]), now)
        elif event.kind == CLOSED:
            conversations.pop(event.connection).end()
    for conversation in conversations.values():
        conversation.end()
