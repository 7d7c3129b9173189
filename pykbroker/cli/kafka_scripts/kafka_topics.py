from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from pykbroker.base.text.java_patterns import compile_pattern
from pykbroker.base.text.words import strip_list_spaces
from pykbroker.base.uuids import format_uuid
from pykbroker.cli.common.client_options import CLUSTER, Cluster, parse_pairs
from pykbroker.cli.common.options import Options, flag, option, options
from pykbroker.cli.common.tables import print_lines
from pykbroker.cli.kafka_scripts.script import ignored_options, print_failure, script
from pykbroker.tools.client.config_requests import DEFAULT, TOPIC, describe_configs
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.reassignment_requests import PartitionReassignment, list_reassignments
from pykbroker.tools.client.topic_lookup import all_topics, eligible_leaders
from pykbroker.tools.client.topic_requests import add_partitions, create_topic, delete_topics
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from wire.messages.metadata import MetadataResponsePartition, MetadataResponseTopic

COLLISION_WARNING = (
    "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide."
    " To avoid issues it is best to use either, but not both."
)
TOPIC_NAME = re.compile(r"[A-Za-z0-9._-]+")
"""--alter and --delete treat a valid topic name literally. As a regex, `shop.orders` would also match `shop-orders`."""
NO_ELR = {"Elr": "N/A", "LastKnownElr": "N/A"}


class PartitionFilters(Options):
    """Filters for --describe. A partition is shown if it matches any of them."""

    under_replicated_partitions: bool = flag(
        "Only partitions with replicas outside the ISR.", only_for="describe"
    )
    unavailable_partitions: bool = flag("Only partitions without a leader.", only_for="describe")
    under_min_isr_partitions: bool = flag("Only partitions below min.insync.replicas.", only_for="describe")
    at_min_isr_partitions: bool = flag("Only partitions at min.insync.replicas.", only_for="describe")


@script(
    "pykbroker kafka-topics --list",
    "pykbroker kafka-topics --create --topic orders --partitions 3 --replication-factor 1",
    "pykbroker kafka-topics --describe --topic orders",
    actions={
        "list": "List topics.",
        "describe": "Show partitions and settings.",
        "create": "Create a topic.",
        "alter": "Increase a topic's partition count.",
        "delete": "Delete topics, without confirmation.",
    },
)
@ignored_options("--partition-size-limit-per-response")
def kafka_topics(
    action: str,
    topic: str | None = option("NAME", "The topic. Except with --create, this can be a regular expression."),
    partitions: int | None = option("N", minimum=1, only_for="create alter"),
    replication_factor: int | None = option("N", minimum=1, maximum=32767, only_for="create"),
    replica_assignment: str | None = option(
        "N:N,N:N,...",
        "The broker IDs of each partition. With --alter, include the existing partitions.",
        only_for="create alter",
    ),
    configs: tuple[str, ...] = option(
        "--config NAME=VALUE", "A setting of the new topic.", only_for="create"
    ),
    delete_config: str | None = option("NAME", hidden=True),
    if_exists: bool = flag("Do not fail if the topic does not exist.", only_for="alter delete describe"),
    if_not_exists: bool = flag("Do not fail if the topic already exists.", only_for="create"),
    exclude_internal: bool = flag("Exclude internal topics."),
    topics_with_overrides: bool = flag("Only topics with non-default settings.", only_for="describe"),
    problems: PartitionFilters = options(PartitionFilters),
    topic_id: str | None = option("ID", "With --describe: select the topic by its ID.", only_for="describe"),
    cluster: Cluster = CLUSTER,
) -> int:
    """Create, describe, alter and delete topics."""
    if delete_config is not None:
        raise CommandError(
            "--delete-config is not supported here; use `kafka-configs --alter --delete-config`"
        )
    if topic_id is not None and topic is not None:
        raise CommandError("--topic-id and --topic are mutually exclusive")
    if topic is None and (action in ("create", "alter", "delete") or (if_exists and topic_id is None)):
        raise CommandError(f"--{action} needs --topic NAME")
    if action == "create" and replica_assignment is not None and (partitions or replication_factor):
        raise CommandError(
            "--replica-assignment cannot be combined with --partitions or --replication-factor"
        )
    filters = {name for name, is_set in vars(problems).items() if is_set}
    if topics_with_overrides and filters:
        raise CommandError("--topics-with-overrides cannot be combined with a partition filter")
    with print_failure("Error while executing topic command : ") as outcome:
        if action == "create":
            assert topic is not None
            settings = [(name, value.strip()) for name, value in parse_pairs("--config", configs)]
            if "." in topic or "_" in topic:
                print_lines(COLLISION_WARNING)
            result = create_topic(
                cluster, topic, partitions, replication_factor, settings, parse_assignment(replica_assignment)
            )
            if not (if_not_exists and result.error_code == ErrorCode.TOPIC_ALREADY_EXISTS):
                check_result(result)
                print_lines(f"Created topic {topic}.")
            return 0
        topics = [
            row for row in matching_topics(cluster, topic) if not (exclude_internal and row.is_internal)
        ]
        if action in ("alter", "delete") and TOPIC_NAME.fullmatch(topic or ""):
            topics = [row for row in topics if row.name == topic]
        if topic and not topics and action != "list" and not if_exists:
            raise CommandError(f"Topic '{topic}' does not exist as expected")
        if topic_id is not None:
            topics = [row for row in topics if format_uuid(row.topic_id) == topic_id]
            if not topics and not if_exists:
                raise CommandError(f"TopicId '{topic_id}' does not exist as expected")
        if action == "list":
            print_lines("\n".join(row.name or "" for row in topics))
        elif action == "describe":
            describe_topics(cluster, topics, filters, topics_with_overrides)
        elif action == "alter":
            if partitions is None:
                raise CommandError("--alter needs --partitions N; settings are changed by kafka-configs")
            brokers = parse_assignment(replica_assignment)
            for row in topics:
                new = brokers[len(row.partitions) :] if brokers else None
                check_result(add_partitions(cluster, row.name or "", partitions, new))
        elif topics:
            for each in delete_topics(cluster, [row.name or "" for row in topics]):
                check_result(each)
    return outcome.exit_code


def matching_topics(cluster: Cluster, pattern: str | None) -> list[MetadataResponseTopic]:
    """Return the topics whose whole name matches a regular expression, in which a comma means `|`."""
    topics = all_topics(cluster)
    if not pattern:
        return topics
    try:
        expression = compile_pattern(re.sub(r"[\"' ]", "", pattern).replace(",", "|"))
    except ValueError as error:
        raise CommandError(f"{pattern} is an invalid regex: {error}") from None
    return [row for row in topics if expression.fullmatch(row.name or "")]


def parse_assignment(assignment: str | None) -> list[list[int]]:
    """Parse --replica-assignment. For example, `0:1,1:2` puts partition 0 on brokers 0 and 1."""
    if assignment is None:
        return []
    if not re.fullmatch(r"\d+(:\d+)*(,\d+(:\d+)*)*", strip_list_spaces(assignment)):
        raise CommandError(
            f"--replica-assignment {assignment}: give the brokers of each partition, such as 0:1,1:2"
        )
    return [[int(number) for number in part.split(":")] for part in assignment.split(",")]


def check_result(result: Any) -> None:
    if result.error_code:
        raise CommandError(result.error_message or f"error {result.error_code}")


def describe_topics(
    cluster: Cluster, topics: Sequence[MetadataResponseTopic], problems: set[str], only_overridden: bool
) -> None:
    """Print the topics and their partitions, or only the partitions that have one of `problems`."""
    eligible = eligible_leaders(cluster, [row.name or "" for row in topics])
    moves = {}
    if cluster.nodes()[1:]:
        # A user who may describe topics may lack the permission to list reassignments.
        with suppress(CommandError):
            moves = list_reassignments(cluster)
    for row in topics:
        name = row.name or ""
        settings = describe_configs(cluster, TOPIC, name)
        changed = ",".join(f"{each.name}={each.value}" for each in settings if each.source != DEFAULT)
        partitions = sorted(row.partitions, key=lambda each: each.partition_index)
        partition_moves = [
            moves.get((name, each.partition_index), PartitionReassignment()) for each in partitions
        ]
        replicas = replication_factor_of(partitions[0], partition_moves[0].adding) if partitions else 0
        if not problems and (changed or not only_overridden):
            heading = (
                f"Topic: {name}\tTopicId: {format_uuid(row.topic_id)}\tPartitionCount: {len(row.partitions)}"
            )
            print_lines(f"{heading}\tReplicationFactor: {replicas}\tConfigs: {changed}")
        if only_overridden:
            continue
        min_isr = next((int(each.value or 1) for each in settings if each.name == "min.insync.replicas"), 1)
        for each, move in zip(partitions, partition_moves, strict=True):
            if not problems or problems & partition_problems(each, min_isr, move.adding):
                print_lines(partition_line(name, each, move, eligible.get((name, each.partition_index))))


def replication_factor_of(partition: MetadataResponsePartition, adding: Sequence[int]) -> int:
    """Count the replicas, except those that a reassignment is still adding."""
    return len({*partition.replica_nodes} - {*adding})


def partition_problems(
    partition: MetadataResponsePartition, min_isr: int, adding: Sequence[int] = ()
) -> set[str]:
    """Return the names of the `PartitionFilters` that match a partition."""
    in_sync, has_leader = len(partition.isr_nodes), partition.leader_id >= 0
    checks = {
        "under_replicated_partitions": in_sync < replication_factor_of(partition, adding),
        "unavailable_partitions": not has_leader,
        "under_min_isr_partitions": not has_leader or in_sync < min_isr,
        "at_min_isr_partitions": in_sync == min_isr,
    }
    return {name for name, matches in checks.items() if matches}


def partition_line(
    topic: str,
    partition: MetadataResponsePartition,
    move: PartitionReassignment,
    eligible: tuple[Sequence[int], Sequence[int]] | None,
) -> str:
    """Format a partition. `eligible` is its ELR and last known ELR, or None if the broker does not report them."""
    parts: dict[str, object] = {
        "Topic": topic,
        "Partition": partition.partition_index,
        "Leader": partition.leader_id if partition.leader_id >= 0 else "none",
        "Replicas": joined(partition.replica_nodes),
        "Isr": joined(partition.isr_nodes),
    }
    if move.adding or move.removing:
        parts |= {"Adding Replicas": joined(move.adding), "Removing Replicas": joined(move.removing)}
    parts |= {"Elr": joined(eligible[0]), "LastKnownElr": joined(eligible[1])} if eligible else NO_ELR
    return "".join(f"\t{name}: {value}" for name, value in parts.items())


def joined(numbers: Sequence[int]) -> str:
    return ",".join(map(str, numbers))
