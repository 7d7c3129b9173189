"""Wait until the appended batches of a Produce request are as durable as its `acks` requires."""

from __future__ import annotations

from collections.abc import Callable

import trio

from pykbroker.api.delayed.delayed_operations import DelayedOperation
from pykbroker.api.partitions.partition_results import PARTITION_ERRORS
from pykbroker.api.producing.appender import Appender, PendingAck
from pykbroker.api.producing.checks import ACKS_ALL
from pykbroker.api.producing.errors import set_error
from pykbroker.api.producing.responses import build_response
from pykbroker.base.machine.files import OUT_OF_DESCRIPTORS
from pykbroker.errors import ApiError
from pykbroker.server.partitions.waiters import AWAITS_ACKS, RequestWaiter
from wire.errors import ErrorCode
from wire.messages.produce import ProduceResponse

RECHECK_S = 10.0  # The next deadline of a request that has expired, but still waits for a flush.


def delay_response(appender: Appender) -> DelayedProduce | None:
    """Return the operation that responds to a request with pending batches, or None for acks=0."""
    if not appender.request.acks:
        build_response(appender)  # This raises if an append has failed.
        return None
    # Free the memory of the records, because waiting for a slow follower must not block other producers.
    appender.ctx.connection.release_buffer(appender.ctx.request_bytes - appender.record_bytes)
    return DelayedProduce(appender)


class DelayedProduce(DelayedOperation[ProduceResponse]):
    """A request that waits for its batches, one partition after the other. Their flushes and replication overlap anyway.

    As in Kafka, `timeout_ms` limits only the wait for other brokers, and not that for the leader's own flush. It
    counts from the append, also for a request that then queues after others (produce_pipeline.py).
    """

    is_produce = True

    def __init__(self, appender: Appender) -> None:
        self.appender = appender
        self.deadline = trio.current_time() + max(0, appender.request.timeout_ms) / 1000
        self._settled_count = 0

    def has_in_sync_followers(self) -> bool:
        """Return whether another broker could take over a pending partition, together with the unacknowledged batch."""
        return any(len(batch.partition.isr) > 1 for batch in self.appender.pending)

    def has_silent_follower(self, now_ms: int) -> bool:
        """Return whether an in-sync follower of a pending partition has stopped fetching."""
        for batch in self.appender.pending:
            followers = batch.partition.followers
            since_ms = now_ms - batch.partition.options.follower_timeout_ms
            if followers is not None and followers.has_silent_follower(since_ms, counts_eligible=False):
                return True
        return False

    def watch(self, on_resume: Callable[[], None] | None) -> None:
        is_settled = self._settle()
        partitions = () if is_settled else (self.appender.pending[self._settled_count].partition,)
        queue = self.appender.ctx.broker.fetches.producer_queue
        self.waiter = RequestWaiter(partitions, 1, queue, AWAITS_ACKS, on_resume)
        if is_settled:
            self.waiter.wake()

    def try_complete(self) -> ProduceResponse | None:
        response = self.response_if_settled()
        if response is None:
            self.waiter.add(self.appender.pending[self._settled_count].partition)
            self.waiter.rearm(1)
            if self.is_expired:
                self.deadline = trio.current_time() + RECHECK_S
        return response

    def response_if_settled(self) -> ProduceResponse | None:
        """Return the response if no batch has to wait any more. This needs no waiter."""
        return build_response(self.appender) if self._settle() else None

    def _settle(self) -> bool:
        """Skip the batches that can be acknowledged or have failed, and return whether none is left."""
        pending = self.appender.pending
        while self._settled_count < len(pending):
            batch = pending[self._settled_count]
            try:
                if not self._is_durable(batch):
                    return False
            except PARTITION_ERRORS as error:
                self._fail(batch, error)
            self._settled_count += 1
        return True

    def _is_durable(self, batch: PendingAck) -> bool:
        partition, end_offset, truncations, _ = batch
        if self.appender.request.acks == ACKS_ALL:
            is_durable = partition.is_committed(end_offset, truncations)
        else:
            is_durable = partition.is_stored(end_offset, truncations)
        if not is_durable and self.is_expired and not partition.awaits_flush(end_offset):
            raise ApiError(ErrorCode.REQUEST_TIMED_OUT)
        return is_durable

    def _fail(self, batch: PendingAck, error: ApiError | OSError) -> None:
        # If file descriptors ran out, the batch is in the log and a later flush covers it. After KAFKA_STORAGE_ERROR,
        # librdkafka would report it as not persisted.
        if isinstance(error, OSError) and error.errno in OUT_OF_DESCRIPTORS:
            error = ApiError(ErrorCode.REQUEST_TIMED_OUT)
        set_error(self.appender.ctx, batch.partition.topic, batch.row, error)
        self.appender.failures.append((batch.partition.topic, batch.row))
