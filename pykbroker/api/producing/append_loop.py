"""Append the batches of a Produce request in order, without blocking the event loop.

`AppendLoop.append_inline` completes nearly every request. It leaves the rest to a task in two cases:

- A batch has very many records or bytes, or is unusually compressed. A worker thread validates it, and also writes it if it
  is large (log/batches/batch_file.py).
- The request has so many partitions that its turn of about a millisecond is over, and other connections must run.

The connection's next request waits meanwhile, so its batches stay in order. Appending removes the records from the request,
so that a request that waits for its replicas holds almost no memory.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import NamedTuple

import trio

from pykbroker.api.producing.appender import Appender, SlowBatch
from pykbroker.api.producing.verification import TransactionGuard
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import ValidatedBatch, header_of
from wire.messages.produce import PartitionProduceData, PartitionProduceResponse, TopicProduceData
from wire.records.batch import BatchHeader

# A turn ends at the clock's next tick, which can come within a microsecond. So that a small request needs no task, its
# batches get one more millisecond. Longer turns for all would delay other clients, which wait for a turn of every task.
SMALL_REQUEST_BATCHES = 16


class Validation(NamedTuple):
    """A slow batch, its position in the request, and the work for its thread."""

    topic: TopicProduceData
    data: PartitionProduceData
    header: BatchHeader | None
    batch: SlowBatch
    validate: Callable[[int], ValidatedBatch]
    decompression_limit: int


class AppendLoop:
    """A pass over the batches of one request. It can stop, and continues at the first batch that has no row yet."""

    __slots__ = (
        "_appender",
        "_batch_count",
        "_headers",
        "_is_new_turn",
        "_rows",
        "_turn_start_ms",
        "_validation",
    )

    def __init__(self, appender: Appender) -> None:
        verification = appender.verification
        self._appender = appender
        self._headers = None if verification is None else iter(verification.headers)
        self._rows: list[PartitionProduceResponse] = []  # of the current topic
        self._batch_count = 0  # finished, in all topics
        self._is_new_turn = True
        self._turn_start_ms: int | None = None
        self._validation: Validation | None = None  # set while the loop is stopped at a slow batch

    def append_inline(self) -> bool:
        """Append batches until one is slow or the turn is over. Return whether all are done."""
        appender = self._appender
        topics = appender.request.topic_data
        while len(appender.topics) < len(topics):
            topic = topics[len(appender.topics)]
            rows = self._rows
            while len(rows) < len(topic.partition_data):
                # Every turn takes at least one batch, so a request with one partition needs no clock.
                if self._is_new_turn:
                    self._is_new_turn = False
                elif self._is_turn_over():
                    return False
                data = topic.partition_data[len(rows)]
                header = header_of(data.records) if self._headers is None else next(self._headers)
                result = appender.append(topic, data.index, data.records, header)  # type: ignore[arg-type]
                if isinstance(result, SlowBatch):
                    self._validation = self._prepare_validation(topic, data, header, result)
                    return False
                self._finish_batch(data, result)
            appender.add_topic(topic, rows)
            self._rows = []
        return True

    async def append_rest(self, guard: TransactionGuard) -> None:
        """Append the batches that `append_inline` has left. A transaction can end during each wait."""
        ctx = self._appender.ctx
        with closing(guard):
            is_done = False
            while not is_done:
                if self._validation is not None:
                    await self._append_slow_batch(self._validation, guard.recheck)
                    self._validation = None
                else:
                    await trio.lowlevel.checkpoint()
                    guard.recheck()
                    self._is_new_turn = True
                    self._turn_start_ms = ctx.broker.clock.monotonic_ms()
                is_done = self.append_inline()

    def _is_turn_over(self) -> bool:
        now_ms = self._appender.ctx.broker.clock.monotonic_ms()
        if self._turn_start_ms is None:
            self._turn_start_ms = now_ms
        if self._batch_count < SMALL_REQUEST_BATCHES:
            return now_ms > self._turn_start_ms + 1
        return now_ms > self._turn_start_ms

    def _prepare_validation(
        self,
        topic: TopicProduceData,
        data: PartitionProduceData,
        header: BatchHeader | None,
        batch: SlowBatch,
    ) -> Validation:
        broker = self._appender.ctx.broker
        log = batch.partition.log
        validate = partial(
            log.validate_in_thread,
            batch.records,
            header,
            broker.clock.now_ms(),
            check_cancelled=partial(broker.world.threads.pause, 0),
        )
        return Validation(topic, data, header, batch, validate, log.rules.decompression_limit)

    async def _append_slow_batch(
        self, validation: Validation, recheck_transaction: Callable[[], ApiError | None]
    ) -> None:
        appender = self._appender
        topic = validation.topic
        header = validation.header
        partition, records = validation.batch
        try:
            checked = await appender.ctx.run_decompression(
                validation.validate, validation.decompression_limit
            )
        except ApiError as invalid:
            row = appender.reject_batch(topic, partition, records, header, recheck_transaction() or invalid)
        else:
            transaction_error = recheck_transaction()
            if transaction_error is None:
                row = appender.write(topic, partition, records, header, checked)
            else:
                row = appender.reject_batch(topic, partition, records, header, transaction_error)
        self._finish_batch(validation.data, row)

    def _finish_batch(self, data: PartitionProduceData, row: PartitionProduceResponse) -> None:
        """Keep a batch's row, and remove its records from the request."""
        self._rows.append(row)
        self._batch_count += 1
        self._appender.record_bytes += len(data.records or b"")
        data.records = None
