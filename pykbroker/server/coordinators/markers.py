"""Writes the markers that end a transaction to each of its partitions.

A decided transaction must complete, so a marker is retried until it is replicated or its topic is deleted. The
markers of local partitions without followers are appended synchronously, so on a single broker they are in the logs before
the producer gets its response. A background task waits for their flush. It also handles the other partitions, and
transactions with so many partitions that it has to yield in between.

That task's shard may be replaced while it waits. The reloaded shard has the same coordinator epoch and writes all
markers again, so a marker from the old task could arrive late and end the producer's next transaction. The task
therefore checks `is_current` after every pause.

A marker for __consumer_offsets goes through the group coordinator, so that the transaction's offsets take effect with it.

Kafka counterpart: TransactionMarkerChannelManager.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable
from typing import NamedTuple, Protocol

import trio

from pykbroker.base.machine.time_slice import TimeSlice
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from pykbroker.core.groups.commands import EndGroupTransaction
from pykbroker.core.transactions.fencing import PartitionErrors, TxnMarker
from pykbroker.errors import ApiError
from pykbroker.server.coordinators.groups import GroupCoordinator
from pykbroker.server.partitions.partition import Partition
from wire.errors import ErrorCode

logger = get_logger(__name__)

INITIAL_BACKOFF_S = 0.02  # It doubles with each retry.
MAX_BACKOFF_S = 1.0
MAX_INLINE_MARKERS = 50  # A transaction with more partitions is handled by the background task.
MARKERS_PER_YIELD = 10  # A yield costs as much as one or two markers.
CHECKS_PER_YIELD = 250
MAX_PARTITIONS_PER_REQUEST = 2_500


class RemoteMarkerWriter(Protocol):
    """Sends WriteTxnMarkers to another broker and returns each partition's error code. May raise ApiError or OSError."""

    def __call__(
        self, broker_id: int, marker: TxnMarker, partitions: Iterable[TopicPartition], /
    ) -> Awaitable[PartitionErrors]: ...


WaitForCommit = Callable[[], Awaitable[ErrorCode]]
"""Waits until an appended marker is committed. It may raise ApiError or OSError."""


class InlineMarkers(NamedTuple):
    """What `MarkerWriter.write_inline` has left to do."""

    unflushed: list[tuple[TopicPartition, WaitForCommit]]
    unwritten: Collection[TopicPartition]


def always() -> bool:
    return True


class MarkerWriter:
    """Writes transaction markers to local and remote partitions.

    Args:
        partition: Looks up a local partition.
        groups: This broker's group coordinator.
        before_marker: Called with the producer ID before its markers are written locally.
    """

    def __init__(
        self,
        broker_id: int,
        image: Callable[[], ClusterImage],
        partition: Callable[[str, int], Partition],
        groups: GroupCoordinator,
        remote: RemoteMarkerWriter,
        before_marker: Callable[[int], None],
        turns: TimeSlice,
    ) -> None:
        self._broker_id = broker_id
        self._image = image
        self._partition = partition
        self._groups = groups
        self._remote = remote
        self._before_marker = before_marker
        self._turns = turns

    def write_inline(self, marker: TxnMarker, partitions: Collection[TopicPartition]) -> InlineMarkers:
        """Append the markers that need no other broker."""
        if len(partitions) > MAX_INLINE_MARKERS:
            return InlineMarkers([], partitions)
        self._before_marker(marker.producer.id)

        unflushed = []
        unwritten = []
        for key in partitions:
            try:
                if self._partition(*key).followers is not None:
                    unwritten.append(key)
                elif (wait := self._append(marker, key)) is not None:
                    unflushed.append((key, wait))
            except (ApiError, OSError):
                unwritten.append(key)
        return InlineMarkers(unflushed, unwritten)

    async def wait_flushed(self, marker: TxnMarker, inline: InlineMarkers) -> list[TopicPartition]:
        """Wait for the markers that `write_inline` has appended, and return the partitions that still need one."""
        remaining = list(inline.unwritten)
        for partition, wait in inline.unflushed:
            try:
                code = await wait()
            except (ApiError, OSError) as error:
                code = error_code_of(error)
            if not is_marker_done(partition, code, marker):
                remaining.append(partition)
        return remaining

    async def write(
        self, marker: TxnMarker, partitions: Iterable[TopicPartition], is_current: Callable[[], bool]
    ) -> None:
        """Retry until all markers are replicated, or another coordinator is responsible for them."""
        remaining = partitions
        backoff_s = INITIAL_BACKOFF_S
        while (remaining := await self._send_to_leaders(marker, remaining, is_current)) and is_current():
            await trio.sleep(backoff_s)
            backoff_s = min(2 * backoff_s, MAX_BACKOFF_S)

    async def _send_to_leaders(
        self, marker: TxnMarker, partitions: Iterable[TopicPartition], is_current: Callable[[], bool]
    ) -> list[TopicPartition]:
        """Send the marker once to each partition's leader, and return the partitions to retry."""
        image = self._image()
        by_leader: dict[int, list[TopicPartition]] = {}
        for number, (topic, index) in enumerate(partitions):
            if not number % CHECKS_PER_YIELD:
                await self._turns.yield_if_due()
            state = image.partition(topic, index)
            if state is not None:  # Otherwise the topic was deleted.
                by_leader.setdefault(state.leader, []).append((topic, index))
        to_retry: list[TopicPartition] = []

        async def send(leader: int, batch: list[TopicPartition]) -> None:
            codes: PartitionErrors = {}
            try:
                if leader == self._broker_id:
                    codes = await self.write_local(marker, batch, is_current)
                elif leader >= 0:
                    for at in range(0, len(batch), MAX_PARTITIONS_PER_REQUEST):
                        if is_current():
                            codes |= await self._remote(
                                leader, marker, batch[at : at + MAX_PARTITIONS_PER_REQUEST]
                            )
            except (ApiError, OSError) as error:
                logger.debug("Cannot write transaction markers on broker %d; will retry: %s", leader, error)
            for number, each in enumerate(batch):
                if not number % CHECKS_PER_YIELD:
                    await self._turns.yield_if_due()
                if not is_marker_done(each, codes.get(each), marker):
                    to_retry.append(each)

        async with trio.open_nursery() as nursery:
            for leader, batch in by_leader.items():
                nursery.start_soon(send, leader, batch)
        return to_retry

    async def write_local(
        self, marker: TxnMarker, partitions: Iterable[TopicPartition], is_current: Callable[[], bool] = always
    ) -> PartitionErrors:
        """Write the markers to local partitions and wait until they are replicated, as for WriteTxnMarkers.

        Stop writing if `is_current` returns False after a pause.
        """
        codes: PartitionErrors = {}
        waiting: list[tuple[TopicPartition, WaitForCommit]] = []
        for number, each in enumerate(partitions):
            if not number % MARKERS_PER_YIELD:
                await self._turns.yield_if_due()
                if not is_current():
                    break
                self._before_marker(marker.producer.id)  # New verifications may have begun during the pause.
            try:
                wait = self._append(marker, each)
                if wait is None:
                    codes[each] = ErrorCode.NONE
                else:
                    waiting.append((each, wait))
            except (ApiError, OSError) as error:
                codes[each] = error_code_of(error)
        for number, (each, replicated) in enumerate(waiting):
            if not number % CHECKS_PER_YIELD:
                await self._turns.yield_if_due()
            try:
                codes[each] = await replicated()
            except (ApiError, OSError) as error:
                codes[each] = error_code_of(error)
        return codes

    def _append(self, marker: TxnMarker, partition: TopicPartition) -> WaitForCommit | None:
        """Append one marker, or raise ApiError or OSError. Return None if it is committed already."""
        topic, index = partition
        if topic == OFFSETS_TOPIC:
            pending = self._groups.shard_at(index).post(to_group_command(marker))
            if pending.is_done and pending.result is ErrorCode.NONE:
                return None

            async def wait_for_coordinator() -> ErrorCode:
                code: ErrorCode = pending.result if pending.is_done else await pending.wait()
                return code

            return wait_for_coordinator
        local = self._partition(topic, index)
        end_offset = local.append_marker(marker.end, *marker.producer, marker.raises_epoch)
        truncations = local.log.truncations
        if local.is_committed(end_offset, truncations):
            return None

        async def replicated() -> ErrorCode:
            await local.wait_high_watermark(end_offset, truncations)
            return ErrorCode.NONE

        return replicated


def to_group_command(marker: TxnMarker) -> EndGroupTransaction:
    return EndGroupTransaction(
        marker.producer, marker.end.committed, marker.end.coordinator_epoch, marker.raises_epoch
    )


def error_code_of(error: ApiError | OSError) -> ErrorCode:
    return error.code if isinstance(error, ApiError) else ErrorCode.KAFKA_STORAGE_ERROR


def is_marker_done(partition: TopicPartition, code: ErrorCode | None, marker: TxnMarker) -> bool:
    """Return whether the marker needs no retry: it is written, or a later epoch has ended the transaction."""
    if code in (ErrorCode.INVALID_PRODUCER_EPOCH, ErrorCode.TRANSACTION_COORDINATOR_FENCED):
        logger.info(
            "Skipping the transaction marker for %s-%d (producer ID %d, epoch %d): a later epoch has fenced it (%s)",
            *partition,
            *marker.producer,
            code.name,
        )
        return True
    return code is ErrorCode.NONE
