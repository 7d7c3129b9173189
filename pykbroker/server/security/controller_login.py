"""The client side of SASL on a controller listener: a node's authentication to voters, and the renewal of its sessions.

ZooKeeper's protocol cannot re-authenticate a connection, and closing one can start an election. So a node authenticates
again on a separate, short connection. The voter then extends the session that all of this node's connections share
(controller_listener.py). It recognizes them by their principal, their host and a random client ID.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

import trio

from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.errors import ConfigError
from pykbroker.server.peers.sasl_authentication import authenticate, inter_broker_credentials
from pykbroker.server.peers.sasl_session import SaslSession
from pykbroker.server.security.mechanisms import MECHANISMS

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from pykbroker.base.machine.world import World
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.config.kraft_quorum import QuorumPlan
    from pykbroker.server.peers.secure_network import Authenticate

MECHANISM = "sasl.mechanism.controller.protocol"
CHECK_INTERVAL_S = 0.25
RENEWAL_TIMEOUT_S = 5.0
RETRY_S = 0.75


class ControllerLogin:
    """A node's SASL sessions with the voters. The constructor raises ConfigError.

    Attributes:
        of_broker, of_voter: The same credentials, once for each event loop. Loops cannot share the state of an OAuth login.
    """

    def __init__(self, config: BrokerConfig, plan: QuorumPlan, world: World) -> None:
        self._world = world
        self._client_id = f"node-{config.integer('broker.id')}-{world.clock.random_bytes(16).hex()}"
        # The sessions by the voter's address. Both loops assign to it.
        self._sessions: dict[tuple[str, int], SaslSession] = {}
        mechanism = outgoing_mechanism(config, plan)
        settings = ListenerSettings(config, plan.outgoing[0], mechanism)
        self.of_broker = self._new_authenticator(settings, mechanism)
        self.of_voter = self._new_authenticator(settings, mechanism)

    def _new_authenticator(self, settings: ListenerSettings, mechanism: str) -> Authenticate:
        world = self._world
        credentials = inter_broker_credentials(settings, mechanism, world)

        async def authenticate_stream(stream: trio.abc.Stream, host: str, port: int) -> int:
            lifetime_ms = await authenticate(stream, credentials, world.threads, host, port, self._client_id)
            if lifetime_ms:
                self._sessions[host, port] = SaslSession(world.clock, lifetime_ms)
            return 0  # The connection needs no replacement.

        return authenticate_stream

    async def renew(self, connect: Callable[[str, int], Awaitable[trio.abc.Stream]]) -> None:
        """Renew the sessions until cancelled. `connect` must authenticate with this login."""

        async def renew_with(address: tuple[str, int]) -> None:
            while True:
                await trio.sleep(CHECK_INTERVAL_S)
                session = self._sessions[address]
                if not session.needs_renewal() or session.has_expired():
                    continue
                # The voter logs a rejection, and closes this node's connections when the session expires.
                with suppress(OSError), trio.move_on_after(RENEWAL_TIMEOUT_S):
                    await trio.aclose_forcefully(await connect(*address))
                if self._sessions[address] is session:
                    await trio.sleep(RETRY_S)

        # The voters can change, so this follows the sessions and not the settings.
        renewed: set[tuple[str, int]] = set()
        async with trio.open_nursery() as nursery:
            while True:
                for address in self._sessions.copy():
                    if address not in renewed:
                        renewed.add(address)
                        nursery.start_soon(renew_with, address)
                await trio.sleep(CHECK_INTERVAL_S)


def outgoing_mechanism(config: BrokerConfig, plan: QuorumPlan) -> str:
    """Return the SASL mechanism with which this node connects to voters, or raise ConfigError."""
    listener = plan.outgoing[0]
    enabled = ListenerSettings(config, listener).listing("sasl.enabled.mechanisms")
    mechanism = (config.text(MECHANISM) or "") if config.is_set(MECHANISM) or not enabled else enabled[0]
    if mechanism not in MECHANISMS:
        raise ConfigError(MECHANISM, mechanism, f"not supported; use one of {', '.join(MECHANISMS)}")
    if any(each.name == listener for each in plan.listeners) and mechanism not in enabled:
        fix = f"add it to listener.name.{listener.lower()}.sasl.enabled.mechanisms"
        raise ConfigError(
            MECHANISM, mechanism, f"listener {listener} enables only {', '.join(enabled)}; {fix}"
        )
    return mechanism
