"""Delay or drop inter-broker requests of one type, and inject a short broker fault while one is in flight.

Nearly all inter-broker requests are fetches, so a connection that stalls at a random time almost never holds an
AlterPartition or WriteTxnMarkers request. Yet most of a broker's safety checks exist for the case that such a request
is late while something else happens. This fault therefore chooses the request type first, and waits for a request of
that type.
"""

from __future__ import annotations

import random
from collections.abc import Awaitable, Callable
from typing import NamedTuple

import trio

from pykbroker.api.served_versions import BY_KEY
from pykbroker.core.cluster.topics import SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC
from pykbroker.testing.sockets import MemoryTransport
from tests.simulation.commit_check import is_needed, partition_states, state_of
from tests.simulation.latencies import Links
from tests.simulation.run_context import BROKERS, START_S, TOPIC, Scene

HOSTS = [f"b{each}" for each in BROKERS]
ROLES = "sender", "leader", "follower", "outside the ISR", "anybody"
SENDER, LEADER, FOLLOWER, OUTSIDER, ANYBODY = ROLES
ROUNDS = (4, 6, 10)
LATE = (0.3, 0.8)  # how many requests of that kind are
LATE_S = (1.0, 3.0, 6.0, 12.0, 12.0)  # a machine that is started again is registered after some 8 s
IS_LATE, HAS_NO_ANSWER = "is delayed", "loses its response"
FATES = (IS_LATE, IS_LATE, "has a delayed response", "has a delayed response", HAS_NO_ANSWER)
# News and orders do harm by coming late, and a question by being granted while the one who asked does not know.
TYPICAL_FATES = dict.fromkeys(("LeaderAndIsr", "UpdateMetadata", "WriteTxnMarkers"), IS_LATE)
TYPICAL_FATES["AlterPartition"] = HAS_NO_ANSWER
LONGEST_WAIT_S = 3.0  # for a request of that kind
AFTER_S = (0.0, 0.3, 1.2)  # between it and the trouble
STALLS_S = (1.0, 4.0, 4.0)
REGISTERED_S = (0.0, 5.0, 5.0)  # between a start and its stall
LETS_ARRIVE = 0.5  # how often nothing else is late after a trouble, until what was late has come
TYPICAL = 0.6  # how often a fate, or a trouble, is the one that belongs to the kind


class Ambush:
    """One such time. heal: ends what other troubles have cut, without which no broker may be able to start."""

    def __init__(self, scene: Scene, links: Links, dice: random.Random, heal: Callable[[], None]) -> None:
        self._scene, self._cluster, self._say = scene, scene.cluster, scene.say
        self._network = scene.cluster.world.network
        self._links, self._rng, self._heal = links, dice, heal
        topics = {TOPIC, *(topic for topic, _, _ in partition_states(self._cluster))}
        kinds = [each for each in KINDS if each.topic in topics]
        (self._kind,) = dice.choices(kinds, [each.weight for each in kinds])
        self._share = dice.choice(LATE)
        self._caught = trio.Event()
        self._sender: int | None = None  # of what was caught last

    async def run(self) -> None:
        try:
            for _ in range(self._rng.choice(ROUNDS)):
                self._network.tap = self._see
                lets_arrive = await self._round()
                while lets_arrive and trio.current_time() < self._links.held_until:
                    self._scene.pace.hurry()  # it is to meet those that are at work
                    await trio.sleep(1)
        finally:
            self._network.tap = None

    def _see(self, sender: MemoryTransport, data: bytes) -> None:
        start, end = sender.owner.host_name, sender.peer_host
        if sender.peer_port != 9092 or start not in HOSTS or sender.far is None:
            return
        api = BY_KEY.get(int.from_bytes(data[4:6]))
        if api is None or api.name not in self._kind.apis or self._rng.random() >= self._share:
            return
        late_s, fate = self._rng.choice(LATE_S), self._rng.choice(FATES)
        if self._rng.random() < TYPICAL:
            fate = TYPICAL_FATES.get(api.name, fate)
        (sender if fate == IS_LATE else sender.far).stall(late_s)
        if fate == HAS_NO_ANSWER:
            sender.far.reset_far_end()
        self._links.held_until = max(self._links.held_until, trio.current_time() + late_s)
        self._say(f"--- {api.name} from {start} to {end} {fate}: {late_s:g} s")
        self._sender = HOSTS.index(start)
        self._caught.set()

    async def _round(self) -> bool:
        """Whether what is late is to arrive before the next one."""
        self._caught, self._sender = trio.Event(), None
        self._scene.pace.hurry()
        with trio.move_on_after(LONGEST_WAIT_S):
            await self._caught.wait()
        await trio.sleep(self._rng.choice(AFTER_S))
        role, trouble = self._kind.role, self._kind.trouble
        victims = self._having(role)
        if not victims or self._rng.random() >= TYPICAL:
            trouble = self._rng.choice(TROUBLES if victims else (Ambush.stall,))
            victims = self._having(self._rng.choice(ROLES)) or [*BROKERS]
        victim = self._rng.choice(victims)
        self._say(f"--- broker {victim}: {trouble.__doc__}")
        self._scene.pace.hurry()
        if lets_arrive := self._rng.random() < LETS_ARRIVE:
            self._network.tap = None
        await trouble(self, victim)
        return lets_arrive

    def _having(self, role: str) -> list[int]:
        state = state_of(self._cluster, (TOPIC, 0))
        found = {SENDER: [self._sender], LEADER: [state["leader"]], OUTSIDER: {*BROKERS} - {*state["isr"]}}
        found[FOLLOWER] = {*BROKERS} - {state["leader"], self._cluster.controller}
        return [each for each in BROKERS if each in found.get(role, BROKERS)]

    async def restart(self, victim: int) -> None:
        """Kill the broker and restart it immediately."""
        self._cluster.kill(victim)
        self._heal()
        with trio.fail_after(START_S):
            await self._cluster.start(victim)

    async def hand_over(self, victim: int) -> None:
        """Restart the broker with a controlled shutdown."""
        self._heal()
        await self._cluster.stop(victim)
        with trio.fail_after(START_S):
            await self._cluster.start(victim)

    async def reboot(self, victim: int) -> None:
        """Cut the broker's power (only kill it if its log is needed), restart it, and disconnect it from one peer."""
        self._cluster.kill(victim, None if is_needed(self._cluster, victim) else self._rng)
        self._heal()
        with trio.fail_after(START_S):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._cluster.start, victim)
                await trio.sleep(self._rng.choice(REGISTERED_S))
                await self.stall(victim, max(STALLS_S) * 2)

    async def stall(self, victim: int, seconds: float = 0) -> None:
        """Disconnect the broker from one peer for a few seconds."""
        others = [each for each in (*self._having(LEADER), *BROKERS) if each != victim]
        self._network.cut(HOSTS[victim], HOSTS[self._rng.choice(others)])
        await trio.sleep(seconds or self._rng.choice(STALLS_S))
        self._heal()

    async def go_on(self, victim: int) -> None:
        """Inject no other fault."""
        await trio.sleep(self._rng.choice(STALLS_S))


class Kind(NamedTuple):
    """apis: whose requests are held up. role, trouble: what is most likely to matter meanwhile. topic: must be there."""

    apis: tuple[str, ...]
    role: str
    trouble: Callable[[Ambush, int], Awaitable[None]]
    weight: int = 1
    topic: str = TOPIC


TROUBLES = (Ambush.restart, Ambush.hand_over, Ambush.reboot, Ambush.stall, Ambush.stall, Ambush.go_on)
KINDS = (
    Kind(("AlterPartition",), OUTSIDER, Ambush.reboot, 2),
    Kind(("AlterPartition",), ANYBODY, Ambush.stall),
    Kind(("AlterPartition", "UpdateMetadata", "LeaderAndIsr"), ANYBODY, Ambush.stall),
    Kind(("AlterPartition", "UpdateMetadata", "LeaderAndIsr"), FOLLOWER, Ambush.restart, 2),
    Kind(("LeaderAndIsr", "UpdateMetadata", "StopReplica"), ANYBODY, Ambush.restart),
    Kind(("Fetch",), LEADER, Ambush.restart, 2),
    Kind(("Fetch",), LEADER, Ambush.hand_over, 2),
    Kind(("WriteTxnMarkers",), SENDER, Ambush.restart, 4, TRANSACTION_STATE_TOPIC),
    Kind(("WriteTxnMarkers",), SENDER, Ambush.hand_over, 4, TRANSACTION_STATE_TOPIC),
    Kind(("AddPartitionsToTxn",), ANYBODY, Ambush.go_on, 8, TRANSACTION_STATE_TOPIC),
    Kind(("WriteShareGroupState",), SENDER, Ambush.restart, 8, SHARE_GROUP_STATE_TOPIC),
)
