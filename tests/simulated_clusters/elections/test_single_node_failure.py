"""Writes resume after any one of three voters fails and its session expires.

tests/processes/faults tests the same with real processes. Virtual time makes the measured outage exact.
"""

from __future__ import annotations

import random
from contextlib import suppress

import pytest
import trio

from tests.support.seeds import seeded_random, seeded_world
from tests.support.world.client import batch_of
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.voters import VotingCluster
from wire.messages.metadata import MetadataRequestTopic

TOPICS = ("a", "b", "c")  # Each broker leads one topic.
SESSION_S = 6.0
DETECTION_S = 3.0  # The quorum elects a new leader before the session timers start.
REQUEST_TIMEOUT_S = 2.0  # After this time, a client tries another broker.
MAX_OUTAGE_S = SESSION_S + DETECTION_S + 2 * REQUEST_TIMEOUT_S
DELAYS_S = (0.002, 0.02, 0.05)
DOWNTIMES_S = (0.5, 2.0, 4.0, 15.0)
FAULTS = ("killed", "power cut", "stopped", "paused", "isolated")


class Writer:
    """Write to a topic continuously, and record the longest time without an acknowledgement in `longest_s`."""

    def __init__(self, cluster: Cluster, topic: str, rng: random.Random) -> None:
        self.cluster, self.topic, self._rng = cluster, topic, rng
        self.acknowledged: list[bytes] = []
        self.longest_s = 0.0
        self._since = trio.current_time()

    def update_longest_gap(self) -> None:
        self.longest_s = max(self.longest_s, trio.current_time() - self._since)

    async def run(self) -> None:
        number = 0
        while True:
            if await self._write(b"%d" % number):
                self.acknowledged.append(b"%d" % number)
                self.update_longest_gap()
                self._since, number = trio.current_time(), number + 1
            await trio.sleep(0.1)

    async def _write(self, value: bytes) -> bool:
        leader = await self._leader()
        with trio.move_on_after(REQUEST_TIMEOUT_S), suppress(OSError, trio.BrokenResourceError, KeyError):
            partition = await self.cluster.send_batch(
                leader, self.topic, batch_of(value), timeout_ms=int(1000 * REQUEST_TIMEOUT_S)
            )
            return not partition.error_code
        return False

    async def _leader(self) -> int:
        """Query random brokers until one names a running leader."""
        topics = [MetadataRequestTopic(name=self.topic)]
        while True:
            broker_id = self._rng.choice(sorted(self.cluster.brokers))
            with trio.move_on_after(REQUEST_TIMEOUT_S / 4), suppress(OSError, trio.BrokenResourceError):
                response = await self.cluster.request(broker_id, "Metadata", topics=topics)
                leader = response.topics[0].partitions[0].leader_id
                if leader in self.cluster.brokers:
                    return int(leader)
            await trio.sleep(0.05)


async def inject_and_recover(cluster: Cluster, fault: str, victim: int, rng: random.Random) -> None:
    """Inject a fault into one node, and undo it after a random time."""
    if fault == "stopped":
        await cluster.stop(victim)
    elif fault == "paused":
        cluster.pause(victim)
    elif fault == "isolated":
        cluster.isolate(victim)
    else:
        cluster.kill(victim, rng if fault == "power cut" else None)
    await trio.sleep(rng.choice(DOWNTIMES_S))
    cluster.resume(victim)
    cluster.heal()
    if victim not in cluster.brokers:
        await cluster.start(victim)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("seed", range(8))
def test_writes_resume_promptly_after_any_single_node_fault(seed: int) -> None:
    rng = seeded_random(seed)
    longest_delay_s = rng.choice(DELAYS_S)
    world = seeded_world(seed, lambda start, end: rng.uniform(0, longest_delay_s))

    async def main() -> None:
        async with VotingCluster.running(
            world, **UNLIMITED_RETENTION, **{"min.insync.replicas": "2"}
        ) as cluster:
            for topic in TOPICS:
                await cluster.create_topic(topic)
            writers = [Writer(cluster, topic, rng) for topic in TOPICS]
            async with trio.open_nursery() as nursery:
                for each in writers:
                    nursery.start_soon(each.run)
                for _ in range(3):
                    await trio.sleep(rng.uniform(0, 3))
                    fault, victim = rng.choice(FAULTS), rng.randrange(3)
                    await inject_and_recover(cluster, fault, victim, rng)
                    await cluster.wait_until_in_sync(*TOPICS)
                    for each in writers:
                        each.update_longest_gap()
                        assert each.longest_s < MAX_OUTAGE_S, f"{each.topic}: {victim} was {fault}"
                nursery.cancel_scope.cancel()
            with trio.fail_after(60):  # A new leader learns the high watermark from the first fetches.
                for each in writers:
                    while not {*each.acknowledged} <= {*await cluster.consume(each.topic)}:  # noqa: ASYNC110
                        await trio.sleep(0.5)

    world.run(main)
