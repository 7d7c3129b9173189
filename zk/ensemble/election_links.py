"""The connections that carry election notifications between servers (QuorumCnxManager).

Each pair of servers has one connection, which the server with the higher ID opens. A server that is dialed by a lower ID
closes that connection and dials back. Only the latest notification for a peer matters, so only that one is kept, and every
new connection starts with it. The election itself resends what is lost (election.py).

A connection is idle between elections, so it may have died unnoticed, and after an outage TCP may not retransmit for
minutes. A server that is looking for a leader therefore dials a silent peer again. It keeps the old connection until the new
one replaces it. The peer may only be slow, so each greeting doubles the pause before the next.
"""

from __future__ import annotations

import logging
import math
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress

import trio

from zk.ensemble import packets
from zk.ensemble.config import Connect, EnsembleConfig
from zk.ensemble.election import MAX_RESEND_S
from zk.ensemble.identity import IdentityMismatch, PeerVerifier
from zk.ensemble.packets import Notification, PeerState, ProtocolError
from zk.ensemble.peer_log import RateLimitedLog, describe
from zk.jute import INT

logger = logging.getLogger(__name__)

CONNECT_TIMEOUT_S = 5.0
GREETING_TIMEOUT_S = 5.0
FIRST_SILENCE_S = 0.5  # A peer responds to the first vote of an election, or sends its own.
SILENCE_S = MAX_RESEND_S + 0.2  # After that, a peer that is looking too may only repeat its vote.
MIN_REDIAL_S = 1.0
MAX_REDIAL_S = 5.0
MAX_LOGGED_ADDRESS = 300
INTERNAL_ERROR = "Closing an election connection after an internal error"

LINK_ERRORS = ProtocolError, OSError, trio.BrokenResourceError, trio.ClosedResourceError, trio.TooSlowError


class _Link:
    def __init__(self, stream: trio.abc.Stream) -> None:
        self.stream = stream
        self.scope = trio.CancelScope()
        self.has_news = trio.Event()


class _Contact:
    """Whether a peer responds in the current election, and when it may be dialed again."""

    def __init__(self) -> None:
        self._waiting_since = math.inf
        self._silence_s = FIRST_SILENCE_S
        self._next_dial_at = -math.inf
        self._pause_s = MIN_REDIAL_S

    @property
    def is_silent(self) -> bool:
        return trio.current_time() >= self._waiting_since + self._silence_s

    @property
    def may_dial(self) -> bool:
        return trio.current_time() >= self._next_dial_at

    def expect_notification(self) -> None:
        self._waiting_since = min(self._waiting_since, trio.current_time())

    def record_notification(self) -> None:
        self._waiting_since = math.inf
        self._silence_s = SILENCE_S

    def record_greeting(self) -> None:
        self._next_dial_at = trio.current_time() + self._pause_s
        self._pause_s = min(2 * self._pause_s, MAX_REDIAL_S)


class ElectionLinks:
    """One server's election connections to all others.

    Args:
        on_notification: Called with the sender's server ID and each notification that arrives.
    """

    def __init__(
        self,
        config: EnsembleConfig,
        connect: Connect,
        verifier: PeerVerifier,
        on_notification: Callable[[int, Notification], None],
    ) -> None:
        self._config = config
        self._server_id = config.server_id
        self._connect = connect
        self._verifier = verifier
        self._on_notification = on_notification
        self._latest: dict[int, bytes] = {}
        self._links: dict[int, _Link] = {}
        self._dialing: set[int] = set()
        self._contacts: defaultdict[int, _Contact] = defaultdict(_Contact)
        self._failures: dict[int, str] = {}  # why the latest connection to a server failed
        self._log = RateLimitedLog(logger)
        self._nursery: trio.Nursery

    async def run(
        self,
        listener: trio.abc.Listener[trio.abc.Stream],
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Accept and maintain connections until cancelled."""
        async with trio.open_nursery() as self._nursery:
            task_status.started()
            await trio.serve_listeners(self._serve_accepted, [listener])

    def describe_unreachable(self) -> list[str]:
        """Return the name, address and latest failure of each server that has no connection or is silent."""
        return [
            f"{self._config.name_of(server_id)} at {address.host}:{address.election_port}"
            f" ({self._failures.get(server_id, 'no response')})"
            for server_id, address in sorted(self._config.servers.items())
            if server_id != self._server_id and self._is_unreachable(server_id)
        ]

    def _is_unreachable(self, server_id: int) -> bool:
        return server_id not in self._links or self._contacts[server_id].is_silent

    def send(self, server_id: int, notification: Notification) -> None:
        self._latest[server_id] = packets.pack_notification(notification)
        link = self._links.get(server_id)
        if link is not None:
            link.has_news.set()
        contact = self._contacts[server_id]
        if notification.state == PeerState.LOOKING:
            contact.expect_notification()
        if self._is_unreachable(server_id) and contact.may_dial:
            self._start_dialing(server_id)

    def discard_notifications(self) -> None:
        """Keep new connections from starting with a notification that no longer holds, and expect no response to it."""
        self._latest.clear()
        self._contacts.clear()

    def _start_dialing(self, server_id: int) -> None:
        if server_id not in self._dialing and not self._nursery.cancel_scope.cancel_called:
            self._dialing.add(server_id)
            self._nursery.start_soon(self._dial, server_id)

    async def _dial(self, server_id: int) -> None:
        own = self._config.servers[self._server_id]
        peer = self._config.servers[server_id]
        address = f"{own.host}:{own.election_port}"
        stream = None
        try:
            try:
                with trio.fail_after(CONNECT_TIMEOUT_S):
                    stream = await self._connect(peer.host, peer.election_port)
                    identity = self._verifier.own_identity()
                    await stream.send_all(packets.pack_greeting(self._server_id, address, identity))
            finally:
                self._dialing.discard(server_id)
            self._contacts[server_id].record_greeting()
            if server_id < self._server_id:
                await self._run_link(server_id, stream)
            elif identity is not None:  # The peer sends its identity, closes the connection and dials back.
                with trio.fail_after(GREETING_TIMEOUT_S):
                    self._verifier.verify_dialed(
                        server_id, packets.parse_identity_frame(await _read_frame(stream))
                    )
        except LINK_ERRORS as error:
            self._record_failure(server_id, error)
        except Exception:
            logger.exception(INTERNAL_ERROR)
        finally:
            if stream is not None:
                await trio.aclose_forcefully(stream)

    def _record_failure(self, server_id: int, error: BaseException) -> None:
        self._failures[server_id] = describe(error)
        logger.debug("The election connection to %s failed: %s", self._config.name_of(server_id), error)

    async def _serve_accepted(self, stream: trio.abc.Stream) -> None:
        try:
            await self._accept(stream)
        except Exception:
            logger.exception(INTERNAL_ERROR)

    async def _accept(self, stream: trio.abc.Stream) -> None:
        try:
            with trio.fail_after(GREETING_TIMEOUT_S):
                server_id = await self._read_greeting(stream)
        except IdentityMismatch:  # The verifier has logged it.
            # Closing with unread data would reset the connection, perhaps before the peer has read this server's identity.
            with trio.move_on_after(GREETING_TIMEOUT_S), suppress(*LINK_ERRORS):
                while await stream.receive_some():
                    pass
            return
        except LINK_ERRORS as error:
            self._log.warning("Closing a connection to the election port: %s", describe(error))
            return
        if server_id > self._server_id:
            await self._run_link(server_id, stream)
            return
        await trio.aclose_forcefully(stream)
        self._start_dialing(server_id)

    async def _read_greeting(self, stream: trio.abc.Stream) -> int:
        """Exchange identities with a server that has connected, and return its ID."""
        server_id, length = packets.parse_greeting_header(await _read(stream, packets.GREETING_HEADER_BYTES))
        address, identity = packets.parse_greeting_body(await _read(stream, length))
        own_identity = self._verifier.own_identity()
        if identity is not None and own_identity is not None:
            # This comes first so that the peer can log a mismatch too.
            await stream.send_all(packets.pack_identity_frame(own_identity))
        self._verifier.verify(server_id, identity)
        if server_id not in self._config.servers or server_id == self._server_id:
            raise ProtocolError(
                f"{address[:MAX_LOGGED_ADDRESS]!r} claims to be server {server_id}, which is not a peer of this server;"
                " configure the same list of servers everywhere"
            )
        return server_id

    async def _run_link(self, server_id: int, stream: trio.abc.Stream) -> None:
        previous = self._links.get(server_id)
        link = self._links[server_id] = _Link(stream)
        if previous is not None:
            previous.scope.cancel()
        try:
            with link.scope:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._write_notifications, server_id, link)
                    await self._read_notifications(server_id, stream)
        except* LINK_ERRORS as group:
            self._record_failure(server_id, group)
        finally:
            if self._links.get(server_id) is link:
                del self._links[server_id]
            await trio.aclose_forcefully(stream)

    async def _read_notifications(self, server_id: int, stream: trio.abc.Stream) -> None:
        while True:
            frame = await _read_frame(stream)
            identity = packets.parse_identity_frame(frame)
            if identity is not None:  # Only the server that was dialed sends one.
                self._verifier.verify_dialed(server_id, identity)
                continue
            notification = packets.parse_notification(frame)
            self._contacts[server_id].record_notification()
            self._failures.pop(server_id, None)
            # A server without a cluster ID can relay votes for a server of another cluster, which could never lead this one.
            # Such a vote counts as an abstention.
            if notification.leader in self._verifier.rejected and notification.leader not in self._links:
                notification = notification._replace(
                    state=PeerState.LOOKING, leader=server_id, epoch=0, zxid=0
                )
            self._on_notification(server_id, notification)

    async def _write_notifications(self, server_id: int, link: _Link) -> None:
        while True:
            latest = self._latest.get(server_id)
            if latest is not None:
                await link.stream.send_all(latest)
            await link.has_news.wait()
            link.has_news = trio.Event()


async def _read_frame(stream: trio.abc.Stream) -> bytes:
    (length,) = INT.unpack(await _read(stream, INT.size))
    if not 0 < length <= packets.MAX_NOTIFICATION_BYTES:
        raise ProtocolError(f"it sent a notification of {length} bytes")
    return await _read(stream, length)


async def _read(stream: trio.abc.Stream, count: int) -> bytes:
    """Read exactly `count` bytes, or raise BrokenResourceError at the end of the stream."""
    data = bytearray()
    while len(data) < count:
        piece = await stream.receive_some(count - len(data))
        if not piece:
            raise trio.BrokenResourceError("it closed the connection")
        data += piece
    return bytes(data)
