"""Sends AddPartitionsToTxn and WriteTxnMarkers requests to other brokers.

Each of the two APIs has one connection per broker, with one request in flight. Entries that arrive meanwhile are
batched into the next request, so a thousand transactions need only a few requests.

Kafka counterparts: AddPartitionsToTxnManager and TransactionMarkerChannelManager.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Generic, TypeVar

import trio

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.transactions.commands import AddPartitions, VerifyPartitions
from pykbroker.core.transactions.fencing import PartitionErrors, TxnMarker
from pykbroker.server.peers.peer import Peer
from pykbroker.server.peers.transaction_requests import (
    ADD_PARTITIONS,
    OLD_WRITE_MARKERS,
    WRITE_MARKERS,
    add_partitions_results,
    marker_results,
    to_add_partitions,
    to_marker,
)
from wire.errors import ErrorCode
from wire.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from wire.messages.write_txn_markers import WriteTxnMarkersRequest

Request = TypeVar("Request")
Response = TypeVar("Response")

MAX_BATCH_REQUESTS = 1_000
# A request with more partitions would take too long to encode, and its response to decode.
MAX_BATCH_PARTITIONS = 5_000


class QueuedRequest(Generic[Request, Response]):
    def __init__(self, request: Request) -> None:
        self.request = request
        self.response: Response | None = None


class RequestBatcher(Generic[Request, Response]):
    """Combines concurrent requests into batches, with one batch in flight.

    Args:
        send: Sends a batch and returns one response for each request, in order.
        count: Returns the number of partitions in a request.
    """

    def __init__(
        self,
        send: Callable[[Sequence[Request]], Awaitable[Sequence[Response]]],
        count: Callable[[Request], int] = lambda _: 1,
    ) -> None:
        self._send = send
        self._count = count
        self._lock = trio.Lock()
        self._waiting: list[QueuedRequest[Request, Response]] = []

    async def submit(self, request: Request) -> Response:
        """Queue a request and return its response.

        The caller that holds the lock sends for all that wait. If that fails, only this caller gets the exception, and
        the next one sends again.
        """
        queued: QueuedRequest[Request, Response] = QueuedRequest(request)
        self._waiting.append(queued)
        try:
            async with self._lock:
                if queued.response is None:
                    # The lock is fair, so this request is part of the batch.
                    batch = self._next_batch()
                    responses = await self._send([each.request for each in batch])
                    for each, response in zip(batch, responses, strict=True):
                        each.response = response
                    self._waiting = [each for each in self._waiting if each.response is None]
        finally:
            if queued.response is None:
                self._waiting.remove(queued)
        assert queued.response is not None
        return queued.response

    def _next_batch(self) -> list[QueuedRequest[Request, Response]]:
        """Return the oldest requests that fit into one batch, and at least one."""
        partitions = 0
        for number, each in enumerate(self._waiting[:MAX_BATCH_REQUESTS]):
            partitions += self._count(each.request)
            if number and partitions > MAX_BATCH_PARTITIONS:
                return self._waiting[:number]
        return self._waiting[:MAX_BATCH_REQUESTS]


class RemoteTransactions:
    """The client for other brokers' transaction APIs. `peer` returns a connection, or raises OSError for a dead broker."""

    def __init__(self, image: Callable[[], ClusterImage], peer: Callable[[int, str], Peer]) -> None:
        self._image = image
        self._peer = peer
        self._add_batchers: dict[
            int, RequestBatcher[AddPartitions | VerifyPartitions, ErrorCode | list[ErrorCode]]
        ] = {}
        self._marker_batchers: dict[
            int, RequestBatcher[tuple[TxnMarker, list[TopicPartition]], PartitionErrors]
        ] = {}

    async def add_partitions(
        self, broker_id: int, command: AddPartitions | VerifyPartitions
    ) -> ErrorCode | list[ErrorCode]:
        """Run the command on that broker's transaction coordinator. Raise OSError if it is unreachable."""

        async def send(
            commands: Sequence[AddPartitions | VerifyPartitions],
        ) -> Sequence[ErrorCode | list[ErrorCode]]:
            request = AddPartitionsToTxnRequest(transactions=list(map(to_add_partitions, commands)))
            response = await self._peer(broker_id, "transactions").request(ADD_PARTITIONS, request)
            return add_partitions_results(commands, response)

        batcher = self._add_batchers.get(broker_id) or self._add_batchers.setdefault(
            broker_id, RequestBatcher(send, lambda command: len(command.partitions))
        )
        return await batcher.submit(command)

    async def write_markers(
        self, broker_id: int, marker: TxnMarker, partitions: Iterable[TopicPartition]
    ) -> PartitionErrors:
        """Write markers on that broker. Raise OSError if it is unreachable."""

        async def send(
            entries: Sequence[tuple[TxnMarker, list[TopicPartition]]],
        ) -> Sequence[PartitionErrors]:
            request = WriteTxnMarkersRequest(markers=[to_marker(*each) for each in entries])
            broker = self._image().brokers.get(broker_id)
            api = WRITE_MARKERS if broker is not None and broker.transaction_version else OLD_WRITE_MARKERS
            response = await self._peer(broker_id, "markers").request(api, request)
            return marker_results([marker.producer.id for marker, _ in entries], response)

        batcher = self._marker_batchers.get(broker_id) or self._marker_batchers.setdefault(
            broker_id, RequestBatcher(send, lambda entry: len(entry[1]))
        )
        return await batcher.submit((marker, list(partitions)))
