"""Produce: append one batch to each partition, and respond when the batches are as durable as `acks` requires.

    acks=1    respond after the write; but while another broker may have been elected leader, first wait until
              this broker's leadership is confirmed or the batch is committed (server/partitions/roles.py)
    acks=-1   respond when the high watermark has passed the batch, or after timeout_ms; that takes the fetches of
              the in-sync followers, and this broker's flush (server/partitions/flush_rule.py)
    acks=0    send no response; if an append fails, close the connection so that the producer notices

Whatever `acks` is, a request also waits for its flush if producers write faster than the disk (producing/backpressure.py).

The handler verifies the transaction if there is one, checks and appends each batch, waits until it is
durable, and responds. api/producing has these steps. One partition's error does not affect the others.
Kafka's counterpart is KafkaApis.handleProduceRequest.

Versions: 0-2 carry message sets, which the log converts; as in Kafka, they may also carry a v2 batch, even with zstd. 2: log
append time. 3: v2 batches only. 7: zstd. 8: record errors and an error message per partition (KIP-467). 10: current leader
(KIP-951). 13: topic IDs (KIP-516).
"""

from __future__ import annotations

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import eager
from pykbroker.api.producing.acks import DelayedProduce, delay_response
from pykbroker.api.producing.append_loop import append_batches
from pykbroker.api.producing.appender import Appender
from pykbroker.api.producing.backpressure import respond_after_backlog
from pykbroker.api.producing.responses import build_response
from pykbroker.api.producing.restoring import RestoreAppender
from pykbroker.api.producing.verification import verify
from pykbroker.errors import ApiError
from wire.messages.produce import ProduceRequest, ProduceResponse
from wire.records import gaps


@eager
async def handle(ctx: Context, request: ProduceRequest) -> ProduceResponse | DelayedProduce | None:
    verification = None if request.transactional_id is None else await verify(ctx, request)
    is_restore = request.unknown_tags and gaps.TAG in request.unknown_tags
    appender = (RestoreAppender if is_restore else Appender)(ctx, request, verification)
    await append_batches(appender)
    if appender.backlogged:
        return await ctx.run_in_task(respond_after_backlog, appender)
    return delay_response(appender) if appender.pending else build_response(appender)


def error_response(ctx: Context, request: ProduceRequest, error: ApiError) -> ProduceResponse | None:
    """Return the response to a request that failed as a whole."""
    appender = Appender(ctx, request)
    for topic in request.topic_data:
        rows = [appender.reject(topic, data.index, error) for data in topic.partition_data]
        appender.add_topic(topic, rows)
    return build_response(appender)
