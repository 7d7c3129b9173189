"""Read the state of a cluster, besides its records, that a backup saves or a restore checks."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.core.cluster.topics import OFFSETS_TOPIC, is_internal
from pykbroker.core.security.acls import AclFilter
from pykbroker.tools.backups.manifest import SavedOffset
from pykbroker.tools.client.acl_requests import Acl, describe_acls
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import OVERRIDE_SOURCES, TOPIC
from pykbroker.tools.client.errors import BrokerUnavailable, CommandError, broker_error
from pykbroker.tools.client.group_descriptions import ListedGroup, list_all_groups
from pykbroker.tools.client.group_offsets import fetch_offsets
from pykbroker.tools.client.group_requests import SHARE_TYPE
from pykbroker.tools.client.log_dir_requests import describe_log_dirs, replica_sizes
from pykbroker.tools.client.retention import RETENTION_SETTINGS
from pykbroker.tools.client.retention_changes import UNITS_MS
from pykbroker.tools.client.share_group_requests import start_offsets
from pykbroker.tools.client.topic_lookup import (
    EARLIEST,
    LATEST,
    all_topics,
    await_leaders,
    list_offsets,
    partitions_by_key,
    require_leaders,
    topic_metadata,
)
from wire.errors import ErrorCode
from wire.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource

if TYPE_CHECKING:
    from wire.messages.describe_configs import DescribeConfigsResourceResult
    from wire.messages.metadata import MetadataResponseTopic

THROTTLES = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas")
MIN_ISR = "min.insync.replicas"
MAX_MESSAGE_BYTES = "max.message.bytes"
TIMESTAMP_TYPE = "message.timestamp.type"
TIMESTAMP_LIMITS = (
    "message.timestamp.before.max.ms",
    "message.timestamp.after.max.ms",
    "message.timestamp.difference.max.ms",  # before Kafka 4.0
)
EFFECTIVE_SETTINGS = (
    *RETENTION_SETTINGS,
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
    MAX_MESSAGE_BYTES,
    MIN_ISR,
    TIMESTAMP_TYPE,
    *TIMESTAMP_LIMITS,
)
"""The settings that decide which records a topic accepts and keeps. A backup saves them even if they are defaults."""
TOPICS_PER_REQUEST = 200

GROUPS, ACLS, QUOTAS, SCHEMAS = PARTS = ("groups", "acls", "quotas", "schemas")
"""What --without can leave out."""


class TopicConfig(NamedTuple):
    """A topic's settings.

    Attributes:
        overrides: Its own ones, without its throttles.
        values: The effective values of all.
        defaults: Their values without the overrides, as far as the broker has reported them.
    """

    overrides: dict[str, str]
    values: dict[str, str]
    defaults: dict[str, str]


def is_excluded(topic: str, patterns: Iterable[str]) -> bool:
    return is_internal(topic) or any(fnmatchcase(topic, pattern) for pattern in patterns)


def read_topics(cluster: Cluster) -> dict[str, MetadataResponseTopic]:
    return {topic.name or "": topic for topic in all_topics(cluster)}


def read_offset_ranges(cluster: Cluster, topic: MetadataResponseTopic) -> dict[int, range]:
    """Return the offsets of each partition. Raise CommandError if one does not get a leader."""
    bounds = []
    for time in (EARLIEST, LATEST):
        offsets = list_offsets(cluster, await_leaders(cluster, [topic]), time)
        require_leaders([topic], offsets)
        bounds.append(offsets)
    starts, ends = bounds
    return {key[1]: range(starts[key], end) for key, end in ends.items()}


def read_stored_topics(cluster: Cluster, node: int) -> set[str]:
    """Return the topics in a broker's log directories, including those that the user may not describe."""
    return {topic for topic, _ in replica_sizes(describe_log_dirs(cluster, node))}


def read_configs(
    cluster: Cluster, topics: Collection[str], with_defaults: bool = False
) -> dict[str, TopicConfig | CommandError]:
    """Return each topic's settings, or why they cannot be read."""
    resources = [
        DescribeConfigsResource(resource_type=TOPIC, resource_name=name, configuration_keys=None)
        for name in topics
    ]
    configs: dict[str, TopicConfig | CommandError] = {}
    for at in range(0, len(resources), TOPICS_PER_REQUEST):
        request = DescribeConfigsRequest(
            resources=resources[at : at + TOPICS_PER_REQUEST], include_synonyms=with_defaults
        )
        for row in cluster.send(request).results:
            name = row.resource_name
            if row.error_code:
                configs[name] = broker_error(
                    row.error_code, row.error_message, "its settings", "DESCRIBE_CONFIGS"
                )
            else:
                configs[name] = to_topic_config(row.configs)
    return configs


def to_topic_config(entries: Iterable[DescribeConfigsResourceResult]) -> TopicConfig:
    config = TopicConfig({}, {}, {})
    for entry in entries:
        if entry.value is None:
            continue
        config.values[entry.name] = entry.value
        if entry.config_source not in OVERRIDE_SOURCES[TOPIC]:
            config.defaults[entry.name] = entry.value
            continue
        if entry.name not in THROTTLES:
            config.overrides[entry.name] = entry.value
        for synonym in entry.synonyms:
            if synonym.source not in OVERRIDE_SOURCES[TOPIC] and synonym.value is not None:
                unit_ms = UNITS_MS.get(synonym.name)
                default = synonym.value if unit_ms is None else str(int(synonym.value) * unit_ms)
                config.defaults.setdefault(entry.name, default)
    return config


def read_coordinators(cluster: Cluster) -> dict[int, tuple[int, int]]:
    """Return the leader and its epoch for each partition of the offsets topic, if the user may describe that."""
    topic = topic_metadata(cluster, [OFFSETS_TOPIC])[OFFSETS_TOPIC]
    for partition in topic.partitions:
        if partition.leader_id < 0:
            raise transient_failure(f"{OFFSETS_TOPIC}-{partition.partition_index} has no leader")
    return {each.partition_index: (each.leader_id, each.leader_epoch) for each in topic.partitions}


def transient_failure(message: str) -> BrokerUnavailable:
    failure = BrokerUnavailable(message)
    failure.is_transient = True
    return failure


def await_brokers(cluster: Cluster, wanted_count: int) -> int:
    """Return the number of live brokers. If that is below `wanted_count`, first wait for those that may be restarting."""

    def count_brokers(_is_retry: bool) -> int:
        cluster.refresh()
        live = set(cluster.nodes())
        if len(live) < wanted_count:
            partitions = partitions_by_key(all_topics(cluster)).values()
            if absent := {node for each in partitions for node in each.replica_nodes} - live:
                raise transient_failure(f"broker {min(absent)} is not available")
        return len(live)

    try:
        return cluster.repeat_read(count_brokers)
    except BrokerUnavailable:
        return len(cluster.nodes())


def read_offsets(cluster: Cluster) -> dict[str, list[SavedOffset]]:
    """Return the offsets of all groups, by topic."""

    def list_groups(_is_retry: bool) -> list[ListedGroup]:
        coordinators_before = read_coordinators(cluster)
        groups = list_all_groups(cluster)
        # A broker lists only the groups that it coordinates at that moment.
        if coordinators_before and coordinators_before != read_coordinators(cluster):
            raise transient_failure("a group coordinator has changed while the groups were listed")
        return groups

    groups = cluster.repeat_read(list_groups)
    share_groups = {each.name for each in groups if SHARE_TYPE in (each.type, each.protocol_type)}
    coordinators = {each.name: each.coordinator for each in groups if each.name not in share_groups}
    commits = fetch_offsets(cluster, coordinators) if coordinators else {}
    commits |= {name: start_offsets(cluster, name, skip_errors=False) for name in share_groups}

    by_topic = defaultdict(list)
    for group, offsets in sorted(commits.items()):
        for (topic, number), commit in sorted(offsets.items()):
            by_topic[topic].append(
                SavedOffset(group, number, commit.offset, commit.metadata, group in share_groups)
            )
    return by_topic


def read_acls(cluster: Cluster) -> list[Acl] | None:
    """Return all ACLs, or None if the cluster has no authorizer."""
    try:
        return describe_acls(cluster, AclFilter())
    except CommandError as error:
        if error.code is not ErrorCode.SECURITY_DISABLED:
            raise
        return None
