"""The wiring of replication: fetchers, ISR changes, disk failures, leadership monitoring and controlled shutdown.

A broker creates `Replication` only when the cluster has a second broker or a partition has a second replica, so a
single broker pays nothing for it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol

import trio

from pykbroker.base.machine.poller import Poller
from pykbroker.base.machine.transport import Transport
from pykbroker.base.machine.world import World
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.image import BrokerImage, ClusterImage, PartitionImage
from pykbroker.core.controller.isr_changes import IsrChange
from pykbroker.core.controller.partition_changes import with_newer_states
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.server.cluster.crash_detection import offer_crash_detection
from pykbroker.server.cluster.metadata_cache import MetadataCache
from pykbroker.server.controller.controller import Controller
from pykbroker.server.controller.direct_isr_updates import (
    IsrShrink,
    request_other_leaders,
    shrink_isrs_directly,
)
from pykbroker.server.partitions.failed_log_dirs import FailedLogDirs
from pykbroker.server.partitions.follower_tracking import forget_dead_follower, shrink_isr
from pykbroker.server.partitions.offset_lookups import EARLIEST_LOCAL, LATEST
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.replica_manager import ReplicaManager
from pykbroker.server.peers import controller_requests
from pykbroker.server.peers.connections import Peers
from pykbroker.server.peers.log_requests import FETCH, offset_at_leader
from pykbroker.server.peers.peer import Peer
from pykbroker.server.peers.request_chain import RequestChain
from pykbroker.server.registration import Registration
from pykbroker.server.replication.fetch_session import FetcherOptions
from pykbroker.server.replication.fetcher import ReplicaFetcher
from pykbroker.server.replication.fetcher_manager import FetcherManager
from pykbroker.server.replication.handover import Handover, reject_held_writes
from pykbroker.server.replication.isr_manager import IsrChangeResult, IsrManager, PendingIsrChange
from pykbroker.server.replication.leadership_monitor import LeadershipMonitor
from pykbroker.server.replication.log_starts import FollowerLogStarts
from wire.messages.fetch import ReplicaState
from zk.data import KeeperState
from zk.store import Store


class ReplicatingBroker(Protocol):
    """The parts of the broker that replication uses."""

    @property
    def id(self) -> int: ...
    @property
    def registration(self) -> Registration: ...
    @property
    def config(self) -> BrokerConfig: ...
    @property
    def world(self) -> World: ...
    @property
    def poller(self) -> Poller: ...
    @property
    def store(self) -> Store: ...
    @property
    def metadata(self) -> MetadataCache: ...
    @property
    def controller(self) -> Controller: ...
    @property
    def peers(self) -> Peers: ...
    @property
    def replicas(self) -> ReplicaManager: ...
    @property
    def log_dirs(self) -> LogManager: ...


class RemoteLeaderEndpoint:
    """A `LeaderEndpoint` with its own connections. `broker` is the follower. Kafka counterpart: RemoteLeaderEndPoint."""

    def __init__(self, broker: ReplicatingBroker, leader: BrokerImage) -> None:
        peer = broker.peers.new_peer(leader, "fetcher-0")
        self._broker_id = broker.id
        self._peers = broker.peers
        self._peer = peer
        self._fetches = RequestChain(
            self._connect,
            broker.poller,
            broker.world.clock,
            peer.host,
            peer.port,
            peer.client_id,
            FETCH,
            peer.expected,
        )
        self.fetch = self._fetches.run
        self.reconnect_s = 0.0

    async def _connect(self, host: str, port: int) -> Transport:
        began = trio.current_time()
        transport = await self._peers.connect_transport(host, port)
        # The identity check and the first request follow, which take about as long again.
        self.reconnect_s = 2 * (trio.current_time() - began)
        return transport

    async def fetch_offset_range(self, partition: Partition, /) -> tuple[int, int]:
        arguments = (self._peer, self._broker_id, partition.topic, partition.index, partition.leader_epoch)
        return await offset_at_leader(*arguments, EARLIEST_LOCAL), await offset_at_leader(*arguments, LATEST)

    async def aclose(self) -> None:
        self._fetches.close()
        await self._peer.aclose()


class Replication:
    """The replication tasks of one broker."""

    def __init__(self, broker: ReplicatingBroker) -> None:
        self._broker = broker
        config = broker.config
        replicas = broker.replicas
        wait_ms = config.integer("replica.fetch.wait.max.ms")
        lag_ms = config.integer("replica.lag.time.max.ms")
        self._fetcher_options = FetcherOptions(
            wait_ms,
            config.integer("replica.fetch.min.bytes"),
            config.integer("replica.fetch.response.max.bytes"),
            config.integer("replica.fetch.max.bytes"),
            config.integer("replica.fetch.backoff.ms"),
            max(wait_ms, min(10 * wait_ms, lag_ms // 4)),
        )
        self._log_starts = FollowerLogStarts(
            broker.id, replicas, lambda leader: broker.peers.shared(leader, "log-starts")
        )
        self.fetchers = FetcherManager(self._create_fetcher)
        self._failed_log_dirs = FailedLogDirs(
            broker.store,
            broker.id,
            lambda: list(replicas),
            self.fetchers.update,
            broker.world.files,
            broker.world.threads,
            replicas.reopen,
            replicas.flusher.is_hanging,
        )
        self._isr_manager = IsrManager(
            lambda: list(replicas),
            lambda: broker.metadata.image.brokers,
            self._send_isr_changes,
            self._shrink_isrs,
            lag_ms,
        )
        self.caught_up = self._isr_manager.schedule_check
        self._handover_znode: str | None = None  # The znode of the last request for other leaders.
        self._leadership_monitor = LeadershipMonitor(
            broker.store, lambda: list(replicas), broker.world.clock, replicas.options.follower_timeout_ms
        )

    async def run(self) -> None:
        replicas = self._broker.replicas
        async with trio.open_nursery() as nursery:
            self.fetchers.start(nursery)
            replicas.update_fetcher = self.fetchers.update
            replicas.check_isr = self._isr_manager.schedule_check
            replicas.failed_log_dirs = self._failed_log_dirs
            replicas.follow_log_starts = self._log_starts.request_from_leaders
            nursery.start_soon(self._failed_log_dirs.run)
            nursery.start_soon(self._log_starts.run)
            nursery.start_soon(replicas.damaged.verify_for_followers)
            for partition in list(replicas):
                self.fetchers.update(partition)
            nursery.start_soon(self._isr_manager.run)
            if not self._broker.config.is_set("replica.lag.time.max.ms"):
                nursery.start_soon(self._isr_manager.watch_unreachable, self.fetchers.unreachable_leaders)
            nursery.start_soon(self._leadership_monitor.run)
            if self._broker.config.boolean("pykbroker.crash.detection.enable"):
                nursery.start_soon(self._offer_crash_detection)

    async def _offer_crash_detection(self) -> None:
        broker = self._broker
        # A peer has the address that the other brokers use.
        own = broker.peers.new_peer(broker.registration.description)
        await offer_crash_detection(broker.store, broker.id, own.host, own.port, broker.registration.wait)

    def brokers_changed(self, old: ClusterImage, new: ClusterImage) -> None:
        """Reconnect to the brokers that have restarted, and stop waiting for those that have died."""
        for broker_id in new.brokers.keys() | old.brokers.keys():
            if _connection_key(old.brokers.get(broker_id)) != _connection_key(new.brokers.get(broker_id)):
                self.fetchers.reconnect(broker_id)
        for dead in old.brokers.keys() - new.brokers.keys():
            for partition in self._broker.replicas:
                forget_dead_follower(partition, dead)

    def _create_fetcher(self, leader_id: int) -> ReplicaFetcher | None:
        broker = self._broker
        leader = broker.metadata.image.brokers.get(leader_id)
        if leader is None:
            return None
        return ReplicaFetcher(
            leader_id,
            RemoteLeaderEndpoint(broker, leader),
            lambda: ReplicaState(replica_id=broker.id, replica_epoch=broker.registration.last_epoch),
            self._fetcher_options,
            broker.world.clock,
            broker.log_dirs.checkpoint_truncation,
            broker.replicas.throttles.fetching,
            self._log_starts.sync_soon,
        )

    def _controller(self) -> Peer:
        """Return the connection to the controller, or raise OSError."""
        return self._broker.peers.shared(self._broker.metadata.image.controller_id, "controller")

    # ISR changes.

    async def _send_isr_changes(
        self, proposals: list[PendingIsrChange]
    ) -> Mapping[Partition, IsrChangeResult]:
        broker = self._broker
        registered = self._broker.registration.current
        if registered is None:
            return {}
        changes = {
            (each.partition.topic_id, each.partition.index): IsrChange(
                each.leader_epoch,
                each.proposal.partition_epoch,
                each.proposal.isr,
                each.proposal.broker_epochs,
            )
            for each in proposals
        }
        if broker.controller.active:
            results = await broker.controller.state_machine.alter_isr(broker.id, registered.epoch, changes)
        else:
            results = await controller_requests.alter_isr(
                self._controller(),
                broker.id,
                registered.epoch,
                changes,
                self._isr_manager.controller_timeout_s,
            )
        by_partition: dict[Partition, IsrChangeResult] = {}
        for partition in (each.partition for each in proposals):
            result = results.get((partition.topic_id, partition.index))
            if isinstance(result, PartitionImage) and not result.replicas:
                result = result._replace(replicas=partition.replicas)
            if result is not None:
                by_partition[partition] = result
        return by_partition

    async def _shrink_isrs(self, partitions: list[Partition]) -> None:
        """Shrink ISRs directly in ZooKeeper while the controller is silent. This may raise ZkError."""
        broker = self._broker
        if broker.registration.current is None or broker.controller.active:
            return
        led = {(each.topic, each.index): each for each in partitions if each.is_leader}
        changes = [
            IsrShrink(
                *key, each.topic_id, each.leader_epoch, each.followers.partition_epoch, shrink_isr(each)
            )
            for key, each in led.items()
            if each.followers is not None
        ]
        states = await shrink_isrs_directly(broker.store, broker.id, broker.metadata.image, changes)
        for key, state in states.items():
            partition = led[key]
            if state.leader_epoch > partition.leader_epoch:  # Another broker leads.
                partition.doubt_leadership()
            partition.apply_metadata(state)
        async with broker.controller.hold() as image:  # Clients may ask this broker who leads.
            after = with_newer_states(image, states)
            if after is not image:
                broker.metadata.swap(after)
        # Once records are stuck in one isolated partition, give up all of them, so that clients need not find out one by
        # one.
        uncommitted = (each for each in partitions if each.high_watermark < each.log_end_offset)
        if any(each.is_leader and each.is_isolated() for each in uncommitted):
            isolated = [
                (each.topic, each.index) for each in broker.replicas if each.is_leader and each.is_isolated()
            ]
            self._handover_znode = await request_other_leaders(
                broker.store, broker.id, isolated, self._handover_znode
            )

    # Shutdown.

    async def controlled_shutdown(self) -> None:
        """Hand this broker's partitions over (`controlled.shutdown.enable`), and stop the fetchers.

        Raises:
            ApiError, OSError: The controller rejected the request or is unreachable.
        """
        broker = self._broker
        handover = Handover(
            replicas=broker.replicas,
            fetchers=self.fetchers,
            metadata=broker.metadata,
            request=self._request_shutdown,
            is_store_connected=lambda: broker.store.state is KeeperState.SYNC_CONNECTED,
        )
        has_successors = broker.registration.current is not None and len(broker.metadata.image.brokers) > 1
        try:
            if has_successors and broker.config.boolean("controlled.shutdown.enable"):
                await handover.run()
            else:
                await handover.release_all()
        finally:
            reject_held_writes(broker.replicas)

    async def _request_shutdown(self, batch: Sequence[TopicPartition] | None) -> list[TopicPartition]:
        broker = self._broker
        epoch = broker.registration.last_epoch
        if broker.controller.active:
            keys = None if batch is None else set(batch)
            return await broker.controller.controlled_shutdown(broker.id, epoch, keys)
        return await controller_requests.controlled_shutdown(self._controller(), broker.id, epoch, batch)


def _connection_key(broker: BrokerImage | None) -> object:
    """Return what a connection to a broker depends on. It stays the same if the same process registers again."""
    return broker and (broker.running_since, broker.endpoints)
