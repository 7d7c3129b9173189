"""Decides what each command moves, and to which brokers. `replica_placement.py` then computes the placement."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.words import pluralize
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.reassignment.replica_placement import Assignment, place_replicas, replace_brokers
from pykbroker.tools.reassignment.snapshot import Disks, Snapshot


def plan_move(
    snapshot: Snapshot,
    disks: Disks,
    topics: Collection[str],
    brokers: Sequence[int] | None,
    replication_factor: int | None,
) -> Assignment:
    if brokers is None:
        brokers = uncordoned_brokers(snapshot, disks)
    elif missing := sorted(set(brokers) - set(snapshot.brokers)):
        live = ", ".join(map(str, snapshot.brokers))
        raise CommandError(f"broker {missing[0]} is not available; the live brokers are {live}")
    require_all_racks(snapshot, brokers)
    selected = with_leader(snapshot, snapshot.partitions_of(topics))
    return place_replicas(snapshot.assignment, selected, brokers, snapshot.racks, replication_factor)


def plan_balance(snapshot: Snapshot, disks: Disks) -> Assignment:
    if down := snapshot.down_brokers():
        raise CommandError(
            f"broker {down[0]} has replicas, but is down; wait until it has restarted,"
            f" or run `pykbroker reassign drain {' '.join(map(str, down))}` if it is lost"
        )
    brokers = uncordoned_brokers(snapshot, disks)
    require_all_racks(snapshot, brokers)
    selected = with_leader(snapshot, list(snapshot.partitions))
    return place_replicas(snapshot.assignment, selected, brokers, snapshot.racks)


def plan_drain(snapshot: Snapshot, disks: Disks, drained: Collection[int]) -> Assignment:
    brokers = uncordoned_brokers(snapshot, disks, without=drained)
    require_all_racks(snapshot, brokers)
    for broker in snapshot.down_brokers():
        if broker not in drained:
            print_notice(
                f"Broker {broker} is down too. It keeps its replicas, and the plan does not know its rack."
                " Run `pykbroker reassign balance` when it is back."
            )
    selected = with_leader(snapshot, snapshot.partitions_on(drained))
    return replace_brokers(snapshot.assignment, selected, drained, brokers, snapshot.racks)


def uncordoned_brokers(snapshot: Snapshot, disks: Disks, without: Collection[int] = ()) -> list[int]:
    """Return the live brokers that may get replicas, and name those that are left out because of a cordon."""
    brokers = [broker for broker in snapshot.brokers if broker not in without]
    for broker in brokers:
        if broker in disks.cordoned:
            print_notice(f"Broker {broker} is cordoned, so the plan leaves it out. {how_to_uncordon(broker)}")
    return [broker for broker in brokers if broker not in disks.cordoned]


def how_to_uncordon(broker: int) -> str:
    return f"`pykbroker config set broker {broker} cordoned.log.dirs=` removes the cordon."


def require_all_racks(snapshot: Snapshot, brokers: Sequence[int]) -> None:
    """Refuse if only some brokers have a rack. Ignoring the racks would put whole partitions into one of them."""
    without_rack = [broker for broker in brokers if broker not in snapshot.racks]
    if 0 < len(without_rack) < len(brokers):
        raise CommandError(
            f"broker {without_rack[0]} has no rack, but others have; set its broker.rack, and restart it"
        )


def with_leader(snapshot: Snapshot, partitions: Sequence[TopicPartition]) -> list[TopicPartition]:
    """Return the partitions that can be copied."""
    return [partition for partition in partitions if snapshot.partitions[partition].leader is not None]


def require_leaders(snapshot: Snapshot, partitions: Sequence[TopicPartition]) -> None:
    """Name each of the partitions that cannot be copied, and fail if there is one."""
    offline = [partition for partition in partitions if snapshot.partitions[partition].leader is None]
    for topic, index in offline:
        replicas = snapshot.partitions[topic, index].holders
        is_any_running = any(broker in snapshot.brokers for broker in replicas)
        problem = "has no leader" if is_any_running else "has no running replica"
        print_notice(f"{topic}-{index} {problem}. Its replicas are on {', '.join(map(str, replicas))}.")
    if offline:
        raise CommandError(
            f"cannot move {pluralize(len(offline), 'offline partition')}; `pykbroker topic offline` shows which brokers"
            " to start, and otherwise only an unclean election or the topic's deletion helps"
        )
