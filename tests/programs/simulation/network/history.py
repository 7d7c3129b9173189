"""One history in which three nodes with default timeouts have old or dead connections.

A history alternates between a situation that ages or breaks connections, and an event that needs them. It checks that:

1. Writes to all partitions resume within `RESUME_S` after an outage, a kill or a shutdown. Connections that were in use
   must first be found dead, which takes `DEAD_PEER_S` more.
2. In a healthy cluster, each ControlledShutdown request gets a response, and the broker stops without leaderships.
3. No acknowledged record is lost.
"""

from __future__ import annotations

import random
from contextlib import suppress
from itertools import combinations
from unittest.mock import patch

import trio

from pykbroker.base.machine.tcp_options import DEAD_PEER_S
from pykbroker.server.peers.controller_requests import CONTROLLED_SHUTDOWN
from pykbroker.server.peers.peer import Peer, Unreachable
from pykbroker.testing.simulated.world import MemoryWorld
from tests.programs.simulation.commit_check import partition_states
from tests.programs.simulation.log_check import LogCheck
from tests.programs.simulation.run_context import BROKERS
from tests.programs.simulation.runs import logging_to, reason
from tests.programs.simulation.seeded_histories import Outcome
from tests.programs.simulation.timeline import Timeline
from tests.programs.simulation.watchdog import run_with_watchdog
from tests.support.world import damage
from tests.support.world.client import batch_of, consume
from tests.support.world.cluster import UNLIMITED_RETENTION, host_name
from tests.support.world.voters import VotingCluster

SETTINGS = UNLIMITED_RETENTION | {"min.insync.replicas": "2"}
# An hour is rare, because it takes about 30 s of CPU time.
SITUATION_WEIGHTS = {"quiet_hour": 1, "forget_idle": 10, "forget_all": 10, "outage": 20, "isolation": 10}
EVENTS = ("kill_quorum_leader", "kill_controller", "rolling_restart")
RESUME_S = 5
SETTLE_S = 10


def outcome(seed, timeline=None, steps=None):
    """Run the seed's history, or the given steps, and record the events in `timeline` if there is one."""
    rng = random.Random(seed)
    steps = steps or draw_steps(rng)
    latencies = random.Random(seed)
    world = MemoryWorld(seed, lambda _start, _end: latencies.uniform(0.0001, 0.005))
    world.network.backs_off = True
    with logging_to(timeline):
        try:
            return Outcome(seed, run_with_watchdog(world, run, world, rng, timeline or Timeline(), steps))
        except Exception as error:
            return Outcome(seed, "", reason(error))


def draw_steps(rng):
    steps = []
    for situation in rng.choices(list(SITUATION_WEIGHTS), list(SITUATION_WEIGHTS.values()), k=2):
        steps += [situation, rng.choice(EVENTS)]
    return steps


async def run(world, rng, timeline, steps):
    async with VotingCluster.running(world, **SETTINGS) as cluster:
        with LogCheck(cluster, False, allows_markers=False):
            return await History(cluster, rng, timeline).run(steps)


class History:
    def __init__(self, cluster, rng, timeline):
        self.cluster = cluster
        self.network = cluster.world.network
        self.rng = rng
        self.timeline = timeline
        self.acknowledged = {}  # the values, by topic
        self.waits = []

    def log(self, text):
        self.timeline.add(trio.current_time(), f"--- {text}")

    async def run(self, steps):
        """Run the steps, and describe how long writes have waited."""
        cluster = self.cluster
        for node in BROKERS:
            topic = f"t{node}"
            await cluster.create_topic(topic)
            await cluster.reassign(topic, node, *cluster.others(node))
            self.acknowledged[topic] = set()
        await self.settle()
        for step in steps:
            self.log(step)
            await getattr(self, step)()
        for topic, values in self.acknowledged.items():
            async with await cluster.connect(await cluster.leader(topic)) as client:
                assert values <= set(await consume(client, topic)), f"{topic} has lost acknowledged records"
        return ", ".join(self.waits)

    # Situations.

    async def quiet_hour(self):
        await self.open_controller_connections()
        await trio.sleep(3600)

    async def forget_idle(self):
        await self.open_controller_connections()
        active = set()
        self.network.tap = lambda transport, _data: active.update((transport, transport.far))
        await trio.sleep(20)
        self.network.tap = None
        self.forget_connections(active)
        await trio.sleep(SETTLE_S)

    async def forget_all(self):
        self.forget_connections()
        await self.check_writes("the loss of all connections", DEAD_PEER_S + RESUME_S)
        await self.settle()

    async def outage(self):
        for node in BROKERS:
            self.cluster.isolate(node)
        await self.heal_later("an outage")

    async def isolation(self):
        self.cluster.isolate(self.rng.choice(BROKERS))
        await self.heal_later("an isolation")

    async def heal_later(self, fault):
        await trio.sleep(self.rng.uniform(1, self.rng.choice((15, 120))))
        self.log("heal")
        self.cluster.heal()
        await self.check_writes(fault)
        await self.settle()

    def forget_connections(self, spared=()):
        for one, other in combinations(map(host_name, BROKERS), 2):
            for transport in self.network.transports_between(one, other):
                if transport.far is not None and transport not in spared:
                    transport.forget()

    async def open_controller_connections(self):
        """Restart a node, so that the other leaders ask the controller to expand their ISRs."""
        await self.restart(max(self.cluster.others(self.cluster.controller)))

    # Events.

    async def kill_quorum_leader(self):
        await self.kill(self.cluster.quorum_leader)

    async def kill_controller(self):
        await self.kill(self.cluster.controller)

    async def kill(self, node):
        self.log(f"kill node {node}")
        self.cluster.kill(node)
        await self.check_writes("a kill")
        await self.cluster.start(node)
        await self.settle()

    async def rolling_restart(self):
        controller = self.cluster.controller
        for node in (*sorted(self.cluster.others(controller)), controller):
            await self.restart(node)

    async def restart(self, node):
        self.log(f"stop node {node}")
        await self.check_controlled_shutdown(node)
        await self.check_writes("a shutdown")
        await self.cluster.start(node)
        await self.settle()

    # Checks.

    async def settle(self):
        """Wait until the cluster is healthy, and each node leads a partition."""
        await trio.sleep(SETTLE_S)
        await self.cluster.wait_until_in_sync(*self.acknowledged)
        for topic in self.acknowledged:
            await damage.elect_preferred(self.cluster, topic)
        await trio.sleep(1)

    async def check_controlled_shutdown(self, node):
        replication = self.cluster.brokers[node].replication
        shut_down = replication.controlled_shutdown
        request = Peer.request
        problems = []

        async def checked_request(peer, api, *arguments, **options):
            try:
                return await request(peer, api, *arguments, **options)
            except Unreachable as error:
                if api is CONTROLLED_SHUTDOWN:
                    problems.append(str(error))
                raise

        async def checked_shutdown():
            try:
                await shut_down()
            finally:
                for topic, index, state in partition_states(self.cluster):
                    if state["leader"] == node:
                        problems.append(f"it still leads {topic}-{index}")

        replication.controlled_shutdown = checked_shutdown
        with patch.object(Peer, "request", checked_request):
            await self.cluster.stop(node)
        assert not problems, f"the controlled shutdown of node {node} failed: {'; '.join(problems)}"

    async def check_writes(self, cause, limit_s=RESUME_S):
        began = trio.current_time()
        with trio.move_on_after(limit_s) as scope:
            async with trio.open_nursery() as nursery:
                for topic in self.acknowledged:
                    nursery.start_soon(self.write, topic)
        assert not scope.cancelled_caught, f"writes did not resume within {limit_s} s after {cause}"
        self.waits.append(f"{trio.current_time() - began:.1f} s after {cause}")

    async def write(self, topic):
        """Offer a record to each node in turn, so that only the cluster decides how long the write takes."""
        value = str(len(self.acknowledged[topic])).encode()
        while True:
            for node in list(self.cluster.brokers):
                with suppress(OSError, trio.BrokenResourceError):
                    row = await self.cluster.send_batch(node, topic, batch_of(value), timeout_ms=200)
                    if not row.error_code:
                        self.acknowledged[topic].add(value)
                        return
            await trio.sleep(0.05)
