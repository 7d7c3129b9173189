"""WriteTxnMarkers (key 27): write commit or abort markers to this broker's partitions.

Another broker's transaction coordinator sends it, or an administrator who aborts a hanging transaction. The response is
sent once the markers are replicated. It has one entry per producer, and none for a marker without partitions.

Versions: v1 is flexible. v2 adds the transaction version; from transaction version 2 on, a marker has a higher producer
epoch than its records (KIP-1228).
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial

from pykbroker.api.context import Context
from pykbroker.api.error_codes import client_code
from pykbroker.api.transactions import map_concurrently
from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.controller.duplicate_names import distinct
from pykbroker.core.coordinator_machine import Producer
from pykbroker.core.transactions.fencing import PartitionErrors, TxnMarker
from pykbroker.errors import ApiError
from wire.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerPartitionResult,
    WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult,
    WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
)
from wire.records.markers import EndMarker


async def handle(ctx: Context, request: WriteTxnMarkersRequest) -> WriteTxnMarkersResponse:
    markers = await ctx.maybe_offload(with_partitions, request.markers)
    results = await map_concurrently(TimeSlice(ctx.broker.clock), partial(write, ctx), markers)
    return await ctx.maybe_offload(build_response, [each.producer_id for each in request.markers], results)


async def write(ctx: Context, entry: tuple[WritableTxnMarker, list[TopicPartition]]) -> PartitionErrors:
    marker, partitions = entry
    txn_marker = TxnMarker(
        Producer(marker.producer_id, marker.producer_epoch),
        EndMarker(marker.transaction_result, marker.coordinator_epoch),
        marker.transaction_version,
    )
    codes = await ctx.broker.transactions.markers.write_local(txn_marker, partitions)
    return await ctx.maybe_offload(to_client_codes, ctx.version, codes)


def to_client_codes(version: int, codes: PartitionErrors) -> PartitionErrors:
    return {partition: client_code("WriteTxnMarkers", version, code) for partition, code in codes.items()}


def with_partitions(
    markers: Iterable[WritableTxnMarker],
) -> list[tuple[WritableTxnMarker, list[TopicPartition]]]:
    return [(marker, marker_partitions(marker)) for marker in markers]


def marker_partitions(marker: WritableTxnMarker) -> list[TopicPartition]:
    """Return the marker's distinct partitions."""
    return list(distinct((topic.name, index) for topic in marker.topics for index in topic.partition_indexes))


def build_response(
    producer_ids: Iterable[int], results: Iterable[PartitionErrors]
) -> WriteTxnMarkersResponse:
    """Build the response from each marker's producer ID and error codes."""
    by_producer: dict[int, PartitionErrors] = {}
    for producer_id, codes in zip(producer_ids, results, strict=True):
        if codes:
            by_producer.setdefault(producer_id, {}).update(codes)
    return WriteTxnMarkersResponse(
        markers=[
            WritableTxnMarkerResult(producer_id=producer_id, topics=topic_results(codes))
            for producer_id, codes in by_producer.items()
        ]
    )


def topic_results(codes: PartitionErrors) -> list[WritableTxnMarkerTopicResult]:
    topics: dict[str, list[WritableTxnMarkerPartitionResult]] = {}
    for (name, index), code in codes.items():
        row = WritableTxnMarkerPartitionResult(partition_index=index, error_code=code)
        topics.setdefault(name, []).append(row)
    return [
        WritableTxnMarkerTopicResult(name=name, partitions=partitions) for name, partitions in topics.items()
    ]


def error_response(
    _ctx: Context, request: WriteTxnMarkersRequest, error: ApiError
) -> WriteTxnMarkersResponse:
    markers = request.markers
    return build_response(
        [each.producer_id for each in markers],
        [dict.fromkeys(marker_partitions(each), error.code) for each in markers],
    )
