"""Wait until the appended batches of a Produce request are as durable as its `acks` requires."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine

import trio

from pykbroker.api.delayed_operations import DelayedOperation
from pykbroker.api.partitions import PARTITION_ERRORS
from pykbroker.api.producing.appender import Appender
from pykbroker.api.producing.checks import ACKS_ALL
from pykbroker.api.producing.errors import set_error
from pykbroker.api.producing.responses import build_response
from pykbroker.errors import ApiError
from pykbroker.machine.files import OUT_OF_DESCRIPTORS
from pykbroker.server.partitions.partition_reads import READ_UNCOMMITTED
from pykbroker.server.partitions.waiters import FetchWaiter
from wire.errors import ErrorCode
from wire.messages.produce import ProduceResponse

MAX_DELAYED_PARTITIONS = 50  # A change in any of them wakes a `DelayedProduce`.


def delay_response(appender: Appender) -> Awaitable[ProduceResponse | None]:
    """Return something to await for the response of a request that has pending batches. It usually needs no task."""
    release_records(appender)
    if appender.request.acks == ACKS_ALL and len(appender.pending) <= MAX_DELAYED_PARTITIONS:
        return DelayedProduce(appender)
    return respond_after_acks(appender, ack_deadline(appender))


def release_records(appender: Appender) -> None:
    """Free the memory of the records, because waiting for a slow follower must not block other producers."""
    appender.ctx.connection.release_buffer(appender.ctx.request_bytes - appender.record_bytes)


def ack_deadline(appender: Appender) -> float:
    return trio.current_time() + max(0, appender.request.timeout_ms) / 1000


async def respond_after_acks(appender: Appender, deadline: float) -> ProduceResponse | None:
    """Wait until every appended batch can be acknowledged or the request times out, and return the response."""
    acks = appender.request.acks
    for partition, end_offset, truncations, row in appender.pending:
        try:
            if acks == ACKS_ALL:
                with trio.move_on_at(deadline) as scope:
                    await partition.wait_high_watermark(end_offset, truncations)
            else:
                await partition.wait_flushed(end_offset)
                with trio.move_on_at(deadline) as scope:
                    if acks:
                        await partition.wait_leadership_confirmed(end_offset, truncations)
            if scope.cancelled_caught:
                raise ApiError(ErrorCode.REQUEST_TIMED_OUT)
        except PARTITION_ERRORS as error:
            # If file descriptors ran out, the batch is in the log and a later flush covers it. After
            # KAFKA_STORAGE_ERROR, librdkafka would report it as not persisted.
            is_kept = isinstance(error, OSError) and error.errno in OUT_OF_DESCRIPTORS
            set_error(
                appender.ctx,
                partition.topic,
                row,
                ApiError(ErrorCode.REQUEST_TIMED_OUT) if is_kept else error,
            )
            appender.failures.append((partition.topic, row))
    return build_response(appender)


class DelayedProduce(DelayedOperation[ProduceResponse]):
    """A request with acks=all that waits for the high watermark, as a consumer does.

    A flush, an error and the timeout are left to `respond_after_acks`.
    """

    def __init__(self, appender: Appender) -> None:
        self.appender = appender

    def watch(self, on_resume: Callable[[], None] | None) -> None:
        appender = self.appender
        self.deadline = ack_deadline(appender)
        partitions = [each.partition for each in appender.pending]
        queue = appender.ctx.broker.fetches.producer_queue
        self.waiter = FetchWaiter(partitions, 1, queue, READ_UNCOMMITTED, on_resume)
        if not self._waits_for_replicas():
            self.waiter.wake()

    def _waits_for_replicas(self) -> bool:
        """Remove the committed batches from `pending`, and return whether the others need only their replicas."""
        pending = self.appender.pending
        try:
            while pending:
                oldest = pending[0]
                if not oldest.partition.is_committed(oldest.end_offset, oldest.truncations):
                    break
                del pending[0]
        except ApiError:
            return False
        return bool(pending) and not pending[0].partition.flush_messages

    def try_complete(self) -> ProduceResponse | Coroutine[object, None, ProduceResponse | None] | None:
        if self._waits_for_replicas() and not self.is_expired:
            self.waiter.rearm(1)
            return None
        if not self.appender.pending:
            return build_response(self.appender)
        self.waiter.close()
        return respond_after_acks(self.appender, self.deadline)
