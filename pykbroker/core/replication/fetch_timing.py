"""The rules for how long a follower's Fetch request waits.

A fetcher has one request in flight, and the leader holds it until there are records or its `max_wait_ms` has passed. Long
waits keep an idle cluster asleep. But whatever the follower has to report meanwhile, such as a new partition or a finished
truncation, waits for the next request. So a request asks for the time until the follower may have something new to send.

The first matching row of this table gives the wait:

    situation                                          wait                    reason
    a partition is being handed over                   SHORT_WAIT_MS           writes wait for its high watermark
    a partition's last fetch has failed                until its retry, but    the retry needs a request
                                                       at most `wait_ms`
    the last response was empty, and the               `idle_wait_ms`          nothing happens
      throttle's rate is not exceeded
    otherwise                                          `wait_ms`               replica.fetch.wait.max.ms

A retry is due after replica.fetch.backoff.ms, or from 10 ms on if the leader is only not ready yet (fetch_states.py).

Except in the first row, each of these situations then shortens the wait:

    situation                                          at most                 reason
    a truncation or a flush is running                 1/8 of the time since   its partition rejoins soon after it, and a
                                                       disk work last began    disk that hangs causes few requests
                                                       or ended, but at
                                                       least SHORT_WAIT_MS
    a log start offset is not durable yet              MIN_SYNC_WAIT_MS,       DeleteRecords waits for that offset
                                                       doubling each time
    the fetcher is unsettled                           UNSETTLED_WAIT_MS       more changes are on their way

A fetcher is *unsettled* for SETTLE_MS after a change or a first error of a partition, if it has a session of at least
MANY_PARTITIONS. The controller sends thousands of changes in many small requests, and each would otherwise cancel a request.

A request that is already in flight can only be cancelled, which costs a new connection and a new session. So a change first
waits for the response for about as long as cancelling would take (`cancel_after_s`). If the fetcher was unsettled when it
sent the request, the change waits for a full 2 s (MAX_CANCEL_AFTER_S). That request has asked for a short wait, so only a
busy leader responds late, and a new session would make it busier.

Example: an idle fetcher of 1,000 partitions has asked for 5 s, and a new connection takes 10 ms. A partition is added.
After 30 ms the fetcher cancels the request and starts a new session. For the next second its requests ask for 20 ms, so
the partitions that are added meanwhile join the next request. Then it asks for 5 s again.
"""

from __future__ import annotations

SHORT_WAIT_MS = 5
MIN_SYNC_WAIT_MS = 10

UNSETTLED_WAIT_MS = 20
SETTLE_MS = 1_000
MANY_PARTITIONS = 100  # A new session for fewer takes only a few milliseconds.

MIN_CANCEL_AFTER_S = 0.02
MAX_CANCEL_AFTER_S = 2.0

MIN_DISK_WORK_WAIT_S = 0.02
MAX_DISK_WORK_WAIT_S = 0.2


class FetchTiming:
    """Records what has happened to one fetcher, and derives its waits. Times are monotonic.

    Attributes:
        is_idle: The last response was empty.
    """

    def __init__(self, wait_ms: int, idle_wait_ms: int) -> None:
        self.is_idle = False
        self._wait_ms = wait_ms
        self._idle_wait_ms = idle_wait_ms
        self._settled_ms = 0
        self._was_unsettled = False  # at the last call of `next_wait_ms`
        self._disk_work_count = 0
        self._disk_progress_ms = 0
        self._sync_wait_ms = 0  # 0 while all log start offsets are durable

    def record_change(self, now_ms: int, partition_count: int) -> None:
        """Record that a partition was added, drained or rejected, in a fetcher that has `partition_count` partitions."""
        if partition_count >= MANY_PARTITIONS:
            self._settled_ms = now_ms + SETTLE_MS

    def record_disk_work_begun(self, now_ms: int, count: int) -> None:
        self._disk_work_count += count
        self._disk_progress_ms = now_ms

    def record_disk_work_ended(self, now_ms: int) -> None:
        self._disk_work_count -= 1
        self._disk_progress_ms = now_ms

    def record_log_starts(self, are_durable: bool) -> None:
        """Record whether the next request reports the current log start offsets of all its partitions."""
        if are_durable:
            self._sync_wait_ms = 0
        else:
            doubled_ms = max(2 * self._sync_wait_ms, MIN_SYNC_WAIT_MS)
            self._sync_wait_ms = min(doubled_ms, self._wait_ms)

    def next_wait_ms(
        self,
        now_ms: int,
        *,
        has_session: bool,
        is_draining: bool,
        is_rate_exceeded: bool,
        retry_in_ms: int | None,
    ) -> int:
        """Return the `max_wait_ms` of the next request. `retry_in_ms` is None unless a partition's last fetch failed."""
        self._was_unsettled = has_session and now_ms < self._settled_ms
        if is_draining:
            return SHORT_WAIT_MS

        if retry_in_ms is not None:
            wait_ms = retry_in_ms
        elif self.is_idle and not is_rate_exceeded:
            wait_ms = self._idle_wait_ms
        else:
            wait_ms = self._wait_ms

        if self._disk_work_count:
            disk_wait_ms = max(SHORT_WAIT_MS, (now_ms - self._disk_progress_ms) // 8)
            wait_ms = min(wait_ms, disk_wait_ms)
        if self._sync_wait_ms:
            wait_ms = min(wait_ms, self._sync_wait_ms)
        if self._was_unsettled:
            wait_ms = min(wait_ms, UNSETTLED_WAIT_MS)
        return wait_ms

    def cancel_after_s(self, reconnect_s: float) -> float:
        """Return how long a change waits for the request in flight, if a new connection takes `reconnect_s`."""
        if self._was_unsettled:
            # That request has asked for a short wait, so its response is late only if the leader is busy.
            return MAX_CANCEL_AFTER_S
        return min(MIN_CANCEL_AFTER_S + reconnect_s, MAX_CANCEL_AFTER_S)

    def disk_work_wait_s(self, reconnect_s: float) -> float:
        """Return how long the next request is held back for disk work that has just begun.

        A partition that misses the request loses two round trips, which is about as long as reconnecting takes.
        """
        return min(max(MIN_DISK_WORK_WAIT_S, reconnect_s), MAX_DISK_WORK_WAIT_S)
