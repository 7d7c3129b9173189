"""IncrementalAlterConfigs and AlterConfigs for topics: operations, validation and per-resource atomicity."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker_conformance.frame import ClusterChanges, Kafka, Setting, Topic, case, eventually
from pykbroker_conformance.frame.admin import (
    APPEND,
    BROKER,
    BROKER_LOGGER,
    CLIENT_METRICS,
    DEFAULT,
    DELETE,
    GROUP_CONFIG,
    SET,
    SUBTRACT,
    TOPIC,
    TOPIC_CONFIG,
    alter,
    alteration,
    entry,
    replace,
    wait_value,
)
from wire.errors import ErrorCode
from wire.messages import alter_configs, incremental_alter_configs
from wire.messages.alter_configs import AlterConfigsRequest
from wire.messages.describe_configs import DescribeConfigsRequest
from wire.messages.incremental_alter_configs import IncrementalAlterConfigsRequest

FEATURE = "alter configs"
WHY = "KIP-339; ConfigurationControlManager.incrementalAlterConfigs"
ALSO = (DescribeConfigsRequest,)
RETENTION, POLICY = "retention.ms", "cleanup.policy"
WEEK_MS = "604800000"


def shown(kafka: Kafka, topic: Topic, key: str = RETENTION) -> tuple[str | None, int]:
    found = entry(kafka, TOPIC, topic.name, key)
    return found.value, found.config_source


def unchanged(kafka: Kafka, topic: Topic) -> None:
    """Assert that a rejected change was not applied, by waiting until a later change is visible."""
    assert alter(kafka, TOPIC, topic.name, ("segment.ms", SET, "12345")).error_code == 0
    wait_value(kafka, TOPIC, topic.name, "segment.ms", "12345")
    assert shown(kafka, topic) == (WEEK_MS, DEFAULT)


# --- operations


@case(IncrementalAlterConfigsRequest, versions="latest", feature=FEATURE, why=WHY, also=ALSO, line="4.x")
def test_several_at_once(kafka: Kafka) -> None:
    """Concurrent changes to different configs of one topic are all applied. Kafka 3.9 loses some of them."""
    topic = kafka.topic()
    wanted = {
        "retention.ms": "7200000",
        "segment.ms": "12345",
        "retention.bytes": "1000000",
        "file.delete.delay.ms": "7",
    }
    requests = [alteration(TOPIC, topic.name, (key, SET, value)) for key, value in wanted.items()]
    clients = [kafka.connection(about=request) for request in requests]
    for client, request in zip(clients, requests, strict=True):
        client.send(request)
    assert [client.receive().responses[0].error_code for client in clients] == [0] * len(wanted)
    for key, value in wanted.items():
        wait_value(kafka, TOPIC, topic.name, key, value)


@case(IncrementalAlterConfigsRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_set(kafka: Kafka) -> None:
    """SET overrides a config for the topic."""
    topic = kafka.topic()
    row = alter(kafka, TOPIC, topic.name, (RETENTION, SET, "99"))
    assert (row.error_code, row.resource_type, row.resource_name) == (0, TOPIC, topic.name)
    assert not row.error_message
    eventually(lambda: shown(kafka, topic) == ("99", TOPIC_CONFIG))


@case(IncrementalAlterConfigsRequest, feature=FEATURE, why="KIP-339", also=ALSO)
def test_others_stay(kafka: Kafka) -> None:
    """Configs that the request does not name keep their values."""
    topic = kafka.topic(retention_ms=77)
    assert alter(kafka, TOPIC, topic.name, ("segment.ms", SET, "99")).error_code == 0
    wait_value(kafka, TOPIC, topic.name, "segment.ms", "99")
    assert shown(kafka, topic) == ("77", TOPIC_CONFIG)


@pytest.mark.parametrize("value", [None, "5"])
@case(IncrementalAlterConfigsRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_delete(kafka: Kafka, value: str | None) -> None:
    """DELETE restores the default and ignores the value in the request."""
    topic = kafka.topic(retention_ms=77)
    assert alter(kafka, TOPIC, topic.name, (RETENTION, DELETE, value)).error_code == 0
    eventually(lambda: shown(kafka, topic) == (WEEK_MS, DEFAULT))


@pytest.mark.parametrize("key", [RETENTION, "no.such.config"])
@case(IncrementalAlterConfigsRequest, feature=FEATURE, why=WHY)
def test_delete_what_is_not_set(kafka: Kafka, key: str) -> None:
    """DELETE succeeds for a config that is not set, even if its name is unknown."""
    assert alter(kafka, TOPIC, kafka.topic().name, (key, DELETE, None)).error_code == 0


@pytest.mark.parametrize(
    ("before", "operation", "value", "after"),
    [
        (None, APPEND, "compact", "delete,compact"),
        ("compact", APPEND, "delete", "compact,delete"),
        ("compact", APPEND, "compact", "compact"),
        (None, APPEND, "compact,delete", "delete,compact"),
        ("compact,delete", SUBTRACT, "compact", "delete"),
        ("compact,delete", SUBTRACT, "delete", "compact"),
        ("delete", SUBTRACT, "compact", "delete"),
        (None, SUBTRACT, "compact", "delete"),
    ],
)
@case(IncrementalAlterConfigsRequest, versions="latest", feature=FEATURE, why=WHY, also=ALSO)
def test_lists(kafka: Kafka, before: str | None, operation: int, value: str, after: str) -> None:
    """APPEND adds missing items to a list config and SUBTRACT removes items. An unset list starts from its default."""
    topic = kafka.topic(**({} if before is None else {"cleanup_policy": before}))
    assert alter(kafka, TOPIC, topic.name, (POLICY, operation, value)).error_code == 0
    eventually(lambda: shown(kafka, topic, POLICY) == (after, TOPIC_CONFIG))


@pytest.mark.parametrize("operation", [APPEND, SUBTRACT], ids=["append", "subtract"])
@case(IncrementalAlterConfigsRequest, feature=FEATURE, why=WHY)
def test_list_operation_on_another_type(kafka: Kafka, operation: int) -> None:
    """APPEND and SUBTRACT return INVALID_CONFIG for a config that is not a list."""
    row = alter(kafka, TOPIC, kafka.topic().name, (RETENTION, operation, "1"))
    assert row.error_code == ErrorCode.INVALID_CONFIG
    assert row.error_message


@case(IncrementalAlterConfigsRequest, feature=FEATURE, why="ConfigDef.ValidList")
def test_append_invalid_element(kafka: Kafka) -> None:
    """APPEND returns INVALID_CONFIG if the resulting list is invalid."""
    row = alter(kafka, TOPIC, kafka.topic().name, (POLICY, APPEND, "forget"))
    assert row.error_code == ErrorCode.INVALID_CONFIG


@pytest.mark.parametrize("operation", [SET, APPEND, SUBTRACT], ids=["set", "append", "subtract"])
@case(IncrementalAlterConfigsRequest, feature=FEATURE, why="ConfigAdminManager.preprocess")
def test_null_value(kafka: Kafka, operation: int) -> None:
    """SET, APPEND and SUBTRACT return INVALID_REQUEST for a null value."""
    row = alter(kafka, TOPIC, kafka.topic().name, (POLICY, operation, None))
    assert row.error_code == ErrorCode.INVALID_REQUEST


@pytest.mark.parametrize("operation", [4, 127, -1])
@case(
    IncrementalAlterConfigsRequest,
    versions="latest",
    feature=FEATURE,
    why="AlterConfigOp.OpType.forId",
    differs="unknown-config-operation",
)
def test_unknown_operation(kafka: Kafka, operation: int) -> None:
    """An unknown operation returns INVALID_REQUEST or, as in Kafka, UNKNOWN_SERVER_ERROR."""
    row = alter(kafka, TOPIC, kafka.topic().name, (RETENTION, operation, "1"))
    assert row.error_code in (ErrorCode.UNKNOWN_SERVER_ERROR, ErrorCode.INVALID_REQUEST)


# --- validation


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("no.such.config", "1"),
        ("", "1"),
        ("log.retention.ms", "1"),
        (RETENTION, "soon"),
        (RETENTION, ""),
        (RETENTION, "-2"),
        ("segment.bytes", "13"),
        ("min.insync.replicas", "0"),
        (POLICY, "forget"),
        ("compression.type", "rar"),
        ("preallocate", "maybe"),
    ],
)
@case(IncrementalAlterConfigsRequest, versions="latest", feature=FEATURE, why="LogConfig.validate", also=ALSO)
def test_invalid(kafka: Kafka, key: str, value: str) -> None:
    """An unknown config name or an invalid value returns INVALID_CONFIG with an error message."""
    row = alter(kafka, TOPIC, kafka.topic().name, (key, SET, value))
    assert row.error_code == ErrorCode.INVALID_CONFIG
    assert row.error_message


@case(IncrementalAlterConfigsRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_all_or_nothing(kafka: Kafka) -> None:
    """If one change to a resource is invalid, the broker applies none of that resource's changes."""
    topic = kafka.topic()
    row = alter(kafka, TOPIC, topic.name, (RETENTION, SET, "99"), ("segment.bytes", SET, "x"))
    assert row.error_code == ErrorCode.INVALID_CONFIG
    unchanged(kafka, topic)


@pytest.mark.parametrize("second", [SET, DELETE], ids=["set", "delete"])
@case(IncrementalAlterConfigsRequest, feature=FEATURE, why="ConfigAdminManager.preprocess", also=ALSO)
def test_key_twice(kafka: Kafka, second: int) -> None:
    """A duplicate config name within a resource returns INVALID_REQUEST and changes nothing."""
    topic = kafka.topic()
    row = alter(kafka, TOPIC, topic.name, (RETENTION, SET, "1"), (RETENTION, second, "2"))
    assert row.error_code == ErrorCode.INVALID_REQUEST
    unchanged(kafka, topic)


@case(IncrementalAlterConfigsRequest, feature=FEATURE, why=WHY)
def test_unknown_topic(kafka: Kafka) -> None:
    """An unknown topic returns UNKNOWN_TOPIC_OR_PARTITION."""
    name = kafka.name("topic")
    row = alter(kafka, TOPIC, name, (RETENTION, SET, "1"))
    assert (row.error_code, row.resource_name) == (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, name)


@case(IncrementalAlterConfigsRequest, feature=FEATURE, why="ControllerConfigurationValidator")
def test_empty_topic(kafka: Kafka) -> None:
    """An empty topic name returns INVALID_REQUEST, because topics have no default resource."""
    assert alter(kafka, TOPIC, "", (RETENTION, SET, "1")).error_code == ErrorCode.INVALID_REQUEST


@case(IncrementalAlterConfigsRequest, feature=FEATURE, why="ControllerConfigurationValidator")
def test_illegal_topic(kafka: Kafka) -> None:
    """An invalid topic name returns INVALID_TOPIC_EXCEPTION, or UNKNOWN_TOPIC_OR_PARTITION in ZooKeeper mode."""
    code = alter(kafka, TOPIC, "a b", (RETENTION, SET, "1")).error_code
    assert code in kafka.by_mode(
        zookeeper=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, kraft=ErrorCode.INVALID_TOPIC_EXCEPTION
    )


@case(IncrementalAlterConfigsRequest, feature=FEATURE, why=WHY)
def test_no_changes(kafka: Kafka) -> None:
    """An empty list of changes succeeds for an existing topic and returns UNKNOWN_TOPIC_OR_PARTITION for an unknown one."""
    assert alter(kafka, TOPIC, kafka.topic().name).error_code == 0
    assert alter(kafka, TOPIC, kafka.name("topic")).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


@pytest.mark.parametrize("kind", [0, 1, 3, 64, -1])
@case(IncrementalAlterConfigsRequest, versions="latest", feature=FEATURE, why="ConfigAdminManager.preprocess")
def test_unknown_kind(kafka: Kafka, kind: int) -> None:
    """An unknown resource type returns INVALID_REQUEST, and the response echoes the type."""
    row = alter(kafka, kind, "x", ("a", SET, "1"))
    assert (row.error_code, row.resource_type) == (ErrorCode.INVALID_REQUEST, kind)


@case(IncrementalAlterConfigsRequest, feature=FEATURE, why="KIP-339", also=ALSO)
def test_validate_only(kafka: Kafka) -> None:
    """With validate_only, a valid change succeeds, an invalid one returns its error, and neither is applied."""
    topic = kafka.topic()
    assert alter(kafka, TOPIC, topic.name, (RETENTION, SET, "99"), validate_only=True).error_code == 0
    row = alter(kafka, TOPIC, topic.name, (RETENTION, SET, "x"), validate_only=True)
    assert row.error_code == ErrorCode.INVALID_CONFIG
    unchanged(kafka, topic)


# --- several resources


def change_many(kafka: Kafka, *topics: str) -> list[Any]:
    change = incremental_alter_configs.AlterableConfig(name=RETENTION, config_operation=SET, value="99")
    resources = [
        incremental_alter_configs.AlterConfigsResource(
            resource_type=TOPIC, resource_name=name, configs=[change]
        )
        for name in topics
    ]
    rows: list[Any] = kafka.request(IncrementalAlterConfigsRequest(resources=resources)).responses
    return rows


@case(IncrementalAlterConfigsRequest, feature=FEATURE, why=WHY, also=ALSO)
def test_errors_are_per_entry(kafka: Kafka) -> None:
    """An error for one resource does not affect the other resources in the request."""
    topic, unknown = kafka.topic(), kafka.name("topic")
    rows = {row.resource_name: row.error_code for row in change_many(kafka, unknown, topic.name)}
    assert rows == {unknown: ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, topic.name: 0}
    wait_value(kafka, TOPIC, topic.name, RETENTION, "99")


@case(IncrementalAlterConfigsRequest, feature=FEATURE, why="ConfigAdminManager.preprocess", also=ALSO)
def test_resource_twice(kafka: Kafka) -> None:
    """A duplicate resource returns INVALID_REQUEST for each occurrence and changes nothing."""
    topic = kafka.topic()
    assert [row.error_code for row in change_many(kafka, topic.name, topic.name)] == [42, 42]
    unchanged(kafka, topic)


@case(IncrementalAlterConfigsRequest, AlterConfigsRequest, feature=FEATURE, why=WHY)
def test_none(kafka: Kafka, api: Any) -> None:
    """A request with no resources gets a response with no resources."""
    assert list(kafka.request(api(resources=[])).responses) == []


# --- AlterConfigs


@case(AlterConfigsRequest, feature="replace configs", why="KIP-133", also=ALSO)
def test_replace(kafka: Kafka) -> None:
    """AlterConfigs sets the configs in the request and resets all others to their defaults."""
    topic = kafka.topic(segment_ms=77)
    row = replace(kafka, TOPIC, topic.name, (RETENTION, "99"))
    assert (row.error_code, row.resource_type, row.resource_name) == (0, TOPIC, topic.name)
    eventually(lambda: shown(kafka, topic) == ("99", TOPIC_CONFIG))
    assert shown(kafka, topic, "segment.ms") == (WEEK_MS, DEFAULT)


@case(AlterConfigsRequest, feature="replace configs", why="KIP-133", also=ALSO)
def test_replace_by_nothing(kafka: Kafka) -> None:
    """AlterConfigs with an empty config list removes the topic's overrides."""
    topic = kafka.topic(retention_ms=77)
    assert replace(kafka, TOPIC, topic.name).error_code == 0
    eventually(lambda: shown(kafka, topic) == (WEEK_MS, DEFAULT))


@case(AlterConfigsRequest, feature="replace configs", why="ConfigAdminManager.preprocess", also=ALSO)
def test_replace_with_null(kafka: Kafka) -> None:
    """A null value returns INVALID_REQUEST and changes nothing."""
    topic = kafka.topic()
    assert replace(kafka, TOPIC, topic.name, (RETENTION, None)).error_code == ErrorCode.INVALID_REQUEST
    unchanged(kafka, topic)


@case(AlterConfigsRequest, feature="replace configs", why="ConfigAdminManager.preprocess", also=ALSO)
def test_replace_key_twice(kafka: Kafka) -> None:
    """A duplicate config name returns INVALID_REQUEST and changes nothing."""
    topic = kafka.topic()
    row = replace(kafka, TOPIC, topic.name, (RETENTION, "1"), (RETENTION, "2"))
    assert row.error_code == ErrorCode.INVALID_REQUEST
    unchanged(kafka, topic)


@pytest.mark.parametrize(("key", "value"), [("no.such", "1"), (RETENTION, "x"), (RETENTION, "-2")])
@case(AlterConfigsRequest, feature="replace configs", why="LogConfig.validate", also=ALSO)
def test_replace_by_invalid(kafka: Kafka, key: str, value: str) -> None:
    """An unknown config name or an invalid value returns INVALID_CONFIG and keeps the existing overrides."""
    topic = kafka.topic(retention_ms=77)
    assert replace(kafka, TOPIC, topic.name, (key, value)).error_code == ErrorCode.INVALID_CONFIG
    assert shown(kafka, topic) == ("77", TOPIC_CONFIG)


@case(AlterConfigsRequest, feature="replace configs", why="KIP-133", also=ALSO)
def test_replace_validate_only(kafka: Kafka) -> None:
    """With validate_only, AlterConfigs succeeds and changes nothing."""
    topic = kafka.topic()
    assert replace(kafka, TOPIC, topic.name, (RETENTION, "99"), validate_only=True).error_code == 0
    unchanged(kafka, topic)


@case(AlterConfigsRequest, feature="replace configs", why="KIP-133")
def test_replace_of_unknown_topic(kafka: Kafka) -> None:
    """An unknown topic returns UNKNOWN_TOPIC_OR_PARTITION."""
    row = replace(kafka, TOPIC, kafka.name("topic"), (RETENTION, "1"))
    assert row.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


@pytest.mark.parametrize("kind", [0, 3, BROKER_LOGGER, 99])
@case(AlterConfigsRequest, versions="latest", feature="replace configs", why="ConfigAdminManager.preprocess")
def test_replace_of_unknown_kind(kafka: Kafka, kind: int) -> None:
    """AlterConfigs returns INVALID_REQUEST for an unknown resource type and for BROKER_LOGGER, which is incremental only."""
    if kind == BROKER_LOGGER:
        kafka.require(ClusterChanges())
    assert replace(kafka, kind, str(min(kafka.nodes)), ("a", "1")).error_code == ErrorCode.INVALID_REQUEST


@case(
    AlterConfigsRequest,
    feature="replace configs",
    why="DynamicBrokerConfig.validate",
    needs=(ClusterChanges(),),
)
def test_replace_read_only(kafka: Kafka) -> None:
    """Altering a read-only broker config returns INVALID_REQUEST."""
    row = replace(kafka, BROKER, str(min(kafka.nodes)), ("broker.id", "5"))
    assert row.error_code == ErrorCode.INVALID_REQUEST


@case(
    AlterConfigsRequest,
    versions="latest",
    feature="replace configs",
    why="ConfigAdminManager.preprocess",
    differs="alter-configs-duplicate-resource",
)
def test_replace_resource_twice(kafka: Kafka) -> None:
    """A duplicate resource changes nothing. The broker returns INVALID_REQUEST for each or, like Kafka, never responds."""
    topic = kafka.topic()
    config = alter_configs.AlterableConfig(name=RETENTION, value="99")
    resource = alter_configs.AlterConfigsResource(
        resource_type=TOPIC, resource_name=topic.name, configs=[config]
    )
    connection = kafka.connection()
    connection.send(AlterConfigsRequest(resources=[resource] * 2))
    if not connection.silent(0.3):
        assert [row.error_code for row in connection.receive().responses] == [ErrorCode.INVALID_REQUEST] * 2
    unchanged(kafka, topic)


@case(IncrementalAlterConfigsRequest, versions="latest", feature=FEATURE, why="KAFKA-19875", also=ALSO)
def test_repeated_cleanup_policy(kafka: Kafka) -> None:
    """cleanup.policy may repeat a value."""
    topic = kafka.topic()
    assert alter(kafka, TOPIC, topic.name, (POLICY, SET, "compact,delete,compact")).error_code == 0
    eventually(lambda: set((shown(kafka, topic, POLICY)[0] or "").split(",")) == {"compact", "delete"})


@pytest.mark.parametrize(
    ("key", "valid", "invalid"),
    [
        ("streams.assignor.name", "sticky", "stikcy"),
        ("streams.rack.aware.assignment.tags", "rack,region", "rack,,region"),
        ("streams.rack.aware.assignment.tags", "rack", "rack,rack"),
    ],
)
@case(
    IncrementalAlterConfigsRequest,
    versions="latest",
    feature=FEATURE,
    why="KIP-1071; GroupConfig.validate",
    needs=(Setting("group.streams.assignors"),),
)
def test_invalid_streams_group_config(kafka: Kafka, key: str, valid: str, invalid: str) -> None:
    """An unknown task assignor, an empty tag or a repeated tag returns INVALID_CONFIG."""
    group = kafka.name("group")
    assert alter(kafka, GROUP_CONFIG, group, (key, SET, invalid)).error_code == ErrorCode.INVALID_CONFIG
    assert alter(kafka, GROUP_CONFIG, group, (key, SET, valid)).error_code == 0
    assert alter(kafka, GROUP_CONFIG, group, (key, DELETE, None)).error_code == 0


@pytest.mark.parametrize(
    ("value", "error"), [("x", ErrorCode.INVALID_CONFIG), ("1", ErrorCode.INVALID_REQUEST)]
)
@case(
    IncrementalAlterConfigsRequest,
    versions="latest",
    feature=FEATURE,
    why="KIP-714; ClientMetricsConfigs.validate",
    line="4.x",
)
def test_invalid_push_interval(kafka: Kafka, value: str, error: ErrorCode) -> None:
    """A push interval that is not a number returns INVALID_CONFIG, and one that is out of range INVALID_REQUEST."""
    assert (
        alter(kafka, CLIENT_METRICS, kafka.name("metrics"), ("interval.ms", SET, value)).error_code == error
    )
