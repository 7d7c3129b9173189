"""Replication from one leader broker. Kafka counterparts: ReplicaFetcherThread, AbstractFetcherThread.

A fetcher requests the records after the ends of its logs, for all partitions in one request, and appends them unchanged.
Each request also tells the leader how far the logs have got, which is what commits a record. So a producer with `acks=all`
waits for this loop, and thousands of idle partitions or one slow disk must not slow it down.

The loop has a fast path and a task:

- The fast path is `_on_response`. It appends the records and returns the next request, which the connection sends at once
  (server/peers/request_chain.py). In a healthy cluster the task never wakes up.
- The task (`run`) takes over when something has to wait: a large append, *disk work* (a truncation or a flush), a failed
  connection, or a fetcher without a partition that can be fetched.

Each partition is FETCHING, DELAYED, THROTTLED, BUSY or DRAINED (fetch_states.py), and only the FETCHING ones are in the
fetch session (KIP-227). A partition whose leader does not know its role yet is retried after 10 ms, and then less and less
often. core/replication/fetch_timing.py decides how long the leader may hold each request.

Invariants:

1. At most one request is in flight, and the next is built only after all records of the last response were appended. That
   bounds the memory, and a request's offsets are never out of date.
2. Every partition whose position may have changed is in `FetchStates.changed`, and a request examines only those. Only a
   response moves a log's end, so idle partitions cost nothing. Retention moves log start offsets without notice, so a slow
   pass (partitions/slow_pass.py) adds a few other partitions to each request.
3. A response is applied to a partition only in the leader epoch of its request. The log may have been truncated since, so
   data for a former epoch, or for a removed partition, is dropped.
4. A partition with disk work is BUSY, and so left out of the requests, while the others continue. A request therefore
   reports only what is on the disk wherever `Partition.is_flush_due` requires that
   (core/controller/log_choice.py). For the same reason it reports the durable log start offset.
5. A request that was cancelled or has failed is followed by a full one, because the leader may or may not have processed it.

Divergence. A request carries the leader epoch of each log's last record. If the leader's log differs there, the response
says where the logs diverge, and the follower truncates and fetches again (KIP-595). After OFFSET_OUT_OF_RANGE, the
follower requests the leader's log start and end offsets and aligns its log with them (truncation.py).

Example: a fetcher follows a-0 and b-0. The controller makes its leader the leader of c-0 too, whose local log ends at 90.

1. `add_partition` finds a request in flight that lacks c-0. No response arrives within 20 ms and the time of a
   reconnect, so the request is cancelled. A fetcher of 100 partitions or more that has just had another change would
   wait for 2 s.
2. The task sends a full request for all three partitions. The response has records for a-0, and says that
   c-0 diverges at 70.
3. `_on_response` appends to a-0 and makes c-0 BUSY. It returns no request, because the task has disk work to start.
4. The truncation takes longer than the task waits for it, so the next requests leave c-0 out, and ask for short waits.
5. When the truncation is durable, c-0 is FETCHING again, and the next request asks for it from offset 70.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from typing import Protocol

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.partition_ids import TopicIdPartition
from pykbroker.base.program_log import get_logger
from pykbroker.core.fetch_sessions import NO_SESSION
from pykbroker.core.replication.fetch_timing import FetchTiming
from pykbroker.core.replication.throttle import ReplicationThrottle
from pykbroker.errors import ApiError
from pykbroker.log.batches.batch_file import LARGE_BATCH_BYTES, BatchFile
from pykbroker.log.log import Log
from pykbroker.log.state.epochs import EpochEnd
from pykbroker.server.cluster.crash_detection import is_refusal
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.slow_pass import SlowPass
from pykbroker.server.replication.fetch_session import (
    NEVER_FETCHED,
    FetcherOptions,
    FetchPosition,
    FetchSessionHandler,
)
from pykbroker.server.replication.fetch_states import (
    FETCHING,
    FetchState,
    FetchStates,
    FollowedPartition,
)
from pykbroker.server.replication.truncation import LogAligner, rewind_to_batch_start
from wire.errors import ErrorCode
from wire.messages.fetch import FetchRequest, FetchResponse, PartitionData, ReplicaState

logger = get_logger(__name__)

# Appending this much takes a millisecond. The fetcher's task appends the rest.
MAX_INLINE_BYTES = 1024 * 1024
FOREVER = float("inf")


class LeaderEndpoint(Protocol):
    """The broker that a fetcher replicates from. Kafka counterpart: LeaderEndPoint."""

    @property
    def reconnect_s(self) -> float:
        """About how long a new connection takes to open."""

    async def fetch(
        self, request: FetchRequest, on_response: Callable[[FetchResponse], FetchRequest | None], /
    ) -> None:
        """Send `request`, pass each response to the callback, and send the request that it returns until that is None.

        This raises OSError if the connection fails.
        """

    async def fetch_offset_range(self, partition: Partition, /) -> tuple[int, int]:
        """Return the leader's log start and end offsets, or raise ApiError or OSError."""

    async def aclose(self) -> None: ...


DiskWork = Callable[[], Awaitable[None]]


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
        self.leader_id = leader_id
        self.is_reachable = True
        self.is_refused = False  # The leader has refused the last connection.
        self._leader = leader
        self._replica = replica
        self._rules = rules
        self._clock = clock
        self._on_truncated = on_truncated
        self._throttle = throttle
        self._sync_log_start = sync_log_start
        self._aligner = LogAligner(leader.fetch_offset_range, on_truncated)
        self._states = FetchStates(leader_id, rules.backoff_ms)
        self._session = FetchSessionHandler()
        self._timing = FetchTiming(rules.wait_ms, rules.idle_wait_ms)
        self._slow_pass: SlowPass[TopicIdPartition] = SlowPass(clock.monotonic_ms())
        self._draining: set[FollowedPartition] = set()
        self._is_rate_exceeded = False

        # What the task has to do before the next request, each item with the leader epoch for which it is valid.
        self._long_appends: list[tuple[FollowedPartition, int, PartitionData]] = []
        self._new_work: list[tuple[FollowedPartition, int, DiskWork]] = []
        self._wakeup = trio.Event()

        self._fetch_scope = trio.CancelScope()
        self._has_pending_request = False

    # Changes of the partitions.

    @property
    def has_partitions(self) -> bool:
        return bool(self._states.followed)

    def add_partition(self, partition: Partition) -> None:
        # The leader would report a divergence for that epoch, which costs a round trip and a flush.
        partition.log.epochs.forget_unused(partition.log_end_offset)
        followed = self._states.add(partition)
        if self._requested_epoch(followed.key) != partition.leader_epoch:
            self._limit_pending_request()
        self._expect_more_changes()
        self._wakeup.set()

    def remove_partition(self, partition: Partition) -> None:
        followed = self._states.find(partition)
        if followed is not None:
            self._states.remove(followed)
            self._draining.discard(followed)

    def drain(self, partition: Partition) -> None:
        """Take no more of the partition's records, and fetch only its high watermark (handover.py)."""
        followed = self._states.find(partition)
        if followed is None:
            return
        followed.takes_records = False
        self._draining.add(followed)
        self._states.changed[followed.key] = None

        if len(self._draining) == len(self._states.followed):
            self._fetch_scope.cancel()  # No other partition needs this connection.
        elif not followed.is_committed:
            self._limit_pending_request()
        self._expect_more_changes()

    @property
    def is_drained(self) -> bool:
        """Whether the draining partitions know that all their records are committed, except those whose fetches fail."""
        if not self.is_reachable:
            return True
        return all(each.is_committed or each in self._states.backoffs for each in self._draining)

    def failing_partitions(self) -> list[Partition]:
        """Return the partitions that wait for a retry after a failed fetch."""
        if not self.is_reachable:
            return [each.partition for each in self._states.followed.values()]
        now_ms = self._clock.monotonic_ms()
        return [
            each.partition for each, backoff in self._states.backoffs.items() if backoff.until_ms > now_ms
        ]

    def _requested_epoch(self, key: TopicIdPartition) -> int:
        """Return the partition's leader epoch as of the last request, or -1 if that left it out."""
        return self._session.positions.get(key, NEVER_FETCHED)[0]

    def _limit_pending_request(self) -> None:
        """Cancel the pending request unless its response arrives soon."""
        if not self._has_pending_request or self._fetch_scope.deadline != FOREVER:
            return
        wait_s = self._timing.cancel_after_s(self._leader.reconnect_s)
        self._fetch_scope.deadline = trio.current_time() + wait_s

    def _expect_more_changes(self) -> None:
        self._timing.record_change(self._clock.monotonic_ms(), len(self._states.followed))

    # The task.

    async def run(self) -> None:
        try:
            async with trio.open_nursery() as nursery:
                while True:
                    await self._finish_appends()
                    await self._start_disk_work(nursery)
                    request = self._build_request()
                    if request is not None:
                        await self._fetch(request)
                    elif not self._new_work:
                        await self._wait_for_partitions()
        finally:
            with trio.CancelScope(shield=True):
                await self._leader.aclose()

    async def _wait_for_partitions(self) -> None:
        self._wakeup = trio.Event()
        wait_ms = self._time_to_next_retry_ms(self._clock.monotonic_ms())
        with trio.move_on_after(wait_ms / 1000 if self.has_partitions else FOREVER):
            await self._wakeup.wait()

    async def _fetch(self, request: FetchRequest) -> None:
        """Send this request and the following ones, until the task has other work to do."""
        try:
            with trio.CancelScope() as self._fetch_scope:
                await self._leader.fetch(request, self._on_response)
            if self._fetch_scope.cancelled_caught:
                self._session.restart()
        except OSError as error:
            self._session.reset()
            self.is_refused = is_refusal(error)
            if self.is_reachable:
                self.is_reachable = False
                logger.warning("Cannot fetch from leader %d; retrying: %s", self.leader_id, error)
            await trio.sleep(self._rules.backoff_ms / 1000)
        finally:
            self._has_pending_request = False

    # Requests.

    def _build_request(self) -> FetchRequest | None:
        """Build the next request. Return None if there is disk work to start, or no partition can be fetched now."""
        now_ms = self._clock.monotonic_ms()
        self._update_states(now_ms)
        if self._new_work:
            return None

        keys = self._states.changed
        self._states.changed = {}
        positions = self._fetch_positions(keys)
        wait_ms = self._timing.next_wait_ms(
            now_ms,
            has_session=self._session.id != NO_SESSION,
            is_draining=bool(self._draining),
            is_rate_exceeded=self._is_rate_exceeded,
            retry_in_ms=self._time_to_next_retry_ms(now_ms) if self._states.backoffs else None,
        )
        request = self._session.build_request(positions, self._rules, wait_ms, self._replica())
        self._has_pending_request = request is not None
        return request

    def _update_states(self, now_ms: int) -> None:
        """Bring the partitions that are due back into the session, and take out those that cannot be fetched now."""
        states = self._states
        was_rate_exceeded = self._is_rate_exceeded
        self._is_rate_exceeded = self._throttle.wait_ms(now_ms) > 0
        if states.backoffs:
            states.resume_delayed(now_ms)
        if states.throttled:
            states.resume_throttled(self._is_rate_exceeded)

        self._take_slice_of_slow_pass(now_ms)
        # The throttle also applies to the partitions that did not fit into the last response.
        begins_throttling = self._is_rate_exceeded and not was_rate_exceeded
        is_full_request = self._session.epoch == 0
        if is_full_request or begins_throttling:
            states.changed |= dict.fromkeys(states.followed)

        for key in states.changed:
            followed = states.followed.get(key)
            if followed is None or followed.state is not FETCHING:
                continue
            if followed.partition.is_flush_due:
                self._add_disk_work(followed, followed.partition.flush)
            elif not followed.takes_records and followed.is_committed:
                states.move(followed, FetchState.DRAINED)
            elif self._is_rate_exceeded and followed.obeys_throttle:
                states.move(followed, FetchState.THROTTLED)

    def _take_slice_of_slow_pass(self, now_ms: int) -> None:
        states = self._states
        for key in self._slow_pass.next_slice(states.followed, now_ms):
            followed = states.followed.get(key)
            if followed is None or followed.state is not FETCHING or key in states.changed:
                continue
            states.changed[key] = None
            partition = followed.partition
            leader_epoch, offset, _, _ = self._session.positions.get(key, NEVER_FETCHED)
            if leader_epoch != partition.leader_epoch or offset != partition.log_end_offset:
                self._slow_pass.report_missed_change(partition)

    def _fetch_positions(
        self, keys: Iterable[TopicIdPartition]
    ) -> dict[TopicIdPartition, FetchPosition | None]:
        """Return the position of each partition, or None if it cannot be fetched now."""
        positions: dict[TopicIdPartition, FetchPosition | None] = dict.fromkeys(keys)
        are_starts_durable = True
        for key in positions:
            followed = self._states.followed.get(key)
            if followed is None or followed.state is not FETCHING:
                continue
            partition = followed.partition
            log = partition.log
            if log.flush_state.durable_log_start < log.log_start_offset:
                self._sync_log_start(partition)
                self._states.changed[key] = None  # The next request examines it again.
                are_starts_durable = False
            log_start = log.flush_state.durable_log_start
            positions[key] = partition.leader_epoch, log.log_end_offset, log.epochs.latest, log_start
        self._timing.record_log_starts(are_starts_durable)
        return positions

    def _time_to_next_retry_ms(self, now_ms: int) -> int:
        """Return the time until the next delayed partition is due, but at most the fetch wait time."""
        due = [each.until_ms - now_ms for each in self._states.backoffs.values() if each.until_ms > now_ms]
        return min([*due, self._rules.wait_ms])

    # Responses.

    def _on_response(self, response: FetchResponse) -> FetchRequest | None:
        """Process a response. Return the next request, or None if the task has work to do first."""
        self._has_pending_request = False
        if self._fetch_scope.deadline != FOREVER:
            self._fetch_scope.deadline = FOREVER  # The next request includes the added partition.
        if not self.is_reachable:
            self.is_reachable = True
            self.is_refused = False
            logger.info("Fetching from leader %d again", self.leader_id)

        self._timing.is_idle = not response.responses
        if self._session.handle_response(response):
            self._process_response(response)
        if self._long_appends:
            return None
        return self._build_request()

    def _process_response(self, response: FetchResponse) -> None:
        """Process the partitions that need no waiting, and leave the others to the task."""
        byte_count = 0
        for topic in response.responses:
            for data in topic.partitions:
                key = bytes(topic.topic_id), data.partition_index
                self._states.changed[key] = None
                epoch = self._requested_epoch(key)
                followed = self._states.followed.get(key)
                if followed is None or followed.partition.leader_epoch != epoch:
                    continue

                size = len(data.records or b"")
                diverges = data.diverging_epoch is not None and data.diverging_epoch.end_offset >= 0
                if data.error_code or diverges:
                    self._process_rejection(followed, epoch, data)
                elif byte_count > MAX_INLINE_BYTES or size >= LARGE_BATCH_BYTES:
                    self._long_appends.append((followed, epoch, data))
                else:
                    self._append(followed, data)
                    byte_count += size

    def _process_rejection(self, followed: FollowedPartition, epoch: int, data: PartitionData) -> None:
        """Process an error or a diverging epoch."""
        partition = followed.partition
        is_followed = partial(self._states.is_current, followed, epoch)
        if data.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
            work = partial(self._aligner.move_into_range, partition, data.log_start_offset, is_followed)
            self._add_disk_work(followed, work)
        elif data.error_code:
            self._delay(followed, ApiError(ErrorCode(data.error_code)))
        else:
            leader_end = EpochEnd(data.diverging_epoch.epoch, data.diverging_epoch.end_offset)
            work = partial(self._aligner.truncate_diverging, partition, leader_end, is_followed)
            self._add_disk_work(followed, work)

    async def _finish_appends(self) -> None:
        """Append the rest of the last response. The next request waits for this, which bounds the fetcher's memory."""
        for followed, epoch, data in self._long_appends:
            file = None
            records = data.records or b""
            if len(records) >= LARGE_BATCH_BYTES and self._states.is_current(followed, epoch):
                file = await followed.partition.write_large_batches(records)
            if self._states.is_current(followed, epoch):
                self._append(followed, data, file)
            await trio.lowlevel.checkpoint()
        self._long_appends.clear()

    def _append(
        self, followed: FollowedPartition, data: PartitionData, file: BatchFile | None = None
    ) -> None:
        partition = followed.partition
        records = data.records if data.records and followed.takes_records else b""
        # The high watermark waits for the ISR, so only a replica outside it fetches committed records.
        is_catching_up = partition.log.log_end_offset < data.high_watermark
        try:
            if rewind_to_batch_start(partition.log, records, data.log_start_offset):
                partition.set_high_watermark(partition.high_watermark)
                self._on_truncated(partition.log)
            now_ms = self._clock.now_ms()
            partition.append_as_follower(records, data.high_watermark, data.log_start_offset, now_ms, file)
        except (ApiError, OSError) as error:
            self._delay(followed, error)
            return

        if self._states.backoffs:
            self._states.clear_backoff(followed)
        lags = partition.log.log_end_offset < data.high_watermark
        followed.lagging_epoch = partition.leader_epoch if lags else None
        if partition.is_follower_throttled and records:
            followed.served_ms = self._clock.monotonic_ms()
            if is_catching_up:
                self._throttle.record(len(records), followed.served_ms)

    def _delay(self, followed: FollowedPartition, error: ApiError | OSError) -> None:
        partition = followed.partition
        if error is partition.log.failure:  # A truncation has failed.
            partition.faults.record_write_failure(error)
        if self._states.find(partition) is not followed:
            return
        if followed not in self._states.backoffs:  # Usually the leader has learned of a change first.
            self._expect_more_changes()
        self._states.delay(followed, error, self._clock.monotonic_ms())

    # Disk work.

    def _add_disk_work(self, followed: FollowedPartition, work: DiskWork) -> None:
        self._states.move(followed, FetchState.BUSY)
        self._new_work.append((followed, followed.partition.leader_epoch, work))

    async def _start_disk_work(self, nursery: trio.Nursery) -> None:
        """Start the new disk work, and wait briefly for it."""
        if not self._new_work:
            return
        started = self._new_work
        self._new_work = []
        self._timing.record_disk_work_begun(self._clock.monotonic_ms(), len(started))
        for followed, epoch, work in started:
            nursery.start_soon(self._run_disk_work, followed, epoch, work)

        with trio.move_on_after(self._timing.disk_work_wait_s(self._leader.reconnect_s)):
            for followed, _, _ in started:
                while followed.state is FetchState.BUSY:
                    self._wakeup = trio.Event()
                    await self._wakeup.wait()

    async def _run_disk_work(self, followed: FollowedPartition, epoch: int, work: DiskWork) -> None:
        try:
            if self._states.is_current(followed, epoch):
                await work()
        except (ApiError, OSError) as error:
            self._delay(followed, error)
        else:
            self._states.move(followed, FETCHING)
        self._timing.record_disk_work_ended(self._clock.monotonic_ms())
        self._wakeup.set()
