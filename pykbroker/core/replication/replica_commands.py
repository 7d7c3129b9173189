"""The controller's commands to a broker about its replicas, and how they follow from a change of the metadata image.

A broker opens and deletes logs only on such commands, and never because a topic is missing from an image, which may be
stale or partly loaded. A set of commands carries the controller epoch, so that the broker can reject a former
controller's. Each command carries the partition's leader epoch. A controller passes them directly to its own broker,
and sends them to other brokers as LeaderAndIsr and StopReplica requests.

A broker that was down while a topic was deleted learns of the deletion when it returns (`ClusterImage.deleted`).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from pykbroker.core.cluster.image import NO_LEADER, BrokerImage, ClusterImage, PartitionImage, TopicImage
from pykbroker.core.controller.eligible_leaders import has_unaware_leader
from pykbroker.core.controller.leader_election import trusted_replicas

# The leader epoch of a command that belongs to a topic deletion (Kafka: LeaderAndIsr.EpochDuringDelete).
EPOCH_DURING_DELETE = -2


class HostReplica(NamedTuple):
    """Open a log for this partition, and lead or follow as its state says. This is one entry of a LeaderAndIsr request."""

    topic: str
    topic_id: bytes
    partition: PartitionImage


class StopReplica(NamedTuple):
    """Stop serving this partition, and delete its log if `deletes` is set.

    With `sets_aside`, a log that has records becomes a stray log instead (see `may_hold_last_copy`).
    """

    topic: str
    index: int  # type: ignore[assignment]  # This hides tuple.index.
    leader_epoch: int
    deletes: bool
    sets_aside: bool = False


class ReplicaCommands(NamedTuple):
    """The commands for one broker. `configs` has the new or changed configurations of the topics that it hosts."""

    controller_epoch: int
    configs: Mapping[str, Mapping[str, str]]
    stop: tuple[StopReplica, ...]
    host: tuple[HostReplica, ...]


def commands_for(broker_id: int, old: ClusterImage, new: ClusterImage) -> ReplicaCommands:
    """Return the commands for one broker when the metadata changes from `old` to `new`."""
    configs: dict[str, Mapping[str, str]] = {}
    stop: list[StopReplica] = []
    hold: list[HostReplica] = []
    changed = new.topics_changed_since(old)
    for topic, after in changed:
        if topic is not None and after is None:
            # If the topic's znodes vanished without a deletion, the logs are kept.
            deletes = topic.topic_id in new.deleted
            stop += [
                StopReplica(topic.name, each.index, EPOCH_DURING_DELETE, deletes)
                for each in topic.partitions
                if broker_id in each.replicas
            ]
    for deleted in new.deleted.values():
        if deleted.topic_id not in old.deleted and deleted.topic_id not in old.topic_names:
            stop += [
                StopReplica(deleted.name, index, EPOCH_DURING_DELETE, True)
                for index in deleted.holders.get(broker_id, ())
                if not is_in_sync(broker_id, new.partition(deleted.name, index))
            ]
    for before, topic in changed:
        if topic is None:
            continue
        name = topic.name
        if hosts_any_replica(broker_id, topic) and (
            before is None or before.config != topic.config or not keeps_any_replica(broker_id, before, topic)
        ):
            configs[name] = topic.config
        for old_state, new_state in changed_states(before, topic):
            if broker_id in new_state.replicas:
                hold.append(HostReplica(name, topic.topic_id, new_state))
            elif old_state is not None and broker_id in old_state.replicas:
                stop.append(removal_from(name, new_state))
    return ReplicaCommands(new.controller_epoch, configs, tuple(stop), tuple(hold))


def may_hold_last_copy(partition: PartitionImage) -> bool:
    """Return whether a replica that was removed from this partition may have records that no other disk has.

    While there is a leader, a remaining replica has to confirm its records before any is removed
    (core/controller/reassignment.py). Without one, nothing shows that the remaining disks still exist.
    """
    return partition.leader == NO_LEADER


def removal_from(topic: str, partition: PartitionImage) -> StopReplica:
    """Return the command for a replica that a reassignment has removed from this partition."""
    return StopReplica(
        topic, partition.index, partition.leader_epoch, deletes=True, sets_aside=may_hold_last_copy(partition)
    )


def is_safe_to_send(command: HostReplica, broker: BrokerImage) -> bool:
    """Return False if the command would make a broker the leader although it has restarted and may have lost records.

    An image can show the broker's new registration before the resulting election has been written. The broker may also
    have restarted as Apache Kafka, which would ignore the eligible replicas.
    """
    partition = command.partition
    if has_unaware_leader(partition, {broker.id: broker}):
        return False
    if partition.leader != broker.id or broker.id not in partition.isr_incarnations:
        return True
    return broker.id in trusted_replicas(partition, {broker.id: broker.log_incarnation})


def hosts_any_replica(broker_id: int, topic: TopicImage) -> bool:
    return any(broker_id in each.replicas for each in topic.partitions)


def keeps_any_replica(broker_id: int, before: TopicImage, after: TopicImage) -> bool:
    """Return whether the broker keeps one of its replicas. It forgets a topic's configuration when it stops the last one."""
    pairs = zip(before.partitions, after.partitions, strict=False)
    return any(broker_id in old.replicas and broker_id in new.replicas for old, new in pairs)


def is_in_sync(broker_id: int, partition: PartitionImage | None) -> bool:
    """Return whether the broker is a candidate. Its log then belongs to this topic and not to a deleted one of that name."""
    return partition is not None and broker_id in partition.candidates


def changed_states(
    before: TopicImage | None, after: TopicImage
) -> Iterator[tuple[PartitionImage | None, PartitionImage]]:
    """Yield the old and the new state of each new or changed partition."""
    old = () if before is None else before.partitions
    for new_state in after.partitions:
        old_state = old[new_state.index] if new_state.index < len(old) else None
        if old_state != new_state:
            yield old_state, new_state


def without_own_leadership(partition: PartitionImage, broker_id: int) -> PartitionImage:
    """Return the state that a broker may assume until the controller confirms it as the leader."""
    if partition.leader != broker_id:
        return partition
    return partition._replace(leader=NO_LEADER, leader_epoch=partition.leader_epoch - 1)
