"""Append the batches of a Produce request in order, without blocking the event loop.

Nearly every request is appended without a wait. There are three exceptions:

- A batch has very many records or bytes, or is unusually compressed. A worker thread validates it, and also writes it if it
  is large (log/batches/batch_file.py).
- A batch's partition is about to get another leader (holding.py).
- The request has so many partitions that its turn of about a millisecond is over, and other connections must run.

The connection's next request waits meanwhile, so its batches stay in order. Appending removes the records from the request,
so that a request that waits for its replicas holds almost no memory.
"""

from __future__ import annotations

from contextlib import closing
from functools import partial

import trio

from pykbroker.api.dispatching.eager import eager
from pykbroker.api.producing.appender import Appender, HeldBatch, SlowBatch
from pykbroker.api.producing.holding import wait_while_held
from pykbroker.api.producing.verification import TransactionGuard
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import header_of
from pykbroker.server.partitions.partition import Partition
from wire.messages.produce import PartitionProduceResponse, TopicProduceData
from wire.records.batch import BatchHeader

# A turn ends at the clock's next tick, which can come within a microsecond. So that a small request needs no task, its
# batches get one more millisecond. Longer turns for all would delay other clients, which wait for a turn of every task.
SMALL_REQUEST_BATCHES = 16


@eager
async def append_batches(appender: Appender) -> None:
    ctx = appender.ctx
    headers = None if appender.verification is None else iter(appender.verification.headers)
    batch_count = 0
    turn_start_ms = None
    for topic in appender.request.topic_data:
        rows = []
        for data in topic.partition_data:
            # The first batch starts no turn, so that a request with one partition needs no clock.
            if batch_count:
                now_ms = ctx.broker.clock.monotonic_ms()
                extra_ms = 1 if batch_count < SMALL_REQUEST_BATCHES else 0
                if turn_start_ms is None:
                    turn_start_ms = now_ms
                elif now_ms > turn_start_ms + extra_ms:
                    await let_others_run(appender)
                    turn_start_ms = ctx.broker.clock.monotonic_ms()

            header = header_of(data.records) if headers is None else next(headers)
            row = appender.append(topic, data.index, data.records, header)  # type: ignore[arg-type]
            while isinstance(row, HeldBatch):
                await hold(appender, row.partition)
                row = appender.append(topic, data.index, data.records, header)  # type: ignore[arg-type]
            if isinstance(row, SlowBatch):
                row = await append_slow_batch(appender, topic, header, row)

            rows.append(row)
            batch_count += 1
            appender.record_bytes += len(data.records or b"")
            data.records = None
        appender.add_topic(topic, rows)


@eager
async def let_others_run(appender: Appender) -> None:
    """Yield to other connections. If the transaction ends meanwhile, its remaining batches are rejected."""
    with closing(TransactionGuard(appender.ctx, appender.verification)) as guard:
        await appender.ctx.run_in_task(trio.lowlevel.checkpoint)
        guard.recheck()


@eager
async def hold(appender: Appender, partition: Partition) -> None:
    """Wait for a change of the leader. If the transaction ends meanwhile, its remaining batches are rejected."""
    ctx = appender.ctx
    with closing(TransactionGuard(ctx, appender.verification)) as guard:
        await ctx.run_in_task(wait_while_held, partition, ctx.broker.metadata)
        guard.recheck()


@eager
async def append_slow_batch(
    appender: Appender, topic: TopicProduceData, header: BatchHeader | None, batch: SlowBatch
) -> PartitionProduceResponse:
    """Validate a batch in a worker thread, and append it unless its transaction has ended meanwhile."""
    ctx = appender.ctx
    partition, records = batch
    validate = partial(
        partition.log.validate_in_thread,
        records,
        header,
        ctx.broker.clock.now_ms(),
        check_cancelled=partial(ctx.broker.world.threads.pause, 0),
        origin=appender.origin,
    )

    with closing(TransactionGuard(ctx, appender.verification)) as guard:
        try:
            checked = await ctx.run_decompression(validate, partition.log.rules.decompression_limit)
        except ApiError as invalid:
            return appender.reject_batch(topic, partition, records, header, guard.recheck() or invalid)
        while appender.must_hold(partition):
            await ctx.run_in_task(wait_while_held, partition, ctx.broker.metadata)
        transaction_error = guard.recheck()

    if transaction_error is not None:
        return appender.reject_batch(topic, partition, records, header, transaction_error)
    return appender.write(topic, partition, records, header, checked)
