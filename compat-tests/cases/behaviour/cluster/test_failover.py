"""Replication and failover while brokers are down. These cases run only on a cluster that the suite started."""

from __future__ import annotations

from functools import partial

import pytest

from pykbroker_conformance.cases.behaviour.histories.coordinator_states import (
    STATE_APIS,
    all_coordinator_states,
)
from pykbroker_conformance.frame import (
    TRANSACTION,
    Brokers,
    Kafka,
    Topic,
    batch,
    case,
    eventually,
    fetch_request,
    now_ms,
    records_in,
)
from pykbroker_conformance.frame.failover import FAILOVER_TIMEOUT_S, Outages, followers, partition_state
from pykbroker_conformance.frame.groups import committed, fetched, stable
from pykbroker_conformance.frame.partitions import epochs_of, part, produce_to
from pykbroker_conformance.frame.transactions import (
    TRANSACTION_APIS,
    committed_values,
    idempotent,
    transactional,
)
from wire.errors import ErrorCode
from wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from wire.messages.end_txn import EndTxnRequest
from wire.messages.fetch import FetchRequest
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.join_group import JoinGroupRequest
from wire.messages.list_offsets import ListOffsetsRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.messages.offset_for_leader_epoch import OffsetForLeaderEpochRequest
from wire.messages.produce import ProduceRequest
from wire.messages.txn_offset_commit import TxnOffsetCommitRequest

NOT_REPLICATED = (
    ErrorCode.REQUEST_TIMED_OUT,
    ErrorCode.NOT_ENOUGH_REPLICAS,
    ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
)

failover_case = partial(case, feature="failover", versions="latest", needs=(Brokers(3),), guards_data=True)
slow = pytest.mark.timeout(300)  # Overrides --check-timeout, because the brokers' timeouts set the duration.


def values(kafka: Kafka, topic: Topic) -> list[bytes | None]:
    return [record.value for record in kafka.records(topic)]


@slow
@failover_case(FetchRequest, why="KIP-966; streamnative/kop#1512", also=(ProduceRequest, ListOffsetsRequest))
def test_unreplicated_records_are_not_visible(kafka: Kafka, outages: Outages) -> None:
    """A record that fewer than min.insync.replicas have is not acknowledged with acks=all, fetched or listed."""
    topic, later = kafka.topic(replicas=2, min_insync_replicas=2), now_ms() + 1000
    assert kafka.produce(topic, b"replicated", timestamp_ms=later - 1000).error_code == 0
    (follower,) = followers(kafka, topic)
    outages.kill(follower)
    assert kafka.produce(topic, b"leader only", acks=1, timestamp_ms=later).error_code == 0
    response = kafka.request(produce_to((topic, 0, batch(b"not acknowledged")), timeout_ms=300))
    assert part(response, topic).error_code in NOT_REPLICATED
    assert values(kafka, topic) == [b"replicated"]
    assert kafka.fetch(topic).high_watermark == 1
    for timestamp, expected in ((-1, 1), (later, -1)):
        # In Kafka 3.9, removing the follower from the ISR begins a leader epoch, and the leader then lists no end (KIP-207).
        row = kafka._offset(topic.name, 0, timestamp)
        assert (row.error_code, row.offset) in ((0, expected), (ErrorCode.OFFSET_NOT_AVAILABLE, -1))
    outages.restore()
    eventually(lambda: values(kafka, topic)[:2] == [b"replicated", b"leader only"])


@slow
@failover_case(
    ProduceRequest,
    why="KIP-98; KIP-101; redpanda-data/redpanda#3039",
    also=(FetchRequest, InitProducerIdRequest, OffsetForLeaderEpochRequest),
)
def test_leader_is_killed(kafka: Kafka, outages: Outages) -> None:
    """The next leader has all acknowledged records, begins a new epoch after them, and does not append a retry again."""
    topic, producer = kafka.topic(replicas=3, min_insync_replicas=2), idempotent(kafka)
    assert [producer.send(topic, value).base_offset for value in (b"a", b"b")] == [0, 1]
    before = partition_state(kafka, topic)
    outages.fail_over(before.leader_id)
    kafka.wait_for_leaders(topic.name, 1)
    assert producer.send(topic, b"b", sequence=1).base_offset == 1
    assert producer.send(topic, b"c").base_offset == 2
    assert values(kafka, topic) == [b"a", b"b", b"c"]
    assert partition_state(kafka, topic).leader_epoch > before.leader_epoch
    assert part(kafka.request(epochs_of((topic, 0, before.leader_epoch))), topic).end_offset == 2


@slow
@failover_case(
    OffsetFetchRequest, why="GroupMetadataManager.onLoaded", also=(JoinGroupRequest, OffsetCommitRequest)
)
def test_group_coordinator_is_killed(kafka: Kafka, outages: Outages) -> None:
    """The next coordinator has the last committed offset, and accepts commits only from the group's generation."""
    topic = kafka.topic(replicas=3)
    (member,) = stable(kafka, session_timeout_ms=120_000)
    assert (member.commit(topic, 3), member.commit(topic, 7)) == (0, 0)
    outages.fail_over(kafka.coordinator(member.group))
    kafka.wait_coordinator(member.group)
    # Without require_stable, Kafka 4 reads at the new leader's high watermark, which can be before the last commit.
    _, (offsets,) = fetched(kafka, member.group, {topic: [0]}, require_stable=True)
    assert offsets.partitions[0].committed_offset == 7
    stale = member.commit(topic, 1, generation_id_or_member_epoch=member.generation - 1)
    assert (stale, member.commit(topic, 8)) == (ErrorCode.ILLEGAL_GENERATION, 0)


@slow
@failover_case(
    EndTxnRequest,
    why="KIP-98; redpanda-data/redpanda#6018; redpanda-data/redpanda#9571",
    also=(*TRANSACTION_APIS, AddOffsetsToTxnRequest, TxnOffsetCommitRequest, OffsetFetchRequest),
)
def test_transaction_coordinator_is_killed(kafka: Kafka, outages: Outages) -> None:
    """The next coordinator commits the records and offsets that an open transaction wrote before the failover."""
    topic, group, key = kafka.topic(replicas=3), kafka.group(), kafka.transactional_id()
    producer = transactional(kafka, key, timeout_ms=300_000)
    producer.write(topic, b"before")
    assert (producer.add_offsets(group), producer.commit_offset(group, topic, 5)) == (0, 0)
    outages.fail_over(kafka.coordinator(key, TRANSACTION))
    kafka.wait_for_leaders(topic.name, 1)
    kafka.wait_coordinator(group)
    producer.wait_state("Ongoing")
    _, (pending,) = fetched(kafka, group, {topic: [0]})
    assert (committed_values(kafka, topic), pending.partitions[0].committed_offset) == ([], -1)
    producer.write(topic, b"after")
    producer.commit()
    eventually(lambda: committed_values(kafka, topic) == [b"before", b"after"])
    eventually(lambda: committed(kafka, group, topic).committed_offset == 5)


@slow
@failover_case(FetchRequest, why="KIP-101; KIP-279", also=(ProduceRequest,))
def test_former_leader_truncates_diverging_records(kafka: Kafka, outages: Outages) -> None:
    """The former leader replaces the records that the new leader does not have after an unclean election."""
    topic = kafka.topic(replicas=2, min_insync_replicas=1, unclean_leader_election_enable="true")
    kafka.produce(topic, b"common")
    leader, (follower,) = partition_state(kafka, topic).leader_id, followers(kafka, topic)
    outages.stop(follower)
    eventually(lambda: list(partition_state(kafka, topic).isr_nodes) == [leader], FAILOVER_TIMEOUT_S)
    assert kafka.produce(topic, b"diverging").base_offset == 1
    outages.stop(leader)
    outages.start(follower)
    eventually(lambda: kafka.leader(topic) == follower, FAILOVER_TIMEOUT_S)
    kafka.wait_for_leaders(topic.name, 1)
    assert kafka.produce(topic, b"new").base_offset == 1
    outages.restore()

    def former_leaders_values() -> list[bytes | None]:
        result = part(kafka.request(fetch_request(topic), to=leader), topic)
        return [record.value for record in records_in(result.records)]

    eventually(lambda: former_leaders_values() == [b"common", b"new"])


@slow
@failover_case(
    why="KIP-848, KIP-932, KIP-1071; CoordinatorRuntime", also=STATE_APIS, guards_data=False, slow=True
)
def test_coordinator_of_every_group_type_is_killed(kafka: Kafka, outages: Outages) -> None:
    """Groups of every type, share deliveries and transactions continue where they were before a failover."""
    coordinator = kafka.coordinator(kafka.group())
    kafka.number = sorted(kafka.nodes).index(coordinator)  # It also leads the case's partitions.
    with all_coordinator_states(kafka):
        outages.fail_over(coordinator)
