"""What the controller tells the other brokers: who leads what, and what the cluster looks like.

Theory of operation. For each broker there is the image that it was told last, and a task that tells it the difference to the
image of now. So nothing is queued: a broker that is slow gets ten changes as one, one that is gone gets none, and one that
registers anew, or is met for the first time by a new controller, is told everything. A difference that got no answer may
have been heard or not, so it is told again before the next one is made: else a topic that was made and deleted meanwhile
would be in neither image, and stay with that broker. Requests may come twice; leader epochs see to it that nothing old wins.

In Kafka's order: LeaderAndIsr, UpdateMetadata, StopReplica, one at a time on one connection; but who is alive is told before
all, and a replica that is to give way to a new topic of the same name is stopped first. An ISR that changed within a leader
epoch is told by UpdateMetadata alone. (Kafka: ControllerChannelManager, ControllerBrokerRequestBatch)

A broker that is about to stop is told to follow nobody before it leaves the ISRs, and nothing of them from then on. Leaders
wait for whoever keeps up: one more fetch in the new leader epoch, and writes with acks=all would wait for it for
replica.lag.time.max.ms. (Kafka: KafkaController.doControlledShutdown)
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

import trio

from pykbroker.core.cluster.image import BrokerImage, ClusterImage
from pykbroker.core.replication.replica_orders import HoldReplica, StopReplica, may_be_given, orders_for
from pykbroker.program_log import get_logger
from pykbroker.server.peers.order_messages import (
    LEADER_AND_ISR,
    STOP_REPLICA,
    UPDATE_METADATA,
    Answer,
    Head,
    leader_and_isr,
    stop_replica,
    update_metadata,
)
from pykbroker.server.peers.peer import Peer, PeerRequest
from wire.client_side import Request
from wire.errors import ErrorCode

logger = get_logger(__name__)
RETRY_S = 0.1
# Replicas in one LeaderAndIsr. A broker makes their logs without a look at others: of thousands together it would lose its
# session on a busy machine.
ORDERED_AT_ONCE = 100


class OrderSender:
    """Runs while this broker is the controller. connect: to a broker. deleted: hears which broker has deleted its logs of
    which topics. offline: hears which replicas a broker cannot write (offline_replicas.py).
    """

    def __init__(
        self,
        broker_id: int,
        connect: Callable[[BrokerImage], Peer | None],
        deleted: Callable[[int, Iterable[bytes]], object] = lambda broker_id, topics: None,
        offline: Callable[[int, list[tuple[str, int]]], object] = lambda broker_id, places: None,
    ) -> None:
        self._broker_id = broker_id
        self._offline = offline
        self._connect = connect
        self._deleted = deleted
        self.image = ClusterImage()
        self._listeners: dict[int, ToldBroker] = {}
        self._news = trio.Event()

    def changed(self, image: ClusterImage) -> None:
        """Tell this."""
        self.image = image
        for listener in self._listeners.values():
            listener.tell(image)
        self._news.set()

    async def run(self) -> None:
        """Until cancelled; then everybody is forgotten."""
        self._listeners.clear()
        async with trio.open_nursery() as nursery:
            while True:
                self._news = trio.Event()
                for broker in self.image.brokers.values():
                    known = self._listeners.get(broker.id)
                    if broker.id == self._broker_id or (known is not None and known.broker == broker):
                        continue
                    if known is not None:
                        known.scope.cancel()
                    peer = self._connect(broker)
                    if peer is not None:
                        listener = self._listeners[broker.id] = ToldBroker(
                            broker, peer, self._deleted, self._offline
                        )
                        nursery.start_soon(listener.run)
                for gone in [each for each in self._listeners if each not in self.image.brokers]:
                    self._listeners.pop(gone).scope.cancel()
                for listener in self._listeners.values():
                    listener.tell(self.image)
                await self._news.wait()

    def tell_again(self, broker_id: int) -> None:
        """All orders for this broker, which says then what it can carry out."""
        listener = self._listeners.get(broker_id)
        if listener is not None:
            listener.tell_again()

    async def stop_following(self, broker_id: int) -> None:
        """Returns when a broker that is about to stop fetches no longer, or cannot be asked."""
        listener = self._listeners.get(broker_id)
        if listener is not None:
            await listener.stop_following()

    async def wait_told(self, brokers: Iterable[int]) -> None:
        """Return when these have heard of the image of now, or are gone."""
        for broker_id in brokers:
            listener = self._listeners.get(broker_id)
            if listener is not None:
                await listener.wait_told()


class ToldBroker:
    """One broker that is told."""

    def __init__(
        self,
        broker: BrokerImage,
        peer: Peer,
        deleted: Callable[[int, Iterable[bytes]], object],
        offline: Callable[[int, list[tuple[str, int]]], object],
    ) -> None:
        self.broker = broker
        self._offline = offline
        self._asks = False  # for an answer to all orders
        self._deleted = deleted
        self.scope = trio.CancelScope()
        self._peer = peer
        self._told = ClusterImage()
        self._number, self._told_number = 0, 0  # of images
        self._image = ClusterImage()
        self._news, self._progress = trio.Event(), trio.Event()
        self._stops = False  # the broker is about to
        self._kept: set[tuple[str, int]] = set()  # logs that it could not delete

    def tell(self, image: ClusterImage) -> None:
        if image is not self._image:
            self._image = image
            self._number += 1
            self._news.set()

    def tell_again(self) -> None:
        self._asks = True
        self._news.set()

    async def wait_told(self) -> None:
        number = self._number
        while self._told_number < number and not self.scope.cancel_called:
            await self._progress.wait()

    async def stop_following(self) -> None:
        self._stops = True
        followed = [
            StopReplica(topic.name, each.index, each.leader_epoch, deletes=False)
            for topic in self._image.topics.values()
            for each in topic.partitions
            if self.broker.id in each.replicas and self.broker.id != each.leader
        ]
        if followed:
            try:
                await self._ask(STOP_REPLICA, stop_replica(self._head(self._image), followed))
            except OSError as error:
                logger.debug(
                    "broker %d stops, and cannot be told to follow nobody: %s", self.broker.id, error
                )

    async def run(self) -> None:
        try:
            with self.scope:
                await self._tell_on()
        finally:
            self.scope.cancel()  # nobody is to wait for more
            self._progress.set()
            await self._peer.aclose()

    async def _tell_on(self) -> None:
        while True:
            image, number = self._image, self._number
            if self._told_number < number:
                await self._announce_until_heard(image)
                gone = [
                    topic_id
                    for topic_id, each in image.deleted.items()
                    if topic_id not in self._told.deleted
                    and self.broker.id in each.holders
                    and not any((each.name, index) in self._kept for index in each.holders[self.broker.id])
                ]
                if gone:
                    self._deleted(self.broker.id, gone)
                self._told, self._told_number = image, number
                progress, self._progress = self._progress, trio.Event()
                progress.set()
                continue
            if self._asks:
                self._asks = False
                try:
                    hold = orders_for(self.broker.id, ClusterImage(), image).hold
                    if hold:
                        await self._order(self._head(image), image, image, hold)
                except OSError as error:
                    logger.debug("broker %d cannot be asked now: %s", self.broker.id, error)
                    self._asks = True
                    await trio.sleep(RETRY_S)
                continue
            self._news = trio.Event()
            await self._news.wait()

    async def _announce_until_heard(self, image: ClusterImage) -> None:
        while True:
            try:
                return await self._announce(self._told, image)
            except OSError as error:
                logger.debug("broker %d cannot be told now: %s", self.broker.id, error)
                await trio.sleep(RETRY_S)

    async def _announce(self, old: ClusterImage, new: ClusterImage) -> None:
        """Raises: OSError."""
        orders = orders_for(self.broker.id, old, new)
        if not orders.stop and old._replace(deleted=new.deleted)[:] == new[:]:
            return  # what a deletion has left is nobody else's business
        anew = {order.topic for order in orders.hold}
        before = [order for order in orders.stop if order.topic in anew and order.deletes]
        after = [order for order in orders.stop if order not in before]
        head = self._head(new)
        if before:
            await self._stop(head, before)
        hold = [order for order in orders.hold if is_news(old, order)]
        if self._stops:
            hold = [order for order in hold if self._led(old, order)]  # it has to hear that others lead now
        # Kafka's brokers follow nobody of whom they have not heard.
        if hold and old.brokers is not new.brokers:
            await self._ask(UPDATE_METADATA, update_metadata(head, new, new))
        if hold:
            await self._order(head, old, new, hold)
        await self._ask(UPDATE_METADATA, update_metadata(head, old, new))
        if after:
            await self._stop(head, after)

    async def _order(
        self, head: Head, old: ClusterImage, new: ClusterImage, hold: Sequence[HoldReplica]
    ) -> None:
        """Raises: OSError."""
        hold = [order for order in hold if may_be_given(order, self.broker)]
        for at in range(0, len(hold), ORDERED_AT_ONCE):
            await self._order_some(head, old, new, hold[at : at + ORDERED_AT_ONCE])

    async def _order_some(
        self, head: Head, old: ClusterImage, new: ClusterImage, hold: Sequence[HoldReplica]
    ) -> None:
        """Raises: OSError."""
        response = await self._ask(LEADER_AND_ISR, leader_and_isr(self.broker.id, head, new, old, hold))
        offline = [
            (name, row.partition_index)
            for topic in response.topics
            if (name := new.topic_names.get(bytes(topic.topic_id))) is not None
            for row in topic.partition_errors
            if row.error_code == ErrorCode.KAFKA_STORAGE_ERROR
        ]
        if offline:
            self._offline(self.broker.id, offline)

    def _led(self, old: ClusterImage, order: HoldReplica) -> bool:
        before = old.partition(order.topic, order.partition.index)
        return before is not None and before.leader == self.broker.id

    def _head(self, image: ClusterImage) -> Head:
        return {
            "controller_id": image.controller_id,
            "controller_epoch": image.controller_epoch,
            "broker_epoch": self.broker.epoch,
        }

    async def _stop(self, head: Head, orders: Iterable[StopReplica]) -> None:
        """Raises: OSError."""
        answer = await self._ask(STOP_REPLICA, stop_replica(head, orders))
        for row in answer.partition_errors:
            place = row.topic_name, row.partition_index
            # One that is fenced says that the log there is another topic's.
            if row.error_code in (ErrorCode.NONE, ErrorCode.FENCED_LEADER_EPOCH):
                self._kept.discard(place)
            else:
                self._kept.add(place)

    async def _ask(self, api: PeerRequest[Request, Answer], request: Request) -> Answer:
        """Raises: OSError, also when all of it is refused: a broker may not know yet that it is registered."""
        response = await self._peer.ask(api, request)
        if response.error_code:
            raise OSError(f"it answered {ErrorCode(response.error_code)!r}")
        return response


def is_news(old: ClusterImage, order: HoldReplica) -> bool:
    """Another ISR alone is no order: the leader has asked for it itself."""
    topic = old.topics.get(order.topic)
    if topic is None or topic.topic_id != order.topic_id or order.partition.index >= len(topic.partitions):
        return True
    before, now = topic.partitions[order.partition.index], order.partition
    return (before.leader_epoch, before.replicas) != (now.leader_epoch, now.replicas)
