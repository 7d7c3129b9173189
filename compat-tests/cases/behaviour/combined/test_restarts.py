"""Restarts in the middle of transactions and rebalances, and after compaction or the recreation of a topic."""

from __future__ import annotations

from functools import partial

from pykbroker_conformance.frame import Kafka, Setting, Topic, case, eventually
from pykbroker_conformance.frame.groups import Member, add, commit, committed, fetched, stable, synced
from pykbroker_conformance.frame.log_state import LOG_STATE_APIS, LogState
from pykbroker_conformance.frame.logs import CLEANER, CompactedLog, recreate
from pykbroker_conformance.frame.transactions import (
    LONG_TRANSACTION_MS,
    TRANSACTION_APIS,
    committed_values,
    idempotent,
    transactional,
)
from pykbroker_conformance.harness.process import BrokerProcess
from wire.errors import ErrorCode
from wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from wire.messages.delete_topics import DeleteTopicsRequest
from wire.messages.end_txn import EndTxnRequest
from wire.messages.fetch import FetchRequest
from wire.messages.heartbeat import HeartbeatRequest
from wire.messages.join_group import JoinGroupRequest
from wire.messages.leave_group import LeaveGroupRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.messages.produce import ProduceRequest
from wire.messages.txn_offset_commit import TxnOffsetCommitRequest

OFFSET_APIS = (*TRANSACTION_APIS, AddOffsetsToTxnRequest, TxnOffsetCommitRequest, OffsetCommitRequest)
SHORT_SESSION_MS = 3000

restart_case = partial(case, versions="latest", feature="restart", also=TRANSACTION_APIS, guards_data=True)


def restart(kafka: Kafka, broker: BrokerProcess, topic: Topic, group: str | None = None) -> None:
    """Restart the broker, and wait until it has loaded the topic and the group."""
    broker.restart()
    kafka.reconnect()
    kafka.wait_for_leaders(topic.name, topic.partitions)
    if group is not None:
        kafka.wait_coordinator(group)


@restart_case(
    OffsetFetchRequest, why="KIP-447; twmb/franz-go@8854973c; streamnative/kop#1994", also=OFFSET_APIS
)
def test_transactional_offsets(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """Committed, aborted and pending transactional offsets keep their state in a restart, and pending ones can commit."""
    topic, group = kafka.topic(3), kafka.group()
    producer = transactional(kafka, timeout_ms=LONG_TRANSACTION_MS)
    for partition, end in enumerate((producer.commit, producer.abort, None)):
        assert commit(kafka, group, topic, 1, partition) == 0
        assert (producer.add_offsets(group), producer.commit_offset(group, topic, 5, partition)) == (0, 0)
        if end is not None:
            end()
    restart(kafka, own_broker, topic, group)
    producer.wait_state("Ongoing")

    def offsets() -> list[int]:
        return [committed(kafka, group, topic, partition).committed_offset for partition in range(3)]

    assert offsets() == [5, 1, 1]
    if kafka.announces(OffsetFetchRequest, 7):
        _, (pending,) = fetched(kafka, group, {topic: [2]}, require_stable=True)
        assert pending.partitions[0].error_code == ErrorCode.UNSTABLE_OFFSET_COMMIT
    producer.commit()
    eventually(lambda: offsets() == [5, 1, 5])


@restart_case(EndTxnRequest, why="TransactionStateManager; redpanda-data/redpanda#30003")
def test_transaction_without_records_so_far(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """A transaction that only added a partition before a restart can write there afterwards and commit."""
    topic, producer = kafka.topic(), transactional(kafka, timeout_ms=LONG_TRANSACTION_MS)
    producer.add(topic)
    restart(kafka, own_broker, topic)
    producer.wait_state("Ongoing")
    assert producer.send(topic, b"a").error_code == 0
    assert committed_values(kafka, topic) == []
    producer.commit()
    assert committed_values(kafka, topic) == [b"a"]


@restart_case(ProduceRequest, why="UnifiedLog.rebuildProducerState; twmb/franz-go@c7cc61e2")
def test_producer_state_after_a_kill(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """After SIGKILL, the broker recognizes a retry, and hides the aborted and the open transaction in the log."""
    topic, plain, producer = kafka.topic(flush_messages=1), idempotent(kafka), transactional(kafka)
    producer.write(topic, b"aborted")
    producer.abort()
    offset = plain.send(topic, b"plain").base_offset
    producer.write(topic, b"open")
    own_broker.kill9()
    own_broker.start()
    kafka.reconnect()
    kafka.wait_for_leaders(topic.name, 1)
    assert plain.send(topic, b"plain", sequence=0).base_offset == offset
    assert committed_values(kafka, topic) == [b"plain"]
    transactional(kafka, producer.transactional_id)  # Aborts the open transaction.


@restart_case(FetchRequest, why="LogLoader; redpanda-data/redpanda#28730", needs=CLEANER)
def test_compacted_transactions(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """Transactions keep their outcome when a log is compacted before and after a restart."""
    log, producer = CompactedLog(kafka, delete_retention_ms=0), transactional(kafka)
    producer.write(log.topic, log.record(b"a", b"committed"))
    producer.commit()
    log.compact()
    producer.write(log.topic, log.record(b"a", b"aborted"))
    producer.abort()
    restart(kafka, own_broker, log.topic)
    assert log.contents() == [(b"a", b"committed")]
    log.compact()
    assert log.contents() == [(b"a", b"committed")]


@restart_case(
    OffsetFetchRequest,
    why="OffsetMetadataManager.onTopicsDeleted; redpanda-data/redpanda#620",
    also=(DeleteTopicsRequest, OffsetCommitRequest, ProduceRequest, FetchRequest),
)
def test_recreated_topic(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """A restart brings back neither the records nor the committed offsets of a topic that was deleted and recreated."""
    old, group = kafka.topic(), kafka.group()
    kafka.produce(old, b"a", b"b")
    assert commit(kafka, group, old, 2) == 0
    topic = recreate(kafka, old)
    kafka.produce(topic, b"new")
    eventually(lambda: committed(kafka, group, topic).committed_offset == -1)
    restart(kafka, own_broker, topic, group)
    assert committed(kafka, group, topic).committed_offset == -1
    assert [record.value for record in kafka.records(topic)] == [b"new"]


@restart_case(
    HeartbeatRequest,
    why="GroupMetadataManager.onLoaded; twmb/franz-go@12889e13",
    also=(JoinGroupRequest, LeaveGroupRequest, OffsetFetchRequest),
    needs=(Setting("group.min.session.timeout.ms", at_most=SHORT_SESSION_MS),),
    guards_data=False,
)
def test_member_left_before_the_restart(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """If a restart interrupts the rebalance after a member left, the group rebalances, so that no partition is orphaned."""
    topic, members = kafka.topic(), stable(kafka)
    staying, leaving = synced(
        add(members, Member(kafka, members[0].group, session_timeout_ms=SHORT_SESSION_MS))
    )
    leaving.leave()  # It makes no difference if its session has already expired.
    restart(kafka, own_broker, topic, staying.group)
    request = staying.heartbeat_request()
    eventually(lambda: kafka.request(request).error_code == ErrorCode.REBALANCE_IN_PROGRESS)


@restart_case(FetchRequest, why="LogLoader; ProducerStateManager", also=LOG_STATE_APIS, guards_data=False)
def test_log_state(kafka: Kafka, own_broker: BrokerProcess) -> None:
    """A partition has the same offsets, transactions, timestamps and producer state after a restart."""
    topic = kafka.topic()
    state = LogState(kafka, topic)
    restart(kafka, own_broker, topic)
    state.assert_unchanged()
