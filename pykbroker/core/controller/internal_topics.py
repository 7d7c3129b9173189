"""The partition counts, replication factors and configurations of the internal topics.

Kafka counterparts: AutoTopicCreationManager.creatableTopic, GroupCoordinator.groupMetadataTopicConfigs,
TransactionStateManager.transactionTopicConfigs, ShareCoordinator.shareGroupStateTopicConfigs.
"""

from __future__ import annotations

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.cordoned import racks_for_new_partitions
from pykbroker.core.cluster.image import NO_LEADER, ClusterImage, TopicImage
from pykbroker.core.cluster.topics import OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC
from pykbroker.core.controller.assignment import Replicas, assign_replicas
from pykbroker.core.controller.eligible_leaders import MIN_ISR
from pykbroker.core.controller.topic_creation_rules import NewTopic

KAFKA_DEFAULT_REPLICAS = 3
REPLICATION_SETTINGS = {
    OFFSETS_TOPIC: "offsets.topic.replication.factor",
    TRANSACTION_STATE_TOPIC: "transaction.state.log.replication.factor",
    SHARE_GROUP_STATE_TOPIC: "share.coordinator.state.topic.replication.factor",
}
KAFKA_DEFAULT_MIN_ISR = 2
MIN_ISR_SETTINGS = {
    TRANSACTION_STATE_TOPIC: "transaction.state.log.min.isr",
    SHARE_GROUP_STATE_TOPIC: "share.coordinator.state.topic.min.isr",
}


def replication_factor(name: str, config: BrokerConfig, image: ClusterImage) -> int:
    """Return an internal topic's configured replication factor, or else as much of Kafka's default as the brokers allow."""
    setting = REPLICATION_SETTINGS[name]
    if config.is_set(setting):
        return config.integer(setting)
    return max(config.integer(setting), min(KAFKA_DEFAULT_REPLICAS, len(racks_for_new_partitions(image))))


def min_isr(name: str, config: BrokerConfig, replica_count: int) -> int:
    """Return an internal topic's configured `min.insync.replicas`, or else Kafka's default if it can spare a replica."""
    setting = MIN_ISR_SETTINGS[name]
    if config.is_set(setting) or replica_count < KAFKA_DEFAULT_REPLICAS:
        return config.integer(setting)
    return KAFKA_DEFAULT_MIN_ISR


def effective_settings(config: BrokerConfig, image: ClusterImage) -> dict[str, int]:
    """Return the values that a new internal topic would get now, by the names of their broker settings."""
    values = {}
    for name, setting in REPLICATION_SETTINGS.items():
        values[setting] = replication_factor(name, config, image)
        if name in MIN_ISR_SETTINGS:
            values[MIN_ISR_SETTINGS[name]] = min_isr(name, config, values[setting])
    return values


def is_created_short(topic: NewTopic, config: BrokerConfig) -> bool:
    """Return whether this is the automatic creation of an internal topic with too few brokers for Kafka's default.

    Other brokers forward that creation as an ordinary request, so it is recognized by its content. The replication factor
    is not compared, because the sender may have seen fewer brokers than the controller.
    """
    setting = REPLICATION_SETTINGS.get(topic.name)
    if setting is None or config.is_set(setting) or topic.assignments:
        return False
    is_automatic = topic._replace(assignments=()) == _definition(topic.name, config, topic.replication_factor)
    return is_automatic and 0 < topic.replication_factor < KAFKA_DEFAULT_REPLICAS


def has_default_replicas(topic: TopicImage) -> bool:
    """Return whether every partition has three or more replicas, not counting those that a reassignment is adding."""
    return all(len(each.replicas) - len(each.adding) >= KAFKA_DEFAULT_REPLICAS for each in topic.partitions)


def awaiting_min_isr(awaiting: frozenset[bytes], image: ClusterImage) -> frozenset[bytes]:
    """Return the IDs of the internal topics that have had fewer than three replicas, and `min.insync.replicas=1` ever since.

    `awaiting` is the result for the previous image.
    """
    topics = [image.topics[name] for name in MIN_ISR_SETTINGS if name in image.topics]
    return frozenset(
        topic.topic_id
        for topic in topics
        if topic.config.get(MIN_ISR) == "1"
        and (topic.topic_id in awaiting or not has_default_replicas(topic))
    )


def plan_more_replicas(topic: TopicImage, image: ClusterImage) -> dict[TopicPartition, Replicas]:
    """Return a list of three replicas for each partition with fewer, or nothing if a broker or a leader is missing.

    The new replicas go to the end, so that no preferred leader changes and no coordinator moves.
    """
    brokers = racks_for_new_partitions(image)
    if len(brokers) < KAFKA_DEFAULT_REPLICAS or any(each.leader == NO_LEADER for each in topic.partitions):
        return {}
    spread = assign_replicas(brokers, len(topic.partitions), KAFKA_DEFAULT_REPLICAS, start=0, shift=0)
    targets = {}
    for partition in topic.partitions:
        if len(partition.replicas) >= KAFKA_DEFAULT_REPLICAS:
            continue
        used_racks = {brokers.get(each) for each in partition.replicas}
        added = [each for each in spread[partition.index] if each not in partition.replicas]
        added.sort(key=lambda each: brokers[each] in used_racks)
        targets[topic.name, partition.index] = (*partition.replicas, *added)[:KAFKA_DEFAULT_REPLICAS]
    return targets


def internal_topic(name: str, config: BrokerConfig, image: ClusterImage) -> NewTopic | None:
    """Return the definition of an internal topic, or None for any other name."""
    if name not in REPLICATION_SETTINGS:
        return None
    return _definition(name, config, replication_factor(name, config, image))


def _definition(name: str, config: BrokerConfig, replica_count: int) -> NewTopic:
    if name == OFFSETS_TOPIC:
        return NewTopic(
            name,
            config.integer("offsets.topic.num.partitions"),
            replica_count,
            config={
                "cleanup.policy": "compact",
                "compression.type": "producer",
                "segment.bytes": str(config.integer("offsets.topic.segment.bytes")),
            },
        )
    if name == TRANSACTION_STATE_TOPIC:
        return NewTopic(
            name,
            config.integer("transaction.state.log.num.partitions"),
            replica_count,
            config={
                "unclean.leader.election.enable": "false",
                "compression.type": "uncompressed",
                "cleanup.policy": "compact",
                MIN_ISR: str(min_isr(name, config, replica_count)),
                "segment.bytes": str(config.integer("transaction.state.log.segment.bytes")),
            },
        )
    return NewTopic(
        name,
        config.integer("share.coordinator.state.topic.num.partitions"),
        replica_count,
        config={
            # The records depend on each other, so only the coordinator deletes them.
            "cleanup.policy": "delete",
            "compression.type": "producer",
            MIN_ISR: str(min_isr(name, config, replica_count)),
            "retention.ms": "-1",
            "segment.bytes": str(config.integer("share.coordinator.state.topic.segment.bytes")),
        },
    )
