"""The quorum rule: which sets of servers may decide for the whole ensemble.

A majority may decide because any two majorities share a server, and that server remembers what was committed and which epoch
it has accepted. A server that may have forgotten either is *provisional*. That is the case for every server of a new
ensemble, and for a server whose disk was replaced, whose log lost its tail, that ran standalone, or whose voter set changed.

    A quorum is a majority of all voters, not counting provisional ones; or all voters.

If all voters are present, nothing that was committed can be anywhere else, and the latest history among them contains it. So
a new ensemble starts when all of its servers are up, and one that grows from a single server takes over that server's data.

A provisional server may lead only if the full members are not a majority. Its history can look later than theirs and still
lack committed transactions, because a standalone server assigns zxids that the ensemble also uses.

A provisional server follows a leader like any other. It becomes a full member once every voter has acknowledged a
transaction that was proposed after it joined. It then has everything that was committed before, and an epoch that
its lost disk had accepted no longer matters: the candidate for that later epoch would not have acknowledged a
transaction of this one.

Fewer than all voters would not do. A partitioned server may be a candidate for a later epoch and count on the acceptance of
the lost disk. If the provisional server also counted for the others, one more acceptance would let that candidate lead
without what the others have committed since.

So a quorum never misses a committed transaction, as long as fewer than a majority are provisional at a time. Take the
servers that acknowledged it and the servers that elect. If either set is all voters, one of the electors still has the
transaction. Otherwise both sets are majorities and share a server, which has kept its disk or has been synchronized again.

Apache ZooKeeper has no provisional servers, so the rule is off in ensembles that it can join (`Replica.is_provisional`).
"""

from __future__ import annotations

from collections.abc import Collection, Set


def is_quorum(servers: Collection[int], voters: Collection[int], provisional: Set[int]) -> bool:
    """Return whether `servers`, which must be distinct voters, may decide for all."""
    return len(servers) == len(voters) or has_member_majority(servers, voters, provisional)


def has_member_majority(servers: Collection[int], voters: Collection[int], provisional: Set[int]) -> bool:
    """Return whether the full members among `servers` are a majority of the voters."""
    return is_majority(sum(each not in provisional for each in servers), len(voters))


def is_majority(count: int, size: int) -> bool:
    return count > size // 2
