"""Connections to other brokers with what stands in front of their requests: TLS, and a login.

It does for brokers what `Network` does: `connect` for who may wait, `reach` for who leaves the waiting to a poller. Where
brokers talk in the clear nothing of this is there.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

import trio

from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.errors import ConfigError
from pykbroker.machine.poller import Poller
from pykbroker.machine.refused_certificates import refusal
from pykbroker.machine.tls import shake_hands
from pykbroker.machine.transport import Transport
from pykbroker.machine.transport_stream import TransportStream
from pykbroker.machine.world import World
from pykbroker.server.net.tls_settings import client_context
from pykbroker.server.peers.peer import Unreachable

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from pykbroker.config.between_brokers import BetweenBrokers
    from pykbroker.config.broker import BrokerConfig

LogIn = Callable[[trio.abc.Stream, str, int], "Awaitable[None]"]
"""log_in(stream, host, port): afterwards the stream is for requests. Raises: OSError, and the stream is closed."""


class Secured:
    """tls: the certificates as they are now; None: no TLS. log_in: None: no login. poller: of what was reached."""

    def __init__(
        self,
        world: World,
        tls: Callable[[], ssl.SSLContext] | None,
        log_in: LogIn | None,
        poller: Callable[[], Poller],
    ) -> None:
        self._network, self._threads = world.network, world.threads
        self._tls = tls
        self._log_in = log_in
        self._poller = poller

    async def connect(self, host: str, port: int) -> trio.abc.Stream:
        """Raises: OSError."""
        stream = await self._network.connect(host, port)
        try:
            if self._tls is not None:
                stream = secured = trio.SSLStream(
                    stream, self._tls(), server_hostname=host, https_compatible=True
                )
                await secured.do_handshake()
            if self._log_in is not None:
                await self._log_in(stream, host, port)
        except trio.BrokenResourceError as error:
            await trio.aclose_forcefully(stream)
            cause = error.__cause__
            raise Unreachable(
                no_tls(cause) if isinstance(cause, ssl.SSLError) else "it was closed"
            ) from error
        except BaseException:
            await trio.aclose_forcefully(stream)
            raise
        return stream

    async def reach(self, host: str, port: int) -> Transport:
        """Raises: OSError."""
        transport = await self._network.reach(host, port)
        try:
            if self._tls is not None:
                context, poller = self._tls(), self._poller()
                transport = await shake_hands(transport, context, poller, self._threads.run, server_name=host)
            if self._log_in is not None:
                stream = TransportStream(transport, self._poller())
                try:
                    await self._log_in(stream, host, port)
                except BaseException:
                    stream.close()
                    raise
                stream.detach()
        except ssl.SSLError as error:
            transport.close()
            raise Unreachable(no_tls(error)) from error
        except BaseException:
            transport.close()
            raise
        return transport


def no_tls(error: ssl.SSLError) -> str:
    """What a person can do about it."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return refusal(error)
    return f"no TLS with it: {error.reason or error}"


def login_between(
    config: BrokerConfig, between: BetweenBrokers, world: World, client_id: str
) -> LogIn | None:
    """How a broker logs in at others; None: they ask for no login. Raises: ConfigError; but a broker that keeps its znodes
    itself needs no login of its own, since most of these have no others.
    """
    if not between.protocol.startswith("SASL_"):
        return None
    from pykbroker.server.peers.login import brokers_login, log_in

    mechanism = mechanism_between(config, ListenerSettings(config, between.listener))
    try:
        own = brokers_login(ListenerSettings(config, between.listener, mechanism), mechanism, world)
    except ConfigError as error:
        if config.value("zookeeper.connect"):
            raise
        return partial(_cannot, str(error))

    async def enter(stream: trio.abc.Stream, host: str, port: int) -> None:
        await log_in(stream, own, world.threads, host, port, client_id)

    return enter


async def _cannot(reason: str, stream: trio.abc.Stream, _host: str, _port: int) -> None:
    """Raises: Unreachable."""
    await trio.aclose_forcefully(stream)
    raise Unreachable(f"this broker has no login for others: {reason}")


def mechanism_between(config: BrokerConfig, settings: ListenerSettings) -> str:
    """sasl.mechanism.inter.broker.protocol; where nobody says it, the first that the listener offers."""
    offered = settings.listing("sasl.enabled.mechanisms")
    if config.is_set("sasl.mechanism.inter.broker.protocol") or not offered:
        return config.text("sasl.mechanism.inter.broker.protocol") or ""
    return offered[0]


def ways_of_client(config: BrokerConfig, between: BetweenBrokers, world: World, client_id: str) -> Secured:
    """For a command, which asks a broker by the settings by which brokers ask each other. Raises: ConfigError."""
    tls = None
    if between.protocol.endswith("SSL"):
        context = client_context(ListenerSettings(config, between.listener), world.files)
        tls = lambda: context  # noqa: E731
    return Secured(world, tls, login_between(config, between, world, client_id), no_poller)


def no_poller() -> Poller:
    raise AssertionError("a command waits itself")
