"""Whether a change of settings would delete existing records, for the commands and the console that ask first.

A topic's retention comes from its own settings, or else from those of the broker or the cluster. Each broker lists these
definitions as synonyms, from which the retention after a change follows. Only a stricter limit can delete records that
would otherwise stay, and only in the partitions that already exceed it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.text.words import format_bytes, join_first, pluralize
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import BROKER, TOPIC, describe_configs, target_node
from pykbroker.tools.client.errors import CommandError, require_success
from pykbroker.tools.client.log_dir_requests import describe_log_dirs, replica_sizes
from pykbroker.tools.client.offset_target import Target, resolve_target
from pykbroker.tools.client.read_ends import readable_ends
from pykbroker.tools.client.retention import RETENTION_SETTINGS, Retention
from pykbroker.tools.client.topic_lookup import (
    all_topics,
    current_metadata,
    partitions_by_key,
    require_leaders,
    require_topics,
)
from wire.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource

if TYPE_CHECKING:
    from wire.messages.describe_configs import DescribeConfigsResult

SYNONYMS = {
    "cleanup.policy": ("cleanup.policy", "log.cleanup.policy"),
    "retention.bytes": ("retention.bytes", "log.retention.bytes"),
    "retention.ms": ("retention.ms", "log.retention.ms", "log.retention.minutes", "log.retention.hours"),
}
"""The names that define each topic setting, in order of precedence."""
UNITS_MS = {"log.retention.minutes": 60_000, "log.retention.hours": 3_600_000}
TOPIC_SOURCE = 1
BROKER_SOURCE = 2
CLUSTER_SOURCE = 3

Definitions = Mapping[tuple[str, int], str | None]
"""The value of each name in each of Kafka's config sources. Among sources, the lowest number wins."""
StricterLimits = dict[Retention, list[TopicPartition]]
"""The partitions that get each combination of limits. A limit that does not become stricter is unlimited here."""


def deletion_warning(cluster: Cluster, kind: int, name: str, changes: Mapping[str, str | None]) -> str | None:
    """Say which existing records a valid change would delete, or that this is unknown. Return None if it deletes none.

    The arguments are those of `alter_configs`.
    """
    if kind not in (TOPIC, BROKER) or not any(
        each in names for names in SYNONYMS.values() for each in changes
    ):
        return None
    try:
        losses = [
            loss
            for limits, partitions in stricter_limits(cluster, kind, name, changes).items()
            for loss in describe_losses(cluster, limits, partitions)
        ]
    except CommandError as error:
        return f"This may permanently delete records, which cannot be checked: {error}."
    return f"This permanently deletes {', and '.join(losses)}." if losses else None


def stricter_limits(
    cluster: Cluster, kind: int, name: str, changes: Mapping[str, str | None]
) -> StricterLimits:
    """Compare the retention before and after the change, on each broker that has replicas."""
    only_node = target_node(kind, name)
    if kind == TOPIC:
        source = TOPIC_SOURCE
        topics = require_topics(cluster, [name])
    else:
        source = CLUSTER_SOURCE if only_node is None else BROKER_SOURCE
        topics = all_topics(cluster)
    changed = {(setting, source): value for setting, value in changes.items()}

    # A partition without a live replica follows the settings of any broker, since its own are unknown.
    live = cluster.nodes()
    hosted: dict[int, list[TopicPartition]] = defaultdict(list)
    for tp, partition in partitions_by_key(topics).items():
        for node in set(partition.replica_nodes).intersection(live) or live[:1]:
            if only_node in (None, node):
                hosted[node].append(tp)

    stricter: dict[Retention, set[TopicPartition]] = defaultdict(set)
    for node, partitions in hosted.items():
        definitions = describe_definitions(cluster, node, {topic for topic, _ in partitions})
        if changed.get(("retention.ms", TOPIC_SOURCE), "") is None:
            definitions = {topic: with_default_age(cluster, node, own) for topic, own in definitions.items()}
        for topic, number in partitions:
            before = effective_retention(definitions[topic])
            after = effective_retention({**definitions[topic], **changed})
            if limits := tightened(before, after):
                stricter[limits].add((topic, number))
    return {limits: sorted(partitions) for limits, partitions in stricter.items()}


def describe_definitions(cluster: Cluster, node: int, topics: Collection[str]) -> dict[str, Definitions]:
    resources = [
        DescribeConfigsResource(
            resource_type=TOPIC, resource_name=topic, configuration_keys=RETENTION_SETTINGS
        )
        for topic in topics
    ]
    response = cluster.send(DescribeConfigsRequest(resources=resources, include_synonyms=True), node)
    return {row.resource_name: definitions_of(row) for row in response.results}


def with_default_age(cluster: Cluster, node: int, definitions: Definitions) -> Definitions:
    """Add a broker's default for retention.ms. A topic's synonyms omit it if it is given in hours or minutes."""
    if any(name == "log.retention.ms" for name, _ in definitions):
        return definitions
    rows = [row for row in describe_configs(cluster, BROKER, str(node)) if row.name in UNITS_MS]
    return {(name, source): value for row in rows for name, value, source in row.synonyms} | dict(definitions)


def definitions_of(row: DescribeConfigsResult) -> Definitions:
    require_success(row, f"topic {row.resource_name}", "DESCRIBE_CONFIGS")
    definitions = {}
    for config in row.configs:
        # Kafka lists no synonyms for a retention.ms that comes from log.retention.hours.
        if not config.synonyms:
            definitions[SYNONYMS[config.name][1], config.config_source] = config.value
        definitions |= {(each.name, each.source): each.value for each in config.synonyms}
    return definitions


def effective_retention(definitions: Definitions) -> Retention:
    settings = {}
    for setting, names in SYNONYMS.items():
        candidates = [
            (names.index(name), source, value)
            for (name, source), value in definitions.items()
            if name in names and value is not None
        ]
        if candidates:
            rank, _, value = min(candidates)
            unit_ms = UNITS_MS.get(names[rank])
            settings[setting] = value if unit_ms is None else str(int(value) * unit_ms)
    return Retention.from_settings(settings)


def tightened(before: Retention, after: Retention) -> Retention | None:
    """Return the limits that have become stricter, or None."""

    def stricter(old: int, new: int) -> int:
        return new if new >= 0 and (old < 0 or new < old) else -1

    limits = Retention(
        stricter(before.max_age_ms, after.max_age_ms),
        stricter(before.max_bytes, after.max_bytes),
        after.is_compacted and not before.is_compacted,
    )
    return None if limits == (-1, -1, False) else limits


def describe_losses(
    cluster: Cluster, limits: Retention, partitions: Sequence[TopicPartition]
) -> Iterator[str]:
    """Yield what each limit deletes in these partitions, if anything."""
    topics = current_metadata(cluster, partitions)
    oldest_kept_ms = max(SystemClock().now_ms() - limits.max_age_ms, 0) if limits.max_age_ms >= 0 else 0
    ranges = resolve_target(
        cluster, topics, Target(time=oldest_kept_ms), None, readable_ends(cluster, topics)
    )
    require_leaders(topics, ranges)

    expired = {tp: span.target - span.first for tp, span in ranges.items() if span.target > span.first}
    if limits.max_age_ms >= 0 and expired:
        count = pluralize(sum(expired.values()), "record")
        yield f"up to {count} of {topic_names(expired)} (older than retention.ms={limits.max_age_ms})"

    if limits.max_bytes >= 0:
        sizes: dict[TopicPartition, int] = {}
        for leader in {each.leader_id for each in partitions_by_key(topics).values()}:
            sizes |= replica_sizes(describe_log_dirs(cluster, leader, partitions))
        if excess := {tp: size - limits.max_bytes for tp, size in sizes.items() if size > limits.max_bytes}:
            amount = format_bytes(sum(excess.values()))
            yield f"up to {amount} of {topic_names(excess)} (beyond retention.bytes={limits.max_bytes})"

    filled = [tp for tp, span in ranges.items() if span.end > span.first]
    if limits.is_compacted and filled:
        yield f"all but the latest record of each key in {topic_names(filled)}, and those without a key"


def topic_names(partitions: Collection[TopicPartition]) -> str:
    return join_first(sorted({topic for topic, _ in partitions}))
