"""CreateTopics: names, partition and replica counts, manual assignments, configs and response fields."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker_conformance.frame import Brokers, ClusterChanges, Kafka, case, eventually
from pykbroker_conformance.frame.admin import (
    TOPIC,
    TOPIC_CONFIG,
    create,
    create_one,
    entry,
    new_topic,
    topic_row,
)
from wire.errors import ErrorCode
from wire.messages.create_topics import CreateTopicsRequest
from wire.messages.describe_configs import DescribeConfigsRequest

WHY = "KIP-4; ReplicationControlManager.createTopics"
NO_ID = bytes(16)


@case(CreateTopicsRequest, feature="create topics", why=WHY)
def test_created_topic_has_leaders(kafka: Kafka) -> None:
    """The broker creates the topic with the requested number of partitions, and each partition gets a leader."""
    name = kafka.name("topic")
    assert create_one(kafka, name, 3).error_code == 0
    assert len(kafka.wait_for_leaders(name, 3).id) == 16


@case(CreateTopicsRequest, feature="create topics", why=WHY)
def test_existing_topic(kafka: Kafka) -> None:
    """Creating an existing topic returns TOPIC_ALREADY_EXISTS."""
    assert create_one(kafka, kafka.topic().name).error_code == ErrorCode.TOPIC_ALREADY_EXISTS


@case(CreateTopicsRequest, versions="latest", feature="create topics", why=WHY)
def test_created_by_several_at_once(kafka: Kafka) -> None:
    """If several clients create the same topic concurrently, one succeeds and the others get TOPIC_ALREADY_EXISTS."""
    name = kafka.name("topic")
    request = CreateTopicsRequest(topics=[new_topic(name, 3)], timeout_ms=10_000)
    clients = [kafka.connection(about=request) for _ in range(8)]
    for client in clients:
        client.send(request)
    codes = sorted(client.receive().topics[0].error_code for client in clients)
    kafka.broker_info.topics.append(name)
    assert codes == [0] + [ErrorCode.TOPIC_ALREADY_EXISTS] * 7


@case(CreateTopicsRequest, feature="create topics", why=WHY)
def test_existing_topic_before_bad_counts(kafka: Kafka) -> None:
    """An existing topic returns TOPIC_ALREADY_EXISTS even if the partition count and replication factor are invalid."""
    assert create_one(kafka, kafka.topic().name, 0, 0).error_code == ErrorCode.TOPIC_ALREADY_EXISTS


@pytest.mark.parametrize("name", ["", ".", "..", "with blank", "ä", "a/b", "a:b", "x" * 250], ids=repr)
@case(CreateTopicsRequest, versions="latest", feature="create topics", why="Topic.validate")
def test_invalid_name(kafka: Kafka, name: str) -> None:
    """A name returns INVALID_TOPIC_EXCEPTION if it does not match [a-zA-Z0-9._-]{1,249} or if it is '.' or '..'."""
    row = create_one(kafka, name)
    assert (row.name, row.error_code) == (name, ErrorCode.INVALID_TOPIC_EXCEPTION)


@case(CreateTopicsRequest, versions="latest", feature="create topics", why="Topic.validate")
def test_invalid_name_and_bad_counts(kafka: Kafka) -> None:
    """An invalid name and partition count return INVALID_TOPIC_EXCEPTION, or in ZooKeeper mode INVALID_PARTITIONS."""
    code = create_one(kafka, "a b", 0, 1).error_code
    assert code in kafka.by_mode(
        zookeeper=ErrorCode.INVALID_PARTITIONS, kraft=ErrorCode.INVALID_TOPIC_EXCEPTION
    )


@case(CreateTopicsRequest, versions="latest", feature="create topics", why="Topic.MAX_NAME_LENGTH")
def test_longest_name(kafka: Kafka) -> None:
    """The broker accepts a topic name of 249 characters."""
    name = kafka.name("topic").ljust(249, "x")
    assert create_one(kafka, name).error_code == 0


@case(CreateTopicsRequest, versions="latest", feature="create topics", why="Topic.validate")
def test_all_legal_characters(kafka: Kafka) -> None:
    """The broker accepts a topic name with upper case letters, dots and hyphens, even if it starts and ends with a dot."""
    name = f".-A.{kafka.name('topic')}.z-."
    assert create_one(kafka, name).error_code == 0


@pytest.mark.parametrize(("first", "second"), [(".", "_"), ("_", ".")])
@case(CreateTopicsRequest, versions="latest", feature="create topics", why="Topic.hasCollision")
def test_colliding_name(kafka: Kafka, first: str, second: str) -> None:
    """A name that differs from an existing topic's only in '.' versus '_' returns INVALID_TOPIC_EXCEPTION, because
    their metric names would collide.
    """
    name = kafka.name("topic")
    assert create_one(kafka, f"{name}{first}a").error_code == 0
    assert create_one(kafka, f"{name}{second}a").error_code == ErrorCode.INVALID_TOPIC_EXCEPTION


@pytest.mark.parametrize("count", [0, -2, -(2**31)])
@case(CreateTopicsRequest, feature="create topics", why=WHY)
def test_no_partitions(kafka: Kafka, count: int) -> None:
    """A partition count below 1, other than -1, returns INVALID_PARTITIONS."""
    assert create_one(kafka, kafka.name("topic"), count).error_code == ErrorCode.INVALID_PARTITIONS


@pytest.mark.parametrize("count", [0, -2, -(2**15)])
@case(CreateTopicsRequest, feature="create topics", why=WHY)
def test_no_replicas(kafka: Kafka, count: int) -> None:
    """A replication factor below 1, other than -1, returns INVALID_REPLICATION_FACTOR."""
    assert create_one(kafka, kafka.name("topic"), 1, count).error_code == ErrorCode.INVALID_REPLICATION_FACTOR


@case(CreateTopicsRequest, versions="latest", feature="create topics", why=WHY)
def test_no_partitions_and_no_replicas(kafka: Kafka) -> None:
    """If both counts are invalid, KRaft returns INVALID_REPLICATION_FACTOR and ZooKeeper mode returns INVALID_PARTITIONS."""
    code = create_one(kafka, kafka.name("topic"), 0, 0).error_code
    assert code in kafka.by_mode(
        zookeeper=ErrorCode.INVALID_PARTITIONS, kraft=ErrorCode.INVALID_REPLICATION_FACTOR
    )


@case(CreateTopicsRequest, feature="create topics", why=WHY)
def test_more_replicas_than_brokers(kafka: Kafka) -> None:
    """A replication factor above the number of brokers returns INVALID_REPLICATION_FACTOR."""
    row = create_one(kafka, kafka.name("topic"), 1, len(kafka.nodes) + 1)
    assert row.error_code == ErrorCode.INVALID_REPLICATION_FACTOR


@case(CreateTopicsRequest, feature="create topics", why="KIP-464")
def test_default_counts(kafka: Kafka) -> None:
    """A count of -1 selects the broker's num.partitions or default.replication.factor, even before version 4."""
    name = kafka.name("topic")
    assert create_one(kafka, name, -1, -1).error_code == 0
    partitions = int(kafka.broker_info.setting("num.partitions") or 1)
    made = kafka.wait_for_leaders(name, partitions)
    assert made.partitions == partitions


@case(CreateTopicsRequest, versions="latest", feature="create topics", why=WHY)
def test_errors_are_per_entry(kafka: Kafka) -> None:
    """An error for one topic does not affect the other topics in the request."""
    good, bad = kafka.name("topic"), kafka.name("topic")
    rows = create(kafka, new_topic(bad, 0), new_topic(good))
    assert {row.name: row.error_code for row in rows} == {bad: ErrorCode.INVALID_PARTITIONS, good: 0}


INVALID_TOPICS: dict[ErrorCode, dict[str, Any]] = {
    ErrorCode.INVALID_CONFIG: {"configs": [("retention.ms", "soon")]},
    ErrorCode.INVALID_REPLICATION_FACTOR: {"replicas": 1000},
    ErrorCode.INVALID_REPLICA_ASSIGNMENT: {"partitions": -1, "replicas": -1, "assigned": [[1, 1]]},
    ErrorCode.INVALID_TOPIC_EXCEPTION: {"name": "a/b"},
}


@pytest.mark.parametrize("error", INVALID_TOPICS, ids=lambda error: error.name)
@case(
    CreateTopicsRequest,
    versions="latest",
    feature="create topics",
    why=f"{WHY}; redpanda-data/redpanda#23682",
)
def test_each_kind_of_error_is_per_entry(kafka: Kafka, error: ErrorCode) -> None:
    """The topics before and after an invalid one are created, whichever validation it fails."""
    before, after = kafka.name("topic"), kafka.name("topic")
    bad = new_topic(**{"name": kafka.name("topic")} | INVALID_TOPICS[error])
    rows = create(kafka, new_topic(before), bad, new_topic(after))
    assert {row.name: row.error_code for row in rows} == {before: 0, bad.name: error, after: 0}


@case(CreateTopicsRequest, feature="create topics", why=WHY)
def test_twice_in_a_request(kafka: Kafka) -> None:
    """A duplicate topic returns INVALID_REQUEST and is not created. The other topics in the request are created."""
    name, other = kafka.name("topic"), kafka.name("topic")
    rows = create(kafka, new_topic(name), new_topic(name), new_topic(other))
    assert {row.name: row.error_code for row in rows} == {name: ErrorCode.INVALID_REQUEST, other: 0}
    kafka.wait_for_leaders(other, 1)
    assert topic_row(kafka, name).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


@case(CreateTopicsRequest, feature="create topics", why=WHY)
def test_none(kafka: Kafka) -> None:
    """A request with no topics gets a response with no topics."""
    assert list(create(kafka)) == []


@case(
    CreateTopicsRequest,
    versions="latest",
    feature="create topics",
    why="KIP-595; KafkaApis.handleCreateTopicsRequest",
    needs=(ClusterChanges(),),
)
def test_metadata_log(kafka: Kafka) -> None:
    """Creating __cluster_metadata returns INVALID_REQUEST."""
    assert create_one(kafka, "__cluster_metadata").error_code == ErrorCode.INVALID_REQUEST


# --- validate_only


@case(CreateTopicsRequest, versions="1+", feature="create topics", why="KIP-4")
def test_validate_only(kafka: Kafka) -> None:
    """With validate_only, a valid request succeeds but does not create the topic."""
    name = kafka.name("topic")
    assert create_one(kafka, name, validate_only=True).error_code == 0
    assert create_one(kafka, name).error_code == 0


@case(CreateTopicsRequest, versions="1+", feature="create topics", why="KIP-4")
def test_validate_only_refuses(kafka: Kafka) -> None:
    """With validate_only, an invalid partition count still returns INVALID_PARTITIONS."""
    row = create_one(kafka, kafka.name("topic"), 0, validate_only=True)
    assert row.error_code == ErrorCode.INVALID_PARTITIONS


@case(CreateTopicsRequest, versions="5+", feature="create topics", why="KIP-525")
def test_validate_only_describes(kafka: Kafka) -> None:
    """With validate_only, the response has the partition count, replication factor and configs that the topic would get."""
    row = create_one(kafka, kafka.name("topic"), 3, validate_only=True)
    assert (row.num_partitions, row.replication_factor) == (3, 1)
    assert row.configs


@case(CreateTopicsRequest, versions="1+", feature="create topics", why=WHY)
def test_validate_only_existing(kafka: Kafka) -> None:
    """With validate_only, an existing topic returns TOPIC_ALREADY_EXISTS."""
    row = create_one(kafka, kafka.topic().name, validate_only=True)
    assert row.error_code == ErrorCode.TOPIC_ALREADY_EXISTS


# --- response fields


@case(CreateTopicsRequest, versions="1+", feature="create topics", why="KIP-4")
def test_error_message(kafka: Kafka) -> None:
    """error_message is set on failure and null on success."""
    bad, good = (
        create(kafka, new_topic(kafka.name("topic"), 0)),
        create(kafka, new_topic(kafka.name("topic"))),
    )
    assert bad[0].error_message
    assert good[0].error_message is None


@case(CreateTopicsRequest, versions="5+", feature="create topics", why="KIP-525")
def test_response_has_counts(kafka: Kafka) -> None:
    """The response has the topic's partition count and replication factor, with defaults resolved."""
    row = create_one(kafka, kafka.name("topic"), 2, -1)
    replicas = int(kafka.broker_info.setting("default.replication.factor") or 1)
    assert (row.num_partitions, row.replication_factor, row.topic_config_error_code) == (2, replicas, 0)


@case(CreateTopicsRequest, versions="5+", feature="create topics", why="KIP-525")
def test_refused_has_no_counts(kafka: Kafka) -> None:
    """On failure, the partition count and replication factor are -1, and the response has no configs."""
    row = create_one(kafka, kafka.name("topic"), 0)
    assert (row.num_partitions, row.replication_factor, list(row.configs or ())) == (-1, -1, [])


@case(CreateTopicsRequest, versions="5+", feature="create topics", why="KIP-525")
def test_response_has_configs(kafka: Kafka) -> None:
    """The response lists all configs of the topic, and only the overrides have source TOPIC_CONFIG."""
    row = create_one(kafka, kafka.name("topic"), configs=[("retention.ms", "12345")])
    found = {config.name: config for config in row.configs}
    assert {"cleanup.policy", "segment.bytes", "max.message.bytes"} <= found.keys()
    mine = found["retention.ms"]
    assert (mine.value, mine.config_source, mine.is_sensitive, mine.read_only) == (
        "12345",
        TOPIC_CONFIG,
        False,
        False,
    )
    assert [config.name for config in row.configs if config.config_source == TOPIC_CONFIG] == ["retention.ms"]


@case(CreateTopicsRequest, versions="7+", feature="create topics", why="KIP-516")
def test_response_has_the_topic_id(kafka: Kafka) -> None:
    """The response has the same topic ID that Metadata returns for the new topic."""
    name = kafka.name("topic")
    row = create_one(kafka, name)
    assert row.topic_id != NO_ID
    assert kafka.wait_for_leaders(name, 1).id == row.topic_id


@case(CreateTopicsRequest, versions="7+", feature="create topics", why="KIP-516")
def test_refused_has_no_id(kafka: Kafka) -> None:
    """On failure, the topic ID is all zeros."""
    assert create_one(kafka, kafka.name("topic"), 0).topic_id == NO_ID


# --- assignments


@case(CreateTopicsRequest, feature="create topics", why=WHY)
def test_assignment(kafka: Kafka) -> None:
    """A manual assignment determines the number of partitions and their replicas."""
    node, name = min(kafka.nodes), kafka.name("topic")
    assert create_one(kafka, name, -1, -1, assigned=[[node], [node], [node]]).error_code == 0
    kafka.wait_for_leaders(name, 3)
    assert [list(each.replica_nodes) for each in topic_row(kafka, name).partitions] == [[node]] * 3


@case(CreateTopicsRequest, versions="5+", feature="create topics", why="KIP-525")
def test_assignment_in_the_response(kafka: Kafka) -> None:
    """With a manual assignment, the response has the assignment's partition count and replication factor."""
    node = min(kafka.nodes)
    row = create_one(kafka, kafka.name("topic"), -1, -1, assigned=[[node], [node]])
    assert (row.num_partitions, row.replication_factor) == (2, 1)


@pytest.mark.parametrize("counts", [(1, -1), (-1, 1), (1, 1)], ids=str)
@case(CreateTopicsRequest, feature="create topics", why=WHY)
def test_assignment_and_counts(kafka: Kafka, counts: tuple[int, int]) -> None:
    """A manual assignment with a partition count or replication factor returns INVALID_REQUEST, even if they agree."""
    row = create_one(kafka, kafka.name("topic"), *counts, assigned=[[min(kafka.nodes)]])
    assert row.error_code == ErrorCode.INVALID_REQUEST


@pytest.mark.parametrize("indexes", [(1,), (0, 2), (-1, 0)], ids=str)
@case(CreateTopicsRequest, versions="latest", feature="create topics", why=WHY)
def test_assignment_with_a_gap(kafka: Kafka, indexes: tuple[int, ...]) -> None:
    """A manual assignment whose partitions are not consecutive from 0 returns INVALID_REPLICA_ASSIGNMENT."""
    assigned = {index: [min(kafka.nodes)] for index in indexes}
    row = create_one(kafka, kafka.name("topic"), -1, -1, assigned=assigned)
    assert row.error_code == ErrorCode.INVALID_REPLICA_ASSIGNMENT


@case(CreateTopicsRequest, versions="latest", feature="create topics", why=WHY)
def test_assignment_names_a_broker_twice(kafka: Kafka) -> None:
    """A duplicate broker in a partition's replica list returns INVALID_REPLICA_ASSIGNMENT."""
    row = create_one(kafka, kafka.name("topic"), -1, -1, assigned=[[min(kafka.nodes)] * 2])
    assert row.error_code == ErrorCode.INVALID_REPLICA_ASSIGNMENT


@pytest.mark.parametrize("brokers", [[], [9999], [-1]], ids=str)
@case(
    CreateTopicsRequest,
    versions="latest",
    feature="create topics",
    why="ReplicationControlManager.validateManualPartitionAssignment",
    line="4.x",  # ZooKeeper mode creates these partitions, and they never get a leader
)
def test_assignment_to_unknown_or_no_broker(kafka: Kafka, brokers: list[int]) -> None:
    """An empty replica list or an unknown broker returns INVALID_REPLICA_ASSIGNMENT."""
    row = create_one(kafka, kafka.name("topic"), -1, -1, assigned=[brokers])
    assert row.error_code == ErrorCode.INVALID_REPLICA_ASSIGNMENT


@case(CreateTopicsRequest, versions="latest", feature="create topics", why=WHY, needs=(Brokers(2),))
def test_uneven_assignment(kafka: Kafka) -> None:
    """A manual assignment whose partitions have different numbers of replicas returns INVALID_REPLICA_ASSIGNMENT."""
    first, second = sorted(kafka.nodes)[:2]
    row = create_one(kafka, kafka.name("topic"), -1, -1, assigned=[[first], [first, second]])
    assert row.error_code == ErrorCode.INVALID_REPLICA_ASSIGNMENT


# --- configs


@case(CreateTopicsRequest, feature="create topics", why=WHY, also=(DescribeConfigsRequest,))
def test_configs_are_set(kafka: Kafka) -> None:
    """DescribeConfigs returns the configs that the topic was created with, with source TOPIC_CONFIG."""
    name = kafka.name("topic")
    assert create_one(kafka, name, configs=[("cleanup.policy", "compact")]).error_code == 0
    kafka.wait_for_leaders(name, 1)
    found = eventually(lambda: entry(kafka, TOPIC, name, "cleanup.policy"))
    assert (found.value, found.config_source) == ("compact", TOPIC_CONFIG)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("no.such.config", "1"),
        ("", "1"),
        ("retention.ms", None),
        ("retention.ms", "soon"),
        ("retention.ms", ""),
        ("retention.ms", "-2"),
        ("retention.ms", "9223372036854775808"),
        ("segment.bytes", "1.5"),
        ("max.message.bytes", "-1"),
        ("min.insync.replicas", "0"),
        ("cleanup.policy", "forget"),
        ("cleanup.policy", "compact,forget"),
        ("compression.type", "rar"),
        ("compression.gzip.level", "10"),
        ("message.timestamp.type", "Yesterday"),
        ("min.cleanable.dirty.ratio", "1.1"),
        ("unclean.leader.election.enable", "yes"),
        ("log.retention.ms", "1000"),
    ],
    ids=str,
)
@case(
    CreateTopicsRequest,
    versions="latest",
    feature="create topics",
    why="LogConfig.validate; ControllerConfigurationValidator",
)
def test_invalid_config(kafka: Kafka, name: str, value: str | None) -> None:
    """An unknown config name, a null value or an invalid value returns INVALID_CONFIG."""
    row = create_one(kafka, kafka.name("topic"), configs=[(name, value)])
    assert row.error_code == ErrorCode.INVALID_CONFIG


@case(CreateTopicsRequest, feature="create topics", why="LogConfig.validate")
def test_invalid_config_in_each_version(kafka: Kafka) -> None:
    """An out-of-range config value returns INVALID_CONFIG, and the topic is not created."""
    name = kafka.name("topic")
    assert create_one(kafka, name, configs=[("retention.ms", "-2")]).error_code == ErrorCode.INVALID_CONFIG
    assert create_one(kafka, name).error_code == 0


@case(
    CreateTopicsRequest,
    versions="5+",
    feature="create topics",
    why="ReplicationControlManager.computeConfigChanges",
)
def test_config_twice(kafka: Kafka) -> None:
    """If a config appears twice, the last value wins."""
    row = create_one(kafka, kafka.name("topic"), configs=[("retention.ms", "1000"), ("retention.ms", "2000")])
    assert row.error_code == 0
    assert {config.name: config.value for config in row.configs}["retention.ms"] == "2000"


@pytest.mark.parametrize(
    ("given", "shown"), [(" 1000 ", "1000"), ("+1000", "1000"), ("01000", "1000")], ids=repr
)
@case(CreateTopicsRequest, versions="latest", feature="create topics", why="ConfigDef.parseType")
def test_number_forms(kafka: Kafka, given: str, shown: str) -> None:
    """A numeric config accepts surrounding spaces, a plus sign and leading zeros. KRaft returns the value as given,
    and ZooKeeper mode returns it normalized.
    """
    row = create_one(kafka, kafka.name("topic"), configs=[("retention.ms", given)])
    assert row.error_code == 0
    value = {config.name: config.value for config in row.configs}["retention.ms"]
    assert value in kafka.by_mode(zookeeper=shown, kraft=given)


@pytest.mark.parametrize("given", ["delete,compact", "compact, delete", "compact"], ids=repr)
@case(CreateTopicsRequest, versions="latest", feature="create topics", why="LogConfig; ConfigDef.ValidList")
def test_list_forms(kafka: Kafka, given: str) -> None:
    """A list config accepts comma-separated items with or without spaces."""
    assert create_one(kafka, kafka.name("topic"), configs=[("cleanup.policy", given)]).error_code == 0
