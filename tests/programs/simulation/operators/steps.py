"""The steps of an operator history: the manual's procedures, and the faults between them.

Any step can follow any other, whatever state the cluster is in. Only the manual's own conditions apply.
"""

from __future__ import annotations

import math
import random
from collections.abc import AsyncIterator, Callable, Collection, Iterable
from contextlib import asynccontextmanager, suppress

import trio

from pykbroker.cli.storage.recover import recover_topics
from pykbroker.core.controller.config_rules import ConfigResourceType
from pykbroker.metrics.health import cluster_problems
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.programs.simulation.operators.ledger import (
    CONNECTION_ERRORS,
    DATA_PARTITIONS,
    PARTITIONS,
    Key,
    Ledger,
)
from tests.programs.simulation.operators.plans import PLACES, Plan, Step
from tests.programs.simulation.run_context import BROKERS, InvariantViolation
from tests.support.world.admin import alter_config
from tests.support.world.cluster import Cluster, host_name
from wire.messages.delete_records import DeleteRecordsPartition, DeleteRecordsTopic
from wire.messages.elect_leaders import TopicPartitions

MIN_ISR = "min.insync.replicas"
PAUSES_S = (0.001, 0.2, 1.0, 8.0)  # The last one is longer than a session.
LATE_S = 45.0
STALE_DNS_S = 8.0
RECOVERY_S = 60.0  # A cluster whose nodes all run must be healthy after this long.
REQUEST_S = 20.0
IDLE_S = (15.0, 65.0)  # The longer one includes a checkpoint of the log start offsets.
SETTLED_S = 11.0  # After this long in a healthy cluster, every replica has stored a write's high watermark.
HEALTHY_RETRIES = 3  # A leader change can fail one write, as in Kafka.


class Operator:
    """Performs steps on a cluster, and checks the invariants after each."""

    def __init__(
        self, cluster: Cluster, nursery: trio.Nursery, plan: Plan, log: Callable[[str], None]
    ) -> None:
        self._cluster = cluster
        self._nursery = nursery
        self._plan = plan
        self._log = log
        self._rng = random.Random(plan.seed)
        self.ledger = Ledger(cluster, log)
        self._started = {each: trio.CancelScope() for each in BROKERS}  # The nodes that run or are starting.
        self._backups: dict[int, dict[str, bytes]] = {}
        # The nodes whose disks were replaced since the cluster was last healthy.
        self._replaced: set[int] = set()
        self._damaged: set[int] = set()  # The nodes that have lost power or an unclean election since then.
        self._lowest_min_isr = min(plan.min_isr, plan.replicas)
        self._healthy_since = math.inf

    async def perform(self, step: Step) -> None:
        self._rng = random.Random(step.seed)
        self._log(f"--- step {step.number}: {step.action}")
        await getattr(self, step.action)()
        await trio.sleep(self._rng.choice(PAUSES_S))
        await self.check(writes=not self._plan.is_quiet or self._rng.random() < 0.3)

    async def check(self, writes: bool = True) -> None:
        """Read, check the disks, and write to every partition, which must succeed if any node reports a healthy cluster."""
        await self.ledger.check_readable()
        self.ledger.check()
        if not writes:
            return
        for _ in range(HEALTHY_RETRIES):
            healthy = [each for each, problems in (await self._health()).items() if not problems]
            failed = await self.ledger.write_all()
            self.ledger.check()
            if not (healthy and failed):
                return
            await trio.sleep(0.5)
        raise InvariantViolation(f"/health passes on nodes {healthy}, but acks=all writes to {failed} fail")

    async def _health(self) -> dict[int, list[str]]:
        found = {each: ["not ready"] for each in BROKERS}
        for each, broker in list(self._cluster.brokers.items()):
            found[each] = await cluster_problems(broker)
        return found

    # Faults.

    async def kill(self) -> None:
        for node in self._one_of(self._started):
            self._kill(node)

    async def cut_power(self) -> None:
        for node in self._one_of(self._started):
            self._cut_power(node)

    async def cut_all_power(self) -> None:
        for node in BROKERS:
            self._cut_power(node)
        self._start(*self._rng.sample(BROKERS, 2))

    def _cut_power(self, node: int) -> None:
        self.ledger.check()
        self._kill(node)
        self._cluster.host(node).crash(self._rng.choice((None, self._rng)))
        self._damaged.add(node)
        self.ledger.forget_disk(node)
        self.ledger.allow_hiding()
        if not self._plan.flushes:
            self.ledger.excuse_unflushed()

    async def isolate(self) -> None:
        """Cut a node off until its session has expired, while a client tries to write to both sides."""
        for node in self._one_of(self._cluster.brokers):
            self._record_crash()
            self._cluster.isolate(node)
            async with self._writing(every_s=3):
                await trio.sleep(self._rng.choice((4, 12)))
            self._cluster.heal()

    # Starting and stopping.

    async def stop(self) -> None:
        for node in self._one_of(self._started):
            await self._stop(node)

    async def start(self) -> None:
        self._start(*self._one_of({*BROKERS} - self._started.keys()))

    async def restart(self) -> None:
        for node in self._one_of(self._started):
            await self._stop(node)
            self._start(node)

    async def return_late(self) -> None:
        """Start all stopped nodes but one, and leave that one down for longer than any timeout of an election."""
        self._start(*{*BROKERS} - {*self._one_of({*BROKERS} - self._started.keys())})
        await trio.sleep(LATE_S)

    async def start_all(self) -> None:
        """Start all nodes, and wait until they are healthy.

        An unclean election may be needed only if a disk was replaced, and min.insync.replicas logs may have lost records.
        """
        self._start(*BROKERS)
        began = trio.current_time()
        while any((health := await self._health()).values()):
            waited_s = trio.current_time() - began
            if waited_s > RECOVERY_S:
                raise InvariantViolation(f"the cluster does not recover although all nodes run: {health}")
            if (
                waited_s > RECOVERY_S / 3
                and self._replaced
                and len(self._replaced | self._damaged) >= self._lowest_min_isr
            ):
                await self.elect_unclean()
            await trio.sleep(1 + waited_s / 8)
        self._replaced.clear()
        self._damaged.clear()
        self._healthy_since = min(self._healthy_since, trio.current_time())
        self.ledger.require_readable()

    async def restart_two_of_three(self) -> None:
        """Stop a healthy cluster under load, at once or node by node. Any two nodes must then lead every partition."""
        await self.start_all()
        async with self._writing(every_s=0.5), trio.open_nursery() as nursery:
            for node in self._rng.sample(BROKERS, len(BROKERS)):
                nursery.start_soon(self._stop, node)
                await trio.sleep(self._rng.choice((0, 0.01, 1)))
        self._start(*self._rng.sample(BROKERS, 2))
        # With a separate store and min.insync.replicas=1, the last broker has committed records alone.
        if self._plan.replicas == len(BROKERS) and (self._plan.uses_quorum or self._lowest_min_isr > 1):
            try:
                await self._cluster.wait_until(lambda: not self._offline(), RECOVERY_S)
            except trio.TooSlowError:
                raise InvariantViolation(
                    f"two nodes do not serve {self._offline()} after a clean stop"
                ) from None

    async def change_addresses(self) -> None:
        """Restart all nodes on each other's addresses, while their names resolve to the old ones for some seconds."""
        network, names = self._cluster.world.network, [host_name(each) for each in BROKERS]
        await self._stop(*BROKERS)
        former = [network.move(name) for name in names]
        for name, address in zip(names, former[1:] + former[:1], strict=True):
            network.move(name, address)
        network.stale_addresses |= zip(names, former, strict=True)
        self._start(*BROKERS)
        await trio.sleep(STALE_DNS_S)
        network.stale_addresses.clear()

    # Emptied logs.

    async def idle(self) -> None:
        """Write nothing for a while, during which the operating systems flush everything."""
        await trio.sleep(self._rng.choice(IDLE_S))
        for disk in (self._cluster.host(node).disk for node in BROKERS):
            for path in disk.names:
                disk.open(path).fsync()
            disk.sync_directory("/")

    async def expire_records(self) -> None:
        """Wait until retention has deleted all records, which have old timestamps up to this step."""
        self.ledger.has_old_timestamps = False
        await trio.sleep(LATE_S)
        await self.idle()

    async def delete_records(self) -> None:
        """Delete all committed records of the topic."""
        for key in DATA_PARTITIONS:
            self.ledger.allow_deletion(key)
            row = DeleteRecordsPartition(partition_index=key[1], offset=-1)
            topics = [DeleteRecordsTopic(name=key[0], partitions=[row])]
            for leader in self.ledger.leaders(key):
                with suppress(*CONNECTION_ERRORS), trio.move_on_after(REQUEST_S):
                    response = await self._cluster.request(
                        leader, "DeleteRecords", topics=topics, timeout_ms=1000
                    )
                    if not (result := response.topics[0].partitions[0]).error_code:
                        self.ledger.record_deletion(key, result.low_watermark)
        if self._rng.random() < 0.7:
            await self.idle()

    # Disks and backups.

    async def replace_disk(self) -> None:
        self._restore_one(lambda _: {})

    async def back_up(self) -> None:
        """Back up each node of a healthy cluster while that node is stopped."""
        await self.start_all()
        for node in BROKERS:
            await self._stop(node)
            self._backups[node] = self._cluster.host(node).disk.contents()
            await self.start_all()
            await self.check()

    async def restore_node(self) -> None:
        self._restore_one(lambda node: self._backups.get(node, {}))

    def _restore_one(self, files: Callable[[int], dict[str, bytes]]) -> None:
        """Replace a node's disk, preferably while it runs. One node keeps its disk until the cluster is healthy again."""
        nodes = self._replaced if len(self._replaced) == self._plan.replicas - 1 else {*BROKERS}
        if len(self._replaced) < len(BROKERS):
            for node in self._one_of(self._rng.choice((nodes, nodes & self._started.keys() or nodes))):
                self._install(node, files(node))
                self._start(node)

    async def restore_cluster(self) -> None:
        if not self._backups:
            await self.back_up()
        await self._stop(*BROKERS)
        for node in BROKERS:
            self._install(node, self._backups[node])
        if not self._plan.uses_quorum:
            self._cluster.kill_store(MemoryDisk())
            await self._cluster.start_store()
        self._start(*self._rng.sample(BROKERS, self._rng.randint(1, 3)))

    def _install(self, node: int, files: dict[str, bytes]) -> None:
        """Give a node a new disk with these files, as if they were extracted from an archive."""
        self.ledger.check()
        self._kill(node)
        host = self._cluster.host(node)
        disk = MemoryDisk(now_ms=host.disk.now_ms)
        disk.copies, disk.file_numbers = host.disk.copies + 1, host.disk.file_numbers
        for path, data in files.items():
            disk.mkdir(path.rpartition("/")[0])
            disk.atomic_write(path, data)
        host.kill(disk)
        self._log(f"node {node} has {'its backup' if files else 'an empty disk'}")
        self._replaced.add(node)
        self.ledger.forget_disk(node)
        self.ledger.allow_hiding()
        self.ledger.expect_only(BROKERS)
        self.ledger.forget_flushes()

    async def recover(self) -> None:
        """Run `pykbroker recover` on a node that lags, while the others run. It must not make that node's logs lead."""
        await self.start_all()
        for node in self._one_of(BROKERS):
            broker = self._cluster.brokers[node]
            await self._stop(node)
            await self.check()
            world = self._cluster.host(node).world
            self._log(
                f"{await recover_topics(self._cluster.paths, world, broker.config, broker.metadata_store.quorum)}"
            )

    # Requests. They may fail, because the cluster can be in any state.

    async def elect_preferred(self) -> None:
        await self._elect(PARTITIONS, unclean=False)

    async def elect_unclean(self) -> None:
        """Elect leaders for the offline partitions. This may lose only the writes that no running replica has."""
        await trio.sleep(PAUSES_S[-1])  # The operator looks at the replicas first.
        if offline := self._offline():
            self.ledger.check()
            await self._elect(offline, unclean=True)

    async def _elect(self, keys: Collection[Key], unclean: bool) -> None:
        requested = [TopicPartitions(topic=topic, partitions=[index]) for topic, index in keys]
        for node, broker in list(self._cluster.brokers.items()):
            if broker.controller_id == node:
                if unclean:
                    self._damaged.update(BROKERS)
                    self.ledger.allow_hiding()
                    self.ledger.expect_only(
                        self._cluster.brokers.keys() & broker.metadata.image.brokers, keys
                    )
                with suppress(*CONNECTION_ERRORS), trio.move_on_after(REQUEST_S):
                    await self._cluster.request(
                        node, "ElectLeaders", election_type=int(unclean), topic_partitions=requested
                    )

    async def change_min_isr(self) -> None:
        value = self._rng.choice((1, 2, 3))
        self._lowest_min_isr = min(self._lowest_min_isr, value)
        await self.set_min_isr(self._rng.choice(PLACES), value)

    async def set_min_isr(self, place: str, value: int) -> None:
        """Set min.insync.replicas. A change of server.properties reaches each node at its next start."""
        self._log(f"{MIN_ISR}={value} in: {place}")
        running = sorted(self._cluster.brokers)
        resources = {
            "topic": [
                (each, ConfigResourceType.TOPIC, name) for each in running[:1] for name in dict(PARTITIONS)
            ],
            "cluster default": [(each, ConfigResourceType.BROKER, "") for each in running[:1]],
            "each broker": [(each, ConfigResourceType.BROKER, str(each)) for each in running],
        }
        if place not in resources:
            self._cluster.settings[MIN_ISR] = str(value)
        for resource in resources.get(place, ()):
            with suppress(*CONNECTION_ERRORS), trio.move_on_after(1):
                await alter_config(self._cluster, *resource, MIN_ISR, str(value))

    # Nodes.

    def _one_of(self, nodes: Iterable[int]) -> list[int]:
        """Return a list with a random one of these nodes, or an empty list."""
        return [each for each in self._rng.sample(BROKERS, len(BROKERS)) if each in nodes][:1]

    def _offline(self) -> list[Key]:
        return [key for key in PARTITIONS if not self.ledger.leaders(key)]

    def _start(self, *nodes: int) -> None:
        """Start nodes in the background, because a node does not become ready without a quorum."""

        async def start(node: int, scope: trio.CancelScope) -> None:
            with scope:
                await self._cluster.start(node)

        for node in sorted({*nodes} - self._started.keys()):
            self._log(f"starting node {node}")
            self._started[node] = trio.CancelScope()
            self._nursery.start_soon(start, node, self._started[node])

    async def _stop(self, *nodes: int) -> None:
        async with trio.open_nursery() as nursery:
            for node in nodes:
                if node in self._cluster.brokers:
                    self._log(f"stopping node {node}")
                    self._healthy_since = math.inf
                    del self._started[node]
                    nursery.start_soon(self._cluster.stop, node)
                else:
                    self._kill(node)

    def _kill(self, node: int) -> None:
        if node in self._started:
            self._log(f"killing node {node}")
            self._record_crash()
            self._started.pop(node).cancel()
            self._cluster.kill(node)

    def _record_crash(self) -> None:
        """Allow a leader without enough in-sync replicas to hide the writes that it may not know to be committed."""
        is_settled = self._healthy_since <= trio.current_time() - SETTLED_S
        self.ledger.allow_hiding(SETTLED_S if is_settled else math.inf)
        self._healthy_since = math.inf

    @asynccontextmanager
    async def _writing(self, every_s: float) -> AsyncIterator[None]:
        async def write() -> None:
            while True:
                await self.ledger.write_all()
                await trio.sleep(every_s)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(write)
            yield
            nursery.cancel_scope.cancel()
