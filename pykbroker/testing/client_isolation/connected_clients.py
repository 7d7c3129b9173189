"""Shields connected clients from a test's clock jumps.

A jump triggers everything that becomes due: retention, expiry, and the timeouts of clients that are gone. A running
program, however, cannot send heartbeats for the skipped days, and would be removed from its group. So every deadline
that waits for a connected client is postponed by the length of the jump: its sessions, its part in a rebalance, its
transactions and its record locks.

A client counts as connected until it closes the connection that it used last. If the broker closed that connection, the
client is expected to reconnect.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from pykbroker.api.context import Context
from pykbroker.api.dispatching.bound_apis import BoundApi, Hooks
from pykbroker.core.groups.commands import SessionExpired
from pykbroker.server.net.connection import Connection

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server

    Name = tuple[str, ...]

MAX_TRACKED_CLIENTS = 10_000  # The least recently active are dropped.

SENDER_FIELDS = {
    **dict.fromkeys(("JoinGroup", "SyncGroup", "Heartbeat", "OffsetCommit"), ("group_id", "member_id")),
    **dict.fromkeys(("ConsumerGroupHeartbeat", "ShareGroupHeartbeat"), ("group_id", "member_id")),
    "StreamsGroupHeartbeat": ("group_id", "member_id"),
    **dict.fromkeys(("InitProducerId", "AddOffsetsToTxn", "EndTxn", "Produce"), ("transactional_id",)),
    "AddPartitionsToTxn": ("v3_and_below_transactional_id",),
}
"""The APIs of group members and transactional producers, with the fields that identify the sender."""


class ConnectedClients:
    """Tracks which group members and transactional IDs have a connected client."""

    def __init__(self) -> None:
        self._connections: dict[Name, Connection | None] = {}  # None: the client has disconnected.
        self._watched: set[Connection] = set()

    def wrap_handler(self, bound: BoundApi) -> Hooks:
        """Return the hook that records the sender's connection. A cached Produce request has no transactional ID."""
        handle = bound.handle
        fields = SENDER_FIELDS.get(bound.api.name)
        if fields is None:
            return Hooks()

        def handle_and_track(ctx: Context, request: Any) -> Any:
            if getattr(request, fields[0]) is not None:  # Otherwise it is a producer without transactions.
                self._track(tuple(getattr(request, field) for field in fields), ctx.connection)
            return handle(ctx, request)

        return Hooks(handle_and_track)

    def _track(self, name: Name, connection: Connection) -> None:
        self._connections.pop(name, None)
        self._connections[name] = connection
        if len(self._connections) > MAX_TRACKED_CLIENTS:
            least_recent = next(iter(self._connections))
            del self._connections[least_recent]
        if connection not in self._watched:
            self._watched.add(connection)
            connection.when_closed(self._on_close)

    def _on_close(self, connection: Connection) -> None:
        self._watched.discard(connection)
        if connection.ended:  # The client closed it, and not the broker.
            for name, current in self._connections.items():
                if current is connection:
                    self._connections[name] = None

    def postpone(self, server: Server, seconds: float) -> None:
        """Postpone the deadlines of connected clients. Call it just before the clock jumps by `seconds`."""
        server.groups.postpone_timers(seconds, self._should_postpone)
        server.transactions.postpone_timers(seconds, self._should_postpone)
        if server._sharing is not None:
            server._sharing.manager.postpone_timers(seconds)
        milliseconds = round(seconds * 1000)
        machines: Iterable[Any] = server.transactions.loaded_machines()
        # Transactional IDs expire after a week without use.
        for machine in machines:
            for name, transaction in machine.transactions.items():
                if self._connections.get((name,)) is not None:
                    updated_ms = transaction.updated_ms + milliseconds
                    machine.transactions[name] = transaction._replace(updated_ms=updated_ms)
        for listener in server.ports.listeners:
            for connection in listener.connections:
                connection.postpone_idle_timeout(milliseconds)
                if hasattr(connection.service, "postpone"):  # A SASL session with a limited lifetime.
                    connection.service.postpone(milliseconds)

    def _should_postpone(self, command: Any) -> bool:
        """Return whether a coordinator's timer command is a timeout of a connected client."""
        if hasattr(command, "transactional_id"):
            return self._connections.get((command.transactional_id,)) is not None
        if not hasattr(command, "group_id"):
            return False
        if not isinstance(command, SessionExpired):
            return True  # A member that is gone blocks its group only until its session expires.
        return self._member_connection(command.group_id, command.member_id) is not None

    def open_connection(self, group_id: str, member_id: str) -> Connection | None:
        """Return the connection of a group member, or None if its client is not connected."""
        connection = self._member_connection(group_id, member_id)
        return None if connection is None or connection.ended else connection

    def is_connected(self, group_id: str, member_id: str) -> bool:
        return self.open_connection(group_id, member_id) is not None

    def _member_connection(self, group_id: str, member_id: str) -> Connection | None:
        joining = self._connections.get((group_id, ""))  # A joining member may not have sent its ID yet.
        return self._connections.get((group_id, member_id), joining)
