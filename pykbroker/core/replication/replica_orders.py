"""What a controller orders a broker to do with replicas, and which orders follow from a change of the cluster.

A broker holds and deletes logs by these orders alone, never because a topic is missing in some image: an image may be old,
or half loaded. Each set of orders names the epoch of the controller that gave it, and the broker refuses one of a former
controller; each order names the partition's leader epoch. The controller in the same process hands them over as they are,
one elsewhere sends them as LeaderAndIsr and StopReplica.

A broker that was away while a topic was deleted hears of that when it is back (ClusterImage.deleted).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from pykbroker.core.cluster.image import NO_LEADER, BrokerImage, ClusterImage, PartitionImage, TopicImage
from pykbroker.core.controller.leader_election import whole_replicas

# Leader epoch of an order that belongs to a topic's deletion (LeaderAndIsr.EpochDuringDelete).
DURING_DELETE = -2


class HoldReplica(NamedTuple):
    """Have a log for this partition, and lead it or follow its leader, as the image says."""

    topic: str
    topic_id: bytes
    partition: PartitionImage


class StopReplica(NamedTuple):
    """Serve this partition no longer. deletes: its log goes as well."""

    topic: str
    index: int  # type: ignore[assignment]  # hides tuple.index
    leader_epoch: int
    deletes: bool


class Orders(NamedTuple):
    """configs: settings of topics that the broker holds something of, where they are new or changed."""

    controller_epoch: int
    configs: Mapping[str, Mapping[str, str]]
    stop: tuple[StopReplica, ...]
    hold: tuple[HoldReplica, ...]


def orders_for(broker_id: int, old: ClusterImage, new: ClusterImage) -> Orders:
    """What follows for one broker when the cluster changes from `old` to `new`."""
    configs: dict[str, Mapping[str, str]] = {}
    stop: list[StopReplica] = []
    hold: list[HoldReplica] = []
    is_same = old.topics is new.topics  # thousands need no look then
    for name, topic in () if is_same else old.topics.items():
        after = new.topics.get(name)
        if after is None or after.topic_id != topic.topic_id:
            # Znodes may be gone without a deletion: then the logs stay.
            deletes = topic.topic_id in new.deleted
            stop += [
                StopReplica(name, each.index, DURING_DELETE, deletes)
                for each in topic.partitions
                if broker_id in each.replicas
            ]
    for each in new.deleted.values():
        if each.topic_id not in old.deleted and each.topic_id not in old.topic_names:
            stop += [
                StopReplica(each.name, index, DURING_DELETE, True)
                for index in each.holders.get(broker_id, ())
                if not is_in_sync(broker_id, new.partition(each.name, index))
            ]
    for name, topic in () if is_same else new.topics.items():
        before = old.topics.get(name)
        if before is topic:
            continue
        if before is not None and before.topic_id != topic.topic_id:
            before = None
        if holds_any(broker_id, topic) and (
            before is None or before.config != topic.config or not holds_any(broker_id, before)
        ):
            configs[name] = topic.config
        for was, now in changed(before, topic):
            if broker_id in now.replicas:
                hold.append(HoldReplica(name, topic.topic_id, now))
            elif was is not None and broker_id in was.replicas:
                stop.append(StopReplica(name, now.index, now.leader_epoch, True))
    return Orders(new.controller_epoch, configs, tuple(stop), tuple(hold))


def may_be_given(order: HoldReplica, broker: BrokerImage) -> bool:
    """Not the order to lead, to a broker that has come back without what it had: an image may know its new registration
    before the election that follows from it is written.
    """
    partition = order.partition
    if partition.leader != broker.id or broker.id not in partition.whole:
        return True
    return broker.id in whole_replicas(partition, {broker.id: broker.log_life})


def holds_any(broker_id: int, topic: TopicImage) -> bool:
    """Does this broker have a replica of the topic?"""
    return any(broker_id in each.replicas for each in topic.partitions)


def is_in_sync(broker_id: int, partition: PartitionImage | None) -> bool:
    """Then the broker's log is the one of this partition, and an earlier one is gone."""
    return partition is not None and broker_id in partition.isr


def changed(
    before: TopicImage | None, after: TopicImage
) -> Iterator[tuple[PartitionImage | None, PartitionImage]]:
    """Each partition that is new or another one, with what it was."""
    old = () if before is None else before.partitions
    for now in after.partitions:
        was = old[now.index] if now.index < len(old) else None
        if was != now:
            yield was, now


def not_leading(partition: PartitionImage, broker_id: int) -> PartitionImage:
    """The partition as that broker may take it before a controller says once more that it leads."""
    if partition.leader != broker_id:
        return partition
    return partition._replace(leader=NO_LEADER, leader_epoch=partition.leader_epoch - 1)
