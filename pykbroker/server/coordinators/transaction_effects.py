"""Runs the effects of the transaction state machine: allocating producer IDs and writing markers (markers.py).

Each result returns to the shard as a command. A closed shard drops it, and the next coordinator of the partition starts
the work again.

A producer begins its next transaction as soon as it has the response to EndTxn, and backs off for 20 ms or more after
CONCURRENT_TRANSACTIONS. That would be most of a transaction's time on a single broker. So while the markers lack only their
flush, the requests for their transactional ID wait for it (`marker_flushes`).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from typing import Protocol

import trio

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.transactions.commands import (
    AllocateProducerId,
    MarkersWritten,
    ProducerIdAllocated,
    SendMarkers,
    TransactionCommand,
)
from pykbroker.core.transactions.fencing import TxnMarker
from pykbroker.core.transactions.records import Record
from pykbroker.errors import ApiError
from pykbroker.server.coordinators.markers import InlineMarkers, MarkerWriter
from pykbroker.server.coordinators.shard import Shard, ShardState
from wire.records.markers import EndMarker

TransactionShard = Shard[TransactionCommand, Record]
BeforeMarkers = Callable[[SendMarkers], trio.Event | None]
"""Returns an event that the markers of a transaction must wait for, if there is one (pykbroker/races)."""


class ProducerIds(Protocol):
    """Allocates producer IDs that are unique in the cluster."""

    def next_nowait(self) -> int | None:
        """Return an ID from the current block, or None if that would require waiting."""

    def next(self) -> Awaitable[int]:
        """Return an ID, waiting for a new block if necessary. Raise ApiError if none can be allocated."""


class TransactionEffects:
    """Runs each effect synchronously if it can, and otherwise in a task of the nursery."""

    def __init__(
        self,
        markers: MarkerWriter,
        producer_ids: ProducerIds,
        nursery: trio.Nursery,
        before_markers: BeforeMarkers | None,
    ) -> None:
        self.marker_flushes: dict[str, trio.Event] = {}  # By transactional ID.
        self._before_markers = before_markers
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
        if self._before_markers is not None and (event := self._before_markers(effect)) is not None:
            self._nursery.start_soon(self._write_markers_after, event, shard, effect, marker)
            return

        inline = self._markers.write_inline(marker, partitions)
        if not (inline.unflushed or inline.unwritten):
            shard.send(MarkersWritten(transactional_id, producer))
            return
        flushed = trio.Event()
        if not inline.unwritten:
            self.marker_flushes[transactional_id] = flushed
        self._nursery.start_soon(self._finish_markers, shard, effect, marker, inline, flushed)

    async def _finish_markers(
        self,
        shard: TransactionShard,
        effect: SendMarkers,
        marker: TxnMarker,
        inline: InlineMarkers,
        flushed: trio.Event,
    ) -> None:
        remaining = await self._markers.wait_flushed(marker, inline)

        # The waiting requests run only after this task's next await, and so after MarkersWritten.
        flushed.set()
        if self.marker_flushes.get(effect.transactional_id) is flushed:
            del self.marker_flushes[effect.transactional_id]
        if remaining:
            await self._write_markers(shard, effect, marker, remaining)
        else:
            shard.send(MarkersWritten(effect.transactional_id, effect.producer))

    async def _write_markers_after(
        self, event: trio.Event, shard: TransactionShard, effect: SendMarkers, marker: TxnMarker
    ) -> None:
        await event.wait()
        if shard.state is not ShardState.CLOSED:
            await self._write_markers(shard, effect, marker, effect.partitions)

    async def _write_markers(
        self,
        shard: TransactionShard,
        effect: SendMarkers,
        marker: TxnMarker,
        remaining: Collection[TopicPartition],
    ) -> None:
        await self._markers.write(marker, remaining, lambda: shard.state is not ShardState.CLOSED)
        shard.send(MarkersWritten(effect.transactional_id, effect.producer))
