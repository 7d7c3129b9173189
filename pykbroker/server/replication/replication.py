"""This broker as one of several: it follows leaders, looks after the ISRs of what it leads, and hands over when it stops.

Wiring of this package. Made when the cluster has a second broker, or a partition a second replica; a broker that stays alone
pays nothing for it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Protocol

import trio

from pykbroker.core.cluster.image import BrokerImage, ClusterImage, PartitionImage
from pykbroker.core.controller.broker_changes import with_states
from pykbroker.core.controller.isr_changes import IsrChange
from pykbroker.program_log import get_logger
from pykbroker.server.controller.isr_in_znodes import LedPartition, ask_for_others, write_smaller
from pykbroker.server.partitions.follower_tracking import forget_dead_follower, shrink_isr
from pykbroker.server.partitions.leader_and_isr import apply_metadata
from pykbroker.server.partitions.offset_lookups import EARLIEST_LOCAL, LATEST
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.peers import controller_requests
from pykbroker.server.peers.log_requests import FETCH, offset_at_leader
from pykbroker.server.peers.request_chain import RequestChain
from pykbroker.server.replication.deposed_leader import DeposedLeader
from pykbroker.server.replication.failed_log_dirs import FailedLogDirs
from pykbroker.server.replication.fetch_session import FetchRules
from pykbroker.server.replication.fetcher import Fetcher
from pykbroker.server.replication.fetchers import Fetchers
from pykbroker.server.replication.isr_keeper import Answer, IsrKeeper, Question
from wire.messages.fetch import FetchRequest, FetchResponse, ReplicaState

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.log.log_dirs import LogDirs
    from pykbroker.machine.poller import Poller
    from pykbroker.machine.world import World
    from pykbroker.registration import Registration
    from pykbroker.server.cluster.metadata_cache import MetadataCache
    from pykbroker.server.controller.controller import Controller
    from pykbroker.server.partitions.replicas import Replicas
    from pykbroker.server.peers.connections import Peers
    from pykbroker.server.peers.peer import Peer
    from zk.store import Store

logger = get_logger(__name__)

LONGEST_LEAVING_S = 10.0


class ReplicatingBroker(Protocol):
    """What replication needs of the broker that it is a part of."""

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
    def replicas(self) -> Replicas: ...
    @property
    def log_dirs(self) -> LogDirs: ...


class FetchedLeader:
    """A broker that is followed, over connections of the fetcher's own."""

    def __init__(
        self, broker_id: int, peer: Peer, fetches: RequestChain[FetchRequest, FetchResponse]
    ) -> None:
        """broker_id: of the one that follows."""
        self._broker_id = broker_id
        self._peer = peer
        self.fetch = fetches.hold
        self._fetches = fetches

    async def bounds(self, partition: Partition, /) -> tuple[int, int]:
        """Raises: ApiError, OSError."""
        asked = (self._peer, self._broker_id, partition.topic, partition.index, partition.leader_epoch)
        return await offset_at_leader(*asked, EARLIEST_LOCAL), await offset_at_leader(*asked, LATEST)

    async def aclose(self) -> None:
        self._fetches.close()
        await self._peer.aclose()


class Replication:
    """fetchers: what this broker follows."""

    def __init__(self, broker: ReplicatingBroker) -> None:
        self._broker = broker
        config, replicas = broker.config, broker.replicas
        wait_ms, lag_ms = (
            config.integer("replica.fetch.wait.max.ms"),
            config.integer("replica.lag.time.max.ms"),
        )
        self._rules = FetchRules(
            wait_ms,
            config.integer("replica.fetch.min.bytes"),
            config.integer("replica.fetch.response.max.bytes"),
            config.integer("replica.fetch.max.bytes"),
            config.integer("replica.fetch.backoff.ms"),
            max(wait_ms, min(10 * wait_ms, lag_ms // 4)),
        )
        self.fetchers = Fetchers(self._fetcher)
        self._failed_log_dirs = FailedLogDirs(
            broker.store,
            broker.id,
            lambda: list(replicas),
            self.fetchers.update,
            broker.world.files,
            broker.world.threads,
            replicas.open_anew,
        )
        self._isr = IsrKeeper(
            lambda: list(replicas),
            lambda: broker.metadata.image.brokers,
            self._ask_for_isrs,
            self._shrink_isrs,
            lag_ms,
        )
        self.caught_up = self._isr.caught_up
        self._asked: str | None = None  # znode by which others were asked to lead, the last time
        self._deposed_leader = DeposedLeader(
            broker.store,
            lambda: list(replicas),
            broker.world.clock,
            replicas.rules.silence_ms,
        )

    async def run(self) -> None:
        """Until cancelled."""
        replicas = self._broker.replicas
        async with trio.open_nursery() as nursery:
            self.fetchers.start(nursery)
            replicas.fetchers = self.fetchers
            replicas.failed_log_dirs = self._failed_log_dirs
            nursery.start_soon(self._failed_log_dirs.run)
            for partition in list(replicas):
                self.fetchers.update(partition)
            nursery.start_soon(self._isr.run)
            nursery.start_soon(self._deposed_leader.run)

    def brokers_changed(self, old: ClusterImage, new: ClusterImage) -> None:
        """Whoever came back has another connection; whoever is dead is not waited for."""
        for broker_id in new.brokers.keys() | old.brokers.keys():
            if _run(old.brokers.get(broker_id)) != _run(new.brokers.get(broker_id)):
                self.fetchers.moved(broker_id)
        for gone in old.brokers.keys() - new.brokers.keys():
            for partition in self._broker.replicas:
                forget_dead_follower(partition, gone)

    def _fetcher(self, leader_id: int) -> Fetcher | None:
        broker = self._broker
        found = broker.metadata.image.brokers.get(leader_id)
        if found is None:
            return None
        peer = broker.peers.to(found, "fetcher-0")
        world = broker.world
        fetches = RequestChain(
            broker.peers.reach, broker.poller, world.clock, peer.host, peer.port, peer.client_id, FETCH
        )
        return Fetcher(
            leader_id,
            FetchedLeader(broker.id, peer, fetches),
            lambda: ReplicaState(replica_id=broker.id, replica_epoch=broker.registration.last_epoch),
            self._rules,
            world.clock,
            broker.log_dirs.note_cut,
            broker.replicas.throttles.fetching,
        )

    def _controller(self) -> Peer:
        """Raises: OSError."""
        return self._broker.peers.shared(self._broker.metadata.image.controller_id, "controller")

    # The ISR.

    async def _ask_for_isrs(self, questions: list[Question]) -> Mapping[Partition, Answer]:
        """Raises: ApiError, OSError."""
        broker, registered = self._broker, self._broker.registration.current
        if registered is None:
            return {}
        wanted = {
            (each.partition.topic_id, each.partition.index): IsrChange(
                each.leader_epoch, each.asked.partition_epoch, each.asked.isr, each.asked.broker_epochs
            )
            for each in questions
        }
        if broker.controller.active:
            results = await broker.controller.leaders.alter_isr(broker.id, registered.epoch, wanted)
        else:
            results = await controller_requests.alter_isr(
                self._controller(), broker.id, registered.epoch, wanted, self._isr.patience_s
            )
        answers: dict[Partition, Answer] = {}
        for partition in (each.partition for each in questions):
            result = results.get((partition.topic_id, partition.index))
            if isinstance(result, PartitionImage) and not result.replicas:
                result = result._replace(replicas=partition.replicas)
            if result is not None:
                answers[partition] = result
        return answers

    async def _shrink_isrs(self, partitions: list[Partition]) -> None:
        """Without the controller, which is silent. Raises: ZkError."""
        broker = self._broker
        if broker.registration.current is None or broker.controller.active:
            return
        led = {(each.topic, each.index): each for each in partitions if each.is_leader}
        wanted = [
            LedPartition(
                *place, each.topic_id, each.leader_epoch, each.followers.partition_epoch, shrink_isr(each)
            )
            for place, each in led.items()
            if each.followers is not None
        ]
        states = await write_smaller(broker.store, broker.id, broker.metadata.image, wanted)
        for place, state in states.items():
            partition = led[place]
            partition.in_doubt |= state.leader_epoch > partition.leader_epoch  # others lead it
            apply_metadata(partition, state)
        async with broker.controller.hold() as image:  # for clients that ask this broker who leads
            after = with_states(image, states)
            if after is not image:
                broker.metadata.swap(after)
        # When records wait somewhere, whatever else is led here goes, too: clients are not to find out one by one.
        uncommitted = (each for each in partitions if each.high_watermark < each.log_end_offset)
        if any(each.is_leader and each.is_cut_off() for each in uncommitted):
            cut_off = [
                (each.topic, each.index) for each in broker.replicas if each.is_leader and each.is_cut_off()
            ]
            self._asked = await ask_for_others(broker.store, broker.id, cut_off, self._asked)

    # The end.

    async def leave(self) -> None:
        """Before a stop: have the controller move away what this broker leads (controlled.shutdown.enable).

        It stops to follow first. A leader waits for whoever keeps up, in the ISR or not: one more fetch after the controller
        has taken this broker out, and writes with acks=all would wait for replica.lag.time.max.ms.

        Raises: ApiError, OSError.
        """
        broker, registered = self._broker, self._broker.registration.current
        self.fetchers.stop()
        if registered is None or len(broker.metadata.image.brokers) < 2:
            return
        with trio.move_on_after(LONGEST_LEAVING_S):
            if broker.controller.active:
                await broker.controller.broker_leaves(broker.id, registered.epoch)
            else:
                await controller_requests.leave(self._controller(), broker.id, registered.epoch)


def _run(broker: BrokerImage | None) -> object:
    """What a connection to a broker depends on: another registration of the same process keeps it."""
    return broker and (broker.since, broker.endpoints)
