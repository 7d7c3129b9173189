"""Assembles this broker's share coordinator and share-partition manager. The group coordinator handles membership.

They are created on first use, or once __share_group_state exists, so a broker without share groups pays nothing.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.threads import Threads
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.image import ClusterImage, TopicImage
from pykbroker.core.controller.topic_creation_rules import NewTopic
from pykbroker.errors import ApiError
from pykbroker.server.coordinators.share_states import ShareStateCoordinator, ShareStatePersister
from pykbroker.server.partitions.replica_manager import ReplicaManager
from pykbroker.server.peers.log_requests import high_watermarks
from pykbroker.server.peers.peer import Peer
from pykbroker.server.sharing.dead_letters import DeadLetterWriter
from pykbroker.server.sharing.share_partition_manager import SharePartitionManager

REQUEST_TIMEOUT_S = 5.0  # For a ListOffsets request to another leader.


class ShareServices:
    """The components that store share-partition state and deliver records.

    `level` returns the current level of the feature share.version.

    Attributes:
        coordinator: The local share coordinator.
        persister: The client of the share coordinators on all brokers.
        manager: Delivers records to members.
    """

    def __init__(
        self,
        broker_id: int,
        current: Callable[[], BrokerConfig],
        clock: Clock,
        threads: Threads,
        replicas: ReplicaManager,
        image: Callable[[], ClusterImage],
        peer: Callable[[int, str], Peer],
        ensure_topic: Callable[[str], Awaitable[object]],
        create_topics: Callable[[Sequence[NewTopic]], Awaitable[Sequence[TopicImage | ApiError]]],
        level: Callable[[], int],
        nursery: trio.Nursery,
    ) -> None:
        config = current()
        self.coordinator = ShareStateCoordinator(broker_id, config, clock, replicas.partition)
        self.coordinator.start(nursery)
        self._broker_id = broker_id
        self._replicas = replicas
        self._image = image
        self._peer = peer
        self.persister = ShareStatePersister(broker_id, self.coordinator, image, peer, ensure_topic)
        dead_letters = DeadLetterWriter(
            broker_id, current, clock, threads, replicas, image, peer, create_topics
        )
        self.manager = SharePartitionManager(
            config, clock, replicas, image, self.persister, dead_letters, level, nursery
        )

    async def fetch_high_watermarks(
        self, partitions: Iterable[TopicPartition]
    ) -> Mapping[TopicPartition, int]:
        """Return the partitions' high watermarks, omitting those whose leader is unavailable."""
        image = self._image()
        offsets: dict[TopicPartition, int] = {}
        remote: dict[int, list[TopicPartition]] = {}
        for topic_partition in partitions:
            partition = image.partition(*topic_partition)
            if partition is not None and partition.leader == self._broker_id:
                with suppress(ApiError):
                    replica = self._replicas.partition(*topic_partition)
                    if replica.knows_committed_end:
                        offsets[topic_partition] = replica.high_watermark
            elif partition is not None and partition.leader >= 0:
                remote.setdefault(partition.leader, []).append(topic_partition)
        for leader, led in remote.items():
            with suppress(OSError):
                offsets |= await high_watermarks(self._peer(leader, "share state"), led, REQUEST_TIMEOUT_S)
        return offsets

    def image_changed(self, old: ClusterImage, new: ClusterImage) -> None:
        """Apply a new metadata image. Call this after the replicas have applied it."""
        self.coordinator.image_changed(old, new)
        if old.topics is not new.topics:
            self.manager.image_changed()
