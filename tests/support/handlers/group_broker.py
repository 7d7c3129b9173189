"""A broker reduced to its group coordinator on in-memory partitions, and a group client for it."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any

import trio

from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.image import ClusterImage, PartitionImage, TopicImage
from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from pykbroker.errors import ApiError
from pykbroker.server.coordinators.groups import GroupCoordinator
from tests.support.clocks import TrioClock
from tests.support.handlers.handler_client import FakeConnection, HandlerClient
from tests.support.handlers.memory_partition import MemoryPartition
from wire.errors import ErrorCode
from wire.messages.join_group import JoinGroupRequestProtocol
from wire.messages.offset_commit import OffsetCommitRequestPartition, OffsetCommitRequestTopic
from wire.messages.sync_group import SyncGroupRequestAssignment

BROKER_ID = 3
TOPIC_ID = bytes(range(16))


def local_topic(name: str, partitions: int, topic_id: bytes) -> TopicImage:
    """Return the image of a topic whose only replica is on this broker."""
    replicas = (BROKER_ID,)
    partition_list = tuple(PartitionImage(i, BROKER_ID, 0, replicas, replicas) for i in range(partitions))
    return TopicImage(name, topic_id, partition_list)


class GroupBroker:
    """A real group coordinator, and stand-ins for the other services that group handlers use.

    The cluster starts with topic "t", which has four partitions.

    Attributes:
        partitions: The partitions of the offsets topic, by index.
    """

    id = BROKER_ID
    advertises = False
    client_authorizer = None

    def __init__(self, nursery: trio.Nursery, settings: Mapping[str, str], clock: TrioClock) -> None:
        self.clock = clock
        self.partitions: dict[int, MemoryPartition] = {}
        self.metadata = SimpleNamespace(image=ClusterImage())
        self.controller = self.topic_auto_creation = self
        self.store: Any = None
        self.topic_creation_fails = False
        self.config = BrokerConfig(settings)
        self.groups = GroupCoordinator(BROKER_ID, self.config, self.clock, self.partition)
        self.groups.start(nursery)
        self.set_image(ClusterImage().with_topics([local_topic("t", 4, TOPIC_ID)]))

    def partition(self, name: str, index: int) -> Any:
        assert name == OFFSETS_TOPIC
        return self.partitions.setdefault(index, MemoryPartition())

    def set_image(self, image: ClusterImage) -> None:
        old, self.metadata.image = self.metadata.image, image
        self.groups.image_changed(old, image)

    def feature_level(self, feature: str) -> int:
        return {"group.version": 1, "share.version": 0}[feature]

    async def ensure_coordinators(self, name: str) -> None:
        """Create the offsets topic, in place of the controller."""
        if self.topic_creation_fails:
            raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "there are too few brokers")
        await trio.lowlevel.checkpoint()
        self.set_image(self.metadata.image.with_topics([local_topic(name, 50, b"o" * 16)]))


class GroupClient(HandlerClient[GroupBroker]):
    """A client with shortcuts for the requests of a classic consumer in group "g"."""

    def __init__(self, broker: GroupBroker) -> None:
        super().__init__(broker, FakeConnection("the.broker", 9092, peer_host="127.0.0.9"))

    async def join(self, version: int = 9, member_id: str = "", **changes: Any) -> Any:
        protocol = JoinGroupRequestProtocol(name="range", metadata=b"\0\0\0\0\0\1\0\1t")
        fields: dict[str, Any] = {
            "group_id": "g",
            "session_timeout_ms": 10_000,
            "rebalance_timeout_ms": 60_000,
            "member_id": member_id,
            "protocol_type": "consumer",
            "protocols": [protocol],
        }
        return await self.call("JoinGroup", version, **{**fields, **changes})

    async def join_and_sync(self, version: int = 9) -> Any:
        """Form a stable group with this client as its only member, and return the JoinGroup response."""
        joined = await self.join(version)
        if joined.error_code == ErrorCode.MEMBER_ID_REQUIRED:
            joined = await self.join(version, joined.member_id)
        assert joined.error_code == 0, joined
        synced = await self.sync(joined)
        assert synced.error_code == 0
        return joined

    async def sync(self, joined: Any, version: int = 5, **changes: Any) -> Any:
        assignment = SyncGroupRequestAssignment(member_id=joined.member_id, assignment=b"mine")
        fields: dict[str, Any] = {
            "group_id": "g",
            "generation_id": joined.generation_id,
            "member_id": joined.member_id,
            "protocol_type": "consumer",
            "protocol_name": "range",
            "assignments": [assignment],
        }
        return await self.call("SyncGroup", version, **{**fields, **changes})

    async def commit(self, version: int, *partitions: int, joined: Any = None, **changes: Any) -> Any:
        """Commit offset 5 for these partitions of topic "t", as a member if its JoinGroup response is given."""
        partition_list = [
            OffsetCommitRequestPartition(
                partition_index=partition,
                committed_offset=5,
                committed_metadata="m",
            )
            for partition in partitions
        ]
        name = {"topic_id": TOPIC_ID} if version >= 10 else {"name": "t"}
        topic = OffsetCommitRequestTopic(partitions=partition_list, **name)
        fields: dict[str, Any] = {"group_id": "g", "topics": [topic]}
        if joined is not None:
            fields["member_id"] = joined.member_id
            fields["generation_id_or_member_epoch"] = joined.generation_id
        return await self.call("OffsetCommit", version, **{**fields, **changes})


@asynccontextmanager
async def group_client(
    settings: Mapping[str, str] | None = None,
    *,
    has_offsets_topic: bool = True,
    clock: TrioClock | None = None,
) -> AsyncIterator[GroupClient]:
    """Start a `GroupBroker` and yield a client of it."""
    async with trio.open_nursery() as nursery:
        broker = GroupBroker(nursery, settings or {}, clock or TrioClock())
        if has_offsets_topic:
            await broker.ensure_coordinators(OFFSETS_TOPIC)
        yield GroupClient(broker)
        nursery.cancel_scope.cancel()
