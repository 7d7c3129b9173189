"""Idempotent and transactional producers for cases.

    producer = idempotent(kafka)
    producer.send(topic, b"a", b"b")        # Tracks each partition's sequence number.
    producer.send(topic, b"x", sequence=7)  # An explicit sequence number is not tracked.

    producer = transactional(kafka)
    producer.write(topic, b"a")
    producer.commit()

With transactions v2 (KIP-890), Produce v12+ adds partitions implicitly and EndTxn bumps the epoch. Adding partitions
explicitly is harmless there, so these helpers work with both protocols.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from pykbroker_conformance.frame.brokers import COORDINATOR_NOT_READY, Topic, eventually
from pykbroker_conformance.frame.kafka import Kafka, produce_request
from pykbroker_conformance.frame.records import batch
from pykbroker_conformance.frame.setup_steps import setup_step
from wire.errors import ErrorCode
from wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from wire.messages.add_partitions_to_txn import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnTopic,
    AddPartitionsToTxnTransaction,
)
from wire.messages.describe_producers import DescribeProducersRequest, TopicRequest
from wire.messages.describe_transactions import DescribeTransactionsRequest
from wire.messages.end_txn import EndTxnRequest
from wire.messages.fetch import FetchRequest
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.produce import ProduceRequest
from wire.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
)
from wire.records.batch import TRANSACTIONAL_BIT, iterate_batches
from wire.records.record import Record, read_records
from wire.schema import Message

TRANSACTION_APIS = (  # The usual `also` of a transaction case.
    ProduceRequest,
    FetchRequest,
    InitProducerIdRequest,
    AddPartitionsToTxnRequest,
    EndTxnRequest,
    DescribeTransactionsRequest,
)
READ_COMMITTED = 1
LONG_TRANSACTION_MS = 600_000  # A transaction timeout that outlasts a slow restart.
UNFINISHED_STATES = ("Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence")
# A leader returns these when it could not verify the transaction with the coordinator; the second from Produce v12 on.
RETRIABLE_ERRORS = (ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.CONCURRENT_TRANSACTIONS)
LAST_SEQUENCE = 2**31 - 1  # Wraps around to 0.
LAST_EPOCH = 2**15 - 1  # Never assigned to a client.
CLIENTS_ADD_VERSION = 3  # Later AddPartitionsToTxn versions are for brokers only.
LAST_EXPLICIT_PRODUCE = 11  # From Produce v12 on, the broker adds the partition.
LAST_PLAIN_END = 4  # From EndTxn v5 on, each transaction bumps the epoch.


@dataclass
class Producer:
    """A producer ID and epoch. Without `transactional_id`, the producer is only idempotent."""

    kafka: Kafka
    id: int
    epoch: int
    transactional_id: str | None = None
    sequences: dict[tuple[str, int], int] = field(default_factory=dict)  # The next, by partition.

    def batch(self, *values: Any, sequence: int = 0, **options: Any) -> bytes:
        """Build a batch from this producer. `options` override its fields."""
        own = {"producer_id": self.id, "producer_epoch": self.epoch, "base_sequence": sequence}
        if self.transactional_id is not None:
            own["attributes"] = TRANSACTIONAL_BIT
        return batch(*values, **(own | options))

    def send(
        self,
        topic: Topic,
        *values: Any,
        partition: int = 0,
        sequence: int | None = None,
        acks: int = -1,
        version: int | None = None,
        **options: Any,
    ) -> Any:
        """Produce one batch, retrying on RETRIABLE_ERRORS, and return the partition's response unchecked."""
        key = topic.name, partition
        first = self.sequences.get(key, 0) if sequence is None else sequence
        data = self.batch(*values, sequence=first, **options)
        request = produce_request(topic, data, partition, acks=acks, transactional_id=self.transactional_id)
        version = self._capped_version(ProduceRequest, version)

        def attempt() -> Any:
            (row,) = self.kafka.request(request, version).responses[0].partition_responses
            return row

        result = eventually(lambda: None if (row := attempt()).error_code in RETRIABLE_ERRORS else row)
        if sequence is None and not result.error_code:
            self.sequences[key] = (first + len(values)) & LAST_SEQUENCE
        return result

    @setup_step("write in a transaction")
    def write(self, topic: Topic, *values: Any, partition: int = 0, **options: Any) -> int:
        """Add the partition to the transaction, produce, assert success, and return the base offset."""
        self.add(topic, partition)
        result = self.send(topic, *values, partition=partition, **options)
        assert result.error_code == 0, f"Produce: {ErrorCode(result.error_code)!r} {result.error_message}"
        return int(result.base_offset)

    @setup_step("add a partition to a transaction")
    def add(self, topic: Topic, *partitions: int) -> None:
        """Add partitions, by default partition 0, to the transaction and assert success."""
        request = self.adding({topic.name: list(partitions or (0,))})
        version = self._capped_version(AddPartitionsToTxnRequest, CLIENTS_ADD_VERSION)
        codes = added(self.kafka.request(request, version))
        assert set(codes.values()) == {0}, f"AddPartitionsToTxn: {codes}"

    def adding(self, topics: dict[str, list[int]], verify_only: bool = False, **changed: Any) -> Any:
        """Build an AddPartitionsToTxn that is valid in every version. `changed` overrides the producer's identity."""
        identity = self._identity() | changed
        rows = [AddPartitionsToTxnTopic(name=name, partitions=indexes) for name, indexes in topics.items()]
        transaction = AddPartitionsToTxnTransaction(**identity, verify_only=verify_only, topics=rows)
        old = {f"v3_and_below_{name}": value for name, value in {**identity, "topics": rows}.items()}
        return AddPartitionsToTxnRequest(**old, transactions=[transaction])

    def add_offsets(self, group: str) -> int:
        """Send AddOffsetsToTxn and return the error code."""
        return int(self.kafka.request(AddOffsetsToTxnRequest(**self._identity(), group_id=group)).error_code)

    def offset_commit_request(
        self, group: str, topic: Topic, offset: int, partition: int = 0, **changed: Any
    ) -> Any:
        row = TxnOffsetCommitRequestPartition(
            partition_index=partition,
            committed_offset=offset,
            committed_metadata=changed.pop("committed_metadata", ""),
        )
        topics = [TxnOffsetCommitRequestTopic(name=topic.name, topic_id=topic.id, partitions=[row])]
        return TxnOffsetCommitRequest(**{**self._identity(), "group_id": group, "topics": topics, **changed})

    def commit_offset(
        self,
        group: str,
        topic: Topic,
        offset: int,
        partition: int = 0,
        version: int | None = None,
        **changed: Any,
    ) -> int:
        """Send TxnOffsetCommit for one partition and return the error code."""
        request = self.offset_commit_request(group, topic, offset, partition, **changed)

        def attempt() -> int:
            return int(self.kafka.request(request, version).topics[0].partitions[0].error_code)

        return eventually(lambda: None if (code := attempt()) in COORDINATOR_NOT_READY else (code,))[0]

    def end(self, committed: bool, version: int | None = None, **changed: Any) -> Any:
        """Send EndTxn, adopt a bumped epoch, and return the response without checking it or waiting for markers."""
        request = EndTxnRequest(**(self._identity() | {"committed": committed} | changed))
        response = self.kafka.request(request, self._capped_version(EndTxnRequest, version))
        if not response.error_code and response.producer_id >= 0:
            self.id = response.producer_id
            self.epoch = response.producer_epoch
            self.sequences.clear()
        return response

    def commit(self, version: int | None = None) -> None:
        """Commit, and wait until all markers are written."""
        self._end(True, version)

    def abort(self, version: int | None = None) -> None:
        """Abort, and wait until all markers are written."""
        self._end(False, version)

    @setup_step("end a transaction")
    def _end(self, committed: bool, version: int | None) -> None:
        response = self.end(committed, version)
        assert response.error_code == 0, f"EndTxn: {ErrorCode(response.error_code)!r}"
        # The name of the final state is the subject of the DescribeTransactions cases.
        eventually(lambda: self.described().transaction_state not in UNFINISHED_STATES)

    def wait_state(self, state: str) -> Any:
        """Wait until DescribeTransactions shows this state, and return its result."""

        def check_state() -> Any:
            row = self.described()
            assert row.transaction_state == state, f"the transaction is {row.transaction_state!r}"
            return row

        return eventually(check_state)

    def described(self) -> Any:
        return describe(self.kafka, self.transactional_id or "")

    def again(self, **options: Any) -> Producer:
        """Return a new producer with the same transactional ID, which fences this one."""
        return transactional(self.kafka, self.transactional_id, **options)

    def _capped_version(self, message: Message, version: int | None) -> int | None:
        return None if version is None else min(version, self.kafka.broker_info.version(message))

    def _identity(self) -> dict[str, Any]:
        return {
            "transactional_id": self.transactional_id,
            "producer_id": self.id,
            "producer_epoch": self.epoch,
        }


@setup_step("get a producer ID")
def idempotent(kafka: Kafka) -> Producer:
    response = init(kafka, None)
    assert response.error_code == 0, f"InitProducerId: {ErrorCode(response.error_code)!r}"
    return Producer(kafka, response.producer_id, response.producer_epoch)


@setup_step("initialize a transactional producer")
def transactional(
    kafka: Kafka, transactional_id: str | None = None, *, timeout_ms: int = 60_000, version: int | None = None
) -> Producer:
    """Return a producer in the next epoch of a transactional ID, by default a new one, after any pending abort."""
    key = transactional_id or kafka.transactional_id()
    response = eventually(lambda: settled(init(kafka, key, timeout_ms=timeout_ms, version=version)))
    assert response.error_code == 0, f"InitProducerId: {ErrorCode(response.error_code)!r}"
    return Producer(kafka, response.producer_id, response.producer_epoch, key)


def init(
    kafka: Kafka,
    transactional_id: str | None,
    producer_id: int = -1,
    producer_epoch: int = -1,
    *,
    timeout_ms: int = 60_000,
    version: int | None = None,
) -> Any:
    """Send InitProducerId, retrying while the coordinator is not ready, and return the response unchecked."""
    request = InitProducerIdRequest(
        transactional_id=transactional_id,
        transaction_timeout_ms=timeout_ms,
        producer_id=producer_id,
        producer_epoch=producer_epoch,
    )

    def attempt() -> Any:
        response = kafka.request(request, version)
        return None if response.error_code in COORDINATOR_NOT_READY else response

    return eventually(attempt)


def settled(response: Any) -> Any:
    """Return the response, or None for CONCURRENT_TRANSACTIONS so that `eventually` retries."""
    return None if response.error_code == ErrorCode.CONCURRENT_TRANSACTIONS else response


def rejection_code(attempt: Callable[[], int], wanted: ErrorCode) -> int:
    """Return the error code of a write to a partition that is not in the transaction, retrying to get `wanted`.

    Kafka's leaders verify several producers in one request, and map all errors for the version of the first. With
    concurrent clients, a response can therefore carry the code of another version.
    """
    equivalent = {ErrorCode.INVALID_TXN_STATE, ErrorCode.TRANSACTION_ABORTABLE}
    code = attempt()
    for _ in range(20):
        if code == wanted or code not in equivalent:
            break
        code = attempt()
    return code


def describe(kafka: Kafka, transactional_id: str) -> Any:
    (row,) = kafka.request(
        DescribeTransactionsRequest(transactional_ids=[transactional_id])
    ).transaction_states
    return row


def added(response: Any) -> dict[tuple[str, int], int]:
    """Return the error codes by partition from an AddPartitionsToTxn response of any version."""
    transactions = response.results_by_transaction
    topics = transactions[0].topic_results if transactions else response.results_by_topic_v3_and_below
    return {
        (topic.name, row.partition_index): row.partition_error_code
        for topic in topics
        for row in topic.results_by_partition
    }


def committed_values(kafka: Kafka, topic: Topic, offset: int = 0, partition: int = 0) -> list[bytes | None]:
    """Return the values that a read_committed consumer would keep from one Fetch, dropping aborted records."""
    version = kafka.broker_info.version(FetchRequest)
    result = kafka.fetch(topic, offset, partition=partition, version=version, isolation_level=READ_COMMITTED)
    assert result.error_code == 0, f"Fetch: {ErrorCode(result.error_code)!r}"
    return [record.value for record in committed_records(result)]


def committed_records(result: Any) -> list[Record]:
    """Return the records of a partition's Fetch response that are not part of an aborted transaction."""
    aborted = sorted((row.first_offset, row.producer_id) for row in result.aborted_transactions or ())
    data = bytes(result.records or b"")
    aborted_producers = set()
    records = []
    for position, header in iterate_batches(data):
        while aborted and aborted[0][0] <= header.last_offset:
            aborted_producers.add(aborted.pop(0)[1])
        if header.is_control:
            aborted_producers.discard(header.producer_id)
        elif not header.is_transactional or header.producer_id not in aborted_producers:
            records += read_records(data, header, position)
    return records


def active_producers(kafka: Kafka, topic: Topic, partition: int = 0) -> dict[int, Any]:
    """Return the partition's DescribeProducers states, by producer ID."""
    request = DescribeProducersRequest(topics=[TopicRequest(name=topic.name, partition_indexes=[partition])])
    row = kafka.request(request).topics[0].partitions[0]
    assert row.error_code == 0, f"DescribeProducers: {ErrorCode(row.error_code)!r}"
    return {state.producer_id: state for state in row.active_producers}
