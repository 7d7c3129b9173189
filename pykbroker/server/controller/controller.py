"""The controller: one broker that decides who leads what, and tells the others.

Every broker has this object, and `active` says whether it is the controller. Elections, ISRs and reassignments stand in
leaders.py, topics in topic_admin.py, settings in config_admin.py; all of them write through one writer (cluster_writer.py),
and what was decided is told by order_sender.py. (Kafka: KafkaController)
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING

import trio

from pykbroker.core.cluster.image import BrokerImage, ClusterImage, TopicImage
from pykbroker.core.controller.assignment import Replicas
from pykbroker.core.controller.config_rules import unclean_election
from pykbroker.errors import ApiError
from pykbroker.machine.clock import Clock
from pykbroker.partition_ids import TopicPartition
from pykbroker.program_log import get_logger
from pykbroker.server.cluster import broker_registration
from pykbroker.server.cluster.cluster_writer import ClusterWriter
from pykbroker.server.cluster.controller_election import ControllerTerm
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.cluster.registered_brokers import RegisteredBrokers
from pykbroker.server.cluster.unreadable_znodes import UnreadableZnodes
from pykbroker.server.controller.absent_brokers import AbsentBrokers
from pykbroker.server.controller.config_admin import CheckChange, ConfigAdmin
from pykbroker.server.controller.leaders import Leaders
from pykbroker.server.controller.topic_admin import LogMaker, TopicAdmin
from pykbroker.server.controller.topic_auto_creation import TopicAutoCreation
from pykbroker.server.controller.znode_requests import ZnodeRequests
from wire.errors import ErrorCode
from zk.errors import ZkError
from zk.store import Store

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.server.controller.majority import Majority
    from pykbroker.server.controller.order_sender import OrderSender
    from pykbroker.server.peers.peer import Peer

logger = get_logger(__name__)

FIRST_BALANCE_S = 5.0  # after an election: brokers that were away come back in the meantime
LONGEST_TELLING_S = 5.0  # that an answer waits for the other brokers to hear of what was done


class Controller:
    """leaders, znode_requests: what it does when it is active. topics, configs: what it changes for others.

    topic_auto_creation: those that this broker wants, be it the controller or not. registered_brokers: who is there.
    """

    def __init__(
        self,
        broker_id: int,
        store: Store,
        metadata: MetadataCache,
        clock: Clock,
        config: Callable[[], BrokerConfig],
        logs: LogMaker,
        connect: Callable[[BrokerImage], Peer | None] = lambda _: None,
        check_change: CheckChange | None = None,
    ) -> None:
        """config: gives the broker's configuration as it is now; dynamic changes make another one. connect: to another
        broker, which is to be told what is decided here. check_change: as in ConfigAdmin.
        """

        def unclean(topic: TopicImage) -> bool:
            return unclean_election(config(), topic)

        unreadable = UnreadableZnodes()
        self.absent_brokers = AbsentBrokers(store, lambda: metadata.image.brokers)
        self.registered_brokers = RegisteredBrokers(
            broker_id, store, clock, unreadable, self.absent_brokers.counted
        )
        writer = ClusterWriter(store, metadata, clock, logs, self.registered_brokers, unreadable, connect)
        self._broker_id = broker_id
        self._store = store
        self._metadata = metadata
        self._clock = clock
        self._config = config
        self._writer = writer
        self._connect = connect
        self.topics = TopicAdmin(
            store, metadata, clock, config, writer, logs, self._told, self._has_new_brokers
        )
        self.topic_auto_creation = TopicAutoCreation(
            self.topics, metadata, clock, config, lambda: self.active, connect
        )
        self.leaders = Leaders(writer, unclean, clock)
        self.znode_requests = ZnodeRequests(store, metadata, writer, self.leaders, clock, unreadable)
        self._logs = logs
        self._began_epoch = 0  # in which this broker has last begun to decide
        self._order_sender: OrderSender | None = None  # none while this broker is alone
        self._has_company = trio.Event()
        self._majority: Majority | None = None
        metadata.subscribe(self._image_changed)
        self.configs = ConfigAdmin(broker_id, store, writer, config, unreadable, clock, check_change)

    @property
    def active(self) -> bool:
        """Is this broker the controller?"""
        return self._metadata.image.controller_id == self._broker_id

    async def start(self, cluster_id: str, broker: BrokerImage, died: bool = False) -> BrokerImage:
        """Register this broker, stand for election, load the cluster and make it the image.

        cluster_id: from `broker_registration.prepare`. broker: this one; its epoch is not known yet. died: its last run was
        killed, so that all that it leads gets a new leader epoch. Returns the registration.

        Raises: StartError, ZkError.
        """
        broker, leadership = await broker_registration.join(self._store, broker, self._clock.now_ms())
        leads = leadership.controller_id == self._broker_id
        image = ClusterImage(cluster_id, leadership.controller_id, leadership.epoch)
        self._writer.intact = None if died else self._broker_id
        await self._writer.start(image, leadership.version if leads else -1)
        if leads:
            await self._begin(leadership)
        return broker

    def _image_changed(self, _old: ClusterImage, new: ClusterImage) -> None:
        if len(new.brokers) > 1:
            self._has_company.set()
        if self._order_sender is not None:
            self._order_sender.changed(new)

    async def announce(self) -> None:
        """Tell the other brokers what is decided here, as long as this one is the controller: until cancelled."""
        await self._has_company.wait()
        # Their messages cost a single broker's start.
        from pykbroker.server.controller.isr_in_znodes import follow_written_isrs
        from pykbroker.server.controller.offline_replicas import OfflineReplicas
        from pykbroker.server.controller.order_sender import OrderSender

        deletions = self._writer.deletions
        offline = OfflineReplicas(
            self._store,
            self._broker_id,
            self.leaders,
            self._logs.offline,
            lambda broker_id: order_sender.tell_again(broker_id),
        )
        order_sender = OrderSender(self._broker_id, self._connect, deletions.heard, offline.heard)
        self._order_sender = order_sender
        self._order_sender.changed(self._metadata.image)
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(deletions.run)
                nursery.start_soon(self._writer.look_after_lost_answers)
                nursery.start_soon(offline.run)
                nursery.start_soon(self.leaders.run)
                nursery.start_soon(follow_written_isrs, self._store, self._writer, self.leaders)
                await order_sender.run()
        finally:
            self._order_sender = None

    async def majority_lost(self) -> None:
        """Returns when this controller reaches fewer than half of the brokers."""
        await self._has_company.wait()
        if self._majority is None:
            from pykbroker.server.controller.majority import Majority

            self._majority = Majority(self._broker_id, lambda: self._metadata.image, self._connect)
        await self._majority.lost()

    async def take_over(self, leadership: ControllerTerm) -> None:
        """This broker has won the election. What fails half-way is to be asked for again; what is done is not done twice.

        Raises: ZkError, ApiError.
        """
        if leadership.epoch == self._began_epoch:
            return
        logger.info("this broker is the controller now, of epoch %d", leadership.epoch)
        image = self._metadata.image.with_controller(leadership.controller_id, leadership.epoch)
        await self._writer.start(image, leadership.version)
        await self._begin(leadership)

    @property
    def epoch_version(self) -> int:
        """Of /controller_epoch, which every write of this controller checks; -1: it is not the controller."""
        return self._writer.epoch_version

    async def _begin(self, leadership: ControllerTerm) -> None:
        await self.leaders.begin()
        self._began_epoch = leadership.epoch

    async def resign(self, controller_id: int) -> None:
        """Another broker is the controller."""
        await self._writer.resign(controller_id)

    async def brokers_are(self, brokers: Mapping[int, BrokerImage]) -> None:
        """These are registered now; what follows from it is the controller's to decide. Raises: ApiError."""
        if self.active:
            await self.leaders.brokers_are(brokers)
            return
        async with self._writer.hold() as image:
            if brokers != image.brokers:
                self._metadata.swap(image._replace(brokers=dict(brokers)))

    async def _has_new_brokers(self) -> bool:
        try:
            known = self._metadata.image.brokers
            brokers = await self.registered_brokers.read(known)
            if brokers.keys() <= known.keys():
                return False
            await self.brokers_are(brokers)
        except (ZkError, ApiError):  # who watches the brokers tells of it
            return False
        return True

    async def broker_leaves(self, broker_id: int, broker_epoch: int) -> list[tuple[str, int]]:
        """See Leaders.broker_leaves; returns when the others know who leads now. Raises: ApiError."""
        registered = self._metadata.image.brokers.get(broker_id)
        if self._order_sender is not None and registered is not None and broker_epoch >= registered.epoch:
            with trio.move_on_after(LONGEST_TELLING_S):
                await self._order_sender.stop_following(broker_id)
        remaining = await self.leaders.broker_leaves(broker_id, broker_epoch)
        await self._told()
        return remaining

    async def elect_leaders(
        self, places: Iterable[TopicPartition] | None, unclean: bool = False
    ) -> dict[TopicPartition, ApiError | None]:
        """See Leaders.elect. places: None for all partitions, and then only those are answered that needed it.

        Raises: ApiError.
        """
        image = self._metadata.image
        every = ((name, each.index) for name, topic in image.topics.items() for each in topic.partitions)
        outcome = await self.leaders.elect(every if places is None else places, unclean)
        await self._told()
        if places is not None:
            return outcome
        return {
            place: error
            for place, error in outcome.items()
            if error is None or error.code != ErrorCode.ELECTION_NOT_NEEDED
        }

    async def reassign(
        self, wanted: Mapping[TopicPartition, Replicas | None], resize: bool = True
    ) -> dict[TopicPartition, ApiError | None]:
        """See Leaders.reassign. Raises: ApiError."""
        outcome = await self.leaders.reassign(wanted, resize)
        lacking = [
            place
            for place, error in outcome.items()
            if error is not None and error.code is ErrorCode.INVALID_REPLICA_ASSIGNMENT
        ]
        if lacking and await self._has_new_brokers():
            outcome |= await self.leaders.reassign({each: wanted[each] for each in lacking}, resize)
        await self._told()
        return outcome

    async def compare_logs(self) -> None:
        """Decide who leads where everybody was away, until cancelled."""
        seen = ClusterImage()
        while True:
            image = self._metadata.image
            if self.leaders.to_compare(seen):
                from pykbroker.server.controller.log_comparison import (
                    LogComparison,  # for the day after a power cut
                )

                await LogComparison(
                    self._broker_id, self._metadata, self.leaders, self._connect, self._logs.log_ends
                ).run()
                image = self._metadata.image
            seen = image
            while self._metadata.image is image:
                await self._metadata.wait_change()

    async def keep_balance(self) -> None:
        """Have brokers lead what they are the first replicas of (auto.leader.rebalance.enable), until cancelled."""
        await trio.sleep(FIRST_BALANCE_S)
        while True:
            config = self._config()
            if config.boolean("auto.leader.rebalance.enable"):
                try:
                    await self.leaders.balance(config.integer("leader.imbalance.per.broker.percentage"))
                except ApiError as error:
                    logger.warning("leaders cannot be balanced now: %s", error)
            await trio.sleep(config.integer("leader.imbalance.check.interval.seconds"))

    def hold(self) -> AbstractAsyncContextManager[ClusterImage]:
        """See ClusterWriter.hold."""
        return self._writer.hold()

    async def _told(self) -> None:
        if self._order_sender is not None:
            with trio.move_on_after(LONGEST_TELLING_S):
                await self._order_sender.wait_told(self._metadata.image.brokers)
