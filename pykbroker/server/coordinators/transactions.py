"""This broker's transaction coordinator, which runs core/transactions on the partitions of __transaction_state.

transaction_effects.py runs the machines' effects. Partition leaders also call this module to verify that a producer may
write (transaction_verification.py), even if the coordinator of its transactional ID is another broker.

Kafka counterpart: TransactionCoordinator.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager
from functools import cached_property
from typing import TYPE_CHECKING

import trio

from pykbroker.base.machine.clock import Clock, ClockJumpDetector
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.cluster.image import NO_LEADER, ClusterImage
from pykbroker.core.cluster.topics import TRANSACTION_STATE_TOPIC
from pykbroker.core.transactions.commands import (
    AddPartitions,
    TransactionCommand,
    VerifyPartitions,
    WriteCompletions,
)
from pykbroker.core.transactions.machine import TransactionMachine, TransactionRules
from pykbroker.core.transactions.records import Record
from pykbroker.errors import ApiError
from pykbroker.log.state.epochs import NO_EPOCH
from pykbroker.server.coordinators.coordinator import Coordinator
from pykbroker.server.coordinators.groups import GroupCoordinator
from pykbroker.server.coordinators.markers import MarkerWriter
from pykbroker.server.coordinators.pending_results import MARKER_FLUSH_TIMEOUT_S, PendingFlush, Result
from pykbroker.server.coordinators.remote_transactions import RemoteTransactions
from pykbroker.server.coordinators.transaction_effects import BeforeMarkers, ProducerIds, TransactionEffects
from pykbroker.server.coordinators.transaction_verification import (
    PendingVerification,
    RetryPolicy,
    VerificationGuard,
    VerificationGuards,
)
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.config.broker import BrokerConfig
    from pykbroker.core.coordinator_machine import CommandWithResult
    from pykbroker.server.coordinators.pending_results import PendingLoad, PendingResult
    from pykbroker.server.partitions.partition import Partition
    from pykbroker.server.peers.peer import Peer

    PendingErrors = PendingResult[ErrorCode | list[ErrorCode]] | PendingLoad[ErrorCode | list[ErrorCode]]


class TransactionCoordinator(Coordinator[TransactionCommand, Record]):
    """The coordinator of transactional IDs.

    Args:
        groups: This broker's group coordinator.
        peer: Returns the connection to a broker for a named purpose.
        version: Returns the current level of the feature transaction.version.
    """

    def __init__(
        self,
        broker_id: int,
        config: BrokerConfig,
        clock: Clock,
        partition: Callable[[str, int], Partition],
        producer_ids: ProducerIds,
        groups: GroupCoordinator,
        image: Callable[[], ClusterImage],
        peer: Callable[[int, str], Peer],
        version: Callable[[], int],
        before_markers: BeforeMarkers | None = None,
        jumps: ClockJumpDetector | None = None,
    ) -> None:
        self._producer_ids = producer_ids
        self._before_markers = before_markers
        self._image = image
        self._retries = (
            config.integer("add.partitions.to.txn.retry.backoff.ms"),
            config.integer("add.partitions.to.txn.retry.backoff.max.ms"),
        )

        def make_machine(partition: Partition) -> TransactionMachine:
            return TransactionMachine(
                TransactionRules(
                    config.integer("transaction.max.timeout.ms"),
                    config.integer("transactional.id.expiration.ms"),
                    config.integer("transaction.remove.expired.transaction.cleanup.interval.ms"),
                    version,
                    lambda: partition.settings.max_batch_bytes,
                )
            )

        super().__init__(
            TRANSACTION_STATE_TOPIC,
            make_machine,
            broker_id,
            clock,
            partition,
            lambda shard, effect: self._effects.start(shard, effect),
            jumps=jumps,
        )
        self._remote = RemoteTransactions(image, peer)
        self._guards = VerificationGuards(self._leader_epoch)
        self.markers = MarkerWriter(
            broker_id,
            image,
            partition,
            groups,
            self._remote.write_markers,
            self._guards.invalidate,
            self.turns,
        )

    def post(
        self, key: str, command: CommandWithResult[Result]
    ) -> PendingResult[Result] | PendingLoad[Result]:
        """Like `Coordinator.post`, but first wait for the flush of the last transaction's markers."""
        shard = self.shard_for(key)
        flushed = self._effects.marker_flushes.get(key)
        return shard.post(command) if flushed is None else PendingFlush(shard, command, flushed)

    async def write_completions(self) -> None:
        """Write the deferred completion records at shutdown, so that the next coordinator need not resend markers."""
        with trio.move_on_after(MARKER_FLUSH_TIMEOUT_S):
            for flushed in list(self._effects.marker_flushes.values()):
                await flushed.wait()
        for shard in tuple(self._shards.values()):
            shard.send(WriteCompletions())

    @cached_property
    def _effects(self) -> TransactionEffects:
        assert self._nursery is not None
        return TransactionEffects(self.markers, self._producer_ids, self._nursery, self._before_markers)

    def _leader_epoch(self, partition: TopicPartition) -> int:
        try:
            return self._partition(*partition).leader_epoch
        except ApiError:
            return NO_EPOCH

    def verify(
        self, command: AddPartitions | VerifyPartitions
    ) -> ErrorCode | list[ErrorCode] | PendingVerification:
        """Add or verify partitions that this broker leads, before a transactional append. This never raises.

        Return the command's result, an error code such as COORDINATOR_NOT_AVAILABLE, or a `PendingVerification` to await.
        """
        pending: PendingErrors | None = None
        try:
            pending = self.post(command.transactional_id, command)
            if pending.is_done and (result := pending.result) is not ErrorCode.CONCURRENT_TRANSACTIONS:
                return result
        except ApiError as error:
            if error.code is not ErrorCode.NOT_COORDINATOR:
                return error.code

        async def send() -> ErrorCode | list[ErrorCode]:
            nonlocal pending
            first, pending = pending, None
            return await self._send(command, first)

        return PendingVerification(command, send, self._guards, RetryPolicy(*self._retries))

    def watch(
        self, producer_id: int, partitions: Iterable[TopicPartition]
    ) -> AbstractContextManager[VerificationGuard]:
        """Guard a result of `verify` while the caller waits before its append."""
        return self._guards.watch(producer_id, partitions)

    async def _send(
        self, command: AddPartitions | VerifyPartitions, pending: PendingErrors | None
    ) -> ErrorCode | list[ErrorCode]:
        """Run the command on the local or remote coordinator. `pending` is its local result, if it was already posted."""
        try:
            pending = pending or self.post(command.transactional_id, command)
            return pending.result if pending.is_done else await pending.wait()
        except ApiError as error:
            if error.code is not ErrorCode.NOT_COORDINATOR:
                return error.code
        state = self._image().partition(self.topic, self.partition_for(command.transactional_id))
        if state is None or state.leader in (NO_LEADER, self._broker_id):
            return ErrorCode.NOT_COORDINATOR
        try:
            return await self._remote.add_partitions(state.leader, command)
        except OSError:
            return ErrorCode.COORDINATOR_NOT_AVAILABLE
