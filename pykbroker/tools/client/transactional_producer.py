"""Transactions that write records and commit a group's offsets. Kafka counterpart: TransactionManager.

    producer = TransactionalProducer(cluster, "name")    # fences every earlier producer with this ID
    with producer.transaction(partitions) as transaction:
        RecordWriter(cluster, topic, transaction=transaction)    # write, and flush
        producer.commit_offsets(group, offsets)

This uses the protocol from before KIP-890, which every broker supports. In it, a request that has timed out can still arrive
during the next transaction, and end that or overwrite its offsets. So every transaction gets a new epoch, which rejects such
requests. The producer names its current epoch when it requests the next (KIP-360), and so cannot fence its own successor.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any, NamedTuple

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.cluster import GROUP, TRANSACTION, Cluster
from pykbroker.tools.client.errors import CommandError, require_success
from pykbroker.tools.client.group_offsets import MAX_OFFSETS_PER_COMMIT
from pykbroker.tools.client.group_requests import CommittedOffset
from pykbroker.tools.client.record_writer import Producer, Transaction
from pykbroker.tools.client.request_effects import Effect
from pykbroker.tools.client.retries import BRIEF, TRANSIENT_ERRORS, RetryRule
from pykbroker.tools.client.topic_lookup import group_by_topic
from wire.errors import ErrorCode
from wire.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from wire.messages.add_partitions_to_txn import AddPartitionsToTxnRequest, AddPartitionsToTxnTopic
from wire.messages.end_txn import EndTxnRequest
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
)

if TYPE_CHECKING:
    from wire.typed import TypedRequest

# After a kill, `read_committed` consumers of the partitions wait for this long.
TRANSACTION_TIMEOUT_MS = 30_000
INIT_VERSIONS = 3, 4
LEGACY_VERSIONS = 0, 3
RETRIED_ERRORS = TRANSIENT_ERRORS | {
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
}  # A restarted broker may lack the metadata.
FENCING_ERRORS = (
    ErrorCode.INVALID_PRODUCER_EPOCH,
    ErrorCode.INVALID_PRODUCER_ID_MAPPING,
    ErrorCode.INVALID_TXN_STATE,
    ErrorCode.PRODUCER_FENCED,
)
"""Another producer has taken the ID, or the coordinator has aborted a transaction after its timeout."""


class Verdict(NamedTuple):
    """A response, and the error that stands for all of its entries."""

    error_code: int
    subject: str
    response: Any


class TransactionalProducer:
    """The holder of a transactional ID. It must not be used after a failed transaction."""

    def __init__(self, cluster: Cluster, transactional_id: str) -> None:
        self._cluster = cluster
        self._id = transactional_id
        self._coordinators: dict[tuple[str, int], int] = {}
        self._producer = Producer(-1, -1)
        self._begin_epoch()

    @contextmanager
    def transaction(self, partitions: Collection[TopicPartition]) -> Iterator[Transaction]:
        """Commit a transaction that may write to these partitions, or abort it if the block fails."""
        try:
            if partitions:
                self._add_partitions(partitions)
            yield Transaction(self._id, self._producer)
            request = EndTxnRequest(transactional_id=self._id, committed=True, **self._identity())
            self._send(self._id, TRANSACTION, request, LEGACY_VERSIONS)
        except BaseException as error:
            if not (isinstance(error, CommandError) and error.code in FENCING_ERRORS):
                self._abort()
            raise
        self._begin_epoch()

    def commit_offsets(self, group: str, offsets: Mapping[TopicPartition, CommittedOffset]) -> None:
        """Add offsets of a group without members to the open transaction."""
        adding = AddOffsetsToTxnRequest(transactional_id=self._id, group_id=group, **self._identity())
        self._send(self._id, TRANSACTION, adding, LEGACY_VERSIONS, needs="READ")

        def rows_of(topic: str, numbers: Iterable[int]) -> list[Any]:
            return [
                TxnOffsetCommitRequestPartition(
                    partition_index=number,
                    committed_offset=offsets[topic, number].offset,
                    committed_metadata=offsets[topic, number].metadata,
                )
                for number in numbers
            ]

        def errors_of(response: Any) -> Iterator[tuple[str, int]]:
            return (
                (f"group {group}", row.error_code) for topic in response.topics for row in topic.partitions
            )

        partitions = list(offsets)
        for first in range(0, len(partitions), MAX_OFFSETS_PER_COMMIT):
            by_topic = group_by_topic(partitions[first : first + MAX_OFFSETS_PER_COMMIT])
            topics = [
                TxnOffsetCommitRequestTopic(name=name, partitions=rows_of(name, each))
                for name, each in by_topic.items()
            ]
            request = TxnOffsetCommitRequest(
                transactional_id=self._id, group_id=group, topics=topics, **self._identity()
            )
            self._send(group, GROUP, request, LEGACY_VERSIONS, errors_of, needs="READ")

    def _identity(self) -> dict[str, Any]:
        return {"producer_id": self._producer.id, "producer_epoch": self._producer.epoch}

    def _next_epoch_request(self) -> InitProducerIdRequest:
        return InitProducerIdRequest(
            transactional_id=self._id, transaction_timeout_ms=TRANSACTION_TIMEOUT_MS, **self._identity()
        )

    def _begin_epoch(self) -> None:
        response = self._send(self._id, TRANSACTION, self._next_epoch_request(), INIT_VERSIONS)
        self._producer = Producer(response.producer_id, response.producer_epoch)

    def _abort(self) -> None:
        """Abort by requesting a new epoch, which also rejects the records that are still on their way.

        If that fails, the transaction's timeout or the next producer aborts it.
        """
        cluster = self._cluster
        with suppress(CommandError), cluster.retrier.using(BRIEF):
            cluster.send_once(
                self._next_epoch_request(), cluster.coordinator(self._id, TRANSACTION), INIT_VERSIONS
            )

    def _add_partitions(self, partitions: Collection[TopicPartition]) -> None:
        topics = [
            AddPartitionsToTxnTopic(name=name, partitions=numbers)
            for name, numbers in group_by_topic(partitions).items()
        ]
        request = AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=self._id,
            v3_and_below_producer_id=self._producer.id,
            v3_and_below_producer_epoch=self._producer.epoch,
            v3_and_below_topics=topics,
        )

        def errors_of(response: Any) -> Iterator[tuple[str, int]]:
            for topic in response.results_by_topic_v3_and_below:
                for row in topic.results_by_partition:
                    if row.partition_error_code != ErrorCode.OPERATION_NOT_ATTEMPTED:
                        yield f"{topic.name}-{row.partition_index}", row.partition_error_code

        self._send(self._id, TRANSACTION, request, LEGACY_VERSIONS, errors_of)

    def _send(
        self,
        key: str,
        key_type: int,
        request: TypedRequest[Any],
        versions: tuple[int, int],
        errors_of: Callable[[Any], Iterable[tuple[str, int]]] | None = None,
        needs: str = "WRITE",
    ) -> Any:
        """Send a request to a coordinator, and return the response or raise its first error.

        Args:
            errors_of: Returns the subject and the error code of each entry, if the response has no code of its own.
            needs: The permission to name if one is missing.
        """
        cluster = self._cluster
        subject = f"transaction {self._id}"

        def locate(_keys: list[str], is_retry: bool) -> dict[str, int]:
            if is_retry or (key, key_type) not in self._coordinators:
                self._coordinators[key, key_type] = cluster.coordinator(key, key_type)
            return {subject: self._coordinators[key, key_type]}

        def send(node: int, _keys: list[str]) -> dict[str, Verdict]:
            response = cluster.send_once(request, node, versions)
            entries = [(subject, response.error_code)] if errors_of is None else errors_of(response)
            failures = (Verdict(code, about, response) for about, code in entries if code)
            return {subject: next(failures, Verdict(ErrorCode.NONE, subject, response))}

        # The caller finds the outcome of an uncertain attempt in the committed offsets, so no error has to mention it.
        rule = RetryRule(Effect.READ, RETRIED_ERRORS, rows=lambda verdict: [verdict])
        with cluster.retrier.using(cluster.retrier.policy.for_transfer()):
            verdict = cluster.send_by_key([subject], locate, send, rule).results[subject]
        require_success(verdict, verdict.subject, needs)
        return verdict.response
