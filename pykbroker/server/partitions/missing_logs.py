"""The replicas that get no new log, because the missing one may be the last with all records.

A broker that starts without a log leaves the partition's ISR, even as its last member
(core/controller/partitions_without_logs.py). An empty log in its place could hide the real one when the disk returns. So
the log is not created, and an unfinished copy from a log directory move does not take its name, until the partition has a
candidate again. That takes an unclean election, or the return of another replica's disk.

The partition state is the only record of this, so the wait survives any number of restarts.

Example: orders-0 has one replica, and its disk is not mounted. The broker writes the leader epoch 8 with an empty ISR, and
creates no log. A late command that makes it the leader in epoch 7 changes nothing. An unclean election asks for the log's
end, gets offset 0, and makes the broker the leader in epoch 9. Only then is the log created.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.words import join_first
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.controller.log_choice import LogEnd
from pykbroker.core.controller.partitions_without_logs import awaits_lost_log
from pykbroker.core.replication.replica_commands import HostReplica

ACCEPT_LOSS = "pykbroker kafka-leader-election --election-type unclean --all-topic-partitions"


class LogWithheld(Exception):
    """The replica gets no log yet."""


class MissingLog(NamedTuple):
    """A log that is not created yet.

    Attributes:
        leader_epoch: That of the partition at startup.
        end: What a log comparison gets: the end of an empty log, or of the copy from an unfinished move.
    """

    topic_id: bytes
    leader_epoch: int
    end: LogEnd

    def is_released_by(self, command: HostReplica) -> bool:
        if command.topic_id != self.topic_id:
            return True
        return command.partition.leader_epoch > self.leader_epoch and bool(command.partition.candidates)


def find_waiting_partitions(image: ClusterImage, broker_id: int) -> list[TopicPartition]:
    """Return the offline partitions whose logs this broker has lost."""
    return [
        (topic.name, partition.index)
        for topic in image.topics.values()
        for partition in topic.partitions
        if awaits_lost_log(partition, broker_id)
    ]


def describe_missing_logs(keys: Collection[TopicPartition], paths: Sequence[str]) -> str:
    """Return the problem and its remedies, for the log and /health."""
    names = join_first([f"{topic}-{index}" for topic, index in sorted(keys)])
    return (
        f"{len(keys)} partitions are offline because their logs are missing from {' or '.join(paths)}, or outdated, and"
        f" no other replica is in sync ({names}). If a disk is not mounted, stop this broker, mount it and start the"
        f" broker again. To give up the missing records instead, start all replicas and run `{ACCEPT_LOSS}`"
    )
