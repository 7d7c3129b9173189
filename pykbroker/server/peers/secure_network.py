"""Inter-broker connections with TLS and SASL. Kafka counterparts: SslChannelBuilder, SaslChannelBuilder.

Like `Network`, this provides `connect` for tasks and `connect_transport` for a poller. PLAINTEXT clusters do not import it.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

import trio

from pykbroker.base.machine.poller import Poller
from pykbroker.base.machine.transport import Transport
from pykbroker.base.machine.transport_stream import TransportStream
from pykbroker.base.machine.world import World
from pykbroker.base.tls.certificate_errors import describe_rejection
from pykbroker.base.tls.transport import handshake
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.credentials.tls_settings import client_context
from pykbroker.errors import ConfigError
from pykbroker.server.peers.peer import Unreachable
from pykbroker.server.peers.sasl_authentication import authenticate, inter_broker_credentials
from pykbroker.server.peers.sasl_session import SaslSession, SessionStream, SessionTransport

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from pykbroker.config.broker import BrokerConfig
    from pykbroker.config.inter_broker import InterBrokerListener
    from pykbroker.server.peers.connections import PeerNetwork

Authenticate = Callable[[trio.abc.Stream, str, int], "Awaitable[int]"]
"""Authenticates on (stream, host, port), or closes the stream and raises OSError.

It returns the milliseconds after which the connection expires, or 0 if it does not.
"""


class SecureNetwork:
    """A network whose connections have completed TLS and SASL. Connecting raises OSError if either fails.

    Args:
        tls: Returns the current TLS context. None disables TLS.
        authenticate: None disables SASL.
        poller: Returns the poller for `connect_transport`.
        network: Opens the TCP connections. The default is the world's network.
    """

    def __init__(
        self,
        world: World,
        tls: Callable[[], ssl.SSLContext] | None,
        authenticate: Authenticate | None,
        poller: Callable[[], Poller],
        network: PeerNetwork | None = None,
    ) -> None:
        self._network: PeerNetwork = network or world.network
        self._threads = world.threads
        self._clock = world.clock
        self._tls = tls
        self._authenticate = authenticate
        self._poller = poller

    async def connect(self, host: str, port: int) -> trio.abc.Stream:
        stream = await self._network.connect(host, port)
        try:
            if self._tls is not None:
                stream = secured = trio.SSLStream(
                    stream, self._tls(), server_hostname=host, https_compatible=True
                )
                await secured.do_handshake()
            if self._authenticate is not None and (
                lifetime_ms := await self._authenticate(stream, host, port)
            ):
                return SessionStream(stream, SaslSession(self._clock, lifetime_ms))
        except trio.BrokenResourceError as error:
            await trio.aclose_forcefully(stream)
            cause = error.__cause__
            raise Unreachable(
                describe_tls_error(cause) if isinstance(cause, ssl.SSLError) else "the connection was closed"
            ) from error
        except BaseException:
            await trio.aclose_forcefully(stream)
            raise
        return stream

    async def connect_transport(self, host: str, port: int) -> Transport:
        transport = await self._network.connect_transport(host, port)
        try:
            if self._tls is not None:
                context = self._tls()
                poller = self._poller()
                transport = await handshake(transport, context, poller, self._threads.run, server_name=host)
            if self._authenticate is not None:
                stream = TransportStream(transport, self._poller())
                try:
                    lifetime_ms = await self._authenticate(stream, host, port)
                except BaseException:
                    stream.close()
                    raise
                stream.detach()
                if lifetime_ms:
                    return SessionTransport(transport, SaslSession(self._clock, lifetime_ms))
        except ssl.SSLError as error:
            transport.close()
            raise Unreachable(describe_tls_error(error)) from error
        except BaseException:
            transport.close()
            raise
        return transport


def describe_tls_error(error: ssl.SSLError) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return describe_rejection(error)
    return f"TLS handshake failed: {error.reason or error}"


def inter_broker_authenticator(
    config: BrokerConfig, between: InterBrokerListener, world: World, client_id: str
) -> Authenticate | None:
    """Return the function that authenticates to other brokers, or None if the inter-broker listener has no SASL.

    Missing credentials raise ConfigError, except with an embedded metadata store, where there usually are no other
    brokers. The function then fails when it is used.
    """
    if not between.protocol.startswith("SASL_"):
        return None
    mechanism = inter_broker_mechanism(config, ListenerSettings(config, between.listener))
    try:
        credentials = inter_broker_credentials(
            ListenerSettings(config, between.listener, mechanism), mechanism, world
        )
    except ConfigError as error:
        if config.value("zookeeper.connect"):
            raise
        return partial(_fail_without_credentials, str(error))

    async def authenticate_stream(stream: trio.abc.Stream, host: str, port: int) -> int:
        return await authenticate(stream, credentials, world.threads, host, port, client_id)

    return authenticate_stream


async def _fail_without_credentials(reason: str, stream: trio.abc.Stream, _host: str, _port: int) -> int:
    await trio.aclose_forcefully(stream)
    raise Unreachable(f"this broker has no inter-broker SASL credentials: {reason}")


def inter_broker_mechanism(config: BrokerConfig, settings: ListenerSettings) -> str:
    """Return `sasl.mechanism.inter.broker.protocol`, or the listener's first mechanism if that is not set."""
    enabled = settings.listing("sasl.enabled.mechanisms")
    if config.is_set("sasl.mechanism.inter.broker.protocol") or not enabled:
        return config.text("sasl.mechanism.inter.broker.protocol") or ""
    return enabled[0]


def command_network(
    config: BrokerConfig, between: InterBrokerListener, world: World, client_id: str
) -> SecureNetwork:
    """Return a network for a command that connects with the inter-broker settings, or raise ConfigError."""
    tls = None
    if between.protocol.endswith("SSL"):
        context = client_context(ListenerSettings(config, between.listener), world.files)
        tls = lambda: context  # noqa: E731
    return SecureNetwork(world, tls, inter_broker_authenticator(config, between, world, client_id), no_poller)


def no_poller() -> Poller:
    raise AssertionError("commands have no poller")
