"""Offsets that OffsetCommit v0 stores in ZooKeeper. No request deletes them, so these cases need their own broker."""

from __future__ import annotations

from pykbroker_conformance.frame import (
    Exclusive,
    Kafka,
    NotObservable,
    Setting,
    case,
)
from pykbroker_conformance.frame.groups import commit, committed, fetch_request
from wire.errors import ErrorCode
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_fetch import OffsetFetchRequest


@case(
    OffsetCommitRequest,
    versions="0",
    feature="committed offsets",
    why="KafkaApis.commitOffsetsToZookeeper",
    also=(OffsetFetchRequest,),
    needs=(Exclusive(), Setting("offset.metadata.max.bytes", at_most=30_000)),
)
def test_v0_offsets_are_stored_separately(kafka: Kafka) -> None:
    """Only OffsetFetch v0 returns the offsets of OffsetCommit v0, and a commit with too much metadata changes nothing."""
    topic = kafka.topic()
    group = kafka.group()
    code = commit(kafka, group, topic, 5)
    if code == ErrorCode.UNSUPPORTED_VERSION:
        raise NotObservable("the broker does not store offsets in ZooKeeper")
    assert code == 0
    assert commit(kafka, group, topic, 6) == 0
    metadata = "x" * (kafka.broker_info.number("offset.metadata.max.bytes") + 1)
    assert commit(kafka, group, topic, 7, committed_metadata=metadata) == ErrorCode.OFFSET_METADATA_TOO_LARGE
    (result,) = kafka.request(fetch_request(group, {topic: [0]}), 0).topics
    assert result.partitions[0].committed_offset == 6
    assert committed(kafka, group, topic).committed_offset == -1
