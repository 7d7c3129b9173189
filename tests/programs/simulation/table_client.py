"""A client that stores a table in a compacted topic, as stream processors do: the last committed value of a key counts.

It writes in transactions, aborts some of them, and deletes some keys. Segments are small, so the log cleaner is always
active. At the end, the client overwrites every key in a transaction that it aborts, and waits for the cleaner. A
consumer that reads the topic from its start must still get the committed table.
"""

from __future__ import annotations

import random

import trio

from tests.programs.simulation.copiers import is_fenced
from tests.programs.simulation.run_context import CALM_S, InvariantViolation, RunContext
from tests.support.world.transactional import (
    ClusterClient,
    KeyValue,
    NonRetriableError,
    TransactionalProducer,
)
from wire.errors import ErrorCode

TABLE = "table"
SETTINGS = {
    "cleanup.policy": "compact",
    "internal.segment.bytes": "400",
    "min.cleanable.dirty.ratio": "0.01",
    "delete.retention.ms": "1000",
}
KEYS = [b"key %d" % number for number in range(6)]
ABORTED, DELETED = 0.3, 0.2  # probabilities
LAST_TRANSACTIONS = 6
COMPACTED_S = 5.0  # the time for a complete compaction pass
REST_SHARE = 4  # of the current pause, once per transaction
END_S = 120.0  # without the client's own rests


class TableClient:
    """Writes the table, and tracks the values that each key may have.

    None stands for a deleted key. A key has several possible values if the outcome of a transaction is unknown.
    """

    def __init__(self, context: RunContext) -> None:
        self._cluster = context.cluster
        self._log = context.log
        self._pace = context.pace
        self._rng = random.Random(f"{context.seed} table")
        self._producer = TransactionalProducer(
            context.cluster, "table writer", legacy_protocol=self._rng.random() < 0.5
        )
        self._rests_within = self._rng.random() < 0.5  # like Kafka Streams, whose transaction is always open
        self._kept: dict[bytes, set[bytes | None]] = {key: {None} for key in KEYS}
        self._written = 0

    async def run(self, until: trio.Event) -> None:
        await self._producer.init_transactions()
        while not until.is_set():
            keys = self._rng.sample(KEYS, self._rng.randint(1, len(KEYS)))
            # Later values of the other keys would hide the loss of a record.
            single_use_key = b"once %d" % self._written
            self._kept[single_use_key] = {None}
            await self._write([*keys, single_use_key], committed=self._rng.random() >= ABORTED)
            await self._pace.rest(0 if self._rests_within else REST_SHARE)

    async def _write(self, keys: list[bytes], committed: bool) -> None:
        """Write the keys in one transaction."""
        keyed: list[KeyValue] = []
        for key in keys:
            self._written += 1
            keyed.append((key, None if self._rng.random() < DELETED else b"%d" % self._written))
        try:
            await self._producer.send(TABLE, 0, keyed=keyed)
            await self._pace.rest(REST_SHARE if self._rests_within else 0)
            await self._producer.end_transaction(committed)
            if committed:
                self._kept |= {key: {value} for key, value in keyed}
        except NonRetriableError as error:
            if not is_fenced(error.code) and error.code is not ErrorCode.UNKNOWN_PRODUCER_ID:
                raise InvariantViolation(f"the table's producer got {error.code.name}") from error
            if committed:
                for key, value in keyed:
                    self._kept[key].add(value)
            await self._producer.init_transactions()

    async def finish(self) -> None:
        """Abort an update of every key, wait for compaction, and check the table."""
        found: dict[bytes | None, bytes | None] = {}
        rests_s = (1 + LAST_TRANSACTIONS) * REST_SHARE * CALM_S if self._rests_within else 0
        with trio.move_on_after(END_S + rests_s) as deadline:
            await self._write(KEYS, committed=False)
            for _ in range(LAST_TRANSACTIONS):
                await self._write(KEYS[:1], committed=True)
            await trio.sleep(COMPACTED_S)
            for record in await ClusterClient(self._cluster).read_committed_records(TABLE):
                found[record.key] = record.value
        if deadline.cancelled_caught:
            raise InvariantViolation(f"{TABLE}-0 did not become writable and readable again")
        for key, allowed in self._kept.items():
            if found.get(key) not in allowed:
                raise InvariantViolation(
                    f"{TABLE}-0: {key!r} is {found.get(key)!r}, but must be one of {allowed}"
                )
