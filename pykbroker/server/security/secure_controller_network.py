"""A node's controller network when a controller listener uses SSL, SASL_PLAINTEXT or SASL_SSL.

Only the settings given at startup apply, because a voter needs them before it can read any dynamic ones.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

import trio

from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.machine.transport_stream import TransportStream
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.credentials.tls_settings import Stores, client_context_from, new_context
from pykbroker.server.cluster.controller_network import ControllerNetwork
from pykbroker.server.net.certificate_reloader import CertificateReloader
from pykbroker.server.net.listener_tls import ListenerTls
from pykbroker.server.peers.secure_network import SecureNetwork, no_poller
from pykbroker.server.security.controller_access import ControllerAccess, own_scram_users
from pykbroker.server.security.controller_listener import SecureControllerListener
from pykbroker.server.security.controller_login import ControllerLogin
from pykbroker.server.security.enabled_mechanisms import EnabledMechanisms

if TYPE_CHECKING:
    from pykbroker.base.machine.network import ListeningSocket
    from pykbroker.base.machine.poller import Poller
    from pykbroker.base.machine.transport import Transport
    from pykbroker.base.machine.world import World
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.config.kraft_quorum import QuorumPlan
    from pykbroker.config.listeners import ListenerAddress
    from zk.client_session import Connect
    from zk.tree import Tree


class ClientOnlyTls(ListenerTls):
    """The certificates with which a node connects to voters, if it does not open that listener. It may have no key."""

    def _contexts(self, settings: ListenerSettings, stores: Stores) -> tuple[ssl.SSLContext, ssl.SSLContext]:
        client = client_context_from(settings, stores)
        if stores.identity is None or settings.text("ssl.client.auth") == "none":
            return client, client
        # The server context stands in for a voter when new certificates are checked.
        return new_context(ssl.PROTOCOL_TLS_SERVER, settings, stores, ssl.CERT_REQUIRED), client


class SecureControllerNetwork(ControllerNetwork):
    """A `ControllerNetwork` with TLS, SASL and authorization. The constructor raises ConfigError."""

    def __init__(self, config: BrokerConfig, plan: QuorumPlan, world: World) -> None:
        super().__init__(config, plan, world)
        self._access = ControllerAccess(config, world)
        self._sasl: dict[str, EnabledMechanisms] = {}
        outgoing, protocol = plan.outgoing
        connects = "zookeeper.connect" in plan.settings
        for listener in plan.listeners:
            uses_sasl = listener.protocol.startswith("SASL_")
            if listener.protocol.endswith("SSL"):
                settings = ListenerSettings(config, listener.name)
                is_outgoing = connects and listener.name == outgoing
                host = None
                if plan.server_id and listener.name == outgoing:
                    host = plan.voters[plan.server_id - 1].host
                self.tls[listener.name] = ListenerTls(settings, DiskFiles(), uses_sasl, is_outgoing, host)
            if uses_sasl:
                self._sasl[listener.name] = EnabledMechanisms(
                    listener.name, lambda: config, self._access.accounts, world, accepts_own_user=True
                )
        self._client_tls: Callable[[], ssl.SSLContext] | None = None
        if connects and protocol.endswith("SSL"):
            if outgoing not in self.tls:
                self.tls[outgoing] = ClientOnlyTls(
                    ListenerSettings(config, outgoing), DiskFiles(), protocol != "SSL", True
                )
            self._client_tls = self.tls[outgoing].client_context
        self._login = (
            ControllerLogin(config, plan, world) if connects and protocol.startswith("SASL_") else None
        )

    def _listener_on(
        self, address: ListenerAddress, socket: ListeningSocket
    ) -> trio.abc.Listener[trio.abc.Stream]:
        if address.protocol == "PLAINTEXT":
            return socket
        tls = self.tls.get(address.name)
        return SecureControllerListener(
            address,
            socket,
            self._world,
            self._access,
            tls,
            self._sasl.get(address.name),
            lambda: None if tls is None else tls.own_principal,
        )

    async def run(self, poller: Poller, tree: Callable[[], Tree]) -> None:
        self._access.tree = tree
        if self._sasl:
            await self._world.threads.run(self._access.derive_initial_credentials)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._renew, partial(self.connect_peer, poller))
            for listener in self.listeners:
                if isinstance(listener, SecureControllerListener):
                    nursery.start_soon(partial(listener.run, poller))
            for user in {user for each in self._sasl.values() for user in own_scram_users(each)}:
                nursery.start_soon(self._access.warn_about_changes, user)

    async def renew_credentials(self) -> None:
        await self._renew(self.connect)

    async def _renew(self, connect: Connect) -> None:
        async with trio.open_nursery() as nursery:
            if self.tls:
                nursery.start_soon(
                    CertificateReloader(self.tls, lambda: self._config, self._world.threads).run
                )
            if self._login is not None:
                nursery.start_soon(self._login.renew, connect)

    def sasl_problems(self) -> list[str]:
        return [problem for each in self._sasl.values() for problem in each.find_problems()]

    async def connect(self, host: str, port: int) -> trio.abc.Stream:
        login = None if self._login is None else self._login.of_broker
        return await SecureNetwork(self._world, self._client_tls, login, no_poller).connect(host, port)

    async def connect_peer(self, poller: Poller, host: str, port: int) -> trio.abc.Stream:
        login = None if self._login is None else self._login.of_voter
        secured = SecureNetwork(self._world, self._client_tls, login, lambda: poller)
        return TransportStream(await secured.connect_transport(host, port), poller)

    def detach(self, stream: trio.abc.Stream) -> Transport:
        return stream.detach() if isinstance(stream, TransportStream) else super().detach(stream)
