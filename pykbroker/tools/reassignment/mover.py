"""Executes a plan, a few partitions at a time, while brokers and controllers may come and go.

Every reassignment changes the partition's leader epoch twice, and creates and deletes logs. Thousands at once keep the
brokers busy for seconds, during which producers wait. The mover therefore keeps `MAX_IN_FLIGHT` partitions moving, and
starts another whenever one is complete. Only a mover that is not *paced* starts all at once, so that the brokers complete
the plan without it. At the end the mover elects the preferred leaders.

Each step reads the state of the partitions, and derives its requests from that. So a step that fails can simply be
repeated, even if its request took effect. For the same reason the mover stores nothing: a later run plans from the
targets of the ongoing reassignments, and adopts them. If its plan moves such a partition further, the earlier
reassignment keeps its slot and its throttle, and finishes first, unless it copies to a broker that the plan does not want.

A partition of the plan is in one of these states:

    waiting     it has the replicas that it had in the snapshot, or those from before its earlier reassignment
    in flight   it is being reassigned to its target
    complete    it has its target replicas

It can also look different, because brokers learn of a change a moment after the controller. If that lasts for
`SETTLE_MS`, someone else has cancelled or changed the reassignment, and the mover fails instead of overruling them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import islice

from pykbroker.base.machine import system
from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.words import pluralize
from pykbroker.tools.client import reassignment_requests
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import BrokerUnavailable, CommandError
from pykbroker.tools.client.retries import BRIEF
from pykbroker.tools.reassignment.copy_monitor import CopyMonitor
from pykbroker.tools.reassignment.delays import REPORT_AFTER_MS, Delays, StatusLine, format_partitions
from pykbroker.tools.reassignment.election import PreferredElection
from pykbroker.tools.reassignment.replica_placement import Assignment
from pykbroker.tools.reassignment.snapshot import (
    Disks,
    PartitionState,
    Snapshot,
    read_partitions,
    read_reachable_disks,
)
from pykbroker.tools.reassignment.throttle import Move, Throttle

MAX_IN_FLIGHT = 50
STEP_INTERVAL_S = 0.1
MEASURE_INTERVAL_MS = 1000
SETTLE_MS = 15_000
"""How long the brokers may disagree about a partition or a broker, before a surprise or a rejection is final."""

States = Mapping[TopicPartition, PartitionState]


class Mover:
    """Moves partitions to their target replicas.

    Args:
        plan: The target of each partition that the command covers, even if it is there already.
        rate: The throttle, in bytes per second and broker.
        is_paced: Move only `MAX_IN_FLIGHT` partitions at a time.
    """

    def __init__(
        self,
        cluster: Cluster,
        snapshot: Snapshot,
        disks: Disks,
        plan: Assignment,
        rate: int | None,
        line: StatusLine,
        is_paced: bool = True,
    ) -> None:
        self._cluster = cluster
        self._plan = plan
        self._rate = rate
        self._is_paced = is_paced
        self._slots = MAX_IN_FLIGHT if is_paced else len(plan)
        self._clock = SystemClock()
        self._line = line
        self._delays = Delays(self._line.notice)

        states = {partition: snapshot.partitions[partition] for partition in unfinished_moves(snapshot, plan)}
        brokers = {broker for each, state in states.items() for broker in (*state.holders, *plan[each])}
        self._throttle = Throttle(cluster, rate, plan, self._line.notice, brokers)
        moving_first = sorted(states, key=lambda each: not states[each].is_moving)
        self._waiting = {each: states[each] for each in moving_first if states[each].replicas != plan[each]}
        self._in_flight = {each: state for each, state in states.items() if state.replicas == plan[each]}
        self._surprised_ms: dict[TopicPartition, int] = {}
        self._monitor = CopyMonitor(plan, states, disks, self._clock.monotonic_ms())

    def run(self) -> list[str]:
        """Wait until all partitions have their target replicas. Return what else is not done, for `require_done`."""
        with self._reporting():
            if self._rate is None:
                self._repeat(self._remove_throttle)
            self._repeat(self._move_step)
            self._repeat(self._remove_throttle)
            undone = [
                f"broker {broker} is down and keeps its throttle rate; run the command again when it is back"
                for broker in self._throttle.still_limited
            ]
            if failure := self._elect_leaders():
                undone.append(f"{failure}; `pykbroker kafka-leader-election` repeats the election")
        return undone

    def _elect_leaders(self) -> str | None:
        """Elect the preferred leaders. Return the reason if some of them do not lead."""
        election = PreferredElection(self._cluster, self._plan, self._line)
        try:
            self._repeat(election.step)
        except CommandError as error:
            return f"the preferred leaders were not elected ({error})"
        if election.pending:
            return f"the preferred leaders of {format_partitions(election.pending)} could not be elected"
        return None

    def start(self) -> None:
        """Return when all moves have started."""
        with self._reporting():
            self._repeat(lambda: self._move_step() or not self._waiting)

    @contextmanager
    def _reporting(self) -> Iterator[None]:
        with self._line:
            try:
                yield
            except BaseException:
                self._explain_interruption()
                raise

    def _explain_interruption(self) -> None:
        if self._in_flight:
            self._line.notice(
                f"The brokers continue to move up to {pluralize(len(self._in_flight), 'partition')}."
            )
        if self._throttle.is_set:
            self._line.notice(
                "The throttle stays. Run the same command again to finish, and to remove it."
                " To give up instead, run `pykbroker reassign cancel` with the topics."
            )
        elif self._in_flight:
            self._line.notice("Run the same command again to finish.")

    def _repeat(self, step: Callable[[], bool]) -> None:
        """Repeat a step until it returns True. Outages only delay it, and other errors end it if they persist."""
        succeeded_ms = self._clock.monotonic_ms()
        outage_ms = succeeded_ms
        while True:
            try:
                with self._cluster.retrier.using(BRIEF):
                    if step():
                        return
                succeeded_ms = self._clock.monotonic_ms()
            except CommandError as error:
                now_ms = self._clock.monotonic_ms()
                if is_outage(error):
                    outage_ms = now_ms
                    if now_ms - succeeded_ms >= REPORT_AFTER_MS:
                        self._delays.report("the cluster", str(error), now_ms)
                else:
                    has_persisted = now_ms - max(succeeded_ms, outage_ms) >= SETTLE_MS
                    if has_persisted or error.is_unauthorized or isinstance(error, ChangedByOthers):
                        raise
            system.time.sleep(STEP_INTERVAL_S)

    def _remove_throttle(self) -> bool:
        self._throttle.remove()
        return True

    def _move_step(self) -> bool:
        """Start as many moves as there are free slots, and return whether all moves are complete."""
        watched = dict.fromkeys([*self._in_flight, *self._surprised_ms, *islice(self._waiting, self._slots)])
        states = read_partitions(self._cluster, {topic for topic, _ in watched})
        for partition in watched:
            self._follow(partition, states.get(partition))
        self._handle_surprises(states)
        if not self._waiting and not self._in_flight:
            return True

        earlier = {
            partition: state
            for partition, state in states.items()
            if partition in watched
            and partition in self._waiting
            and self._must_finish_first(partition, state)
        }
        candidates = [each for each in watched if each in self._waiting and each not in earlier]
        ready = self._without_blocked(candidates, states)
        moving = {**self._in_flight, **earlier}
        if self._clock.monotonic_ms() - self._monitor.measured_ms >= MEASURE_INTERVAL_MS:
            self._show_progress(moving)

        may_be_cancelled = any(partition in states for partition in self._surprised_ms)
        free_slots = 0 if may_be_cancelled else max(self._slots - len(moving), 0)
        self._start({partition: states[partition] for partition in ready[:free_slots]}, moving)
        return False

    def _must_finish_first(self, partition: TopicPartition, state: PartitionState) -> bool:
        """Return whether the partition has an earlier reassignment that can finish, and whose copies the plan keeps."""
        copies = set(state.destinations(state.replicas))
        can_finish = set(state.replicas).issubset(self._cluster.nodes())
        return self._is_paced and bool(copies) and can_finish and copies.issubset(self._plan[partition])

    def _without_blocked(self, candidates: Sequence[TopicPartition], states: States) -> list[TopicPartition]:
        """Return the partitions that can start. The others go to the end of the queue, so that they block no one."""
        obstacles = {partition: self._obstacle(partition, states.get(partition)) for partition in candidates}
        self._delays.update(obstacles, self._clock.monotonic_ms())
        for partition in candidates:
            if obstacles[partition] is not None:
                self._waiting[partition] = self._waiting.pop(partition)
        return [partition for partition in candidates if obstacles[partition] is None]

    def _follow(self, partition: TopicPartition, state: PartitionState | None) -> None:
        """Record the state in which a partition is now."""
        replicas = None if state is None else state.replicas
        before = self._waiting.get(partition)
        is_still_waiting = before is not None and replicas in (before.replicas, before.holders)
        is_at_target = replicas == self._plan[partition]
        if is_still_waiting and not is_at_target:
            self._surprised_ms.pop(partition, None)
        elif state is None or not is_at_target:
            self._surprised_ms.setdefault(partition, self._clock.monotonic_ms())
        elif state.is_moving:
            self._mark_in_flight(partition, state)
        else:
            self._finish(partition)

    def _mark_in_flight(self, partition: TopicPartition, state: PartitionState) -> None:
        self._waiting.pop(partition, None)
        self._surprised_ms.pop(partition, None)
        self._in_flight[partition] = state

    def _finish(self, partition: TopicPartition) -> None:
        self._waiting.pop(partition, None)
        self._surprised_ms.pop(partition, None)
        self._in_flight.pop(partition, None)
        self._monitor.finish(partition)

    def _handle_surprises(self, states: States) -> None:
        """Fail if others have changed a partition, and skip the partitions that they have deleted."""
        now_ms = self._clock.monotonic_ms()
        overdue = [each for each, since_ms in self._surprised_ms.items() if now_ms - since_ms >= SETTLE_MS]
        for partition in overdue:
            self._finish(partition)
        if changed := [partition for partition in overdue if partition in states]:
            raise ChangedByOthers(
                f"someone else has cancelled or changed the reassignment of {format_partitions(changed)}"
            )
        if overdue:
            self._line.notice(f"Skipped {format_partitions(overdue)}: the topic was deleted.")

    def _start(self, starting: States, moving: States) -> None:
        copies = {}
        for partition, state in {**moving, **starting}.items():
            if destinations := state.destinations(self._plan[partition]):
                copies[partition] = Move(frozenset(state.holders), frozenset(destinations))
        self._throttle.limit(copies)

        targets = {
            partition: None if self._must_cancel_first(partition, state) else self._plan[partition]
            for partition, state in starting.items()
        }
        if targets:
            reassignment_requests.alter_reassignments(self._cluster, targets)
        for partition, target in targets.items():
            if target is not None:
                self._mark_in_flight(partition, starting[partition])

    def _must_cancel_first(self, partition: TopicPartition, state: PartitionState) -> bool:
        """Return whether the plan drops a copy of an earlier reassignment, and adds no other.

        Given such a target, Kafka's KRaft controller would wait forever for the dropped replica to join the ISR.
        """
        target = set(self._plan[partition])
        return target <= state.brokers and not target.issuperset(state.destinations(state.replicas))

    def _obstacle(self, partition: TopicPartition, state: PartitionState | None) -> str | None:
        """Return why the metadata does not let the partition be copied now, or None if it does."""
        if state is None:
            return "the topic seems to have been deleted, and will be skipped"
        if state.leader is None:
            return "there is no leader to copy from"
        for broker in state.destinations(self._plan[partition]):
            if broker not in self._cluster.nodes():
                return f"broker {broker} is down; start it, or drain it"
        return None

    def _show_progress(self, moving: States) -> None:
        brokers = {broker for each, state in moving.items() for broker in (*state.holders, *self._plan[each])}
        disks = read_reachable_disks(self._cluster, brokers, list(moving))
        now_ms = self._clock.monotonic_ms()
        self._monitor.record(moving, disks, now_ms)
        self._line.update(self._monitor.describe())
        causes = {
            partition: self._obstacle(partition, state) or self._monitor.problem(partition, state)
            for partition, state in moving.items()
            if partition not in self._surprised_ms
        }
        self._delays.update(causes, now_ms)


class ChangedByOthers(CommandError):
    """A partition no longer has the replicas that the plan expects."""


def require_done(undone: Sequence[str]) -> None:
    """Raise CommandError if `Mover.run` has left anything undone."""
    if undone:
        raise CommandError(f"the moves are complete, but {', and '.join(undone)}")


def unfinished_moves(snapshot: Snapshot, plan: Assignment) -> Assignment:
    """Return the part of a plan that is not complete yet."""
    return {
        partition: target
        for partition, target in plan.items()
        if snapshot.partitions[partition].is_moving or snapshot.partitions[partition].replicas != target
    }


def is_outage(error: CommandError) -> bool:
    return isinstance(error, BrokerUnavailable) or (error.code is not None and error.code.retriable)
