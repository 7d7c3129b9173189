"""The faults that the simulation injects into a cluster.

Each fault kind is a method. The plan determines when a fault occurs and which broker it affects. Disks are backed up at
random moments while the cluster runs, and the faults in data_loss_faults.py restore these backups.
"""

from __future__ import annotations

import errno
import random
import socket
from collections.abc import Awaitable, Callable, Sequence
from copy import copy
from typing import Self

import trio

from pykbroker.core.cluster.topics import OFFSETS_TOPIC, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC
from pykbroker.core.cluster.znodes import broker_path, delete_topic_path
from pykbroker.testing.clock import VirtualClock
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.sockets import MemoryTransport
from tests.programs.simulation.commit_check import (
    State,
    in_sync,
    is_needed,
    is_trusted,
    log_incarnations,
    partition_states,
    state_of,
)
from tests.programs.simulation.delayed_requests import RequestDelayer
from tests.programs.simulation.disk_errors import CAN_BE_REPEATED, NEED_A_DESCRIPTOR, fail_disk_calls
from tests.programs.simulation.latencies import HOSTS, Latencies
from tests.programs.simulation.plans import CONTROLLER, COORDINATOR, DESTRUCTIVE, FOLLOWER, LEADER, Fault
from tests.programs.simulation.run_context import BROKERS, START_S, TOPIC, InvariantViolation, RunContext
from tests.support.world.cluster import STORE_HOST
from tests.support.world.voters import VotingCluster

# Not every run has all of them.
COORDINATED = (OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, SHARE_GROUP_STATE_TOPIC)
DOWNTIMES_S = (0.0, 0.5, 3.0, 12.0)
DURATIONS_S = (0.0, 3.0, 10.0, 10.0)
STALE_S = (1.0, 8.0, 35.0)  # how long a name server is wrong
RESET = 0.1  # the share of the connections that is reset at once
STALLED_SHARES = (0.1, 0.3, 0.6)  # the share of the connections that stalls
STALLS_S = (3.0, 6.0, 12.0, 35.0)  # Brokers retry their requests after 2 to 30 s.
BUSY_BEFORE_STALL_END_S = 2.0
SAME_VICTIM = 0.4  # the probability that a fault affects the same broker as the previous one
FAILOVER_S = 60.0  # the time within which other brokers must lead the partitions of a dead one


class FaultInjector:
    """Injects faults into the cluster. `in_sync` waits until all replicas are in sync."""

    def __init__(
        self, context: RunContext, latencies: Latencies, in_sync: Callable[[], Awaitable[None]]
    ) -> None:
        self._context = context
        self._cluster = context.cluster
        self._network = context.cluster.world.network
        self._latencies = latencies
        self._log = context.log
        self._wait_in_sync = in_sync
        self._rng = random.Random(context.seed)
        self._backups: dict[int, MemoryDisk] = {}
        self._store_backup: list[MemoryDisk] = []  # the latest backup, if there is one
        self._victims: list[int] = []

    async def inject(self, fault: Fault, method: Callable[[Self, int], Awaitable[None]]) -> None:
        """Inject the fault with `method`, and return when it has ended."""
        own = copy(self)  # Faults can overlap, and each has its own random generator.
        own._rng = random.Random(fault.seed)
        await own._inject(fault, method)

    async def _inject(self, fault: Fault, method: Callable[[Self, int], Awaitable[None]]) -> None:
        if not self._store_backup:
            self._back_up()
        victim = self._victim(fault.role)
        self._victims.append(victim)
        self._context.has_destroyed_data |= fault.kind in DESTRUCTIVE
        self._context.pace.speed_up()
        self._log(f"--- fault {fault}, broker {victim}")
        await method(self, victim)
        self._log(f"--- fault {fault.number} ended")
        self._context.pace.speed_up()
        if self._rng.random() < 0.5:
            self._back_up()

    def heal_network(self) -> None:
        """End all network partitions, and all slowness of the network and the disks."""
        self._latencies.reset()
        self._network.heal()

    def _victim(self, role: str) -> int:
        """Return a broker that has the role now, or sometimes the victim of the previous fault."""
        running = sorted(self._cluster.brokers)
        if self._victims and self._victims[-1] in running and self._rng.random() < SAME_VICTIM:
            return self._victims[-1]
        leader = self._cluster.partition(TOPIC).leader
        found = {
            LEADER: [leader],
            FOLLOWER: [each for each in running if each != leader],
            CONTROLLER: [self._cluster.controller],
            COORDINATOR: [state_of(self._cluster, (topic, 0))["leader"] for topic in COORDINATED],
        }.get(role, running)
        return self._rng.choice([each for each in found if each in running] or running)

    def _back_up(self) -> None:
        """Back up the disk of one broker, and that of the metadata store once it has the internal topics."""
        running = sorted(self._cluster.brokers)
        if not running:  # Another fault has stopped all brokers.
            return
        broker_id = self._rng.choice(running)
        self._backups[broker_id] = self._disk(f"b{broker_id}")
        # A backup that is restored into the very same directory cannot be detected.
        self._backups[broker_id].copies += 1
        topics = self._cluster.brokers[broker_id].metadata.image.topics
        if {"__consumer_offsets", "__transaction_state"} <= topics.keys():
            self._store_backup[:] = [self._disk("zk")]

    def _disk(self, host: str) -> MemoryDisk:
        copied = self._cluster.world.host(host).disk.after_kill()
        copied.capacity = None  # Whatever fills the disk is not part of the backup.
        return copied

    async def _start(self, *brokers: int) -> None:
        """Start the brokers, and sometimes inject another fault during their startup."""
        self.heal_network()
        with trio.fail_after(START_S):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(
                    self._disturb_startup, self._rng.random(), self._rng.choice((0.01, 0.1, 1, 3))
                )
                await self._cluster.start(*brokers)

    async def _disturb_startup(self, chance: float, after_s: float) -> None:
        """Inject the fault that `chance` selects, if any. None of these faults loses records."""
        if chance > 0.6:
            return
        await trio.sleep(after_s)
        others = sorted(self._cluster.brokers)
        self._log(f"--- extra fault during startup (random value {chance:.2f})")
        if chance < 0.1:
            await self._store_unreachable(0)
        elif chance < 0.2:
            await self._store_killed(0)
        elif others and chance < 0.3:
            await self._pause(others[-1])
        elif others and chance < 0.4:
            await self._full_disk(others[0])
        elif others:
            killed = self._rng.choice(others)
            self._cluster.kill(killed)
            await self._cluster.start(killed)

    async def _kill(self, victim: int) -> None:
        """Kill a broker with SIGKILL, and restart it."""
        self._cluster.kill(victim)
        await self._stay_down(victim)
        await self._start(victim)

    async def _stay_down(self, victim: int) -> None:
        """Wait while a broker is down. After a long downtime, check that other brokers have taken over its partitions."""
        downtime_s = self._rng.choice(DOWNTIMES_S)
        await trio.sleep(downtime_s)
        if downtime_s < max(DOWNTIMES_S):
            return
        # The two remaining voters need each other for a majority.
        if isinstance(self._cluster, VotingCluster):
            self.heal_network()
        with trio.move_on_after(FAILOVER_S):
            while self._still_assigned(victim):  # noqa: ASYNC110 - polls the metadata store
                await trio.sleep(0.5)
            return
        raise InvariantViolation(
            f"broker {victim} is down, but the cluster still relies on it for {self._still_assigned(victim)}"
        )

    def _still_assigned(self, gone: int) -> list[str]:
        """Return a dead broker's registration, and the partitions that it still leads although another replica could."""
        registration = broker_path(gone)
        found = [registration] if registration in self._cluster.znodes.tree.nodes else []
        return found + [
            f"{topic}-{index}"
            for topic, index, state in partition_states(self._cluster)
            if state["leader"] == gone and in_sync(self._cluster, state)
            if self._is_not_deleted(topic)
        ]

    def _is_not_deleted(self, topic: str) -> bool:
        """Return False if the topic's deletion is waiting for a broker. Such a topic gets no new leaders."""
        return delete_topic_path(topic) not in self._cluster.znodes.tree.nodes

    async def _kill_two(self, victim: int) -> None:
        """Kill two brokers at once, as if they shared a machine."""
        self.heal_network()
        killed = [victim, self._rng.choice([each for each in BROKERS if each != victim])]
        for each in killed:
            self._cluster.kill(each)
        for each in killed:
            await self._stay_down(each)
            await self._start(each)

    async def _kill_isr(self, victim: int) -> None:
        """Stop a broker so that it leaves the ISR, and kill the two others just before it returns."""
        self.heal_network()
        await self._cluster.stop(victim)
        await trio.sleep(self._rng.choice(DOWNTIMES_S[:-1]))
        killed = list(self._cluster.brokers)
        for each in killed:
            self._cluster.kill(each)
            await trio.sleep(self._rng.choice((0, 0.5, 2)))
        with trio.fail_after(START_S):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._cluster.start, victim)
                await trio.sleep(max(DOWNTIMES_S))
                for each in self._rng.sample(killed, len(killed)):
                    nursery.start_soon(self._cluster.start, each)
                    await trio.sleep(self._rng.choice(DOWNTIMES_S))

    async def _crash_loop(self, victim: int) -> None:
        """Kill all brokers, and for a while kill each one again soon after its restart."""
        self.heal_network()
        for each in list(self._cluster.brokers):
            self._cluster.kill(each)
        for _ in range(self._rng.choice((2, 3, 4))):
            each = self._rng.choice(BROKERS)
            await self._start(each)
            await trio.sleep(self._rng.choice((0.5, 3, 8)))
            if each in self._cluster.brokers:
                self._cluster.kill(each)
        await self._start(*BROKERS)

    async def _kill_leaders(self, victim: int) -> None:
        """Kill each new leader of the main topic, as a request would that crashes a broker and is retried."""
        self.heal_network()
        async with trio.open_nursery() as nursery:
            for _ in range(self._rng.choice((2, 4, 6))):
                leader = state_of(self._cluster, (TOPIC, 0))["leader"]
                if leader in self._cluster.brokers:
                    self._cluster.kill(leader)
                    nursery.start_soon(self._cluster.start, leader)
                await trio.sleep(self._rng.choice((0.05, 0.2, 1, 3)))

    async def _crash(self, victim: int) -> None:
        """Cut the power of a broker's machine, up to three times. It loses some of its unsynced data."""
        for _ in range(self._rng.choice((1, 1, 3))):
            await self._wait_until_expendable(victim)
            self._cluster.kill(victim, self._rng)
            await self._stay_down(victim)
            await self._start(victim)

    async def _wait_until_expendable(self, victim: int) -> None:
        """If flushed data was destroyed, wait until each of the victim's ISRs has another member with all records."""
        if self._context.has_destroyed_data and is_needed(self._cluster, victim):
            self.heal_network()
            await self._wait_in_sync()

    async def _stop(self, victim: int) -> None:
        """Stop a broker with SIGTERM, and restart it."""
        await self._cluster.stop(victim)
        await self._stay_down(victim)
        await self._start(victim)

    async def _stop_all_at_once(self, victim: int) -> None:
        """Stop all brokers at once with SIGTERM, as a restart of all containers does."""
        self.heal_network()
        async with trio.open_nursery() as nursery:
            for each in list(self._cluster.brokers):
                nursery.start_soon(self._cluster.stop, each)
        await self._start_all_staggered()

    async def _start_all_staggered(self) -> None:
        """Start all brokers, each after a random delay."""

        async def start(broker_id: int, after_s: float) -> None:
            await trio.sleep(after_s)
            await self._cluster.start(broker_id)

        with trio.fail_after(START_S):
            async with trio.open_nursery() as nursery:
                for each in BROKERS:
                    nursery.start_soon(start, each, self._rng.choice(DOWNTIMES_S))

    async def _rolling_restart(self, victim: int) -> None:
        """Restart the brokers one after another, without waiting for replicas to catch up."""
        for each in self._rng.sample(BROKERS, len(BROKERS)):
            await self._stop(each)

    async def _partition(self, victim: int) -> None:
        """Block the link between two brokers, in one or both directions, until `heal_network`."""
        other = self._rng.choice([each for each in BROKERS if each != victim])
        self._network.cut(f"b{victim}", f"b{other}", one_way=self._rng.random() < 0.3)
        await self._wait_a_while()

    async def _isolate(self, victim: int) -> None:
        """Disconnect a broker from the other brokers and from the metadata store until `heal_network`."""
        for other in ("zk", *(f"b{each}" for each in BROKERS if each != victim)):
            self._network.cut(f"b{victim}", other)
        await self._wait_a_while()

    async def _wait_a_while(self) -> None:
        """Wait for a random time, which may be long enough for an election."""
        await trio.sleep(self._rng.choice(DURATIONS_S))

    async def _reset_connections(self, victim: int) -> None:
        """Repeatedly reset connections among the brokers and the store, which loses the messages in flight."""
        for _ in range(self._rng.choice((2, 10, 30))):
            for each, far in self._connections():
                if self._rng.random() < RESET:
                    each.reset()
                    far.reset()
            await trio.sleep(self._rng.uniform(0, 1))

    async def _firewall(self, victim: int) -> None:
        """Make a running broker look dead to some hosts until `heal_network`, so that crash detection can be wrong."""
        others = [each for each in HOSTS if each != f"b{victim}"]
        for other in self._rng.sample(others, self._rng.choice((1, 2, len(others), len(others)))):
            self._network.reject_traffic(other, f"b{victim}")
            if self._rng.random() < 0.8:
                self._network.reject_traffic(f"b{victim}", other)
        await trio.sleep(self._rng.choice((0.1, 0.3, 1, 3, 10)))
        if self._rng.random() < 0.5:
            self._network.heal()

    def _connections(self) -> list[tuple[MemoryTransport, MemoryTransport]]:
        """Return (this end, the other end) for both ends of each connection among the brokers and the store."""
        return [
            (each, each.far)
            for each in self._network.sources.values()
            if isinstance(each, MemoryTransport) and each.far is not None
            if {each.owner.host_name, each.peer_host} <= {*HOSTS}
        ]

    async def _stall_connections(self, victim: int) -> None:
        """Stall some connections in one direction, while others between the same hosts keep working.

        Requests then arrive long after later ones, possibly after their sender has died. `heal_network` does not end this.
        """
        share, duration_s = self._rng.choice(STALLED_SHARES), self._rng.choice(STALLS_S)
        senders = self._rng.choice((HOSTS, (f"b{victim}",)))
        until = trio.current_time() + duration_s
        self._latencies.stalled_until = max(self._latencies.stalled_until, until)
        known: set[MemoryTransport] = set()
        while (left_s := until - trio.current_time()) > BUSY_BEFORE_STALL_END_S:
            for each, _far in self._connections():
                if each not in known and each.owner.host_name in senders and self._rng.random() < share:
                    each.stall(left_s)
                known.add(each)
            await trio.sleep(1)
        self._context.pace.speed_up()  # The clients should be busy when the delayed requests arrive.
        await trio.sleep_until(until)

    async def _delay_requests(self, victim: int) -> None:
        """Delay requests of one type while brokers have short faults (delayed_requests.py)."""
        await RequestDelayer(self._context, self._latencies, self._rng, self.heal_network).run()

    async def _slow_network(self, victim: int) -> None:
        """Delay the messages to or from a broker until `heal_network`, sometimes only those of the metadata store."""
        others = ["zk", *(f"b{each}" for each in BROKERS if each != victim)]
        slow_peers = self._rng.choice((others, others[:1], [self._rng.choice(others)]))
        inwards = self._rng.random() < 0.7
        for other in slow_peers:
            self._latencies.slow(
                *((other, f"b{victim}") if inwards else (f"b{victim}", other)), self._rng.choice((0.2, 1, 4))
            )
        await self._wait_a_while()

    async def _slow_disk(self, victim: int) -> None:
        """Slow down the disk of a broker or of the metadata store until `heal_network`."""
        host = self._rng.choice((f"b{victim}", f"b{victim}", "zk"))
        self._latencies.slow_disk(host, self._rng.choice((0.3, 1, 4)))
        await self._wait_a_while()

    async def _slow_lookups(self, victim: int) -> None:
        """Slow down the name server of one host or of all, and stop a broker meanwhile."""
        self._network.lookup_s |= dict.fromkeys(self._resolving_hosts(), self._rng.choice((0.3, 5, 40)))
        await self._stop_during_lookup_fault(victim)

    async def _failing_lookups(self, victim: int) -> None:
        """Make the name server of one host or of all fail, and stop a broker meanwhile."""
        error = self._rng.choice((socket.EAI_AGAIN, socket.EAI_NONAME))
        self._network.lookup_errors |= dict.fromkeys(self._resolving_hosts(), error)
        await self._stop_during_lookup_fault(victim)

    def _resolving_hosts(self) -> Sequence[str]:
        return self._rng.choice((HOSTS, HOSTS, [self._rng.choice(HOSTS)]))

    async def _stop_during_lookup_fault(self, victim: int) -> None:
        await self._wait_a_while()
        if self._rng.random() < 0.5:
            self._cluster.kill(victim)
        else:
            await self._cluster.stop(victim)
        await trio.sleep(self._rng.choice(STALE_S))
        await self._start(victim)

    async def _stale_address(self, victim: int) -> None:
        """Restart a broker on a new address, while its name leads to the old one. Another broker may have taken that."""
        self.heal_network()
        name, other = f"b{victim}", self._rng.choice([each for each in BROKERS if each != victim])
        await self._cluster.stop(victim)
        former = self._network.stale_addresses[name] = self._network.move(name)
        if self._rng.random() < 0.5:
            self._network.move(f"b{other}", former)
        with trio.fail_after(START_S):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._cluster.start, victim)
                await trio.sleep(self._rng.choice(STALE_S))
                is_killed = other in self._cluster.brokers and self._rng.random() < 0.5
                if is_killed:
                    self._cluster.kill(other)
                    await trio.sleep(self._rng.choice(DOWNTIMES_S))
                self.heal_network()
                if is_killed:
                    await self._cluster.start(other)

    async def _heal(self, victim: int) -> None:
        """End all network partitions, and all slowness of the network and the disks."""
        self.heal_network()

    async def _pause(self, victim: int) -> None:
        """Pause a broker's process for a while, or until another fault kills it."""
        self._cluster.pause(victim)
        await trio.sleep(self._rng.choice((1, 4, 8, 15)))
        self._cluster.resume(victim)

    async def _pause_all(self, victim: int) -> None:
        """Pause all brokers but not the metadata store, as if their machine were suspended."""
        paused = list(self._cluster.brokers)
        for each in paused:
            self._cluster.pause(each)
        await trio.sleep(self._rng.choice((1, 4, 8, 15)))
        for each in paused:  # This includes brokers that have begun to stop meanwhile.
            self._cluster.resume(each)

    async def _full_disk(self, victim: int) -> None:
        """Fill a broker's disk for a while."""
        disk = self._cluster.host(victim).disk
        disk.capacity = disk.used_bytes
        await trio.sleep(self._rng.choice((2, 10, 30)))
        self._cluster.host(victim).disk.capacity = None  # The host has another disk object after a restart.

    async def _no_descriptors(self, victim: int) -> None:
        """Exhaust the file descriptors on the machine of a broker or of the metadata store for a while."""
        process = self._rng.choice((victim, victim, STORE_HOST))
        await fail_disk_calls(self._cluster, process, errno.ENFILE, NEED_A_DESCRIPTOR, self._rng)

    async def _failing_disk(self, victim: int) -> None:
        """Make the reads or writes of a broker's disk fail for a while."""
        kinds = self._rng.choice((CAN_BE_REPEATED, *((each,) for each in CAN_BE_REPEATED)))
        await fail_disk_calls(self._cluster, victim, errno.EIO, kinds, self._rng)

    async def _kill_all(self, victim: int) -> None:
        """Kill all brokers at once or in turn, and restart them in turn."""
        self.heal_network()
        between_s = self._rng.choice((0, 0, 1, 9))
        incarnations = log_incarnations(self._cluster)
        # A broker that was killed before it created a new log cannot tell that from a lost one.
        created = {(each.broker_id, each.topic, each.index) for each in self._cluster.partitions()}
        for each in self._rng.sample(BROKERS, len(BROKERS)):
            if each in self._cluster.brokers:
                self._cluster.kill(each)
                await trio.sleep(between_s)
        order = self._rng.sample(BROKERS, len(BROKERS))
        downtime_s = self._rng.choice(DOWNTIMES_S)
        await trio.sleep(downtime_s)
        states = list(partition_states(self._cluster))
        for number, each in enumerate(order):
            if number:
                await trio.sleep(self._rng.choice(DOWNTIMES_S))
            await self._start(each)
            # A broker whose disk errors kept it from recording this run or the last cannot show that its logs are intact.
            incarnation = log_incarnations(self._cluster).get(each, 0)
            has_recorded_runs = incarnation >= 0 and incarnations.get(each, 0) >= 0
            # None of the last metadata writes was still in flight.
            has_settled = downtime_s and not between_s
            if has_recorded_runs and has_settled:
                await self._wait_for_leaders(
                    each,
                    [
                        (topic, index)
                        for topic, index, state in states
                        if is_trusted(state, each, incarnations) and (each, topic, index) in created
                    ],
                )

    async def _wait_for_leaders(self, returned: int, partitions: Sequence[tuple[str, int]]) -> None:
        """Check that the partitions with a trusted replica on the returned broker get a leader while the others are down."""
        states: list[State] = []
        with trio.move_on_after(FAILOVER_S):
            while True:
                states = [
                    state_of(self._cluster, each) for each in partitions if self._is_not_deleted(each[0])
                ]
                if all(state["leader"] in self._cluster.brokers or not state["isr"] for state in states):
                    return
                await trio.sleep(0.5)
        raise InvariantViolation(
            f"broker {returned} is back, but partitions with it in the ISR have no leader: {states}"
        )

    async def _power_cut(self, victim: int) -> None:
        """Cut the power of all machines at once, whatever state the cluster is in, and restart them."""
        if self._context.has_destroyed_data:
            await self._replace_flushed_copies()
        self._cluster.cut_power(self._rng)
        self.heal_network()
        await self._cluster.start_store()
        await self._start_all_staggered()

    async def _replace_flushed_copies(self) -> None:
        """Sync each log on one of the disks, as an operating system would soon. With flush.messages, the brokers have."""
        self.heal_network()
        await self._wait_in_sync()
        holders: dict[str, list[int]] = {}
        for broker_id, broker in self._cluster.brokers.items():
            for each in broker.replicas:
                holders.setdefault(f"{each.topic}-{each.index}", []).append(broker_id)
        intact_on: dict[str, int | None] = {
            log: self._rng.choice(found) for log, found in sorted(holders.items())
        }
        if "log.flush.interval.messages" in self._cluster.settings:
            intact_on = dict.fromkeys(intact_on)
        for broker_id in BROKERS:
            disk = self._cluster.host(broker_id).disk
            for path in disk.names:
                log = path.split("/")[-2].partition(".")[0]  # A future log counts as the log.
                if intact_on.get(log, broker_id) == broker_id:
                    disk.open(path).fsync()
            disk.sync_directory("/")

    async def _store_unreachable(self, victim: int) -> None:
        """Disconnect all brokers from the metadata store for a while, which may be longer than a session timeout."""
        for each in BROKERS:
            self._network.cut(f"b{each}", "zk")
        await trio.sleep(self._rng.choice((2, 8, 20)))
        self.heal_network()

    async def _wrong_clock(self, victim: int) -> None:
        """Set one broker's clock forward or back until the broker restarts."""
        clock = self._cluster.brokers[victim].clock
        assert isinstance(clock, VirtualClock)
        clock.set(
            self._cluster.world.clock.now_ms() + self._rng.choice((-3_600_000, -60_000, 60_000, 3_600_000))
        )

    async def _store_killed(self, victim: int) -> None:
        """Kill the metadata store with SIGKILL, and restart it."""
        self._cluster.kill_store()
        await trio.sleep(self._rng.choice(DOWNTIMES_S))
        await self._cluster.start_store()

    async def _store_crashed(self, victim: int) -> None:
        """Cut the power of the metadata store's machine, which loses some of its unsynced data."""
        self._cluster.kill_store(rng=self._rng)
        await trio.sleep(self._rng.choice(DOWNTIMES_S))
        await self._cluster.start_store()
