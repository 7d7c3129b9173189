"""Reads the state of a cluster that a plan starts from: its brokers, partitions, ongoing reassignments and disks."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client import reassignment_requests
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import BrokerUnavailable, CommandError, broker_error
from pykbroker.tools.client.log_dir_requests import LogDirs, describe_log_dirs, is_cordoned, replica_sizes
from pykbroker.tools.client.retries import BRIEF, polls
from pykbroker.tools.client.topic_lookup import partitions_by_key, topic_metadata
from wire.errors import ErrorCode
from wire.messages.metadata import MetadataRequest

if TYPE_CHECKING:
    from pykbroker.tools.client.reassignment_requests import PartitionReassignment
    from wire.messages.metadata import MetadataResponsePartition


class PartitionState(NamedTuple):
    """A partition's replicas.

    Attributes:
        replicas: Where the partition is or, during a reassignment, where it will be. The preferred leader is first.
        holders: The replicas that it had before an ongoing reassignment.
    """

    replicas: list[int]
    holders: list[int]
    leader: int | None
    in_sync: Sequence[int]
    is_moving: bool

    @property
    def brokers(self) -> set[int]:
        return {*self.replicas, *self.holders}

    def destinations(self, target: Sequence[int]) -> list[int]:
        """Return the brokers that must copy the partition for it to have these replicas."""
        return [broker for broker in target if broker not in self.holders]


class Snapshot(NamedTuple):
    """The live brokers, the racks of those that have one, and the partitions."""

    brokers: Sequence[int]
    racks: Mapping[int, str]
    partitions: Mapping[TopicPartition, PartitionState]

    @property
    def assignment(self) -> dict[TopicPartition, list[int]]:
        return {partition: state.replicas for partition, state in self.partitions.items()}

    def partitions_on(self, brokers: Iterable[int]) -> list[TopicPartition]:
        wanted = set(brokers)
        return [partition for partition, state in self.partitions.items() if state.brokers & wanted]

    def partitions_of(self, topics: Collection[str]) -> list[TopicPartition]:
        return [partition for partition in self.partitions if partition[0] in topics]

    def down_brokers(self) -> list[int]:
        """Return the brokers that have replicas, but are not running."""
        with_replicas = {broker for state in self.partitions.values() for broker in state.brokers}
        return sorted(with_replicas.difference(self.brokers))


class Disks:
    """The log directories of the live brokers.

    Attributes:
        cordoned: The brokers that accept no new replicas.
    """

    def __init__(self, log_dirs: Mapping[int, LogDirs]) -> None:
        self.log_dirs = log_dirs
        self.cordoned = [broker for broker, directories in log_dirs.items() if is_cordoned(directories)]
        self._sizes: dict[TopicPartition, dict[int, int]] = {}
        for broker, directories in log_dirs.items():
            for partition, size in replica_sizes(directories).items():
                self._sizes.setdefault(partition, {})[broker] = size

    def topics(self) -> set[str]:
        return {topic for topic, _ in self._sizes}

    def size(self, partition: TopicPartition, state: PartitionState) -> int:
        """Return the bytes of the leader's log, or else of the largest one."""
        sizes = self._sizes.get(partition, {})
        if state.leader in sizes:
            return sizes[state.leader]
        return max(sizes.values(), default=0)

    def missing_bytes(self, partition: TopicPartition, state: PartitionState, broker: int) -> int:
        """Return how much the broker must still copy to have the partition."""
        if broker in state.in_sync:
            return 0
        copied = self._sizes.get(partition, {}).get(broker, 0)
        return max(self.size(partition, state) - copied, 0)


def read_partitions(cluster: Cluster, topics: Iterable[str]) -> dict[TopicPartition, PartitionState]:
    """Return the partitions of those of the topics that exist."""
    ongoing = reassignment_requests.list_reassignments(cluster)
    partitions = partitions_by_key(topic_metadata(cluster, topics).values())
    return {partition: state_of(each, ongoing.get(partition)) for partition, each in partitions.items()}


def read_snapshot(cluster: Cluster) -> Snapshot:
    """Read all partitions, until two readings agree on their replication factors.

    A reassignment that starts or ends between the two requests of a reading makes its old and its new replicas look
    like one long list. A plan would keep that replication factor.
    """
    previous = None
    for _ in polls():
        snapshot = read_snapshot_once(cluster)
        factors = {partition: len(state.replicas) for partition, state in snapshot.partitions.items()}
        if previous is not None and all(
            previous.get(each, factor) == factor for each, factor in factors.items()
        ):
            return snapshot
        previous = factors
    raise CommandError("the partitions keep changing; wait until `pykbroker reassign list` shows none")


def read_snapshot_once(cluster: Cluster) -> Snapshot:
    ongoing = reassignment_requests.list_reassignments(cluster)
    metadata = cluster.metadata(MetadataRequest(topics=None, allow_auto_topic_creation=False))
    for topic in metadata.topics:
        if topic.error_code and not topic.partitions:  # Its replicas could be on any broker.
            raise broker_error(topic.error_code, None, topic.name or "")
    partitions = partitions_by_key(metadata.topics)
    return Snapshot(
        brokers=cluster.nodes(),
        racks={broker.node_id: broker.rack for broker in metadata.brokers if broker.rack},
        partitions={each: state_of(partitions[each], ongoing.get(each)) for each in sorted(partitions)},
    )


def state_of(partition: MetadataResponsePartition, ongoing: PartitionReassignment | None) -> PartitionState:
    replicas = list(partition.replica_nodes)
    holders = replicas
    if ongoing is not None:
        replicas = [broker for broker in ongoing.replicas if broker not in ongoing.removing]
        holders = [broker for broker in ongoing.replicas if broker not in ongoing.adding]
    return PartitionState(
        replicas=replicas,
        holders=holders,
        leader=partition.leader_id if partition.leader_id >= 0 else None,
        in_sync=partition.isr_nodes,
        is_moving=ongoing is not None,
    )


def read_reachable_disks(
    cluster: Cluster, brokers: Iterable[int], partitions: Sequence[TopicPartition] | None = None
) -> Disks:
    """Describe the log directories of those of the brokers that respond, with these partitions or all."""
    log_dirs = {}
    for broker in sorted(set(brokers).intersection(cluster.nodes())):
        with suppress(BrokerUnavailable), cluster.retrier.using(BRIEF):
            log_dirs[broker] = describe_log_dirs(cluster, broker, partitions)
    return Disks(log_dirs)


def read_with_disks(cluster: Cluster, is_involved: Callable[[Snapshot, int], bool]) -> tuple[Snapshot, Disks]:
    """Read all partitions, and the disks of the live brokers that a command involves. All of those must respond."""

    def attempt(_is_retry: bool) -> tuple[Snapshot, Disks]:
        snapshot = read_snapshot(cluster)
        brokers = [broker for broker in snapshot.brokers if is_involved(snapshot, broker)]
        with cluster.retrier.using(cluster.retrier.policy._replace(reconnect_ms=0)):
            return snapshot, Disks({broker: describe_log_dirs(cluster, broker) for broker in brokers})

    # A broker that has just died is listed until its session expires, so a retry starts with a new snapshot.
    return cluster.repeat_read(attempt)


def read_whole_cluster(cluster: Cluster) -> tuple[Snapshot, Disks]:
    """Read all partitions and all disks. Fail if the user may not see some topic."""
    snapshot, disks = read_with_disks(cluster, lambda _snapshot, _broker: True)
    require_all_topics_visible(cluster, snapshot, disks)
    return snapshot, disks


def require_all_topics_visible(cluster: Cluster, snapshot: Snapshot, disks: Disks) -> None:
    """Metadata silently omits the topics that the user may not describe, but their logs reveal them."""
    unlisted = disks.topics().difference(topic for topic, _ in snapshot.partitions)
    for name, topic in sorted(topic_metadata(cluster, unlisted).items()):
        if topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise broker_error(topic.error_code, None, name)
