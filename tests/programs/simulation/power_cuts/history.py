"""Power cuts on all machines of a cluster, under the default flush settings.

Each cut follows an event such as a failover or a reassignment (events.py), while some disks are slow. The cluster must
return by itself. The clients of the main simulation check that no acknowledged record, committed offset or transaction is
lost, and that no consumer has read a record that disappears.
"""

from __future__ import annotations

import random
from typing import NamedTuple

import trio

from pykbroker.testing.simulated.world import MemoryWorld
from tests.programs.simulation.clients import Consumer, Producer
from tests.programs.simulation.commit_check import CommitCheck
from tests.programs.simulation.flaky_connections import FlakyNetwork
from tests.programs.simulation.latencies import Latencies
from tests.programs.simulation.log_check import LogCheck
from tests.programs.simulation.plans import SETTINGS as SETTING_GROUPS
from tests.programs.simulation.plans import TWO_LOG_DIRS
from tests.programs.simulation.power_cut_check import PowerCutCheck
from tests.programs.simulation.power_cuts.events import Events
from tests.programs.simulation.run_context import TOPIC, RunContext
from tests.programs.simulation.runs import logging_to, reason
from tests.programs.simulation.seeded_histories import Outcome
from tests.programs.simulation.simulation import CLIENTS, END_S, SETTINGS
from tests.programs.simulation.small_journal import small_journal
from tests.programs.simulation.wakeup_check import checking_wakeups
from tests.programs.simulation.watchdog import run_with_watchdog
from tests.support.world.cluster import Cluster
from tests.support.world.voters import VotingCluster

DISKS_S = (0.0, 0.008, 0.1, 0.5)  # the longest duration of a flush
SLOW_DISK_S = 2.0
DELAY_S = 0.003
LAG_S = 10.0
CUT_AFTER_S = (0.0, 0.0, 0.01, 0.1, 0.5, 3.0)  # the time from the event to the power cut
BOOTS_S = (0.0, 0.0, 1.0, 10.0)
RECOVERY_S = 120.0
CHECK_RATE = 3.0
REPLICATED_EVENTS = (
    "nothing",
    "fail_over",
    "fail_over",
    "elect",
    "reassign",
    "cancel_reassignment",
    "move_logs",
)


class Layout(NamedTuple):
    """A kind of cluster. `events` are methods of `Events`."""

    name: str
    broker_count: int
    replication_factor: int
    events: tuple[str, ...]
    uses_quorum: bool = False


SINGLE_BROKER = Layout("a single broker", 1, 1, ("nothing", "kill", "move_logs"))
THREE_BROKERS = Layout("three brokers", 3, 3, (*REPLICATED_EVENTS, "shrink_to_one", "shrink_to_one"))
THREE_VOTERS = Layout("three voters", 3, 3, REPLICATED_EVENTS, uses_quorum=True)
FIVE_BROKERS = Layout("five brokers", 5, 4, (*REPLICATED_EVENTS, "fail_over", "shrink_to_one"))
LAYOUTS = (SINGLE_BROKER, THREE_BROKERS, THREE_VOTERS, FIVE_BROKERS)


def draw_settings(rng, layout):
    replication_factor = str(layout.replication_factor)
    min_isr = str(rng.randint(1, min(2, layout.replication_factor)))
    settings = SETTINGS | TWO_LOG_DIRS
    settings |= {
        "default.replication.factor": replication_factor,
        "offsets.topic.replication.factor": replication_factor,
        "transaction.state.log.replication.factor": replication_factor,
        "min.insync.replicas": min_isr,
        "transaction.state.log.min.isr": min_isr,
    }
    if layout.broker_count == 1:
        settings["zookeeper.connect"] = ""
    if rng.random() < 0.5:
        settings |= SETTING_GROUPS["small segments"]
    return settings


class History:
    def __init__(self, seed, log, layout, settings, check_rate):
        self.seed = seed
        self.log = log
        self.layout = layout
        self.check_rate = check_rate
        self.rng = random.Random(seed)
        self.events = self.rng.choices(layout.events, k=self.rng.randint(1, 3))
        self.settings = draw_settings(self.rng, layout) | settings
        self.latencies = Latencies(seed, DELAY_S, self.rng.choice(DISKS_S), LAG_S)

    def run(self):
        """Return the number of acknowledged records, or raise AssertionError."""
        world = MemoryWorld(self.seed, self.latencies.delay, self.latencies.work_s)
        with small_journal(self.seed):
            return run_with_watchdog(world, self.main, world)

    async def main(self, world):
        kind = VotingCluster if self.layout.uses_quorum else Cluster
        async with kind.running(world, self.layout.broker_count, **self.settings) as self.cluster:
            self.cluster.restart_on_failure = True
            with LogCheck(self.cluster, False, allows_markers=False), checking_wakeups(self.cluster):
                return await self.run_clients()

    async def run_clients(self):
        cluster = self.cluster
        context = self.context = RunContext(
            cluster, self.seed, self.log, self.latencies, self.layout.replication_factor
        )
        # These checks cannot read a single broker's embedded metadata store.
        if self.check_rate and self.layout.broker_count > 1:
            cluster.monitor.checks += CommitCheck(cluster), PowerCutCheck(context, self.check_rate)

        await context.create(TOPIC)
        producer = Producer(context, TOPIC, 0)
        clients = [Consumer(context, producer)]
        for name in self.draw_clients():
            clients += await CLIENTS[name](context, producer)
        cluster.network = FlakyNetwork(cluster.world.network, self.seed, context.pace)

        stop = trio.Event()
        async with trio.open_nursery() as nursery:
            for client in (producer, *clients):
                nursery.start_soon(client.run, stop)
            await self.wait_until_healthy()
            for event in self.events:
                await self.let_clients_work()
                await self.cut_power_after(event)
                await self.wait_until_healthy()
            await self.let_clients_work()
            stop.set()
            nursery.cancel_scope.deadline = trio.current_time() + END_S
        assert not nursery.cancel_scope.cancelled_caught, (
            "the clients got no response after the last power cut"
        )

        for client in clients:
            await client.finish()
        return len(producer.acknowledged)

    def draw_clients(self):
        names = ["offset_commits", self.rng.choice(("copiers", "copiers", "compacted_table"))]
        if self.layout.broker_count > 1:
            # A busy partition's new leader soon flushes the records that it has inherited, but an idle one's does not.
            names.append("quiet_topic")
        return names

    async def let_clients_work(self):
        self.context.pace.speed_up()
        await trio.sleep(self.rng.uniform(0.2, 4))

    async def cut_power_after(self, event):
        cluster = self.cluster
        rng = self.rng
        for host in cluster.host_names.values():
            if rng.random() < 0.3:
                self.latencies.slow_disk(host, SLOW_DISK_S)
        self.log(f"--- event: {event}")
        await getattr(Events(self.context, rng), event)()
        self.context.pace.speed_up()
        await trio.sleep(rng.choice(CUT_AFTER_S))

        self.log("--- cutting the power")
        cluster.cut_power(rng)
        cluster.heal()
        self.latencies.reset()

        async def start(broker_id, after_s):
            await trio.sleep(after_s)
            await cluster.start(broker_id)

        await cluster.start_store()
        with trio.move_on_after(RECOVERY_S) as deadline:
            async with trio.open_nursery() as nursery:
                for broker_id in cluster.host_names:
                    nursery.start_soon(start, broker_id, rng.choice(BOOTS_S))
        assert not deadline.cancelled_caught, f"only the brokers {sorted(cluster.brokers)} have started"

    async def wait_until_healthy(self):
        try:
            await self.cluster.wait_until(lambda: not self.unhealthy_partitions(), RECOVERY_S, 0.2)
        except trio.TooSlowError:
            raise AssertionError(f"the cluster has not recovered: {self.unhealthy_partitions()}") from None

    def unhealthy_partitions(self):
        """Return the partitions that have no leader, a replica outside the ISR, or an unfinished reassignment."""
        replicas = list(self.cluster.partitions())
        healthy = {
            str(each)
            for each in replicas
            if each.is_leader and {*each.isr} == {*each.replicas} and not each.adding
        }
        return sorted({TOPIC + "-0", *map(str, replicas)} - healthy)


def outcome(seed, timeline=None, layout=None, settings=None, check_rate=CHECK_RATE):
    """Run the seed's history. With a `check_rate` of 0, only the clients look for lost records."""

    def log(text):
        if timeline is not None:
            timeline.add(trio.current_time(), text)

    layout = layout or LAYOUTS[seed % len(LAYOUTS)]
    history = History(seed, log, layout, settings or {}, check_rate)
    summary = f"{layout.name}, power cuts after {', '.join(history.events)}"
    try:
        with logging_to(timeline):
            count = history.run()
    except Exception as error:
        return Outcome(seed, summary, reason(error))
    return Outcome(seed, f"{summary}; {count} records, run {history.latencies.fingerprint}")
