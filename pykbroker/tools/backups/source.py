"""Read what a backup saves of a cluster besides its records."""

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
from pykbroker.tools.client.errors import CommandError, broker_error
from pykbroker.tools.client.group_descriptions import list_all_groups
from pykbroker.tools.client.group_offsets import fetch_offsets
from pykbroker.tools.client.group_requests import SHARE_TYPE
from pykbroker.tools.client.log_dir_requests import describe_log_dirs, replica_sizes
from pykbroker.tools.client.retention import RETENTION_SETTINGS
from pykbroker.tools.client.retention_changes import UNITS_MS
from pykbroker.tools.client.share_group_requests import start_offsets
from pykbroker.tools.client.topic_lookup import all_topics, topic_metadata
from wire.errors import ErrorCode
from wire.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from wire.messages.metadata import MetadataRequest

if TYPE_CHECKING:
    from wire.messages.describe_configs import DescribeConfigsResourceResult
    from wire.messages.metadata import MetadataResponseTopic

THROTTLES = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas")
EFFECTIVE_SETTINGS = (*RETENTION_SETTINGS, "delete.retention.ms")
TOPICS_PER_REQUEST = 200

GROUPS, ACLS, QUOTAS = PARTS = ("groups", "acls", "quotas")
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
            raise CommandError(f"{OFFSETS_TOPIC}-{partition.partition_index} has no leader")
    return {each.partition_index: (each.leader_id, each.leader_epoch) for each in topic.partitions}


def unreachable_leaders(cluster: Cluster, topics: Iterable[MetadataResponseTopic]) -> dict[int, CommandError]:
    """Return the leaders that do not respond. The cluster lists a failed broker until its session has expired."""
    errors = {}
    for leader in {each.leader_id for topic in topics for each in topic.partitions if each.leader_id >= 0}:
        try:
            cluster.send(MetadataRequest(topics=[]), leader)
        except CommandError as error:
            errors[leader] = error
    return errors


def read_offsets(cluster: Cluster) -> dict[str, list[SavedOffset]]:
    """Return the offsets of all groups, by topic."""
    coordinators_before = read_coordinators(cluster)
    groups = list_all_groups(cluster)
    # A broker lists only the groups that it coordinates at that moment.
    if coordinators_before and coordinators_before != read_coordinators(cluster):
        raise CommandError("a group coordinator has changed while the groups were listed")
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
