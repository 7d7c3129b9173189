"""Loading the metadata image from the store, and finding the changes that were left incomplete.

A new controller can find a topic without an ID (written by an old tool), partitions without a state (their creation was
interrupted, or a tool added them), or an unfinished deletion. It decides the repairs from what it has read, and writes
them as its own changes, together with the resulting elections (server/controller/partition_state_machine.py).

A broker may also have restarted while there was no controller. Its registration is then newer than the state of a
partition that has it in the ISR (`restarted_replicas`).

stored_topics.py and registered_brokers.py read the znodes and handle unreadable ones.

Kafka counterpart: KafkaController.onControllerFailover.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import chain

import trio

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.broker_znodes import FIRST_INCARNATION
from pykbroker.core.cluster.entity_configs import EntityConfigs
from pykbroker.core.cluster.image import (
    NO_LEADER,
    BrokerImage,
    ClusterImage,
    DeletedTopic,
    PartitionImage,
    TopicImage,
)
from pykbroker.core.controller.leader_election import incarnations_of
from pykbroker.server.cluster.pipelined import map_concurrently
from pykbroker.server.cluster.stored_topics import StoredTopic, TopicsReader, entity_config
from pykbroker.server.cluster.unreadable_znodes import UnreadableZnodes
from zk.errors import NoNode
from zk.operations import Create, Delete, SetData, Step
from zk.store import Store

CONFIGURED_TYPES = ("brokers", "groups", "client-metrics", "users", "clients", "ips")
"""The entity types, other than topics, whose configs the image holds. User configs contain credentials and quotas."""
PARTITIONS_PER_YIELD = 200  # About a millisecond of work.


class LoadedImage:
    """The metadata in the store, and the work that it leaves for the controller.

    Attributes:
        missing: The partitions that have no state yet, by topic.
        repairs: The other writes that make the store match the image.
        marked_for_deletion: The names that are marked for deletion, but have no readable topic.
        restarted: Each partition's ISR members that have restarted since its state was written.
    """

    def __init__(self, image: ClusterImage) -> None:
        self.image = image
        self.missing: dict[str, list[PartitionImage]] = {}
        self.repairs: list[Step] = []
        self.marked_for_deletion: list[str] = []
        self.restarted: dict[TopicPartition, Collection[int]] = {}

    async def all_repairs(self, store: Store) -> list[Step]:
        """Return the writes that create the missing states, followed by `repairs`."""
        creations = await state_creation_steps(store, self.missing, self.image.controller_epoch)
        return [*chain.from_iterable(creations), *self.repairs]


async def load(
    store: Store,
    image: ClusterImage,
    reader: TopicsReader,
    unreadable: UnreadableZnodes,
    new_id: Callable[[], bytes],
    intact: int | None,
) -> LoadedImage:
    """Load all topics and configs. The cluster ID, controller and brokers come from `image`.

    `new_id` and `intact` are passed to `complete_topic`.
    """
    loaded = LoadedImage(
        ClusterImage(image.cluster_id, image.controller_id, image.controller_epoch, image.brokers)
    )
    doomed = {*await children(store, znodes.DELETE_TOPICS)}
    deleted = await replaced_topics(store, unreadable)
    topics: list[TopicImage] = []
    lost: set[str] = set()
    for stored in await reader.read(await children(store, znodes.BROKER_TOPICS)):
        if isinstance(stored, str):
            lost.add(stored)
        elif stored.name in doomed:
            unrepaired = LoadedImage(loaded.image)
            topic = await complete_topic(stored, unrepaired, new_id)
            deleted[topic.topic_id] = deletion_of(topic)
        else:
            topics.append(await complete_topic(stored, loaded, new_id, intact))
    loaded.image = loaded.image.with_topics(topics)._replace(
        unreadable=frozenset(lost - doomed), deleted=deleted
    )
    loaded.marked_for_deletion = sorted(
        doomed - {each.name for each in deleted.values() if not each.is_replaced}
    )
    configs = await entity_configs(store, reader.known, unreadable)
    loaded.image = loaded.image._replace(configs=configs)
    return loaded


async def entity_configs(store: Store, known: ClusterImage, unreadable: UnreadableZnodes) -> EntityConfigs:
    """Read the configs of the CONFIGURED_TYPES, by path below /config."""

    async def config(entity: str) -> Mapping[str, str]:
        try:
            return (await entity_config(store, entity))[0]
        except znodes.MalformedZnode as error:
            unreadable.report(error, "keeping the previous config; set it again")
            return known.config(entity)

    entities = await configured_entities(store)
    found = zip(entities, await map_concurrently(entities, config), strict=True)
    return EntityConfigs.of((entity, config) for entity, config in found if config)


async def configured_entities(store: Store) -> list[str]:
    """Return the entities of the CONFIGURED_TYPES that have a znode, as paths below /config."""

    async def entities_below(path: str) -> list[str]:
        return [f"{path}/{name}" for name in await children(store, znodes.config_path(path))]

    entities = [
        entity for found in await map_concurrently(CONFIGURED_TYPES, entities_below) for entity in found
    ]
    users = [f"{entity}/clients" for entity in entities if entity.startswith("users/")]
    return entities + [entity for found in await map_concurrently(users, entities_below) for entity in found]


async def replaced_topics(store: Store, unreadable: UnreadableZnodes) -> dict[bytes, DeletedTopic]:
    """Read the deleted topics whose names have been reused while brokers still have their logs."""

    async def replaced(name: str) -> DeletedTopic | None:
        try:
            return znodes.parse_deleted(name, (await store.get(f"{znodes.DELETED_LOGS}/{name}"))[0])
        except NoNode:
            return None
        except znodes.MalformedZnode as error:
            unreadable.report(
                error, "logs of a deleted topic may remain on a broker's disk; delete that znode"
            )
            return None

    found = await map_concurrently(await children(store, znodes.DELETED_LOGS), replaced)
    return {each.topic_id: each for each in found if each is not None}


def deletion_of(topic: TopicImage) -> DeletedTopic:
    """Return the initial state of a topic's deletion, in which every replica still has its log."""
    holders: dict[int, list[int]] = {}
    for partition in topic.partitions:
        for broker_id in partition.replicas:
            holders.setdefault(broker_id, []).append(partition.index)
    return DeletedTopic(
        topic.name, topic.topic_id, {broker_id: tuple(each) for broker_id, each in holders.items()}
    )


async def complete_topic(
    stored: StoredTopic, loaded: LoadedImage, new_id: Callable[[], bytes], intact: int | None = None
) -> TopicImage:
    """Build a topic's image, and add the writes that it needs to `loaded`.

    Args:
        new_id: Generates a topic ID.
        intact: A broker that has lost nothing, however recent its registration is.
    """
    name = stored.name
    assignment = stored.assignment
    brokers = loaded.image.brokers
    partitions: list[PartitionImage] = []
    missing: list[PartitionImage] = []
    for index, state in enumerate(stored.states):
        if index % PARTITIONS_PER_YIELD == PARTITIONS_PER_YIELD - 1:
            await trio.lowlevel.checkpoint()
        if state is None:
            missing.append(
                znodes.new_partition(index, assignment.replicas[index], incarnations_of(brokers))._replace(
                    adding=assignment.adding.get(index, ()), removing=assignment.removing.get(index, ())
                )
            )
            partitions.append(missing[-1])
            continue
        partition = with_incarnations(state.partition, state.zxid, brokers, intact)
        if since := restarted_replicas(partition, state.zxid, brokers, intact):
            loaded.restarted[name, index] = since
        if state.is_malformed and partition.isr:
            partition = partition._replace(partition_epoch=partition.partition_epoch + 1)
            loaded.repairs.append(state_write(name, partition, loaded.image.controller_epoch))
        partitions.append(partition)
    topic = TopicImage(name, assignment.topic_id or new_id(), tuple(partitions), stored.config)
    if assignment.topic_id is None or assignment.version < 3:
        loaded.repairs.append(
            SetData(znodes.topic_path(name), znodes.format_topic(topic.topic_id, partitions))
        )
    if missing:
        loaded.missing[name] = missing
    return topic


def state_write(topic: str, partition: PartitionImage, controller_epoch: int) -> Step:
    """Return the conditional write for a partition state that has changed once since it was read or written."""
    data = znodes.format_state(partition, controller_epoch)
    return SetData(znodes.state_path(topic, partition.index), data, partition.partition_epoch - 1)


def with_incarnations(
    partition: PartitionImage, written: int, brokers: Mapping[int, BrokerImage], intact: int | None = None
) -> PartitionImage:
    """Add the ISR's log incarnations to a state that Apache Kafka or an earlier pykbroker version wrote without them.

    A broker that has run since before the state was written (at zxid `written`) is trusted in its current incarnation.
    Any other is trusted only in its first incarnation, because then it has never lost anything.
    """
    if len(partition.replicas) == 1 or partition.isr_incarnations.keys() >= {*partition.isr}:
        return partition
    known = {
        each.id: each.log_incarnation
        for each in brokers.values()
        if each.running_since <= written or each.id == intact
    }
    return partition._replace(
        isr_incarnations={
            each: partition.isr_incarnations.get(each, known.get(each, FIRST_INCARNATION))
            for each in partition.candidates
        }
    )


def restarted_replicas(
    partition: PartitionImage, written: int, brokers: Mapping[int, BrokerImage], intact: int | None
) -> frozenset[int]:
    """Return the ISR members that have restarted since the state was written at zxid `written`."""
    return frozenset(
        each
        for each in partition.isr
        if each != intact and each in brokers and brokers[each].running_since > written
    )


async def stored_assignment(store: Store, name: str) -> znodes.Assignment | None:
    """Read a topic's assignment, or return None if there is no such topic. Raise MalformedZnode if it is unreadable."""
    try:
        data, _ = await store.get(znodes.topic_path(name))
    except NoNode:
        return None
    return znodes.parse_topic(name, data)


async def stored_topic_id(store: Store, name: str) -> bytes | None:
    """Read a topic's current ID, after syncing with the store's leader. Raise MalformedZnode if it is unreadable."""
    await store.sync(znodes.topic_path(name))
    found = await stored_assignment(store, name)
    return None if found is None else found.topic_id


async def stored_partitions(
    store: Store, name: str, predicate: Callable[[PartitionImage], bool], brokers: Mapping[int, BrokerImage]
) -> list[PartitionImage]:
    """Read the states of a topic's partitions. Missing and unreadable ones are skipped; `load` reports those.

    Args:
        predicate: Selects partitions by their index and replicas, before their states are read.
        brokers: The registered brokers.
    """
    try:
        assignment = await stored_assignment(store, name)
    except znodes.MalformedZnode:
        return []
    if assignment is None:
        return []

    async def state(index: int) -> PartitionImage | None:
        with suppress(NoNode, znodes.MalformedZnode):
            data, stat = await store.get(znodes.state_path(name, index))
            found = znodes.parse_state(name, index, data, stat.version, assignment)
            return with_incarnations(found, stat.mzxid, brokers)
        return None

    indexes = [
        index
        for index, replicas in enumerate(assignment.replicas)
        if predicate(PartitionImage(index, NO_LEADER, 0, (), replicas))
    ]
    return [each for each in await map_concurrently(indexes, state) if each is not None]


async def existing_topics(store: Store, names: Iterable[str]) -> dict[str, znodes.Assignment]:
    """Return the assignments of those topics that currently exist and are not marked for deletion."""
    await store.sync(znodes.BROKER_TOPICS)
    doomed = {*await children(store, znodes.DELETE_TOPICS)}

    async def assignment(name: str) -> znodes.Assignment | None:
        try:
            return await stored_assignment(store, name)
        except znodes.MalformedZnode:
            return znodes.UNREADABLE  # `load` reports it.

    indexes = [name for name in names if name not in doomed]
    found = zip(indexes, await map_concurrently(indexes, assignment), strict=True)
    return {name: topic for name, topic in found if topic is not None}


async def children(store: Store, path: str) -> list[str]:
    """Return the sorted names below a path, or an empty list if the path does not exist."""
    try:
        names, _ = await store.children(path)
    except NoNode:
        return []
    return sorted(names)


async def state_creation_steps(
    store: Store, partitions: Mapping[str, Iterable[PartitionImage]], controller_epoch: int
) -> list[list[Step]]:
    """Return, for each topic, the steps that create these partitions' states and any missing parents."""

    async def creations(topic: str) -> list[Step]:
        parent = znodes.partitions_path(topic)
        steps: list[Step] = []
        try:
            existing = {*(await store.children(parent))[0]}
        except NoNode:
            existing = set()
            steps = [Create(parent)]
        for partition in partitions[topic]:
            if partition.index % PARTITIONS_PER_YIELD == PARTITIONS_PER_YIELD - 1:
                await trio.lowlevel.checkpoint()
            if str(partition.index) not in existing:
                steps.append(Create(znodes.partition_path(topic, partition.index)))
            state = znodes.format_state(partition, controller_epoch)
            steps.append(Create(znodes.state_path(topic, partition.index), state))
        return steps

    return await map_concurrently([*partitions], creations)


async def removal_steps(store: Store, topics: Sequence[str]) -> list[list[Step]]:
    """Return, for each topic, the steps that delete its znodes from the leaves up, and finally its deletion marker."""
    roots = [
        path
        for topic in topics
        for path in (
            znodes.delete_topic_path(topic),
            znodes.topic_config_path(topic),
            znodes.topic_path(topic),
        )
    ]
    trees = await list_subtrees_children_first(store, roots)
    return [
        [Delete(path) for tree in reversed(trees[at : at + 3]) for path in tree]
        for at in range(0, len(trees), 3)
    ]


async def list_subtree_children_first(store: Store, path: str) -> list[str]:
    """Return a path and all its descendants, in an order in which they can be deleted."""
    return (await list_subtrees_children_first(store, [path]))[0]


async def list_subtrees_children_first(store: Store, roots: Sequence[str]) -> list[list[str]]:
    """Return the paths in the subtree of each root, with children before their parents."""

    async def list_children(node: tuple[int, str]) -> list[tuple[int, str]] | None:
        root, path = node
        try:
            return [(root, f"{path}/{name}") for name in sorted((await store.children(path))[0])]
        except NoNode:
            return None

    found: list[list[str]] = [[] for _ in roots]
    level = list(enumerate(roots))
    while level:
        deeper: list[tuple[int, str]] = []
        for (root, path), names in zip(level, await map_concurrently(level, list_children), strict=True):
            if names is not None:
                found[root].append(path)
                deeper += names
        level = deeper
    return [paths[::-1] for paths in found]
