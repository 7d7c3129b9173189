"""Transactional offset commits: AddOffsetsToTxn, TxnOffsetCommit, and OffsetFetch with pending offsets."""

from __future__ import annotations

import pytest

from pykbroker_conformance.frame import Kafka, Topic, case, eventually
from pykbroker_conformance.frame.brokers import COORDINATOR_NOT_READY
from pykbroker_conformance.frame.consumer_groups import CONSUMER_GROUPS, joined
from pykbroker_conformance.frame.groups import commit, committed, fetched, stable
from pykbroker_conformance.frame.transactions import (
    TRANSACTION_APIS,
    committed_values,
    idempotent,
    rejection_code,
    transactional,
)
from wire.errors import ErrorCode
from wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from wire.messages.delete_topics import DeleteTopicsRequest, DeleteTopicState
from wire.messages.join_group import JoinGroupRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_delete import (
    OffsetDeleteRequest,
    OffsetDeleteRequestPartition,
    OffsetDeleteRequestTopic,
)
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
)

ADD = "KIP-98; TransactionCoordinator.handleAddPartitionsToTransaction"
COMMIT = "KIP-98; OffsetMetadataManager.commitTransactionalOffset"
FENCING = "KIP-447; OffsetMetadataManager.validateTransactionalOffsetCommit"
VERIFICATION = "KIP-890; the coordinator verifies or adds __consumer_offsets"
PENDING = "KIP-447; OffsetMetadataManager.fetchOffsets"
ALSO = (*TRANSACTION_APIS, AddOffsetsToTxnRequest, TxnOffsetCommitRequest, OffsetFetchRequest)
ends = pytest.mark.parametrize("commits", [True, False])


def offset_of(kafka: Kafka, group: str, topic: Topic) -> int:
    return int(committed(kafka, group, topic).committed_offset)


def stable_offset(kafka: Kafka, group: str, topic: Topic) -> tuple[int, int]:
    """Fetch partition 0's offset with require_stable and return (error code, offset)."""
    _, topics = fetched(kafka, group, {topic: [0]}, require_stable=True)
    row = topics[0].partitions[0]
    return row.error_code, row.committed_offset


# --- AddOffsetsToTxn


@case(AddOffsetsToTxnRequest, feature="transactions", why=ADD, also=ALSO)
def test_adding_a_group(kafka: Kafka) -> None:
    """AddOffsetsToTxn starts a transaction that contains the group's partition of __consumer_offsets."""
    producer = transactional(kafka)
    assert producer.add_offsets(kafka.group()) == 0
    row = producer.described()
    assert row.transaction_state == "Ongoing"
    assert [(each.topic, len(each.partitions)) for each in row.topics] == [("__consumer_offsets", 1)]


@case(AddOffsetsToTxnRequest, feature="transactions", why=ADD, also=ALSO)
def test_adding_a_group_again(kafka: Kafka) -> None:
    """Adding the same group a second time succeeds."""
    producer, group = transactional(kafka), kafka.group()
    assert [producer.add_offsets(group) for _ in range(2)] == [0, 0]


@case(AddOffsetsToTxnRequest, feature="transactions", why=ADD, also=ALSO)
def test_adding_to_an_unknown_transactional_id(kafka: Kafka) -> None:
    """An uninitialized transactional ID returns INVALID_PRODUCER_ID_MAPPING."""
    producer = idempotent(kafka)
    producer.transactional_id = kafka.transactional_id()
    assert producer.add_offsets(kafka.group()) == ErrorCode.INVALID_PRODUCER_ID_MAPPING


@case(AddOffsetsToTxnRequest, feature="transactions", why=ADD, also=ALSO)
def test_adding_with_another_producer_id(kafka: Kafka) -> None:
    """A producer ID that does not belong to the transactional ID returns INVALID_PRODUCER_ID_MAPPING."""
    producer = transactional(kafka)
    producer.id += 1_000_000
    assert producer.add_offsets(kafka.group()) == ErrorCode.INVALID_PRODUCER_ID_MAPPING


@case(AddOffsetsToTxnRequest, feature="transactions", why=ADD, also=ALSO)
def test_adding_with_an_epoch_that_does_not_exist_yet(kafka: Kafka, version: int) -> None:
    """An epoch above the current one returns PRODUCER_FENCED, or INVALID_PRODUCER_EPOCH before v2."""
    producer = transactional(kafka)
    producer.epoch += 1
    code = ErrorCode.PRODUCER_FENCED if version >= 2 else ErrorCode.INVALID_PRODUCER_EPOCH
    assert producer.add_offsets(kafka.group()) == code


@case(AddOffsetsToTxnRequest, feature="transactions", why=ADD, also=ALSO)
def test_adding_with_an_empty_transactional_id(kafka: Kafka) -> None:
    """An empty transactional ID returns INVALID_REQUEST."""
    producer = transactional(kafka)
    producer.transactional_id = ""
    assert producer.add_offsets(kafka.group()) == ErrorCode.INVALID_REQUEST


@case(AddOffsetsToTxnRequest, feature="transactions", why="KafkaApis.handleAddOffsetsToTxnRequest", also=ALSO)
def test_adding_an_empty_group_id(kafka: Kafka) -> None:
    """AddOffsetsToTxn accepts an empty group ID, because only TxnOffsetCommit validates it."""
    assert transactional(kafka).add_offsets("") == 0


# --- TxnOffsetCommit


@case(TxnOffsetCommitRequest, feature="transactions", why=COMMIT, also=ALSO, guards_data=True)
def test_offsets_show_after_the_commit(kafka: Kafka) -> None:
    """A transactional offset becomes visible only when the transaction commits."""
    topic, group, producer = kafka.topic(), kafka.group(), transactional(kafka)
    assert producer.add_offsets(group) == 0
    assert producer.commit_offset(group, topic, 5) == 0
    assert offset_of(kafka, group, topic) == -1
    producer.commit()
    assert eventually(lambda: offset_of(kafka, group, topic) == 5)


@case(TxnOffsetCommitRequest, feature="transactions", why=COMMIT, also=ALSO, guards_data=True)
def test_an_abort_drops_the_offsets(kafka: Kafka) -> None:
    """An abort discards the transactional offset and keeps the previously committed one."""
    topic, group, producer = kafka.topic(), kafka.group(), transactional(kafka)
    assert commit(kafka, group, topic, 3) == 0
    producer.add_offsets(group)
    producer.commit_offset(group, topic, 5)
    producer.abort()
    assert eventually(lambda: stable_offset(kafka, group, topic) == (0, 3))


@case(TxnOffsetCommitRequest, feature="transactions", why=COMMIT, also=ALSO, guards_data=True)
def test_records_and_offsets_together(kafka: Kafka) -> None:
    """The records and offsets of a transaction are aborted or committed atomically."""
    topic, group, producer = kafka.topic(partitions=2), kafka.group(), transactional(kafka)
    for end in (producer.abort, producer.commit):
        for index in (0, 1):
            producer.write(topic, b"a", partition=index)
        assert producer.add_offsets(group) == 0
        assert producer.commit_offset(group, topic, 7) == 0
        assert offset_of(kafka, group, topic) == -1
        end()
    assert eventually(lambda: offset_of(kafka, group, topic) == 7)
    for index in (0, 1):
        assert committed_values(kafka, topic, partition=index) == [b"a"]
        assert kafka.offset(topic, partition=index) == 4


@case(TxnOffsetCommitRequest, feature="transactions", why=COMMIT, also=ALSO)
def test_last_offset_of_the_transaction_wins(kafka: Kafka) -> None:
    """If a transaction commits several offsets for one partition, the last one wins, even if it is lower."""
    topic, group, producer = kafka.topic(), kafka.group(), transactional(kafka)
    producer.add_offsets(group)
    for offset in (5, 9, 7):
        assert producer.commit_offset(group, topic, offset) == 0
    producer.commit()
    assert eventually(lambda: offset_of(kafka, group, topic) == 7)


@case(TxnOffsetCommitRequest, feature="transactions", why=COMMIT, also=(*ALSO, OffsetCommitRequest))
def test_a_plain_commit_in_the_middle(kafka: Kafka) -> None:
    """An OffsetCommit is visible immediately and is not overwritten when an earlier transactional offset commits."""
    topic, group, producer = kafka.topic(), kafka.group(), transactional(kafka)
    producer.add_offsets(group)
    producer.commit_offset(group, topic, 5)
    assert commit(kafka, group, topic, 9) == 0
    assert offset_of(kafka, group, topic) == 9
    producer.commit()
    assert eventually(lambda: stable_offset(kafka, group, topic) == (0, 9))


@case(TxnOffsetCommitRequest, versions="0-3", feature="transactions", why=VERIFICATION, also=ALSO)
def test_offsets_of_a_group_that_was_not_added(kafka: Kafka) -> None:
    """Up to v3, TxnOffsetCommit without a preceding AddOffsetsToTxn returns INVALID_TXN_STATE."""
    topic, group, producer = kafka.topic(), kafka.group(), transactional(kafka)
    producer.add(topic)
    wanted = ErrorCode.INVALID_TXN_STATE
    assert rejection_code(lambda: producer.commit_offset(group, topic, 5), wanted) == wanted


@case(TxnOffsetCommitRequest, versions="4", feature="transactions", why=VERIFICATION, also=ALSO)
def test_offsets_of_a_group_that_was_not_added_are_abortable(kafka: Kafka) -> None:
    """In v4, TxnOffsetCommit without a preceding AddOffsetsToTxn returns TRANSACTION_ABORTABLE."""
    topic, group, producer = kafka.topic(), kafka.group(), transactional(kafka)
    producer.add(topic)
    wanted = ErrorCode.TRANSACTION_ABORTABLE
    assert rejection_code(lambda: producer.commit_offset(group, topic, 5), wanted) == wanted


@case(TxnOffsetCommitRequest, versions="5+", feature="transactions v2", why=VERIFICATION, also=ALSO)
def test_the_coordinator_adds_the_group(kafka: Kafka) -> None:
    """From v5, TxnOffsetCommit adds the group to the transaction implicitly and starts the transaction if necessary."""
    topic, group, producer = kafka.topic(), kafka.group(), transactional(kafka)
    assert producer.commit_offset(group, topic, 5) == 0
    assert [each.topic for each in producer.described().topics] == ["__consumer_offsets"]
    producer.commit()
    assert eventually(lambda: offset_of(kafka, group, topic) == 5)


@case(TxnOffsetCommitRequest, feature="transactions", why="KafkaApis.handleTxnOffsetCommitRequest", also=ALSO)
def test_unknown_topics_and_partitions(kafka: Kafka, version: int) -> None:
    """An unknown topic name or partition returns UNKNOWN_TOPIC_OR_PARTITION, and from v6 an unknown topic ID returns
    UNKNOWN_TOPIC_ID. The other offsets in the request are committed.
    """
    topic, group, producer = kafka.topic(), kafka.group(), transactional(kafka)
    absent = Topic(kafka.name("absent"), b"?" * 16, 1)
    assert producer.add_offsets(group) == 0
    wanted = {topic: [0, 4], absent: [0]}
    request = TxnOffsetCommitRequest(
        transactional_id=producer.transactional_id,
        group_id=group,
        producer_id=producer.id,
        producer_epoch=producer.epoch,
        topics=[
            TxnOffsetCommitRequestTopic(
                name=requested.name,
                topic_id=requested.id,
                partitions=[
                    TxnOffsetCommitRequestPartition(partition_index=n, committed_offset=8) for n in indexes
                ],
            )
            for requested, indexes in wanted.items()
        ],
    )

    def codes() -> dict[tuple[str | bytes, int], int]:
        rows = kafka.request(request).topics
        return {
            (row.topic_id if by_id else row.name, part.partition_index): part.error_code
            for row in rows
            for part in row.partitions
        }

    by_id = version >= 6
    known, other = (topic.id, absent.id) if by_id else (topic.name, absent.name)
    unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    expected = {
        (known, 0): 0,
        (known, 4): unknown,
        (other, 0): ErrorCode.UNKNOWN_TOPIC_ID if by_id else unknown,
    }
    found = eventually(lambda: None if COORDINATOR_NOT_READY.intersection((got := codes()).values()) else got)
    assert found == expected
    producer.commit()
    assert eventually(lambda: offset_of(kafka, group, topic) == 8)


@case(
    TxnOffsetCommitRequest,
    feature="transactions",
    why="GroupCoordinatorService.commitTransactionalOffsets",
    also=ALSO,
)
def test_an_empty_group_id(kafka: Kafka) -> None:
    """An empty group ID returns INVALID_GROUP_ID for each partition."""
    topic, producer = kafka.topic(), transactional(kafka)
    kafka.wait_coordinator("")
    producer.add_offsets("")
    code = producer.commit_offset("", topic, 5)
    # All checks share this group, and a broker that has accepted the offset would report its offsets as unstable.
    producer.end(False)
    assert code == ErrorCode.INVALID_GROUP_ID


@case(
    TxnOffsetCommitRequest,
    feature="transactions",
    why="OffsetMetadataManager: offset.metadata.max.bytes",
    also=ALSO,
)
def test_metadata_that_is_too_large(kafka: Kafka) -> None:
    """Metadata longer than offset.metadata.max.bytes returns OFFSET_METADATA_TOO_LARGE."""
    topic, group, producer = kafka.topic(), kafka.group(), transactional(kafka)
    producer.add_offsets(group)
    limit = int(kafka.broker_info.setting("offset.metadata.max.bytes") or 4096)
    code = producer.commit_offset(group, topic, 1, committed_metadata="x" * (limit + 1))
    assert code == ErrorCode.OFFSET_METADATA_TOO_LARGE


@case(TxnOffsetCommitRequest, feature="transactions", why=COMMIT, also=ALSO)
def test_metadata_is_kept(kafka: Kafka) -> None:
    """After the transaction commits, OffsetFetch returns the offset's metadata."""
    topic, group, producer = kafka.topic(), kafka.group(), transactional(kafka)
    producer.add_offsets(group)
    assert producer.commit_offset(group, topic, 1, committed_metadata="note") == 0
    producer.commit()
    assert eventually(lambda: committed(kafka, group, topic).metadata == "note")


@case(
    TxnOffsetCommitRequest,
    feature="transactions",
    why="KIP-98; ProducerAppendInfo",
    also=ALSO,
    guards_data=True,
)
def test_a_fenced_producer_commits_no_offsets(kafka: Kafka) -> None:
    """TxnOffsetCommit with a fenced epoch returns INVALID_PRODUCER_EPOCH once the new epoch has committed an offset."""
    topic, group, old = kafka.topic(), kafka.group(), transactional(kafka)
    new = old.again()
    new.add_offsets(group)
    assert new.commit_offset(group, topic, 6) == 0
    assert old.commit_offset(group, topic, 5) == ErrorCode.INVALID_PRODUCER_EPOCH


# --- fencing by the consumer's generation (KIP-447)


@case(
    TxnOffsetCommitRequest, versions="3+", feature="transactions", why=FENCING, also=(*ALSO, JoinGroupRequest)
)
def test_a_member_commits(kafka: Kafka) -> None:
    """From v3, TxnOffsetCommit succeeds with a group member's ID and current generation."""
    (member,) = stable(kafka)
    topic, producer = kafka.topic(), transactional(kafka)
    producer.add_offsets(member.group)
    who = {"generation_id_or_member_epoch": member.generation, "member_id": member.id}
    assert producer.commit_offset(member.group, topic, 5, **who) == 0
    producer.commit()
    assert eventually(lambda: offset_of(kafka, member.group, topic) == 5)


@case(
    TxnOffsetCommitRequest, versions="3+", feature="transactions", why=FENCING, also=(*ALSO, JoinGroupRequest)
)
@pytest.mark.parametrize("change", [-1, 1])
def test_another_generation(kafka: Kafka, change: int) -> None:
    """A generation other than the group's current one returns ILLEGAL_GENERATION, which fences zombie consumers."""
    members = stable(kafka, 2)
    topic, producer, member = kafka.topic(), transactional(kafka), members[0]
    producer.add_offsets(member.group)
    who = {"generation_id_or_member_epoch": member.generation + change, "member_id": member.id}
    assert producer.commit_offset(member.group, topic, 5, **who) == ErrorCode.ILLEGAL_GENERATION


@case(
    TxnOffsetCommitRequest, versions="3+", feature="transactions", why=FENCING, also=(*ALSO, JoinGroupRequest)
)
def test_unknown_member(kafka: Kafka) -> None:
    """An unknown member ID returns UNKNOWN_MEMBER_ID."""
    (member,) = stable(kafka)
    topic, producer = kafka.topic(), transactional(kafka)
    producer.add_offsets(member.group)
    who = {"generation_id_or_member_epoch": member.generation, "member_id": "stranger"}
    assert producer.commit_offset(member.group, topic, 5, **who) == ErrorCode.UNKNOWN_MEMBER_ID


@case(TxnOffsetCommitRequest, feature="transactions", why=FENCING, also=(*ALSO, JoinGroupRequest))
def test_without_member_and_generation(kafka: Kafka) -> None:
    """A commit without a member ID and generation succeeds even in an active group, for clients that predate KIP-447."""
    (member,) = stable(kafka)
    topic, producer = kafka.topic(), transactional(kafka)
    producer.add_offsets(member.group)
    assert producer.commit_offset(member.group, topic, 5) == 0


@case(TxnOffsetCommitRequest, versions="3+", feature="transactions", why=FENCING, also=ALSO)
def test_a_generation_of_a_group_that_does_not_exist(kafka: Kafka, version: int) -> None:
    """A commit with a generation to an unknown group returns UNKNOWN_MEMBER_ID or ILLEGAL_GENERATION, or
    GROUP_ID_NOT_FOUND from v6, and stores nothing.
    """
    topic, group, producer = kafka.topic(), kafka.group(), transactional(kafka)
    producer.add_offsets(group)
    code = producer.commit_offset(group, topic, 5, generation_id_or_member_epoch=3, member_id="nobody")
    older = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.ILLEGAL_GENERATION)
    assert code in ((ErrorCode.GROUP_ID_NOT_FOUND,) if version >= 6 else older)
    assert stable_offset(kafka, group, topic) == (0, -1)


@case(
    TxnOffsetCommitRequest,
    versions="3+",
    feature="transactions",
    why="KIP-1319; ConsumerGroup.validateOffsetCommit",
    also=(*ALSO, ConsumerGroupHeartbeatRequest),
    needs=CONSUMER_GROUPS,
)
def test_a_member_of_a_consumer_group(kafka: Kafka, version: int) -> None:
    """A consumer group (KIP-848) member commits with its member epoch. A higher epoch returns ILLEGAL_GENERATION, or
    STALE_MEMBER_EPOCH from v6.
    """
    topic, producer = kafka.topic(), transactional(kafka)
    member = joined(kafka, topic)
    producer.add_offsets(member.group)
    who = {"generation_id_or_member_epoch": member.epoch + 1, "member_id": member.id}
    stale = ErrorCode.STALE_MEMBER_EPOCH if version >= 6 else ErrorCode.ILLEGAL_GENERATION
    assert producer.commit_offset(member.group, topic, 5, **who) == stale
    who["generation_id_or_member_epoch"] = member.epoch
    assert producer.commit_offset(member.group, topic, 5, **who) == 0


@case(
    TxnOffsetCommitRequest,
    feature="consumer groups",
    why="KIP-848; ConsumerGroup.validateOffsetCommit",
    also=(*ALSO, ConsumerGroupHeartbeatRequest),
    needs=CONSUMER_GROUPS,
)
def test_group_id_alone_in_a_consumer_group(kafka: Kafka) -> None:
    """A commit without a member ID and generation succeeds while a consumer group (KIP-848) has members."""
    topic, producer = kafka.topic(), transactional(kafka)
    member = joined(kafka, topic)
    producer.add_offsets(member.group)
    assert producer.commit_offset(member.group, topic, 5) == 0
    producer.commit()
    assert eventually(lambda: offset_of(kafka, member.group, topic) == 5)


@case(
    TxnOffsetCommitRequest,
    versions="latest",
    feature="transactions",
    why="OffsetMetadataManager.onTopicsDeleted",
    also=(*ALSO, DeleteTopicsRequest),
    line="4.x",
)
def test_topic_deletion_discards_pending_offsets(kafka: Kafka) -> None:
    """An offset that is pending when its topic is deleted does not apply to a new topic with the same name."""
    topic, group, producer = kafka.topic(), kafka.group(), transactional(kafka)
    producer.add_offsets(group)
    assert producer.commit_offset(group, topic, 5) == 0
    state = DeleteTopicState(name=topic.name)
    kafka.request(DeleteTopicsRequest(topics=[state], topic_names=[topic.name], timeout_ms=10_000))
    again = eventually(lambda: kafka.topic(name=topic.name))
    producer.commit()
    assert eventually(lambda: stable_offset(kafka, group, again) == (0, -1))


# --- OffsetFetch during a transaction


@case(OffsetFetchRequest, versions="7+", feature="transactions", why=PENDING, also=ALSO, guards_data=True)
@ends
def test_unstable_offsets(kafka: Kafka, commits: bool) -> None:
    """With require_stable, a partition with a pending offset returns UNSTABLE_OFFSET_COMMIT until the transaction ends."""
    topic, group, producer = kafka.topic(), kafka.group(), transactional(kafka)
    assert commit(kafka, group, topic, 3) == 0
    producer.add_offsets(group)
    producer.commit_offset(group, topic, 5)
    assert stable_offset(kafka, group, topic) == (ErrorCode.UNSTABLE_OFFSET_COMMIT, -1)
    (producer.commit if commits else producer.abort)()
    assert eventually(lambda: stable_offset(kafka, group, topic) == (0, 5 if commits else 3))


@case(OffsetFetchRequest, versions="1+", feature="transactions", why=PENDING, also=ALSO)
def test_pending_offsets_do_not_hold_others_back(kafka: Kafka) -> None:
    """Without require_stable, OffsetFetch returns the last committed offset and ignores pending ones."""
    topic, group, producer = kafka.topic(), kafka.group(), transactional(kafka)
    assert commit(kafka, group, topic, 3) == 0
    producer.add_offsets(group)
    producer.commit_offset(group, topic, 5)
    row = committed(kafka, group, topic)
    assert (row.error_code, row.committed_offset) == (0, 3)


@case(OffsetFetchRequest, versions="7+", feature="transactions", why=PENDING, also=ALSO)
def test_one_partition_is_unstable(kafka: Kafka) -> None:
    """With require_stable, only partitions with a pending offset return UNSTABLE_OFFSET_COMMIT."""
    topic, group, producer = kafka.topic(partitions=2), kafka.group(), transactional(kafka)
    assert commit(kafka, group, topic, 3, partition=1) == 0
    producer.add_offsets(group)
    producer.commit_offset(group, topic, 5)
    _, topics = fetched(kafka, group, {topic: [0, 1]}, require_stable=True)
    rows = {row.partition_index: (row.error_code, row.committed_offset) for row in topics[0].partitions}
    assert rows == {0: (ErrorCode.UNSTABLE_OFFSET_COMMIT, -1), 1: (0, 3)}


@case(OffsetFetchRequest, versions="7+", feature="transactions", why=PENDING, also=ALSO)
def test_another_group_is_stable(kafka: Kafka) -> None:
    """A pending offset in one group does not affect OffsetFetch for another group."""
    topic, group, other, producer = kafka.topic(), kafka.group(), kafka.group(), transactional(kafka)
    producer.add_offsets(group)
    producer.commit_offset(group, topic, 5)
    assert stable_offset(kafka, other, topic) == (0, -1)


@case(OffsetDeleteRequest, feature="transactions", why="OffsetMetadataManager.deleteOffsets", also=ALSO)
def test_deleting_pending_offsets(kafka: Kafka) -> None:
    """OffsetDelete also deletes a pending offset, so committing the transaction does not restore it."""
    topic, group, producer = kafka.topic(), kafka.group(), transactional(kafka)
    assert commit(kafka, group, topic, 3) == 0
    producer.add_offsets(group)
    producer.commit_offset(group, topic, 5)
    rows = [
        OffsetDeleteRequestTopic(
            name=topic.name, partitions=[OffsetDeleteRequestPartition(partition_index=0)]
        )
    ]
    response = kafka.request(OffsetDeleteRequest(group_id=group, topics=rows))
    assert (response.error_code, response.topics[0].partitions[0].error_code) == (0, 0)
    assert stable_offset(kafka, group, topic) == (0, -1)
    producer.commit()
    assert stable_offset(kafka, group, topic) == (0, -1)
