"""The requests that kafbat UI, AKHQ and Redpanda Console send, in the API versions that they use."""

from __future__ import annotations

import re
from typing import Any

import pytest

from pykbroker_conformance.frame import Kafka, case
from pykbroker_conformance.frame.admin import BROKER, TOPIC, describe
from pykbroker_conformance.frame.groups import commit, committed, described
from pykbroker_conformance.frame.tools import AKHQ, KAFBAT_UI, REDPANDA_CONSOLE, Tool
from wire.errors import ErrorCode
from wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from wire.messages.describe_acls import DescribeAclsRequest
from wire.messages.describe_client_quotas import DescribeClientQuotasRequest
from wire.messages.describe_cluster import DescribeClusterRequest
from wire.messages.describe_configs import DescribeConfigsRequest
from wire.messages.describe_groups import DescribeGroupsRequest
from wire.messages.describe_log_dirs import DescribeLogDirsRequest
from wire.messages.describe_user_scram_credentials import DescribeUserScramCredentialsRequest
from wire.messages.list_groups import ListGroupsRequest
from wire.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from wire.messages.list_partition_reassignments import ListPartitionReassignmentsRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.schema import Message

ANY = 1  # matches every resource type, pattern type, operation and permission type in an ACL filter
SHOWN_OF_A_TOPIC = {
    "cleanup.policy",
    "max.message.bytes",
    "min.insync.replicas",
    "retention.bytes",
    "retention.ms",
}


def any_acl() -> Any:
    return DescribeAclsRequest(
        resource_type_filter=ANY,
        resource_name_filter=None,
        pattern_type_filter=ANY,
        principal_filter=None,
        host_filter=None,
        operation=ANY,
        permission_type=ANY,
    )


# --- kafbat UI


@case(
    DescribeConfigsRequest,
    versions="latest",
    feature="kafbat UI",
    why="kafbat UI's ReactiveAdminClient.ConfigRelatedInfo",
)
def test_the_version_of_the_broker(kafka: Kafka) -> None:
    """The broker reports delete.topic.enable and either inter.broker.protocol.version or the metadata.version feature.
    kafbat UI uses them to decide which pages to show.
    """
    row = describe(KAFBAT_UI.at(kafka), BROKER, str(min(kafka.nodes)))
    settings = {config.name: config.value for config in row.configs}
    assert settings.get("delete.topic.enable") in ("true", "false")
    version = settings.get("inter.broker.protocol.version") or ""
    assert re.match(r"\d+\.\d+", version) or "metadata.version" in kafka.broker_info.features


@case(
    DescribeAclsRequest,
    versions="latest",
    feature="kafbat UI",
    why="kafbat UI's ReactiveAdminClient.isAuthorizedSecurityEnabled",
)
@pytest.mark.parametrize(
    "tool", [KAFBAT_UI, AKHQ, REDPANDA_CONSOLE], ids=["kafbat-UI", "AKHQ", "Redpanda-Console"]
)
def test_whether_there_is_access_control(kafka: Kafka, tool: Tool) -> None:
    """DescribeAcls with a match-all filter succeeds with an authorizer, and returns SECURITY_DISABLED without one."""
    expected = (
        ErrorCode.NONE if kafka.broker_info.setting("authorizer.class.name") else ErrorCode.SECURITY_DISABLED
    )
    assert tool.at(kafka).request(any_acl()).error_code == expected


@case(
    DescribeConfigsRequest,
    versions="latest",
    feature="kafbat UI",
    why="kafbat UI's topic settings page; KIP-569",
)
def test_settings_with_their_documentation(kafka: Kafka) -> None:
    """DescribeConfigs with include_documentation returns a value and documentation for the common topic configs."""
    row = describe(KAFBAT_UI.at(kafka), TOPIC, kafka.topic().name, synonyms=True, documentation=True)
    shown = {config.name: config for config in row.configs}
    assert shown.keys() >= SHOWN_OF_A_TOPIC
    assert all(shown[name].value and shown[name].documentation for name in SHOWN_OF_A_TOPIC)


@case(
    ConsumerGroupDescribeRequest,
    versions="latest",
    feature="kafbat UI",
    why="Java's DescribeConsumerGroupsHandler; GroupMetadataManager.consumerGroupDescribe",
    also=(DescribeGroupsRequest, OffsetCommitRequest),
)
def test_a_classic_group_described_as_a_new_one(kafka: Kafka) -> None:
    """ConsumerGroupDescribe for a classic group returns GROUP_ID_NOT_FOUND or UNSUPPORTED_VERSION, so that the Java
    admin client falls back to DescribeGroups, which succeeds.
    """
    console, group = KAFBAT_UI.at(kafka), kafka.group()
    assert commit(kafka, group, kafka.topic()) == 0
    (row,) = console.request(ConsumerGroupDescribeRequest(group_ids=[group])).groups
    assert row.error_code in (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.UNSUPPORTED_VERSION)
    assert (described(console, group).error_code, described(console, group).group_state) == (0, "Empty")


# --- AKHQ


@case(
    DescribeLogDirsRequest,
    versions="latest",
    feature="AKHQ",
    why="AKHQ's AbstractKafkaWrapper.describeLogDir; akhq#1112",
)
def test_sizes_for_the_list_of_topics(kafka: Kafka) -> None:
    """DescribeLogDirs for all topics succeeds on every broker and returns partition sizes. AKHQ needs it to list topics."""
    topic = kafka.topic()
    assert kafka.produce(topic, b"x" * 1000).error_code == 0
    sizes = []
    for node in kafka.nodes:
        response = AKHQ.at(kafka).request(DescribeLogDirsRequest(topics=None), to=node)
        assert [response.error_code, *(folder.error_code for folder in response.results)] == [
            0,
            *(0 for _ in response.results),
        ]
        rows = [row for folder in response.results for row in folder.topics if row.name == topic.name]
        sizes += [partition.partition_size for row in rows for partition in row.partitions]
    assert len(sizes) == 1
    assert sizes[0] >= 1000


@case(
    ListOffsetsRequest,
    versions="latest",
    feature="AKHQ",
    why="AKHQ's AbstractKafkaWrapper.describeTopicsOffsets; KAFKA-7556",
)
def test_the_first_offset_by_time(kafka: Kafka) -> None:
    """ListOffsets with timestamp 0 returns the first record, which AKHQ uses as the partition's start offset."""
    topic = kafka.topic(retention_ms=-1)
    kafka.produce(topic, b"a", b"b")
    wanted = ListOffsetsPartition(partition_index=0, timestamp=0)
    request = ListOffsetsRequest(
        replica_id=-1, topics=[ListOffsetsTopic(name=topic.name, partitions=[wanted])]
    )
    (row,) = AKHQ.at(kafka).request(request).topics[0].partitions
    assert (row.error_code, row.offset) == (0, 0)
    assert row.timestamp > 0


# --- Redpanda Console


@case(
    DescribeClusterRequest,
    DescribeClientQuotasRequest,
    DescribeUserScramCredentialsRequest,
    ListGroupsRequest,
    ListPartitionReassignmentsRequest,
    versions="latest",
    feature="Redpanda Console",
    why="Redpanda Console's GetEndpointCompatibility",
)
def test_a_page_for_each_announced_api(kafka: Kafka, api: Message) -> None:
    """Each advertised admin API succeeds, because Redpanda Console enables a page for it."""
    assert REDPANDA_CONSOLE.at(kafka).request(api()).error_code == 0


@case(
    OffsetFetchRequest,
    versions="latest",
    feature="Redpanda Console",
    why="franz-go's kadm.FetchManyOffsets; KIP-848",
    also=(OffsetCommitRequest,),
)
def test_offsets_of_a_group(kafka: Kafka) -> None:
    """OffsetFetch returns committed offsets in the version that Redpanda Console uses, which can identify topics by ID."""
    topic, group = kafka.topic(), kafka.group()
    assert commit(kafka, group, topic, 5) == 0
    assert committed(REDPANDA_CONSOLE.at(kafka), group, topic).committed_offset == 5
