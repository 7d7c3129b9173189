"""A node's controller listeners, and its connections to those of the voters.

This class handles PLAINTEXT. server/security/secure_controller_network.py adds TLS, SASL and authorization.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.errors import StartError
from pykbroker.server.net.binding import bind

if TYPE_CHECKING:
    from pykbroker.base.machine.network import ListeningSocket
    from pykbroker.base.machine.poller import Poller
    from pykbroker.base.machine.transport import Transport
    from pykbroker.base.machine.world import World
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.config.kraft_quorum import QuorumPlan
    from pykbroker.config.listeners import ListenerAddress
    from pykbroker.server.net.listener_tls import ListenerTls
    from zk.tree import Tree

logger = get_logger(__name__)


class ControllerNetwork:
    """The controller side of a node's network.

    Attributes:
        sockets: The bound controller listeners, after `bind`.
        listeners: The sources of connections that may use the metadata, one per socket.
        tls: The certificates of each controller listener that uses TLS, by its name.
    """

    def __init__(self, config: BrokerConfig, plan: QuorumPlan, world: World) -> None:
        self.plan = plan
        self.sockets: list[ListeningSocket] = []
        self.listeners: list[trio.abc.Listener[trio.abc.Stream]] = []
        self.tls: dict[str, ListenerTls] = {}
        self._config = config
        self._world = world

    @property
    def certificates(self) -> dict[str, ListenerTls]:
        return self.tls

    def bind(self) -> None:
        """Bind the controller listeners, or raise StartError and hold nothing."""
        try:
            for address in self.plan.listeners:
                self.sockets.append(bind(self._world.network, address, self._config))
                self.listeners.append(self._listener_on(address, self.sockets[-1]))
        except StartError as error:
            self.close()
            if not self.plan.may_skip_listeners:
                raise
            logger.warning(
                "Running without a controller listener, so no other node can join this one: %s", error
            )

    def _listener_on(
        self, address: ListenerAddress, socket: ListeningSocket
    ) -> trio.abc.Listener[trio.abc.Stream]:
        return socket

    async def run(self, poller: Poller, tree: Callable[[], Tree]) -> None:
        """Authenticate connections until cancelled, on the loop that serves the metadata. PLAINTEXT has nothing to do."""

    async def renew_credentials(self) -> None:
        """Reload changed certificates and renew SASL sessions until cancelled, on the broker's loop. `run` includes this."""

    def sasl_problems(self) -> list[str]:
        """Return why a SASL mechanism of a controller listener can authenticate no peer. This blocks."""
        return []

    async def connect(self, host: str, port: int) -> trio.abc.Stream:
        """Connect this node's broker to a voter, or raise OSError."""
        return await self._world.network.connect(host, port)

    async def connect_peer(self, poller: Poller, host: str, port: int) -> trio.abc.Stream:
        """Connect this voter to another one, or raise OSError. `detach` accepts the stream."""
        return await self._world.network.connect(host, port)

    def detach(self, stream: trio.abc.Stream) -> Transport:
        """Return the connection of a stream from `listeners` or `connect_peer`, for a poller. Raise OSError."""
        return self._world.network.to_transport(stream)

    def close(self) -> None:
        for socket in self.sockets:
            socket.close()
        self.sockets = []
        self.listeners = []
