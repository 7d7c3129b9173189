"""The roles of a replica, and what a leader does when it may have been replaced.

A leader is *in doubt* when another leader may have been elected without its knowledge, usually because its ZooKeeper session
may have expired. Doubt is not a role: a leader in doubt keeps serving clients, but it acknowledges only committed records,
even with `acks=1`. Every electable replica has those records, so no acknowledged record is lost, however long two brokers
both act as the leader. leadership_monitor.py decides when doubt begins and ends. Before a planned change, a leader
*yields* (yielding.py), which is no role either, and affects only Produce requests.

The transitions are methods of `Partition`:

    method                from                to                  cause
    apply_leader_and_isr  any                 LEADER or FOLLOWER  The controller names the leader.
    suspend               LEADER              SUSPENDED           In doubt, and an electable follower has stopped fetching;
                                                                  or the broker shuts down (replication/handover.py).
    resume                SUSPENDED           LEADER              The followers fetch again, or the session has survived.
    resign                LEADER, SUSPENDED   RESIGNED            Metadata recovery needs the log to stop growing.
    apply_metadata        any, if in doubt    DEPOSED             The metadata shows a later leader epoch.
    close                 any                 RESIGNED            The replica is deleted or shut down.
"""

from __future__ import annotations

from enum import Enum, auto


class Role(Enum):
    """What a replica does for its partition. Only a LEADER accepts writes and advances its own high watermark.

    Attributes:
        FOLLOWER: Another broker leads the partition, or none does.
        SUSPENDED: The replica rejects clients, but it still serves and tracks its followers, so it can resume by itself.
        RESIGNED: The replica has forgotten its followers. The controller can reinstate it in the same leader epoch.
        DEPOSED: Like RESIGNED, but only a later leader epoch is accepted. A delayed request for its own epoch would let
            the replica commit records with an obsolete ISR.
    """

    FOLLOWER = auto()
    LEADER = auto()
    SUSPENDED = auto()
    RESIGNED = auto()
    DEPOSED = auto()
