"""Sends AddPartitionsToTxn and WriteTxnMarkers requests to other brokers.

Each of the two APIs has one connection per broker, with one request in flight. Entries that arrive meanwhile are
batched into the next request, so a thousand transactions need only a few requests.

Kafka counterparts: AddPartitionsToTxnManager and TransactionMarkerChannelManager.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Generic, TypeVar

import trio

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.transactions.commands import AddPartitions, VerifyPartitions
from pykbroker.partition_ids import TopicPartition
from pykbroker.server.coordinators.markers import Codes, Ending
from pykbroker.server.peers.peer import Peer
from pykbroker.server.peers.transaction_requests import (
    ADD_PARTITIONS,
    OLD_WRITE_MARKERS,
    WRITE_MARKERS,
    answers,
    codes_for,
    to_add,
    to_write,
)
from wire.errors import ErrorCode
from wire.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from wire.messages.write_txn_markers import WriteTxnMarkersRequest

Request = TypeVar("Request")
Response = TypeVar("Response")

MOST_AT_ONCE = 1_000
# A request with more partitions would take too long to encode, and its response to decode.
MOST_PARTITIONS = 5_000


class QueuedRequest(Generic[Request, Response]):
    def __init__(self, request: Request) -> None:
        self.request = request
        self.response: Response | None = None


class QuestionBatcher(Generic[Request, Response]):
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

    async def put(self, request: Request) -> Response:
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
        for number, each in enumerate(self._waiting[:MOST_AT_ONCE]):
            partitions += self._count(each.request)
            if number and partitions > MOST_PARTITIONS:
                return self._waiting[:number]
        return self._waiting[:MOST_AT_ONCE]


class RemoteTransactions:
    """The client for other brokers' transaction APIs. `peer` returns a connection, or raises OSError for a dead broker."""

    def __init__(self, image: Callable[[], ClusterImage], peer: Callable[[int, str], Peer]) -> None:
        self._image = image
        self._peer = peer
        self._add_batchers: dict[
            int, QuestionBatcher[AddPartitions | VerifyPartitions, ErrorCode | list[ErrorCode]]
        ] = {}
        self._marker_batchers: dict[int, QuestionBatcher[tuple[Ending, list[TopicPartition]], Codes]] = {}

    async def add(
        self, broker_id: int, command: AddPartitions | VerifyPartitions
    ) -> ErrorCode | list[ErrorCode]:
        """Run the command on that broker's transaction coordinator. Raise OSError if it is unreachable."""

        async def send(
            commands: Sequence[AddPartitions | VerifyPartitions],
        ) -> Sequence[ErrorCode | list[ErrorCode]]:
            request = AddPartitionsToTxnRequest(transactions=list(map(to_add, commands)))
            response = await self._peer(broker_id, "transactions").ask(ADD_PARTITIONS, request)
            return answers(commands, response)

        batcher = self._add_batchers.get(broker_id) or self._add_batchers.setdefault(
            broker_id, QuestionBatcher(send, lambda command: len(command.partitions))
        )
        return await batcher.put(command)

    async def write(self, broker_id: int, marker: Ending, partitions: Iterable[TopicPartition]) -> Codes:
        """Write markers on that broker. Raise OSError if it is unreachable."""

        async def send(entries: Sequence[tuple[Ending, list[TopicPartition]]]) -> Sequence[Codes]:
            request = WriteTxnMarkersRequest(markers=[to_write(*each) for each in entries])
            broker = self._image().brokers.get(broker_id)
            api = WRITE_MARKERS if broker is not None and broker.transaction_version else OLD_WRITE_MARKERS
            response = await self._peer(broker_id, "markers").ask(api, request)
            return codes_for([marker.producer.id for marker, _ in entries], response)

        batcher = self._marker_batchers.get(broker_id) or self._marker_batchers.setdefault(
            broker_id, QuestionBatcher(send, lambda entry: len(entry[1]))
        )
        return await batcher.put((marker, list(partitions)))
