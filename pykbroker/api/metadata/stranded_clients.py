"""Make clients leave a broker that may be cut off from its cluster (docs/decisions/0018-dead-connections.md).

Such a broker suspends its leaders (replication/leadership_monitor.py), but its metadata still names them. A client that
asks only this broker would never learn of their successors. So the broker follows two rules:

1. After a suspended leader has rejected a request, the next Metadata request on that connection closes it. The client
   then asks another broker. Reconnecting would interrupt the partitions that still work, so there are two exceptions:

   - The broker still leads a partition with in-sync followers, so it is not alone.
   - The connection uses a partition of which this broker is the only ISR member, and was opened after the *search time*.
     The client has then probably found no other broker. That is a guess, so the exception ends after `KEEP_MS`.

2. A suspended leader rejects a consumer's Fetch if it is the second in a row without any records.

The broker may as well be the only survivor. So its Metadata responses do not change, and a consumer can still read its
backlog, and sees the end of it in the first empty response.

The search time starts when the followers fall silent. The other brokers may need several seconds to elect new leaders, and
a client that asks them too early returns to this broker. So the search time lasts `SEARCH_MS`. It ends at once if they
refuse connections, as stopped brokers do.
"""

from __future__ import annotations

from collections.abc import Iterable

from pykbroker.api.context import Context
from pykbroker.server.net.connection import Disconnect
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.roles import Role

SEARCH_MS = 60_000
KEEP_MS = 60_000


def is_cut_off(partition: Partition) -> bool:
    """Return whether a leader is suspended because it has lost both the metadata store and a follower."""
    return partition.in_doubt and partition.role is Role.SUSPENDED


def record_rejection(ctx: Context, topic: str | None, index: int) -> None:
    """Record that the client gets an error for a partition."""
    partition = None if topic is None else ctx.broker.replicas.get(topic, index)
    if partition is not None and is_cut_off(partition):
        ctx.client.rejected_by = partition


def record_fetch(ctx: Context, partitions: Iterable[Partition]) -> None:
    """Record that a consumer fetches these partitions without an error. `Appender.write` records the writes."""
    if any(each.is_leader and len(each.isr) == 1 for each in partitions):
        ctx.client.is_served_alone = True


def disconnect_if_stranded(ctx: Context) -> None:
    """Apply rule 1 to a Metadata request, by raising Disconnect."""
    partition = ctx.client.rejected_by
    ctx.client.rejected_by = None
    if partition is None or not is_cut_off(partition):
        return
    if ctx.client.is_served_alone and _has_searched_recently(ctx, partition):
        return
    if not any(map(_leads_in_sync_followers, ctx.broker.replicas)):
        raise Disconnect(
            "this broker may have been replaced as a leader, so the client must ask another for metadata"
        )


def _has_searched_recently(ctx: Context, partition: Partition) -> bool:
    """Return whether the connection was opened after the search time, and less than `KEEP_MS` ago."""
    replication = ctx.broker.replication
    if replication is None or partition.followers is None:
        return False
    if ctx.connection.last_active_ms - ctx.client.first_request_ms >= KEEP_MS:
        return False
    search_ms = 0 if replication.fetchers.do_all_leaders_refuse() else SEARCH_MS
    return partition.followers.has_silent_follower(
        ctx.client.first_request_ms - search_ms, counts_eligible=False
    )


def _leads_in_sync_followers(partition: Partition) -> bool:
    """Return whether a leader has in-sync followers. If one had stopped fetching, the leader would be suspended."""
    followers = partition.followers
    return partition.is_leader and followers is not None and len(followers.isr) > 1
