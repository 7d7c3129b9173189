"""Resets a test broker to a `Setup`. These functions run on the broker's event loop."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.core.cluster.image import DEFAULT_ENTITY, EMPTY_MAP, ClusterImage
from pykbroker.core.cluster.topics import OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, is_internal
from pykbroker.core.cluster.znodes import desanitize
from pykbroker.core.controller.config_changes import ConfigChange
from pykbroker.core.controller.config_rules import ConfigAlteration, ConfigResourceType
from pykbroker.core.controller.topic_creation_rules import NewTopic
from pykbroker.core.security.acls import AclEntry, AclFilter, ResourcePattern
from pykbroker.core.transactions.commands import ListTransactions
from pykbroker.errors import ApiError
from pykbroker.testing.data import contents
from pykbroker.testing.data.contents import Topic
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.assembly.broker import Broker as Server

    Acl = tuple[ResourcePattern, AclEntry]

SET = 0  # The operation of a `ConfigChange`.
RESOURCE_TYPES = {
    "brokers": ConfigResourceType.BROKER,
    "groups": ConfigResourceType.GROUP,
    "client-metrics": ConfigResourceType.CLIENT_METRICS,
}


class Setup(NamedTuple):
    """What a broker has apart from records and groups.

    Attributes:
        configs: The users, quotas and dynamic settings, by entity path.
    """

    configs: Mapping[str, Mapping[str, str]]
    topics: Mapping[str, Topic] = EMPTY_MAP
    acls: frozenset[Acl] = frozenset()


def current_acls(server: Server) -> frozenset[Acl]:
    if server.authorizer is None or not len(server.authorizer.acls):
        return frozenset()
    found = server.authorizer.find(AclFilter())
    return frozenset((pattern, entry) for pattern, entries in found for entry in entries)


async def clear(
    server: Server, setup: Setup, next_epochs: Mapping[str, int], kept: Collection[str] = ()
) -> list[str]:
    """Abort open transactions, delete all topics, and restore the startup topics and `setup`.

    Groups disappear with their internal topic. Transactional IDs stay, because running programs may
    still use them (client_isolation/).

    Args:
        next_epochs: The leader epochs at which topics start from now on. The caller updates it at each deletion,
            including those of this reset.
        kept: The topics to empty instead of deleting them. With the offsets topic, all groups stay.

    Returns:
        The transactional IDs whose producers were fenced, because their transactions were open.
    """
    if server.races is not None:
        server.races.pause()
    image = server.metadata.image
    fenced = await contents.abort_transactions(server) if TRANSACTION_STATE_TOPIC in image.topics else []
    obsolete = [name for name in image.topics if name not in (TRANSACTION_STATE_TOPIC, *kept)]
    await delete_topics(server, obsolete)
    # A single broker has no other leader, and many tests share it, so its topics keep starting at 0.
    if server.metadata_store.is_shared:
        server.controller.topics.first_leader_epochs.update(next_epochs)
    await restore_configs(server, setup.configs)
    await restore_acls(server, setup.acls)
    await _restore_topics(server, setup, kept)
    await contents.reset_races(server)
    return fenced


def next_leader_epochs(old: ClusterImage, new: ClusterImage) -> dict[str, int]:
    """Return the first unused leader epoch of each deleted topic whose leader had changed.

    librdkafka ignores metadata with a lower epoch than it has seen, even for a new topic ID. A client that stays connected
    across a reset would then never find the leader of a recreated topic.
    """
    epochs = {}
    for name in new.topics_deleted_since(old):
        highest = max((partition.leader_epoch for partition in old.topics[name].partitions), default=0)
        if highest > 0 and not is_internal(name):
            epochs[name] = highest + 1
    return epochs


async def recover_log_dirs(server: Server) -> None:
    """A directory that was full would otherwise take the next test's replicas offline for several seconds."""
    if server.replicas.failed_log_dirs is not None:
        await server.replicas.failed_log_dirs.probe_now()


def failed_topics(server: Server) -> set[str]:
    return {partition.topic for partition in server.replicas if partition.log.failure is not None}


async def writes_to_failed_log(server: Server, kept: Collection[str]) -> bool:
    """Return whether a reset keeps a log that rejects writes, or must write a transaction marker to one."""
    failed = failed_topics(server)
    if any(is_internal(name) or name in kept for name in failed):
        return True
    if TRANSACTION_STATE_TOPIC not in server.metadata.image.topics:
        return False
    listed = await server.transactions.submit_to_all(ListTransactions())
    transactions = [transaction for shard in listed for transaction in shard]
    return any(name in failed for transaction in transactions for name, _ in transaction.partitions)


async def _restore_topics(server: Server, setup: Setup, kept: Collection[str]) -> None:
    """Empty the kept topics and restore their settings. Create the other topics of the startup and of `setup`."""
    wanted = {each.name: each for each in server.startup_topics}
    wanted |= {
        name: NewTopic(name, each.partitions, config=each.config) for name, each in setup.topics.items()
    }
    for name in kept:
        if name != OFFSETS_TOPIC:
            original = wanted.pop(name, NewTopic(name))
            await set_topic_config(server, name, original.config)
            await delete_all_records(server, name)
    if wanted:
        created = await server.controller.topic_auto_creation.create_via_controller([*wanted.values()])
        for name, result in zip(wanted, created, strict=True):
            if isinstance(result, ApiError) and name in setup.topics:
                raise result


async def delete_topics(server: Server, names: list[str]) -> None:
    for error in await server.controller.topics.delete(names):
        if error is not None and error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise error


async def delete_all_records(server: Server, topic: str) -> None:
    """Move each log start offset to the end. Unlike DeleteRecords, this also applies to a compacted topic."""
    for image in server.metadata.image.topics[topic].partitions:
        partition = server.replicas.partition(topic, image.index)
        await contents.wait_flushed(partition)
        if partition.high_watermark > partition.log_start_offset:
            # The old segment's timestamps may be from an advanced clock, and would delay the retention of new records.
            partition.log.roll_segment(partition.log.log_end_offset, server.clock.now_ms())
            partition.log.increment_log_start_offset(partition.high_watermark)


async def set_topic_config(server: Server, topic: str, config: Mapping[str, str | None]) -> None:
    if server.metadata.image.topics[topic].config != config:
        await replace_config(server, ConfigResourceType.TOPIC, topic, config)


async def replace_config(server: Server, kind: int, name: str, config: Mapping[str, str | None]) -> None:
    changes = [ConfigChange(key, SET, value) for key, value in config.items()]
    (error,) = await server.controller.configs.alter(
        [ConfigAlteration(kind, name, changes, incremental=False)]
    )
    if error is not None:
        raise error


async def restore_configs(server: Server, configs: Mapping[str, Mapping[str, str]]) -> None:
    current = server.metadata.image.configs
    for entity in sorted(current.keys() | configs.keys()):
        kind, _, name = entity.partition("/")
        config = configs.get(entity, {})
        if current.get(entity, {}) == config:
            continue
        if kind in RESOURCE_TYPES:
            name = "" if name == DEFAULT_ENTITY else desanitize(name)
            await replace_config(server, RESOURCE_TYPES[kind], name, config)
        elif kind in ("users", "clients", "ips"):
            await server.controller.configs.change(entity, partial(lambda new, _old: new, config))


async def restore_acls(server: Server, acls: frozenset[Acl]) -> None:
    if server.authorizer is not None and current_acls(server) != acls:
        await server.authorizer.delete([AclFilter()], server.authorizer.deletion_candidates([AclFilter()]))
        for error in await server.authorizer.create(sorted(acls)):
            if error is not None:
                raise error
