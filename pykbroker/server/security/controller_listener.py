"""A controller listener with TLS, SASL or both. `accept` returns only connections that are authenticated and authorized.

Elections, replication and metadata clients all use these connections, so one check covers them. The check is repeated
while a connection is in use: it is closed when its principal loses CLUSTER_ACTION or its SASL session expires. A peer
extends its session by authenticating on another connection (controller_login.py).
"""

from __future__ import annotations

import errno
import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING
from weakref import WeakValueDictionary

import trio

from pykbroker.base.machine.transport_stream import TransportStream
from pykbroker.base.program_log import RepetitionCounter, get_logger
from pykbroker.core.security.principals import ANONYMOUS, Principal
from pykbroker.server.net.handshakes import Handshakes
from pykbroker.server.net.pending_connections import PendingConnections
from pykbroker.server.net.stalls import CHECK_INTERVAL_S
from pykbroker.server.security.controller_sasl import AccessDenied, AuthenticatedPeer, authenticate

if TYPE_CHECKING:
    from pykbroker.base.machine.network import ListeningSocket
    from pykbroker.base.machine.poller import Poller
    from pykbroker.base.machine.transport import Buffer, FileRegion, Transport
    from pykbroker.base.machine.world import World
    from pykbroker.config.listeners import ListenerAddress
    from pykbroker.server.net.listener_tls import ListenerTls
    from pykbroker.server.security.controller_access import ControllerAccess
    from pykbroker.server.security.enabled_mechanisms import EnabledMechanisms

logger = get_logger(__name__)

MAX_UNAUTHENTICATED = 512  # A further connection waits until one of these has authenticated or stalled.
IDLE_TIMEOUT_MS = 10_000  # before authentication; only nodes connect here, and they retry
ACCEPT_RETRY_S = 0.1
RECHECK_S = 1.0
LINES_PER_HOST = 10
INTERNAL_ERROR = "Closing a connection from %s to the controller listener after an internal error"


@dataclass
class SharedSession:
    """The SASL session of all connections from one process. `expires_at` is a time of Trio's clock."""

    expires_at: float


class SecureControllerListener(trio.abc.Listener[trio.abc.Stream]):
    """One controller listener. `run` must be running while connections are accepted.

    Args:
        own_principal: Returns the principal of this node's certificate. A peer with the same principal needs no ACL: in a
            working Kafka cluster that principal has CLUSTER_ACTION anyway.
    """

    def __init__(
        self,
        address: ListenerAddress,
        socket: ListeningSocket,
        world: World,
        access: ControllerAccess,
        tls: ListenerTls | None,
        sasl: EnabledMechanisms | None,
        own_principal: Callable[[], Principal | None],
    ) -> None:
        self._address = address
        self._socket = socket
        self._world = world
        self._access = access
        self._tls = tls
        self._sasl = sasl
        self._own_principal = own_principal
        self._sender, self._receiver = trio.open_memory_channel[trio.abc.Stream](0)
        self._unauthenticated = PendingConnections(world.clock, IDLE_TIMEOUT_MS)
        self._sessions = WeakValueDictionary[tuple[str, Principal, str | None], SharedSession]()
        self._rejections = RepetitionCounter(world.clock.monotonic_ms)
        self._lines = RepetitionCounter(world.clock.monotonic_ms, always_log=LINES_PER_HOST)

    async def accept(self) -> trio.abc.Stream:
        return await self._receiver.receive()

    async def aclose(self) -> None:
        await trio.lowlevel.checkpoint()

    async def run(self, poller: Poller) -> None:
        """Accept and check connections until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._unauthenticated.run)
            if self._sasl is not None:
                nursery.start_soon(self._sasl.run)

            def admit(accepted: Transport, transport: Transport, principal: Principal) -> None:
                scope = self._unauthenticated.cancel_scope(
                    accepted, partial(self._log_eviction, transport.peer_host)
                )
                nursery.start_soon(self._admit, poller, accepted, transport, principal, scope)

            handshakes = self._tls and Handshakes(
                self._address.name,
                self._tls,
                self._unauthenticated,
                poller,
                self._world.threads,
                self._world.clock,
                admit,
                self._address.protocol,
            )
            try:
                while True:
                    transport = await self._accept_transport()
                    try:
                        if handshakes:
                            handshakes.expect(transport, nursery.start_soon)
                        else:
                            admit(transport, transport, ANONYMOUS)
                    except Exception:
                        logger.exception(INTERNAL_ERROR, transport.peer_host)
                        transport.close()
            except trio.ClosedResourceError:  # The node is stopping.
                pass
            finally:
                nursery.cancel_scope.cancel()
                self._unauthenticated.close_all()

    async def _accept_transport(self) -> Transport:
        while True:
            try:
                transport = self._world.network.to_transport(await self._socket.accept())
            except OSError:  # The process is out of file descriptors, or the client has already disconnected.
                self._unauthenticated.evict_stalled("file descriptor")
                await trio.sleep(ACCEPT_RETRY_S)
                continue
            try:
                while len(self._unauthenticated) >= MAX_UNAUTHENTICATED:
                    if not self._unauthenticated.evict_stalled("connection slot"):
                        await trio.sleep(CHECK_INTERVAL_S)
            except BaseException:
                transport.close()
                raise
            return transport

    async def _admit(
        self,
        poller: Poller,
        accepted: Transport,
        transport: Transport,
        principal: Principal,
        scope: trio.CancelScope,
    ) -> None:
        """Finish the checks after the TLS handshake, if any, and hand the connection to `accept`."""
        host = transport.peer_host
        guarded = GuardedTransport(transport)
        to_close: Transport | TransportStream | None = transport
        try:
            with scope:
                to_close = stream = TransportStream(guarded, poller)
                session = SharedSession(math.inf)
                if self._sasl is None:
                    self._authorize(host, principal)
                else:
                    authorize = partial(self._authorize, host)
                    world = self._world
                    peer = await authenticate(
                        stream, self._sasl, world.threads, authorize, world.clock.now_ms
                    )
                    principal = peer.principal
                    session = self._extend_session(host, peer)
                guarded.check = partial(self._recheck, host, principal, session)
                await self._sender.send(stream)
                to_close = None
        except AccessDenied as error:
            self._log_rejection(host, error)
        except trio.BrokenResourceError:
            pass
        except Exception:
            logger.exception(INTERNAL_ERROR, host)
        finally:
            self._unauthenticated.remove(accepted)
            if to_close is not None:
                to_close.close()

    def _authorize(self, host: str, principal: Principal) -> None:
        is_own = self._sasl is None and principal == self._own_principal()
        if not is_own and not self._access.allows_cluster_action(principal, host):
            fix = "add it to super.users if it is a node of this cluster"
            if principal == ANONYMOUS:
                fix = f"set listener.name.{self._address.name.lower()}.ssl.client.auth=required to identify nodes"
            raise AccessDenied(f"{principal} lacks CLUSTER_ACTION (CLUSTER_AUTHORIZATION_FAILED); {fix}")

    def _extend_session(self, host: str, peer: AuthenticatedPeer) -> SharedSession:
        """Return the session of a peer's connections, which now lasts at least as long as this authentication allows."""
        session = self._sessions.setdefault((host, peer.principal, peer.client_id), SharedSession(-math.inf))
        expires_at = trio.current_time() + (peer.lifetime_ms or math.inf) / 1000
        session.expires_at = max(session.expires_at, expires_at)
        return session

    def _recheck(self, host: str, principal: Principal, session: SharedSession) -> None:
        if trio.current_time() >= session.expires_at:
            raise ConnectionAbortedError(errno.ECONNABORTED, "its SASL session has expired")
        try:
            self._authorize(host, principal)
        except AccessDenied as error:
            self._log_rejection(host, error)
            raise ConnectionAbortedError(errno.ECONNABORTED, str(error)) from None

    def _log_eviction(self, host: str, reason: str | None) -> None:
        if reason is not None:
            self._log_rejection(host, reason)

    def _log_rejection(self, host: str, error: AccessDenied | str) -> None:
        count = self._rejections.count((host, str(error)))
        if count and self._lines.count(host):
            repeated = f" ({count} times)" if count > 1 else ""
            logger.warning(
                "Listener %s rejected a connection from %s: %s%s", self._address.name, host, error, repeated
            )


class GuardedTransport:
    """A transport that calls `check` before it receives, at most once per `RECHECK_S`. The check may raise OSError."""

    def __init__(self, transport: Transport) -> None:
        self.check: Callable[[], None] = lambda: None
        self.peer_host = transport.peer_host
        self.peer_port = transport.peer_port
        self.local_host = transport.local_host
        self.local_port = transport.local_port
        self._transport = transport
        self._next_check_at = 0.0

    def _check_if_due(self) -> None:
        now = trio.current_time()
        if now >= self._next_check_at:
            self.check()
            self._next_check_at = now + RECHECK_S

    def receive(self, limit: int) -> bytes | None:
        self._check_if_due()
        return self._transport.receive(limit)

    def receive_into(self, target: memoryview) -> int | None:
        self._check_if_due()
        return self._transport.receive_into(target)

    def send(self, buffers: Sequence[Buffer], size: int) -> int:
        return self._transport.send(buffers, size)

    def send_stored(self, stored: FileRegion, count: int) -> int:
        return self._transport.send_stored(stored, count)

    def fileno(self) -> int:
        return self._transport.fileno()

    def close(self) -> None:
        self._transport.close()
