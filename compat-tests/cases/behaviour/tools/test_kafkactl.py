"""The admin requests of kafkactl, which assumes Kafka 2.5 and therefore uses old API versions."""

from __future__ import annotations

from pykbroker_conformance.frame import EARLIEST, Kafka, Topic, case, eventually
from pykbroker_conformance.frame.admin import SET, TOPIC, alter, create_one, entry, topic_row
from pykbroker_conformance.frame.groups import commit, committed, fetched
from pykbroker_conformance.frame.tools import KAFKACTL
from wire.errors import ErrorCode
from wire.messages.create_partitions import CreatePartitionsRequest, CreatePartitionsTopic
from wire.messages.create_topics import CreateTopicsRequest
from wire.messages.delete_groups import DeleteGroupsRequest
from wire.messages.delete_records import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from wire.messages.delete_topics import DeleteTopicsRequest
from wire.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_delete import (
    OffsetDeleteRequest,
    OffsetDeleteRequestPartition,
    OffsetDeleteRequestTopic,
)
from wire.messages.offset_fetch import OffsetFetchRequest

FEATURE = "kafkactl"


@case(
    CreateTopicsRequest,
    versions="latest",
    feature=FEATURE,
    why="kafkactl's topic-operation.go; Sarama's ClusterAdmin",
    also=(CreatePartitionsRequest, IncrementalAlterConfigsRequest, DeleteTopicsRequest),
)
def test_topic_lifecycle(kafka: Kafka) -> None:
    """With kafkactl's API versions, a client can create a topic, add partitions, alter a config and delete the topic."""
    ctl, name = KAFKACTL.at(kafka), kafka.name("ctl")
    assert create_one(ctl, name).error_code == 0
    kafka.wait_for_leaders(name, 1)
    (more,) = ctl.request(
        CreatePartitionsRequest(
            topics=[CreatePartitionsTopic(name=name, count=3, assignments=None)], timeout_ms=10_000
        )
    ).results
    assert more.error_code == 0
    eventually(lambda: len(topic_row(ctl, name).partitions) == 3)
    assert alter(ctl, TOPIC, name, ("retention.ms", SET, "1000")).error_code == 0
    eventually(lambda: entry(ctl, TOPIC, name, "retention.ms").value == "1000")
    (deleted,) = ctl.request(DeleteTopicsRequest(topic_names=[name], timeout_ms=10_000)).responses
    assert deleted.error_code == 0
    eventually(lambda: topic_row(ctl, name).error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)


@case(
    DeleteRecordsRequest,
    versions="latest",
    feature=FEATURE,
    why="kafkactl's topic-operation.go; Sarama's ClusterAdmin",
)
def test_records_are_deleted(kafka: Kafka) -> None:
    """DeleteRecords, as `kafkactl delete records` sends it, advances the log start offset."""
    topic = kafka.topic()
    kafka.produce(topic, b"a", b"b", b"c")
    row = DeleteRecordsPartition(partition_index=0, offset=2)
    request = DeleteRecordsRequest(
        topics=[DeleteRecordsTopic(name=topic.name, partitions=[row])], timeout_ms=10_000
    )
    (deleted,) = KAFKACTL.at(kafka).request(request).topics[0].partitions
    assert (deleted.error_code, deleted.low_watermark) == (0, 2)
    assert kafka.offset(topic, EARLIEST) == 2


@case(
    OffsetFetchRequest,
    versions="latest",
    feature=FEATURE,
    why="kafkactl's consumer-group-offset-operation.go; Sarama's ClusterAdmin",
    also=(OffsetCommitRequest, OffsetDeleteRequest, DeleteGroupsRequest),
)
def test_the_offsets_of_a_group(kafka: Kafka) -> None:
    """With kafkactl's API versions, a client can list a group's offsets, delete one of them and delete the group."""
    ctl, group = KAFKACTL.at(kafka), kafka.group()
    first, second = kafka.topic(), kafka.topic()
    assert [commit(kafka, group, topic, 5) for topic in (first, second)] == [0, 0]
    code, topics = fetched(ctl, group, None)
    assert (code, sorted(topic.name for topic in topics)) == (0, sorted([first.name, second.name]))
    assert delete_offset(ctl, group, first) == 0
    assert [committed(ctl, group, topic).committed_offset for topic in (first, second)] == [-1, 5]
    (deleted,) = ctl.request(DeleteGroupsRequest(groups_names=[group])).results
    assert deleted.error_code == 0


def delete_offset(kafka: Kafka, group: str, topic: Topic) -> int:
    row = OffsetDeleteRequestTopic(
        name=topic.name, partitions=[OffsetDeleteRequestPartition(partition_index=0)]
    )
    response = kafka.request(OffsetDeleteRequest(group_id=group, topics=[row]))
    return int(response.error_code or response.topics[0].partitions[0].error_code)
