"""A TLS `Transport` on top of another transport, and its handshake. Kafka counterpart: SslTransportLayer.

OpenSSL works on two memory buffers and never sees a socket, so TLS runs over any `Transport` and is transparent to its user.

This layer preserves two rules on which the edge-triggered poller depends (server/net/connection.py):

1. A short read means that no data is left. So `receive` continues until the underlying transport is empty, and never
   holds back decrypted data.
2. After a send that did not fit, the caller is notified when there is room. So `send` returns 0 until everything that
   it has encrypted is sent, and counts those bytes only then. Until then, the caller must offer the same bytes again.

A handshake takes a millisecond of CPU time or more, so each of its steps runs in a worker thread.
"""

from __future__ import annotations

import ssl
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from pykbroker.base.machine.poller import Poller
from pykbroker.base.machine.readiness_waiter import ReadinessWaiter
from pykbroker.base.machine.transport import Buffer, FileRegion, Transport
from pykbroker.base.tls.same_subject import SameSubjectContext

RECEIVE_BYTES = 64 * 1024  # Per read from the underlying transport.
MAX_ENCRYPT_BYTES = 128 * 1024  # Encrypted at once; about what the kernel accepts.
Compute = Callable[[Callable[[], Any]], Awaitable[Any]]
"""Runs a handshake step in a worker thread, and returns its result."""

CLIENT_HELLO_PREFIX = b"\x16\x03"  # The first bytes of a TLS ClientHello.


class TlsTransport:
    """An encrypted byte stream. `tls` has the negotiated parameters."""

    __slots__ = (
        "_encrypted_count",
        "_incoming",
        "_outgoing",
        "_underlying",
        "_unsent",
        "local_host",
        "local_port",
        "peer_host",
        "peer_port",
        "tls",
    )

    def __init__(
        self, below: Transport, tls: ssl.SSLObject, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO
    ) -> None:
        self.tls = tls
        self.peer_host, self.peer_port = below.peer_host, below.peer_port
        self.local_host, self.local_port = below.local_host, below.local_port
        self._underlying = below
        self._incoming, self._outgoing = incoming, outgoing
        self._unsent = memoryview(b"")  # Encrypted bytes that were taken from `_outgoing`.
        self._encrypted_count = 0  # The caller's bytes that are encrypted but not yet reported as sent.

    def receive(self, limit: int) -> bytes | None:
        pieces: list[bytes] = []
        missing = limit
        is_drained = False
        while missing:
            try:
                piece = self.tls.read(missing)
            except ssl.SSLWantReadError:
                if is_drained and pieces:
                    break
                count = self.feed()
                if count is None:
                    if not pieces:
                        return None
                    break
                is_drained = count < RECEIVE_BYTES
                continue
            except (ssl.SSLEOFError, ssl.SSLZeroReturnError):  # Many peers omit close_notify.
                piece = b""
            if not piece:
                break
            pieces.append(piece)
            missing -= len(piece)
        return pieces[0] if len(pieces) == 1 else b"".join(pieces)

    def receive_into(self, target: memoryview) -> int | None:
        data = self.receive(len(target))
        if data is None:
            return None
        target[: len(data)] = data
        return len(data)

    def feed(self) -> int | None:
        """Pass received data to OpenSSL. Return its length, 0 at the end of the stream, or None if none is available yet."""
        if self._outgoing.pending or self._unsent:  # TLS itself has something to send.
            self.flush()
        data = self._underlying.receive(RECEIVE_BYTES)
        if data:
            self._incoming.write(data)
        elif data is not None:
            self._incoming.write_eof()
        return None if data is None else len(data)

    def send(self, buffers: Sequence[Buffer], size: int) -> int:
        if not self._encrypted_count:
            if not self.flush():
                return 0
            data: Buffer = buffers[0] if len(buffers) == 1 else b"".join(buffers)
            if size > MAX_ENCRYPT_BYTES:
                data = memoryview(data)[:MAX_ENCRYPT_BYTES]
            self._encrypted_count = self.tls.write(data)
        if not self.flush():
            return 0
        count, self._encrypted_count = self._encrypted_count, 0
        return count

    def send_stored(self, stored: FileRegion, count: int) -> int:
        if self._encrypted_count:
            return self.send((), 0)
        count = min(count, MAX_ENCRYPT_BYTES)
        return self.send([stored.read(count)], count)

    def flush(self) -> bool:
        """Send the encrypted data. Return False if not all of it fits now."""
        while True:
            if not self._unsent:
                if not self._outgoing.pending:
                    return True
                self._unsent = memoryview(self._outgoing.read())
            sent = self._underlying.send([self._unsent], len(self._unsent))
            if not sent:
                return False
            self._unsent = self._unsent[sent:]

    def fileno(self) -> int:
        return self._underlying.fileno()

    def close(self) -> None:
        with suppress(OSError):  # Sends close_notify. Without it, the peer must assume a truncation attack.
            self.tls.unwrap()
        with suppress(OSError):
            self.flush()
        self._underlying.close()


async def handshake(
    below: Transport,
    context: ssl.SSLContext,
    poller: Poller,
    compute: Compute,
    server_name: str | None = None,
    first: bytes = b"",
    wait: Callable[[bool], None] = lambda is_waiting: None,
    on_flight: Callable[[], None] = lambda: None,
) -> TlsTransport:
    """Perform the TLS handshake and return the encrypted transport.

    The caller sets the deadline, and closes `below` after an OSError (which includes ssl.SSLError).

    Args:
        server_name: The host that this side connected to, or None on the server side.
        first: Bytes that were already received.
        wait: Called with True when the handshake starts to wait for the peer, and with False when the peer has acted.
        on_flight: Called when this side has its next messages ready, which happens at most a few times.
    """
    if isinstance(context, SameSubjectContext):
        context = await compute(context.for_connection)
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = context.wrap_bio(incoming, outgoing, server_side=server_name is None, server_hostname=server_name)
    incoming.write(first)
    transport = TlsTransport(below, tls, incoming, outgoing)
    readiness = ReadinessWaiter(poller, below.fileno())

    async def wait_until(condition: Callable[[], bool]) -> None:
        if not condition():
            wait(True)
            while not condition():
                await readiness.wait()
            wait(False)

    try:
        while True:
            try:
                is_complete = await compute(partial(handshake_step, tls))
            except ssl.SSLError:
                with suppress(OSError):
                    transport.flush()  # Sends the TLS alert.
                raise
            if outgoing.pending:
                on_flight()
            await wait_until(transport.flush)
            if is_complete:
                return transport
            await wait_until(lambda: transport.feed() is not None)
    finally:
        readiness.close()


def handshake_step(tls: ssl.SSLObject) -> bool:
    """Advance the handshake with the data received so far, and return whether it is complete."""
    try:
        tls.do_handshake()
    except ssl.SSLWantReadError:
        return False
    return True
