"""Replication from one leader broker.

A fetcher requests the records after the ends of its logs, for all partitions in one request, and appends them
unchanged. Each request also tells the leader how far the logs have got, and the leader holds it until there is new
data. To keep that delay short, the next request is sent from the callback that handles the response
(server/peers/request_chain.py). The fetcher's task does only the work that has to wait. A fetch session (KIP-227)
leaves out the idle partitions. Only a response moves a log's end, so a request examines only the partitions of the last
response, and those that were added, removed or left out. A slow pass covers the others (partitions/slow_pass.py), since
retention may have moved their log start offsets.

Divergence. A request carries the leader epoch of each log's last record. If the leader's log differs there, the
response says where the logs diverge, and the follower truncates and fetches again (KIP-595). After OFFSET_OUT_OF_RANGE,
the follower requests the leader's log start and end offsets and aligns its log with them (truncation.py).

Delays. An error delays its own partition by `replica.fetch.backoff.ms`, and a lost connection delays the whole fetcher.
A broker that does not know yet that it is the leader is retried sooner. A throttled partition that lags is left out
while the rate is exceeded (core/replication/throttle.py).

Partitions can be added and removed at any time. A new partition does not wait for a pending request, which an idle
leader would hold for half a second, delaying a topic's first record. But cancelling a request costs a new session, and
the controller sends thousands of changes in many small requests. So for a while after a change, a fetcher with many
partitions asks only for short waits instead. Data for a removed partition or for a former leader epoch is dropped.

Kafka counterparts: ReplicaFetcherThread, AbstractFetcherThread.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import NamedTuple, Protocol

import trio

from pykbroker.core.replication.throttle import ReplicationThrottle
from pykbroker.errors import ApiError
from pykbroker.log.batches.batch_file import LARGE_BATCH_BYTES, BatchFile
from pykbroker.log.log import Log
from pykbroker.log.state.epochs import EpochEnd
from pykbroker.machine.clock import Clock
from pykbroker.partition_ids import TopicIdPartition
from pykbroker.program_log import get_logger
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.slow_pass import SlowPass
from pykbroker.server.replication.fetch_session import (
    NEVER_FETCHED,
    FetcherOptions,
    FetchPosition,
    FetchSessionHandler,
)
from pykbroker.server.replication.truncation import (
    last_shared_offset,
    loses_committed,
    rewind_to_batch_start,
    truncate_committed,
    truncate_to_leader,
    truncate_to_range,
)
from wire.errors import ErrorCode
from wire.messages.fetch import FetchRequest, FetchResponse, PartitionData, ReplicaState

logger = get_logger(__name__)

LEADER_NOT_READY_ERRORS = (
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.UNKNOWN_LEADER_EPOCH,
    ErrorCode.UNKNOWN_TOPIC_ID,
)
MIN_BACKOFF_MS = 10  # The first backoff for those errors. It doubles with each retry.
NEW_PARTITION_WAIT_S = 0.02  # How long a newly added partition waits for a pending request that lacks it.
UNSETTLED_WAIT_MS = 20
UNSETTLED_TIMEOUT_S = 2.0  # Replaces NEW_PARTITION_WAIT_S for a request that has asked for that short wait.
MANY_PARTITIONS = 100  # A new session for fewer takes only a few milliseconds.
SETTLE_MS = 1_000
DRAIN_WAIT_MS = 5
# Appending this much takes a millisecond. The fetcher's task appends the rest.
MAX_INLINE_BYTES = 1024 * 1024
FOREVER = float("inf")
# When to log that a partition makes no progress.
STALL_LOG_DELAY_MS = 10_000
STALL_LOG_INTERVAL_MS = 600_000


class LeaderEndpoint(Protocol):
    """The broker that a fetcher replicates from. Kafka counterpart: LeaderEndPoint."""

    async def fetch(
        self, request: FetchRequest, on_response: Callable[[FetchResponse], FetchRequest | None], /
    ) -> None:
        """Send `request`, pass each response to the callback, and send the request that it returns until that is None.

        This raises OSError if the connection fails.
        """

    async def fetch_offset_range(self, partition: Partition, /) -> tuple[int, int]:
        """Return the leader's log start and end offsets, or raise ApiError or OSError."""

    async def aclose(self) -> None: ...


DeferredWork = Callable[[TopicIdPartition, Partition], Awaitable[None]]


class DelayedPartition(NamedTuple):
    """The backoff state of a partition whose fetches fail. Times are monotonic.

    Attributes:
        until_ms: The time of the next attempt.
        since_ms: The time of the first failure.
        log_at_ms: The time from which a further failure is logged.
    """

    until_ms: int
    backoff_ms: int
    since_ms: int
    log_at_ms: int


class ReplicaFetcher:
    """Replicates the partitions that one broker leads.

    Args:
        replica: Returns this broker's latest registration. It is used even between two sessions, because the leader may
            still know the broker by it.
        on_truncated: Is called with each log that was truncated.
        sync_log_start: Is called with each partition whose log start offset is not durable yet (log_starts.py).
    """

    def __init__(
        self,
        leader_id: int,
        leader: LeaderEndpoint,
        replica: Callable[[], ReplicaState],
        rules: FetcherOptions,
        clock: Clock,
        on_truncated: Callable[[Log], object],
        throttle: ReplicationThrottle,
        sync_log_start: Callable[[Partition], object],
    ) -> None:
        self._sync_log_start = sync_log_start
        # While a log start offset is being synced, the wait of the last request. The leader should learn of it soon.
        self._sync_wait_ms = 0
        self.leader_id = leader_id
        self._leader = leader
        self._replica = replica
        self._rules = rules
        self._clock = clock
        self._on_truncated = on_truncated
        self._throttle = throttle
        self.partitions: dict[TopicIdPartition, Partition] = {}
        self._delayed: dict[TopicIdPartition, DelayedPartition] = {}
        self._has_pending_request = False
        self._has_short_wait = False  # The last request was built before `_settled_ms`.
        self._settled_ms = 0
        self._fetch_scope = trio.CancelScope()
        # The throttled partitions that had all committed records after their last fetch.
        self._caught_up: set[TopicIdPartition] = set()
        # The work to do before the next request, each item with the leader epoch for which it is valid.
        self._deferred: list[tuple[TopicIdPartition, int, DeferredWork]] = []
        self._partition_added = trio.Event()
        self._session = FetchSessionHandler()
        self._is_idle = False  # The last response was empty.
        self._is_draining = False
        self._is_rate_exceeded = False  # The state of the throttle at the last request.
        self._changed: dict[TopicIdPartition, None] = {}  # The next request must examine these.
        self._slow_pass: SlowPass[TopicIdPartition] = SlowPass(clock.monotonic_ms())
        self.is_reachable = True

    def drain(self) -> None:
        """Take no more records, and fetch only the high watermarks of the logs that have uncommitted ones (handover.py)."""
        self._is_draining = True
        self._fetch_scope.cancel()

    @property
    def is_drained(self) -> bool:
        """Whether all records are known to be committed, except in the partitions whose fetches fail."""
        return not self.is_reachable or all(
            each.high_watermark == each.log_end_offset or key in self._delayed
            for key, each in self.partitions.items()
        )

    def add_partition(self, partition: Partition) -> None:
        key = partition.topic_id, partition.index
        self.partitions[key] = partition
        self._changed[key] = None
        self._delayed.pop(key, None)
        if self._has_pending_request and self._requested_epoch(key) != partition.leader_epoch:
            wait_s = UNSETTLED_TIMEOUT_S if self._has_short_wait else NEW_PARTITION_WAIT_S
            if self._fetch_scope.deadline == FOREVER:
                self._fetch_scope.deadline = trio.current_time() + wait_s
        self._expect_more_changes()
        if partition.log.unflushed_truncation.is_set:
            self._deferred.append((key, partition.leader_epoch, self._flush))
        self._caught_up.discard(key)
        self._partition_added.set()

    def _expect_more_changes(self) -> None:
        if len(self.partitions) >= MANY_PARTITIONS:
            self._settled_ms = self._clock.monotonic_ms() + SETTLE_MS

    def _requested_epoch(self, key: TopicIdPartition) -> int:
        """Return the partition's leader epoch as of the last request, or -1 if that left it out."""
        return self._session.positions.get(key, NEVER_FETCHED)[0]

    def remove_partition(self, partition: Partition) -> None:
        key = partition.topic_id, partition.index
        if self.partitions.get(key) is partition:
            del self.partitions[key]
            self._changed[key] = None
            self._delayed.pop(key, None)

    def failing_partitions(self) -> list[Partition]:
        """Return the partitions that wait for a retry after a failed fetch."""
        now_ms = self._clock.monotonic_ms()
        delayed = {key for key, each in self._delayed.items() if each.until_ms > now_ms}
        return [each for key, each in self.partitions.items() if key in delayed or not self.is_reachable]

    async def run(self) -> None:
        try:
            while True:
                for key, epoch, work in self._deferred:
                    partition = self._followed(key, epoch)
                    if partition is not None:
                        await work(key, partition)
                        self._changed[key] = None
                self._deferred.clear()
                request = self._build_request()
                if request is None:
                    await self._wait_for_partitions()
                else:
                    await self._fetch(request)
        finally:
            with trio.CancelScope(shield=True):
                await self._leader.aclose()

    async def _wait_for_partitions(self) -> None:
        self._partition_added = trio.Event()
        with trio.move_on_after(self._max_wait_ms() / 1000 if self.partitions else float("inf")):
            await self._partition_added.wait()

    def _max_wait_ms(self) -> int:
        """Return the time until the next delayed partition is due, but at most the fetch wait time."""
        now_ms = self._clock.monotonic_ms()
        due = [each.until_ms - now_ms for each in self._delayed.values() if each.until_ms > now_ms]
        return min([*due, self._rules.wait_ms])

    def _take_slice_of_slow_pass(self, now_ms: int) -> None:
        for key in self._slow_pass.next_slice(self.partitions, now_ms):
            partition = self.partitions.get(key)
            if partition is None or key in self._changed:
                continue
            self._changed[key] = None
            leader_epoch, offset, _, _ = self._session.positions.get(key, NEVER_FETCHED)
            if leader_epoch != partition.leader_epoch or offset != partition.log_end_offset:
                self._slow_pass.report_missed_change(partition)

    def _must_leave_out(self, key: TopicIdPartition, partition: Partition, now_ms: int) -> bool:
        delayed = self._delayed.get(key)
        if delayed is not None and delayed.until_ms > now_ms:
            return True
        if self._is_draining and partition.high_watermark == partition.log_end_offset:
            return True
        is_throttled = partition.is_follower_throttled and key not in self._caught_up
        return is_throttled and self._is_rate_exceeded

    def _fetch_positions(
        self, keys: Iterable[TopicIdPartition], now_ms: int
    ) -> dict[TopicIdPartition, FetchPosition | None]:
        """Return the position of each partition, or None if it cannot be fetched now."""
        positions: dict[TopicIdPartition, FetchPosition | None] = dict.fromkeys(keys)
        is_syncing = False
        for key in positions:
            partition = self.partitions.get(key)
            if partition is None:
                continue
            is_unusual = self._delayed or self._is_draining or partition.is_follower_throttled
            if is_unusual and self._must_leave_out(key, partition, now_ms):
                self._changed[key] = None
                continue
            log = partition.log
            if log.flush_state.durable_log_start < log.log_start_offset:
                self._sync_log_start(partition)
                self._changed[key] = None
                is_syncing = True
            log_start = log.flush_state.durable_log_start
            positions[key] = partition.leader_epoch, log.log_end_offset, log.epochs.latest, log_start
        if is_syncing:
            self._sync_wait_ms = min(max(2 * self._sync_wait_ms, MIN_BACKOFF_MS), self._rules.wait_ms)
        else:
            self._sync_wait_ms = 0
        return positions

    def _build_request(self) -> FetchRequest | None:
        """Build the next request, or return None if no partition can be fetched now."""
        now_ms = self._clock.monotonic_ms()
        self._take_slice_of_slow_pass(now_ms)
        keys = self._changed
        self._changed = {}
        was_rate_exceeded = self._is_rate_exceeded
        self._is_rate_exceeded = self._throttle.wait_ms(now_ms) > 0
        # The throttle also applies to the partitions that did not fit into the last response.
        begins_throttling = self._is_rate_exceeded and not was_rate_exceeded
        if self._session.epoch == 0 or self._is_draining or begins_throttling:
            keys |= dict.fromkeys(self.partitions)
        positions = self._fetch_positions(keys, now_ms)
        if self._is_draining:
            wait_ms = DRAIN_WAIT_MS
        elif self._delayed or self._sync_wait_ms:
            wait_ms = min(self._max_wait_ms(), self._sync_wait_ms or self._rules.wait_ms)
        elif self._is_idle and not self._is_rate_exceeded:
            wait_ms = self._rules.idle_wait_ms
        else:
            wait_ms = self._rules.wait_ms
        self._has_short_wait = now_ms < self._settled_ms
        if self._has_short_wait:
            wait_ms = min(wait_ms, UNSETTLED_WAIT_MS)
        request = self._session.build_request(positions, self._rules, wait_ms, self._replica())
        self._has_pending_request = request is not None
        return request

    async def _fetch(self, request: FetchRequest) -> None:
        """Send this request and the following ones, until the task has other work to do."""
        try:
            with trio.CancelScope() as self._fetch_scope:
                await self._leader.fetch(request, self._on_response)
            if self._fetch_scope.cancelled_caught:
                self._session.restart()
        except OSError as error:
            self._session.reset()
            if self.is_reachable:
                self.is_reachable = False
                logger.warning("Cannot fetch from leader %d; retrying: %s", self.leader_id, error)
            await trio.sleep(self._rules.backoff_ms / 1000)
        finally:
            self._has_pending_request = False

    def _on_response(self, response: FetchResponse) -> FetchRequest | None:
        """Process a response. Return the next request, or None if the task has work to do first."""
        self._has_pending_request = False
        if not self.is_reachable:
            self.is_reachable = True
            logger.info("Fetching from leader %d again", self.leader_id)
        self._is_idle = not response.responses
        if self._session.handle_response(response):
            self._process_response(response)
        if self._deferred:
            return None
        if self._fetch_scope.deadline != FOREVER:
            self._fetch_scope.deadline = FOREVER  # The next request includes the added partition.
        return self._build_request()

    def _process_response(self, response: FetchResponse) -> None:
        """Process the partitions that need no waiting, and defer the others to the task."""
        byte_count = 0
        for topic in response.responses:
            for data in topic.partitions:
                key = bytes(topic.topic_id), data.partition_index
                self._changed[key] = None
                epoch = self._requested_epoch(key)
                partition = self._followed(key, epoch)
                if partition is None:
                    continue
                if self._is_draining:
                    data.records = None
                if data.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
                    self._deferred.append((key, epoch, partial(self._handle_out_of_range, data)))
                elif (
                    byte_count > MAX_INLINE_BYTES
                    or len(data.records or b"") >= LARGE_BATCH_BYTES
                    or (data.diverging_epoch is not None and data.diverging_epoch.end_offset >= 0)
                ):
                    self._deferred.append((key, epoch, partial(self._process_deferred, data)))
                else:
                    self._process_partition(key, partition, data)
                    byte_count += len(data.records or b"")
                    if partition.is_flush_due:
                        self._deferred.append((key, epoch, self._flush))

    def _followed(self, key: TopicIdPartition, epoch: int) -> Partition | None:
        """Return the partition if it is still followed in that leader epoch."""
        partition = self.partitions.get(key)
        return None if partition is None or partition.leader_epoch != epoch else partition

    async def _process_deferred(
        self, data: PartitionData, key: TopicIdPartition, partition: Partition
    ) -> None:
        file = None
        epoch = partition.leader_epoch
        if data.records is not None and len(data.records) >= LARGE_BATCH_BYTES:
            file = await partition.write_large_batches(data.records)
        if data.diverging_epoch is not None and data.diverging_epoch.end_offset >= 0:
            leader_end = EpochEnd(data.diverging_epoch.epoch, data.diverging_epoch.end_offset)
            await self._prepare_truncation(last_shared_offset(partition, leader_end), key, partition)
        if self._followed(key, epoch) is not partition:
            return
        self._process_partition(key, partition, data, file)
        if partition.is_flush_due:
            await self._flush(key, partition)
        await trio.lowlevel.checkpoint()

    async def _prepare_truncation(self, offset: int, key: TopicIdPartition, partition: Partition) -> None:
        """Read what a truncation needs, and let other tasks run in between. The partition may change meanwhile."""
        epoch = partition.leader_epoch
        with suppress(OSError):  # The truncation reads the same data, and reports the error.
            while self._followed(key, epoch) is partition and partition.log.prepare_truncation(offset):
                await trio.lowlevel.checkpoint()

    async def _flush(self, key: TopicIdPartition, partition: Partition) -> None:
        """Flush the log, so that the next request reports only what is on disk.

        `flush.messages` requires this, and so does a truncation (core/controller/log_choice.py).
        """
        try:
            await partition.flush()
        except OSError as error:
            self._delay(key, partition, error)

    async def _handle_out_of_range(
        self, data: PartitionData, key: TopicIdPartition, partition: Partition
    ) -> None:
        epoch = partition.leader_epoch
        try:
            start, end = await self._leader.fetch_offset_range(partition)
            await self._prepare_truncation(end, key, partition)
            if self.partitions.get(key) is partition and partition.leader_epoch == epoch:
                if loses_committed(partition, end):
                    await self._truncate_committed(end, key, partition)
                    return
                log = partition.log
                # Only a damaged leader sends a log start offset with this error: the one from before its loss.
                lost = range(data.log_start_offset, start)
                skips_lost_records = 0 <= lost.start < start and log.log_end_offset < start
                if skips_lost_records and lost.start < log.log_end_offset and log.size_bytes:
                    # This log may have their last copy, so it keeps them in quarantine.
                    await self._truncate_committed(log.segments.first_offset, key, partition)
                    return
                if not truncate_to_range(partition, start, end):
                    raise ApiError(
                        ErrorCode.OFFSET_OUT_OF_RANGE,
                        "the leader rejected a fetch offset that is within its log",
                    )
                if skips_lost_records:
                    log.damage.add(lost, f"its leader, broker {self.leader_id}, has lost these records")
                    partition.options.damaged.report(partition)
                self._on_truncated(partition.log)
                if partition.is_flush_due:
                    await partition.flush()
        except (ApiError, OSError) as error:
            self._delay(key, partition, error)

    async def _truncate_committed(self, offset: int, key: TopicIdPartition, partition: Partition) -> None:
        epoch = partition.leader_epoch
        try:
            await truncate_committed(partition, offset, lambda: self._followed(key, epoch) is partition)
            self._on_truncated(partition.log)
            await partition.flush()
        except OSError as error:
            self._delay(key, partition, error)

    def _delay(self, key: TopicIdPartition, partition: Partition, error: Exception) -> None:
        if error is partition.log.failure:  # A truncation has failed.
            partition.faults.record_write_failure(error)
        last = self._delayed.get(key)
        backoff_ms = self._rules.backoff_ms
        if isinstance(error, ApiError) and error.code in LEADER_NOT_READY_ERRORS:
            backoff_ms = min(backoff_ms, MIN_BACKOFF_MS if last is None else 2 * last.backoff_ms)
        if last is None:  # Usually the leader has learned of a change first.
            self._expect_more_changes()
        now_ms = self._clock.monotonic_ms()
        since_ms, log_at_ms = (now_ms, now_ms + STALL_LOG_DELAY_MS) if last is None else last[2:]
        if now_ms >= log_at_ms:
            log_at_ms = now_ms + STALL_LOG_INTERVAL_MS
            logger.warning(
                "Cannot replicate %s from leader %d for %d s: %s",
                partition,
                self.leader_id,
                (now_ms - since_ms) // 1000,
                error,
            )
        self._delayed[key] = DelayedPartition(now_ms + backoff_ms, backoff_ms, since_ms, log_at_ms)
        logger.debug("Delaying fetches of %s: %s", partition, error)

    def _clear_delay(self, key: TopicIdPartition, partition: Partition) -> None:
        delayed = self._delayed.pop(key, None)
        if delayed is not None and delayed.log_at_ms - delayed.since_ms > STALL_LOG_DELAY_MS:
            logger.info("Replicating %s from leader %d again", partition, self.leader_id)

    def _process_partition(
        self, key: TopicIdPartition, partition: Partition, data: PartitionData, file: BatchFile | None = None
    ) -> None:
        try:
            if data.error_code:
                raise ApiError(ErrorCode(data.error_code))
            elif data.diverging_epoch is not None and data.diverging_epoch.end_offset >= 0:
                leader_end = EpochEnd(data.diverging_epoch.epoch, data.diverging_epoch.end_offset)
                offset = last_shared_offset(partition, leader_end)
                if loses_committed(partition, offset):
                    self._deferred.append(
                        (key, partition.leader_epoch, partial(self._truncate_committed, offset))
                    )
                else:
                    truncate_to_leader(partition, offset)
                    self._on_truncated(partition.log)
                    # The caller flushes if records were removed. This covers the removal of an empty epoch.
                    if not partition.is_flush_due:
                        self._deferred.append((key, partition.leader_epoch, self._flush))
            else:
                records = data.records or b""
                if rewind_to_batch_start(partition.log, records, data.log_start_offset):
                    partition.set_high_watermark(partition.high_watermark)
                    self._on_truncated(partition.log)
                now_ms = self._clock.now_ms()
                partition.append_as_follower(
                    records, data.high_watermark, data.log_start_offset, now_ms, file
                )
                if self._delayed:
                    self._clear_delay(key, partition)
                if partition.is_follower_throttled:
                    self._throttle.record(len(records), self._clock.monotonic_ms())
                    is_caught_up = data.high_watermark <= partition.log_end_offset
                    (self._caught_up.add if is_caught_up else self._caught_up.discard)(key)
        except (ApiError, OSError) as error:
            self._delay(key, partition, error)
