"""The static configuration of one server of an ensemble."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import NamedTuple

import trio

from zk.server import Limits

Connect = Callable[[str, int], Awaitable[trio.abc.Stream]]


class ServerAddress(NamedTuple):
    """The addresses of a server, as in zoo.cfg's `server.N=host:quorum_port:election_port`.

    Attributes:
        name: What log lines call the server, such as "node 2". The default is "server N".
    """

    host: str
    quorum_port: int
    election_port: int
    name: str = ""


class Timeouts(NamedTuple):
    """The timeouts of ZAB, in seconds.

    Attributes:
        tick_s: ZooKeeper's tickTime. The leader pings twice per tick.
        init_s: The time for a follower to synchronize (initLimit).
        sync_s: The time for a follower to flush and acknowledge a proposal (syncLimit).
        silence_s: The time after which a peer that sends nothing counts as lost. A slow disk may take longer.
    """

    tick_s: float
    init_s: float
    sync_s: float
    silence_s: float


class EnsembleConfig(NamedTuple):
    """The servers of an ensemble, and which of them this one is."""

    server_id: int
    servers: Mapping[int, ServerAddress]
    timeouts: Timeouts
    limits: Limits

    def name_of(self, server_id: int) -> str:
        """Return what log lines call a server."""
        known = self.servers.get(server_id)
        return "an unidentified server" if known is None else known.name or f"server {server_id}"
