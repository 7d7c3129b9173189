"""Stores the offsets of OffsetCommit and OffsetFetch v0 in znodes, as Kafka does in ZooKeeper mode.

/consumers/<group>/offsets/<topic>/<partition> holds only the offset as decimal text, with no metadata, membership or
expiration. These groups are independent of those in __consumer_offsets. An offset that was written before its topic's
znode was created belongs to a deleted topic, and is ignored.
"""

from __future__ import annotations

from pykbroker.core.cluster.znodes import topic_path
from pykbroker.core.groups.commands import OffsetToCommit
from pykbroker.core.groups.rules import GroupRules
from wire.errors import ErrorCode
from zk.errors import NodeExists, NoNode
from zk.store import Store


class ZnodeOffsets:
    def __init__(self, store: Store, rules: GroupRules) -> None:
        self._store = store
        self._rules = rules

    async def commit(self, group_id: str, offset: OffsetToCommit) -> ErrorCode:
        """Store an offset. Errors of the metadata store propagate."""
        if len(offset.metadata or "") > self._rules.offset_metadata_max_bytes:
            return ErrorCode.OFFSET_METADATA_TOO_LARGE
        if not is_valid_znode_name(group_id):
            return ErrorCode.INVALID_GROUP_ID
        parents = ["/consumers", f"/consumers/{group_id}", f"/consumers/{group_id}/offsets"]
        parents.append(f"{parents[-1]}/{offset.topic}")
        path = f"{parents[-1]}/{offset.partition}"
        text = str(offset.offset).encode()
        try:
            await self._store.set(path, text)
        except NoNode:
            for parent in parents:
                await self._create_if_missing(parent, None)
            if not await self._create_if_missing(path, text):
                await self._store.set(path, text)  # A concurrent commit created it first.
        return ErrorCode.NONE

    async def fetch(self, group_id: str, topic: str, partition: int) -> int | None:
        """Return the committed offset, or None if there is none or the znode does not hold a number."""
        if not is_valid_znode_name(group_id):
            return None
        try:
            data, stat = await self._store.get(f"/consumers/{group_id}/offsets/{topic}/{partition}")
            created = await self._store.exists(topic_path(topic))
            return None if created is not None and created.czxid > stat.mzxid else int(data or b"")
        except (NoNode, ValueError):
            return None

    async def _create_if_missing(self, path: str, data: bytes | None) -> bool:
        try:
            await self._store.create(path, data)
        except NodeExists:
            return False
        return True


def is_valid_znode_name(group_id: str) -> bool:
    """Return whether the group ID is a single path segment, so that it cannot reach other znodes.

    Kafka 3.9 does not check.
    """
    return group_id not in ("", ".", "..") and "/" not in group_id and group_id.isprintable()
