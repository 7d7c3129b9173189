"""`pykbroker reassign`: balance, drain and move partitions. Kafka counterpart: ReassignPartitionsCommand."""

from __future__ import annotations

from collections.abc import Sequence

from pykbroker.cli.client_options import CLUSTER, OUTPUT, Cluster
from pykbroker.cli.command_tree import command_group
from pykbroker.cli.options import argument, flag, option
from pykbroker.cli.progress import Progress
from pykbroker.cli.reassigning import plans
from pykbroker.cli.reassigning.delays import format_partitions
from pykbroker.cli.reassigning.election import elect_without_waiting
from pykbroker.cli.reassigning.mover import Mover, unfinished_moves
from pykbroker.cli.reassigning.preview import print_preview, require_free_space
from pykbroker.cli.reassigning.replica_placement import Assignment
from pykbroker.cli.reassigning.snapshot import (
    Disks,
    Snapshot,
    read_reachable_disks,
    read_snapshot,
    read_whole_cluster,
)
from pykbroker.cli.reassigning.throttle import Throttle
from pykbroker.cli.tables import print_line, print_lines, print_rows
from pykbroker.client import TopicPartition, reassignment_requests
from pykbroker.client.cluster import RETRY_BACKOFF_S
from pykbroker.client.config_requests import BROKER, alter_configs, describe_configs
from pykbroker.client.errors import CommandError, print_notice
from pykbroker.client.topic_lookup import require_topics
from pykbroker.machine import system
from pykbroker.text.words import parse_list

CORDON_SETTING = "cordoned.log.dirs"
EXECUTE = flag("Move the partitions, and wait for that. Without this, only show the plan.")
THROTTLE = option(
    "BYTES", "Limit the copies to this many bytes per second and broker, until they are complete.", minimum=1
)
NOTHING_TO_MOVE = "No partition needs to be reassigned."
NOTHING_CHANGED = "Nothing was changed. Add --execute to start the reassignment."


@command_group(
    "pykbroker reassign balance --execute",
    "pykbroker reassign drain 4 --execute",
    "pykbroker reassign move orders --brokers 1,2,3",
    default_command="list",
)
def reassign() -> None:
    """Reassign partitions to other brokers."""


@reassign.command("pykbroker reassign list", name="list")
def print_reassignments(output: str = OUTPUT, cluster: Cluster = CLUSTER) -> None:
    """List ongoing reassignments."""
    rows = [
        {"topic": topic, "partition": number, "replicas": replicas, "adding": adding, "removing": removing}
        for (topic, number), (replicas, adding, removing) in reassignment_requests.list_reassignments(
            cluster
        ).items()
    ]
    print_rows(rows, output, if_none="There are no ongoing reassignments.")


@reassign.command("pykbroker reassign balance", "pykbroker reassign balance --execute --throttle 50000000")
def balance(
    execute: bool = EXECUTE, throttle: int | None = THROTTLE, output: str = OUTPUT, cluster: Cluster = CLUSTER
) -> None:
    """Spread all replicas and leaders evenly over the brokers.

    Run it after adding brokers. It respects racks, copies as few replicas as possible, and empties cordoned brokers.
    After an interruption, the same command continues.
    """
    snapshot, disks = read_whole_cluster(cluster)
    plan = plans.plan_balance(snapshot, disks)
    has_moves = show_plan(snapshot, disks, plan, execute, output)
    if execute:
        Mover(cluster, snapshot, disks, plan, throttle).run()
    plans.require_leaders(snapshot, list(snapshot.partitions))
    if execute or not has_moves:
        print_result("The replicas are balanced.", output)


@reassign.command("pykbroker reassign drain 4", "pykbroker reassign drain 4 5 --execute")
def drain(
    brokers: tuple[str, ...] = argument("BROKER..."),
    execute: bool = EXECUTE,
    throttle: int | None = THROTTLE,
    output: str = OUTPUT,
    cluster: Cluster = CLUSTER,
) -> None:
    """Cordon brokers, and move all their replicas to the others.

    Run it before removing brokers, or after losing one. It moves no other replica.
    After an interruption, the same command continues.
    """
    drained = parse_broker_ids("BROKER", ",".join(brokers))
    snapshot, disks = read_whole_cluster(cluster)
    plan = plans.plan_drain(snapshot, disks, drained)
    show_plan(snapshot, disks, plan, execute, output)
    if execute:
        for broker in drained:
            if broker in snapshot.brokers and broker not in disks.cordoned:
                cordon(cluster, broker)
        Mover(cluster, snapshot, disks, plan, throttle).run()
        snapshot, disks = read_whole_cluster(cluster)

    remaining = snapshot.partitions_on(drained)
    plans.require_leaders(snapshot, remaining)
    if execute and remaining:
        raise CommandError(
            f"{format_partitions(remaining)} got a replica there meanwhile; run the command again"
        )
    if not remaining:
        for broker in drained:
            print_result(describe_drained(broker, snapshot, disks), output)


def show_plan(snapshot: Snapshot, disks: Disks, plan: Assignment, execute: bool, output: str) -> bool:
    """Print and check a plan, and return whether it moves anything."""
    moves = unfinished_moves(snapshot, plan)
    print_preview(snapshot, disks, moves, output)
    require_free_space(snapshot, disks, moves)
    if moves and not execute:
        print_notice(NOTHING_CHANGED)
    return bool(moves)


def print_result(text: str, output: str) -> None:
    """Print a line on standard output, unless that is reserved for JSON."""
    if output == "json":
        print_notice(text)
    else:
        print_lines(text)


def cordon(cluster: Cluster, broker: int) -> None:
    if any(each.name == CORDON_SETTING for each in describe_configs(cluster, BROKER, str(broker))):
        alter_configs(cluster, BROKER, str(broker), {CORDON_SETTING: "*"})
        print_notice(f"Cordoned broker {broker}, so that it gets no new partitions.")
    else:
        print_notice(f"Broker {broker} does not support cordons. Create no topics until you have stopped it.")


def describe_drained(broker: int, snapshot: Snapshot, disks: Disks) -> str:
    """Say what to do next with a broker that has no replicas."""
    if broker not in snapshot.brokers:
        return f"Broker {broker} has no replicas, and is not running. If it was a voter, remove it from the quorum."
    text = f"Broker {broker} has no replicas. You can stop it. If it is a voter, remove it from the quorum."
    if broker in disks.cordoned:
        text += "\nIts cordon would also apply to a later broker with this ID."
        text += f" While it runs, {plans.how_to_uncordon(broker)}"
    return text


@reassign.command(
    "pykbroker reassign move orders --brokers 1,2,3",
    "pykbroker reassign move orders --replicas 3 --execute --wait",
)
def move(
    topics: tuple[str, ...] = argument("TOPIC..."),
    brokers: str | None = option("N,...", "The IDs of the target brokers. [all that are not cordoned]"),
    replicas: int | None = option("N", "The new replication factor. [unchanged]", minimum=1),
    execute: bool = flag("Start the reassignment. Without this, only show the plan."),
    wait: bool = flag(
        "With --execute, wait for the moves, and elect the preferred leaders of those partitions."
    ),
    throttle: int | None = THROTTLE,
    output: str = OUTPUT,
    cluster: Cluster = CLUSTER,
) -> None:
    """Spread the replicas of topics evenly over brokers.

    It moves as few replicas as possible, counts the other topics as load, and respects racks if all target brokers have one.
    It starts all moves at once. With --throttle, it works like `balance` instead, and always waits.
    """
    require_topics(cluster, topics)
    snapshot = read_snapshot(cluster)
    if brokers is None:
        chosen = plans.uncordoned_brokers(
            snapshot, read_reachable_disks(cluster, snapshot.brokers, partitions=[])
        )
    else:
        chosen = parse_broker_ids("--brokers", brokers)
        require_live(chosen, snapshot.brokers)
    racks = snapshot.racks if all(broker in snapshot.racks for broker in chosen) else {}
    plan = plans.plan_move(snapshot, set(topics), chosen, racks, replicas)

    current = snapshot.assignment
    moves = {partition: target for partition, target in plan.items() if target != current[partition]}
    rows = [
        {"topic": topic, "partition": index, "now": current[topic, index], "new": target}
        for (topic, index), target in moves.items()
    ]
    print_rows(rows, output)
    if execute and throttle is not None:
        disks = read_reachable_disks(cluster, snapshot.brokers, list(plan))
        Mover(cluster, snapshot, disks, plan, throttle).run()
        print_notice("The reassignment is complete." if unfinished_moves(snapshot, plan) else NOTHING_TO_MOVE)
    elif not moves:
        print_notice(NOTHING_TO_MOVE)
    elif execute:
        # Scripts rely on the brokers to complete every move, even if the wait is interrupted.
        reassignment_requests.alter_reassignments(cluster, moves)
        if wait:
            wait_for_reassignments(cluster, moves)
            elect_without_waiting(cluster, list(moves))
            print_notice("The reassignment is complete.")
        else:
            print_notice("The reassignment has started; `pykbroker reassign list` shows its progress.")
    else:
        print_notice(NOTHING_CHANGED)


def wait_for_reassignments(cluster: Cluster, moves: Assignment) -> None:
    with Progress() as progress:
        while remaining := moves.keys() & reassignment_requests.list_reassignments(cluster).keys():
            progress.update(f"{len(remaining)} of {len(moves)} partitions are still being reassigned")
            system.time.sleep(RETRY_BACKOFF_S)


def require_live(brokers: Sequence[int], live: Sequence[int]) -> None:
    if missing := sorted(set(brokers) - set(live)):
        raise CommandError(
            f"broker {missing[0]} is not available; the live brokers are {', '.join(map(str, live))}"
        )


@reassign.command("pykbroker reassign cancel orders")
def cancel(topics: tuple[str, ...] = argument("TOPIC..."), cluster: Cluster = CLUSTER) -> None:
    """Cancel the ongoing reassignments of topics, and remove a --throttle that is no longer used."""
    ongoing = [tp for tp in reassignment_requests.list_reassignments(cluster) if tp[0] in topics]
    if not ongoing:
        # The last moves of an interrupted command may have completed by themselves.
        remove_unused_throttle(cluster)
        raise CommandError(f"no partition of {', '.join(topics)} is being reassigned")
    reassignment_requests.alter_reassignments(cluster, dict.fromkeys(ongoing))
    print_line(f"Cancelled the reassignment of {', '.join(f'{topic}-{number}' for topic, number in ongoing)}")
    remove_unused_throttle(cluster, ongoing)


def remove_unused_throttle(cluster: Cluster, cancelled: Sequence[TopicPartition] = ()) -> None:
    throttle = Throttle(cluster, rate=None, partitions=cancelled, notify=print_notice)
    throttle.remove()
    if throttle.has_changed_rates:
        print_notice("Removed the throttle of an earlier command.")


def parse_broker_ids(option: str, text: str) -> list[int]:
    """Parse a list of broker IDs, such as 1,2,3."""
    parts = parse_list(text)
    if not parts or not all(part.isascii() and part.isdigit() for part in parts):
        raise CommandError(f"{option} {text}: give broker IDs, such as 1,2,3", exit_code=2)
    return sorted(set(map(int, parts)))
