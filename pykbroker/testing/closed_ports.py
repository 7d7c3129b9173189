"""Keeps the unclosed clients of stopped brokers quiet between pytest's summary and the end of the process.

librdkafka prints an error for each refused connection, but waits ten seconds for a response on one that was established.
So when the tests have ended, the ports of those brokers listen again. Nothing accepts their connections.
"""

from __future__ import annotations

from collections import deque
from contextlib import suppress

from pykbroker.testing.unpatched import socket

MAX_PORTS = 1000

closed: deque[tuple[str, int]] = deque(maxlen=MAX_PORTS)
"""The addresses that may still have clients. The system chose these ports, so no other program expects to get them."""

_listening: list[int] = []  # File descriptors, because a socket object would warn that it was never closed.


def listen_until_exit() -> None:
    """Listen at the closed addresses, in place of those of an earlier pytest session in this process."""
    while _listening:
        socket.close(_listening.pop())
    while closed:
        with suppress(OSError):  # Another program has the port now.
            server = socket.create_server(closed.pop())
            _listening.append(server.detach())
