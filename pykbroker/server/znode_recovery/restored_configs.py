"""Recovery of configs, which include SCRAM credentials and quotas, and of the knowledge which topics exist.

The manifest (newest_copy.py) has the ID of each topic. That lets a broker with an older copy skip the topics that were
deleted since, and a broker with a newer copy delete those that an older one has brought back. Their logs are not deleted.
They become strays, which `pykbroker recover` can restore.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress

from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster import znodes
from pykbroker.log.directories.metadata_copy import CopyVersion
from pykbroker.server.cluster.cluster_writer import pack_transactions
from pykbroker.server.cluster.image_loading import children, configured_entities, removal_steps
from pykbroker.server.cluster.pipelined import map_concurrently
from pykbroker.server.znode_recovery.newest_copy import Manifest
from zk.data import Stat
from zk.errors import NoNode
from zk.operations import Create, SetData, Step
from zk.store import Store

logger = get_logger(__name__)

TOPIC_CONFIGS = znodes.config_path("topics/")
UNKNOWN_ID = b""  # The topic existed, but the broker that wrote the copy had not loaded it.
EMPTY_CONFIG = znodes.format_config({})


def topic_ids(copied: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return the ID of each topic in a local copy, by name."""
    parent = f"{znodes.BROKER_TOPICS}/"
    names = (path.removeprefix(parent) for path in copied if path.startswith(parent))
    return {name: _topic_id(name, copied[parent + name]) for name in names}


def _topic_id(name: str, data: bytes | None) -> bytes:
    with suppress(znodes.MalformedZnode):
        return znodes.parse_topic(name, data).topic_id or UNKNOWN_ID
    return UNKNOWN_ID


async def stored_topic_id(store: Store, name: str) -> bytes | None:
    """Return the ID of a topic in the store, or None if the store has no such topic."""
    try:
        return _topic_id(name, (await store.get(znodes.topic_path(name)))[0])
    except NoNode:
        return None


def lacks_topic(manifest: Manifest, name: str, topic_id: bytes) -> bool:
    """Return whether a topic certainly did not exist when the manifest's copy was written."""
    path = znodes.topic_path(name)
    return not manifest.has(path, topic_id) and not manifest.has(path, UNKNOWN_ID)


class ConfigSection:
    """The topics and configs of a local copy, as a `newest_copy.Section`.

    Args:
        is_alone: No other broker will report. The configs of topics are then restored together with their logs.
    """

    name = "configs"

    def __init__(self, copied: Mapping[str, bytes], version: CopyVersion, is_alone: bool) -> None:
        self.version = version
        self._topic_ids = topic_ids(copied)
        self._is_alone = is_alone
        configs = {znodes.topic_config_path(name): EMPTY_CONFIG for name in self._topic_ids}
        configs |= {path: data for path, data in copied.items() if path.startswith(f"{znodes.CONFIG}/")}
        self.entries: Mapping[str, bytes] = {
            **{path: found for path, data in configs.items() if (found := self.normalize(path, data))},
            **{znodes.topic_path(name): topic_id for name, topic_id in self._topic_ids.items()},
        }

    async def prepare(self, store: Store, previous: Manifest) -> Collection[str]:
        paths = {path for path in self.entries if path.startswith(f"{znodes.CONFIG}/")}
        paths = {path for path in paths if not path.startswith(TOPIC_CONFIGS)}
        paths |= {znodes.config_path(entity) for entity in await configured_entities(store)}
        if self._is_alone:
            return paths
        names = await children(store, znodes.BROKER_TOPICS)
        found = await map_concurrently(names, lambda name: stored_topic_id(store, name))
        stored = {name: topic_id for name, topic_id in zip(names, found, strict=True) if topic_id}
        if self.version > previous.version:
            for name in await self._delete_topics(store, stored, previous):
                del stored[name]
        # This includes topics of which the broker has no logs, and which a broker with an older copy will recreate.
        return paths | {
            znodes.topic_config_path(name)
            for name, topic_id in self._topic_ids.items()
            if topic_id and stored.get(name, topic_id) == topic_id
        }

    async def _delete_topics(
        self, store: Store, stored: Mapping[str, bytes], previous: Manifest
    ) -> list[str]:
        """Delete the topics that an older copy had and this one lacks, and return their names."""
        deleted = [
            name
            for name, topic_id in stored.items()
            if previous.has(znodes.topic_path(name), topic_id)
            and self._topic_ids.get(name) not in (topic_id, UNKNOWN_ID)
        ]
        for steps in pack_transactions(await removal_steps(store, deleted)):
            await store.multi(steps)
        for name in deleted:
            logger.warning("Deleting topic %s again: it was deleted after another broker's backup", name)
        return deleted

    def normalize(self, path: str, data: bytes | None) -> bytes | None:
        try:
            config = znodes.parse_config(path, data)
        except znodes.MalformedZnode:
            return data
        return (
            znodes.format_config(dict(sorted(config.items())))
            if config or path.startswith(TOPIC_CONFIGS)
            else None
        )

    async def steps(self, store: Store, path: str, data: bytes | None, stat: Stat | None) -> list[Step]:
        data = data or EMPTY_CONFIG  # The znode may be the parent of others.
        if stat is None:
            await store.ensure_paths([path.rpartition("/")[0]])
        steps: list[Step] = [Create(path, data) if stat is None else SetData(path, data, stat.version)]
        # Brokers read its config when they load it.
        is_new_topic = stat is None and path.startswith(TOPIC_CONFIGS)
        if not self._is_alone and not is_new_topic:
            change = znodes.format_config_change(path.removeprefix(f"{znodes.CONFIG}/"))
            steps.append(Create(znodes.CONFIG_CHANGE_PREFIX, change, sequential=True))
        return steps
