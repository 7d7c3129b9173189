"""The decisions of a log comparison: which replicas must report, and which log is the most complete.

leader_election.py says when logs are compared, and server/controller/log_comparison.py requests their ends.

1. The log whose last record has the latest leader epoch wins, and among those the longest. That record may have been
   deleted. An empty log that does not know its epoch is compared with the best other log by end offset: it ends where
   committed records were deleted, so a shorter log is outdated.
2. A clean election needs the reports of all replicas, however long that takes. One that left the ISR long ago may have
   flushed committed records that the others have lost.
3. A former leader may have records of an epoch that no follower fetched, while its successor has committed records of
   earlier epochs at the same offsets. So a replica that is no candidate counts only up to the offset at which it
   diverges from the best candidate. Followers flush each truncation, so a candidate's log is never the obsolete one.
   If the candidates have lost the records at that offset, nothing shows the divergence. The obsolete log then beats only
   another replica that is no candidate, so eligible_leaders.py keeps a flushed copy among the candidates in that case.
4. Kafka's brokers do not report the epoch of their last record, nor do earlier versions of pykbroker that of a deleted
   one. If such a log takes part, only end offsets are compared. Only the candidates count then, because a long log of
   another replica may be an obsolete one.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from pykbroker.core.cluster.image import PartitionImage
from pykbroker.core.controller.partitions_without_logs import has_had_leader

UNKNOWN_EPOCH = -1
"""The log may have records, but its broker cannot tell the epoch of the last."""
NO_RECORD = -2
"""The log is empty, and does not know the epoch of the record before its start."""
ANY_REPLICA_ID = -966
"""The replica ID with which followers respond to OffsetForLeaderEpoch. Clients send the debugging ID -2 by default."""

LogEnd = tuple[int, int]
"""The leader epoch of a log's last record, and its log end offset."""


class LogChoice(NamedTuple):
    """The winner of a log comparison.

    Attributes:
        last_epoch: The latest leader epoch in the compared logs.
        is_clean: The winner has every committed record that any replica has.
    """

    leader: int
    last_epoch: int
    is_clean: bool


def log_end(epoch: int, start_offset: int, end_offset: int) -> LogEnd:
    """Return the report of a log. `epoch` is that of the offset before `end_offset`, or -1 if the log does not know it."""
    return NO_RECORD if epoch < 0 < end_offset <= start_offset else epoch, end_offset


def most_complete(ends: Mapping[int, LogEnd]) -> int:
    """Return the replica that wins by rule 1. Ties go to a log with records, and then to the first."""
    latest = max(epoch for epoch, _ in ends.values())

    def rank(replica: int) -> tuple[int, int, int]:
        epoch, end = ends[replica]
        return latest if epoch == NO_RECORD else epoch, end, epoch

    return max(ends, key=rank)


def awaited_replicas(partition: PartitionImage, ends: Mapping[int, LogEnd]) -> list[int]:
    """Return the replicas whose reports a clean election still needs."""
    if not has_had_leader(partition) and not partition.lost:
        return []  # No replica has a record.
    required = partition.replicas if _has_epochs(ends) else partition.candidates
    return sorted(each for each in required if each not in ends)


def possibly_diverging(partition: PartitionImage, ends: Mapping[int, LogEnd]) -> dict[int, LogEnd]:
    """Return the replicas that rule 3 may apply to, each with the log end that it must contain to count in full."""
    known = [ends[each] for each in partition.candidates if each in ends and each not in partition.lost]
    if not known or (best := max(known))[0] < 0:
        return {}
    return {each: best for each, (epoch, _) in ends.items() if epoch > best[0]}


def counted_end(reported: LogEnd, required: LogEnd, epoch_end: LogEnd) -> LogEnd:
    """Return how far a log counts by rule 3.

    Args:
        reported: The end of the log.
        required: The end of the best candidate's log.
        epoch_end: The log's latest epoch up to that of `required`, and the offset at which that epoch ends.
    """
    # A log that lacks the required epoch has other records in its place, however long its earlier epoch is. Compaction
    # can remove a whole epoch too, but only after a replica has flushed the records that follow it.
    contains_required = epoch_end >= required
    return reported if contains_required else epoch_end


def choose_log(
    partition: PartitionImage, ends: Mapping[int, LogEnd], damaged: Collection[int] = ()
) -> LogChoice | None:
    """Return the most complete of the reported logs, or None if there is none. Ties go to the first undamaged one."""
    if not ends:
        return None
    replicas = sorted(partition.replicas, key=lambda each: each in damaged)
    compared = {each: ends[each] for each in replicas if each in ends}
    if _has_epochs(ends):
        leader = most_complete(compared)
    else:
        leader = max(compared, key=lambda each: (each in partition.candidates, ends[each][1]))
    return LogChoice(
        leader,
        max(UNKNOWN_EPOCH, *(epoch for epoch, _ in ends.values())),
        bool(partition.candidates) and not awaited_replicas(partition, ends),
    )


def _has_epochs(ends: Mapping[int, LogEnd]) -> bool:
    return not any(epoch == UNKNOWN_EPOCH and end for epoch, end in ends.values())
