"""Check that every committed record is on every replica that can be elected.

Clients notice a violation only if the replica that lacks a record is elected, which happens in few runs. This module
therefore inspects all logs whenever an offset or the metadata changes, and checks that:

1. Each record below any replica's high watermark is in the logs of all ISR members with the same leader epoch, and on at
   least min.insync.replicas replicas. This must also hold after a new leader has started from a lower high watermark.
2. No replica of the main topic deletes records, since none of them is old enough.
3. A leader waits for every replica in the stored ISR of its epoch, even before it learns of that ISR (KIP-497).

The metadata store says which replicas are in sync, and in which log incarnation (core/controller/leader_election.py).
"""

from __future__ import annotations

import json
import math
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any, NamedTuple

import trio

from pykbroker.core.cluster.znodes import DELETE_TOPICS, parse_topic, state_path, topic_path
from pykbroker.log.log import Log
from pykbroker.log.state.epochs import NO_EPOCH
from pykbroker.server.partitions.partition import Partition
from tests.programs.simulation.run_context import LOSSY_TOPICS, TOPIC, InvariantViolation
from tests.support.world.cluster import Cluster

DEAD_S = 4.0  # After this long, no message of a killed broker can still be in flight.

PartitionKey = tuple[bytes, int]
"""A topic ID and a partition index."""
State = dict[str, Any]
"""The content of a partition's state znode."""


class Committed(NamedTuple):
    """The offset and leader epoch of the last record that any replica has considered committed."""

    offset: int
    epoch: int


class CommitCheck:
    """Checks the rules above whenever it is called with the partitions whose offsets have changed.

    A killed broker counts with the log that it had, because it can be elected as soon as it is back.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._zxid = 0
        self._high_watermarks: dict[Partition, int] = {}  # as last seen
        self._committed: dict[PartitionKey, Committed] = {}
        self._incarnations: dict[int, int] = {}  # by broker, as registered
        self._latest: dict[PartitionKey, dict[int, Partition]] = {}  # the replicas, by broker
        self._alive_s: dict[int, float] = {}  # when each broker was last seen running
        self._states: dict[PartitionKey, State] = {}
        self._isrs: dict[tuple[PartitionKey, int], list[int]] = {}  # the last ISR of each leader epoch
        self._held: dict[int, set[PartitionKey]] = {}  # each broker's replicas when it last ran

    def __call__(self, changed: Sequence[Partition]) -> None:
        zxid = self._cluster.znodes.tree.zxid
        self._alive_s |= dict.fromkeys(self._cluster.alive, trio.current_time())
        if not changed and zxid == self._zxid:
            return
        for broker_id, broker in self._cluster.brokers.items():
            self._held[broker_id] = {(each.topic_id, each.index) for each in broker.replicas}
        if zxid < self._zxid:  # The metadata was restored from a backup.
            self._states.clear()
            self._isrs.clear()
            self._forget_moved()
        keys = None if zxid != self._zxid else {(each.topic_id, each.index) for each in changed}
        self._zxid = zxid
        self._incarnations |= log_incarnations(self._cluster)
        running: dict[PartitionKey, dict[int, Partition]] = {}
        for broker_id, broker in self._cluster.alive.items():
            for each in broker.replicas:
                key = each.topic_id, each.index
                if each.topic not in LOSSY_TOPICS and (keys is None or key in keys):
                    running.setdefault(key, {})[broker_id] = each
        # A partition without running replicas misses changes, so its last state is forgotten.
        if keys is None:
            self._states = {key: state for key, state in self._states.items() if key in running}
        for key, replicas in running.items():
            known = self._latest.setdefault(key, {})
            known |= replicas
            furthest, partition = max(replicas.items(), key=lambda each: each[1].high_watermark)
            if f"{DELETE_TOPICS}/{partition.topic}" in self._cluster.znodes.tree.nodes:
                continue  # A starting broker deletes this log, and an earlier LeaderAndIsr request can recreate it.
            # Some brokers may still have a deleted topic with this name.
            if partition.topic_id == topic_id_of(self._cluster, partition.topic):
                self._check(key, furthest, partition, known)
                for broker_id, each in replicas.items():
                    self._check_counted(key, broker_id, each)

    def _forget_moved(self) -> None:
        """Forget the removed replicas, which restored metadata may assign again with empty logs."""
        for broker_id, held in self._held.items():
            for key in self._latest.keys() - held:
                self._latest[key].pop(broker_id, None)

    def _check(
        self, key: PartitionKey, furthest: int, partition: Partition, known: dict[int, Partition]
    ) -> None:
        """Check one partition. `furthest` is the broker with the highest high watermark, and `known` has all replicas."""
        name = f"{partition.topic}-{partition.index}"
        for broker_id, each in known.items():
            if each.topic == TOPIC and each.log.log_start_offset:
                raise InvariantViolation(
                    f"{name}: broker {broker_id} deleted the records before offset {each.log.log_start_offset}"
                )
        state = state_of(self._cluster, (partition.topic, partition.index))
        if state["leader"] >= 0 and state["leader"] not in state["isr"]:
            raise InvariantViolation(
                f"{name}: broker {state['leader']} is the leader but not in the ISR: {state}"
            )
        self._check_isr(name, key, state)
        if "leader_epoch" in state:
            self._isrs[key, state["leader_epoch"]] = state["isr"]
        last = partition.high_watermark - 1
        before = self._committed.get(key)
        if last >= partition.log.log_start_offset and (before is None or last > before.offset):
            self._committed[key] = Committed(last, partition.log.epochs.epoch_of(last))
        if key not in self._committed:
            return
        committed = self._committed[key]
        if any(committed.offset < each.log.log_start_offset for each in known.values()):
            return  # The record is deleted, which the other replicas are about to learn.
        claim = f"{name}: broker {furthest} considers offset {committed.offset} committed"
        if committed is before:
            claim = f"{name}: offset {committed.offset} was committed"
        starting = {  # These brokers have not examined their disks yet.
            each for each, broker in self._cluster.alive.items() if broker.registration.last_epoch < 0
        }
        without = [
            each for each, replica in known.items() if each not in starting and lacks(replica.log, committed)
        ]
        for member in without:
            if is_trusted(state, member, self._incarnations):
                log = known[member].log
                raise InvariantViolation(
                    f"{claim} in epoch {committed.epoch}, but broker {member}, which is in sync, has epoch"
                    f" {log.epochs.epoch_of(committed.offset)} there and ends at {log.log_end_offset}"
                )
        # After a power cut, it may be the only replica with the record.
        earlier = self._high_watermarks.get(partition, last)
        self._high_watermarks[partition] = last
        if partition.is_leader and earlier < last:
            replication_factor = len({*partition.replicas} - {*partition.adding})
            wanted = min(partition.settings.min_insync_replicas, replication_factor)
            if len({*partition.replicas} - {*without}) < wanted:
                raise InvariantViolation(
                    f"{claim}, but brokers {without} lack it and min.insync.replicas is {wanted}"
                )

    def _check_counted(self, key: PartitionKey, broker_id: int, partition: Partition) -> None:
        """Check that a leader waits for every member of the stored ISR, any of which can be elected."""
        if partition.followers is None or not partition.is_leader:
            return
        isr = self._isrs.get((key, partition.leader_epoch), ())
        if forgotten := {*isr} - partition.followers.maximal_isr:
            raise InvariantViolation(
                f"{partition.topic}-{partition.index}: broker {broker_id} leads in epoch {partition.leader_epoch} but does"
                f" not wait for the ISR members {sorted(forgotten)}"
            )

    def _check_isr(self, name: str, key: PartitionKey, state: State) -> None:
        """Check that a trusted replica leaves the ISR only if a remaining member is up, so that a leader is available."""
        before, self._states[key] = self._states.get(key, state), state
        left, since_s = state["isr"], trio.current_time() - DEAD_S
        # A broker that has lost its log leaves by itself.
        accounted = {*left, *map(int, state.get("lost", ()))}
        gone = [
            each
            for each in before["isr"]
            if each not in accounted and is_trusted(before, each, self._incarnations)
        ]
        # This is false for an eligible leader that replaces the whole ISR.
        is_smaller = left and {*left} <= {*before["isr"]}
        if gone and is_smaller and all(self._alive_s.get(each, 0) < since_s for each in left):
            raise InvariantViolation(
                f"{name}: brokers {gone} left the ISR although its other members {left} are down"
            )


def committed_upto(cluster: Cluster, broker_id: int, key: tuple[str, int]) -> float:
    """Return the broker's high watermark, or infinity if it is down or has no such replica."""
    broker = cluster.brokers.get(broker_id)
    found = () if broker is None else broker.replicas
    return next((each.high_watermark for each in found if (each.topic, each.index) == key), math.inf)


def partition_states(cluster: Cluster) -> Iterator[tuple[str, int, State]]:
    """Yield the topic, the index and the stored state of each partition."""
    for path in cluster.znodes.tree.nodes:
        if path.endswith("/state") and path.startswith("/brokers/topics/"):
            _, _, _, topic, _, index, _ = path.split("/")
            yield topic, int(index), state_of(cluster, (topic, int(index)))


def is_needed(cluster: Cluster, broker_id: int) -> bool:
    """Return whether the broker is in an ISR that has no other trusted, running member."""
    return any(
        broker_id in state["isr"] and not {*in_sync(cluster, state)} - {broker_id}
        for topic, _, state in partition_states(cluster)
        if topic not in LOSSY_TOPICS
    )


def topic_id_of(cluster: Cluster, topic: str) -> bytes | None:
    """Return the topic's ID according to the metadata store, or None if the topic is not there."""
    node = cluster.znodes.tree.nodes.get(topic_path(topic))
    return None if node is None else read_topic_id(topic, node.data)


@lru_cache(1000)
def read_topic_id(topic: str, data: bytes | None) -> bytes | None:
    return parse_topic(topic, data).topic_id


def state_of(cluster: Cluster, key: tuple[str, int]) -> State:
    """Return a partition's stored state, or one without a leader and an ISR if the metadata store has none."""
    node = cluster.znodes.tree.nodes.get(state_path(*key))
    return {"leader": -1, "isr": []} if node is None else parsed(node.data)


@lru_cache(1000)
def parsed(data: bytes | None) -> State:
    found: State = json.loads(data or b"")
    return found


def log_incarnations(cluster: Cluster) -> dict[int, int]:
    """Return the log incarnation with which each running broker has registered."""
    registered = ((each, broker.registration.current) for each, broker in cluster.alive.items())
    return {each: image.log_incarnation for each, image in registered if image is not None}


def is_trusted(state: State, broker_id: int, incarnations: Mapping[int, int]) -> bool:
    """Return whether the broker is in the ISR with its current log incarnation, so that it can be elected at once."""
    return (
        broker_id in state["isr"]
        and broker_id in incarnations
        and state.get("whole", {}).get(str(broker_id)) == incarnations[broker_id]
    )


def in_sync(cluster: Cluster, state: State) -> list[int]:
    """Return the trusted ISR members that are running."""
    incarnations = log_incarnations(cluster)
    return [each for each in state["isr"] if is_trusted(state, each, incarnations)]


def lacks(log: Log, committed: Committed) -> bool:
    """Return whether the log has no record, or another record, at the committed offset.

    A deleted record counts as present. It can also return after a kill, and then has no known epoch.
    """
    if committed.offset < log.log_start_offset:
        return False
    return log.log_end_offset <= committed.offset or log.epochs.epoch_of(committed.offset) not in (
        committed.epoch,
        NO_EPOCH,
    )
