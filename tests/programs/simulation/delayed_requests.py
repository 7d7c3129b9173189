"""Delay or drop inter-broker requests of one type, and inject a short broker fault while one is in flight.

Nearly all inter-broker requests are fetches, so a connection that stalls at a random time almost never holds an
AlterPartition or WriteTxnMarkers request. Yet most of a broker's safety checks exist for the case that such a request is
late while something else happens. This fault therefore chooses the request type first, and waits for a request of that type.
"""

from __future__ import annotations

import random
from collections.abc import Awaitable, Callable
from typing import NamedTuple

import trio

from pykbroker.api.served_versions import BY_KEY
from pykbroker.core.cluster.topics import SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC
from pykbroker.testing.simulated.sockets import MemoryTransport
from tests.programs.simulation.commit_check import is_needed, partition_states, state_of
from tests.programs.simulation.latencies import Latencies
from tests.programs.simulation.run_context import BROKERS, START_S, TOPIC, RunContext

HOSTS = [f"b{each}" for each in BROKERS]
ROLES = "sender", "leader", "follower", "outside the ISR", "any broker"
SENDER, LEADER, FOLLOWER, OUTSIDER, ANY_BROKER = ROLES
ROUNDS = (4, 6, 10)
DELAYED_SHARES = (0.3, 0.8)  # the share of the matching requests that is affected
DELAYS_S = (1.0, 3.0, 6.0, 12.0, 12.0)  # A rebooted machine registers after about 8 s.
IS_DELAYED, LOSES_RESPONSE = "is delayed", "loses its response"
EFFECTS = (IS_DELAYED, IS_DELAYED, "has a delayed response", "has a delayed response", LOSES_RESPONSE)
# An update does harm by arriving late, and an ISR change by being applied without the leader's knowledge.
TYPICAL_EFFECTS = dict.fromkeys(("LeaderAndIsr", "UpdateMetadata", "WriteTxnMarkers"), IS_DELAYED)
TYPICAL_EFFECTS["AlterPartition"] = LOSES_RESPONSE
LONGEST_WAIT_S = 3.0  # for a matching request
AFTER_S = (0.0, 0.3, 1.2)  # between the request and the fault
STALLS_S = (1.0, 4.0, 4.0)
REGISTERED_S = (0.0, 5.0, 5.0)  # between a broker's start and its disconnection
LETS_ARRIVE = 0.5  # the probability that a round delays nothing else until its delayed requests have arrived
TYPICAL = 0.6  # the probability of the effect, and of the fault, that is typical of the request


class RequestDelayer:
    """One occurrence of the fault. `heal` ends the network partitions of other faults, so that brokers can start."""

    def __init__(
        self, context: RunContext, latencies: Latencies, rng: random.Random, heal: Callable[[], None]
    ) -> None:
        self._context, self._cluster, self._log = context, context.cluster, context.log
        self._network = context.cluster.world.network
        self._latencies, self._rng, self._heal = latencies, rng, heal
        topics = {TOPIC, *(topic for topic, _, _ in partition_states(self._cluster))}
        kinds = [each for each in KINDS if each.topic in topics]
        (self._kind,) = rng.choices(kinds, [each.weight for each in kinds])
        self._share = rng.choice(DELAYED_SHARES)
        self._caught = trio.Event()
        self._sender: int | None = None  # of the last intercepted request

    async def run(self) -> None:
        try:
            for _ in range(self._rng.choice(ROUNDS)):
                self._network.tap = self._intercept
                lets_arrive = await self._round()
                while lets_arrive and trio.current_time() < self._latencies.stalled_until:
                    self._context.pace.speed_up()  # The clients should be busy when the delayed request arrives.
                    await trio.sleep(1)
        finally:
            self._network.tap = None

    def _intercept(self, sender: MemoryTransport, data: bytes) -> None:
        start, end = sender.owner.host_name, sender.peer_host
        if sender.peer_port != 9092 or start not in HOSTS or sender.far is None:
            return
        api = BY_KEY.get(int.from_bytes(data[4:6]))
        if api is None or api.name not in self._kind.apis or self._rng.random() >= self._share:
            return
        delay_s, effect = self._rng.choice(DELAYS_S), self._rng.choice(EFFECTS)
        if self._rng.random() < TYPICAL:
            effect = TYPICAL_EFFECTS.get(api.name, effect)
        (sender if effect == IS_DELAYED else sender.far).stall(delay_s)
        if effect == LOSES_RESPONSE:
            sender.far.reset_far_end()
        self._latencies.stalled_until = max(self._latencies.stalled_until, trio.current_time() + delay_s)
        self._log(f"--- {api.name} from {start} to {end} {effect}: {delay_s:g} s")
        self._sender = HOSTS.index(start)
        self._caught.set()

    async def _round(self) -> bool:
        """Delay a request and inject a fault. Return whether the next round has to wait for the delayed requests."""
        self._caught, self._sender = trio.Event(), None
        self._context.pace.speed_up()
        with trio.move_on_after(LONGEST_WAIT_S):
            await self._caught.wait()
        await trio.sleep(self._rng.choice(AFTER_S))
        role, fault = self._kind.role, self._kind.fault
        victims = self._brokers_with(role)
        if not victims or self._rng.random() >= TYPICAL:
            fault = self._rng.choice(FAULTS if victims else (RequestDelayer.stall,))
            victims = self._brokers_with(self._rng.choice(ROLES)) or [*BROKERS]
        victim = self._rng.choice(victims)
        self._log(f"--- broker {victim}: {fault.__doc__}")
        self._context.pace.speed_up()
        if lets_arrive := self._rng.random() < LETS_ARRIVE:
            self._network.tap = None
        await fault(self, victim)
        return lets_arrive

    def _brokers_with(self, role: str) -> list[int]:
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

    async def controlled_restart(self, victim: int) -> None:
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
        others = [each for each in (*self._brokers_with(LEADER), *BROKERS) if each != victim]
        self._network.cut(HOSTS[victim], HOSTS[self._rng.choice(others)])
        await trio.sleep(seconds or self._rng.choice(STALLS_S))
        self._heal()

    async def wait(self, victim: int) -> None:
        """Inject no other fault."""
        await trio.sleep(self._rng.choice(STALLS_S))


class Kind(NamedTuple):
    """A scenario: the APIs to delay, the most relevant victim and fault, its weight, and a topic that must exist."""

    apis: tuple[str, ...]
    role: str
    fault: Callable[[RequestDelayer, int], Awaitable[None]]
    weight: int = 1
    topic: str = TOPIC


FAULTS = (
    RequestDelayer.restart,
    RequestDelayer.controlled_restart,
    RequestDelayer.reboot,
    RequestDelayer.stall,
    RequestDelayer.stall,
    RequestDelayer.wait,
)
KINDS = (
    Kind(("AlterPartition",), OUTSIDER, RequestDelayer.reboot, 2),
    Kind(("AlterPartition",), ANY_BROKER, RequestDelayer.stall),
    Kind(("AlterPartition", "UpdateMetadata", "LeaderAndIsr"), ANY_BROKER, RequestDelayer.stall),
    Kind(("AlterPartition", "UpdateMetadata", "LeaderAndIsr"), FOLLOWER, RequestDelayer.restart, 2),
    Kind(("LeaderAndIsr", "UpdateMetadata", "StopReplica"), ANY_BROKER, RequestDelayer.restart),
    Kind(("Fetch",), LEADER, RequestDelayer.restart, 2),
    Kind(("Fetch",), LEADER, RequestDelayer.controlled_restart, 2),
    Kind(("WriteTxnMarkers",), SENDER, RequestDelayer.restart, 4, TRANSACTION_STATE_TOPIC),
    Kind(("WriteTxnMarkers",), SENDER, RequestDelayer.controlled_restart, 4, TRANSACTION_STATE_TOPIC),
    Kind(("AddPartitionsToTxn",), ANY_BROKER, RequestDelayer.wait, 8, TRANSACTION_STATE_TOPIC),
    Kind(("WriteShareGroupState",), SENDER, RequestDelayer.restart, 8, SHARE_GROUP_STATE_TOPIC),
)
