"""A real TLS listener on an in-memory network and virtual time, with its CA and certificates."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from contextvars import ContextVar
from typing import Any

import trio
import trustme

from pykbroker.base.machine.files import DiskFiles
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.listener_settings import ListenerSettings
from pykbroker.core.security.principals import Principal
from pykbroker.server.net.listener import Listener, ListenerLimits
from pykbroker.server.net.listener_tls import ListenerTls
from pykbroker.server.net.memory_budget import MemoryBudget
from pykbroker.testing.clock import VirtualClock
from pykbroker.testing.simulated.network import MemoryNetwork
from pykbroker.testing.simulated.threads import InlineThreads
from tests.support.handlers.memory_transport import EchoService, frame

KEY_TYPE = trustme.KeyType.ECDSA


TRUSTED_CA = trustme.CA(key_type=KEY_TYPE)


BROKER_KEY_STORE = (
    TRUSTED_CA.issue_cert("broker", key_type=KEY_TYPE).private_key_and_cert_chain_pem.bytes().decode()
)


ALICE = TRUSTED_CA.issue_cert(
    "alice.example",
    common_name="alice",
    organization_name="Example",
    organization_unit_name="People",
    key_type=KEY_TYPE,
)


CLOCK: ContextVar[VirtualClock] = ContextVar("CLOCK")


class TlsServer:
    """A running TLS listener in front of an `EchoService`, with methods to connect to it."""

    def __init__(
        self, network: MemoryNetwork, listener: Listener, service: EchoService, tls: ListenerTls
    ) -> None:
        self.network, self.listener, self.service, self.tls = network, listener, service, tls

    async def connect(self, host: str = "client") -> trio.abc.Stream:
        """Open a connection without starting a TLS handshake."""
        return await self.network.host(host).connect("broker", self.listener.port)

    async def connect_tls(self, certificate: trustme.LeafCert | None = None) -> trio.SSLStream[Any]:
        """Connect with TLS and have one frame echoed. Raises BrokenResourceError if the listener rejects the client."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        TRUSTED_CA.configure_trust(context)
        if certificate is not None:
            certificate.configure_cert(context)
        stream = trio.SSLStream(await self.connect(), context, server_hostname="broker")
        await stream.send_all(frame(b"hello"))
        if await stream.receive_some() != frame(b"hello"):
            raise trio.BrokenResourceError("the listener closed the connection")
        return stream

    async def principal(self, certificate: trustme.LeafCert | None = None) -> Principal:
        """Connect, disconnect, and return the principal that the listener assigned."""
        stream = await self.connect_tls(certificate)
        [connection] = self.listener.connections
        await trio.aclose_forcefully(stream)
        await trio.sleep(0.1)
        return connection.principal


@asynccontextmanager
async def tls_server(
    sasl: Any = None, max_connections: int = 1 << 30, max_idle_ms: int = 0, **settings: str
) -> AsyncIterator[TlsServer]:
    """Run a TLS listener inside `run_on_virtual_time`. `settings` are broker settings, with underscores for dots."""
    clock, network, service = CLOCK.get(), MemoryNetwork(), EchoService()
    host = network.host("broker")
    config = {
        "ssl.keystore.key": BROKER_KEY_STORE,
        "ssl.truststore.certificates": TRUSTED_CA.cert_pem.bytes().decode(),
    }
    config |= {name.replace("_", "."): value for name, value in settings.items()}
    tls = ListenerTls(ListenerSettings(BrokerConfig(config), "SSL"), DiskFiles(), uses_sasl=False)
    poller = host.new_poller(clock)
    listener = Listener(
        "SSL",
        host.listen("", 0),
        service,
        poller,
        ListenerLimits(1 << 20, max_connections, 1 << 30, max_idle_ms),
        clock,
        MemoryBudget(-1, clock),
        sasl=sasl,
        tls=tls,
        threads=InlineThreads(),
    )
    async with trio.open_nursery() as nursery:
        nursery.start_soon(poller.run)
        nursery.start_soon(listener.run)
        yield TlsServer(network, listener, service, tls)
        nursery.cancel_scope.cancel()


def run_on_virtual_time(check: Callable[[], Awaitable[None]]) -> None:
    clock = VirtualClock()
    CLOCK.set(clock)
    trio.run(check, clock=clock.for_trio)
