"""Which of a group's timers must pause while a request waits for the coordinator's log.

A broker responds to a connection's requests in order. While an offset commit waits for a flush, the member's next heartbeat
therefore stays unread on that connection, and the coordinator cannot tell it from a member that is gone. So the time
for which a request waits does not count against its sender. The other members' timers keep running, because in a busy group
some request is always waiting, and a dead member would otherwise keep its partitions.

A wait of LONG_WAIT_MS or more also pauses the timers that others depend on: the rebalance timeouts, and all sessions if the
request names no member. These *shared* timers pause for only a few flushes each time they are set, because one client
could otherwise stop them for as long as the disk is slow.

Example: A and B have sessions of 10 s, and both send a heartbeat at 0 s. B then dies. At 2 s, A commits an offset, whose
flush takes 23 s. A's session now ends at 33 s, and its heartbeat is read at 25 s. B is removed after the flush.
"""

from __future__ import annotations

from collections.abc import Iterator

from pykbroker.core.coordinator_machine import BlockedTimer
from pykbroker.core.groups.classic.group import ClassicGroup
from pykbroker.core.groups.commands import CommandForGroup, FetchOffsets, Join
from pykbroker.core.groups.consumer.commands import ConsumerHeartbeat
from pykbroker.core.groups.decision_context import SESSION
from pykbroker.core.groups.group import Group
from pykbroker.core.groups.membership import JOIN, REVOCATION, SYNC

LONG_WAIT_MS = 1_000
ANONYMOUS_MEMBER_COMMANDS = (FetchOffsets, Join, ConsumerHeartbeat)
"""The commands that a member may send without its ID."""


def blocked_timers(group: Group, commands: list[CommandForGroup], waited_ms: float) -> Iterator[BlockedTimer]:
    """Yield each timer that must not count the wait of these requests. It may not be running."""
    senders = {getattr(command, "member_id", "") for command in commands} - {""}
    for member_id in senders:
        yield BlockedTimer((SESSION, group.group_id, member_id), is_shared=False)
    if waited_ms < LONG_WAIT_MS:
        return

    member_ids = set(senders)
    if any(map(is_from_unknown_member, commands)):
        member_ids.update(group.members)
        if isinstance(group, ClassicGroup):
            member_ids.update(group.pending_ids)
    for member_id in member_ids - senders:
        yield BlockedTimer((SESSION, group.group_id, member_id), is_shared=True)
    for member_id in member_ids:
        for kind in (REVOCATION, JOIN, SYNC):
            yield BlockedTimer((kind, group.group_id, member_id), is_shared=True)
    if member_ids and isinstance(group, ClassicGroup):
        yield BlockedTimer(group.join_key, is_shared=True)
        yield BlockedTimer(group.sync_key, is_shared=True)


def is_from_unknown_member(command: CommandForGroup) -> bool:
    return isinstance(command, ANONYMOUS_MEMBER_COMMANDS) and not getattr(command, "member_id", "")
