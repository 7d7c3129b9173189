"""The replica commands that a broker derives from its own metadata image.

At startup the image determines which replicas the broker hosts. After that, the controller applies its commands to its
own replicas here, before it responds to the request that caused them. Any other broker receives LeaderAndIsr and
StopReplica requests, and takes only configurations and ISRs from the image.
"""

from __future__ import annotations

from collections.abc import Iterable

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.replication.replica_commands import (
    StopReplica,
    commands_for,
    removal_from,
    without_own_leadership,
)
from pykbroker.server.partitions.replica_manager import ReplicaManager


class LocalCommands:
    """Applies changes of the metadata image to this broker's replicas. `is_loaded` is set once the logs are loaded."""

    def __init__(self, broker_id: int, replicas: ReplicaManager) -> None:
        self._broker_id = broker_id
        self._replicas = replicas
        self.is_loaded = False

    def image_changed(self, old: ClusterImage, new: ClusterImage) -> None:
        """Apply a new image. The first one loads the logs, and may raise StartError."""
        is_controller = new.controller_id == self._broker_id
        if not self.is_loaded:
            self._replicas.load(new if is_controller else without_leaderships_of(new, self._broker_id))
            self.is_loaded = True
        elif is_controller:
            is_new_term = new.controller_epoch != old.controller_epoch
            commands = commands_for(self._broker_id, ClusterImage() if is_new_term else old, new)
            removed = []
            if is_new_term:  # The former controller may have failed before it sent StopReplica.
                keys = [
                    (topic.name, each.index) for topic in new.topics.values() for each in topic.partitions
                ]
                removed = reassigned_replicas(self._replicas, self._broker_id, new, keys)
            self._replicas.apply_commands(commands._replace(stop=(*commands.stop, *removed)))
        else:
            self._apply_metadata(old, new)

    async def finish_loading(self, clock: Clock) -> None:
        """Open the remaining logs of the first image, and let other tasks run in between."""
        turns = TimeSlice(clock)
        for _ in self._replicas.open_postponed():
            await turns.yield_if_due()

    def put_in_doubt(self) -> None:
        """Put every leader that has followers in doubt, because the broker's registration is gone (roles.py)."""
        for partition in self._replicas:
            if partition.followers is not None:
                partition.doubt_leadership()

    def resign_all(self) -> None:
        """Stop leading before metadata recovery, which chooses leaders by their log ends, so the logs must not grow."""
        self._replicas.resign_all()

    def allow_leading(self) -> None:
        """Undo `resign_all` before the broker registers again. The controller then sends it the full state."""
        self._replicas.allow_leading()

    def reapply(self, image: ClusterImage) -> None:
        """Apply the full state of `image` again, if this broker is the controller."""
        if image.controller_id == self._broker_id:
            self._replicas.apply_commands(commands_for(self._broker_id, ClusterImage(), image))

    def _apply_metadata(self, old: ClusterImage, new: ClusterImage) -> None:
        changes = commands_for(self._broker_id, old, new)
        for name, config in changes.configs.items():
            if self._replicas.settings.has_topic(name):
                self._replicas.settings.configure(name, config)
        for command in changes.host:
            self._replicas.apply_metadata(command.topic, command.partition)


def without_leaderships_of(image: ClusterImage, broker_id: int) -> ClusterImage:
    """Return the image that a restarted broker may assume: it leads nothing until the controller says so."""
    topics = []
    for topic in image.topics.values():
        if any(each.leader == broker_id for each in topic.partitions):
            partitions = (without_own_leadership(each, broker_id) for each in topic.partitions)
            topics.append(topic._replace(partitions=tuple(partitions)))
    return image.with_topics(topics)


def reassigned_replicas(
    replicas: ReplicaManager, broker_id: int, image: ClusterImage, keys: Iterable[TopicPartition]
) -> list[StopReplica]:
    """Return commands to delete the local replicas of these partitions that the image assigns only to other brokers.

    A replica is kept if it belongs to another topic of the same name, or has a newer leader epoch than the image.
    """
    commands = []
    for name, index in keys:
        partition = image.partition(name, index)
        if partition is None or broker_id in partition.replicas:
            continue
        is_superseded = 0 <= replicas.leader_epoch(name, index) <= partition.leader_epoch
        if is_superseded and replicas.hosted_topic_id(name) == image.topics[name].topic_id:
            commands.append(removal_from(name, partition))
    return commands
