"""The metadata image: the cluster's brokers, topics, partitions and configs at one moment.

An image is immutable and is replaced as a whole. A request takes it once and sees a consistent state without locking,
however long it waits. A change derives a new image that shares all unchanged parts, at the cost of a shallow copy of
the affected dicts. An unchanged topic remains the same object, so caches can use its identity as a key.

These classes are named tuples because defining one takes a sixth of the time of a frozen dataclass, at every startup.

Kafka counterparts: MetadataImage, ZkMetadataCache's MetadataSnapshot.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from types import MappingProxyType
from typing import Any, NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.cluster.entity_configs import EntityConfigs
from pykbroker.core.cluster.topics import has_collision_chars, unify_collision_chars
from pykbroker.core.cluster.versioned_dict import VersionedDict, changed_keys

NO_LEADER = -1
NO_CONTROLLER = -1
DEFAULT_ENTITY = "<default>"
EMPTY_MAP: Mapping[Any, Any] = MappingProxyType({})
NO_BROKERS: frozenset[int] = frozenset()


class Endpoint(NamedTuple):
    """A broker's address on one listener, with the listener's name and security protocol."""

    listener: str
    host: str
    port: int
    protocol: str = "PLAINTEXT"


class BrokerImage(NamedTuple):
    """A registered broker.

    Attributes:
        epoch: The broker epoch, which is the czxid of its registration. It changes after a restart or a lost session.
        transaction_version, group_version, streams_version, share_version: The highest supported feature levels.
        first_epoch: The epoch of this process's first registration, or 0 if this is the first.
        incarnation: Its log incarnation (log/directories/log_incarnation.py), or 0 if it reports none.
        cordoned: The value of `cordoned.log.dirs` at its startup (cordoned.py).
        static_min_isr: The `min.insync.replicas` of its static configuration, or 0 if it reports none.
        damaged: The damaged offsets of its marked replicas (server/partitions/damaged_replicas.py).
        accepts_shutdown_batches: As the controller, it understands server/peers/shutdown_batch_tag.py.
        is_repair_source: A compacted log can be repaired from it. It returns empty batches to replica ID -2, and keeps its
            tombstones while another replica is marked. Apache Kafka does not report that.
        reads_escaped_acls: It applies ACLs whose resource names are stored escaped (core/security/acl_znodes.py).
    """

    id: int
    epoch: int
    endpoints: tuple[Endpoint, ...]
    rack: str | None = None
    transaction_version: int = 0
    first_epoch: int = 0
    incarnation: int = 0
    group_version: int = 0
    streams_version: int = 0
    share_version: int = 0
    log_dirs: tuple[str, ...] = ()
    cordoned: tuple[str, ...] = ()
    static_min_isr: int = 0
    damaged: Mapping[TopicPartition, range] = EMPTY_MAP
    accepts_shutdown_batches: bool = False
    is_repair_source: bool = False
    reads_escaped_acls: bool = False

    @property
    def waits_for_eligible(self) -> bool:
        """Whether its high watermarks wait for eligible leader replicas. Apache Kafka's do not."""
        return self.static_min_isr > 0

    @property
    def log_incarnation(self) -> int:
        """The log incarnation to use in elections.

        Apache Kafka reports none, so each of its restarts counts as a new incarnation.
        Those numbers are negative, so they never equal a reported one.
        """
        return self.incarnation or -self.running_since

    @property
    def running_since(self) -> int:
        """The broker epoch since which the process has run without a restart, and so without losing records."""
        return self.first_epoch or self.epoch


class PartitionImage(NamedTuple):
    """One partition. The file names below are in core/controller/.

    Attributes:
        leader: A broker ID or NO_LEADER.
        partition_epoch: The version of the state znode, which increases with every change.
        leader_recovery_state: 1 from an unclean election until the next ISR change (KIP-704).
        eligible: The replicas outside the ISR that have all committed records (eligible_leaders.py).
        lost: The brokers that have lost their logs since the partition last had a leader, each with the last run in
            which it had them (partitions_without_logs.py).
        reported_ends: During metadata recovery, the log ends that were reported so far (restored_partitions.py).
        isr_incarnations: For each candidate, the log incarnation in which it has all committed records (leader_election.py).
    """

    index: int  # type: ignore[assignment]  # This hides tuple.index, which is not needed.
    leader: int
    leader_epoch: int
    isr: tuple[int, ...]
    replicas: tuple[int, ...]
    partition_epoch: int = 0
    adding: tuple[int, ...] = ()
    removing: tuple[int, ...] = ()
    leader_recovery_state: int = 0
    eligible: tuple[int, ...] = ()
    lost: Mapping[int, int] = EMPTY_MAP
    reported_ends: Mapping[int, tuple[int, int]] | None = None
    isr_incarnations: Mapping[int, int] = EMPTY_MAP

    @property
    def candidates(self) -> tuple[int, ...]:
        """The ISR and the eligible replicas, without which no record is committed."""
        return self.isr + self.eligible


class TopicImage(NamedTuple):
    """One topic, compared by identity. `partitions` is indexed by partition, and `config` has only the overrides."""

    name: str
    topic_id: bytes
    partitions: tuple[PartitionImage, ...]
    config: Mapping[str, str] = EMPTY_MAP

    def __eq__(self, other: object) -> bool:
        return self is other

    def __ne__(self, other: object) -> bool:
        return self is not other

    def __hash__(self) -> int:
        return id(self)


class DeletedTopic(NamedTuple):
    """A deleted topic whose logs still exist on some brokers.

    Attributes:
        holders: The partitions that each broker still has.
        is_replaced: A new topic has taken its name.
    """

    name: str
    topic_id: bytes
    holders: Mapping[int, tuple[int, ...]]
    is_replaced: bool = False


class ClusterImage(NamedTuple):
    """The metadata of the whole cluster, compared by identity.

    Attributes:
        topic_names: The topic names by topic ID.
        configs: The configs of other entities, by path below /config ("brokers/0", "brokers/<default>", "groups/g").
        unified_names: The topic names that contain '.' or '_', by their unified form, to detect metric name collisions.
        unreadable: The topics that exist but whose znodes are unreadable. Their logs are kept.
        deleted: The topics whose deletion is incomplete, by topic ID (server/cluster/topic_deletion.py). Known
            only to the controller.
    """

    cluster_id: str = ""
    controller_id: int = NO_CONTROLLER
    controller_epoch: int = 0
    brokers: Mapping[int, BrokerImage] = EMPTY_MAP
    topics: Mapping[str, TopicImage] = EMPTY_MAP
    topic_names: Mapping[bytes, str] = EMPTY_MAP
    configs: EntityConfigs = EntityConfigs()
    unified_names: Mapping[str, str] = EMPTY_MAP
    unreadable: frozenset[str] = frozenset()
    deleted: Mapping[bytes, DeletedTopic] = EMPTY_MAP

    def __eq__(self, other: object) -> bool:
        return self is other

    def __ne__(self, other: object) -> bool:
        return self is not other

    def __hash__(self) -> int:
        return id(self)

    def topic_by_id(self, topic_id: bytes) -> TopicImage | None:
        name = self.topic_names.get(topic_id)
        return None if name is None else self.topics[name]

    def topics_deleted_since(self, old: ClusterImage) -> dict[str, bytes]:
        """Return the IDs of the topics that only `old` has, by name, even if a new topic has taken the name."""
        changed = changed_keys(old.topic_names, self.topic_names)
        return {old.topic_names[each]: each for each in changed if each not in self.topic_names}

    def topics_changed_since(self, old: ClusterImage) -> list[tuple[TopicImage | None, TopicImage | None]]:
        """Return each changed topic as it was in `old` and as it is now. A recreated one is a deletion and a creation."""
        pairs = [
            (old.topics.get(name), self.topics.get(name)) for name in changed_keys(old.topics, self.topics)
        ]
        changed: list[tuple[TopicImage | None, TopicImage | None]] = []
        for before, after in pairs:
            is_recreated = before is not None and after is not None and before.topic_id != after.topic_id
            changed += [(before, None), (None, after)] if is_recreated else [(before, after)]
        return changed

    def damaged_replicas(self, topic: str, index: int) -> set[int]:
        """Return the registered brokers whose replicas of this partition are marked as damaged."""
        return {each.id for each in self.brokers.values() if (topic, index) in each.damaged}

    def partition(self, topic: str, index: int) -> PartitionImage | None:
        image = self.topics.get(topic)
        if image is None or not 0 <= index < len(image.partitions):
            return None
        return image.partitions[index]

    def config(self, entity: str) -> Mapping[str, str]:
        """Return the config of an entity such as "brokers/0" or "topics/t". It is empty if nothing is set."""
        kind, _, name = entity.partition("/")
        if kind == "topics":
            return self.topics[name].config if name in self.topics else EMPTY_MAP
        return self.configs.get(entity, EMPTY_MAP)

    def colliding_topic(self, name: str) -> str | None:
        """Return another existing topic whose metric names would collide with this name's, if there is one."""
        if not has_collision_chars(name):
            return None
        other = self.unified_names.get(unify_collision_chars(name))
        return None if other == name else other

    def with_topics(self, added: Iterable[TopicImage]) -> ClusterImage:
        """Return an image with these topics added, replacing any of the same names."""
        topics: dict[str, TopicImage] = {}
        names: dict[bytes, str | None] = {}
        unified: dict[str, str] | None = None
        for topic in added:
            before = topics.get(topic.name) or self.topics.get(topic.name)
            topics[topic.name] = topic
            if before is None or before.topic_id != topic.topic_id:
                names |= {} if before is None else {before.topic_id: None}
                names[topic.topic_id] = topic.name
            if before is None and has_collision_chars(topic.name):
                if unified is None:
                    unified = dict(self.unified_names)
                unified.setdefault(unify_collision_chars(topic.name), topic.name)
        return self._replace(
            topics=VersionedDict(self.topics, topics),
            topic_names=VersionedDict(self.topic_names, names) if names else self.topic_names,
            unified_names=self.unified_names if unified is None else unified,
            unreadable=self.unreadable and self.unreadable - topics.keys(),
        )

    def without_topics(self, gone: Iterable[str]) -> ClusterImage:
        """Return an image without these topics. Unknown names are ignored."""
        gone = dict.fromkeys(gone)
        known = [self.topics[name] for name in gone if name in self.topics]
        keys = [unify_collision_chars(each.name) for each in known]
        unified = {key: None for key in keys if self.unified_names.get(key) in gone}
        return self._replace(
            topics=VersionedDict(self.topics, {each.name: None for each in known}),
            topic_names=VersionedDict(self.topic_names, {each.topic_id: None for each in known}),
            unified_names=VersionedDict(self.unified_names, unified) if unified else self.unified_names,
            unreadable=self.unreadable.difference(gone),
        )

    def with_topic_config(self, name: str, config: Mapping[str, str]) -> ClusterImage:
        """Return an image in which this is the topic's entire config."""
        return self._replace(
            topics=VersionedDict(self.topics, {name: self.topics[name]._replace(config=config)})
        )

    def with_config(self, entity: str, config: Mapping[str, str]) -> ClusterImage:
        """Return an image in which this is the entity's entire config. A config for an unknown topic is ignored."""
        kind, _, name = entity.partition("/")
        if kind == "topics":
            return self.with_topic_config(name, config) if name in self.topics else self
        return self._replace(configs=self.configs.with_config(entity, config))

    def with_controller(self, controller_id: int, controller_epoch: int) -> ClusterImage:
        return self._replace(controller_id=controller_id, controller_epoch=controller_epoch)
