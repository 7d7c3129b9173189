"""Dynamic configs of brokers, loggers, groups and client metrics subscriptions.

Cases run in parallel, so each changes a different global config that no other case depends on, and restores it.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from pykbroker_conformance.frame import ClusterChanges, Kafka, case, eventually, make
from pykbroker_conformance.frame.admin import (
    APPEND,
    BROKER,
    BROKER_LOGGER,
    CLIENT_METRICS,
    DELETE,
    DYNAMIC_BROKER,
    DYNAMIC_DEFAULT_BROKER,
    GROUP_CONFIG,
    SET,
    SUBTRACT,
    TOPIC,
    alter,
    describe,
    entry,
    replace,
)
from wire.errors import ErrorCode
from wire.messages.alter_configs import AlterConfigsRequest
from wire.messages.describe_configs import DescribeConfigsRequest
from wire.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from wire.messages.list_config_resources import ListConfigResourcesRequest

FEATURE = "dynamic broker configs"
WHY = "KIP-226; DynamicBrokerConfig"
ALSO = (DescribeConfigsRequest,)
SESSION = "consumer.session.timeout.ms"
GROUP_DYNAMIC, CLIENT_METRICS_DYNAMIC = 8, 7  # ConfigSource


def node(kafka: Kafka) -> str:
    return str(min(kafka.nodes))


@contextmanager
def changed(kafka: Kafka, kind: int, name: str, key: str, value: str) -> Iterator[Any]:
    """SET the config, yield the response entry, and restore the resource's own value on exit."""
    source = {BROKER: DYNAMIC_BROKER if name else DYNAMIC_DEFAULT_BROKER}.get(kind)

    def own_values() -> list[str | None]:
        configs = describe(kafka, kind, name, [key]).configs
        return [each.value for each in configs if each.config_source == source]

    own = own_values()
    row = alter(kafka, kind, name, (key, SET, value))
    try:
        yield row
    finally:
        alter(kafka, kind, name, (key, SET, own[0]) if own else (key, DELETE, None))
    # The next case would otherwise take this case's value for the broker's own.
    eventually(lambda: own_values() == own)


def overridden(before: list[tuple[str, int]], *dynamic: tuple[str, int]) -> list[tuple[str, int]]:
    """Return the synonyms of a config after it got these values, each of which replaces one from the same source."""
    replaced = {source for _, source in dynamic}
    return sorted([*dynamic, *(each for each in before if each[1] not in replaced)], key=lambda each: each[1])


def sources(kafka: Kafka, key: str) -> list[tuple[str, int]]:
    found = entry(kafka, BROKER, node(kafka), key, synonyms=True)
    return [(each.value, each.source) for each in found.synonyms]


@case(IncrementalAlterConfigsRequest, feature=FEATURE, why=WHY, also=ALSO, needs=(ClusterChanges(),))
def test_one_broker(kafka: Kafka, version: int) -> None:
    """A per-broker config overrides the default without a restart, and DELETE removes the override."""
    key = ("log.index.interval.bytes", "log.segment.delete.delay.ms")[version]
    before = sources(kafka, key)
    with changed(kafka, BROKER, node(kafka), key, "4999") as row:
        assert (row.error_code, row.resource_type, row.resource_name) == (0, BROKER, node(kafka))
        eventually(lambda: sources(kafka, key) == overridden(before, ("4999", DYNAMIC_BROKER)))
    eventually(lambda: sources(kafka, key) == before)


@case(IncrementalAlterConfigsRequest, feature=FEATURE, why=WHY, also=ALSO, needs=(ClusterChanges(),))
def test_all_brokers(kafka: Kafka, version: int) -> None:
    """An empty broker name sets the cluster-wide default, which is described with source DYNAMIC_DEFAULT_BROKER_CONFIG."""
    key = ("log.cleaner.delete.retention.ms", "log.cleaner.max.compaction.lag.ms")[version]
    before = sources(kafka, key)
    with changed(kafka, BROKER, "", key, "86400001") as row:
        assert (row.error_code, row.resource_name) == (0, "")
        eventually(lambda: sources(kafka, key) == overridden(before, ("86400001", DYNAMIC_DEFAULT_BROKER)))
        (found,) = describe(kafka, BROKER, "", [key]).configs
        assert (found.value, found.config_source) == ("86400001", DYNAMIC_DEFAULT_BROKER)
    eventually(lambda: sources(kafka, key) == before)


@case(
    IncrementalAlterConfigsRequest,
    versions="latest",
    feature=FEATURE,
    why=WHY,
    also=ALSO,
    needs=(ClusterChanges(),),
)
def test_one_over_all(kafka: Kafka) -> None:
    """A per-broker config takes precedence over the cluster-wide default."""
    key = "background.threads"
    before = sources(kafka, key)
    with changed(kafka, BROKER, "", key, "11"), changed(kafka, BROKER, node(kafka), key, "12"):
        expected = overridden(before, ("12", DYNAMIC_BROKER), ("11", DYNAMIC_DEFAULT_BROKER))
        eventually(lambda: sources(kafka, key) == expected)
    eventually(lambda: sources(kafka, key) == before)


@case(
    IncrementalAlterConfigsRequest,
    versions="latest",
    feature=FEATURE,
    why=WHY,
    also=ALSO,
    needs=(ClusterChanges(),),
)
def test_topics_follow(kafka: Kafka) -> None:
    """A topic inherits a dynamic broker config as the default of the corresponding topic config."""
    key, topic = "log.message.timestamp.before.max.ms", kafka.topic()
    with changed(kafka, BROKER, node(kafka), key, "9223372036854775806") as row:
        assert row.error_code == 0
        eventually(
            lambda: (
                entry(kafka, TOPIC, topic.name, "message.timestamp.before.max.ms").value
                == "9223372036854775806"
            )
        )
        found = entry(kafka, TOPIC, topic.name, "message.timestamp.before.max.ms", synonyms=True)
        assert found.config_source == DYNAMIC_BROKER
        assert (found.synonyms[0].name, found.synonyms[0].source) == (key, DYNAMIC_BROKER)


@case(
    IncrementalAlterConfigsRequest,
    versions="latest",
    feature=FEATURE,
    why=WHY,
    also=ALSO,
    needs=(ClusterChanges(),),
)
def test_validate_only(kafka: Kafka) -> None:
    """With validate_only, a change to a broker config succeeds but is not applied."""
    before = sources(kafka, "num.network.threads")
    row = alter(kafka, BROKER, node(kafka), ("num.network.threads", SET, "4"), validate_only=True)
    assert row.error_code == 0
    assert sources(kafka, "num.network.threads") == before


@pytest.mark.parametrize(
    "key", ["broker.id", "log.retention.hours", "offsets.topic.num.partitions", "log.dirs"]
)
@pytest.mark.parametrize("scope", ["one", "all"])
@case(
    IncrementalAlterConfigsRequest,
    versions="latest",
    feature=FEATURE,
    why="DynamicBrokerConfig.validate",
    needs=(ClusterChanges(),),
)
def test_read_only(kafka: Kafka, key: str, scope: str) -> None:
    """Altering a read-only broker config returns INVALID_REQUEST with an error message."""
    row = alter(kafka, BROKER, node(kafka) if scope == "one" else "", (key, SET, "5"))
    assert row.error_code == ErrorCode.INVALID_REQUEST
    assert row.error_message


@case(
    IncrementalAlterConfigsRequest,
    versions="latest",
    feature=FEATURE,
    why="DynamicBrokerConfig.validate",
    needs=(ClusterChanges(),),
)
def test_one_broker_alone(kafka: Kafka) -> None:
    """Setting `listeners` as a cluster-wide default returns INVALID_REQUEST, because it is a per-broker config."""
    row = alter(kafka, BROKER, "", ("listeners", SET, "PLAINTEXT://127.0.0.1:1"))
    assert row.error_code == ErrorCode.INVALID_REQUEST


@pytest.mark.parametrize("value", ["x", "-1", "", "1.5"])
@case(
    IncrementalAlterConfigsRequest,
    versions="latest",
    feature=FEATURE,
    why="DynamicBrokerConfig.validate",
    needs=(ClusterChanges(),),
)
def test_invalid_value(kafka: Kafka, value: str) -> None:
    """An invalid value for a broker config returns INVALID_REQUEST, not INVALID_CONFIG as for a topic."""
    row = alter(kafka, BROKER, node(kafka), ("log.cleaner.threads", SET, value))
    assert row.error_code == ErrorCode.INVALID_REQUEST


@pytest.mark.parametrize("operation", [APPEND, SUBTRACT], ids=["append", "subtract"])
@case(
    IncrementalAlterConfigsRequest,
    versions="latest",
    feature=FEATURE,
    why="ConfigurationControlManager",
    needs=(ClusterChanges(),),
)
def test_list_operation_on_a_number(kafka: Kafka, operation: int) -> None:
    """APPEND and SUBTRACT return INVALID_CONFIG for a broker config that is not a list."""
    row = alter(kafka, BROKER, node(kafka), ("log.cleaner.threads", operation, "1"))
    assert row.error_code == ErrorCode.INVALID_CONFIG


@case(
    IncrementalAlterConfigsRequest,
    versions="latest",
    feature=FEATURE,
    why=WHY,
    also=ALSO,
    needs=(ClusterChanges(),),
)
def test_unknown_setting(kafka: Kafka) -> None:
    """The broker stores an unknown config for use by plugins, and describes it as sensitive with a null value."""
    key = kafka.name("my.plugin")
    with changed(kafka, BROKER, node(kafka), key, "7") as row:
        assert row.error_code == 0
        found = eventually(lambda: describe(kafka, BROKER, node(kafka), [key]).configs)[0]
        assert (found.value, found.is_sensitive, found.config_source) == (None, True, DYNAMIC_BROKER)


@pytest.mark.parametrize("name", ["9999", "x", "-1"])
@case(
    IncrementalAlterConfigsRequest,
    AlterConfigsRequest,
    versions="latest",
    feature=FEATURE,
    why="ConfigAdminManager.validateResourceNameIsCurrentNodeId",
    needs=(ClusterChanges(),),
)
def test_another_broker(kafka: Kafka, api: Any, name: str) -> None:
    """A broker resource whose name is not the receiving broker's ID returns INVALID_REQUEST."""
    connection = kafka.connection(to=min(kafka.nodes))
    row = {"resource_type": BROKER, "resource_name": name, "configs": []}
    (response,) = connection.request(make(api, {"resources": [row]})).responses
    assert response.error_code == ErrorCode.INVALID_REQUEST


# --- loggers


# The reference broker needs Log4j for this case.
@case(
    IncrementalAlterConfigsRequest,
    feature="broker loggers",
    why="KIP-412",
    also=ALSO,
    line="4.x",
    needs=(ClusterChanges(),),
)
def test_logger_level(kafka: Kafka) -> None:
    """Setting the root logger to its current level succeeds."""
    level = entry(kafka, BROKER_LOGGER, node(kafka), "root").value
    assert alter(kafka, BROKER_LOGGER, node(kafka), ("root", SET, level)).error_code == 0


@pytest.mark.parametrize(
    ("logger", "operation", "value", "code"),
    [
        ("root", SET, "LOUD", ErrorCode.INVALID_CONFIG),
        ("root", SET, "info", ErrorCode.INVALID_CONFIG),
        ("root", SET, "", ErrorCode.INVALID_CONFIG),
        ("no.such.logger", SET, "INFO", ErrorCode.INVALID_CONFIG),
        ("no.such.logger", DELETE, None, ErrorCode.INVALID_CONFIG),
        ("root", DELETE, None, ErrorCode.INVALID_REQUEST),
    ],
)
@case(
    IncrementalAlterConfigsRequest,
    versions="latest",
    feature="broker loggers",
    why="RuntimeLoggerManager.validateLogLevelConfigs",
    line="4.x",  # needs Log4j
    needs=(ClusterChanges(),),
)
def test_logger_refused(kafka: Kafka, logger: str, operation: int, value: str | None, code: int) -> None:
    """An unknown level or logger returns INVALID_CONFIG. Deleting the root logger's level returns INVALID_REQUEST."""
    assert alter(kafka, BROKER_LOGGER, node(kafka), (logger, operation, value)).error_code == code


@pytest.mark.parametrize("operation", [APPEND, SUBTRACT], ids=["append", "subtract"])
@case(
    IncrementalAlterConfigsRequest,
    versions="latest",
    feature="broker loggers",
    why="RuntimeLoggerManager",
    needs=(ClusterChanges(),),
)
def test_list_operation_on_a_logger(kafka: Kafka, operation: int) -> None:
    """APPEND and SUBTRACT return INVALID_REQUEST for a logger."""
    row = alter(kafka, BROKER_LOGGER, node(kafka), ("root", operation, "INFO"))
    assert row.error_code == ErrorCode.INVALID_REQUEST


# --- groups


@case(
    IncrementalAlterConfigsRequest, feature="group configs", why="KIP-848; GroupConfig", also=ALSO, line="4.x"
)
def test_group(kafka: Kafka) -> None:
    """A group config overrides the broker's default even if the group does not exist, and DELETE removes the override."""
    group = kafka.name("group")
    default = entry(kafka, GROUP_CONFIG, group, SESSION)
    assert alter(kafka, GROUP_CONFIG, group, (SESSION, SET, "46000")).error_code == 0
    eventually(lambda: entry(kafka, GROUP_CONFIG, group, SESSION).value == "46000")
    assert entry(kafka, GROUP_CONFIG, group, SESSION).config_source == GROUP_DYNAMIC
    assert alter(kafka, GROUP_CONFIG, group, (SESSION, DELETE, None)).error_code == 0
    eventually(lambda: entry(kafka, GROUP_CONFIG, group, SESSION).value == default.value)


@case(AlterConfigsRequest, feature="group configs", why="KIP-848; GroupConfig", also=ALSO, line="4.x")
def test_replace_group(kafka: Kafka) -> None:
    """AlterConfigs replaces all of a group's config overrides."""
    group = kafka.name("group")
    assert replace(kafka, GROUP_CONFIG, group, (SESSION, "46000")).error_code == 0
    eventually(lambda: entry(kafka, GROUP_CONFIG, group, SESSION).value == "46000")
    assert replace(kafka, GROUP_CONFIG, group).error_code == 0
    eventually(lambda: entry(kafka, GROUP_CONFIG, group, SESSION).value != "46000")


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("no.such", "1"),
        (SESSION, "x"),
        (SESSION, "1"),
        (SESSION, "3600000"),
        ("consumer.heartbeat.interval.ms", "0"),
        ("consumer.heartbeat.interval.ms", "3600000"),
    ],
)
@case(
    IncrementalAlterConfigsRequest,
    versions="latest",
    feature="group configs",
    why="GroupConfig.validate",
    line="4.x",
)
def test_group_refused(kafka: Kafka, key: str, value: str) -> None:
    """An unknown group config, or a value that is malformed or outside the broker's limits, returns INVALID_CONFIG."""
    row = alter(kafka, GROUP_CONFIG, kafka.name("group"), (key, SET, value))
    assert row.error_code == ErrorCode.INVALID_CONFIG


@case(
    IncrementalAlterConfigsRequest,
    versions="latest",
    feature="group configs",
    why="ControllerConfigurationValidator",
    line="4.x",
)
def test_group_without_name(kafka: Kafka) -> None:
    """An empty group name returns INVALID_REQUEST, because groups have no default resource."""
    assert alter(kafka, GROUP_CONFIG, "", (SESSION, SET, "46000")).error_code == ErrorCode.INVALID_REQUEST


# --- client metrics


@case(
    IncrementalAlterConfigsRequest,
    feature="client metrics",
    why="KIP-714; ClientMetricsConfigs",
    also=(*ALSO, ListConfigResourcesRequest),
)
def test_client_metrics(kafka: Kafka) -> None:
    """Setting a config on a new client metrics subscription creates the subscription."""
    name = kafka.name("metrics")
    with changed(kafka, CLIENT_METRICS, name, "interval.ms", "1000") as row:
        assert row.error_code == 0
        eventually(lambda: entry(kafka, CLIENT_METRICS, name, "interval.ms").value == "1000")
        assert entry(kafka, CLIENT_METRICS, name, "interval.ms").config_source == CLIENT_METRICS_DYNAMIC


@pytest.mark.parametrize(
    ("key", "value", "code"),
    [
        ("no.such", "1", ErrorCode.INVALID_REQUEST),
        ("interval.ms", "99", ErrorCode.INVALID_REQUEST),
        ("interval.ms", "3600001", ErrorCode.INVALID_REQUEST),
        ("match", "client_id", ErrorCode.INVALID_CONFIG),
        ("match", "colour=blue", ErrorCode.INVALID_CONFIG),
        ("match", "client_id=[", ErrorCode.INVALID_CONFIG),
    ],
)
@case(
    IncrementalAlterConfigsRequest,
    versions="latest",
    feature="client metrics",
    why="KIP-714; ClientMetricsConfigs.validate",
    also=(*ALSO, ListConfigResourcesRequest),
)
def test_client_metrics_refused(kafka: Kafka, key: str, value: str, code: int) -> None:
    """An unknown config or an out-of-range interval.ms returns INVALID_REQUEST. An invalid match returns INVALID_CONFIG."""
    assert alter(kafka, CLIENT_METRICS, kafka.name("metrics"), (key, SET, value)).error_code == code
