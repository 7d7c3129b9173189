"""Requests that list, describe and abort transactions. Kafka counterpart: TransactionsCommand."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.client.cluster import TRANSACTION, Cluster
from pykbroker.tools.client.errors import require_success
from pykbroker.tools.client.topic_lookup import (
    current_leaders,
    format_partition,
    group_by_topic,
    send_to_leaders,
)
from wire.messages.describe_producers import (
    DescribeProducersRequest,
    DescribeProducersResponse,
    ProducerState,
    TopicRequest,
)
from wire.messages.describe_transactions import (
    DescribeTransactionsRequest,
    TransactionState,
)
from wire.messages.init_producer_id import InitProducerIdRequest
from wire.messages.list_transactions import ListTransactionsRequest
from wire.messages.list_transactions import TransactionState as ListedTransaction
from wire.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
)


def all_transactions(
    cluster: Cluster, min_version: int = 0, **filters: Any
) -> Iterator[tuple[int, ListedTransaction]]:
    """Yield each transaction with its coordinator. `filters` are request fields, which need at least `min_version`."""
    for node, response in cluster.send_to_all(ListTransactionsRequest(**filters), (min_version, 2)).items():
        require_success(response, f"cannot list the transactions of broker {node}")
        yield from ((node, each) for each in response.transaction_states)


def get_transaction(cluster: Cluster, name: str) -> TransactionState:
    request = DescribeTransactionsRequest(transactional_ids=[name])
    (state,) = cluster.send_to_coordinator(name, request, key_type=TRANSACTION).transaction_states
    require_success(state, f"transaction {name}")
    return state


def force_terminate(cluster: Cluster, name: str, timeout_ms: int = 60_000) -> None:
    """Abort a transaction by fencing its producer with InitProducerId, which also sets the transaction timeout."""
    request = InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=timeout_ms)
    response = cluster.send_to_coordinator(name, request, key_type=TRANSACTION)
    require_success(response, f"transaction {name}", "WRITE")


def describe_producers(
    cluster: Cluster, partitions: Sequence[TopicPartition], node: int | None = None
) -> Iterator[tuple[TopicPartition, ProducerState]]:
    """Yield the active producers of partitions, as their leaders know them, or their replicas on this broker."""

    def request_for(selected: Sequence[TopicPartition]) -> DescribeProducersRequest:
        topics = [
            TopicRequest(name=name, partition_indexes=each) for name, each in group_by_topic(selected).items()
        ]
        return DescribeProducersRequest(topics=topics)

    def entries(response: DescribeProducersResponse) -> dict[TopicPartition, Any]:
        return {
            (topic.name, each.partition_index): each for topic in response.topics for each in topic.partitions
        }

    if not partitions:
        return
    if node is None:
        rows = send_to_leaders(
            cluster,
            current_leaders(cluster, partitions),
            lambda leader, led: entries(cluster.send_once(request_for(led), leader)),
        )
    else:
        rows = entries(cluster.send(request_for(partitions), node))
    for tp in partitions:
        row: Any = rows[tp]
        require_success(row, f"producers of {format_partition(tp)}", "READ")
        yield from ((tp, state) for state in row.active_producers)


def abort_transaction(
    cluster: Cluster,
    tp: TopicPartition,
    leader: int,
    producer_id: int,
    producer_epoch: int,
    coordinator_epoch: int,
) -> None:
    """Abort a hanging transaction by sending the marker directly to the partition leader."""
    row = WritableTxnMarker(
        producer_id=producer_id,
        producer_epoch=producer_epoch,
        coordinator_epoch=coordinator_epoch,
        transaction_result=False,
        topics=[WritableTxnMarkerTopic(name=tp[0], partition_indexes=[tp[1]])],
    )
    for each in cluster.send(WriteTxnMarkersRequest(markers=[row]), leader).markers:
        for topic in each.topics:
            for result in topic.partitions:
                require_success(result, f"transaction in {topic.name}-{result.partition_index}", "ALTER")
