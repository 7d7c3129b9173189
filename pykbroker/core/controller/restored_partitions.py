"""Metadata recovery for one partition: rebuilding its ISR and leader epoch from the replicas' logs.

The metadata was lost or restored from a backup. A replica that was in sync at the time of the backup may lack records
now, and a leader epoch could be assigned twice. So the stored leader and ISR are discarded:

1. Before it registers, each broker reports the end of its log in a field that pykbroker adds to the partition state.
2. When the last replica has reported, the replicas with the most complete logs become the ISR. Logs are compared by
   leader epoch and then by end offset, because a log with a later epoch has all records that were committed before it.
3. The new leader epoch is far above any epoch in the logs. There may have been epochs without records,
   and clients remember them.

Until all reports have arrived, only an unclean election gives the partition a leader. `min.insync.replicas` allows no
shortcut, because the reported logs may be backups, or may have lost records in a power cut.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from pykbroker.core.cluster.image import EMPTY_MAP, NO_LEADER, PartitionImage
from pykbroker.core.controller.leader_election import without_leader
from pykbroker.core.controller.log_choice import most_complete

EPOCHS_SKIPPED = 1000
NO_LOG = (-1, -1)

ReportedLogEnds = Mapping[int, tuple[int, int]]
"""By broker: the leader epoch of its last record and its log end offset, or NO_LOG."""


class ReplicaLogReport(NamedTuple):
    """One broker's report about its log of a partition.

    Attributes:
        log: See `ReportedLogEnds`.
        latest_epoch: The latest leader epoch that the log knows, or -1.
        detected_locally: The broker has detected by itself that the metadata is outdated.
        incarnation: See leader_election.py.
    """

    broker_id: int
    log: tuple[int, int]
    latest_epoch: int
    detected_locally: bool = True
    incarnation: int = 0


def awaiting_reports(partition: PartitionImage) -> PartitionImage:
    """Return the partition without a leader or an ISR, waiting for the reports of all replicas."""
    return without_leader(partition, ())._replace(isr_incarnations=EMPTY_MAP, eligible=())


def apply_report(
    partition: PartitionImage,
    earlier: ReportedLogEnds,
    report: ReplicaLogReport,
    live: Collection[int],
    leader_end: int | None = None,
) -> tuple[PartitionImage, ReportedLogEnds | None]:
    """Apply one report. Return the partition, and the reports so far or None if no more are needed.

    Args:
        live: The registered brokers, which can no longer report.
        leader_end: The log end offset of a current leader that has not noticed the metadata loss, or None.
    """
    broker_id = report.broker_id
    replicas = partition.replicas
    if broker_id not in replicas and report.log != NO_LOG:
        replicas = (*replicas, broker_id)
    partition_epoch = partition.partition_epoch + 1
    partition = partition._replace(replicas=replicas, partition_epoch=partition_epoch, eligible=())
    if partition.leader in live and not (
        shows_later_leader(partition, report) or shows_longer_log(partition, report, leader_end)
    ):
        return partition._replace(isr=tuple(each for each in partition.isr if each != broker_id)), None
    epoch = max(partition.leader_epoch, report.latest_epoch + EPOCHS_SKIPPED)
    reported = {**earlier, broker_id: report.log}
    incarnations = {
        each: partition.isr_incarnations[each] for each in earlier if each in partition.isr_incarnations
    }
    partition = partition._replace(
        leader=NO_LEADER, leader_epoch=epoch, isr_incarnations={**incarnations, broker_id: report.incarnation}
    )
    if any(each not in reported and each not in live for each in replicas):
        return partition._replace(isr=()), reported
    best_end = reported[most_complete(reported)]
    return partition._replace(isr=tuple(each for each in replicas if reported.get(each) == best_end)), None


def shows_later_leader(partition: PartitionImage, report: ReplicaLogReport) -> bool:
    """Return whether the report shows a later leader than the current one, which then lacks records.

    Without a metadata loss, no log knows a later epoch than the metadata, but a follower's log knows the same epoch. So
    an equal epoch counts only if the reporting broker is sure of the loss.
    """
    return report.latest_epoch > partition.leader_epoch - report.detected_locally


def shows_longer_log(partition: PartitionImage, report: ReplicaLogReport, leader_end: int | None) -> bool:
    """Return whether the leader was restored together with the metadata, and has fewer records than the reporter.

    The epoch of such a leader is at least that of the metadata, so only the end offset reveals it. A leader that was
    elected after a recovery has a far higher epoch and is exempt.
    """
    return (
        leader_end is not None
        and report.log[1] > leader_end
        and partition.leader_epoch < report.latest_epoch + EPOCHS_SKIPPED
    )
