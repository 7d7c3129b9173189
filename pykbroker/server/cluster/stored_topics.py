"""Reading topics from the store: their assignments, configs and partition states.

The reads are pipelined in two rounds, first the topics and then the states, so that the time depends little on the
store's latency (pipelined.py).

Unreadable data is never treated as deleted. If this broker knows the topic, it keeps the last known value, and the
controller rewrites the znode. Otherwise the result depends on what is unreadable:

    the topic's znode      The topic is in no image and cannot be created. Its logs are kept.
    a partition's state    The ISR is unknown, so the replica with the most complete log leads, as if all had lost
                           their logs (server/controller/log_comparison.py).
    the topic's config     No records are deleted (config/stored.py).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from pykbroker.config.group import GROUP
from pykbroker.config.stored import RETAIN_FOREVER, drop_invalid_values
from pykbroker.config.topic import TOPIC
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import NO_LEADER, ClusterImage, PartitionImage, TopicImage
from pykbroker.core.cluster.topics import invalid_topic_name
from pykbroker.server.cluster.pipelined import map_concurrently
from pykbroker.server.cluster.unreadable_znodes import UnreadableZnodes
from zk.errors import BadArguments, NoNode
from zk.store import Store


class StoredState(NamedTuple):
    """A partition state and the zxid that wrote it. If the znode `is_malformed`, this is the last known state."""

    partition: PartitionImage
    zxid: int
    is_malformed: bool = False


class StoredTopic(NamedTuple):
    """A topic as stored. `states` is indexed by partition, and has None for a partition without a state."""

    name: str
    assignment: znodes.Assignment
    config: Mapping[str, str]
    config_version: int | None
    states: Sequence[StoredState | None] = ()


class TopicsReader:
    """A reader of topics.

    Args:
        known: This broker's last image, the fallback for unreadable znodes.
        is_current: No other broker can have changed the metadata since that image.
    """

    def __init__(
        self, store: Store, unreadable: UnreadableZnodes, known: ClusterImage, is_current: bool
    ) -> None:
        self._store = store
        self._unreadable = unreadable
        self.known = known
        self._is_current = is_current

    async def read(self, names: Sequence[str]) -> list[StoredTopic | str]:
        """Read these topics. An unreadable topic is returned as its name, and a missing one is omitted."""
        topics = [each for each in await map_concurrently(names, self._topic) if each is not None]
        partitions = [
            (topic, index)
            for topic in topics
            if isinstance(topic, StoredTopic)
            for index in range(len(topic.assignment.replicas))
        ]
        states = iter(await map_concurrently(partitions, self._state))
        return [
            topic._replace(states=[next(states) for _ in topic.assignment.replicas])
            if isinstance(topic, StoredTopic)
            else topic
            for topic in topics
        ]

    async def _topic(self, name: str) -> StoredTopic | str | None:
        path = znodes.topic_path(name)
        try:
            data, _ = await self._store.get(path)
        except NoNode:
            return None
        try:
            if reason := invalid_topic_name(name):
                raise znodes.MalformedZnode(path, None, reason)
            assignment = znodes.parse_topic(name, data)
        except znodes.MalformedZnode as error:
            known = self.known.topics.get(name)
            if known is None:
                self._unreadable.report(
                    error, "ignoring the topic and keeping its logs; fix or delete that znode"
                )
                return name
            self._unreadable.report(error, "keeping the previous assignment until the controller rewrites it")
            assignment = assignment_of(known)
        return StoredTopic(name, assignment, *await self._versioned_config(name))

    async def config(self, name: str) -> Mapping[str, str]:
        return (await self._versioned_config(name))[0]

    async def _versioned_config(self, name: str) -> tuple[Mapping[str, str], int | None]:
        try:
            return await entity_config(self._store, f"topics/{name}")
        except znodes.MalformedZnode as error:
            known = self.known.topics.get(name)
            if known is not None:
                self._unreadable.report(error, "keeping the topic's previous config; set it again")
                return known.config, None
            self._unreadable.report(
                error, "retention is disabled for the topic until its config is set again"
            )
            return RETAIN_FOREVER, None

    async def _state(self, key: tuple[StoredTopic, int]) -> StoredState | None:
        topic, index = key
        try:
            data, stat = await self._store.get(znodes.state_path(topic.name, index))
        except NoNode:
            return None
        try:
            partition = znodes.parse_state(
                topic.name, index, data, stat.version, topic.assignment, topic.config_version
            )
            return StoredState(partition, stat.mzxid)
        except znodes.MalformedZnode as error:
            return StoredState(
                self._fallback_state(topic, index, stat.version, error), stat.mzxid, is_malformed=True
            )

    def _fallback_state(
        self, topic: StoredTopic, index: int, version: int, error: znodes.MalformedZnode
    ) -> PartitionImage:
        """Return the state to use in place of an unreadable one."""
        assignment = topic.assignment
        replicas = assignment.replicas[index]
        previous = self.known.partition(topic.name, index)
        if previous is not None and self.known.topics[topic.name].topic_id != assignment.topic_id:
            previous = None
        if previous is not None and (self._is_current or version == previous.partition_epoch + 1):
            self._unreadable.report(
                error, "keeping the previous partition state until the controller rewrites it"
            )
        else:
            self._unreadable.report(error, "the replica with the most complete log will become the leader")
            previous = PartitionImage(
                index, NO_LEADER, 0, replicas, replicas, lost=dict.fromkeys(replicas, 0)
            )
        return previous._replace(
            replicas=replicas,
            partition_epoch=version,
            adding=assignment.adding.get(index, ()),
            removing=assignment.removing.get(index, ()),
        )


def assignment_of(topic: TopicImage) -> znodes.Assignment:
    """Rebuild a topic's assignment from its image, with version 0 so that the controller rewrites the znode."""
    return znodes.Assignment(
        topic.topic_id,
        tuple(each.replicas for each in topic.partitions),
        {each.index: each.adding for each in topic.partitions if each.adding},
        {each.index: each.removing for each in topic.partitions if each.removing},
        0,
    )


async def entity_config(store: Store, entity: str) -> tuple[dict[str, str], int | None]:
    """Read the valid settings of an entity such as "topics/orders", and its znode's version (None without a znode).

    Raise MalformedZnode if the znode is unreadable.
    """
    path = znodes.config_path(entity)
    try:
        data, stat = await store.get(path)
    except NoNode:
        return {}, None
    except BadArguments as error:
        raise znodes.MalformedZnode(path, None, error) from error
    config = znodes.parse_config(path, data)
    kind = entity.partition("/")[0]
    if kind == "topics":
        config = drop_invalid_values(path, TOPIC, config)
    elif kind == "groups":  # Broker settings depend on the static config, so config.dynamic checks them.
        config = drop_invalid_values(path, GROUP, config)
    return config, stat.version


async def topic_configs(store: Store, topics: Iterable[str]) -> dict[str, Mapping[str, str]]:
    """Read the current configs of these topics."""
    names = list(topics)
    if names:  # The controller may be connected to a server that is ahead of this broker's.
        await store.sync(znodes.BROKER_TOPICS)
    reader = TopicsReader(store, UnreadableZnodes(), ClusterImage(), is_current=False)
    return dict(zip(names, await map_concurrently(names, reader.config), strict=True))
