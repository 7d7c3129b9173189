"""Helpers that send a topic or config request for one resource and return its result, errors included.

The constants are Kafka's ConfigResource.Type, AlterConfigOp.OpType and ConfigSource.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from pykbroker_conformance.frame.brokers import eventually
from pykbroker_conformance.frame.kafka import Kafka
from pykbroker_conformance.frame.setup_steps import setup_step
from wire.messages import alter_configs, incremental_alter_configs
from wire.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreateTopicsRequest,
)
from wire.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from wire.messages.metadata import MetadataRequest, MetadataRequestTopic

TOPIC = 2
BROKER = 4
BROKER_LOGGER = 8
CLIENT_METRICS = 16
GROUP_CONFIG = 32
SET, DELETE, APPEND, SUBTRACT = range(4)
TOPIC_CONFIG, DYNAMIC_BROKER, DYNAMIC_DEFAULT_BROKER, STATIC_BROKER, DEFAULT = range(1, 6)
DYNAMIC_LOGGER, DYNAMIC_CLIENT_METRICS, DYNAMIC_GROUP = range(6, 9)
OPERATIONS_OMITTED = -(2**31)
CONFIG_APIS = (incremental_alter_configs.IncrementalAlterConfigsRequest, DescribeConfigsRequest)


def new_topic(
    name: str,
    partitions: int = 1,
    replicas: int = 1,
    *,
    assigned: list[list[int]] | dict[int, list[int]] | None = None,
    configs: list[tuple[str, str | None]] | None = None,
) -> Any:
    """Build a CreateTopics entry. `assigned` lists each partition's brokers, and requires both counts to be -1."""
    pairs = assigned.items() if isinstance(assigned, dict) else enumerate(assigned or ())
    return CreatableTopic(
        name=name,
        num_partitions=partitions,
        replication_factor=replicas,
        assignments=[CreatableReplicaAssignment(partition_index=i, broker_ids=ids) for i, ids in pairs],
        configs=[CreatableTopicConfig(name=key, value=value) for key, value in configs or ()],
    )


def create(kafka: Kafka, *topics: Any, validate_only: bool = False, timeout_ms: int = 10_000) -> list[Any]:
    """Send CreateTopics, register the new topics for cleanup, and return the results."""
    request = CreateTopicsRequest(topics=list(topics), timeout_ms=timeout_ms, validate_only=validate_only)
    timeout_s = max(timeout_ms, 10_000) / 1000 + 5  # The broker's own timeout must come first.
    rows: list[Any] = kafka.request(request, timeout_s=timeout_s).topics
    for row in rows:
        if row.error_code == 0 and not validate_only:
            kafka.broker_info.register_topic(row.name, bytes(row.topic_id))
    return rows


def create_one(kafka: Kafka, name: str, *args: Any, validate_only: bool = False, **options: Any) -> Any:
    """Create one topic from the arguments of `new_topic`."""
    (row,) = create(kafka, new_topic(name, *args, **options), validate_only=validate_only)
    return row


def topic_row(kafka: Kafka, name: str, to: int | None = None) -> Any:
    """Return a topic's metadata without auto-creating it."""
    request = MetadataRequest(topics=[MetadataRequestTopic(name=name)], allow_auto_topic_creation=False)
    (row,) = kafka.request(request, to=to).topics
    return row


def describe(
    kafka: Kafka,
    kind: int,
    name: str,
    keys: list[str] | None = None,
    *,
    to: int | None = None,
    **include: bool,
) -> Any:
    """Send DescribeConfigs. `include` accepts `synonyms` and `documentation`."""
    resource = DescribeConfigsResource(resource_type=kind, resource_name=name, configuration_keys=keys)
    request = DescribeConfigsRequest(
        resources=[resource], **{f"include_{key}": value for key, value in include.items()}
    )
    (row,) = kafka.request(request, to=_broker_of(kind, name, to)).results
    return row


def entry(kafka: Kafka, kind: int, name: str, key: str, **options: Any) -> Any:
    """Return the DescribeConfigs entry of one setting."""
    row = describe(kafka, kind, name, [key], **options)
    assert row.error_code == 0, row.error_message
    (config,) = row.configs
    return config


def wait_value(kafka: Kafka, kind: int, name: str, key: str, value: str | None) -> None:
    """Wait until DescribeConfigs shows this value. Changes reach the brokers asynchronously."""
    eventually(lambda: entry(kafka, kind, name, key).value == value)


def alteration(
    kind: int, name: str, *changes: tuple[str, int, str | None], validate_only: bool = False
) -> Any:
    """Build an IncrementalAlterConfigs request from (name, operation, value) changes."""
    resource = incremental_alter_configs.AlterConfigsResource(
        resource_type=kind,
        resource_name=name,
        configs=[
            incremental_alter_configs.AlterableConfig(name=key, config_operation=operation, value=value)
            for key, operation, value in changes
        ],
    )
    return incremental_alter_configs.IncrementalAlterConfigsRequest(
        resources=[resource], validate_only=validate_only
    )


def alter(
    kafka: Kafka, kind: int, name: str, *changes: tuple[str, int, str | None], validate_only: bool = False
) -> Any:
    """Send IncrementalAlterConfigs."""
    request = alteration(kind, name, *changes, validate_only=validate_only)
    (row,) = kafka.request(request, to=_broker_of(kind, name)).responses
    return row


@setup_step("change a setting")
def override(kafka: Kafka, kind: int, name: str, settings: dict[str, Any]) -> None:
    """Set settings of a resource, or delete those that are None, and wait until every broker describes the result."""
    changes = [
        (key, DELETE, None) if value is None else (key, SET, str(value)) for key, value in settings.items()
    ]
    result = alter(kafka, kind, name, *changes)
    assert result.error_code == 0, result.error_message
    own = _source_of_overrides(kind, name)

    def overrides(node: int) -> dict[str, Any]:
        configs = describe(kafka, kind, name, to=node).configs
        return {
            each.name: each.value for each in configs if each.name in settings and each.config_source == own
        }

    expected = {key: value for key, _, value in changes if value is not None}
    is_one_broker = kind == BROKER and name
    nodes = [int(name)] if is_one_broker else list(kafka.nodes)
    for node in nodes:
        eventually(lambda node=node: overrides(node) == expected)


def _source_of_overrides(kind: int, name: str) -> int:
    sources = {TOPIC: TOPIC_CONFIG, GROUP_CONFIG: DYNAMIC_GROUP, CLIENT_METRICS: DYNAMIC_CLIENT_METRICS}
    if kind in sources:
        return sources[kind]
    return DYNAMIC_BROKER if name else DYNAMIC_DEFAULT_BROKER


@contextmanager
def overridden(kafka: Kafka, kind: int, name: str, key: str, value: Any) -> Iterator[None]:
    """Set a setting with `override`, and delete it on exit. A resource that the case does not own needs `Exclusive`."""
    override(kafka, kind, name, {key: value})
    try:
        yield
    finally:
        override(kafka, kind, name, {key: None})


def replace(
    kafka: Kafka, kind: int, name: str, *configs: tuple[str, str | None], validate_only: bool = False
) -> Any:
    """Send AlterConfigs, which replaces all the resource's settings."""
    resource = alter_configs.AlterConfigsResource(
        resource_type=kind,
        resource_name=name,
        configs=[alter_configs.AlterableConfig(name=key, value=value) for key, value in configs],
    )
    request = alter_configs.AlterConfigsRequest(resources=[resource], validate_only=validate_only)
    (row,) = kafka.request(request, to=_broker_of(kind, name)).responses
    return row


def _broker_of(kind: int, name: str, to: int | None = None) -> int | None:
    """Route a request for a broker's settings to that broker."""
    names_a_broker = kind in (BROKER, BROKER_LOGGER) and name.isdecimal()
    return int(name) if to is None and names_a_broker else to
