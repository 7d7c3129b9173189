"""The controller's requests to the other brokers: LeaderAndIsr, UpdateMetadata and StopReplica.

Each broker has a channel, which remembers the image that the broker last received and sends it the difference to the
current one. Nothing is queued: a slow broker gets ten changes as one, and a dead broker gets none. A broker that
registers again, or that a new controller contacts for the first time, gets the full state.

Invariants:

1. A difference without a response may or may not have arrived, so it is sent again before the next one is computed.
   Otherwise a topic that was created and deleted in the meantime would be in neither image, and the broker would keep
   it. Leader epochs make the duplicates harmless.
2. Requests go one at a time over one connection, in Kafka's order: LeaderAndIsr, UpdateMetadata, StopReplica. But a change
   of the live brokers precedes LeaderAndIsr, and a replica that makes way for a new topic of the same name is stopped first.
3. An ISR change within a leader epoch is sent only in UpdateMetadata.
4. A broker in controlled shutdown gets StopReplica before it leaves the ISRs, and no later command to follow.
   Leaders wait for every follower that keeps up, so one more fetch in the new leader epoch would block writes with
   `acks=all` for `replica.lag.time.max.ms`. A broker that hands over a batch stops fetching it by itself.

Kafka counterparts: ControllerChannelManager, ControllerBrokerRequestBatch, KafkaController.doControlledShutdown.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster.image import BrokerImage, ClusterImage
from pykbroker.core.replication.replica_commands import (
    HostReplica,
    StopReplica,
    commands_for,
    is_safe_to_send,
)
from pykbroker.server.peers.control_requests import (
    LEADER_AND_ISR,
    STOP_REPLICA,
    UPDATE_METADATA,
    ControlHeader,
    ControlResponse,
    leader_and_isr,
    stop_replica,
    update_metadata,
)
from pykbroker.server.peers.peer import Peer, PeerRequest
from wire.client_protocol import Request
from wire.errors import ErrorCode

logger = get_logger(__name__)
RETRY_S = 0.1
# A broker creates the logs of one LeaderAndIsr request without yielding. With thousands of them, it would lose its
# session on a busy machine.
MAX_REPLICAS_PER_REQUEST = 100


class ControllerChannelManager:
    """Keeps a channel to each other broker while this one is the controller.

    Args:
        on_deleted: Is called with a broker and the IDs of the topics whose logs it has deleted.
        on_offline: Is called with a broker and the replicas that it cannot write (offline_replicas.py).
    """

    def __init__(
        self,
        broker_id: int,
        connect: Callable[[BrokerImage], Peer | None],
        on_deleted: Callable[[int, Iterable[bytes]], object] = lambda broker_id, topics: None,
        on_offline: Callable[[int, list[tuple[str, int]]], object] = lambda broker_id, keys: None,
    ) -> None:
        self._broker_id = broker_id
        self._on_offline = on_offline
        self._connect = connect
        self._on_deleted = on_deleted
        self.image = ClusterImage()
        self._channels: dict[int, BrokerChannel] = {}
        self._wakeup = trio.Event()

    def publish(self, image: ClusterImage) -> None:
        """Send this image to all brokers."""
        self.image = image
        for channel in self._channels.values():
            channel.publish(image)
        self._wakeup.set()

    async def run(self) -> None:
        """Start and stop channels as brokers come and go, until cancelled. The next run starts without any."""
        self._channels.clear()
        async with trio.open_nursery() as nursery:
            while True:
                self._wakeup = trio.Event()
                for broker in self.image.brokers.values():
                    known = self._channels.get(broker.id)
                    # A change of the damaged replicas needs no new channel.
                    is_known = known is not None and known.broker._replace(damaged=broker.damaged) == broker
                    if broker.id == self._broker_id or is_known:
                        continue
                    if known is not None:
                        known.scope.cancel()
                    peer = self._connect(broker)
                    if peer is not None:
                        channel = self._channels[broker.id] = BrokerChannel(
                            broker, peer, self._on_deleted, self._on_offline
                        )
                        nursery.start_soon(channel.run)
                for departed in [each for each in self._channels if each not in self.image.brokers]:
                    self._channels.pop(departed).scope.cancel()
                for channel in self._channels.values():
                    channel.publish(self.image)
                await self._wakeup.wait()

    def resend_all(self, broker_id: int) -> None:
        """Send a broker LeaderAndIsr for all of its replicas, so that it reports the offline ones."""
        channel = self._channels.get(broker_id)
        if channel is not None:
            channel.resend_all()

    def unreached_brokers(self) -> list[int]:
        """Return the brokers that have received no image from this controller since they registered."""
        return [broker_id for broker_id, channel in self._channels.items() if not channel.has_sent_an_image]

    async def stop_fetching(self, broker_id: int) -> None:
        """Tell a broker in controlled shutdown to stop fetching, and wait until it has done so or is unreachable."""
        channel = self._channels.get(broker_id)
        if channel is not None:
            await channel.stop_fetching()

    async def wait_sent(self, brokers: Iterable[int]) -> None:
        """Wait until these brokers have received the current image or are gone."""
        for broker_id in brokers:
            channel = self._channels.get(broker_id)
            if channel is not None:
                await channel.wait_sent()


class BrokerChannel:
    """Sends the controller's requests to one broker. The private methods raise OSError if a request fails."""

    def __init__(
        self,
        broker: BrokerImage,
        peer: Peer,
        on_deleted: Callable[[int, Iterable[bytes]], object],
        on_offline: Callable[[int, list[tuple[str, int]]], object],
    ) -> None:
        self.broker = broker
        self._on_offline = on_offline
        self._needs_resend = False
        self._on_deleted = on_deleted
        self.scope = trio.CancelScope()
        self._peer = peer
        self._sent_image = ClusterImage()
        # Images are numbered as they arrive.
        self._image_number = 0
        self._sent_number = 0
        self._image = ClusterImage()
        self._wakeup = trio.Event()
        self._progress = trio.Event()
        self._is_shutting_down = False
        self._undeleted: set[tuple[str, int]] = set()  # The logs that the broker could not delete.

    @property
    def has_sent_an_image(self) -> bool:
        return self._sent_number > 0

    def publish(self, image: ClusterImage) -> None:
        if image is not self._image:
            self._image = image
            self._image_number += 1
            self._wakeup.set()

    def resend_all(self) -> None:
        self._needs_resend = True
        self._wakeup.set()

    async def wait_sent(self) -> None:
        number = self._image_number
        while self._sent_number < number and not self.scope.cancel_called:
            await self._progress.wait()

    async def stop_fetching(self) -> None:
        self._is_shutting_down = True
        followed = [
            StopReplica(topic.name, each.index, each.leader_epoch, deletes=False)
            for topic in self._image.topics.values()
            for each in topic.partitions
            if self.broker.id in each.replicas and self.broker.id != each.leader
        ]
        if followed:
            try:
                await self._send(STOP_REPLICA, stop_replica(self._header(self._image), followed))
            except OSError as error:
                logger.debug(
                    "Cannot tell broker %d to stop fetching before its shutdown: %s", self.broker.id, error
                )

    async def run(self) -> None:
        try:
            with self.scope:
                await self._send_loop()
        finally:
            self.scope.cancel()  # This ends `wait_sent`.
            self._progress.set()
            await self._peer.aclose()

    async def _send_loop(self) -> None:
        while True:
            image = self._image
            number = self._image_number
            if self._sent_number < number:
                await self._send_with_retries(image)
                deleted_topics = [
                    topic_id
                    for topic_id, each in image.deleted.items()
                    if topic_id not in self._sent_image.deleted
                    and self.broker.id in each.holders
                    and not any(
                        (each.name, index) in self._undeleted for index in each.holders[self.broker.id]
                    )
                ]
                if deleted_topics:
                    self._on_deleted(self.broker.id, deleted_topics)
                self._sent_image = image
                self._sent_number = number
                progress, self._progress = self._progress, trio.Event()
                progress.set()
                continue
            if self._needs_resend:
                self._needs_resend = False
                try:
                    hosted = commands_for(self.broker.id, ClusterImage(), image).host
                    if hosted:
                        await self._send_leader_and_isr(self._header(image), image, image, hosted)
                except OSError as error:
                    logger.debug(
                        "Cannot resend LeaderAndIsr to broker %d; retrying: %s", self.broker.id, error
                    )
                    self._needs_resend = True
                    await trio.sleep(RETRY_S)
                continue
            self._wakeup = trio.Event()
            await self._wakeup.wait()

    async def _send_with_retries(self, image: ClusterImage) -> None:
        while True:
            try:
                return await self._send_changes(self._sent_image, image)
            except OSError as error:
                logger.debug("Cannot send updates to broker %d; retrying: %s", self.broker.id, error)
                await trio.sleep(RETRY_S)

    async def _send_changes(self, old: ClusterImage, new: ClusterImage) -> None:
        commands = commands_for(self.broker.id, old, new)
        if not commands.stop and old._replace(deleted=new.deleted)[:] == new[:]:
            return  # Only the record of pending deletions has changed, which this broker does not need.
        hosted_topics = {command.topic for command in commands.host}
        stop_first = [
            command for command in commands.stop if command.topic in hosted_topics and command.deletes
        ]
        stop_last = [command for command in commands.stop if command not in stop_first]
        header = self._header(new)
        if stop_first:
            await self._send_stop_replica(header, stop_first)
        hosted = [command for command in commands.host if needs_leader_and_isr(old, command)]
        if self._is_shutting_down:
            # It must still learn that it has lost its leaderships.
            hosted = [command for command in hosted if self._was_leader(old, command)]
        # Kafka's brokers do not follow a leader that is missing from their metadata.
        if hosted and old.brokers is not new.brokers:
            await self._send(UPDATE_METADATA, update_metadata(header, new, new))
        if hosted:
            await self._send_leader_and_isr(header, old, new, hosted)
        await self._send(UPDATE_METADATA, update_metadata(header, old, new))
        if stop_last:
            await self._send_stop_replica(header, stop_last)

    async def _send_leader_and_isr(
        self, header: ControlHeader, old: ClusterImage, new: ClusterImage, hosted: Sequence[HostReplica]
    ) -> None:
        hosted = [command for command in hosted if is_safe_to_send(command, self.broker)]
        for at in range(0, len(hosted), MAX_REPLICAS_PER_REQUEST):
            await self._send_leader_and_isr_batch(
                header, old, new, hosted[at : at + MAX_REPLICAS_PER_REQUEST]
            )

    async def _send_leader_and_isr_batch(
        self, header: ControlHeader, old: ClusterImage, new: ClusterImage, hosted: Sequence[HostReplica]
    ) -> None:
        response = await self._send(LEADER_AND_ISR, leader_and_isr(self.broker.id, header, new, old, hosted))
        offline = [
            (name, row.partition_index)
            for topic in response.topics
            if (name := new.topic_names.get(bytes(topic.topic_id))) is not None
            for row in topic.partition_errors
            if row.error_code == ErrorCode.KAFKA_STORAGE_ERROR
        ]
        if offline:
            self._on_offline(self.broker.id, offline)

    def _was_leader(self, old: ClusterImage, command: HostReplica) -> bool:
        before = old.partition(command.topic, command.partition.index)
        return before is not None and before.leader == self.broker.id

    def _header(self, image: ClusterImage) -> ControlHeader:
        return {
            "controller_id": image.controller_id,
            "controller_epoch": image.controller_epoch,
            "broker_epoch": self.broker.epoch,
        }

    async def _send_stop_replica(self, header: ControlHeader, commands: Iterable[StopReplica]) -> None:
        response = await self._send(STOP_REPLICA, stop_replica(header, commands))
        for row in response.partition_errors:
            key = row.topic_name, row.partition_index
            # FENCED_LEADER_EPOCH means that the log there belongs to another topic.
            if row.error_code in (ErrorCode.NONE, ErrorCode.FENCED_LEADER_EPOCH):
                self._undeleted.discard(key)
            else:
                self._undeleted.add(key)

    async def _send(self, api: PeerRequest[Request, ControlResponse], request: Request) -> ControlResponse:
        """Send a request. A top-level error raises OSError too, because the broker may not know its own registration yet."""
        response = await self._peer.request(api, request)
        if response.error_code:
            raise OSError(f"the broker responded with {ErrorCode(response.error_code)!r}")
        return response


def needs_leader_and_isr(old: ClusterImage, command: HostReplica) -> bool:
    """Return False if only the ISR has changed, which the leader has requested itself."""
    topic = old.topics.get(command.topic)
    if (
        topic is None
        or topic.topic_id != command.topic_id
        or command.partition.index >= len(topic.partitions)
    ):
        return True
    before = topic.partitions[command.partition.index]
    now = command.partition
    return (before.leader_epoch, before.replicas) != (now.leader_epoch, now.replicas)
