"""What a plan must take into account on Apache Kafka, which rejects or stalls some moves that pykbroker completes."""

from __future__ import annotations

import heapq
from collections import defaultdict

from pykbroker.base.machine import system
from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.words import format_bytes
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import describe_topic_configs
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.reassignment.delays import format_partitions
from pykbroker.tools.reassignment.mover import MAX_IN_FLIGHT
from pykbroker.tools.reassignment.replica_placement import Assignment
from pykbroker.tools.reassignment.snapshot import Disks, Snapshot, read_reachable_disks
from wire.messages.api_versions import ApiVersionsRequest
from wire.messages.leader_and_isr import LeaderAndIsrRequest
from wire.messages.share_fetch import ShareFetchRequest

FIRST_LEVEL_WITH_CORDONS = 30  # This is the `metadata.version` 4.3-IV0.
MIN_ISR = "min.insync.replicas"
WRITE_SAMPLE_S = 3.0


def is_apache_kafka(cluster: Cluster) -> bool:
    """Return whether the cluster is Apache Kafka, or emulates it. No release of Kafka has both of these APIs."""
    return not (cluster.supports(LeaderAndIsrRequest) and cluster.supports(ShareFetchRequest))


def has_metadata_version_without_cordons(cluster: Cluster) -> bool:
    """Return whether the controller rejects a cordon, as it does until an upgrade to Kafka 4.3 is finalized."""
    request = ApiVersionsRequest(client_software_name="pykbroker", client_software_version="1")
    return any(
        feature.name == "metadata.version" and feature.max_version_level < FIRST_LEVEL_WITH_CORDONS
        for feature in cluster.send(request, versions=(0, 3)).finalized_features
    )


def require_no_cordoned_replicas(snapshot: Snapshot, disks: Disks, moves: Assignment) -> None:
    """Refuse a target that keeps a replica on a cordoned broker. Kafka rejects it, although nothing is copied there."""
    changed = {each: target for each, target in moves.items() if target != snapshot.partitions[each].replicas}
    for broker in disks.cordoned:
        if shared := [partition for partition, target in changed.items() if broker in target]:
            emptied = {each for partition in changed for each in snapshot.partitions[partition].brokers}
            emptied.difference_update(*{**snapshot.assignment, **moves}.values())
            brokers = " ".join(map(str, sorted({*emptied, broker})))
            raise CommandError(
                f"Apache Kafka cannot move {format_partitions(shared)} while a replica stays on the cordoned broker"
                f" {broker}; run `pykbroker reassign drain {brokers}`, or remove the cordon"
            )


def warn_of_rejected_writes(cluster: Cluster, snapshot: Snapshot, moves: Assignment) -> None:
    """Name the partitions whose `min.insync.replicas` is capped now, and would count the copies during the move."""
    copied = [each for each, target in moves.items() if snapshot.partitions[each].destinations(target)]
    try:
        configs = describe_topic_configs(cluster, {topic for topic, _ in copied}, [MIN_ISR]) if copied else {}
    except CommandError as error:
        if not error.is_unauthorized:
            raise
        print_notice(f"Cannot tell whether a partition would reject writes during its copy: {error}")
        return

    stalled = [
        (topic, index)
        for topic, index in copied
        if topic in configs and len(snapshot.partitions[topic, index].holders) < int(configs[topic][MIN_ISR])
    ]
    if stalled:
        print_notice(
            f"On Apache Kafka, {format_partitions(stalled)} will reject writes with acks=all until the copy is complete."
            f" To avoid that, first lower the topic's {MIN_ISR} to its present replication factor."
        )


def warn_of_starved_copies(cluster: Cluster, snapshot: Snapshot, moves: Assignment, rate: int) -> None:
    """Name the partitions whose leaders would use up the throttle for new records, which they send to every follower."""
    sent_by_leader: dict[int | None, dict[TopicPartition, float]] = defaultdict(dict)
    for partition, written in measure_write_rates(cluster, snapshot, moves).items():
        state = snapshot.partitions[partition]
        destinations = state.destinations(moves[partition])
        if written and destinations:
            follower_count = len({*state.in_sync, *destinations}) - 1
            sent_by_leader[state.leader][partition] = written * follower_count

    for leader, sent in sent_by_leader.items():
        needed = round(sum(heapq.nlargest(MAX_IN_FLIGHT, sent.values())))
        if needed >= rate:
            print_notice(
                f"On Apache Kafka, the copies of {format_partitions(sent)} may never finish: broker {leader} sends"
                f" {format_bytes(needed)}/s of new records to their followers, which counts against the throttle."
                f" Raise --throttle well above {needed}."
            )


def measure_write_rates(
    cluster: Cluster, snapshot: Snapshot, moves: Assignment
) -> dict[TopicPartition, float]:
    """Return how many bytes per second each partition's log gains."""
    states = {partition: snapshot.partitions[partition] for partition in moves}
    leaders = {state.leader for state in states.values() if state.leader is not None}
    clock = SystemClock()
    began_ms = clock.monotonic_ms()
    before = read_reachable_disks(cluster, leaders, list(moves))
    system.time.sleep(WRITE_SAMPLE_S)
    after = read_reachable_disks(cluster, before.log_dirs, list(moves))
    elapsed_s = max(clock.monotonic_ms() - began_ms, 1) / 1000
    return {
        partition: max(after.size(partition, state) - before.size(partition, state), 0) / elapsed_s
        for partition, state in states.items()
    }
