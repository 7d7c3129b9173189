"""Requests whose work a broker may divide into steps, because they have many partitions or bytes."""

from __future__ import annotations

from functools import partial

from pykbroker_conformance.frame import (
    AUTHORIZER,
    Codec,
    Kafka,
    batch,
    case,
    eventually,
    records_in,
)
from pykbroker_conformance.frame.acls import (
    APIS,
    READ,
    TOPICS,
    acl,
    acl_filter,
    describe_acls,
)
from pykbroker_conformance.frame.groups import commit_request, committed, fetched
from pykbroker_conformance.frame.messages import error_codes
from pykbroker_conformance.frame.partitions import parts, produce_to
from pykbroker_conformance.frame.share_groups import (
    SHARE_GROUPS,
    acquired,
    sharing,
)
from pykbroker_conformance.frame.transactions import TRANSACTION_APIS, transactional
from wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from wire.messages.create_acls import CreateAclsRequest
from wire.messages.delete_acls import DeleteAclsFilter, DeleteAclsRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.messages.produce import ProduceRequest
from wire.messages.share_acknowledge import ShareAcknowledgeRequest
from wire.messages.share_fetch import ShareFetchRequest
from wire.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from wire.messages.txn_offset_commit import TxnOffsetCommitRequest

PARTITIONS = 60
SHARE_APIS = (ShareGroupHeartbeatRequest, ShareAcknowledgeRequest)

size_case = partial(case, feature="large requests", versions="latest", why="KafkaApis", slow=True)


@size_case(ProduceRequest, guards_data=True)
def test_produce_to_many_partitions(kafka: Kafka) -> None:
    """A request for 60 partitions appends to each of them, with acks=1 and with acks=all."""
    topic = kafka.topic(PARTITIONS)
    request = produce_to(*((topic, index, batch(b"%d" % index)) for index in range(PARTITIONS)))
    for offset, acks in enumerate((1, -1)):
        request.acks = acks
        results = {
            index: (row.error_code, row.base_offset) for _, index, row in parts(kafka.request(request))
        }
        assert results == dict.fromkeys(range(PARTITIONS), (0, offset))
    for index in range(PARTITIONS):
        assert [record.value for record in kafka.records(topic, partition=index)] == [b"%d" % index] * 2


@size_case(ProduceRequest)
def test_large_compressed_batch_with_acks_1(kafka: Kafka) -> None:
    """A batch that expands to megabytes is appended in order, also if the producer does not wait for the replicas."""
    topic = kafka.topic()
    records = batch(*[bytes(1000)] * 2500, codec=Codec.GZIP)
    assert kafka.produce(topic, records=records, acks=1).base_offset == 0
    assert kafka.produce(topic, b"next").base_offset == 2500


@size_case(OffsetCommitRequest, also=(OffsetFetchRequest,), why="OffsetMetadataManager")
def test_commit_repeats_a_partition(kafka: Kafka) -> None:
    """If a commit lists a partition 500 times, the last offset counts."""
    topic = kafka.topic()
    group = kafka.group()
    request = commit_request(group, topic)
    request.topics[0].partitions = [
        commit_request(group, topic, offset).topics[0].partitions[0] for offset in range(500)
    ]
    assert not error_codes(kafka.request(request))
    _, (result,) = fetched(kafka, group, {topic: [0]})
    assert result.partitions[0].committed_offset == 499


@size_case(ShareFetchRequest, why="KIP-932", also=SHARE_APIS, needs=SHARE_GROUPS)
def test_share_fetch_of_a_large_batch(kafka: Kafka) -> None:
    """A batch of 5 MB is delivered completely, although it exceeds the request's limit."""
    topic = kafka.topic(max_message_bytes=6_000_000)
    value = bytes(5_000_000)
    assert kafka.produce(topic, value).error_code == 0
    row = sharing(kafka, topic).take(topic, max_bytes=1_000_000)
    assert acquired(row) == [(0, 0, 1)]
    assert [record.value for record in records_in(row.records)] == [value]


@size_case(ShareGroupHeartbeatRequest, why="KIP-932", also=(ShareFetchRequest,), needs=SHARE_GROUPS)
def test_share_group_with_many_partitions(kafka: Kafka) -> None:
    """A member is assigned all 25 partitions of a topic, and can fetch from the last one."""
    topic = kafka.topic(25)
    assert kafka.produce(topic, b"a", partition=24).error_code == 0
    assert acquired(sharing(kafka, topic).take(topic, partition=24)) == [(0, 0, 1)]


@size_case(DeleteAclsRequest, why="AclApis", also=APIS, needs=(AUTHORIZER,))
def test_many_acls_of_one_topic(kafka: Kafka) -> None:
    """One filter describes and deletes 1,100 ACLs."""
    name = kafka.name("topic")
    rows = [acl(f"User:{name}-{number}", READ, TOPICS, name) for number in range(1100)]
    try:
        assert not error_codes(kafka.request(CreateAclsRequest(creations=rows)))
        eventually(lambda: len(describe_acls(kafka, resource_name_filter=name)) == len(rows))
        assert not describe_acls(kafka, resource_name_filter=f"{name}-other")
    finally:
        response = kafka.request(
            DeleteAclsRequest(filters=[acl_filter(DeleteAclsFilter, resource_name_filter=name)])
        )
    assert {row.principal for row in response.filter_results[0].matching_acls} == {
        row.principal for row in rows
    }


@size_case(
    TxnOffsetCommitRequest,
    versions="3",
    also=(*TRANSACTION_APIS, AddOffsetsToTxnRequest, OffsetFetchRequest),
    why="OffsetMetadataManager",
)
def test_transactional_commit_repeats_a_partition(kafka: Kafka) -> None:
    """All 500 offsets of a request belong to the transaction, and the last one counts after its commit."""
    topic = kafka.topic()
    group = kafka.group()
    producer = transactional(kafka)
    assert producer.add_offsets(group) == 0
    request = producer.offset_commit_request(group, topic, 0)
    request.topics[0].partitions = [
        producer.offset_commit_request(group, topic, offset).topics[0].partitions[0] for offset in range(500)
    ]
    assert not error_codes(kafka.request(request))
    assert committed(kafka, group, topic).committed_offset == -1
    producer.commit()
    eventually(lambda: committed(kafka, group, topic).committed_offset == 499)
