"""Client connections that sometimes break before the response arrives.

The broker may have applied the request, may apply it later, or may never do so. The client notices the failure
immediately or after a pause, and retries. Brokers may have restarted in between.
"""

from __future__ import annotations

import random

import trio

from pykbroker.testing.network import MemoryHost, MemoryNetwork
from pykbroker.testing.sockets import MemoryStream, MemoryTransport
from tests.simulation.run_context import Pace

LOST = (0.02, 0.02, 0.1)  # how often, as the network of clients is
NOTICED_S = (0.0, 0.0, 0.0, 1.0, 7.0)


class Lines(MemoryHost):
    """The network as clients see it. They lose nothing where nothing else goes wrong any more."""

    def __init__(self, network: MemoryNetwork, seed: int, pace: Pace) -> None:
        super().__init__(network, "client")
        self.dice = random.Random(f"{seed} lines")
        self.lost = self.dice.choice(LOST)
        self.pace = pace

    async def connect(self, host: str, port: int) -> trio.abc.Stream:
        return Line(await self.connect_transport(host, port), self)


class Line(MemoryStream):
    """One connection."""

    def __init__(self, transport: MemoryTransport, lines: Lines) -> None:
        super().__init__(transport)
        self._lines = lines

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        data = await super().receive_some(max_bytes)
        dice = self._lines.dice
        if self._lines.pace.is_calm or dice.random() >= self._lines.lost:
            return data
        await trio.sleep(dice.choice(NOTICED_S))
        await trio.aclose_forcefully(self)
        raise trio.BrokenResourceError("the connection was closed")
