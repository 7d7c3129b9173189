"""Produce: append one batch to each partition, and respond when the batches are as durable as `acks` requires.

    acks=1    respond after the write; but while another broker may have been elected leader, first wait until
              this broker's leadership is confirmed or the batch is committed (server/partitions/roles.py)
    acks=-1   respond when the high watermark has passed the batch, or after timeout_ms; if the ISR is this broker
              alone, that takes a flush (server/partitions/partition.py)
    acks=0    send no response; if an append fails, close the connection so that the producer notices

The handler verifies the transaction if there is one, checks and appends each batch, waits until it is durable, and responds.
api/producing has these steps. Most requests never wait, so a coroutine takes over only at the first step that must. One
partition's error does not affect the others. Kafka's counterpart is KafkaApis.handleProduceRequest.

Versions: 0-2 carry message sets, which the log converts; as in Kafka, they may also carry a v2 batch, even with zstd. 2: log
append time. 3: v2 batches only. 7: zstd. 8: record errors and an error message per partition (KIP-467). 10: current leader
(KIP-951). 13: topic IDs (KIP-516).
"""

from __future__ import annotations

from collections.abc import Awaitable

from pykbroker.api.context import Context, MaybeAwaitable
from pykbroker.api.long_requests import maybe_await
from pykbroker.api.producing.acks import delay_response
from pykbroker.api.producing.append_loop import AppendLoop
from pykbroker.api.producing.appender import Appender
from pykbroker.api.producing.responses import build_response
from pykbroker.api.producing.verification import TransactionGuard, Verification, verify
from pykbroker.errors import ApiError
from wire.messages.produce import ProduceRequest, ProduceResponse


def handle(ctx: Context, request: ProduceRequest) -> MaybeAwaitable[ProduceResponse | None]:
    if request.transactional_id is None:
        return append_and_respond(Appender(ctx, request))
    verification = verify(ctx, request)
    if isinstance(verification, Verification):
        return append_and_respond(Appender(ctx, request, verification))
    return append_when_verified(ctx, request, verification)


async def append_when_verified(
    ctx: Context, request: ProduceRequest, verification: Awaitable[Verification]
) -> ProduceResponse | None:
    appender = Appender(ctx, request, await verification)
    return await maybe_await(append_and_respond(appender))


def append_and_respond(appender: Appender) -> MaybeAwaitable[ProduceResponse | None]:
    batches = AppendLoop(appender)
    is_done = batches.append_inline()
    if not is_done:
        # The guard starts now, because other requests can run before the task does.
        guard = TransactionGuard(appender.ctx, appender.verification)
        return append_rest_and_respond(appender, batches, guard)
    if appender.pending:
        return delay_response(appender)
    return build_response(appender)


async def append_rest_and_respond(
    appender: Appender, batches: AppendLoop, guard: TransactionGuard
) -> ProduceResponse | None:
    await batches.append_rest(guard)
    return await maybe_await(delay_response(appender) if appender.pending else build_response(appender))


def error_response(ctx: Context, request: ProduceRequest, error: ApiError) -> ProduceResponse | None:
    """Return the response to a request that failed as a whole."""
    appender = Appender(ctx, request)
    for topic in request.topic_data:
        rows = [appender.reject(topic, data.index, error) for data in topic.partition_data]
        appender.add_topic(topic, rows)
    return build_response(appender)
