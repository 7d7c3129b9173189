from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.cli.common.client_options import CLUSTER, Cluster
from pykbroker.cli.common.options import flag, option
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts import log_dir_moves, reassignment_throttles
from pykbroker.cli.kafka_scripts import reassignment_throttles as throttles
from pykbroker.cli.kafka_scripts.json_files import read_rows
from pykbroker.cli.kafka_scripts.log_dir_moves import Replica
from pykbroker.cli.kafka_scripts.script import script
from pykbroker.cli.reassigning.reassign import parse_broker_ids
from pykbroker.tools.client import reassignment_requests
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.topic_lookup import all_topics, partitions_by_key, require_topics
from pykbroker.tools.reassignment.replica_placement import place_replicas
from pykbroker.tools.reassignment.snapshot import read_snapshot

if TYPE_CHECKING:
    from pykbroker.tools.client.reassignment_requests import PartitionReassignment
    from wire.messages.metadata import MetadataResponseTopic

    Plan = dict[TopicPartition, Sequence[int]]

REASSIGNMENT_ACTIVE = (
    "Cannot execute because there is an existing partition assignment.  Use --additional to override this and create a new "
    "partition assignment in addition to the existing one. The --additional flag can also be used to change the throttle by "
    "resubmitting the current reassignment."
)
THROTTLE_WARNING = (
    "Warning: You must run --verify periodically, until the reassignment completes, "
    "to ensure the throttle is removed."
)
ANY_LOG_DIR = "any"
"""The `log_dirs` entry that lets the broker choose."""


@script(
    "pykbroker kafka-reassign-partitions --generate --topics-to-move-json-file topics.json --broker-list 1,2",
    "pykbroker kafka-reassign-partitions --execute --reassignment-json-file plan.json",
    "pykbroker kafka-reassign-partitions --verify --reassignment-json-file plan.json",
    actions={
        "generate": "Propose a reassignment for some topics.",
        "execute": "Start the reassignment in a file.",
        "verify": "Report the progress of a reassignment, and clear its throttles when it is complete.",
        "cancel": "Cancel the reassignment in a file.",
        "list": "List the active reassignments.",
    },
)
def kafka_reassign_partitions(
    action: str,
    topics_file: str | None = option(
        "--topics-to-move-json-file FILE", '{"topics": [{"topic": "orders"}]}', only_for="generate"
    ),
    brokers: str | None = option(
        "--broker-list N,...", "The brokers that --generate may use.", only_for="generate"
    ),
    plan_file: str | None = option(
        "--reassignment-json-file FILE",
        "The plan, as --generate proposes it.",
        only_for="execute verify cancel",
    ),
    throttle: int = option(
        "N", "Limit replication between brokers to N bytes per second.", default=-1, only_for="execute"
    ),
    disk_throttle: int = option(
        "--replica-alter-log-dirs-throttle N",
        "Limit log directory moves to N bytes per second.",
        default=-1,
        only_for="execute",
    ),
    preserve_throttles: bool = flag("Do not clear the throttles.", only_for="verify cancel"),
    additional: bool = flag(
        "With --execute: run despite active reassignments, or change their throttle.", only_for="execute"
    ),
    keep_replication_factor: bool = flag(
        "With --execute: reject a change of the replication factor.",
        "--disallow-replication-factor-change",
        only_for="execute",
    ),
    disable_rack_aware: bool = flag("With --generate: ignore racks.", only_for="generate"),
    timeout: int = option(
        "MS",
        "How long to wait for a new replica before its log directory move can start.",
        shown_default=10_000,
        minimum=0,
        only_for="execute cancel",
    ),
    cluster: Cluster = CLUSTER,
) -> None:
    """Move replicas between brokers or disks."""
    if action == "list":
        print_reassignments(reassignment_requests.list_reassignments(cluster))
        return
    if action == "generate":
        if topics_file is None or brokers is None:
            raise CommandError("--generate needs --topics-to-move-json-file FILE and --broker-list N,...")
        rows = read_rows("--topics-to-move-json-file", topics_file, "topics", topic="orders")
        topics = [row["topic"] for row in rows]
        if len(set(topics)) < len(topics):
            raise CommandError(f"--topics-to-move-json-file {topics_file}: a topic is listed twice")
        generate(cluster, topics, parse_broker_ids("--broker-list", brokers), not disable_rack_aware)
        return
    if plan_file is None:
        raise CommandError(f"--{action} needs --reassignment-json-file FILE")
    plan, log_dirs = read_plan(plan_file)
    if action == "execute":
        execute(
            cluster, plan, log_dirs, throttle, disk_throttle, additional, keep_replication_factor, timeout
        )
        return
    if action == "cancel":
        cancel(cluster, plan, log_dirs, timeout)
    if (action == "cancel" or verify(cluster, plan, log_dirs)) and not preserve_throttles:
        reassignment_throttles.clear_throttles(cluster, sorted({topic for topic, _ in plan}))


def read_plan(path: str) -> tuple[Plan, dict[Replica, str]]:
    """Return a plan file's replica assignment, and the log directories that it specifies."""
    plan: Plan = {}
    log_dirs: dict[Replica, str] = {}
    option = "--reassignment-json-file"
    for row in read_rows(option, path, "partitions", topic="orders", partition=0, replicas=[0]):
        partition = row["topic"], row["partition"]
        subject = f"{option} {path}: {format_partitions([partition])}"
        if partition in plan:
            raise CommandError(f"{subject} is listed twice")
        if len(set(row["replicas"])) != len(row["replicas"]) or not row["replicas"]:
            raise CommandError(f"{subject} needs at least one replica, and no duplicates")
        plan[partition] = row["replicas"]
        paths = row.get("log_dirs") or [ANY_LOG_DIR] * len(plan[partition])
        if len(paths) != len(plan[partition]):
            raise CommandError(f"{subject} has {len(plan[partition])} replicas, but {len(paths)} log_dirs")
        log_dirs |= {
            Replica(*partition, node): path
            for node, path in zip(plan[partition], paths, strict=True)
            if path != ANY_LOG_DIR
        }
    if not plan:
        raise CommandError(f"{option} {path}: the list of partitions is empty")
    return plan, log_dirs


def execute(
    cluster: Cluster,
    plan: Plan,
    log_dirs: Mapping[Replica, str],
    throttle: int,
    disk_throttle: int,
    additional: bool,
    keep_replication_factor: bool,
    timeout_ms: int,
) -> None:
    """Start a reassignment. A log directory move waits up to `timeout_ms` for its replica to be created."""
    active = reassignment_requests.list_reassignments(cluster)
    if active and not additional:
        raise CommandError(REASSIGNMENT_ACTIVE)
    online = cluster.nodes()
    # A broker that is down may keep its replica of a moving partition.
    new_nodes: set[int] = set()
    for partition, replicas in plan.items():
        current = active[partition].replicas if partition in active else ()
        new_nodes |= set(replicas).difference(current)
    if unknown := sorted(new_nodes.difference(online)):
        raise CommandError(f"Unknown broker id {unknown[0]}; the brokers are {', '.join(map(str, online))}")
    assignment = fetch_assignment(cluster, (topic for topic, _ in plan))
    if missing := sorted(plan.keys() - assignment.keys()):
        raise CommandError(f"Unable to find partition: {format_partitions(missing)}")
    before = current_assignment_json({partition: assignment[partition] for partition in plan}, cluster)
    print_lines(f"Current partition replica assignment\n\n{before}")
    print_lines("\nSave this to use as the --reassignment-json-file option during rollback")
    if max(throttle, disk_throttle) >= 0:
        print_lines(THROTTLE_WARNING)
    if throttle >= 0:
        throttles.throttle_replication(cluster, throttles.plan_moves(plan, assignment, active), throttle)
    if disk_throttle >= 0:
        throttles.throttle_log_dir_moves(cluster, {replica.node for replica in log_dirs}, disk_throttle)
    reassignment_requests.alter_reassignments(cluster, plan, keep_replication_factor)
    noun = "partition reassignment" if len(plan) == 1 else "partition reassignments"
    print_lines(f"Successfully started {noun} for {format_partitions(sorted(plan))}")
    if log_dirs:
        log_dir_moves.start_moves(cluster, log_dirs, timeout_ms)


def cancel(cluster: Cluster, plan: Plan, log_dirs: Mapping[Replica, str], timeout_ms: int) -> None:
    active = sorted(plan.keys() & reassignment_requests.list_reassignments(cluster).keys())
    if active:
        reassignment_requests.alter_reassignments(cluster, dict.fromkeys(active))
        noun = "partition reassignment" if len(active) == 1 else "partition reassignments"
        print_lines(f"Successfully cancelled {noun} for: {format_partitions(active)}")
    else:
        print_lines("None of the specified partition reassignments are active.")
    rollback = {}
    if log_dirs:
        locations = log_dir_moves.locate_replicas(cluster, log_dirs)
        rollback = {
            each: locations[each].current or "" for each in log_dirs if locations[each].future is not None
        }
        if rollback:
            log_dir_moves.start_moves(cluster, rollback, timeout_ms)
    if not rollback:
        print_lines("None of the specified partition moves are active.")


def fetch_assignment(cluster: Cluster, names: Iterable[str]) -> dict[TopicPartition, Sequence[int]]:
    return assignment_of(require_topics(cluster, dict.fromkeys(names)))


def assignment_of(topics: Iterable[MetadataResponseTopic]) -> dict[TopicPartition, Sequence[int]]:
    return {partition: each.replica_nodes for partition, each in partitions_by_key(topics).items()}


def generate(cluster: Cluster, topics: Sequence[str], brokers: Sequence[int], by_racks: bool) -> None:
    """Print the current and a proposed assignment, using those of `brokers` that are online."""
    assignment = fetch_assignment(cluster, topics)
    snapshot = read_snapshot(cluster)
    online = [node for node in snapshot.brokers if node in brokers]
    racks = {node: snapshot.racks[node] for node in online if by_racks and node in snapshot.racks}
    if racks and len(racks) < len(online):
        raise CommandError(
            f"Not all brokers have rack information, only {[*racks]}: add --disable-rack-aware"
        )
    new = place_replicas(snapshot.assignment, snapshot.partitions_of(set(topics)), online, racks)
    print_lines(f"Current partition replica assignment\n{current_assignment_json(assignment, cluster)}\n")
    print_lines(f"Proposed partition reassignment configuration\n{plan_as_json(new)}")


def verify(cluster: Cluster, plan: Plan, log_dirs: Mapping[Replica, str]) -> bool:
    """Print the status of the plan, and return whether all reassignments and log directory moves have finished."""
    topics = {topic for topic, _ in plan}
    active = reassignment_requests.list_reassignments(cluster)
    assignment = assignment_of(each for each in all_topics(cluster) if each.name in topics)
    print_lines("Status of partition reassignment:")
    for partition, replicas in sorted(plan.items()):
        if partition in active:
            print_lines(f"Reassignment of partition {format_partitions([partition])} is still in progress.")
        elif list(assignment.get(partition, ())) == list(replicas):
            print_lines(f"Reassignment of partition {format_partitions([partition])} is completed.")
        else:
            actual, planned = (",".join(map(str, each)) for each in (assignment.get(partition, ()), replicas))
            detail = f"but replica set is {actual} rather than {planned}."
            print_lines(
                f"There is no active reassignment of partition {format_partitions([partition])}, {detail}"
            )
    is_done = not active
    if log_dirs:
        locations = log_dir_moves.locate_replicas(cluster, log_dirs)
        for replica, path in sorted(log_dirs.items()):
            print_lines(log_dir_moves.format_move_status(replica, path, locations[replica]))
        is_done = is_done and all(location.future is None for location in locations.values())
    print_lines("")
    return is_done


def print_reassignments(moves: Mapping[TopicPartition, PartitionReassignment]) -> None:
    if not moves:
        print_lines("No partition reassignments found.")
        return
    print_lines("Current partition reassignments:")
    for partition, move in sorted(moves.items()):
        parts = move._asdict().items()
        details = " ".join(f"{word}: {','.join(map(str, each))}." for word, each in parts if each)
        print_lines(f"{format_partitions([partition])}: {details}")


def format_partitions(partitions: Sequence[TopicPartition]) -> str:
    return ",".join(f"{topic}-{number}" for topic, number in partitions)


def current_assignment_json(replicas: Mapping[TopicPartition, Sequence[int]], cluster: Cluster) -> str:
    """Return the rollback plan, including log directories. An offline broker's log directory is "any"."""
    online = cluster.nodes()
    online_replicas = [
        log_dir_moves.Replica(*partition, node)
        for partition, nodes in replicas.items()
        for node in nodes
        if node in online
    ]
    locations = log_dir_moves.locate_replicas(cluster, online_replicas)
    return plan_as_json(replicas, {replica: locations[replica].current for replica in online_replicas})


def plan_as_json(
    replicas: Mapping[TopicPartition, Sequence[int]], log_dirs: Mapping[Replica, str | None] | None = None
) -> str:
    """Format a plan for --reassignment-json-file."""
    known = log_dirs or {}
    rows = [
        {
            "topic": topic,
            "partition": number,
            "replicas": list(nodes),
            "log_dirs": [known.get((topic, number, node)) or ANY_LOG_DIR for node in nodes],  # type: ignore[call-overload]
        }
        for (topic, number), nodes in sorted(replicas.items())
    ]
    return json.dumps({"version": 1, "partitions": rows}, separators=(",", ":"))
