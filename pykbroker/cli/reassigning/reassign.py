"""`pykbroker reassign`: balance, drain and move partitions. Kafka counterpart: ReassignPartitionsCommand."""

from __future__ import annotations

from collections.abc import Sequence

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.words import parse_list
from pykbroker.cli.common.client_options import CLUSTER, OUTPUT, Cluster
from pykbroker.cli.common.command_tree import command_group
from pykbroker.cli.common.options import argument, flag, option
from pykbroker.cli.common.progress import Progress
from pykbroker.cli.common.tables import print_line, print_lines, print_rows
from pykbroker.cli.reassigning.preview import (
    print_moves,
    print_preview,
    require_free_space,
    require_uncordoned_destinations,
)
from pykbroker.tools.client import reassignment_requests
from pykbroker.tools.client.config_requests import BROKER, alter_configs, describe_configs
from pykbroker.tools.client.errors import CommandError, print_notice
from pykbroker.tools.client.topic_lookup import require_topics
from pykbroker.tools.reassignment import apache_kafka, plans
from pykbroker.tools.reassignment.delays import format_partitions
from pykbroker.tools.reassignment.mover import Mover, require_done, unfinished_moves
from pykbroker.tools.reassignment.replica_placement import Assignment
from pykbroker.tools.reassignment.snapshot import (
    Disks,
    Snapshot,
    read_whole_cluster,
    read_with_disks,
)
from pykbroker.tools.reassignment.throttle import Throttle
from wire.messages.unregister_broker import UnregisterBrokerRequest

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
    has_moves = show_plan(cluster, snapshot, disks, plan, throttle, output)
    undone = []
    if execute:
        undone = Mover(cluster, snapshot, disks, plan, throttle, Progress(in_logs=True)).run()
    elif has_moves:
        print_notice(NOTHING_CHANGED)
    plans.require_leaders(snapshot, list(snapshot.partitions))
    require_done(undone)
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
    has_moves = show_plan(cluster, snapshot, disks, plan, throttle, output)
    undone = []
    if execute:
        for broker in drained:
            if broker in snapshot.brokers and broker not in disks.cordoned:
                cordon(cluster, broker)
        undone = Mover(cluster, snapshot, disks, plan, throttle, Progress(in_logs=True)).run()
        snapshot, disks = read_whole_cluster(cluster)
    elif has_moves:
        print_notice(NOTHING_CHANGED)

    remaining = snapshot.partitions_on(drained)
    plans.require_leaders(snapshot, remaining)
    if execute and remaining:
        raise CommandError(
            f"{format_partitions(remaining)} got a replica there meanwhile; run the command again"
        )
    if not remaining:
        for broker in drained:
            print_result(describe_drained(cluster, broker, snapshot, disks), output)
    require_done(undone)


def show_plan(
    cluster: Cluster, snapshot: Snapshot, disks: Disks, plan: Assignment, throttle: int | None, output: str
) -> bool:
    """Print and check a plan for the whole cluster, and return whether it moves anything."""
    moves = unfinished_moves(snapshot, plan)
    print_preview(snapshot, disks, moves, output)
    check_moves(cluster, snapshot, disks, moves, throttle)
    return bool(moves)


def check_moves(
    cluster: Cluster, snapshot: Snapshot, disks: Disks, moves: Assignment, throttle: int | None
) -> None:
    """Refuse moves that cannot succeed, and warn of those that would stall. Call this before the first change."""
    require_uncordoned_destinations(snapshot, disks, moves)
    require_free_space(snapshot, disks, moves)
    if moves and apache_kafka.is_apache_kafka(cluster):
        apache_kafka.require_no_cordoned_replicas(snapshot, disks, moves)
        apache_kafka.warn_of_rejected_writes(cluster, snapshot, moves)
        if throttle is not None:
            apache_kafka.warn_of_starved_copies(cluster, snapshot, moves, throttle)


def print_result(text: str, output: str) -> None:
    """Print a line on standard output, unless that is reserved for JSON."""
    if output == "json":
        print_notice(text)
    else:
        print_lines(text)


def cordon(cluster: Cluster, broker: int) -> None:
    has_setting = any(each.name == CORDON_SETTING for each in describe_configs(cluster, BROKER, str(broker)))
    if has_setting and not apache_kafka.has_metadata_version_without_cordons(cluster):
        alter_configs(cluster, BROKER, str(broker), {CORDON_SETTING: "*"})
        print_notice(f"Cordoned broker {broker}, so that it gets no new partitions.")
    else:
        print_notice(f"Broker {broker} does not support cordons. Create no topics until you have stopped it.")


def describe_drained(cluster: Cluster, broker: int, snapshot: Snapshot, disks: Disks) -> str:
    """Say what to do next with a broker that has no replicas."""
    if broker in snapshot.brokers:
        text = (
            f"Broker {broker} has no replicas. You can stop it. If it is a voter, remove it from the quorum."
        )
    else:
        text = f"Broker {broker} has no replicas, and is not running. If it was a voter, remove it from the quorum."
    if broker in disks.cordoned:
        text += "\nIts cordon would also apply to a later broker with this ID."
        text += f" While it runs, {plans.how_to_uncordon(broker)}"
    if cluster.supports(UnregisterBrokerRequest):
        text += "\nApache Kafka puts new topics even on a stopped broker."
        text += f" Once it has stopped, run `pykbroker kafka-cluster unregister --id {broker}`."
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

    It moves as few replicas as possible, counts the other topics as load, and respects racks.
    It starts all moves at once. With --throttle, it moves a few at a time like `balance`, and always waits.
    """
    require_topics(cluster, topics)
    names = set(topics)
    chosen = None if brokers is None else parse_broker_ids("--brokers", brokers)

    def is_involved(snapshot: Snapshot, broker: int) -> bool:
        is_target = chosen is None or broker in chosen
        return is_target or any(topic in names for topic, _ in snapshot.partitions_on([broker]))

    snapshot, disks = read_with_disks(cluster, is_involved)
    plan = plans.plan_move(snapshot, disks, names, chosen, replicas)
    moves = unfinished_moves(snapshot, plan)
    print_moves(snapshot, moves, output)
    check_moves(cluster, snapshot, disks, moves, throttle)

    result = "The reassignment is complete."
    undone = []
    if not execute:
        result = NOTHING_CHANGED
    elif throttle is not None:
        undone = Mover(cluster, snapshot, disks, plan, throttle, Progress(in_logs=True)).run()
    elif wait:
        # Scripts rely on the brokers to complete every move, even if the wait is interrupted.
        undone = Mover(
            cluster, snapshot, disks, moves, rate=None, line=Progress(in_logs=True), is_paced=False
        ).run()
    else:
        Mover(cluster, snapshot, disks, moves, rate=None, line=Progress(in_logs=True), is_paced=False).start()
        result = "The reassignment has started; `pykbroker reassign list` shows its progress."
    require_topics(cluster, topics)  # The mover skips a topic that was deleted meanwhile.
    plans.require_leaders(snapshot, snapshot.partitions_of(names))
    require_done(undone)
    print_notice(result if moves else NOTHING_TO_MOVE)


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
