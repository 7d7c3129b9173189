"""Runs the effects of the transaction state machine: allocating producer IDs and writing markers (markers.py).

Each result returns to the shard as a command. A closed shard drops it, and the next coordinator of the partition starts
the work again.
"""

from __future__ import annotations

from collections.abc import Awaitable, Collection
from typing import Protocol

import trio

from pykbroker.core.transactions.commands import (
    AllocateProducerId,
    MarkersWritten,
    ProducerIdAllocated,
    SendMarkers,
    TransactionCommand,
)
from pykbroker.core.transactions.records import Record
from pykbroker.errors import ApiError
from pykbroker.partition_ids import TopicPartition
from pykbroker.server.coordinators.markers import MarkerWriter, TxnMarker
from pykbroker.server.coordinators.shard import Shard, ShardState
from wire.records.markers import EndMarker

TransactionShard = Shard[TransactionCommand, Record]


class ProducerIds(Protocol):
    """Allocates producer IDs that are unique in the cluster."""

    def next_nowait(self) -> int | None:
        """Return an ID from the current block, or None if that would require waiting."""

    def next(self) -> Awaitable[int]:
        """Return an ID, waiting for a new block if necessary. Raise ApiError if none can be allocated."""


class TransactionEffects:
    """Runs each effect synchronously if it can, and otherwise in a task of the nursery."""

    def __init__(self, markers: MarkerWriter, producer_ids: ProducerIds, nursery: trio.Nursery) -> None:
        self._markers = markers
        self._producer_ids = producer_ids
        self._nursery = nursery

    def start(self, shard: TransactionShard, effect: AllocateProducerId | SendMarkers) -> None:
        if isinstance(effect, SendMarkers):
            self._send_markers(shard, effect)
        elif (producer_id := self._producer_ids.next_nowait()) is not None:
            shard.send(ProducerIdAllocated(effect.transactional_id, producer_id))
        else:
            self._nursery.start_soon(self._allocate, shard, effect.transactional_id)

    async def _allocate(self, shard: TransactionShard, transactional_id: str) -> None:
        try:
            allocated = ProducerIdAllocated(transactional_id, await self._producer_ids.next())
        except ApiError as error:
            allocated = ProducerIdAllocated(transactional_id, -1, error.code)
        shard.send(allocated)

    def _send_markers(self, shard: TransactionShard, effect: SendMarkers) -> None:
        transactional_id, producer, committed, partitions, client_version = effect
        marker = TxnMarker(producer, EndMarker(committed, shard.epoch), client_version)
        remaining = self._markers.write_inline(marker, partitions)
        if remaining:
            self._nursery.start_soon(self._write_markers, shard, effect, marker, remaining)
        else:
            shard.send(MarkersWritten(transactional_id, producer))

    async def _write_markers(
        self,
        shard: TransactionShard,
        effect: SendMarkers,
        marker: TxnMarker,
        remaining: Collection[TopicPartition],
    ) -> None:
        await self._markers.write(marker, remaining, lambda: shard.state is not ShardState.CLOSED)
        shard.send(MarkersWritten(effect.transactional_id, effect.producer))
