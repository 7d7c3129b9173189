"""One simulation run: three brokers and their metadata store under faults, on virtual time and determined by a seed.

Every run has a producer and a consumer. Its plan (plans.py) adds other clients and the faults (faults.py). Plans are
short, because most bugs need only two or three faults, and many short runs find more than a few long ones in the same
time. docs/development/simulation.md lists the invariants that a run checks.

Any host, or all of them, can lose power at any moment. Only after a fault has destroyed flushed data does a power cut wait
until another replica has the records.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

import trio

from pykbroker.core.transactions.commands import ListTransactions
from pykbroker.core.transactions.states import IDLE
from pykbroker.errors import ApiError
from pykbroker.server.partitions.partition import Partition
from pykbroker.testing.simulated.world import MemoryWorld
from tests.programs.simulation import (
    format_client,
    interleaved_transactions,
    moving_client,
    quiet_client,
    unclean_clients,
)
from tests.programs.simulation.admin_client import AdminClient, check_deletions
from tests.programs.simulation.clients import Consumer, OffsetCommitter, Producer
from tests.programs.simulation.commit_check import CommitCheck, in_sync, state_of
from tests.programs.simulation.convergence_check import check_convergence
from tests.programs.simulation.copiers import (
    COPY,
    PARTITIONS,
    TIMEOUT_S,
    CopierSequence,
    CopyChecker,
    MarkerCheck,
)
from tests.programs.simulation.fault_kinds import KINDS, LASTING
from tests.programs.simulation.file_faults import FileFaultInjector
from tests.programs.simulation.flaky_connections import FlakyNetwork
from tests.programs.simulation.flush_check import FlushCheck
from tests.programs.simulation.group_members import SETTINGS as SHORT_SESSIONS
from tests.programs.simulation.group_members import CopierGroup
from tests.programs.simulation.latencies import Latencies
from tests.programs.simulation.log_check import LogCheck
from tests.programs.simulation.log_durability import LogDurabilityCheck
from tests.programs.simulation.log_mover import LogMover
from tests.programs.simulation.plans import Plan
from tests.programs.simulation.power_cut_check import PowerCutCheck
from tests.programs.simulation.run_context import (
    BROKERS,
    MOVING_TOPIC,
    SINGLE_REPLICA_TOPIC,
    TOPIC,
    UNCLEAN_TOPIC,
    Client,
    InvariantViolation,
    RunContext,
)
from tests.programs.simulation.share_members import ShareGroup
from tests.programs.simulation.single_replica_client import SingleReplicaProducer
from tests.programs.simulation.small_journal import small_journal
from tests.programs.simulation.small_limits import small_limits
from tests.programs.simulation.store_durability import StoreDurabilityCheck
from tests.programs.simulation.table_client import SETTINGS as TABLE_SETTINGS
from tests.programs.simulation.table_client import TABLE, TableClient
from tests.programs.simulation.wakeup_check import checking_wakeups
from tests.programs.simulation.watchdog import run_with_watchdog
from tests.programs.simulation.znode_clients import ZnodeClients
from tests.support.world.cluster import Cluster
from tests.support.world.voters import VotingCluster

SETTINGS = {
    "min.insync.replicas": "2",
    "log.retention.ms": "-1",
    "log.retention.check.interval.ms": "2000",
    "replica.lag.time.max.ms": "10000",
    "log.flush.offset.checkpoint.interval.ms": "5000",
    "log.cleaner.backoff.ms": "2000",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "group.share.min.record.lock.duration.ms": "1000",
    **SHORT_SESSIONS,
}
ANY_REPLICA = (None, 0, 1, 2)  # None stands for the leader.
END_S = 300.0  # the time after the last fault within which all clients must finish


async def offset_commits(context: RunContext, producer: Producer) -> list[Client]:
    return [OffsetCommitter(context, TOPIC, 0)]


async def copiers(context: RunContext, producer: Producer) -> list[Client]:
    await context.create(COPY, PARTITIONS)
    return [
        CopierSequence(context, producer),
        *(CopyChecker(context, producer, index) for index in range(PARTITIONS)),
    ]


async def group_members(context: RunContext, producer: Producer) -> list[Client]:
    copy = "copy-of-members"
    await context.create(copy, PARTITIONS)
    return [
        CopierGroup(context, producer, copy),
        *(CopyChecker(context, producer, index, copy) for index in range(PARTITIONS)),
    ]


async def share_group(context: RunContext, producer: Producer) -> list[Client]:
    return [ShareGroup(context, producer)]


async def compacted_table(context: RunContext, producer: Producer) -> list[Client]:
    await context.create(TABLE, settings=TABLE_SETTINGS)
    return [TableClient(context)]


async def znode_clients(context: RunContext, producer: Producer) -> list[Client]:
    return [ZnodeClients(context)]


async def single_replica(context: RunContext, producer: Producer) -> list[Client]:
    await context.create(SINGLE_REPLICA_TOPIC, len(BROKERS), replicas=1)
    return [SingleReplicaProducer(context, index) for index in range(len(BROKERS))]


async def admin(context: RunContext, producer: Producer) -> list[Client]:
    return [AdminClient(context)]


async def interleaved(context: RunContext, producer: Producer) -> list[Client]:
    client = interleaved_transactions.InterleavedTransactions(context)
    await context.create(
        interleaved_transactions.TOPIC, interleaved_transactions.PARTITIONS, settings=client.topic_settings
    )
    return [client]


async def record_formats(context: RunContext, producer: Producer) -> list[Client]:
    client = format_client.FormatClient(context)
    await context.create(format_client.TOPIC, settings=client.topic_settings)
    return [client]


async def log_moves(context: RunContext, producer: Producer) -> list[Client]:
    return [LogMover(context)]


async def unclean_elections(context: RunContext, producer: Producer) -> list[Client]:
    await context.create(UNCLEAN_TOPIC, 2, settings=unclean_clients.SETTINGS)
    producers = [unclean_clients.UncleanProducer(context, index) for index in range(2)]
    return [*producers, unclean_clients.UncleanOperator(context)]


async def quiet_topic(context: RunContext, producer: Producer) -> list[Client]:
    client = quiet_client.QuietClient(context)
    await context.create(quiet_client.TOPIC, replicas=client.replicas, settings=client.topic_settings)
    return [client]


async def moves(context: RunContext, producer: Producer) -> list[Client]:
    await context.create(
        MOVING_TOPIC, len(moving_client.PARTITIONS), replicas=1, settings=moving_client.SETTINGS
    )
    return [moving_client.MovingClient(context)]


CLIENTS: dict[str, Callable[[RunContext, Producer], Awaitable[list[Client]]]] = {
    each.__name__: each
    for each in (
        admin,
        offset_commits,
        copiers,
        group_members,
        compacted_table,
        znode_clients,
        share_group,
        single_replica,
        interleaved,
        record_formats,
        log_moves,
        unclean_elections,
        quiet_topic,
        moves,
    )
}
"""The optional clients, by their names in a plan. The admin client finishes first, because it reassigns partitions."""


class Simulation:
    """Runs one plan. `log` is called with the virtual time and the text of each event."""

    def __init__(self, plan: Plan, log: Callable[[float, str], None]) -> None:
        self._plan = plan
        self._log_at = log
        lag_s = int((SETTINGS | plan.settings)["replica.lag.time.max.ms"]) / 1000
        self._latencies = Latencies(plan.seed, plan.delay_s, plan.disk_s, lag_s)
        self._settings = SETTINGS | plan.settings
        if plan.has_default_lag:
            del self._settings["replica.lag.time.max.ms"]
        self._leaders: dict[int, int] = {}  # by leader epoch

    @property
    def fingerprint(self) -> str:
        """A hash of the run so far, which differs between different runs."""
        return self._latencies.fingerprint

    def log(self, text: str) -> None:
        self._log_at(trio.current_time(), text)

    def run(self) -> int:
        """Return the number of acknowledged records, or raise AssertionError."""
        world = MemoryWorld(self._plan.seed, self._latencies.delay, self._latencies.work_s)
        with small_limits(self._plan.small_limits), small_journal(self._plan.seed):
            return run_with_watchdog(world, self._main, world)

    async def _main(self, world: MemoryWorld) -> int:
        make = VotingCluster.running if self._plan.uses_quorum else Cluster.running
        async with make(world, **self._settings) as cluster:
            has_firewall = any(each.kind == "firewall" for each in self._plan.faults)
            has_damage = any(each.kind == "corrupt segment" for each in self._plan.faults)
            with LogCheck(cluster, has_firewall, allows_markers=has_damage), checking_wakeups(cluster):
                return await self._run_on(cluster)

    async def _run_on(self, cluster: Cluster) -> int:
        cluster.restart_on_failure = True
        cluster.monitor.on_change = self._check_one_leader_per_epoch
        cluster.monitor.checks += CommitCheck(cluster), FlushCheck(cluster), MarkerCheck()
        context = RunContext(cluster, self._plan.seed, self.log, self._latencies)
        cluster.monitor.checks += (
            LogDurabilityCheck(cluster, self._plan.seed, self._plan.check_rate, context.deleted_upto),
            PowerCutCheck(context, self._plan.check_rate),
            StoreDurabilityCheck(cluster, self._plan.seed, self._plan.check_rate),
            partial(check_deletions, context),
        )
        await context.create(TOPIC, settings={"min.insync.replicas": "2"})
        producer = Producer(context, TOPIC, 0)
        clients: list[Client] = [Consumer(context, producer, ANY_REPLICA if self._plan.seed % 2 else (None,))]
        for name, create_clients in CLIENTS.items():
            if name in self._plan.clients:
                clients += await create_clients(context, producer)
        cluster.network = FlakyNetwork(cluster.world.network, self._plan.seed, context.pace)
        await self._run_with_faults(context, producer, clients)
        if self._plan.restarts_all:
            await self._restart_all(cluster)
        for client in clients:
            await client.finish()
        await self._wait_in_sync(cluster)
        await self._wait_for_transactions(cluster)
        await check_convergence(cluster)
        return len(producer.acknowledged)

    async def _run_with_faults(self, context: RunContext, producer: Producer, clients: list[Client]) -> None:
        """Run the clients during the faults. Return when all replicas are in sync and all clients have stopped."""
        faults = FileFaultInjector(context, self._latencies, lambda: self._wait_in_sync(context.cluster))
        stop, waiting = trio.Event(), []

        async def run(client: Producer | Client) -> None:
            waiting.append(type(client).__name__)
            await client.run(stop)
            waiting.remove(type(client).__name__)

        async with trio.open_nursery() as nursery:
            for client in (producer, *clients):
                nursery.start_soon(run, client)
            async with trio.open_nursery() as overlapping:
                for fault in self._plan.faults:
                    await trio.sleep(fault.after_s)
                    if fault.overlaps and fault.kind in LASTING:
                        overlapping.start_soon(faults.inject, fault, KINDS[fault.kind])
                    else:
                        await faults.inject(fault, KINDS[fault.kind])
            faults.heal_network()
            await self._wait_in_sync(context.cluster)
            stop.set()
            nursery.cancel_scope.deadline = trio.current_time() + END_S
        if waiting:
            raise InvariantViolation(f"{waiting} got no response within {END_S:.0f} s after the last fault")

    async def _restart_all(self, cluster: Cluster) -> None:
        """Restart all brokers, so that the final checks see only what was stored."""
        self.log("--- restarting all brokers")
        async with trio.open_nursery() as nursery:
            for each in list(cluster.brokers):
                nursery.start_soon(cluster.stop, each)
        await cluster.start(*cluster.host_names)
        await self._wait_in_sync(cluster)

    def _check_one_leader_per_epoch(self, broker_id: int, partition: Partition) -> None:
        if partition.topic != TOPIC or not partition.is_leader:
            return
        epoch = partition.leader_epoch
        leader = self._leaders.get(epoch)
        if leader is None:
            self._leaders[epoch] = broker_id
            self.log(f"broker {broker_id} leads {TOPIC}-0 in epoch {epoch}")
        elif leader != broker_id:
            raise InvariantViolation(f"{TOPIC}-0: epoch {epoch} has two leaders, {leader} and {broker_id}")

    async def _wait_in_sync(self, cluster: Cluster) -> None:
        """Wait until all reassignments have ended and every replica is in its ISR."""

        def lagging() -> list[str]:
            topics = cluster.brokers[min(cluster.brokers)].metadata.image.topics
            return [
                f"{topic.name}-{each.index}"
                for topic in topics.values()
                if topic.name not in (SINGLE_REPLICA_TOPIC, MOVING_TOPIC)
                for each in topic.partitions
                if each.adding
                or each.removing
                or cluster.isr(topic.name, each.index) != {*each.replicas}
                or {*in_sync(cluster, state_of(cluster, (topic.name, each.index)))} != {*each.replicas}
            ]

        # A replica on a disk that still fails can fall behind again.
        if (healthy_at := max(cluster.disks_fail_until.values(), default=0)) > trio.current_time():
            await trio.sleep_until(healthy_at)
        with trio.move_on_after(180) as scope:
            while lagging():  # noqa: ASYNC110 - polls the brokers' state
                await trio.sleep(0.1)
        if scope.cancelled_caught:
            known = {place: cluster.describe(place.rpartition("-")[0]) for place in lagging()}
            raise InvariantViolation(f"these replicas did not rejoin the ISR (each broker's view): {known}")

    async def _wait_for_transactions(self, cluster: Cluster) -> None:
        """Wait until no coordinator and no partition has an open transaction."""

        async def still_open() -> list[object]:
            found: list[object] = []
            for broker in cluster.brokers.values():
                try:
                    for known in await broker.transactions.submit_to_all(ListTransactions()):
                        found += [each for each in known if each.state not in IDLE]
                except ApiError as error:  # The coordinator is moving.
                    found.append(error)
                found += [each for each in broker.replicas if each.log.producers.ongoing]
            return found

        with trio.move_on_after(2 * TIMEOUT_S) as scope:
            while await still_open():  # noqa: ASYNC110
                await trio.sleep(0.1)
        if scope.cancelled_caught:
            raise InvariantViolation(f"these transactions remain open: {await still_open()}")
