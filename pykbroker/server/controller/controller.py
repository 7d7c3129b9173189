"""The controller: the broker that decides leaders, ISRs and topics, and informs the other brokers.

Every broker has a `Controller`, and `active` says whether it holds the role. partition_state_machine.py handles
elections, ISRs and reassignments, topic_admin.py topics, and config_admin.py configurations. All of them write through
one `ClusterWriter`, and channel_manager.py sends the results to the brokers.

A stopping broker requests the takeover of its partitions (replication/handover.py). If their other replicas do not respond,
the controller retries until SUCCESSOR_TIMEOUT_S after the shutdown began, and then lets the broker go with a warning.

With `auto.leader.rebalance.enable`, the first preferred election is due after FIRST_REBALANCE_DELAY_S. Each one skips the
partitions with an ISR member that this controller has not reached yet. That broker could not learn of the new leader epoch,
so writes would wait for it, as leader or as follower.

Kafka counterpart: KafkaController.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from typing import TYPE_CHECKING

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import BrokerImage, ClusterImage, TopicImage
from pykbroker.core.controller.assignment import Replicas
from pykbroker.core.controller.config_rules import allows_unclean_election
from pykbroker.core.controller.internal_topics import awaiting_min_isr
from pykbroker.core.controller.partition_changes import can_move_to_preferred, imbalanced_partitions
from pykbroker.core.controller.reassignment import NoWitness
from pykbroker.errors import ApiError
from pykbroker.server.cluster import broker_registration
from pykbroker.server.cluster.cluster_writer import ClusterWriter
from pykbroker.server.cluster.controller_election import ControllerTerm
from pykbroker.server.cluster.liveness_check import LivenessCheck
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.cluster.registered_brokers import RegisteredBrokers
from pykbroker.server.cluster.unreadable_znodes import UnreadableZnodes
from pykbroker.server.controller.absent_brokers import AbsentBrokers
from pykbroker.server.controller.batches import MAX_BATCHING_S, SLOW_BATCH_S, change_in_batches
from pykbroker.server.controller.config_admin import CheckChange, ConfigAdmin
from pykbroker.server.controller.direct_isr_updates import handle_isr_notifications
from pykbroker.server.controller.isolation_check import IsolationCheck
from pykbroker.server.controller.offline_replicas import OfflineReplicas
from pykbroker.server.controller.partition_state_machine import PartitionStateMachine
from pykbroker.server.controller.topic_admin import LocalLogs, TopicAdmin
from pykbroker.server.controller.topic_auto_creation import TopicAutoCreation
from pykbroker.server.controller.znode_requests import ZnodeRequests
from wire.errors import ErrorCode
from zk.errors import ZkError
from zk.store import Store

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.server.controller.channel_manager import ControllerChannelManager
    from pykbroker.server.controller.log_comparison import LogComparison
    from pykbroker.server.peers.peer import Peer

logger = get_logger(__name__)

# Brokers that were down get this long to return before the first leader rebalance.
FIRST_REBALANCE_DELAY_S = 5.0
PROPAGATION_TIMEOUT_S = 5.0  # How long a response waits for the other brokers to learn of the change.
# How long a controlled shutdown is repeated for successors that do not respond. A new controller pings them after 2 s.
# The batches count towards this time, because Docker kills a stopping container after 10 s.
SUCCESSOR_TIMEOUT_S = 4.0
SUCCESSOR_RETRY_S = 0.25


class Controller:
    """One broker's controller components.

    Args:
        config: Returns the broker's current configuration, which a dynamic change replaces.
        connect: Returns a new connection to another broker.
        check_change: See `ConfigAdmin`.
        voters: Returns the node IDs of the metadata quorum's voters.
    """

    def __init__(
        self,
        broker_id: int,
        store: Store,
        metadata: MetadataCache,
        clock: Clock,
        config: Callable[[], BrokerConfig],
        logs: LocalLogs,
        connect: Callable[[BrokerImage], Peer | None] = lambda _: None,
        check_change: CheckChange | None = None,
        voters: Callable[[], Collection[int | None]] = tuple,
    ) -> None:

        def unclean(topic: TopicImage) -> bool:
            return allows_unclean_election(config(), topic)

        unreadable = UnreadableZnodes()
        self.absent_brokers = AbsentBrokers(store, lambda: metadata.image.brokers)
        self.registered_brokers = RegisteredBrokers(
            broker_id, store, clock, unreadable, self.absent_brokers.with_awaited
        )
        self._isolation_check = IsolationCheck(broker_id, lambda: metadata.image, connect)
        writer = ClusterWriter(
            store,
            metadata,
            clock,
            logs,
            self.registered_brokers,
            unreadable,
            lambda image: LivenessCheck(image, connect, self._isolation_check.open_connection),
        )
        self._broker_id = broker_id
        self._store = store
        self._metadata = metadata
        self._clock = clock
        self._config = config
        self._writer = writer
        self._connect = connect
        self.configs = ConfigAdmin(broker_id, store, writer, config, unreadable, clock, check_change)
        self.topics = TopicAdmin(
            store,
            metadata,
            clock,
            config,
            writer,
            logs,
            self._wait_propagated,
            self._discover_new_brokers,
            self.configs.refresh_brokers,
        )
        self.topic_auto_creation = TopicAutoCreation(
            self.topics, metadata, clock, config, lambda: self.active, connect
        )
        self.state_machine = PartitionStateMachine(writer, unclean, voters, logs.prepare_changes)
        self.znode_requests = ZnodeRequests(store, metadata, writer, self.state_machine, clock, unreadable)
        self._logs = logs
        self._active_epoch = 0  # The last controller epoch in which this broker has become active.
        self._channels: ControllerChannelManager | None = None  # This is None while the broker is alone.
        self._has_channels = trio.Event()
        self._has_other_brokers = trio.Event()
        self._awaiting_min_isr: frozenset[bytes] = frozenset()  # See internal_replicas.py.
        # The broker epoch and the time of the first batch, for each broker whose last request is still to come.
        self._shutdown_starts: dict[int, tuple[int, float]] = {}
        metadata.subscribe(self._image_changed)

    @property
    def active(self) -> bool:
        """Whether this broker is the controller."""
        return self._metadata.image.controller_id == self._broker_id

    async def start(self, cluster_id: str, broker: BrokerImage, died: bool = False) -> BrokerImage:
        """Register this broker, take part in the controller election, load the metadata, and return the registration.

        Args:
            broker: This broker, without an epoch yet.
            died: Its last run ended uncleanly, so every partition that it leads gets a new leader epoch.

        Raises:
            StartError, ZkError: The broker cannot join the cluster.
        """
        broker, term = await broker_registration.register_broker(self._store, broker, self._clock.now_ms())
        leads = term.controller_id == self._broker_id
        image = ClusterImage(cluster_id, term.controller_id, term.epoch)
        self._writer.intact = None if died else self._broker_id
        await self._writer.start(image, term.version if leads else -1)
        if leads:
            await self._activate(term)
        return broker

    def _image_changed(self, _old: ClusterImage, new: ClusterImage) -> None:
        self._awaiting_min_isr = awaiting_min_isr(self._awaiting_min_isr, new)
        if len(new.brokers) > 1:
            self._has_other_brokers.set()
        if self._channels is not None:
            self._channels.publish(new)

    async def run_channels(self) -> None:
        """Send decisions to the other brokers and handle their notifications. This runs during a controller term."""
        await self._has_other_brokers.wait()
        # These imports would slow down the startup of a single broker.
        from pykbroker.server.controller.channel_manager import ControllerChannelManager  # noqa: PLC0415
        from pykbroker.server.controller.internal_replicas import InternalReplicas  # noqa: PLC0415

        deletions = self._writer.deletions
        offline = OfflineReplicas(
            self._store,
            self._broker_id,
            self.state_machine,
            self._logs.offline_replicas,
            lambda broker_id: channels.resend_all(broker_id),
        )
        channels = ControllerChannelManager(
            self._broker_id, self._connect, deletions.on_logs_deleted, offline.report
        )
        internal_replicas = InternalReplicas(
            self._metadata,
            self._writer,
            self.state_machine,
            self._config,
            self.configs,
            lambda: self._awaiting_min_isr,
        )
        self._channels = channels
        self._has_channels.set()
        self._channels.publish(self._metadata.image)
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(deletions.run)
                nursery.start_soon(self._writer.reload_after_lost_responses)
                nursery.start_soon(offline.run)
                nursery.start_soon(self.state_machine.run)
                nursery.start_soon(internal_replicas.run)
                nursery.start_soon(handle_isr_notifications, self._store, self._writer, self.state_machine)
                await channels.run()
        finally:
            self._channels = None
            self._has_channels = trio.Event()

    async def wait_until_isolated(self) -> None:
        """Wait until this controller reaches fewer than half of the brokers."""
        await self._has_other_brokers.wait()
        await self._isolation_check.wait_until_isolated()

    async def take_over(self, term: ControllerTerm) -> None:
        """Become the active controller after winning the election.

        After a ZkError or an ApiError, call this again. A completed takeover is not repeated.
        """
        if term.epoch == self._active_epoch:
            return
        logger.info("Became the controller in epoch %d", term.epoch)
        image = self._metadata.image.with_controller(term.controller_id, term.epoch)
        await self._writer.start(image, term.version)
        await self._activate(term)

    @property
    def epoch_version(self) -> int:
        """The version of /controller_epoch that every write of this controller checks, or -1 if it is not active."""
        return self._writer.epoch_version

    async def _activate(self, term: ControllerTerm) -> None:
        await self.state_machine.start_term()
        self._active_epoch = term.epoch

    async def resign(self, controller_id: int) -> None:
        """Stop acting as the controller, because `controller_id` now holds the role."""
        await self._writer.resign(controller_id)

    async def update_brokers(self, brokers: Mapping[int, BrokerImage]) -> None:
        """Apply a new set of registered brokers. On the controller this elects leaders, and may raise ApiError."""
        if self.active:
            await self.state_machine.update_brokers(brokers)
            return
        async with self._writer.hold() as image:
            if brokers != image.brokers:
                self._metadata.swap(image._replace(brokers=dict(brokers)))

    async def _discover_new_brokers(self) -> None:
        """Add every broker that has registered by now to the image, without waiting for the watch."""
        with suppress(ZkError, ApiError):  # The task that watches the brokers reports the error.
            await self._store.sync(znodes.BROKER_IDS)  # This broker's server may lag behind the leader.
            brokers = await self.registered_brokers.read(self._metadata.image.brokers)
            if not brokers.keys() <= self._metadata.image.brokers.keys():
                await self.update_brokers(brokers)

    async def controlled_shutdown(
        self, broker_id: int, broker_epoch: int, batch: Collection[TopicPartition] | None = None
    ) -> list[TopicPartition]:
        """Take over a batch of a broker's partitions or all, and wait until the other brokers know the new leaders."""
        known_epoch, began = self._shutdown_starts.pop(broker_id, (None, 0.0))
        if known_epoch != broker_epoch:
            began = trio.current_time()
        if self.active and self._has_other_brokers.is_set():
            # A controller that has just been elected could not tell the other brokers yet.
            with trio.move_on_after(SLOW_BATCH_S):
                await self._has_channels.wait()
        if batch is not None:  # The broker has stopped fetching these by itself.
            deadline = trio.current_time() + SLOW_BATCH_S
            remaining = await self.state_machine.shut_down_batch(broker_id, broker_epoch, batch)
            self._shutdown_starts[broker_id] = broker_epoch, began
            with trio.move_on_at(deadline):
                await self._wait_propagated()
            return remaining
        registered = self._metadata.image.brokers.get(broker_id)
        if self._channels is not None and registered is not None and broker_epoch >= registered.epoch:
            with trio.move_on_after(PROPAGATION_TIMEOUT_S):
                await self._channels.stop_fetching(broker_id)
        return await self._take_over_all(broker_id, broker_epoch, deadline=began + SUCCESSOR_TIMEOUT_S)

    async def _take_over_all(
        self, broker_id: int, broker_epoch: int, deadline: float
    ) -> list[TopicPartition]:
        """Repeat the takeover while partitions remain only because their other replicas have not responded.

        In Kafka, the stopping broker repeats its request. But only the controller knows whether those replicas are stopping
        too, in which case waiting for them would only delay the shutdown of the cluster.
        """
        while True:
            remaining = await self.state_machine.controlled_shutdown(broker_id, broker_epoch)
            await self._wait_propagated()
            waiting_count = self.state_machine.count_awaiting_successor(broker_id)
            if not waiting_count:
                return remaining
            if trio.current_time() >= deadline:
                logger.warning(
                    "Broker %d is shutting down without handing over %d partitions: their other replicas do not respond",
                    broker_id,
                    waiting_count,
                )
                return remaining
            await trio.sleep(SUCCESSOR_RETRY_S)

    async def elect_leaders(
        self, keys: Iterable[TopicPartition] | None, unclean: bool = False
    ) -> dict[TopicPartition, ApiError | None]:
        """Run preferred or unclean elections, and wait until the other brokers know the result.

        None selects all partitions, and the result then omits those that needed no election.
        """
        image = self._metadata.image
        all_keys = ((name, each.index) for name, topic in image.topics.items() for each in topic.partitions)
        requested = all_keys if keys is None else keys
        if unclean:
            outcome = await self.state_machine.elect(requested, unclean=True)
        else:
            outcome = await self._elect_preferred(requested)
        if unclean and (needed := [key for key, error in outcome.items() if error is None]):
            outcome |= await self._log_comparison().elect_unclean(needed)
        await self._wait_propagated()
        if keys is not None:
            return outcome
        return {
            key: error
            for key, error in outcome.items()
            if error is None or error.code != ErrorCode.ELECTION_NOT_NEEDED
        }

    async def _elect_preferred(self, keys: Iterable[TopicPartition]) -> dict[TopicPartition, ApiError | None]:
        """Run preferred elections, in batches if many leaders move. Return an error or None for each partition."""
        outcome: dict[TopicPartition, ApiError | None] = {}
        moving = []
        turns = TimeSlice(self._clock)
        for key in keys:
            await turns.yield_if_due()
            outcome[key] = None
            partition = self._metadata.image.partition(*key)
            if partition is not None and can_move_to_preferred(partition):
                moving.append(key)
        decided: set[TopicPartition] = set()

        async def elect_batch(batch: Sequence[TopicPartition]) -> bool:
            outcome.update(await self.state_machine.elect(batch))
            decided.update(batch)
            with trio.move_on_after(SLOW_BATCH_S):
                await self._wait_propagated()
            return True

        await change_in_batches(moving, elect_batch, MAX_BATCHING_S)
        outcome.update(await self.state_machine.elect(key for key in outcome if key not in decided))
        return outcome

    async def reassign(
        self, targets: Mapping[TopicPartition, Replicas | None], allow_resize: bool = True
    ) -> dict[TopicPartition, ApiError | None]:
        """Run `PartitionStateMachine.reassign`, and retry rejected assignments once, in case they name new brokers."""
        await self.configs.refresh_brokers()  # One may have been cordoned just now.
        outcome = await self.state_machine.reassign(targets, allow_resize)
        rejected = [
            key
            for key, error in outcome.items()
            if error is not None
            and error.code is ErrorCode.INVALID_REPLICA_ASSIGNMENT
            and not isinstance(error, NoWitness)
        ]
        if rejected:
            await self._discover_new_brokers()
            outcome |= await self.state_machine.reassign(
                {each: targets[each] for each in rejected}, allow_resize
            )
        await self._wait_propagated()
        return outcome

    async def compare_logs(self) -> None:
        """Run a log comparison whenever a partition needs one, until cancelled."""
        seen = ClusterImage()
        while True:
            image = self._metadata.image
            if self.state_machine.awaiting_comparison(seen):
                await self._log_comparison().run()
                image = self._metadata.image
            seen = image
            while self._metadata.image is image:
                await self._metadata.wait_change()

    def _log_comparison(self) -> LogComparison:
        # Only a power cut, a lost disk or an unclean election needs this module.
        from pykbroker.server.controller.log_comparison import LogComparison  # noqa: PLC0415

        return LogComparison(
            self._broker_id, self._metadata, self.state_machine, self._connect, self._logs.log_ends
        )

    async def run_leader_rebalance(self) -> None:
        """Run preferred leader elections periodically (`auto.leader.rebalance.enable`), until cancelled."""
        await trio.sleep(FIRST_REBALANCE_DELAY_S)
        while True:
            config = self._config()
            if config.boolean("auto.leader.rebalance.enable"):
                try:
                    await self._rebalance_leaders(config.integer("leader.imbalance.per.broker.percentage"))
                except ApiError as error:
                    logger.warning("Cannot rebalance leaders: %s", error)
            await trio.sleep(config.integer("leader.imbalance.check.interval.seconds"))

    async def _rebalance_leaders(self, percentage: int) -> None:
        """Elect the preferred leaders of the brokers whose leader imbalance exceeds `percentage`."""
        image = self._metadata.image
        imbalanced = imbalanced_partitions(image, percentage)
        # While its name is stale, a broker can fetch and join ISRs, but receives no LeaderAndIsr request.
        unreached = set() if self._channels is None else set(self._channels.unreached_brokers())
        keys = [
            (name, index)
            for name, index in imbalanced
            if unreached.isdisjoint(image.topics[name].partitions[index].isr)
        ]
        if len(keys) < len(imbalanced):
            logger.info(
                "Postponing the preferred election of %d partitions: this controller has not reached brokers %s yet",
                len(imbalanced) - len(keys),
                sorted(unreached),
            )
        if keys:
            outcome = await self._elect_preferred(keys)
            count = sum(error is None for error in outcome.values())
            logger.info("Elected the preferred leaders of %d partitions", count)

    def hold(self) -> AbstractAsyncContextManager[ClusterImage]:
        """See `ClusterWriter.hold`."""
        return self._writer.hold()

    async def _wait_propagated(self) -> None:
        if self._channels is not None:
            with trio.move_on_after(PROPAGATION_TIMEOUT_S):
                await self._channels.wait_sent(self._metadata.image.brokers)
