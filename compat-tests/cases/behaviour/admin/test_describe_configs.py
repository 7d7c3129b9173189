"""DescribeConfigs: resource types, key selection, config sources and synonyms."""

from __future__ import annotations

import pytest

from pykbroker_conformance.frame import Kafka, Setting, case
from pykbroker_conformance.frame.admin import (
    BROKER,
    BROKER_LOGGER,
    CLIENT_METRICS,
    DEFAULT,
    GROUP_CONFIG,
    STATIC_BROKER,
    TOPIC,
    TOPIC_CONFIG,
    describe,
    entry,
)
from wire.errors import ErrorCode
from wire.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from wire.messages.list_config_resources import ListConfigResourcesRequest

FEATURE = "describe configs"
WHY = "KIP-133; ConfigHelper.describeConfigs"
BOOLEAN, STRING, INT, SHORT, LONG, DOUBLE, LIST, CLASS, PASSWORD = range(1, 10)
OF_EVERY_TOPIC = {
    "cleanup.policy", "compression.type", "delete.retention.ms", "file.delete.delay.ms", "flush.messages", "flush.ms",
    "index.interval.bytes", "max.compaction.lag.ms", "max.message.bytes", "message.timestamp.type",
    "min.cleanable.dirty.ratio", "min.compaction.lag.ms", "min.insync.replicas", "preallocate",
    "retention.bytes", "retention.ms", "segment.bytes",
    "segment.index.bytes", "segment.jitter.ms", "segment.ms", "unclean.leader.election.enable",
}  # fmt: skip


def node(kafka: Kafka) -> str:
    return str(min(kafka.nodes))


# --- topics


@case(DescribeConfigsRequest, feature=FEATURE, why=WHY)
def test_topic(kafka: Kafka) -> None:
    """Null configuration_keys returns all configs of the topic, including those with default values."""
    row = describe(kafka, TOPIC, kafka.topic().name)
    assert row.error_code == 0
    assert not row.error_message
    assert {config.name for config in row.configs} >= OF_EVERY_TOPIC


@case(DescribeConfigsRequest, feature=FEATURE, why="KAFKA-5704, ConfigHelper.describeConfigs")
def test_no_keys(kafka: Kafka) -> None:
    """Empty configuration_keys returns all configs of the topic, as null does."""
    assert {
        config.name for config in describe(kafka, TOPIC, kafka.topic().name, []).configs
    } >= OF_EVERY_TOPIC


@case(DescribeConfigsRequest, feature=FEATURE, why=WHY)
def test_some_keys(kafka: Kafka) -> None:
    """The response has only the requested keys. It omits unknown keys and lists a duplicate key once."""
    keys = ["retention.ms", "no.such", "cleanup.policy", "retention.ms"]
    row = describe(kafka, TOPIC, kafka.topic().name, keys)
    assert (row.error_code, sorted(config.name for config in row.configs)) == (
        0,
        ["cleanup.policy", "retention.ms"],
    )


@case(DescribeConfigsRequest, feature=FEATURE, why=WHY)
def test_unknown_keys_alone(kafka: Kafka) -> None:
    """A request for only unknown keys succeeds with no configs."""
    row = describe(kafka, TOPIC, kafka.topic().name, ["no.such", "log.retention.ms"])
    assert (row.error_code, list(row.configs)) == (0, [])


@case(DescribeConfigsRequest, feature=FEATURE, why=WHY)
def test_unknown_topic(kafka: Kafka) -> None:
    """An unknown topic returns UNKNOWN_TOPIC_OR_PARTITION and is not auto-created."""
    name = kafka.name("topic")
    row = describe(kafka, TOPIC, name)
    assert (row.error_code, row.resource_type, row.resource_name, list(row.configs)) == (
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, TOPIC, name, [],
    )  # fmt: skip
    assert describe(kafka, TOPIC, name).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


@pytest.mark.parametrize("name", ["", "a b", "..", "x" * 250], ids=["empty", "blank", "dots", "long"])
@case(DescribeConfigsRequest, versions="latest", feature=FEATURE, why="ConfigHelper.describeConfigs")
def test_invalid_topic(kafka: Kafka, name: str) -> None:
    """An invalid topic name returns INVALID_TOPIC_EXCEPTION."""
    assert describe(kafka, TOPIC, name).error_code == ErrorCode.INVALID_TOPIC_EXCEPTION


@case(DescribeConfigsRequest, versions="1+", feature=FEATURE, why="KIP-226")
def test_topic_source(kafka: Kafka) -> None:
    """A topic override has source TOPIC_CONFIG, and a default value has source DEFAULT_CONFIG."""
    topic = kafka.topic(retention_ms=1234)
    own, default = (entry(kafka, TOPIC, topic.name, key) for key in ("retention.ms", "segment.ms"))
    assert (own.value, own.config_source, own.read_only) == ("1234", TOPIC_CONFIG, False)
    assert (default.value, default.read_only) == ("604800000", False)
    assert default.config_source == entry(kafka, BROKER, str(kafka.home), "log.roll.ms").config_source


@case(DescribeConfigsRequest, versions="1+", feature=FEATURE, why="KIP-226")
def test_no_synonyms(kafka: Kafka) -> None:
    """The response has no synonyms unless the request sets include_synonyms."""
    assert list(entry(kafka, TOPIC, kafka.topic(retention_ms=5).name, "retention.ms").synonyms) == []


@case(DescribeConfigsRequest, versions="1+", feature=FEATURE, why="KIP-226; ConfigHelper.configSynonyms")
def test_topic_synonyms(kafka: Kafka) -> None:
    """Synonyms are listed in order of precedence: the topic override, then the corresponding broker config."""
    topic = kafka.topic(max_message_bytes=5000, file_delete_delay_ms=1)
    found = entry(kafka, TOPIC, topic.name, "max.message.bytes", synonyms=True)
    inherited = entry(kafka, BROKER, str(kafka.home), "message.max.bytes")
    configured = [(inherited.name, inherited.value, inherited.config_source)]
    assert [(each.name, each.value, each.source) for each in found.synonyms] == [
        ("max.message.bytes", "5000", TOPIC_CONFIG),
        *(configured if inherited.config_source != DEFAULT else []),
        ("message.max.bytes", "1048588", DEFAULT),
    ]


@case(DescribeConfigsRequest, versions="1+", feature=FEATURE, why="KIP-226; ConfigHelper.configSynonyms")
def test_synonym_of_a_default(kafka: Kafka) -> None:
    """A topic config without an override has the broker config as its synonym, unless that broker config is null."""
    topic = kafka.topic()
    found = entry(kafka, TOPIC, topic.name, "segment.bytes", synonyms=True)
    inherited = entry(kafka, BROKER, str(kafka.home), "log.segment.bytes")
    expected = [("log.segment.bytes", source) for source in sorted({inherited.config_source, DEFAULT})]
    assert [(each.name, each.source) for each in found.synonyms] == expected
    assert list(entry(kafka, TOPIC, topic.name, "segment.jitter.ms", synonyms=True).synonyms) == []


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        ("cleanup.policy", LIST),
        ("compression.type", STRING),
        ("max.message.bytes", INT),
        ("min.cleanable.dirty.ratio", DOUBLE),
        ("preallocate", BOOLEAN),
        ("retention.ms", LONG),
        ("unclean.leader.election.enable", BOOLEAN),
    ],
)
@case(DescribeConfigsRequest, versions="3+", feature=FEATURE, why="KIP-569")
def test_types(kafka: Kafka, name: str, kind: int) -> None:
    """Each config is returned with its config_type."""
    assert entry(kafka, TOPIC, kafka.topic().name, name).config_type == kind


@case(DescribeConfigsRequest, versions="3+", feature=FEATURE, why="KIP-569")
def test_documentation(kafka: Kafka) -> None:
    """A config's documentation is returned with include_documentation and is null otherwise."""
    topic = kafka.topic()
    assert entry(kafka, TOPIC, topic.name, "retention.ms", documentation=True).documentation
    assert entry(kafka, TOPIC, topic.name, "retention.ms").documentation is None


# --- brokers


@case(DescribeConfigsRequest, feature=FEATURE, why=WHY)
def test_broker(kafka: Kafka) -> None:
    """A broker returns all of its own configs (more than 150), including those with default values."""
    found = {config.name: config for config in describe(kafka, BROKER, node(kafka)).configs}
    assert len(found) > 150
    assert found["log.segment.bytes"].value == "1073741824"


@case(DescribeConfigsRequest, versions="1+", feature=FEATURE, why="KIP-226")
def test_broker_source(kafka: Kafka) -> None:
    """An unset broker config has source DEFAULT_CONFIG, and is read-only unless it can be altered dynamically."""
    for name, is_read_only in ("log.retention.hours", True), ("message.max.bytes", False):
        found = entry(kafka, BROKER, node(kafka), name, synonyms=True)
        configured = [each.source for each in found.synonyms if each.source != DEFAULT]
        assert (found.config_source, found.read_only) == (min(configured, default=DEFAULT), is_read_only)


@case(
    DescribeConfigsRequest,
    versions="1+",
    feature=FEATURE,
    why="KIP-226; DynamicBrokerConfig.brokerConfigSynonyms",
    needs=(Setting("offsets.topic.num.partitions", at_most=49),),
)
def test_static_broker_source(kafka: Kafka) -> None:
    """A config from server.properties has source STATIC_BROKER_CONFIG, and its default is the last synonym."""
    found = entry(kafka, BROKER, node(kafka), "offsets.topic.num.partitions", synonyms=True)
    assert found.config_source == STATIC_BROKER
    name = "offsets.topic.num.partitions"
    assert [(each.name, each.value, each.source) for each in found.synonyms] == [
        (name, found.value, STATIC_BROKER),
        (name, "50", DEFAULT),
    ]


@case(DescribeConfigsRequest, feature=FEATURE, why=WHY)
def test_null_value(kafka: Kafka) -> None:
    """A config without a value is listed with a null value."""
    assert entry(kafka, BROKER, node(kafka), "log.retention.ms").value is None


@case(DescribeConfigsRequest, feature=FEATURE, why="KIP-133; ConfigHelper")
def test_sensitive(kafka: Kafka) -> None:
    """A password config is marked as sensitive, and its value and the values of its synonyms are null."""
    found = entry(kafka, BROKER, node(kafka), "ssl.key.password", synonyms=True)
    assert (found.is_sensitive, found.value) == (True, None)
    assert all(each.value is None for each in found.synonyms)


@case(DescribeConfigsRequest, versions="3+", feature=FEATURE, why="KIP-569")
def test_password_type(kafka: Kafka) -> None:
    """A password config has config_type PASSWORD."""
    assert entry(kafka, BROKER, node(kafka), "ssl.key.password").config_type == PASSWORD


@case(DescribeConfigsRequest, feature=FEATURE, why="ConfigHelper.resourceNameToBrokerId")
def test_another_broker(kafka: Kafka) -> None:
    """Describing a broker other than the one that receives the request returns INVALID_REQUEST."""
    row = describe(kafka, BROKER, "9999", to=min(kafka.nodes))
    assert (row.error_code, list(row.configs)) == (ErrorCode.INVALID_REQUEST, [])


@pytest.mark.parametrize("name", ["x", "1.5", " ", "-"])
@case(DescribeConfigsRequest, versions="latest", feature=FEATURE, why="ConfigHelper.resourceNameToBrokerId")
def test_non_numeric_broker_name(kafka: Kafka, name: str) -> None:
    """A broker resource name that is not an integer returns INVALID_REQUEST."""
    assert describe(kafka, BROKER, name).error_code == ErrorCode.INVALID_REQUEST


@case(DescribeConfigsRequest, versions="1+", feature=FEATURE, why="KIP-226")
def test_all_brokers(kafka: Kafka) -> None:
    """An empty broker name returns only the dynamic cluster-wide defaults."""
    row = describe(kafka, BROKER, "")
    assert row.error_code == 0
    assert {config.config_source for config in row.configs} <= {3}
    assert "log.retention.hours" not in {config.name for config in row.configs}


# --- loggers, groups, client metrics


@case(DescribeConfigsRequest, versions="1+", feature=FEATURE, why="KIP-412", line="4.x")  # needs Log4j
def test_loggers(kafka: Kafka) -> None:
    """A BROKER_LOGGER resource lists loggers with their levels and always includes the root logger."""
    row = describe(kafka, BROKER_LOGGER, node(kafka))
    levels = {config.name: config.value for config in row.configs}
    assert row.error_code == 0
    assert levels["root"] in ("TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL", "OFF", "ALL")


@pytest.mark.parametrize("name", ["", "9999", "x"])
@case(DescribeConfigsRequest, versions="latest", feature=FEATURE, why="KIP-412; ConfigHelper")
def test_loggers_of_another_broker(kafka: Kafka, name: str) -> None:
    """A BROKER_LOGGER resource whose name is not the receiving broker's ID returns INVALID_REQUEST."""
    row = describe(kafka, BROKER_LOGGER, name, to=min(kafka.nodes))
    assert row.error_code == ErrorCode.INVALID_REQUEST


@case(
    DescribeConfigsRequest, versions="1+", feature=FEATURE, why="KIP-848, KIP-1043; GroupConfig", line="4.x"
)
def test_group(kafka: Kafka) -> None:
    """Describing an unknown group returns the broker's defaults for the group configs."""
    found = entry(kafka, GROUP_CONFIG, kafka.name("group"), "consumer.session.timeout.ms")
    assert found.value == kafka.broker_info.setting("group.consumer.session.timeout.ms")


@case(DescribeConfigsRequest, versions="1+", feature=FEATURE, why="KIP-848; ConfigHelper", line="4.x")
def test_empty_group(kafka: Kafka) -> None:
    """An empty group name returns INVALID_REQUEST."""
    assert describe(kafka, GROUP_CONFIG, "").error_code == ErrorCode.INVALID_REQUEST


@case(
    DescribeConfigsRequest,
    versions="1+",
    feature=FEATURE,
    why="KIP-714; ConfigHelper",
    also=(ListConfigResourcesRequest,),
)
def test_client_metrics(kafka: Kafka) -> None:
    """Describing an unknown client metrics subscription succeeds with the default configs or with none."""
    row = describe(kafka, CLIENT_METRICS, kafka.name("metrics"))
    assert row.error_code == 0
    assert {config.name for config in row.configs} in (set(), {"interval.ms", "match", "metrics"})


@case(DescribeConfigsRequest, versions="latest", feature=FEATURE, why="KIP-714; ConfigHelper")
def test_empty_client_metrics(kafka: Kafka) -> None:
    """An empty client metrics subscription name returns INVALID_REQUEST."""
    assert describe(kafka, CLIENT_METRICS, "").error_code == ErrorCode.INVALID_REQUEST


# --- all resource types


@pytest.mark.parametrize("kind", [0, 1, 3, 5, 64, 127, -1])
@case(DescribeConfigsRequest, versions="latest", feature=FEATURE, why="ConfigHelper.describeConfigs")
def test_unknown_kind(kafka: Kafka, kind: int) -> None:
    """An unknown resource type returns INVALID_REQUEST, and the response echoes the type."""
    row = describe(kafka, kind, "x")
    assert (row.error_code, row.resource_type) == (ErrorCode.INVALID_REQUEST, kind)


@case(DescribeConfigsRequest, feature=FEATURE, why=WHY)
def test_several(kafka: Kafka) -> None:
    """Each resource in the request gets its own result and error code, and a duplicate resource gets two results."""
    topic = kafka.topic()
    names = [topic.name, kafka.name("topic"), topic.name]
    resources = [
        DescribeConfigsResource(resource_type=TOPIC, resource_name=name, configuration_keys=["retention.ms"])
        for name in names
    ]
    rows = kafka.request(DescribeConfigsRequest(resources=resources)).results
    assert sorted((row.resource_name, row.error_code) for row in rows) == sorted(
        zip(names, [0, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, 0], strict=True)
    )


@case(DescribeConfigsRequest, feature=FEATURE, why=WHY)
def test_none(kafka: Kafka) -> None:
    """A request with no resources gets a response with no resources."""
    assert list(kafka.request(DescribeConfigsRequest(resources=[])).results) == []
