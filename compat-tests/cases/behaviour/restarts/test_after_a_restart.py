"""State that must survive a broker restart. These cases run only if the suite starts the broker itself."""

from __future__ import annotations

from pykbroker_conformance.frame import EARLIEST, LATEST, Kafka, Topic, case, eventually
from pykbroker_conformance.frame.cases import NotObservable
from pykbroker_conformance.frame.groups import Member, add, commit, committed, stable, synced
from pykbroker_conformance.frame.kafka import fetch_request
from pykbroker_conformance.frame.partitions import deletion_of, part, topic_with
from pykbroker_conformance.frame.transactions import (
    LONG_TRANSACTION_MS,
    committed_values,
    idempotent,
    transactional,
)
from pykbroker_conformance.harness.process import BrokerProcess
from wire.errors import ErrorCode
from wire.messages.delete_groups import DeleteGroupsRequest
from wire.messages.delete_records import DeleteRecordsRequest
from wire.messages.end_txn import EndTxnRequest
from wire.messages.fetch import FetchRequest
from wire.messages.heartbeat import HeartbeatRequest
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.join_group import JoinGroupRequest
from wire.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.messages.produce import ProduceRequest

FEATURE = "restart"
ALSO = (OffsetFetchRequest,)


def restart(kafka: Kafka, broker: BrokerProcess, group: str) -> None:
    """Restart the broker and wait until the coordinator has loaded the group."""
    broker.restart()
    kafka.reconnect()
    kafka.wait_coordinator(group)


@case(
    ProduceRequest,
    versions="latest",
    feature=FEATURE,
    why="KIP-98; ProducerStateManager's snapshots",
    also=(InitProducerIdRequest,),
    guards_data=True,
)
def test_a_batch_of_many_again(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """After a restart, a duplicate of a multi-record batch returns its original base offset and is not appended again."""
    topic, producer = kafka.topic(), idempotent(kafka)
    producer.send(topic, b"a", b"b")
    assert producer.send(topic, b"c", b"d", b"e").base_offset == 2
    own_broker.restart()
    kafka.reconnect()
    kafka.wait_for_leaders(topic.name, 1)
    again = producer.send(topic, b"c", b"d", b"e", sequence=2)
    assert (again.error_code, again.base_offset, kafka.offset(topic)) == (0, 2, 5)


@case(
    InitProducerIdRequest,
    versions="latest",
    feature=FEATURE,
    why="KIP-98; KIP-730; ProducerIdControlManager",
    guards_data=True,
)
def test_producer_ids_are_not_reused(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """Producer IDs are not reused after a restart. A reused ID could make a new producer's batch look like a duplicate."""
    before = {idempotent(kafka).id for _ in range(3)}
    own_broker.restart()
    kafka.reconnect()
    assert before.isdisjoint(idempotent(kafka).id for _ in range(3))


@case(
    ProduceRequest,
    versions="latest",
    feature=FEATURE,
    why="KIP-98; LogSegment.recover; TransactionStateManager.loadTransactionMetadata",
    also=(InitProducerIdRequest, EndTxnRequest, FetchRequest),
    guards_data=True,
)
def test_transactions(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """After a restart, an aborted transaction stays aborted, and an open transaction can continue and commit atomically."""
    topic, other, failed = kafka.topic(), kafka.topic(), transactional(kafka)
    lasting = transactional(kafka, timeout_ms=LONG_TRANSACTION_MS)
    failed.write(topic, b"aborted")
    failed.abort()
    lasting.write(topic, b"before")
    own_broker.restart()
    kafka.reconnect()
    for each in (topic, other):
        kafka.wait_for_leaders(each.name, 1)
    lasting.wait_state("Ongoing")
    lasting.write(other, b"after")
    lasting.commit()
    assert (committed_values(kafka, topic), committed_values(kafka, other)) == ([b"before"], [b"after"])


@case(
    DeleteRecordsRequest,
    versions="latest",
    feature=FEATURE,
    why="KIP-107; log-start-offset-checkpoint",
    also=(ProduceRequest, ListOffsetsRequest),
    guards_data=True,
)
def test_deleted_records(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """The log start offset that DeleteRecords set survives a restart, and so does the log end offset."""
    topic = topic_with(kafka, b"a", b"b", b"c")
    assert part(kafka.request(deletion_of((topic, 0, 1))), topic).error_code == 0
    own_broker.restart()
    kafka.reconnect()
    kafka.wait_for_leaders(topic.name, 1)
    assert (kafka.offset(topic, EARLIEST), kafka.offset(topic, LATEST)) == (1, 3)
    assert kafka.produce(topic, b"d").base_offset == 3


@case(
    DeleteGroupsRequest,
    versions="latest",
    feature=FEATURE,
    why="KIP-229; GroupMetadataManager's tombstones",
    also=(OffsetCommitRequest, *ALSO),
    guards_data=True,
)
def test_a_deleted_group(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """The offsets of a deleted group do not reappear after a restart."""
    topic, group = kafka.topic(), kafka.group()
    assert commit(kafka, group, topic, 7) == 0
    (deleted,) = kafka.request(DeleteGroupsRequest(groups_names=[group])).results
    assert deleted.error_code == 0
    restart(kafka, own_broker, group)
    assert committed(kafka, group, topic).committed_offset == -1


@case(
    OffsetFetchRequest,
    versions="latest",
    feature=FEATURE,
    why="KIP-320; OffsetCommitValue v3",
    also=(OffsetCommitRequest,),
)
def test_committed_offsets(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """A committed offset survives a restart with its metadata and leader epoch."""
    topic, group = kafka.topic(), kafka.group()
    assert commit(kafka, group, topic, 7, committed_metadata="note", committed_leader_epoch=0) == 0
    restart(kafka, own_broker, group)
    row = committed(kafka, group, topic)
    assert (row.committed_offset, row.metadata, row.committed_leader_epoch) == (7, "note", 0)


@case(
    OffsetCommitRequest,
    versions="latest",
    feature=FEATURE,
    why="GroupMetadataManager; streamnative/kop#1501",
    also=ALSO,
    guards_data=True,
)
def test_commit_replaces_a_loaded_offset(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """The first commit after a restart replaces the offset that the coordinator has loaded."""
    topic, group = kafka.topic(), kafka.group()
    assert [commit(kafka, group, topic, offset) for offset in range(5)] == [0] * 5
    restart(kafka, own_broker, group)
    assert commit(kafka, group, topic, 9) == 0
    assert committed(kafka, group, topic).committed_offset == 9


@case(HeartbeatRequest, versions="latest", feature=FEATURE, why="KAFKA-10284", also=(JoinGroupRequest, *ALSO))
def test_a_static_member_that_came_back(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """The new member ID that a static member got by rejoining is still valid after a broker restart."""
    group = kafka.group()
    (first,) = stable(kafka, 1, group, instance=kafka.name("instance"))
    again = Member(kafka, group, instance=first.instance)
    assert again.join().error_code == 0
    restart(kafka, own_broker, group)
    reborn = Member(kafka, group, id=again.id, instance=again.instance)
    assert reborn.heartbeat(generation_id=again.generation) == 0


@case(
    HeartbeatRequest,
    versions="latest",
    feature=FEATURE,
    why="GroupMetadataManager.loadGroup",
    also=(JoinGroupRequest,),
)
def test_members_stay(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """After a restart, the members of a Stable group can continue to send heartbeats with the same generation."""
    members = stable(kafka)
    synced(add(members, Member(kafka, members[0].group)))
    restart(kafka, own_broker, members[0].group)
    for member in members:
        reborn = Member(kafka, member.group, id=member.id)
        assert reborn.heartbeat(generation_id=member.generation) == 0


@case(
    FetchRequest,
    versions="latest",
    feature=FEATURE,
    why="KIP-320; KIP-951; KafkaApis.handleFetchRequest",
    line="4.x",
)
def test_a_new_leader_epoch(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """After the broker is killed and restarted, the leader epoch is higher. A Fetch with the old epoch returns
    FENCED_LEADER_EPOCH, from v16 with the current leader's ID, epoch and endpoint.
    """
    topic = kafka.topic()
    old = epoch_of(kafka, topic)
    own_broker.kill9()
    own_broker.start()
    kafka.reconnect()
    kafka.wait_for_leaders(topic.name, 1)
    new = epoch_of(kafka, topic)
    assert new > old
    ((leader, address),) = kafka.nodes.items()
    # current_leader_epoch was added in v9.
    first = max(9, kafka.broker_info.announced[FetchRequest.key or 0][0])
    for version in range(first, kafka.version(FetchRequest) + 1):
        response = kafka.request(fetch_request(topic, 0, current_leader_epoch=old), version)
        (row,) = response.responses[0].partitions
        assert row.error_code == ErrorCode.FENCED_LEADER_EPOCH
        if version >= 16:
            assert (row.current_leader.leader_id, row.current_leader.leader_epoch) == (leader, new)
            (node,) = response.node_endpoints
            assert (node.node_id, node.host, node.port) == (leader, *address)


def epoch_of(kafka: Kafka, topic: Topic) -> int:
    """Return the leader epoch of the topic's first partition."""
    wanted = [MetadataRequestTopic(name=topic.name)]
    (row,) = kafka.request(MetadataRequest(topics=wanted)).topics
    return int(row.partitions[0].leader_epoch)


@case(ListOffsetsRequest, versions="latest", feature=FEATURE, why="KIP-207; flush.messages")
def test_end_offset_after_a_kill_with_flush_messages(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """After a kill, ListOffsets returns the previous end offset of a flushed partition or an error, never a lower offset."""
    topic = kafka.topic(partitions=20, flush_messages=1)
    for index in range(topic.partitions):
        assert kafka.produce(topic, b"a", partition=index).error_code == 0
    own_broker.kill9()
    own_broker.start()
    kafka.reconnect()
    rows = [
        ListOffsetsPartition(partition_index=index, timestamp=LATEST) for index in range(topic.partitions)
    ]
    request = ListOffsetsRequest(replica_id=-1, topics=[ListOffsetsTopic(name=topic.name, partitions=rows)])
    reported: set[int] = set()

    def all_are_reported() -> bool:
        (result,) = kafka.request(request).topics
        reported.update(row.offset for row in result.partitions if not row.error_code)
        return not any(row.error_code for row in result.partitions)

    assert eventually(all_are_reported)
    assert reported == {1}


@case(
    FetchRequest,
    versions="latest",
    feature=FEATURE,
    why="FileLogInputStream.nextBatch; CorruptRecordException",
)
def test_fetch_from_a_corrupt_segment(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """A Fetch at a batch whose header is corrupt on disk returns CORRUPT_MESSAGE. Later segments stay readable."""
    topic = kafka.topic(segment_bytes=1 << 20)
    for _ in range(2):
        assert kafka.produce(topic, bytes(600_000)).error_code == 0
    segment = next(own_broker.work_dir.glob(f"**/{topic.name}-0/{0:020}.log"), None)
    if segment is None:
        raise NotObservable("the broker does not store its logs in Kafka's segment files")
    with segment.open("r+b") as file:
        file.write(bytes(17))
    assert kafka.fetch(topic, 0).error_code == ErrorCode.CORRUPT_MESSAGE
    assert kafka.fetch(topic, 1).error_code == 0
