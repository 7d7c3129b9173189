"""A Trio stream over a `Transport` that a poller watches."""

from __future__ import annotations

import trio

from pykbroker.base.machine.poller import Poller
from pykbroker.base.machine.transport import Buffer, Transport

RECEIVE_BYTES = 64 * 1024


class TransportStream(trio.abc.Stream):
    """A stream that follows Trio's rules: one task may send while another receives, and failures are Trio's errors.

    Attributes:
        peer_address: HOST:PORT of the other end.
    """

    def __init__(self, transport: Transport, poller: Poller) -> None:
        self.peer_address = f"{transport.peer_host}:{transport.peer_port}"
        self._transport: Transport | None = transport
        self._poller = poller
        self._waiting = trio.lowlevel.ParkingLot()
        poller.add(transport.fileno(), self._on_ready)

    def _on_ready(self, _ended: bool) -> bool:
        self._waiting.unpark_all()
        return False

    def _open_transport(self) -> Transport:
        if self._transport is None:
            raise trio.ClosedResourceError
        return self._transport

    async def send_all(self, data: Buffer) -> None:
        await trio.lowlevel.checkpoint()
        unsent = memoryview(data)
        try:
            while unsent:
                count = self._open_transport().send([unsent], len(unsent))
                unsent = unsent[count:]
                if not count:
                    await self._waiting.park()
        except OSError as error:
            raise trio.BrokenResourceError(str(error)) from error

    async def wait_send_all_might_not_block(self) -> None:
        await trio.lowlevel.checkpoint()

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        await trio.lowlevel.checkpoint()
        try:
            while (data := self._open_transport().receive(max_bytes or RECEIVE_BYTES)) is None:
                await self._waiting.park()
        except OSError as error:
            raise trio.BrokenResourceError(str(error)) from error
        return data

    def detach(self) -> Transport:
        """Close the stream but not its transport, and return the transport."""
        transport, self._transport = self._open_transport(), None
        self._poller.remove(transport.fileno())
        self._waiting.unpark_all()
        return transport

    def close(self) -> None:
        if self._transport is not None:
            self.detach().close()

    async def aclose(self) -> None:
        self.close()
        await trio.lowlevel.checkpoint()
