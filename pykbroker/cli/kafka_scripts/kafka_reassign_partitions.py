from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from pykbroker.cli.asking import CLUSTER, Cluster
from pykbroker.cli.kafka_scripts.json_files import rows_in_file
from pykbroker.cli.kafka_scripts.script import script
from pykbroker.cli.options import flag, option
from pykbroker.cli.reassign import numbers_of
from pykbroker.cli.replica_placement import spread_topics
from pykbroker.cli.tables import say_lines
from pykbroker.client import Place
from pykbroker.client.failure import Failed

if TYPE_CHECKING:
    from pykbroker.cli.kafka_scripts.log_dir_moves import Replica
    from pykbroker.client.partition_moves import Moving
    from wire.messages.metadata import MetadataResponseTopic

    Plan = dict[Place, Sequence[int]]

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
        usual=10_000,
        least=0,
        only_for="execute cancel",
    ),
    cluster: Cluster = CLUSTER,
) -> None:
    """Move replicas between brokers or disks."""
    from pykbroker.cli.kafka_scripts import reassignment_throttles
    from pykbroker.client import partition_moves

    if action == "list":
        print_reassignments(partition_moves.moving(cluster))
        return
    if action == "generate":
        if topics_file is None or brokers is None:
            raise Failed("--generate needs --topics-to-move-json-file FILE and --broker-list N,...")
        rows = rows_in_file("--topics-to-move-json-file", topics_file, "topics", topic="orders")
        topics = [row["topic"] for row in rows]
        if len(set(topics)) < len(topics):
            raise Failed(f"--topics-to-move-json-file {topics_file}: a topic is listed twice")
        generate(cluster, topics, numbers_of("--broker-list", brokers), not disable_rack_aware)
        return
    if plan_file is None:
        raise Failed(f"--{action} needs --reassignment-json-file FILE")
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
    from pykbroker.cli.kafka_scripts.log_dir_moves import Replica

    plan: Plan = {}
    log_dirs: dict[Replica, str] = {}
    option = "--reassignment-json-file"
    for row in rows_in_file(option, path, "partitions", topic="orders", partition=0, replicas=[0]):
        partition = row["topic"], row["partition"]
        subject = f"{option} {path}: {format_partitions([partition])}"
        if partition in plan:
            raise Failed(f"{subject} is listed twice")
        if len(set(row["replicas"])) != len(row["replicas"]) or not row["replicas"]:
            raise Failed(f"{subject} needs at least one replica, and no duplicates")
        plan[partition] = row["replicas"]
        paths = row.get("log_dirs") or [ANY_LOG_DIR] * len(plan[partition])
        if len(paths) != len(plan[partition]):
            raise Failed(f"{subject} has {len(plan[partition])} replicas, but {len(paths)} log_dirs")
        log_dirs |= {
            Replica(*partition, node): path
            for node, path in zip(plan[partition], paths, strict=True)
            if path != ANY_LOG_DIR
        }
    if not plan:
        raise Failed(f"{option} {path}: the list of partitions is empty")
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
    from pykbroker.cli.kafka_scripts import reassignment_throttles as throttles
    from pykbroker.client import partition_moves

    active = partition_moves.moving(cluster)
    if active and not additional:
        raise Failed(REASSIGNMENT_ACTIVE)
    online = cluster.nodes()
    if unknown := sorted({node for replicas in plan.values() for node in replicas} - {*online}):
        raise Failed(f"Unknown broker id {unknown[0]}; the brokers are {', '.join(map(str, online))}")
    assignment = fetch_assignment(cluster, (topic for topic, _ in plan))
    if missing := sorted(plan.keys() - assignment.keys()):
        raise Failed(f"Unable to find partition: {format_partitions(missing)}")
    before = current({partition: assignment[partition] for partition in plan}, cluster)
    say_lines(f"Current partition replica assignment\n\n{before}")
    say_lines("\nSave this to use as the --reassignment-json-file option during rollback")
    if max(throttle, disk_throttle) >= 0:
        say_lines(THROTTLE_WARNING)
    if throttle >= 0:
        throttles.throttle(cluster, throttles.moves_of(plan, assignment, active), throttle)
    if disk_throttle >= 0:
        throttles.throttle_disks(cluster, {replica.node for replica in log_dirs}, disk_throttle)
    partition_moves.move_partitions(cluster, plan, keep_replication_factor)
    noun = "partition reassignment" if len(plan) == 1 else "partition reassignments"
    say_lines(f"Successfully started {noun} for {format_partitions(sorted(plan))}")
    if log_dirs:
        from pykbroker.cli.kafka_scripts import log_dir_moves

        log_dir_moves.start(cluster, log_dirs, timeout_ms)


def cancel(cluster: Cluster, plan: Plan, log_dirs: Mapping[Replica, str], timeout_ms: int) -> None:
    from pykbroker.client import partition_moves

    active = sorted(plan.keys() & partition_moves.moving(cluster).keys())
    if active:
        partition_moves.move_partitions(cluster, dict.fromkeys(active))
        noun = "partition reassignment" if len(active) == 1 else "partition reassignments"
        say_lines(f"Successfully cancelled {noun} for: {format_partitions(active)}")
    else:
        say_lines("None of the specified partition reassignments are active.")
    rollback = {}
    if log_dirs:
        from pykbroker.cli.kafka_scripts import log_dir_moves

        locations = log_dir_moves.places_in_log_dirs(cluster, log_dirs)
        rollback = {
            each: locations[each].now or "" for each in log_dirs if locations[each].future is not None
        }
        if rollback:
            log_dir_moves.start(cluster, rollback, timeout_ms)
    if not rollback:
        say_lines("None of the specified partition moves are active.")


def fetch_assignment(cluster: Cluster, names: Iterable[str]) -> dict[Place, Sequence[int]]:
    from pykbroker.client.topic_lookup import topics_named

    return assignment_of(topics_named(cluster, dict.fromkeys(names)))


def assignment_of(topics: Iterable[MetadataResponseTopic]) -> dict[Place, Sequence[int]]:
    from pykbroker.client.topic_lookup import partitions_in

    return {partition: each.replica_nodes for partition, each in partitions_in(topics).items()}


def generate(cluster: Cluster, topics: Sequence[str], brokers: Sequence[int], by_racks: bool) -> None:
    """Print the current and a proposed assignment, using those of `brokers` that are online."""
    from pykbroker.client import partition_moves

    assignment = fetch_assignment(cluster, topics)
    online = [node for node in cluster.nodes() if node in brokers]
    racks = partition_moves.racks_of(cluster, online) if by_racks else {}
    if racks and len(racks) < len(online):
        raise Failed(f"Not all brokers have rack information, only {[*racks]}: add --disable-rack-aware")
    new = spread_topics(assignment, online, racks)
    say_lines(f"Current partition replica assignment\n{current(assignment, cluster)}\n")
    say_lines(f"Proposed partition reassignment configuration\n{plan_as_json(new)}")


def verify(cluster: Cluster, plan: Plan, log_dirs: Mapping[Replica, str]) -> bool:
    """Print the status of the plan, and return whether all reassignments and log directory moves have finished."""
    from pykbroker.client import partition_moves
    from pykbroker.client.topic_lookup import all_topics

    topics = {topic for topic, _ in plan}
    active = partition_moves.moving(cluster)
    assignment = assignment_of(each for each in all_topics(cluster) if each.name in topics)
    say_lines("Status of partition reassignment:")
    for partition, replicas in sorted(plan.items()):
        if partition in active:
            say_lines(f"Reassignment of partition {format_partitions([partition])} is still in progress.")
        elif list(assignment.get(partition, ())) == list(replicas):
            say_lines(f"Reassignment of partition {format_partitions([partition])} is completed.")
        else:
            actual, planned = (",".join(map(str, each)) for each in (assignment.get(partition, ()), replicas))
            detail = f"but replica set is {actual} rather than {planned}."
            say_lines(
                f"There is no active reassignment of partition {format_partitions([partition])}, {detail}"
            )
    is_done = not active
    if log_dirs:
        from pykbroker.cli.kafka_scripts import log_dir_moves

        locations = log_dir_moves.places_in_log_dirs(cluster, log_dirs)
        for replica, path in sorted(log_dirs.items()):
            say_lines(log_dir_moves.move_in_words(replica, path, locations[replica]))
        is_done = is_done and all(location.future is None for location in locations.values())
    say_lines("")
    return is_done


def print_reassignments(moves: Mapping[Place, Moving]) -> None:
    if not moves:
        say_lines("No partition reassignments found.")
        return
    say_lines("Current partition reassignments:")
    for partition, move in sorted(moves.items()):
        parts = move._asdict().items()
        details = " ".join(f"{word}: {','.join(map(str, each))}." for word, each in parts if each)
        say_lines(f"{format_partitions([partition])}: {details}")


def format_partitions(partitions: Sequence[Place]) -> str:
    return ",".join(f"{topic}-{number}" for topic, number in partitions)


def current(replicas: Mapping[Place, Sequence[int]], cluster: Cluster) -> str:
    """Return the rollback plan, including log directories. An offline broker's log directory is "any"."""
    from pykbroker.cli.kafka_scripts import log_dir_moves

    online = cluster.nodes()
    online_replicas = [
        log_dir_moves.Replica(*partition, node)
        for partition, nodes in replicas.items()
        for node in nodes
        if node in online
    ]
    locations = log_dir_moves.places_in_log_dirs(cluster, online_replicas)
    return plan_as_json(replicas, {replica: locations[replica].now for replica in online_replicas})


def plan_as_json(
    replicas: Mapping[Place, Sequence[int]], log_dirs: Mapping[Replica, str | None] | None = None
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
