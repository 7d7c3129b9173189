"""Verifies with the transaction coordinator that a producer may write to a partition (KIP-890).

A delayed batch can arrive after its transaction has ended. Appending it would create a hanging transaction, which
blocks all read_committed consumers. So a transaction's first batch in a partition waits until the coordinator confirms
that the transaction is ongoing and includes the partition.

That confirmation can become stale. A `VerificationGuard` detects whether a marker of the producer was written locally, or a
partition's leader epoch changed, before the response arrived. If so, we verify again. There is no await between the last
check of the guard and the append. A large request does yield between appends, and holds a guard for that time too.

Kafka counterpart: VerificationGuard.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

import trio

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.core.transactions.commands import AddPartitions, VerifyPartitions
from wire.errors import ErrorCode

Command = AddPartitions | VerifyPartitions
Result = ErrorCode | list[ErrorCode]


class RetryPolicy(NamedTuple):
    """The backoff and time limit for adding a partition while the previous transaction is still completing."""

    backoff_ms: int
    timeout_ms: int


class VerificationGuard:
    """Detects whether a producer's transaction has ended, or a partition's leader epoch has changed, since its creation."""

    def __init__(self, epochs: Callable[[], list[int]]) -> None:
        self._epochs = epochs
        self._initial_epochs = epochs()
        self.has_ended = False

    @property
    def is_valid(self) -> bool:
        return not self.has_ended and self._initial_epochs == self._epochs()


class VerificationGuards:
    """The guards of all verifications in progress. `epoch` returns a partition's leader epoch, or -1 if it is not local."""

    def __init__(self, epoch: Callable[[TopicPartition], int]) -> None:
        self._epoch = epoch
        self._by_producer: dict[int, list[VerificationGuard]] = {}

    def invalidate(self, producer_id: int) -> None:
        """Invalidate the producer's guards, because one of its markers is about to be written."""
        for guard in self._by_producer.get(producer_id, ()):
            guard.has_ended = True

    async def verify(self, command: Command, send: Callable[[], Awaitable[Result]]) -> Result | None:
        """Return the coordinator's result, or None if it became stale while we waited."""
        with self.watch(command.producer.id, command.partitions) as guard:
            result = await send()
            return result if guard.is_valid else None

    @contextmanager
    def watch(self, producer_id: int, partitions: Iterable[TopicPartition]) -> Iterator[VerificationGuard]:
        watched = list(partitions)
        guard = VerificationGuard(lambda: [self._epoch(each) for each in watched])
        guards = self._by_producer.setdefault(producer_id, [])
        guards.append(guard)
        try:
            yield guard
        finally:
            guards.remove(guard)
            if not guards:
                del self._by_producer[producer_id]


class PendingVerification:
    """A verification that has to wait. `send` passes the command to the coordinator and returns its result."""

    def __init__(
        self,
        command: Command,
        send: Callable[[], Awaitable[Result]],
        guards: VerificationGuards,
        retries: RetryPolicy,
    ) -> None:
        self._command = command
        self._send = send
        self._guards = guards
        self._retries = retries

    async def wait(self) -> Result:
        """Return a result that is valid now. The caller must append before its next await."""
        backoff_s = self._retries.backoff_ms / 1000
        deadline = trio.current_time() + self._retries.timeout_ms / 1000
        while True:
            result = await self._guards.verify(self._command, self._send)
            if result is None:
                continue
            is_completing = result is ErrorCode.CONCURRENT_TRANSACTIONS and isinstance(
                self._command, AddPartitions
            )
            if not is_completing or trio.current_time() + backoff_s > deadline:
                return result
            await trio.sleep(backoff_s)
