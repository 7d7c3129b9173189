"""Make clients leave a broker that may be cut off from its cluster (docs/decisions/0018-dead-connections.md).

Such a broker suspends its leaders (replication/leadership_monitor.py), but its metadata still names them. A client that
asks only this broker would never learn of their successors. So the broker follows two rules:

1. After a suspended leader has rejected a request, the next Metadata request on that connection closes it. The client
   then asks another broker. Reconnecting would interrupt the partitions that still work, so there are two exceptions:

   - The broker still leads a partition with in-sync followers, so it is not alone.
   - The connection has recently written to or fetched from a partition of which this broker is the only ISR member.
     No other broker could do that work.

2. A suspended leader rejects a consumer's Fetch if it is the second in a row without any records.

The broker may as well be the only survivor. So its Metadata responses do not change, and a consumer can still read its
backlog, and sees the end of it in the first empty response.
"""

from __future__ import annotations

from collections.abc import Iterable

from pykbroker.api.context import Context
from pykbroker.server.net.connection import Disconnect
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.roles import Role

RECENT_WORK_MS = 60_000


def is_cut_off(partition: Partition) -> bool:
    """Return whether a leader is suspended because it has lost both the metadata store and a follower."""
    return partition.in_doubt and partition.role is Role.SUSPENDED


def record_rejection(ctx: Context, topic: str | None, index: int) -> None:
    """Record that the client gets an error for a partition."""
    partition = None if topic is None else ctx.broker.replicas.get(topic, index)
    if partition is not None and is_cut_off(partition):
        ctx.rejected_by = partition


def record_fetch(ctx: Context, partitions: Iterable[Partition]) -> None:
    """Record that a consumer fetches these partitions without an error. `Appender.write` records the writes."""
    if any(each.is_leader and len(each.isr) == 1 for each in partitions):
        ctx.served_alone_ms = ctx.connection.last_active_ms


def disconnect_if_stranded(ctx: Context) -> None:
    """Apply rule 1 to a Metadata request, by raising Disconnect."""
    partition = ctx.rejected_by
    ctx.rejected_by = None
    if partition is None or not is_cut_off(partition):
        return
    served_ms = ctx.served_alone_ms
    if served_ms is not None and ctx.connection.last_active_ms - served_ms <= RECENT_WORK_MS:
        return
    if not any(map(_leads_in_sync_followers, ctx.broker.replicas)):
        raise Disconnect(
            "this broker may have been replaced as a leader, so the client must ask another for metadata"
        )


def _leads_in_sync_followers(partition: Partition) -> bool:
    """Return whether a leader has in-sync followers. If one had stopped fetching, the leader would be suspended."""
    followers = partition.followers
    return partition.is_leader and followers is not None and len(followers.isr) > 1
