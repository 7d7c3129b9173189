"""Replay replaces the IDs, epochs and offsets that the recorded broker assigned with those of the new broker."""

from __future__ import annotations

from typing import Any

from pykbroker.tools.traffic.id_mapping import IdMapping
from wire.messages.add_partitions_to_txn import AddPartitionsToTxnRequest, AddPartitionsToTxnTransaction
from wire.messages.consumer_group_heartbeat import (
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
)
from wire.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from wire.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from wire.messages.join_group import JoinGroupRequest, JoinGroupResponse, JoinGroupResponseMember
from wire.messages.metadata import MetadataRequest, MetadataResponse, MetadataResponseTopic
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.produce import (
    PartitionProduceData,
    PartitionProduceResponse,
    ProduceRequest,
    ProduceResponse,
    TopicProduceData,
    TopicProduceResponse,
)
from wire.messages.sync_group import SyncGroupRequest, SyncGroupRequestAssignment
from wire.records.batch import iterate_batches, verify_crc
from wire.records.record import Record, build_batch

OLD, NEW = b"o" * 16, b"n" * 16


def mapping_after(request: Any, recorded: Any, replayed: Any) -> IdMapping:
    found = IdMapping()
    found.learn(
        request.key,
        1,
        request(group_id="readers") if "group_id" in request.slots else request(),
        recorded,
        replayed,
    )
    return found


def test_producer_ids_and_epochs_are_mapped() -> None:
    was, now = (InitProducerIdResponse(producer_id=number, producer_epoch=number + 1) for number in (5, 70))
    assigned = mapping_after(InitProducerIdRequest, was, now)
    mine = build_batch([Record(0, 0, None, b"a book", ())], producer_id=5, producer_epoch=6, base_sequence=3)
    others = build_batch([Record(0, 0, None, b"a pen", ())])
    rows = [PartitionProduceData(index=0, records=mine + others)]
    produce = ProduceRequest(topic_data=[TopicProduceData(name="orders", partition_data=rows)])
    assigned.apply(ProduceRequest.key, 1, produce)
    records: Any = produce.topic_data[0].partition_data[0].records
    found = [header for at, header in iterate_batches(records) if verify_crc(records[at:], header) is None]
    assert [(header.producer_id, header.producer_epoch, header.base_sequence) for header in found] == [
        (70, 71, 3),
        (-1, -1, -1),
    ]
    assert records[len(mine) :] == others
    old = AddPartitionsToTxnRequest(v3_and_below_producer_id=5, v3_and_below_producer_epoch=6)
    new = AddPartitionsToTxnRequest(
        transactions=[AddPartitionsToTxnTransaction(producer_id=5, producer_epoch=6)]
    )
    for request in (old, new):
        assigned.apply(AddPartitionsToTxnRequest.key, 1, request)
    assert (old.v3_and_below_producer_id, old.v3_and_below_producer_epoch) == (70, 71)
    assert (new.transactions[0].producer_id, new.transactions[0].producer_epoch) == (70, 71)


def test_topic_ids_are_mapped_and_leader_epochs_are_cleared() -> None:
    was, now = (
        MetadataResponse(topics=[MetadataResponseTopic(name="orders", topic_id=each)]) for each in (OLD, NEW)
    )
    assigned = mapping_after(MetadataRequest, was, now)
    partitions = [FetchPartition(partition=0, current_leader_epoch=7, last_fetched_epoch=7)]
    fetch = FetchRequest(topics=[FetchTopic(topic_id=OLD, partitions=partitions)])
    assigned.fill_topic_names(fetch)
    assert fetch.topics[0].topic == "orders", "versions without topic IDs need the name"
    assigned.apply(FetchRequest.key, 1, fetch)
    assert fetch.topics[0].topic_id == NEW
    assert (partitions[0].current_leader_epoch, partitions[0].last_fetched_epoch) == (-1, -1)


def test_fetch_sessions_are_mapped_per_connection() -> None:
    assigned = mapping_after(FetchRequest, FetchResponse(session_id=5), FetchResponse(session_id=70))
    for connection, session, now in ((1, 5, 70), (2, 5, 5), (1, 0, 0)):
        fetch = FetchRequest(session_id=session)
        assigned.apply(FetchRequest.key, connection, fetch)
        assert fetch.session_id == now


def joined(member: str, generation: int, *members: str) -> JoinGroupResponse:
    rows = [JoinGroupResponseMember(member_id=name, metadata=b"") for name in members]
    return JoinGroupResponse(member_id=member, generation_id=generation, members=rows)


def test_member_ids_and_generations_are_mapped() -> None:
    """The group leader refers to other members, whose responses may arrive later."""
    one, two, new_one, new_two = (name + "-" + letter * 36 for letter in "xy" for name in ("one", "two"))
    assigned = mapping_after(JoinGroupRequest, joined(one, 3, one, two), joined(new_one, 8, new_two, new_one))
    sync = SyncGroupRequest(
        group_id="readers",
        member_id=one,
        generation_id=3,
        assignments=[SyncGroupRequestAssignment(member_id=name, assignment=b"") for name in (one, two)],
    )
    assigned.apply(SyncGroupRequest.key, 1, sync)
    assert (sync.member_id, sync.generation_id) == (new_one, 8)
    assert [row.member_id for row in sync.assignments] == [new_one, new_two]
    for group, generation, now in (("readers", 3, 8), ("readers", -1, -1), ("others", 3, 3)):
        commit = OffsetCommitRequest(group_id=group, generation_id_or_member_epoch=generation)
        assigned.apply(OffsetCommitRequest.key, 2, commit)
        assert commit.generation_id_or_member_epoch == now


def test_member_epochs_are_mapped() -> None:
    was, now = (ConsumerGroupHeartbeatResponse(member_id="m", member_epoch=epoch) for epoch in (4, 2))
    assigned = mapping_after(ConsumerGroupHeartbeatRequest, was, now)
    for epoch, expected in ((4, 2), (0, 0), (-1, -1)):
        beat = ConsumerGroupHeartbeatRequest(group_id="readers", member_id="m", member_epoch=epoch)
        assigned.apply(ConsumerGroupHeartbeatRequest.key, 1, beat)
        assert beat.member_epoch == expected


def written(index: int, offset: int) -> ProduceResponse:
    row = PartitionProduceResponse(index=index, base_offset=offset)
    return ProduceResponse(responses=[TopicProduceResponse(name="orders", partition_responses=[row])])


def test_fetch_offsets_are_mapped() -> None:
    """The topic had a million records during the recording, and is empty for the replay."""
    assigned = IdMapping()
    for was, now in ((1_000_000, 0), (1_000_010, 10), (1_000_020, 25)):
        assigned.learn(ProduceRequest.key, 1, ProduceRequest(), written(0, was), written(0, now))
    for partition, was, now in (
        (0, 1_000_000, 0),
        (0, 1_000_015, 15),
        (0, 1_000_021, 26),
        (0, 999_999, 0),
        (0, -1, -1),
        (1, 7, 7),
    ):
        rows = [FetchPartition(partition=partition, fetch_offset=was)]
        assigned.apply(
            FetchRequest.key, 1, FetchRequest(topics=[FetchTopic(topic="orders", partitions=rows)])
        )
        assert rows[0].fetch_offset == now
