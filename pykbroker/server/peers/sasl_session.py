"""The client's view of a SASL session that expires (KIP-368), for connections between nodes.

A server closes such a connection at the first request after the expiry, and that request fails. So a broker replaces its
connections to other brokers when half of their lifetime has passed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import trio

if TYPE_CHECKING:
    from pykbroker.base.machine.clock import Clock
    from pykbroker.base.machine.transport import Transport


class SaslSession:
    """A session that began just now."""

    def __init__(self, clock: Clock, lifetime_ms: int) -> None:
        self._now_ms = clock.monotonic_ms
        self._renew_at_ms = self._now_ms() + lifetime_ms // 2
        self._expires_at_ms = self._now_ms() + lifetime_ms

    def needs_renewal(self) -> bool:
        return self._now_ms() >= self._renew_at_ms

    def has_expired(self) -> bool:
        return self._now_ms() >= self._expires_at_ms


class SessionStream(trio.abc.Stream):
    """A stream and its session."""

    def __init__(self, stream: trio.abc.Stream, session: SaslSession) -> None:
        self.transport_stream = stream
        self.session = session

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        await self.transport_stream.send_all(data)

    async def wait_send_all_might_not_block(self) -> None:
        await self.transport_stream.wait_send_all_might_not_block()

    async def receive_some(self, max_bytes: int | None = None) -> bytes | bytearray:
        return await self.transport_stream.receive_some(max_bytes)

    async def aclose(self) -> None:
        await self.transport_stream.aclose()


class SessionTransport:
    """A transport and its session. It adds no cost to the transport's methods."""

    def __init__(self, transport: Transport, session: SaslSession) -> None:
        self.session = session
        self.peer_host = transport.peer_host
        self.peer_port = transport.peer_port
        self.local_host = transport.local_host
        self.local_port = transport.local_port
        self.receive = transport.receive
        self.receive_into = transport.receive_into
        self.send = transport.send
        self.send_stored = transport.send_stored
        self.fileno = transport.fileno
        self.close = transport.close
