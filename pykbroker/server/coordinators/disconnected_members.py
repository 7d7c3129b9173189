"""Ends the sessions of group members whose process is gone, so that a restarted consumer need not wait for them.

This is `pykbroker.group.expire.disconnected.members`. Kafka has no counterpart: it always waits for the session timeout.

A member is *disconnected* if its client has closed every connection on which it identified itself. A connection that the
broker closed says nothing about the client. A join starts a watch of its group, which lasts until the rebalance is over
and no member is disconnected. The watch sends the same command as the session timer, so a client that was alive after
all rejoins as after any expiry. Static members are exempt, because their sessions are meant to outlast a restart.
So is a member that has once returned after the grace period: two clients that close idle connections between their
heartbeats would otherwise expire each other with every join.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.program_log import get_logger
from pykbroker.core.groups.classic.group import ClassicGroup
from pykbroker.core.groups.commands import SessionExpired
from pykbroker.core.groups.consumer.group import ConsumerGroup
from pykbroker.core.groups.machine import GroupCommand, GroupMachine
from pykbroker.core.groups.records import Record
from pykbroker.errors import ApiError
from pykbroker.server.coordinators.shard import Shard
from pykbroker.server.net.connection import Connection

logger = get_logger(__name__)

RECONNECT_GRACE_MS = 2000
CHECK_INTERVAL_S = 0.2
MAX_TRACKED_MEMBERS = 1000  # The least recently active are dropped, and so keep their sessions.


@dataclass
class TrackedMember:
    """The connections of a member at the time of its last request."""

    connections: set[Connection]
    reconnects_late: bool = False
    is_expiry_logged: bool = False

    def disconnected_since_ms(self) -> int | None:
        times = []
        for connection in self.connections:
            if connection.peer_closed_ms is None:
                return None
            times.append(connection.peer_closed_ms)
        return max(times)


class DisconnectedMembers:
    """Tracks the connections of classic and KIP-848 members, and expires the disconnected ones after a join."""

    def __init__(
        self, shard_for: Callable[[str], Shard[GroupCommand, Record]], nursery: trio.Nursery, clock: Clock
    ) -> None:
        self._shard_for = shard_for
        self._nursery = nursery
        self._clock = clock
        self._members: dict[tuple[str, str], TrackedMember] = {}  # By group ID and member ID.
        self._watched_groups: set[str] = set()

    def track(self, group_id: str, member_id: str, connection: Connection) -> None:
        """Record that a member uses a connection."""
        member = TrackedMember({connection})
        known = self._members.pop((group_id, member_id), None)
        if known is not None:
            member.connections.update(each for each in known.connections if not each.ended)
            since_ms = known.disconnected_since_ms()
            is_late = since_ms is not None and self._clock.monotonic_ms() - since_ms >= RECONNECT_GRACE_MS
            member.reconnects_late = known.reconnects_late or (is_late and not connection.ended)
        self._members[group_id, member_id] = member
        if len(self._members) > MAX_TRACKED_MEMBERS:
            least_recent = next(iter(self._members))
            del self._members[least_recent]

    def before_join(self, group_id: str) -> None:
        """Expire the members that are already due, so that the new one gets their partitions at once, and start a watch."""
        if group_id not in self._watched_groups:
            self._expire_due_members(group_id)
            self._watched_groups.add(group_id)
            self._nursery.start_soon(self._watch, group_id)

    async def _watch(self, group_id: str) -> None:
        needs_watch = True
        while needs_watch:
            await trio.sleep(CHECK_INTERVAL_S)
            needs_watch = self._expire_due_members(group_id)
        self._watched_groups.remove(group_id)

    def _expire_due_members(self, group_id: str) -> bool:
        """Expire the members whose grace period is over, and return whether the group needs another check."""
        try:
            shard = self._shard_for(group_id)
        except ApiError:  # This broker is not the coordinator.
            return False
        assert isinstance(shard.machine, GroupMachine)
        group = shard.machine.groups.get(group_id)
        if not isinstance(group, ClassicGroup | ConsumerGroup):
            return False
        needs_watch = group.state.value not in ("Stable", "Empty")
        for member_id in dynamic_member_ids(group):
            member = self._members.get((group_id, member_id))
            if member is None or member.reconnects_late:
                continue
            if (since_ms := member.disconnected_since_ms()) is None:
                continue
            # A member whose JoinGroup or SyncGroup is parked does not expire, so the command may have to be repeated.
            needs_watch = True
            disconnected_ms = self._clock.monotonic_ms() - since_ms
            if disconnected_ms < RECONNECT_GRACE_MS:
                continue
            if not member.is_expiry_logged:
                member.is_expiry_logged = True
                logger.warning(
                    "Expiring the session of member %s of group %s: it disconnected %.0f s ago without leaving, and"
                    " another member is joining. Kafka would wait for the session timeout"
                    " (pykbroker.group.expire.disconnected.members)",
                    member_id,
                    group_id,
                    disconnected_ms / 1000,
                )
            shard.send(SessionExpired(group_id, member_id))
        return needs_watch


def dynamic_member_ids(group: ClassicGroup | ConsumerGroup) -> list[str]:
    """Return the members without an instance ID, including those that have only received their member ID so far."""
    member_ids = set(group.members) - set(group.static_ids.values())
    if isinstance(group, ClassicGroup):
        member_ids |= group.pending_ids
    return sorted(member_ids)
