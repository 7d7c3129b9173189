"""Detecting that a connection to another broker is dead (docs/decisions/0018-dead-connections.md)."""

from __future__ import annotations

from typing import TYPE_CHECKING

import trio

from pykbroker.base.machine.readiness import readiness
from pykbroker.server.peers.sasl_session import SessionStream

if TYPE_CHECKING:
    from pykbroker.base.machine.network import Network
    from pykbroker.base.machine.transport import Transport


class MonitoredNetwork:
    """A `PeerNetwork` whose connections fail within seconds if the peer's host stops acknowledging packets."""

    def __init__(self, network: Network) -> None:
        self._network = network

    async def connect(self, host: str, port: int) -> trio.abc.Stream:
        stream = await self._network.connect(host, port)
        self._network.detect_dead_peer(stream)
        return stream

    async def connect_transport(self, host: str, port: int) -> Transport:
        return self._network.to_transport(await self.connect(host, port))


def has_ended(stream: trio.abc.Stream) -> bool:
    """Return whether a connection without a pending request was closed by its peer, or has failed. This does not wait."""
    while isinstance(stream, (SessionStream, trio.SSLStream)):
        stream = stream.transport_stream
    if isinstance(stream, trio.SocketStream):
        # A broker sends nothing but responses, so only the end of the connection can be readable.
        return readiness(stream.socket.fileno()).is_readable
    return getattr(stream, "has_ended", False)  # The streams of the simulated network have this property.
