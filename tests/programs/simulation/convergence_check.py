"""Check that the cluster has converged at the end of a run.

A broker that missed an update can go unnoticed until it is elected or queried. This module therefore compares each
broker's metadata with the metadata store, and the replicas of each partition with each other.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

import trio

from pykbroker.assembly.broker import Broker
from pykbroker.core.cluster import znodes
from pykbroker.log.log import Log
from tests.programs.simulation.commit_check import partition_states, topic_id_of
from tests.programs.simulation.run_context import InvariantViolation
from tests.support.world.cluster import Cluster
from wire.records.batch import iterate_batches

CONVERGENCE_S = 30.0  # the time for the last update to reach every broker


async def check_convergence(cluster: Cluster) -> None:
    """Wait until the brokers agree with the metadata store, and the replicas with each other."""
    await until_empty(lambda: different_views(cluster), "the brokers' metadata differs from the store")
    await until_empty(lambda: differing_replicas(cluster), "these replicas differ")
    await until_empty(lambda: uninformed_followers(cluster), "these followers lack their leader's offsets")


async def until_empty(found: Callable[[], list[str]], message: str) -> None:
    """Wait until `found` returns no differences, or raise InvariantViolation."""
    with trio.move_on_after(CONVERGENCE_S) as scope:
        while found():  # noqa: ASYNC110 - polls the brokers' state
            await trio.sleep(0.5)
    if scope.cancelled_caught:
        raise InvariantViolation(f"{message}: {'; '.join(found())}")


def different_views(cluster: Cluster) -> list[str]:
    return [
        f"{what}: broker {broker.id} has {known}, the store has {stored}"
        for broker in cluster.brokers.values()
        for what, known, stored in views(cluster, broker)
        if known != stored
    ]


def views(cluster: Cluster, broker: Broker) -> Iterator[tuple[str, object, object]]:
    """Yield (subject, the broker's view, the store's view) for each part of the metadata."""
    nodes, image = cluster.znodes.tree.nodes, broker.metadata.image
    registered = {
        each: nodes[path].czxid for each in cluster.host_names if (path := znodes.broker_path(each)) in nodes
    }
    yield "the brokers", {each.id: each.epoch for each in image.brokers.values()}, registered
    controller = nodes.get(znodes.CONTROLLER)
    elected = None if controller is None else znodes.parse_controller(controller.data)
    yield "the controller", image.controller_id, elected
    gone = [each for each in image.topics if topic_id_of(cluster, each) is None]
    yield "the deleted topics", gone, []
    for topic, index, state in partition_states(cluster):
        if topic_id_of(cluster, topic) is None or f"{znodes.DELETE_TOPICS}/{topic}" in nodes:
            continue
        version = nodes[znodes.state_path(topic, index)].version
        stored = state["leader"], state["leader_epoch"], tuple(state["isr"]), version
        known = image.partition(topic, index)
        yield (
            f"{topic}-{index}",
            known and (known.leader, known.leader_epoch, known.isr, known.partition_epoch),
            stored,
        )
        if broker.id == state["leader"] and known is not None:
            led = broker.replicas.partition(topic, index)
            epoch = version if led.followers is None else led.followers.partition_epoch
            yield f"{topic}-{index} (as leader)", (led.leader, led.leader_epoch, led.isr, epoch), stored


def uninformed_followers(cluster: Cluster) -> list[str]:
    """Return the followers whose high watermark or log start offset is below their leader's."""
    leaders = {(each.topic_id, each.index): each for each in cluster.partitions() if each.is_leader}
    found = []
    for follower in cluster.partitions():
        leader = leaders.get((follower.topic_id, follower.index), follower)
        offsets = {
            "high watermark": (follower.high_watermark, leader.high_watermark),
            "log start offset": (follower.log_start_offset, leader.log.replicated_start_offset),
        }
        found += [
            f"{follower} on broker {follower.broker_id} has the {name} {own}, and its leader {expected}"
            for name, (own, expected) in offsets.items()
            if own < expected
        ]
    return found


def differing_replicas(cluster: Cluster) -> list[str]:
    """Return the partitions whose replicas differ in their records, aborted transactions or producer state."""
    logs: dict[tuple[str, int], list[Log]] = {}
    for broker in cluster.brokers.values():
        for each in broker.replicas:
            logs.setdefault((each.topic, each.index), []).append(each.log)
    return [f"{topic}-{index}" for (topic, index), found in logs.items() if len(set(contents(found))) > 1]


def contents(logs: list[Log]) -> Iterator[tuple[object, ...]]:
    """Yield for each log what must be the same in all replicas, which excludes its start and the progress of compaction."""
    start = max(log.log_start_offset for log in logs)
    for log in logs:
        end = log.log_end_offset
        if log.settings.is_compacted:
            yield (end,)
            continue
        records = b"".join(segments(log, min(start, end)))
        # If all records are deleted, a replica with a new disk learns of no producer.
        known = log.producers.entries if start < end else {}
        producers = frozenset(
            (key, each.epoch, each.batches[-1].last_sequence if each.batches else None)
            for key, each in known.items()
        )
        yield end, records, tuple(log.aborted_transactions(start, end)), producers


def segments(log: Log, offset: int) -> Iterator[bytes]:
    """Yield the batches from `offset` on. Replicas may roll their segments at different offsets."""
    while data := log.read(offset, 1 << 30, log.log_end_offset):
        yield data
        *_, (_, last) = iterate_batches(data)
        offset = last.next_offset
