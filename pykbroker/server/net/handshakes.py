"""The TLS handshakes of one listener. Kafka counterpart: the handshake in SslTransportLayer.

Until a client sends its first bytes, it costs only a socket and a table entry. A handshake then needs a task and
OpenSSL's buffers, so it waits for a slot (pending_connections.py). The cryptography runs in worker threads
(base/machine/batch_executor.py), so a burst of handshakes blocks neither the event loop nor disk I/O.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable
from functools import partial
from typing import Protocol

import trio

from pykbroker.base.machine.batch_executor import BatchExecutor
from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.poller import Poller
from pykbroker.base.machine.threads import Threads
from pykbroker.base.machine.transport import Transport, is_disconnect
from pykbroker.base.program_log import RepetitionCounter, get_logger
from pykbroker.base.tls.certificate_errors import describe_rejection
from pykbroker.base.tls.transport import CLIENT_HELLO_PREFIX, TlsTransport, handshake
from pykbroker.core.security.principals import Principal
from pykbroker.server.net.pending_connections import PendingConnections
from wire.framing import describe_foreign_protocol

logger = get_logger(__name__)

FIRST_BYTES = 2048  # read before a client queues; a ClientHello has a few hundred
MAX_LINES_PER_HOST = 10


class TlsProvider(Protocol):
    """A listener's TLS configuration (listener_tls.py)."""

    @property
    def context(self) -> ssl.SSLContext:
        """The current context, which is replaced when the certificates are reloaded."""

    @property
    def reloaded(self) -> trio.Event | None:
        """An event that is set once `context` reflects the latest change of settings, if there was one."""

    def principal_of(self, tls: ssl.SSLObject) -> Principal:
        """Return the principal for the client's certificate, or raise ssl.SSLError if there is no valid one."""


class Handshakes:
    """Runs the TLS handshakes of one listener. Its tables are keyed by the accepted transport (pending_connections.py).

    Args:
        on_done: Receives the accepted transport, the encrypted transport and the principal of an established connection,
            which is still in `pending`. If it raises an exception, the connection is closed.

    Attributes:
        hosts: The client address of each unfinished handshake.
    """

    def __init__(
        self,
        name: str,
        tls: TlsProvider,
        pending: PendingConnections,
        poller: Poller,
        threads: Threads,
        clock: Clock,
        on_done: Callable[[Transport, Transport, Principal], None],
        protocol: str,
    ) -> None:
        self._name = name
        self._advice = f"set security.protocol={protocol} on the client"
        self._tls = tls
        self.hosts: dict[Transport, str] = {}
        self.failure_count = 0
        self._pending = pending
        self._poller = poller
        self._together = BatchExecutor(threads)
        self._on_done = on_done
        self._waiting_for_peer: set[Transport] = set()
        self._faults = RepetitionCounter(clock.monotonic_ms)
        self._host_faults = RepetitionCounter(clock.monotonic_ms, always_log=MAX_LINES_PER_HOST)

    def expect(self, transport: Transport, spawn: Callable[..., None]) -> None:
        """Wait for a new connection's ClientHello. `spawn` starts a task in the listener's nursery."""
        self._poller.add(transport.fileno(), partial(self._on_first_bytes, transport, spawn))
        self.hosts[transport] = transport.peer_host
        self._pending.add(transport, partial(self._drop, transport))

    def _drop(self, transport: Transport, reason: str | None = None) -> None:
        """Close a connection that has no task yet."""
        self._poller.remove(transport.fileno())
        self._give_up(transport, reason)
        transport.close()

    def _give_up(self, transport: Transport, reason: str | None) -> None:
        del self.hosts[transport]
        if reason is not None:
            self._log_failure(transport.peer_host, reason)

    def _on_first_bytes(self, transport: Transport, spawn: Callable[..., None], _ended: bool) -> bool:
        """Queue the handshake if the client's first bytes are a TLS ClientHello, and close the connection if they are not.

        As a poller callback (`OnReady`), it returns False because it never leaves work unfinished.
        """
        if transport not in self.hosts:  # It was evicted after the poller had collected this event.
            return False
        try:
            first = transport.receive(FIRST_BYTES)
        except OSError:
            first = b""
        if first is None:  # The first event may only mean that the socket is writable.
            return False
        if first and CLIENT_HELLO_PREFIX.startswith(first[: len(CLIENT_HELLO_PREFIX)]):
            self._poller.remove(transport.fileno())
            self._pending.when_slot_is_free(transport, partial(self._start, transport, spawn, first))
            return False
        if first:
            cause = describe_foreign_protocol(first[:4]) or f"the client does not use TLS; {self._advice}"
            self._log_failure(transport.peer_host, cause)
        self._pending.remove(transport)
        self._drop(transport)
        return False

    def _start(self, transport: Transport, spawn: Callable[..., None], first: bytes) -> None:
        # An evicted connection no longer counts, although its task has yet to close it.
        on_evict = partial(self._give_up, transport)
        scope = self._pending.cancel_scope(
            transport, on_evict, is_busy=lambda: transport not in self._waiting_for_peer
        )
        spawn(self._run_handshake, transport, first, scope)

    async def _run_handshake(self, raw: Transport, first: bytes, scope: trio.CancelScope) -> None:
        """Pass one connection to `on_done`, or close it. An error affects only this connection."""
        transport: Transport = raw
        is_done = False
        try:
            with scope:
                try:
                    transport = secured = await self._handshake(raw, first)
                    principal = self._tls.principal_of(secured.tls)
                except OSError as error:  # This includes ssl.SSLError.
                    if not is_disconnect(error) and not isinstance(error, ssl.SSLZeroReturnError):
                        self._log_failure(raw.peer_host, explain_handshake_error(error))
                else:
                    # A step in a worker thread finishes even if the connection is evicted in the meantime.
                    await trio.lowlevel.checkpoint_if_cancelled()
                    self._on_done(raw, transport, principal)
                    is_done = True
        except Exception:
            logger.exception("Unexpected error in the TLS handshake with %s", raw.peer_host)
        finally:
            self._waiting_for_peer.discard(raw)
            self.hosts.pop(raw, None)
            if not is_done:
                self._pending.remove(raw)
                transport.close()

    async def _handshake(self, raw: Transport, first: bytes) -> TlsTransport:
        def wait(is_waited_for: bool) -> None:
            if is_waited_for:
                self._waiting_for_peer.add(raw)
            else:
                self._waiting_for_peer.discard(raw)

        await trio.lowlevel.checkpoint_if_cancelled()
        if (reloaded := self._tls.reloaded) is not None and not reloaded.is_set():
            await reloaded.wait()
        on_flight = partial(self._pending.record_progress, raw)
        return await handshake(
            raw,
            self._tls.context,
            self._poller,
            self._together.run,
            first=first,
            wait=wait,
            on_flight=on_flight,
        )

    def _log_failure(self, host: str, cause: str) -> None:
        """Log a failed handshake, less and less often if it repeats."""
        self.failure_count += 1
        times = self._faults.count((host, cause))
        if times and self._host_faults.count(host):
            again = f" (for the {times}th time)" if times > 1 else ""
            logger.warning("Closed a connection from %s on listener %s: %s%s", host, self._name, cause, again)


def explain_handshake_error(error: OSError) -> str:
    """Explain why a handshake failed."""
    if isinstance(error, ssl.SSLEOFError):
        return "the client disconnected during the TLS handshake"
    reason = getattr(error, "reason", None)
    if isinstance(error, ssl.SSLCertVerificationError):
        return describe_rejection(error, is_client=True)
    if reason in KNOWN_CAUSES:
        return f"TLS handshake failed: {KNOWN_CAUSES[reason]}"
    return f"TLS handshake failed: {reason or error}"


CERTIFICATE_REJECTED = (
    "the client rejected this broker's certificate; check its trust store and the certificate's host names"
)
KNOWN_CAUSES = {
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "the client sent no certificate, but ssl.client.auth=required",
    "TLSV1_ALERT_UNKNOWN_CA": "the client does not trust this broker's certificate; add the CA to its trust store",
    "SSLV3_ALERT_CERTIFICATE_UNKNOWN": CERTIFICATE_REJECTED,
    "SSLV3_ALERT_BAD_CERTIFICATE": CERTIFICATE_REJECTED,
    "UNSUPPORTED_PROTOCOL": "the client supports none of the versions in ssl.enabled.protocols",
    "NO_SHARED_CIPHER": "the client has no cipher suite in common with this broker",
}
