"""When a replica must flush: the rule that lets committed records survive a power cut on all machines.

Followers keep their copies in the page cache, because a flush on every replica would double the latency of a write. One
flushed copy is enough, since the most complete log leads after such a power cut (core/controller/log_choice.py). So the
invariant is that **every committed record is on the disk of one of the partition's replicas**:

1. A leader commits a record only when it has flushed it. Its followers fetch meanwhile, so the two waits overlap.
2. Replicas are deleted only after a remaining one has flushed all committed records (remaining_replica.py).
3. A replica that is the whole ISR flushes all its records at once, because the other disks may never return. So does a
   leader with eligible replicas, and it releases them only afterwards (core/controller/eligible_leaders.py).

A new leader with followers does not flush what earlier leaders have committed, until it has a record to commit. Those
leaders have it on their disks. After a failover, the flushes of a thousand idle partitions would delay the busy ones.
upkeep/follower_tails.py keeps that first flush short.

An explicit `flush.messages` replaces this rule. It requires a flush on every replica when that many records are unflushed.

Example: broker 1 flushes and commits the offsets up to 109, and dies. Broker 2 takes over with those records in its page
cache. If all machines lose power now, broker 1 has the most complete log. If broker 2 first commits offset 110, it has
flushed the earlier ones too, and its later leader epoch wins.
"""

from __future__ import annotations

from typing import NamedTuple

from pykbroker.config.topic_settings import NEVER


class FlushRule(NamedTuple):
    """What a replica has to flush.

    Attributes:
        threshold: This many unflushed records require a flush. 0 means that none do.
        covers_committed: They require it even if all of them are committed.
        is_explicit: The threshold is `flush.messages`, so `acks=1` waits for the flush too.
    """

    threshold: int
    covers_committed: bool
    is_explicit: bool = False


NO_FLUSH = FlushRule(0, covers_committed=False)
BEFORE_COMMIT = FlushRule(1, covers_committed=False)
ALL_RECORDS = FlushRule(1, covers_committed=True)


def choose_flush_rule(
    flush_messages: int | None, *, is_temporary: bool, has_led: bool, may_be_last: bool
) -> FlushRule:
    """Return the rule of a replica.

    Args:
        flush_messages: The topic's or the broker's setting, or None if neither is set.
        is_temporary: The broker keeps its data in memory.
        has_led: The replica leads, or has given way without becoming a follower.
        may_be_last: It is the whole ISR, has eligible replicas to release, or is to remain when others are deleted.
    """
    if flush_messages == NEVER:
        return NO_FLUSH
    if flush_messages is not None:
        return FlushRule(flush_messages, covers_committed=True, is_explicit=True)
    if is_temporary:
        return NO_FLUSH
    if may_be_last:
        return ALL_RECORDS
    return BEFORE_COMMIT if has_led else NO_FLUSH
