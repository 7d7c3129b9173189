"""One history in which a replica loses or changes flushed data, and other faults follow. An operator repairs it.

The other simulations require identical replicas, which damage rules out. This one checks, whenever all nodes run:

1. Writes with acks=all succeed.
2. The other two replicas have every acknowledged record, and no marker.
3. A marked replica does not lead, and a consumer then reads every record.
4. Removed segments are marked, and a marker lasts until the repair.
5. After the repair, all three replicas have every record, and no marker.
"""

from __future__ import annotations

import random
from contextlib import suppress

import trio

from pykbroker.testing.simulated.world import MemoryWorld
from tests.programs.simulation.log_check import LogCheck
from tests.programs.simulation.run_context import BROKERS, TOPIC
from tests.programs.simulation.runs import logging_to, reason
from tests.programs.simulation.seeded_histories import Outcome
from tests.programs.simulation.timeline import Timeline
from tests.programs.simulation.watchdog import run_with_watchdog
from tests.support.batches import records_in
from tests.support.world import damage
from tests.support.world.client import consume, fetch
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.voters import VotingCluster

SETTINGS = UNLIMITED_RETENTION | {
    "replica.lag.time.max.ms": "10000",
    "log.retention.check.interval.ms": "2000",
    "log.flush.offset.checkpoint.interval.ms": "2000",
    "log.initial.task.delay.ms": "1000",
}
KINDS = ("flipped bit", "zeroed block", "truncated segment", "missing segment", "missing start")
STEPS = ("restart", "restart_all", "lead_alone", "isolate", "elect", "read")
PAUSES_S = (0.001, 0.3, 3, 8)
SETTLE_S = 3
RECOVERY_S = 60
MAX_HISTORY_S = 1200


def outcome(seed, timeline=None, history=None):
    """Run the seed's history, and record its events in `timeline` if there is one. `history` replaces `History`."""
    latencies = random.Random(seed)
    world = MemoryWorld(seed, lambda _start, _end: latencies.uniform(0.0001, 0.005))
    with logging_to(timeline):
        try:
            summary = run_with_watchdog(
                world, run, world, random.Random(seed), timeline or Timeline(), history or History
            )
            return Outcome(seed, summary)
        except Exception as error:
            return Outcome(seed, "", reason(error))


async def run(world, rng, timeline, history):
    async with rng.choice((Cluster, Cluster, VotingCluster)).running(
        world, **SETTINGS | history.settings
    ) as cluster:
        cluster.restart_on_failure = True
        with trio.fail_after(MAX_HISTORY_S), LogCheck(cluster, False, allows_markers=True):
            return await history(cluster, rng, timeline).run()


class History:
    settings = damage.MARKERS_ONLY

    def __init__(self, cluster, rng, timeline):
        self.cluster = cluster
        self.rng = rng
        self.timeline = timeline
        self.values = []
        self.victim = None
        self.needs_marker = False

    def log(self, text):
        self.timeline.add(trio.current_time(), f"--- {text}")

    async def fill(self):
        """Create and fill the topic, and choose the victim."""
        cluster, rng = self.cluster, self.rng
        await cluster.create_topic(TOPIC, settings=self.draw_topic_settings())
        for _ in range(rng.randint(13, 20)):
            await self.write()
        await self.flush_replicas()
        self.victim = cluster.partition(TOPIC).replicas[rng.choice((0, 0, 0, 1))]

    def draw_topic_settings(self):
        settings = {"segment.bytes": "400", "min.insync.replicas": self.rng.choice("12")}
        if self.rng.random() < 0.25:
            settings["flush.messages"] = "1"
        return settings

    async def flush_replicas(self):
        """Flush the records that are about to be damaged, as time would. Power cuts meet the later ones unflushed."""
        await self.cluster.wait_until_in_sync(TOPIC)
        for broker in self.cluster.brokers.values():
            await broker.replicas.partition(TOPIC, 0).flush()
        await trio.sleep(SETTLE_S)  # A checkpoint now has the recovery point.

    async def run(self):
        cluster = self.cluster
        rng = self.rng
        await self.fill()
        was_clean = await self.take_down(self.victim)
        kind = rng.choice(KINDS)
        self.apply_damage(kind, was_clean)
        await cluster.start(self.victim)
        for step in rng.choices(STEPS, k=rng.randint(1, 4)):
            self.log(step)
            await getattr(self, step)()
            if rng.random() < 0.3:
                await self.check()
        await self.check()
        await self.elect()
        await self.read()
        await self.check()
        summary = f"{kind}, {'marked' if self.needs_marker else 'not marked'}"
        await self.repair()
        return summary

    def apply_damage(self, kind, was_clean):
        rng = self.rng
        disk = self.cluster.host(self.victim).disk
        segments = damage.segment_files(self.cluster, self.victim, TOPIC)
        path = rng.choice(segments)
        position = rng.randrange(len(disk.read(path)))
        self.log(f"{kind} on node {self.victim}: {path}, byte {position}")
        if kind == "flipped bit":
            damage.flip_bit(disk, path, position, 1 << rng.randrange(8))
        elif kind == "zeroed block":
            damage.zero_block(disk, path, position)
        elif kind == "truncated segment":
            damage.truncate_file(disk, path, position)
        elif kind == "missing segment":
            damage.remove_segment(disk, path)
            self.needs_marker = path != segments[-1]  # A lost end is fetched again.
        else:
            # After a crash, only the indexes show that segments are missing (known-problems.md).
            with_indexes = was_clean and rng.random() < 0.5
            for each in segments[: rng.randrange(1, len(segments))]:
                damage.remove_segment(disk, each, with_indexes)
            self.needs_marker = True

    async def take_down(self, node):
        """Stop a node in one of three ways, and return whether its shutdown was clean."""
        way = self.rng.choice(("stop", "kill", "power cut"))
        self.log(f"{way}: node {node}")
        if way == "stop":
            await self.cluster.stop(node)
        else:
            self.cluster.kill(node, self.rng if way == "power cut" else None)
        return way == "stop"

    async def pause(self):
        await trio.sleep(self.rng.choice(PAUSES_S))

    async def write(self):
        value = b"<write %04d>" % len(self.values) + b"." * 16
        with trio.move_on_after(RECOVERY_S) as scope:
            offset = await self.cluster.produce(TOPIC, value)
        assert not scope.cancelled_caught, f"writes have stopped: {self.cluster.describe(TOPIC)}"
        assert offset == len(self.values), f"write {len(self.values)} has the offset {offset}"
        self.values.append(value)

    # Steps. All nodes run after each.

    async def restart(self):
        await self.cluster.wait_until_in_sync(TOPIC)
        await self.write()
        node = self.rng.choice(BROKERS)
        await self.take_down(node)
        await self.write()
        await self.cluster.start(node)

    async def restart_all(self):
        for node in self.rng.sample(BROKERS, len(BROKERS)):
            await self.take_down(node)
        async with trio.open_nursery() as nursery:
            for node in self.rng.sample(BROKERS, len(BROKERS)):
                nursery.start_soon(self.cluster.start, node)
                await self.pause()

    async def lead_alone(self):
        others = self.cluster.others(self.victim)
        for node in others:
            await self.take_down(node)
        await self.pause()
        await self.cluster.start(*others)

    async def isolate(self):
        self.cluster.isolate(self.rng.choice(BROKERS))
        await self.pause()
        self.cluster.heal()

    async def elect(self):
        await damage.elect_preferred(self.cluster, TOPIC)
        await self.pause()

    async def read(self):
        """Fetch each offset, which lets the leader find damage."""
        with suppress(OSError, trio.BrokenResourceError):
            async with await self.cluster.connect(await self.cluster.leader(TOPIC)) as client:
                for offset in range(len(self.values)):
                    await fetch(client, TOPIC, offset)

    async def repair(self):
        self.log("repair")
        cluster = self.cluster
        await cluster.stop(self.victim)
        cluster.host(self.victim).disk.rename(damage.log_path(cluster, TOPIC), "/damaged")
        await cluster.start(self.victim)
        await self.settle()
        for node in BROKERS:
            self.check_healthy(node)

    # Checks.

    async def settle(self):
        await self.write()
        await self.cluster.wait_until_in_sync(TOPIC)
        await trio.sleep(SETTLE_S)

    async def check(self):
        cluster = self.cluster
        await self.settle()
        for node in cluster.others(self.victim):
            self.check_healthy(node)
        if not damage.markers(cluster, self.victim, TOPIC):
            assert not self.needs_marker, f"node {self.victim} has no marker"
            return
        self.needs_marker = True
        leader = await cluster.leader(TOPIC)
        assert leader != self.victim, f"the marked replica leads: {cluster.describe(TOPIC)}"
        async with await cluster.connect(leader) as client:
            assert await consume(client, TOPIC) == self.values, f"node {leader} returns other records"

    def check_healthy(self, node):
        cluster = self.cluster
        data = b"".join(map(cluster.host(node).disk.read, damage.segment_files(cluster, node, TOPIC)))
        stored = [record.value for record in records_in(data)]
        assert stored == self.values, f"node {node} has {len(stored)} of {len(self.values)} records"
        start = cluster.brokers[node].replicas.partition(TOPIC, 0).log_start_offset
        assert start == 0, f"the log of node {node} starts at {start}"
        assert not damage.markers(cluster, node, TOPIC), f"the healthy node {node} has a marker"
