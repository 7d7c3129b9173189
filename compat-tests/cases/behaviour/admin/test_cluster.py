"""DescribeCluster, DescribeQuorum, UpdateFeatures, UnregisterBroker, UnregisterController, ListConfigResources."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker_conformance.frame import ClusterChanges, Feature, Kafka, case, eventually, make
from pykbroker_conformance.frame.admin import (
    BROKER,
    CLIENT_METRICS,
    DELETE,
    GROUP_CONFIG,
    OPERATIONS_OMITTED,
    SET,
    TOPIC,
    alter,
)
from wire.errors import ErrorCode
from wire.messages.describe_cluster import DescribeClusterRequest
from wire.messages.describe_quorum import DescribeQuorumRequest
from wire.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from wire.messages.list_config_resources import ListConfigResourcesRequest
from wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from wire.messages.unregister_broker import UnregisterBrokerRequest
from wire.messages.unregister_controller import UnregisterControllerRequest
from wire.messages.update_features import UpdateFeaturesRequest

CLUSTER, QUORUM, FEATURES, RESOURCES = "cluster", "quorum", "features", "config resources"
# Bit n is AclOperation n: CREATE, ALTER, DESCRIBE, CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS, IDEMPOTENT_WRITE.
CLUSTER_OPERATIONS = sum(1 << n for n in (5, 7, 8, 9, 10, 11, 12))
TOPIC_OPERATIONS = sum(1 << n for n in (3, 4, 5, 6, 7, 8, 10, 11))
METADATA_LOG = "__cluster_metadata"

# --- DescribeCluster


@case(DescribeClusterRequest, feature=CLUSTER, why="KIP-700; KafkaApis.handleDescribeCluster")
def test_brokers(kafka: Kafka) -> None:
    """DescribeCluster returns the same cluster ID and brokers as Metadata, and one of those brokers as the controller."""
    response = kafka.request(DescribeClusterRequest())
    metadata = kafka.request(MetadataRequest(topics=[]))
    assert response.error_code == 0
    assert response.cluster_id == metadata.cluster_id
    rows = {(row.broker_id, row.host, row.port, row.rack) for row in response.brokers}
    assert rows == {(row.node_id, row.host, row.port, row.rack) for row in metadata.brokers}
    assert response.controller_id in kafka.nodes


@case(DescribeClusterRequest, feature=CLUSTER, why="KIP-430, KIP-700")
def test_operations_not_requested(kafka: Kafka) -> None:
    """cluster_authorized_operations is -2147483648 unless the request asks for it."""
    assert kafka.request(DescribeClusterRequest()).cluster_authorized_operations == OPERATIONS_OMITTED


@case(DescribeClusterRequest, feature=CLUSTER, why="KIP-430, KIP-700; AclEntry.supportedOperations")
def test_operations(kafka: Kafka) -> None:
    """For a principal with all permissions, cluster_authorized_operations contains every cluster operation."""
    response = kafka.request(DescribeClusterRequest(include_cluster_authorized_operations=True))
    assert response.cluster_authorized_operations == CLUSTER_OPERATIONS


@pytest.mark.parametrize(
    ("kind", "code"),
    [
        (2, ErrorCode.MISMATCHED_ENDPOINT_TYPE),
        (0, ErrorCode.UNSUPPORTED_ENDPOINT_TYPE),
        (3, ErrorCode.UNSUPPORTED_ENDPOINT_TYPE),
        (-1, ErrorCode.UNSUPPORTED_ENDPOINT_TYPE),
    ],
)
@case(
    DescribeClusterRequest,
    versions="1+",
    feature=CLUSTER,
    why="KIP-919; AuthHelper.computeDescribeClusterResponse",
)
def test_endpoint_type(kafka: Kafka, kind: int, code: int) -> None:
    """A broker returns MISMATCHED_ENDPOINT_TYPE for the controller endpoint type and UNSUPPORTED_ENDPOINT_TYPE for an
    unknown type. The response lists no brokers.
    """
    response = kafka.request(DescribeClusterRequest(endpoint_type=kind))
    assert (response.error_code, list(response.brokers)) == (code, [])
    assert response.error_message


@case(DescribeClusterRequest, versions="1+", feature=CLUSTER, why="KIP-919")
def test_endpoint_type_in_the_response(kafka: Kafka) -> None:
    """A broker's response has endpoint_type 1 (broker)."""
    assert kafka.request(DescribeClusterRequest()).endpoint_type == 1


@case(DescribeClusterRequest, versions="2+", feature=CLUSTER, why="KIP-1073")
def test_fenced_brokers(kafka: Kafka) -> None:
    """With include_fenced_brokers, the response still lists all live brokers and marks them as not fenced."""
    response = kafka.request(DescribeClusterRequest(include_fenced_brokers=True))
    assert set(kafka.nodes) <= {row.broker_id for row in response.brokers if not row.is_fenced}


@case(MetadataRequest, versions="8-10", feature=CLUSTER, why="KIP-430")
def test_cluster_operations_in_metadata(kafka: Kafka) -> None:
    """Metadata returns the cluster's authorized operations if requested, and -2147483648 otherwise."""
    requested = kafka.request(MetadataRequest(topics=[], include_cluster_authorized_operations=True))
    assert requested.cluster_authorized_operations == CLUSTER_OPERATIONS
    assert kafka.request(MetadataRequest(topics=[])).cluster_authorized_operations == OPERATIONS_OMITTED


@case(MetadataRequest, versions="8+", feature=CLUSTER, why="KIP-430; AclEntry.supportedOperations")
def test_topic_operations_in_metadata(kafka: Kafka) -> None:
    """Metadata returns a topic's authorized operations if requested, and -2147483648 otherwise."""
    topics = [MetadataRequestTopic(name=kafka.topic().name)]
    (requested,) = kafka.request(
        MetadataRequest(topics=topics, include_topic_authorized_operations=True)
    ).topics
    (not_asked,) = kafka.request(MetadataRequest(topics=topics)).topics
    assert requested.topic_authorized_operations == TOPIC_OPERATIONS
    assert not_asked.topic_authorized_operations == OPERATIONS_OMITTED


# --- DescribeQuorum


def quorum(kafka: Kafka, topic: str = METADATA_LOG, partition: int = 0) -> Any:
    row = {"topic_name": topic, "partitions": [{"partition_index": partition}]}
    return kafka.request(make(DescribeQuorumRequest, {"topics": [row]}))


@case(DescribeQuorumRequest, feature=QUORUM, why="KIP-595; KafkaRaftClient.handleDescribeQuorumRequest")
def test_quorum(kafka: Kafka) -> None:
    """The metadata log has a leader that is a voter and whose log end offset is at least the high watermark."""
    response = quorum(kafka)
    assert response.error_code == 0
    ((row,),) = [topic.partitions for topic in response.topics]
    assert (row.error_code, row.partition_index) == (0, 0)
    voters = {voter.replica_id: voter.log_end_offset for voter in row.current_voters}
    assert voters[row.leader_id] >= row.high_watermark > 0
    assert row.leader_epoch > 0


@case(DescribeQuorumRequest, versions="1+", feature=QUORUM, why="KIP-836")
def test_quorum_times(kafka: Kafka) -> None:
    """The leader's last_fetch_timestamp and last_caught_up_timestamp are equal and in milliseconds since the epoch."""
    ((row,),) = [topic.partitions for topic in quorum(kafka).topics]
    (leader,) = [voter for voter in row.current_voters if voter.replica_id == row.leader_id]
    assert leader.last_fetch_timestamp == leader.last_caught_up_timestamp > 1_500_000_000_000


@case(DescribeQuorumRequest, versions="2+", feature=QUORUM, why="KIP-853")
def test_quorum_nodes(kafka: Kafka) -> None:
    """The response lists every voter as a node with its listeners."""
    response = quorum(kafka)
    ((row,),) = [topic.partitions for topic in response.topics]
    nodes = {node.node_id: node for node in response.nodes}
    assert {voter.replica_id for voter in row.current_voters} <= nodes.keys()
    assert all(listener.port for node in nodes.values() for listener in node.listeners)


@pytest.mark.parametrize(("topic", "partition"), [("no-such-log", 0), (METADATA_LOG, 1)])
@case(DescribeQuorumRequest, feature=QUORUM, why="DescribeQuorumRequest.getPartitionLevelErrorResponse")
def test_quorum_of_another_partition(kafka: Kafka, topic: str, partition: int) -> None:
    """Any partition other than __cluster_metadata-0 returns UNKNOWN_TOPIC_OR_PARTITION."""
    response = quorum(kafka, topic, partition)
    ((row,),) = [found.partitions for found in response.topics]
    assert (response.error_code, row.error_code) == (0, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)


# --- UpdateFeatures (every update here is invalid or uses validate_only)


def update(kafka: Kafka, *rows: tuple[str, int, int], validate_only: bool = True) -> Any:
    """Send UpdateFeatures with the given (feature, level, upgrade type) updates."""
    updates = [
        {"feature": name, "max_version_level": level, "upgrade_type": kind, "allow_downgrade": kind > 1}
        for name, level, kind in rows
    ]
    return kafka.request(
        make(
            UpdateFeaturesRequest,
            {"feature_updates": updates, "validate_only": validate_only, "timeout_ms": 10_000},
        )
    )


@pytest.mark.parametrize(
    "row",
    [("no.such.feature", 1, 1), ("", 1, 1), ("metadata.version", 999, 1), ("group.version", -1, 1), ("group.version", 0, 1)],
    ids=str,
)  # fmt: skip
@case(
    UpdateFeaturesRequest,
    feature=FEATURES,
    why="KIP-584, KIP-778; FeatureControlManager",
    line="4.x",
    needs=(ClusterChanges(),),
)
def test_feature_refused(kafka: Kafka, row: tuple[str, int, int]) -> None:
    """An unknown feature, an unsupported level, or a downgrade requested as an upgrade returns INVALID_UPDATE_VERSION."""
    response = update(kafka, row, validate_only=False)
    assert response.error_code == ErrorCode.INVALID_UPDATE_VERSION
    assert row[0] in response.error_message


@case(
    UpdateFeaturesRequest,
    versions="1+",
    feature=FEATURES,
    why="KIP-778; FeatureControlManager",
    line="4.x",
    needs=(ClusterChanges(),),
)
def test_unknown_upgrade_type(kafka: Kafka) -> None:
    """An unknown upgrade type returns INVALID_UPDATE_VERSION."""
    assert update(kafka, ("group.version", 1, 0)).error_code == ErrorCode.INVALID_UPDATE_VERSION


@case(
    UpdateFeaturesRequest,
    feature=FEATURES,
    why="FeatureControlManager.updateFeatures",
    line="4.x",
    needs=(ClusterChanges(),),
)
def test_one_bad_feature(kafka: Kafka) -> None:
    """One invalid update fails the entire request with INVALID_UPDATE_VERSION and no per-feature results."""
    response = update(kafka, ("no.such.feature", 1, 1), ("group.version", 1, 1))
    assert response.error_code == ErrorCode.INVALID_UPDATE_VERSION
    assert list(response.results) == []


@case(
    UpdateFeaturesRequest,
    versions="1+",
    feature=FEATURES,
    why="KIP-778",
    line="4.x",
    needs=(Feature("metadata.version"), ClusterChanges()),
)
def test_same_level(kafka: Kafka) -> None:
    """Updating a feature to its current level succeeds."""
    level = kafka.broker_info.features.get("metadata.version", 0)
    assert update(kafka, ("metadata.version", level, 1)).error_code == 0


@case(UpdateFeaturesRequest, feature=FEATURES, why="KIP-584", needs=(ClusterChanges(),))
def test_no_features(kafka: Kafka) -> None:
    """A request with no feature updates succeeds with no results."""
    response = update(kafka)
    assert (response.error_code, list(response.results)) == (0, [])


# --- UnregisterBroker


@pytest.mark.parametrize("broker", [4242, -1, 2**31 - 1])
@case(
    UnregisterBrokerRequest,
    feature=CLUSTER,
    why="KIP-631; ClusterControlManager.unregisterBroker",
    needs=(ClusterChanges(),),
)
def test_unregister_unknown_broker(kafka: Kafka, broker: int) -> None:
    """Unregistering an unknown broker returns BROKER_ID_NOT_REGISTERED with an error message."""
    response = kafka.request(UnregisterBrokerRequest(broker_id=broker))
    assert response.error_code == ErrorCode.BROKER_ID_NOT_REGISTERED
    assert response.error_message


# --- UnregisterController


@pytest.mark.parametrize("controller", [4242, -1, 2**31 - 1])
@case(
    UnregisterControllerRequest,
    feature=CLUSTER,
    why="KIP-1312; ClusterControlManager.unregisterController",
    needs=(ClusterChanges(),),
)
def test_unregister_unknown_controller(kafka: Kafka, controller: int) -> None:
    """Unregistering an unknown controller returns CONTROLLER_ID_NOT_REGISTERED with an error message."""
    response = kafka.request(UnregisterControllerRequest(controller_id=controller))
    assert response.error_code == ErrorCode.CONTROLLER_ID_NOT_REGISTERED
    assert response.error_message


@case(
    UnregisterControllerRequest,
    feature=CLUSTER,
    why="KIP-1312; QuorumController.unregisterController",
    also=(DescribeQuorumRequest,),
    needs=(ClusterChanges(),),
)
def test_active_controller_cannot_be_unregistered(kafka: Kafka) -> None:
    """Unregistering the active controller returns INVALID_REQUEST, and the controller stays active."""
    leader = quorum(kafka).topics[0].partitions[0].leader_id
    response = kafka.request(UnregisterControllerRequest(controller_id=leader))
    assert response.error_code == ErrorCode.INVALID_REQUEST
    assert quorum(kafka).topics[0].partitions[0].leader_id == leader


# --- ListConfigResources


def resources(kafka: Kafka, *kinds: int, version: int | None = None) -> set[tuple[int, str]]:
    response = kafka.request(ListConfigResourcesRequest(resource_types=list(kinds)), version)
    assert response.error_code == 0
    return {(row.resource_type, row.resource_name) for row in response.config_resources}


@case(
    ListConfigResourcesRequest,
    versions="1+",
    feature=RESOURCES,
    why="KIP-1142; KafkaApis.handleListConfigResources",
)
def test_topics_and_brokers(kafka: Kafka) -> None:
    """Topics and brokers are listed even if they have no config overrides."""
    topic = kafka.topic()
    assert (TOPIC, topic.name) in resources(kafka, TOPIC)
    assert {kind for kind, _ in resources(kafka, TOPIC)} == {TOPIC}
    assert resources(kafka, BROKER) >= {(BROKER, str(node)) for node in kafka.nodes}


@case(ListConfigResourcesRequest, versions="1+", feature=RESOURCES, why="KIP-1142")
def test_all_kinds(kafka: Kafka) -> None:
    """An empty list of resource types returns resources of all types."""
    topic = kafka.topic()
    found = resources(kafka)
    assert (TOPIC, topic.name) in found
    assert {(BROKER, str(node)) for node in kafka.nodes} <= found


@pytest.mark.parametrize("kinds", [[0], [1], [3], [99], [TOPIC, 99]], ids=str)
@case(ListConfigResourcesRequest, versions="1+", feature=RESOURCES, why="KIP-1142")
def test_unknown_kind(kafka: Kafka, kinds: list[int]) -> None:
    """An unknown resource type returns UNSUPPORTED_VERSION and no resources."""
    response = kafka.request(ListConfigResourcesRequest(resource_types=kinds))
    assert (response.error_code, list(response.config_resources)) == (ErrorCode.UNSUPPORTED_VERSION, [])


@case(
    ListConfigResourcesRequest,
    versions="1+",
    feature=RESOURCES,
    why="KIP-1142",
    also=(IncrementalAlterConfigsRequest,),
)
def test_groups(kafka: Kafka) -> None:
    """A group is listed only while it has a config override."""
    group, key = kafka.name("group"), "consumer.session.timeout.ms"
    assert (GROUP_CONFIG, group) not in resources(kafka, GROUP_CONFIG)
    alter(kafka, GROUP_CONFIG, group, (key, SET, "46000"))
    eventually(lambda: (GROUP_CONFIG, group) in resources(kafka, GROUP_CONFIG))
    alter(kafka, GROUP_CONFIG, group, (key, DELETE, None))
    eventually(lambda: (GROUP_CONFIG, group) not in resources(kafka, GROUP_CONFIG))


@case(
    ListConfigResourcesRequest,
    feature=RESOURCES,
    why="KIP-714, KIP-1142",
    also=(IncrementalAlterConfigsRequest,),
)
def test_client_metrics(kafka: Kafka, version: int) -> None:
    """Client metrics subscriptions are listed. Version 0 lists no other resource type."""
    name = kafka.name("metrics")
    alter(kafka, CLIENT_METRICS, name, ("interval.ms", SET, "1000"))
    eventually(lambda: (CLIENT_METRICS, name) in resources(kafka, CLIENT_METRICS))
    if version == 0:
        assert {kind for kind, _ in resources(kafka)} == {CLIENT_METRICS}
    alter(kafka, CLIENT_METRICS, name, ("interval.ms", DELETE, None))


@case(
    DescribeQuorumRequest,
    versions="latest",
    feature="quorum",
    why="KIP-595; KafkaAdminClient.describeMetadataQuorum",
)
def test_quorum_names_its_partition(kafka: Kafka) -> None:
    """The response names __cluster_metadata-0, without which the Java admin client rejects it, and each node's listener."""
    fields = {"topics": [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]}
    response = kafka.request(make(DescribeQuorumRequest, fields))
    found = [(each.topic_name, row.partition_index) for each in response.topics for row in each.partitions]
    assert found == [("__cluster_metadata", 0)]
    assert all(each.name and each.host for node in response.nodes for each in node.listeners)


@case(
    UpdateFeaturesRequest,
    versions="0-1",
    feature="features",
    why="KIP-584; KafkaController.processFeatureUpdates",
    needs=(ClusterChanges(),),
)
def test_failed_update_names_its_feature(kafka: Kafka) -> None:
    """Before v2, a rejected update fails the whole request, or has a result with the feature's name."""
    fields = {
        "timeout_ms": 10_000,
        "feature_updates": [{"feature": "no.such.feature", "max_version_level": 1}],
    }
    response = kafka.request(make(UpdateFeaturesRequest, fields))
    if response.results or not response.error_code:
        (result,) = response.results
        assert result.feature == "no.such.feature"
        assert result.error_code in (ErrorCode.INVALID_UPDATE_VERSION, ErrorCode.INVALID_REQUEST)
