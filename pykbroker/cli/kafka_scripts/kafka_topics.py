from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from pykbroker.cli.asking import CLUSTER, Cluster, pairs
from pykbroker.cli.kafka_scripts.script import script, told_as, unused
from pykbroker.cli.options import Options, flag, option, options
from pykbroker.cli.tables import say_lines
from pykbroker.client.failure import Failed
from pykbroker.text.words import strip_list_spaces
from pykbroker.uuids import format_uuid
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.client.partition_moves import Moving
    from wire.messages.metadata import MetadataResponsePartition, MetadataResponseTopic

COLLIDING = (
    "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide."
    " To avoid issues it is best to use either, but not both."
)
NAME = re.compile(r"[A-Za-z0-9._-]+")
"""What may be a topic's name is none but that to whoever deletes it: `shop.orders` as a pattern also fits `shop-orders`."""
NOT_TOLD = {"Elr": "N/A", "LastKnownElr": "N/A"}


class Problems(Options):
    """Of partitions: only those are described that have one of them."""

    under_replicated_partitions: bool = flag("Only partitions with absent replicas.", only_for="describe")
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
        "create": "Make a topic.",
        "alter": "Give a topic more partitions.",
        "delete": "Delete topics. It does not ask.",
    },
)
@unused("--partition-size-limit-per-response")
def kafka_topics(
    action: str,
    topic: str | None = option("NAME", "With --list, --describe and --delete also a regular expression."),
    partitions: int | None = option("N", least=1, only_for="create alter"),
    replication_factor: int | None = option("N", least=1, most=32767, only_for="create"),
    replica_assignment: str | None = option(
        "N:N,N:N,...",
        "Brokers of each partition; with --alter, also of those that there are.",
        only_for="create alter",
    ),
    configs: tuple[str, ...] = option(
        "--config NAME=VALUE", "A setting of the new topic.", only_for="create"
    ),
    delete_config: str | None = option("NAME", hidden=True),
    if_exists: bool = flag("It is no error if there is no such topic.", only_for="alter delete describe"),
    if_not_exists: bool = flag("It is no error if there is such a topic.", only_for="create"),
    exclude_internal: bool = flag("Without Kafka's own topics."),
    topics_with_overrides: bool = flag("Only topics with settings of their own.", only_for="describe"),
    problems: Problems = options(Problems),
    topic_id: str | None = option("ID", "With --describe, in place of --topic.", only_for="describe"),
    cluster: Cluster = CLUSTER,
) -> int:
    from pykbroker.client.topic_requests import add_partitions, create_topic, delete_topics

    if delete_config is not None:
        raise Failed("--delete-config: `kafka-configs --alter --delete-config` does it")
    if topic_id is not None and topic is not None:
        raise Failed("--topic-id stands in place of --topic")
    if topic is None and (action in ("create", "alter", "delete") or (if_exists and topic_id is None)):
        raise Failed(f"--{action} needs --topic NAME")
    if action == "create" and replica_assignment is not None and (partitions or replication_factor):
        raise Failed(
            "--replica-assignment says how many partitions and replicas there are: leave out the others"
        )
    wanted = {name for name, is_wanted in vars(problems).items() if is_wanted}
    if topics_with_overrides and wanted:
        raise Failed("--topics-with-overrides shows topics, and no partitions")
    with told_as("Error while executing topic command : ") as outcome:
        if action == "create":
            assert topic is not None
            settings = [(name, value.strip()) for name, value in pairs("--config", configs)]
            if "." in topic or "_" in topic:
                say_lines(COLLIDING)
            made = create_topic(
                cluster, topic, partitions, replication_factor, settings, brokers_of(replica_assignment)
            )
            if not (if_not_exists and made.error_code == ErrorCode.TOPIC_ALREADY_EXISTS):
                require_done(made)
                say_lines(f"Created topic {topic}.")
            return 0
        found = [row for row in topics_fitting(cluster, topic) if not (exclude_internal and row.is_internal)]
        if action in ("alter", "delete") and NAME.fullmatch(topic or ""):
            found = [row for row in found if row.name == topic]
        if topic and not found and action != "list" and not if_exists:
            raise Failed(f"Topic '{topic}' does not exist as expected")
        if topic_id is not None:
            found = [row for row in found if format_uuid(row.topic_id) == topic_id]
            if not found and not if_exists:
                raise Failed(f"TopicId '{topic_id}' does not exist as expected")
        if action == "list":
            say_lines("\n".join(row.name or "" for row in found))
        elif action == "describe":
            describe_topics(cluster, found, wanted, topics_with_overrides)
        elif action == "alter":
            if partitions is None:
                raise Failed("--alter needs --partitions N; settings are changed by kafka-configs")
            brokers = brokers_of(replica_assignment)
            for row in found:
                new = brokers[len(row.partitions) :] if brokers else None
                require_done(add_partitions(cluster, row.name or "", partitions, new))
        elif found:
            for each in delete_topics(cluster, [row.name or "" for row in found]):
                require_done(each)
    return outcome.exit_code


def topics_fitting(cluster: Cluster, pattern: str | None) -> list[MetadataResponseTopic]:
    """Topics whose whole name a regular expression fits; a comma is as good as `|`."""
    from pykbroker.client.topic_lookup import all_topics
    from pykbroker.text.java_patterns import compiled

    found = all_topics(cluster)
    if not pattern:
        return found
    try:
        fits = compiled(re.sub(r"[\"' ]", "", pattern).replace(",", "|"))
    except ValueError as error:
        raise Failed(f"{pattern} is an invalid regex: {error}") from None
    return [row for row in found if fits.fullmatch(row.name or "")]


def brokers_of(assignment: str | None) -> list[list[int]]:
    """0:1,1:2 has partition 0 on the brokers 0 and 1."""
    if assignment is None:
        return []
    if not re.fullmatch(r"\d+(:\d+)*(,\d+(:\d+)*)*", strip_list_spaces(assignment)):
        raise Failed(
            f"--replica-assignment {assignment}: give the brokers of each partition, such as 0:1,1:2"
        )
    return [[int(number) for number in part.split(":")] for part in assignment.split(",")]


def require_done(answer: Any) -> None:
    if answer.error_code:
        raise Failed(answer.error_message or f"error {answer.error_code}")


def describe_topics(
    cluster: Cluster, topics: Sequence[MetadataResponseTopic], problems: set[str], only_overridden: bool
) -> None:
    """problems: only partitions that have one of these."""
    from pykbroker.client.config_requests import DEFAULT, TOPIC, configs_of
    from pykbroker.client.partition_moves import Moving, moving
    from pykbroker.client.topic_lookup import eligible_leaders

    eligible = eligible_leaders(cluster, [row.name or "" for row in topics])
    moves = {}
    if cluster.nodes()[1:]:
        with suppress(Failed):  # who may see topics need not be allowed to see that
            moves = moving(cluster)
    for row in topics:
        name = row.name or ""
        settings = configs_of(cluster, TOPIC, name)
        changed = ",".join(f"{each.name}={each.value}" for each in settings if each.source != DEFAULT)
        partitions = sorted(row.partitions, key=lambda each: each.partition_index)
        own = [moves.get((name, each.partition_index), Moving()) for each in partitions]
        replicas = wanted_replicas(partitions[0], own[0].adding) if partitions else 0
        if not problems and (changed or not only_overridden):
            head = (
                f"Topic: {name}\tTopicId: {format_uuid(row.topic_id)}\tPartitionCount: {len(row.partitions)}"
            )
            say_lines(f"{head}\tReplicationFactor: {replicas}\tConfigs: {changed}")
        if only_overridden:
            continue
        least = next((int(each.value or 1) for each in settings if each.name == "min.insync.replicas"), 1)
        for each, move in zip(partitions, own, strict=True):
            if not problems or problems & problems_of(each, least, move.adding):
                say_lines(partition_line(name, each, move, eligible.get((name, each.partition_index))))


def wanted_replicas(partition: MetadataResponsePartition, adding: Sequence[int]) -> int:
    """Without those that are still on their way."""
    return len({*partition.replica_nodes} - {*adding})


def problems_of(
    partition: MetadataResponsePartition, least_in_sync: int, adding: Sequence[int] = ()
) -> set[str]:
    """By the names of `Problems`."""
    in_sync, has_leader = len(partition.isr_nodes), partition.leader_id >= 0
    found = {
        "under_replicated_partitions": in_sync < wanted_replicas(partition, adding),
        "unavailable_partitions": not has_leader,
        "under_min_isr_partitions": not has_leader or in_sync < least_in_sync,
        "at_min_isr_partitions": in_sync == least_in_sync,
    }
    return {name for name, is_so in found.items() if is_so}


def partition_line(
    topic: str,
    partition: MetadataResponsePartition,
    move: Moving,
    eligible: tuple[Sequence[int], Sequence[int]] | None,
) -> str:
    """eligible: who may lead without being in sync, now and as last known; None: the broker does not tell."""
    parts: dict[str, object] = {
        "Topic": topic,
        "Partition": partition.partition_index,
        "Leader": partition.leader_id if partition.leader_id >= 0 else "none",
        "Replicas": joined(partition.replica_nodes),
        "Isr": joined(partition.isr_nodes),
    }
    if move.adding or move.removing:
        parts |= {"Adding Replicas": joined(move.adding), "Removing Replicas": joined(move.removing)}
    parts |= {"Elr": joined(eligible[0]), "LastKnownElr": joined(eligible[1])} if eligible else NOT_TOLD
    return "".join(f"\t{name}: {value}" for name, value in parts.items())


def joined(numbers: Sequence[int]) -> str:
    return ",".join(map(str, numbers))
