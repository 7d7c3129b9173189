"""Config requests for topics, brokers and groups: DescribeConfigs and IncrementalAlterConfigs."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, require_success
from pykbroker.tools.client.topic_lookup import unknown_topic_error
from wire.errors import ErrorCode
from wire.messages.describe_configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
)
from wire.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from wire.messages.list_config_resources import ListConfigResourcesRequest

if TYPE_CHECKING:
    from wire.messages.describe_configs import DescribeConfigsResult
    from wire.messages.incremental_alter_configs import AlterConfigsResourceResponse

TOPIC, BROKER, LOGGER, CLIENT_METRICS, GROUP = 2, 4, 8, 16, 32
"""Kafka's config resource types."""

RESOURCE_NAMES = {
    TOPIC: "topic",
    BROKER: "broker",
    LOGGER: "broker-logger",
    GROUP: "group",
    CLIENT_METRICS: "client-metrics",
}
RESOURCE_TYPES = {name: number for number, name in RESOURCE_NAMES.items()}
SET, DELETE = 0, 1


DEFAULT = "default"
CLUSTER_DEFAULT = "all brokers"

SOURCES = {
    1: "topic",
    2: "broker",
    3: CLUSTER_DEFAULT,
    4: "broker's file",
    5: DEFAULT,
    6: "logger",
    7: "client metrics",
    8: "group",
}
"""The names of Kafka's config sources. They appear in JSON output."""

OVERRIDE_SOURCES = {TOPIC: (1,), BROKER: (2, 3), LOGGER: (6,), GROUP: (8,), CLIENT_METRICS: (7,)}
"""For each resource type, the sources that are overrides of the resource itself."""


class Config(NamedTuple):
    """The effective value of a setting. Kafka counterpart: ConfigEntry.

    Attributes:
        is_override: The value was set for this resource.
        synonyms: The name, value and source of each definition, in order of precedence.
        doc: The broker's documentation of the setting, if it was requested.
    """

    name: str
    value: str | None
    source: str
    is_override: bool
    is_sensitive: bool
    synonyms: Sequence[tuple[str, str | None, int]]
    doc: str | None = None


def target_node(kind: int, name: str) -> int | None:
    """Return the broker that must receive a request for this resource, or None if any broker can."""
    if kind not in (BROKER, LOGGER) or not name:
        return None
    if not (name.isascii() and name.isdigit()):
        raise CommandError(f"broker {name}: a broker ID is a number, such as 0", exit_code=2)
    return int(name)


def list_config_resources(cluster: Cluster, kind: int) -> list[str]:
    """List the groups or client metrics subscriptions that have settings, including groups that do not exist yet.

    The list is empty if the broker does not support the request.
    """
    version = cluster.negotiated_version(ListConfigResourcesRequest)
    if version is None or (version == 0 and kind != CLIENT_METRICS):
        return []
    response = cluster.send(ListConfigResourcesRequest(resource_types=[kind]))
    require_success(response, f"cannot list the {RESOURCE_NAMES[kind]} settings", "DESCRIBE_CONFIGS")
    return sorted(row.resource_name for row in response.config_resources if row.resource_type == kind)


def describe_configs(cluster: Cluster, kind: int, name: str, with_doc: bool = False) -> list[Config]:
    """Return the settings of a resource, in the broker's order."""
    resource = DescribeConfigsResource(resource_type=kind, resource_name=name, configuration_keys=None)
    node = target_node(kind, name)
    request = DescribeConfigsRequest(
        resources=[resource], include_synonyms=True, include_documentation=with_doc
    )
    response = cluster.send(request, node)
    (row,) = response.results
    check_result(cluster, row, kind, name, "DESCRIBE_CONFIGS")
    return [
        Config(
            each.name,
            "(hidden)" if each.is_sensitive else each.value,
            SOURCES.get(each.config_source, "unknown"),
            each.config_source in OVERRIDE_SOURCES[kind],
            each.is_sensitive,
            [(row.name, row.value, row.source) for row in each.synonyms],
            each.documentation,
        )
        for each in row.configs
    ]


def alter_configs(
    cluster: Cluster, kind: int, name: str, changes: Mapping[str, str | None], dry_run: bool = False
) -> None:
    """Set each setting to its value, or reset it to the default if the value is None."""
    resource = resource_with_changes(kind, name, changes)
    request = IncrementalAlterConfigsRequest(resources=[resource], validate_only=dry_run)
    node = target_node(kind, name)
    response = cluster.send(request, node)
    for row in response.responses:
        check_result(cluster, row, kind, name, "ALTER_CONFIGS")


def describe_topic_configs(
    cluster: Cluster, topics: Iterable[str], names: Sequence[str]
) -> dict[str, dict[str, str]]:
    """Return some settings of many topics, without the topics that no longer exist."""
    resources = [
        DescribeConfigsResource(resource_type=TOPIC, resource_name=topic, configuration_keys=names)
        for topic in topics
    ]
    values = {}
    for row in cluster.send(DescribeConfigsRequest(resources=resources)).results:
        if row.error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            require_success(row, f"topic {row.resource_name}", "DESCRIBE_CONFIGS")
            values[row.resource_name] = {each.name: each.value or "" for each in row.configs}
    return values


def alter_topic_configs(cluster: Cluster, changes: Mapping[str, Mapping[str, str | None]]) -> None:
    """Like `alter_configs`, for many topics in one request. A topic that no longer exists is skipped."""
    resources = [resource_with_changes(TOPIC, topic, each) for topic, each in changes.items()]
    for row in cluster.send(IncrementalAlterConfigsRequest(resources=resources)).responses:
        if row.error_code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            require_success(row, f"topic {row.resource_name}", "ALTER_CONFIGS")


def resource_with_changes(kind: int, name: str, changes: Mapping[str, str | None]) -> AlterConfigsResource:
    rows = [
        AlterableConfig(name=setting, config_operation=DELETE if value is None else SET, value=value)
        for setting, value in changes.items()
    ]
    return AlterConfigsResource(resource_type=kind, resource_name=name, configs=rows)


def check_result(
    cluster: Cluster,
    row: DescribeConfigsResult | AlterConfigsResourceResponse,
    kind: int,
    name: str,
    needs: str,
) -> None:
    """Raise CommandError if the result has an error. For an unknown topic, suggest the closest name."""
    if kind == TOPIC and row.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        raise unknown_topic_error(cluster, name)
    require_success(row, f"{RESOURCE_NAMES[kind]} {name}".rstrip(), needs)
