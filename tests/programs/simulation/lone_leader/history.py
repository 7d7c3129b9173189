"""Power cuts of a broker that is the only member of every ISR, under the default flush settings.

Half of the histories have a single broker with its embedded metadata store. The others have three brokers with
`min.insync.replicas=1`, two of which are down at each power cut. The clients of the main simulation check that no
acknowledged record, committed offset or transaction is lost, and that no consumer has read a record that disappears.
"""

from __future__ import annotations

import random

import trio

from pykbroker.testing.simulated.world import MemoryWorld
from tests.programs.simulation.clients import Consumer, Producer
from tests.programs.simulation.copiers import COPY, PARTITIONS
from tests.programs.simulation.flaky_connections import FlakyNetwork
from tests.programs.simulation.latencies import Latencies
from tests.programs.simulation.log_check import LogCheck
from tests.programs.simulation.plans import SETTINGS as SETTING_GROUPS
from tests.programs.simulation.run_context import TOPIC, RunContext
from tests.programs.simulation.runs import logging_to, reason
from tests.programs.simulation.seeded_histories import Outcome
from tests.programs.simulation.simulation import END_S, SETTINGS, copiers, offset_commits
from tests.programs.simulation.small_journal import small_journal
from tests.programs.simulation.wakeup_check import checking_wakeups
from tests.programs.simulation.watchdog import run_with_watchdog
from tests.support.world.cluster import Cluster

ANY_ISR_COMMITS = {"min.insync.replicas": "1", "transaction.state.log.min.isr": "1"}
SINGLE_BROKER = {
    "zookeeper.connect": "",
    "default.replication.factor": "1",
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.replication.factor": "1",
}
DISKS_S = (0.0, 0.008, 0.1, 0.5)  # the longest duration of a flush
DELAY_S = 0.003
LAG_S = 10.0
SHRINK_S = 120.0
FLUSH_AFTER_SHRINK_S = 3.0


class History:
    def __init__(self, seed, settings, log):
        self.seed = seed
        self.rng = random.Random(seed)
        self.broker_count = 1 if seed % 2 else 3
        self.cut_count = self.rng.randint(1, 3)
        self.settings = SETTINGS | ANY_ISR_COMMITS | (SINGLE_BROKER if self.broker_count == 1 else {})
        if self.rng.random() < 0.5:
            self.settings |= SETTING_GROUPS["small segments"]
        self.settings |= settings
        self.log = log

    def run(self):
        """Return the number of acknowledged records, or raise AssertionError."""
        latencies = Latencies(self.seed, DELAY_S, self.rng.choice(DISKS_S), LAG_S)
        world = MemoryWorld(self.seed, latencies.delay, latencies.work_s)
        with small_journal(self.seed):
            return run_with_watchdog(world, self.main, world)

    async def main(self, world):
        async with Cluster.running(world, self.broker_count, **self.settings) as self.cluster:
            self.cluster.restart_on_failure = True
            with LogCheck(self.cluster, False, allows_markers=False), checking_wakeups(self.cluster):
                return await self.run_clients()

    async def run_clients(self):
        context = self.context = RunContext(self.cluster, self.seed, self.log)
        await context.create(TOPIC, replicas=self.broker_count)
        producer = Producer(context, TOPIC, 0)
        clients = [Consumer(context, producer), *await offset_commits(context, producer)]
        await context.create(COPY, PARTITIONS, self.broker_count)
        clients += await copiers(context, producer)
        self.cluster.network = FlakyNetwork(self.cluster.world.network, self.seed, context.pace)

        stop = trio.Event()
        async with trio.open_nursery() as nursery:
            for client in (producer, *clients):
                nursery.start_soon(client.run, stop)
            for _ in range(self.cut_count):
                await self.cut_power_of_lone_leader()
            await self.let_clients_work()
            stop.set()
            nursery.cancel_scope.deadline = trio.current_time() + END_S
        assert not nursery.cancel_scope.cancelled_caught, (
            "the clients got no response after the last power cut"
        )

        for client in clients:
            await client.finish()
        return len(producer.acknowledged)

    async def let_clients_work(self):
        self.context.pace.speed_up()
        await trio.sleep(self.rng.uniform(0.2, 4))

    async def cut_power_of_lone_leader(self):
        cluster = self.cluster
        await self.let_clients_work()
        await cluster.wait_until(lambda: self.all_isrs_are(set(cluster.host_names)), SHRINK_S)
        leader = self.rng.randrange(self.broker_count)
        await self.leave_alone(leader)

        # The records of a killed broker are still only in the page cache when the next one opens them.
        if self.broker_count == 1 and self.rng.random() < 0.3:
            self.log("--- killing the broker")
            cluster.kill(leader)
            await cluster.start(leader)
        if self.rng.random() < 0.8:
            await self.let_clients_work()

        self.log(f"--- cutting the power of broker {leader}")
        cluster.kill(leader, self.rng)
        await cluster.start(*cluster.host_names)

    async def leave_alone(self, leader):
        """Stop the other brokers, one after the other, and wait until they have left every ISR."""
        cluster = self.cluster
        for other in cluster.others(leader):
            self.log(f"--- stopping broker {other}")
            if self.rng.random() < 0.5:
                await cluster.stop(other)
            else:
                cluster.kill(other, self.rng.choice((None, self.rng)))
            await cluster.wait_until(lambda: self.all_isrs_are(set(cluster.brokers)), SHRINK_S)

        # Until the flush after the shrink has ended, losing the leader is a power cut on all replicas at once.
        if self.broker_count > 1:
            await trio.sleep(FLUSH_AFTER_SHRINK_S)

    def all_isrs_are(self, brokers):
        """Return whether every partition has a running leader, for which exactly these brokers are in sync."""
        replicas = list(self.cluster.partitions())
        healthy = {str(each) for each in replicas if each.is_leader and {*each.isr} == brokers}
        return healthy == {str(each) for each in replicas}


def outcome(seed, timeline=None, settings=None):
    def log(text):
        if timeline is not None:
            timeline.add(trio.current_time(), text)

    history = History(seed, settings or {}, log)
    summary = f"{history.broker_count} brokers, {history.cut_count} power cuts"
    try:
        with logging_to(timeline):
            count = history.run()
    except Exception as error:
        return Outcome(seed, summary, reason(error))
    return Outcome(seed, f"{summary}, {count} records")
