"""Check that a power cut on all machines would lose no committed record, without waiting for one.

log_durability.py checks what each broker promises about its own disk. This module checks what the replicas promise
together. Whenever a partition commits, or gets another leader, other replicas or another log, it recovers a copy of each
replica's disk (crash_images.py), and checks that:

1. One of the current replicas has the last committed record, and with it all earlier ones.
2. The controller's comparison of the recovered logs is a clean election, and its winner has that record. Without the
   reports of the replicas that have it, the election is not clean.
3. If a dead or released replica stops being a candidate, and is not the only such replica, a candidate has that record.
   Otherwise an obsolete log could win (core/controller/eligible_leaders.py), although few runs create one.
"""

from __future__ import annotations

import random
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass

from pykbroker.assembly.broker import Broker
from pykbroker.core.cluster import znodes
from pykbroker.core.cluster.image import NO_LEADER, PartitionImage
from pykbroker.core.controller import log_choice
from pykbroker.log.log import Log
from pykbroker.log.state.epochs import NO_EPOCH, UNDEFINED
from pykbroker.server.partitions.partition import Partition
from tests.programs.simulation.commit_check import Committed, PartitionKey, lacks, topic_id_of
from tests.programs.simulation.crash_images import crash_image
from tests.programs.simulation.log_durability import POWER_CUTS, start_up
from tests.programs.simulation.run_context import UNCLEAN_TOPIC, InvariantViolation, RunContext
from tests.programs.simulation.sampling import Sampler
from tests.support.log.log_directories import open_deferred
from tests.support.world.cluster import Cluster

EMPTY_LOG_END = log_choice.log_end(NO_EPOCH, 0, 0)
NEEDS_FLUSHED_CANDIDATE = "several replicas are no candidates"


@dataclass
class PartitionWatch:
    """A partition's last committed record, the replica that reported it, and the stored state as last seen."""

    replica: Partition
    committed: Committed
    state: PartitionImage | None


class PowerCutCheck:
    """Finds the changes of partitions since the last call, and checks a sample of them."""

    def __init__(self, context: RunContext, rate: float) -> None:
        self._context = context
        self._cluster = context.cluster
        self._rng = random.Random(f"{context.seed} power cut check")
        self._sampler = Sampler(self._rng, rate)
        self._brokers: dict[int, Broker] = {}  # the last run of each
        self._watches: dict[PartitionKey, PartitionWatch] = {}
        self._logs: dict[Partition, tuple[Log, int]] = {}  # each with its number of truncations
        self._zxid = 0

    def __call__(self, changed: Sequence[Partition]) -> None:
        if self._context.has_destroyed_data:
            return
        self._brokers |= self._cluster.brokers

        events: dict[PartitionKey, list[str]] = {}
        for replica in changed:
            if replica.topic != UNCLEAN_TOPIC:
                events.setdefault((replica.topic_id, replica.index), []).extend(
                    self._observe_replica(replica)
                )
        if self._zxid != self._cluster.znodes.tree.zxid:
            self._zxid = self._cluster.znodes.tree.zxid
            for key, watch in self._watches.items():
                events.setdefault(key, []).extend(self._observe_state(watch))

        for key, found in events.items():
            watch = self._watches.get(key)
            if watch is None or watch.state is None:
                continue
            event = next((each for each in found if self._sampler.selects(each)), None)
            if event is not None:
                self._check(watch, watch.state, event)

    def _observe_replica(self, replica: Partition) -> list[str]:
        events = []
        log = replica.log
        former_log, truncations = self._logs.get(replica, (log, log.truncations))
        self._logs[replica] = log, log.truncations
        if former_log is not log:
            events.append("log directory move")
        if truncations != log.truncations:
            events.append("truncation")

        key = replica.topic_id, replica.index
        watch = self._watches.get(key)
        last = replica.high_watermark - 1
        if last >= log.log_start_offset and (watch is None or last > watch.committed.offset):
            committed = Committed(last, log.epochs.epoch_of(last))
            state = stored_state(self._cluster, replica) if watch is None else watch.state
            self._watches[key] = PartitionWatch(replica, committed, state)
            events.append(
                "commit" if committed.epoch == replica.leader_epoch else "commit of an earlier epoch"
            )
        return events

    def _observe_state(self, watch: PartitionWatch) -> list[str]:
        before = watch.state
        after = watch.state = stored_state(self._cluster, watch.replica)
        if before is None or after is None:
            return []
        dropped = {*before.candidates}.intersection(after.replicas).difference(after.candidates)
        is_release = before.leader_epoch == after.leader_epoch
        has_died = before.leader != NO_LEADER and dropped.isdisjoint(self._cluster.alive)
        are_several_outside = len(after.replicas) - len(after.candidates) > 1
        differences = {
            NEEDS_FLUSHED_CANDIDATE: bool(dropped) and (is_release or has_died) and are_several_outside,
            "removal of a replica": not {*before.replicas} <= {*after.replicas},
            "removal of a candidate": bool(dropped),
            "election": before.leader != after.leader,
        }
        return [event for event, differs in differences.items() if differs]

    def _check(self, watch: PartitionWatch, state: PartitionImage, event: str) -> None:
        replica = watch.replica
        committed = watch.committed
        disks = {each: self._cluster.host(each).disk for each in state.replicas}
        if not all(disk.exists(path) for disk in disks.values() for path in self._cluster.paths.log_dirs):
            return  # A fault has unmounted a directory.

        key = replica.topic, replica.index
        logs = {}
        with ExitStack() as images:
            for broker_id, disk in disks.items():
                crash = self._rng.choice(POWER_CUTS)
                image = images.enter_context(crash_image(disk, crash, self._rng))
                manager = start_up(self._brokers[broker_id], image, crash)
                if key in manager.deferred:
                    log = open_deferred(manager, key, replica.settings, 0)
                    if log.topic_id in (replica.topic_id, None):
                        logs[broker_id] = log

        ends = {each: end_of(logs[each]) if each in logs else EMPTY_LOG_END for each in state.replicas}
        holders = [each for each, log in logs.items() if not lacks(log, committed)]
        choice = compare_logs(state, logs, ends)
        early_choice = log_choice.choose_log(
            state, {each: ends[each] for each in ends if each not in holders}
        )
        if not holders:
            problem = "no replica has it"
        elif not choice.is_clean:
            problem = "no clean election is possible"
        elif choice.leader not in holders:
            problem = f"broker {choice.leader} is elected without it"
        elif early_choice is not None and early_choice.is_clean:
            problem = f"the election does not wait for the brokers {holders}, which have it"
        elif event == NEEDS_FLUSHED_CANDIDATE and {*holders}.isdisjoint(state.candidates):
            problem = "no candidate has it"
        else:
            return
        raise InvariantViolation(
            f"{replica}: offset {committed.offset} of epoch {committed.epoch} is committed, but after a power cut on"
            f" all machines, {problem} (checked at: {event}). The candidates are {list(state.candidates)}, and the last"
            f" epochs and end offsets {ends}"
        )


def stored_state(cluster: Cluster, replica: Partition) -> PartitionImage | None:
    """Return the partition as the metadata store has it, or None if it is missing or being deleted."""
    topic = replica.topic
    nodes = cluster.znodes.tree.nodes
    node = nodes.get(znodes.state_path(topic, replica.index))
    is_deleted = topic_id_of(cluster, topic) != replica.topic_id or znodes.delete_topic_path(topic) in nodes
    if node is None or is_deleted:
        return None
    assignment = znodes.parse_topic(topic, nodes[znodes.topic_path(topic)].data)
    return znodes.parse_state(topic, replica.index, node.data, node.version, assignment)


def end_of(log: Log) -> log_choice.LogEnd:
    epoch = log.epochs.epoch_of(log.log_end_offset - 1)
    return log_choice.log_end(epoch, log.log_start_offset, log.log_end_offset)


def compare_logs(
    state: PartitionImage, logs: Mapping[int, Log], ends: Mapping[int, log_choice.LogEnd]
) -> log_choice.LogChoice:
    """Return what server/controller/log_comparison.py decides when all replicas respond."""
    counted = dict(ends)
    for broker_id, required in log_choice.possibly_diverging(state, ends).items():
        log = logs[broker_id]
        epoch_end = log.epochs.end_offset(required[0], log.log_end_offset)
        if epoch_end != UNDEFINED:
            counted[broker_id] = log_choice.counted_end(ends[broker_id], required, epoch_end)
    choice = log_choice.choose_log(state, counted)
    assert choice is not None
    return choice
