"""Exactly-once copiers, which consume, produce and commit their offsets in one transaction.

Successive copiers share one transactional ID. A copier is either killed or left running as a zombie that the next one
fences. Some use the protocol from before KIP-890. Some transactions are aborted on purpose, some time out, and some are
aborted with Produce requests in flight, which may then arrive after the abort.

Each copied value names its source record and says whether its transaction will be aborted. A read_committed consumer
can therefore detect missing, duplicated, reordered and aborted records by itself.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from math import inf

import trio

from pykbroker.core.transactions import fencing
from pykbroker.log.log import Log
from pykbroker.server.partitions.partition import Partition
from tests.programs.simulation.clients import Producer as SourceProducer
from tests.programs.simulation.run_context import InvariantViolation, RunContext
from tests.support.faults.history_check import ABORTED_END, History, check, number_of
from tests.support.world.transactional import ClusterClient, NonRetriableError, TransactionalProducer
from wire.errors import ErrorCode

GROUP = "copiers"
COPY, PARTITIONS = "copy", 2
MAX_RECORDS = 30  # per transaction
TIMEOUT_S = 15.0
ABORTED, ZOMBIES, CLOSES_ON_TIMEOUT = 0.3, 0.3, 0.3  # probabilities
# Each run draws one probability from each tuple, because behavior that all runs share would hide some bugs.
TOO_SLOW, ABANDONED, LEGACY_PROTOCOL = (0.0, 0.0, 0.05, 0.1), (0.0, 0.2, 0.6), (0.0, 0.5, 1.0, 1.0)
MAX_LIFETIMES_S = (10, 20, 200)
FENCED = (  # The coordinator also fences a producer whose transaction has timed out.
    ErrorCode.PRODUCER_FENCED,
    ErrorCode.INVALID_PRODUCER_EPOCH,
    ErrorCode.INVALID_TXN_STATE,
    ErrorCode.TRANSACTION_ABORTABLE,
)


def is_fenced(code: ErrorCode) -> bool:
    """Return whether a producer was fenced. With few epochs (small_limits.py), its successor often has a new producer ID."""
    return code in FENCED or (
        code is ErrorCode.INVALID_PRODUCER_ID_MAPPING and fencing.MAX_PRODUCER_EPOCH < 100
    )


class CopierSequence:
    """Runs successive copiers, which copy the record at offset n of `source` to partition n % 2 of COPY."""

    def __init__(self, context: RunContext, source: SourceProducer) -> None:
        self._cluster = context.cluster
        self._log = context.log
        self._pace = context.pace
        self._rng = random.Random(f"{context.seed} copier")
        self._too_slow, self._abandoned, self._legacy_protocol = map(
            self._rng.choice, (TOO_SLOW, ABANDONED, LEGACY_PROTOCOL)
        )
        self._max_lifetime_s = self._rng.choice(MAX_LIFETIMES_S)
        self._source = source
        self._latest = 0  # the number of the last copier that was started
        self._alive: set[int] = set()
        self._pending_inits = 0  # InitProducerId requests without a response

    async def run(self, until: trio.Event) -> None:
        """Start one copier after another, and kill its predecessor or leave it running as a zombie."""
        async with trio.open_nursery() as copiers:
            while not until.is_set():
                self._latest += 1
                scope = trio.CancelScope()
                copiers.start_soon(self._run_copier, self._latest, scope)
                with trio.move_on_after(self._rng.uniform(1, self._max_lifetime_s)):
                    await until.wait()
                if self._rng.random() >= ZOMBIES:
                    scope.cancel()
            copiers.cancel_scope.cancel()

    async def finish(self) -> None:
        """Let a last copier copy the remaining records."""
        self._latest += 1
        self._too_slow = self._abandoned = 0.0  # Many records may remain.
        with trio.move_on_after(300 + 5 * len(self._source.acknowledged)) as deadline:
            await self._run_copier(self._latest, trio.CancelScope(), len(self._source.acknowledged))
        if deadline.cancelled_caught:
            raise InvariantViolation(f"{self._source.topic}-{self._source.index} was not copied completely")

    async def _run_copier(self, number: int, scope: trio.CancelScope, end: int | None = None) -> None:
        """Copy until this copier is killed or fenced, or has reached the offset `end`."""
        name = f"copier {number}"
        self._alive.add(number)
        is_legacy = self._rng.random() < self._legacy_protocol
        with scope:
            while number == self._latest:
                producer = TransactionalProducer(self._cluster, "copier", legacy_protocol=is_legacy)
                producer.closes_on_timeout = self._rng.random() < CLOSES_ON_TIMEOUT
                await self._init_transactions(producer)
                self._log(f"{name} is producer {producer.id}-{producer.epoch}")
                began = trio.current_time()
                source = self._source.topic, self._source.index
                try:
                    while (start := await producer.group_offset(GROUP, *source)) != end:
                        began = trio.current_time()
                        await self._copy(producer, name, start)
                except NonRetriableError as error:
                    self._log(f"{name} got {error.code.name}")
                    is_late = trio.current_time() - began >= TIMEOUT_S
                    has_rival = self._alive != {number} or self._pending_inits
                    if not is_fenced(error.code) or not (has_rival or is_late):
                        raise InvariantViolation(f"{name} unexpectedly got {error.code.name}") from error
                else:
                    break
        self._alive.remove(number)

    async def _init_transactions(self, producer: TransactionalProducer) -> None:
        """Send InitProducerId. If the copier is killed meanwhile, the request may still arrive and fence its successor."""
        self._pending_inits += 1
        await producer.init_transactions(int(1000 * TIMEOUT_S))
        self._pending_inits -= 1

    async def _copy(self, producer: TransactionalProducer, name: str, start: int) -> None:
        """Copy some records from `start` on in one transaction."""
        found = await producer.read_committed(self._source.topic, self._source.index, start)
        offsets = [offset for offset, _ in found][: self._rng.randint(1, MAX_RECORDS)]
        if not offsets:
            await self._pace.rest(4)
            return
        committed = self._rng.random() >= ABORTED
        timeout_s = self._rng.uniform(0, 1) if self._rng.random() < self._abandoned else inf
        with trio.move_on_after(timeout_s) as deadline:
            await self._write(producer, offsets, b"" if committed else ABORTED_END)
        if deadline.cancelled_caught:
            self._log(f"{name} abandons offsets {offsets[0]} to {offsets[-1]}")
            await self._abandon(producer)
            return
        await producer.end_transaction(committed)
        self._log(f"{name} {'committed' if committed else 'aborted'} {offsets[0]} to {offsets[-1]}")

    async def _write(self, producer: TransactionalProducer, offsets: Sequence[int], end: bytes) -> None:
        rests_before = self._rng.randrange(PARTITIONS + 1)
        for index in range(PARTITIONS):
            if index == rests_before:
                await self._rest()
            values = [b"%d%s" % (offset, end) for offset in offsets if offset % PARTITIONS == index]
            if values:
                await producer.send(COPY, index, *values)
        await producer.commit_offset(GROUP, self._source.topic, offsets[-1] + 1, self._source.index)
        if rests_before == PARTITIONS:
            await self._rest()

    async def _abandon(self, producer: TransactionalProducer) -> None:
        """Abort and continue in a new epoch, as standard clients do after a delivery timeout (KIP-360)."""
        try:
            await producer.end_transaction(False)
        except NonRetriableError as error:
            # None of the transaction's requests has arrived.
            if error.code is not ErrorCode.INVALID_TXN_STATE:
                raise
        await self._init_transactions(producer)

    async def _rest(self) -> None:
        """Pause within a transaction, sometimes until it times out."""
        rest_s = self._rng.choice((0, 0, self._rng.uniform(0, 1)))
        await trio.sleep(TIMEOUT_S if self._rng.random() < self._too_slow else rest_s)


class MarkerCheck:
    """Checks that no leader accepts a transaction marker from a coordinator that was replaced.

    Consumers would notice that only if the marker had the wrong outcome. A moved log counts as a new one: as in Kafka,
    its producer state comes from the markers that compaction has kept.
    """

    def __init__(self) -> None:
        # The coordinator epochs, by log, leader epoch and producer ID.
        self._epochs: dict[tuple[Log, int, int], int] = {}

    def __call__(self, changed: Sequence[Partition]) -> None:
        for partition in [each for each in changed if each.is_leader]:
            for producer_id, entry in partition.log.producers.entries.items():
                key = partition.log, partition.leader_epoch, producer_id
                if 0 <= entry.coordinator_epoch < self._epochs.get(key, -1):
                    raise InvariantViolation(
                        f"{partition.topic}-{partition.index}: a coordinator of epoch {entry.coordinator_epoch} ended a"
                        f" transaction of producer {producer_id} after one of epoch {self._epochs[key]} had done so"
                    )
                self._epochs[key] = entry.coordinator_epoch


class CopyChecker(ClusterClient):
    """A read_committed consumer that checks that one partition of a copy has each record once and in order."""

    def __init__(self, context: RunContext, source: SourceProducer, index: int, copy: str = COPY) -> None:
        super().__init__(context.cluster)
        self._copy = copy
        self._pace = context.pace
        self._source, self._index = source, index
        self._offset = 0
        self._expected = index  # the number of the next record

    async def run(self, until: trio.Event) -> None:
        while not until.is_set():
            await self._read_more()
            await self._pace.rest(2)

    async def _read_more(self) -> None:
        for offset, value in await self.read_committed(self._copy, self._index, self._offset):
            if value != b"%d" % self._expected:
                before = [(-1, b"%d" % (self._expected - PARTITIONS))] if self._expected >= PARTITIONS else []
                name = f"{self._copy}-{self._index}"
                check(History(name, left=[*before, (offset, value)]))
                raise InvariantViolation(
                    f"{name}: record {self._expected} is missing before record {number_of(value)}"
                )
            self._expected += PARTITIONS
            self._offset = offset + 1

    async def finish(self) -> None:
        """Check that the copy is complete."""
        end = len(self._source.acknowledged)
        with trio.move_on_after(60) as deadline:
            while self._expected < end:
                await self._read_more()
                await trio.sleep(0.1)
        if deadline.cancelled_caught:
            raise InvariantViolation(
                f"{self._copy}-{self._index} ends before record {self._expected}, but {end} records were copied"
            )
