"""A cluster of brokers and a separate metadata store, each on its own host in the memory world."""

from __future__ import annotations

import random
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import asynccontextmanager, suppress
from functools import partial
from itertools import chain, count
from typing import Any, Self
from unittest.mock import patch

import trio
import trio.lowlevel

from pykbroker.assembly.broker import Broker
from pykbroker.config.topic_settings import NEVER
from pykbroker.core.cluster.image import EMPTY_MAP, PartitionImage
from pykbroker.core.cluster.znodes import CONTROLLER
from pykbroker.errors import ExitCode, StartError, StartInterrupted
from pykbroker.server.cluster import controller_election
from pykbroker.server.cluster.broker_stores import open_database, serve_brokers
from pykbroker.server.partitions.partition import Partition
from pykbroker.testing.simulated.client import Client
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.jumping_clock import JumpingClock
from pykbroker.testing.simulated.world import Host, MemoryWorld
from tests.support.batches import records_in
from tests.support.world.broker import PATHS, create_broker
from tests.support.world.client import fetch, new_topic, send_batch
from tests.support.world.offset_invariants import OffsetMonitor, check_offsets
from tests.support.world.pausing import PROCESS, Pauses
from wire.errors import ErrorCode
from wire.messages.alter_partition_reassignments import ReassignablePartition, ReassignableTopic
from wire.messages.metadata import MetadataRequestTopic
from wire.records.record import Record, build_batch
from zk.database import Database
from zk.server import Server
from zk.store import Store

SETTINGS = {
    "zookeeper.connect": "zk:2181",
    "zookeeper.session.timeout.ms": "6000",
    "default.replication.factor": "3",
    "offsets.topic.replication.factor": "3",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.num.partitions": "3",
    "share.coordinator.state.topic.replication.factor": "3",
    "share.coordinator.state.topic.num.partitions": "3",
}
UNLIMITED_RETENTION = {"log.retention.ms": "-1"}  # Test records have timestamp 0 and would expire at once.
# For tests of the time between a kill and the end of the broker's session.
NO_CRASH_DETECTION = {"pykbroker.crash.detection.enable": "false"}
# For tests in which a power cut takes committed records from a leader that is alone in the ISR.
NO_FLUSHES = {"log.flush.interval.messages": str(NEVER)}
STORE_HOST = "zk"
PRODUCER_IDS = count(1 << 40)  # Far below the clock-based IDs that InitProducerId assigns.
SNAPSHOT_EVERY = 10  # Metadata transactions. The number is small so that short tests take snapshots too.


def host_name(node: int | str) -> str:
    """Return the host of a broker ID. A host name is returned unchanged."""
    return node if isinstance(node, str) else f"b{node}"


def is_temporary(group: BaseExceptionGroup[StartError]) -> bool:
    """Return whether the broker reported all of these startup errors as temporary."""
    return (
        group.subgroup(lambda error: getattr(error, "exit_code", ExitCode.TEMPFAIL) != ExitCode.TEMPFAIL)
        is None
    )


def is_routine(error: BaseException) -> bool:
    """Return whether startup has only lost a race to another broker. A real process then retries by itself."""
    return isinstance(error, StartInterrupted) and error.is_routine


class Cluster:
    """Start, stop, disturb and query brokers. Broker N runs on the host `bN`.

    Attributes:
        settings: The settings of all brokers. `{id}` in a value stands for the broker's ID.
        paths: The data directories of brokers that start from now on.
        brokers: The brokers that are ready for requests, by ID.
        alive: The same, plus the brokers that are still starting and may have opened their logs.
        host_names: The hosts of all brokers that were ever started, by ID.
        restart_on_failure: Whether a broker is restarted, as by a service manager, if its startup fails with a
            temporary error or on a failing disk.
        disks_fail_until: The time until which each host's disk fails.
        invariant_violation: The error with which `monitor` stopped the cluster, if any.
    """

    restart_on_failure = False

    def __init__(self, world: MemoryWorld, nursery: trio.Nursery, **settings: str) -> None:
        self.world = world
        self.settings = SETTINGS | settings
        self.paths = PATHS
        if "log.dirs" in settings:
            self.paths = PATHS._replace(log_dirs=tuple(settings["log.dirs"].split(",")))
        self.brokers: dict[int, Broker] = {}
        self.alive: dict[int, Broker] = {}
        self._nursery = nursery
        self._scopes: dict[int, trio.CancelScope] = {}
        self._ended: dict[int, trio.Event] = {}
        self.network = world.host("client").world.network
        self.host_names: dict[int, str] = {}
        self._store = trio.CancelScope()
        self.pauses = Pauses()
        self.disks_fail_until: dict[str, float] = {}
        self.invariant_violation: Exception | None = None
        self.monitor = OffsetMonitor(self.alive, self._abort)
        assert isinstance(world.clock.for_trio, JumpingClock)
        world.clock.for_trio.on_idle = self.monitor.check

    @classmethod
    @asynccontextmanager
    async def running(cls, world: MemoryWorld, brokers: int = 3, **settings: str) -> AsyncIterator[Self]:
        """Run a cluster, and check the offset invariants of all partitions continuously and at the end."""
        async with trio.open_nursery() as nursery:
            cluster = cls(world, nursery, **settings)
            await cluster.start_store()
            await cluster.start(*range(brokers))
            await cluster.wait_until(
                lambda: all(len(each.metadata.image.brokers) == brokers for each in cluster.brokers.values())
            )
            try:
                yield cluster
            finally:
                cluster.pauses.resume_all()
            cluster.check_offsets()
            nursery.cancel_scope.cancel()
        if cluster.invariant_violation is not None:
            raise cluster.invariant_violation

    def partitions(self) -> Iterator[Partition]:
        """Return the replicas of all running brokers."""
        return chain.from_iterable(broker.replicas for broker in self.brokers.values())

    def _abort(self, error: Exception) -> None:
        self.invariant_violation = error
        self.pauses.resume_all()
        self._nursery.cancel_scope.cancel()

    def check_offsets(self) -> None:
        """Assert the offset invariants of all partitions."""
        for partition in self.partitions():
            check_offsets(partition)

    # Processes

    @property
    def znodes(self) -> Database:
        """The database of the metadata store."""
        return self._database

    async def start_store(self) -> None:
        world = self.world.host(STORE_HOST).world
        database = self._database = open_database("/data", world, "always")
        database.snapshot_every = SNAPSHOT_EVERY
        port, poller = world.network.listen(STORE_HOST, 2181), world.network.new_poller(world.clock)
        server = Server(database, database.storage.secret(world.clock.random_bytes))
        self._store = trio.CancelScope()

        async def run() -> None:
            PROCESS.set(STORE_HOST)
            with self._store:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(database.run)
                    nursery.start_soon(poller.run)
                    nursery.start_soon(partial(serve_brokers, server, world, port=port, poller=poller))

        self._nursery.start_soon(run)
        await trio.lowlevel.checkpoint()

    def kill_store(self, disk: MemoryDisk | None = None, rng: random.Random | None = None) -> None:
        """Kill the metadata store. `kill` describes the arguments."""
        host = self.world.host(STORE_HOST)
        if rng is None:
            host.kill(disk)
        else:
            host.crash(rng)
        self._store.cancel()

    async def start(self, *ids: int) -> None:
        """Start these brokers concurrently, and wait until all are ready."""
        async with trio.open_nursery() as nursery:
            for broker_id in ids:
                nursery.start_soon(self._start, broker_id)

    def new_broker(self, broker_id: int, overrides: Mapping[str, str] = EMPTY_MAP) -> Broker:
        """Return a broker with the cluster's settings, without starting it."""
        settings = {key: value.replace("{id}", str(broker_id)) for key, value in self.settings.items()}
        settings = {"broker.id": str(broker_id), **settings, **overrides}
        return create_broker(self.host(broker_id), settings, self.paths)

    async def _start(self, broker_id: int) -> None:
        name = self.host_names[broker_id] = host_name(broker_id)
        ready, scope, ended = trio.Event(), trio.CancelScope(), trio.Event()
        broker = self.new_broker(broker_id)

        async def run() -> None:
            nonlocal broker
            PROCESS.set(name)
            with scope:
                for attempt in count():
                    began = trio.current_time()
                    try:
                        broker = self.alive[broker_id] = self.new_broker(broker_id) if attempt else broker
                        await broker.run(ready.set)
                        break
                    except* StartError as group:
                        disk_failed = began < self.disks_fail_until.get(name, 0) and not ready.is_set()
                        is_restarted = self.restart_on_failure and (disk_failed or is_temporary(group))
                        if not is_restarted and group.subgroup(is_routine) is None:
                            raise
                        if disk_failed:
                            self.world.host(name).kill()  # An exiting process releases its locks and ports.
                    self.alive.pop(broker_id, None)
                    await trio.sleep(1)
            if self.alive.get(broker_id) is broker:  # The broker may have been restarted already.
                del self.alive[broker_id]
            ended.set()

        self._nursery.start_soon(run)
        self._scopes[broker_id], self._ended[broker_id] = scope, ended
        await ready.wait()
        self.brokers[broker_id] = broker

    def pause(self, broker_id: int) -> None:
        """Suspend a broker, as SIGSTOP does, until `resume`."""
        self.pauses.pause(host_name(broker_id))

    def resume(self, broker_id: int) -> None:
        self.pauses.resume(host_name(broker_id))

    def kill(self, broker_id: int, rng: random.Random | None = None, disk: MemoryDisk | None = None) -> None:
        """Kill a broker, as SIGKILL does.

        Args:
            rng: Cut the power instead, which loses a random part of the unflushed data.
            disk: Replace the host's disk, for example with an empty one or a backup.
        """
        self.resume(broker_id)
        host = self.host(broker_id)
        if rng is None:
            host.kill(disk)
        else:
            host.crash(rng)
        self._scopes.pop(broker_id).cancel()
        self.brokers.pop(broker_id, None)  # It may still be starting.
        self.alive.pop(broker_id, None)

    def kill_all(self) -> None:
        for each in list(self.brokers):
            self.kill(each)

    def cut_power(self, rng: random.Random) -> None:
        """Cut the power of the metadata store's host and of all brokers' hosts, also of those whose broker is down.

        Each broker loses a random part of its unflushed data, or all of it.
        """
        self.kill_store(rng=rng)
        for broker_id in self.host_names:
            if broker_id in self.alive:
                self.kill(broker_id)
            self.host(broker_id).crash(rng.choice((None, rng)))

    async def stop(self, broker_id: int) -> None:
        """Shut a broker down, as SIGTERM does, and wait until it has exited."""
        self.brokers.pop(broker_id).stop()
        await self._ended[broker_id].wait()

    async def stop_all(self) -> None:
        """Shut all brokers down concurrently."""
        async with trio.open_nursery() as nursery:
            for each in list(self.brokers):
                nursery.start_soon(self.stop, each)

    def host(self, broker_id: int) -> Host:
        return self.world.host(host_name(broker_id))

    # Network faults. They last until `heal`.

    def block_link(self, one: int | str, other: int | str, *, one_way: bool = False) -> None:
        """Block the traffic between two nodes, each given as a broker ID or a host name."""
        self.world.network.cut(host_name(one), host_name(other), one_way=one_way)

    def isolate(self, broker_id: int) -> None:
        """Block a broker's links to the metadata store and the other brokers. Clients still reach it."""
        for other in (STORE_HOST, *self.others(broker_id)):
            self.block_link(broker_id, other)

    def isolate_store(self) -> None:
        """Block the links between the metadata store and all brokers."""
        for each in self.brokers:
            self.block_link(STORE_HOST, each)

    def heal(self) -> None:
        self.world.network.heal()

    # Client requests

    def record_time_ms(self) -> int:
        """Return the timestamp for new records. With older ones, producer state expires soon after a restart."""
        return self.world.clock.now_ms()

    async def connect(self, broker_id: int, client_id: str = "test") -> Client:
        return await Client.connect(self.network, host_name(broker_id), 9092, client_id)

    async def request(self, broker_id: int, api: str, version: int | None = None, /, **fields: Any) -> Any:
        """Send one request over a new connection."""
        async with await self.connect(broker_id) as client:
            return await client.request(api, version, **fields)

    async def request_controller(self, api: str, version: int | None = None, /, **fields: Any) -> Any:
        """Wait until a running broker is the controller, and send it one request."""
        await self.wait_until(lambda: self.controller in self.brokers)
        return await self.request(self.controller, api, version, **fields)

    async def create_topic(
        self, topic: str, partitions: int = 1, replicas: int = 3, settings: Mapping[str, str] = EMPTY_MAP
    ) -> None:
        topics = [new_topic(topic, partitions, replicas, settings)]
        response = await self.request_controller("CreateTopics", topics=topics, timeout_ms=10_000)
        assert [each.error_code for each in response.topics] == [0], response

    async def delete_topic(self, topic: str) -> None:
        response = await self.request_controller("DeleteTopics", 5, topic_names=[topic], timeout_ms=10_000)
        assert [each.error_code for each in response.responses] == [0], response

    async def leader(self, topic: str, index: int = 0) -> int:
        """Wait until any broker's Metadata response names a running leader, and return its ID."""
        topics = [MetadataRequestTopic(name=topic)]
        while True:
            for broker_id in list(self.brokers):
                with suppress(OSError, trio.BrokenResourceError):
                    (row,) = (await self.request(broker_id, "Metadata", topics=topics)).topics
                    leader = row.partitions[index].leader_id if row.partitions else -1
                    if leader in self.brokers:
                        return int(leader)
            await trio.sleep(0.1)

    async def send_batch(
        self, broker_id: int, topic: str, batch: bytes, index: int = 0, **options: int
    ) -> Any:
        """Send one Produce request, without retries, and return the partition's response."""
        async with await self.connect(broker_id) as client:
            return await send_batch(client, topic, batch, index, **options)

    async def produce(self, topic: str, *values: bytes) -> int:
        """Write to partition 0 with acks=all, retry until that succeeds, and return the base offset.

        Each call is a new idempotent producer, so a retry after a lost response writes no duplicate, and a call
        does not depend on earlier records that a test has destroyed.
        """
        records = [Record(0, 0, None, value, ()) for value in values]
        batch = build_batch(records, producer_id=next(PRODUCER_IDS), producer_epoch=0, base_sequence=0)
        while True:
            leader = await self.leader(topic)
            with suppress(OSError, trio.BrokenResourceError):
                row = await self.send_batch(leader, topic, batch, timeout_ms=60_000)
                if not row.error_code:
                    return int(row.base_offset)
                assert ErrorCode(row.error_code).retriable, ErrorCode(row.error_code)
            await trio.sleep(0.1)

    async def consume(self, topic: str, offset: int = 0) -> list[bytes | None]:
        """Return the values that one fetch from the leader of partition 0 returns."""
        async with await self.connect(await self.leader(topic)) as client:
            row = await fetch(client, topic, offset)
        assert row.error_code == 0, ErrorCode(row.error_code)
        return [record.value for record in records_in(row.records or b"") if record.offset >= offset]

    async def reassign(self, topic: str, *replicas: int) -> None:
        """Start a reassignment of partition 0, without waiting for it to complete."""
        partition = ReassignablePartition(partition_index=0, replicas=list(replicas))
        topics = [ReassignableTopic(name=topic, partitions=[partition])]
        response = await self.request_controller(
            "AlterPartitionReassignments", topics=topics, timeout_ms=10_000
        )
        assert response.error_code == 0
        assert [row.error_code for row in response.responses[0].partitions] == [0], response

    async def move_leader_off_controller(self, topic: str) -> int:
        """Make a broker other than the controller the leader of partition 0, and return its ID.

        This may wait for the next automatic leader rebalance.
        """
        leader = self.others(self.controller)[0]
        await self.reassign(topic, leader, *self.others(leader))
        await self.wait_until(lambda: self.partition(topic, known_by=leader).leader == leader, 400)
        return leader

    async def elect_controller(self, broker_id: int) -> None:
        """Make this broker the controller without a restart, and wait until all brokers know it.

        The other brokers abstain, because one with a shorter path to the quorum leader could win every election.
        """
        try_elect = controller_election.try_elect

        async def elect_or_abstain(store: Store, candidate: int, *arguments: int) -> Any:
            if candidate == broker_id:
                return await try_elect(store, candidate, *arguments)
            await trio.sleep(0.1)
            return None

        def is_elected() -> bool:
            return all(each.metadata.image.controller_id == broker_id for each in self.brokers.values())

        with patch.object(controller_election, "try_elect", elect_or_abstain):
            if not is_elected():
                await self.brokers[broker_id].store.delete(CONTROLLER)
            await self.wait_until(is_elected)

    # Inspection. These methods read the brokers' memory and send no requests.

    @property
    def controller(self) -> int:
        """The controller's ID, according to the running broker with the lowest ID."""
        return self.brokers[min(self.brokers)].metadata.image.controller_id

    def others(self, broker_id: int) -> list[int]:
        """Return the IDs of all other running brokers."""
        return [each for each in self.brokers if each != broker_id]

    async def wait_until(
        self, condition: Callable[[], bool], seconds: float = 60, interval_s: float = 0.05
    ) -> None:
        with trio.fail_after(seconds):
            while not condition():  # noqa: ASYNC110 - the brokers signal no event for arbitrary conditions
                await trio.sleep(interval_s)

    async def wait_until_in_sync(self, *topics: str) -> None:
        """Wait until every broker that was ever started is in the ISR of each topic's partition 0."""
        for topic in topics:
            await self.wait_until(lambda topic=topic: self.isr(topic) == {*self.host_names})

    def partition(self, topic: str, index: int = 0, known_by: int | None = None) -> PartitionImage:
        """Return a partition's metadata on the broker `known_by`, by default the one with the lowest ID."""
        broker = self.brokers[min(self.brokers) if known_by is None else known_by]
        return broker.metadata.image.topics[topic].partitions[index]

    def partition_counts(self, topic: str) -> set[int]:
        """Return the distinct partition counts that the brokers have for a topic, with 0 if it is unknown."""
        images = (broker.metadata.image.topics.get(topic) for broker in self.brokers.values())
        return {0 if image is None else len(image.partitions) for image in images}

    def describe(self, topic: str) -> dict[int, list[object]]:
        """Return the leader, leader epoch, ISR and partition epoch of all partitions, according to each broker."""
        return {
            broker.id: [
                (each.leader, each.leader_epoch, each.isr, each.partition_epoch)
                for each in broker.metadata.image.topics[topic].partitions
            ]
            for broker in self.brokers.values()
            if topic in broker.metadata.image.topics
        }

    def isr(self, topic: str, index: int = 0) -> set[int]:
        """Return the ISR on which all running brokers agree, or an empty set while they disagree."""
        found = {
            frozenset(state.isr) if (state := broker.metadata.image.partition(topic, index)) else frozenset()
            for broker in self.brokers.values()
        }
        return set(found.pop()) if len(found) == 1 else set()
