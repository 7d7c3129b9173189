"""Inter-broker requests for transactions: AddPartitionsToTxn and WriteTxnMarkers.

Kafka counterparts: AddPartitionsToTxnManager, TransactionMarkerChannelManager.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.transactions.commands import AddPartitions, VerifyPartitions
from pykbroker.core.transactions.records import by_topic
from pykbroker.server.peers.peer import PeerRequest
from wire.errors import ErrorCode
from wire.messages.add_partitions_to_txn import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    AddPartitionsToTxnTopic,
    AddPartitionsToTxnTopicResult,
    AddPartitionsToTxnTransaction,
)
from wire.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
)

if TYPE_CHECKING:
    from pykbroker.core.transactions.fencing import PartitionErrors, TxnMarker

ADD_PARTITIONS = PeerRequest(AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, 5)
WRITE_MARKERS = PeerRequest(WriteTxnMarkersRequest, WriteTxnMarkersResponse, 2)
OLD_WRITE_MARKERS = WRITE_MARKERS._replace(version=1)  # for Kafka 3.9


def to_add_partitions(command: AddPartitions | VerifyPartitions) -> AddPartitionsToTxnTransaction:
    return AddPartitionsToTxnTransaction(
        transactional_id=command.transactional_id,
        producer_id=command.producer.id,
        producer_epoch=command.producer.epoch,
        verify_only=isinstance(command, VerifyPartitions),
        topics=[
            AddPartitionsToTxnTopic(name=name, partitions=indexes)
            for name, indexes in by_topic(command.partitions).items()
        ],
    )


def add_partitions_results(
    commands: Sequence[AddPartitions | VerifyPartitions], response: AddPartitionsToTxnResponse
) -> list[ErrorCode | list[ErrorCode]]:
    """Return the result of each command. A transactional ID can occur twice, and Apache Kafka may reorder the results."""
    if response.error_code:
        return [ErrorCode(response.error_code)] * len(commands)
    results = list(response.results_by_transaction)
    by_id = {each.transactional_id: each for each in results}
    found = []
    for i, command in enumerate(commands):
        result = results[i] if i < len(results) else None
        if result is None or result.transactional_id != command.transactional_id:
            result = by_id.get(command.transactional_id)
        found.append(codes_of(command, result.topic_results if result is not None else ()))
    return found


def codes_of(
    command: AddPartitions | VerifyPartitions, topics: Iterable[AddPartitionsToTxnTopicResult]
) -> ErrorCode | list[ErrorCode]:
    codes = {
        (topic.name, row.partition_index): ErrorCode(row.partition_error_code)
        for topic in topics
        for row in topic.results_by_partition
    }
    found = [codes.get(each, ErrorCode.COORDINATOR_NOT_AVAILABLE) for each in command.partitions]
    if isinstance(command, VerifyPartitions):
        return found
    return next((each for each in found if each is not ErrorCode.NONE), ErrorCode.NONE)


def to_marker(ending: TxnMarker, partitions: list[TopicPartition]) -> WritableTxnMarker:
    return WritableTxnMarker(
        producer_id=ending.producer.id,
        producer_epoch=ending.producer.epoch,
        transaction_result=ending.end.committed,
        coordinator_epoch=ending.end.coordinator_epoch,
        transaction_version=ending.transaction_version,
        topics=[
            WritableTxnMarkerTopic(name=name, partition_indexes=indexes)
            for name, indexes in by_topic(partitions).items()
        ],
    )


def marker_results(producer_ids: Iterable[int], response: WriteTxnMarkersResponse) -> list[PartitionErrors]:
    """Return the error codes for each marker. Apache Kafka may reorder the results, and merges those of one producer."""
    found: dict[int, PartitionErrors] = {}
    for marker in response.markers:
        codes = found.setdefault(marker.producer_id, {})
        for topic in marker.topics:
            codes |= {
                (topic.name, row.partition_index): ErrorCode(row.error_code) for row in topic.partitions
            }
    return [found.get(each, {}) for each in producer_ids]
