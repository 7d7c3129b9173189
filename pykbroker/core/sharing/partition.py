"""The in-flight records of one share-partition on its leader (KIP-932). Kafka counterpart: SharePartition.

    AVAILABLE ---acquire---> ACQUIRED ---accept---> ACKNOWLEDGED
        ^                     |    |
        +--release, timeout---+    +---reject, delivery count limit---> (ARCHIVING --->) ARCHIVED

`in_flight` covers the offsets from `start` to `end` in order. Earlier records are complete (acknowledged or archived),
and later ones were never delivered. Memory grows with the acquired records, whose number is limited, and with the
ranges between them.

A transition takes effect only after the share coordinator (core/share_state) has stored it. Until `complete_write`
reports the outcome, the batch is `pending` and can be neither acknowledged nor acquired, which keeps the writes for a
record in order. Acquisitions are never stored, so acquired records are available again after a crash.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from pykbroker.core.groups.share.rules import ShareSettings
from pykbroker.core.share_state.batches import combine_batches
from pykbroker.core.share_state.records import ACQUIRED, ARCHIVED, ARCHIVING, AVAILABLE, StateBatch
from pykbroker.core.sharing.acknowledgements import (
    REJECT,
    RENEW,
    STATE_BY_ACKNOWLEDGE_TYPE,
    AcknowledgementBatch,
    split_by_type,
)
from pykbroker.core.sharing.acquisition import (
    AcquireRequest,
    BatchSpan,
    last_offset_to_acquire,
    ranges_to_acquire,
)
from pykbroker.core.sharing.in_flight import TERMINAL_STATES, AcquiredRecords, InFlightBatch
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

MIN_THROTTLED_DELIVERY_COUNT = 2


class DeadLetterBatch(NamedTuple):
    """Records for the dead-letter topic. `is_rejected` is set if this leader saw a member reject them."""

    first: int
    last: int
    deliveries: int
    is_rejected: bool


class SharePartition:
    """A share-partition, restored from its start offset and stored state batches.

    Attributes:
        has_unstored_progress: Offsets were completed without a transition, because they hold nothing to deliver or were
            deleted. The owner clears this when it stores `start` and `complete_count`, from which the lag is computed.
    """

    def __init__(self, start: int, batches: Iterable[StateBatch] = ()) -> None:
        self.start = self.end = start
        self.in_flight: list[InFlightBatch] = []
        for first, last, state, deliveries in combine_batches((), batches, start):
            self._extend(first)  # A gap was acquired under the previous leader, and is available again.
            # Any other state would block the group forever.
            is_known = state in (*TERMINAL_STATES, ARCHIVING)
            self.in_flight.append(InFlightBatch(first, last, state if is_known else AVAILABLE, deliveries))
            self.end = last + 1
        self.has_unstored_progress = False
        self._min_available = start  # No earlier record is available.
        self._advance_start()

    # --- queries -----------------------------------------------------------------------------------------------------

    @property
    def next_offset(self) -> int:
        """The first offset that can be acquired."""
        for batch in self.in_flight[self._index(self._min_available) :]:
            if batch.is_available:
                self._min_available = batch.first
                return batch.first
        self._min_available = self.end
        return self.end

    def can_acquire(self, settings: ShareSettings) -> bool:
        """Return whether a record is available for redelivery, or the in-flight limit allows new ones."""
        return self.next_offset < self.end or self.end - self.start < settings.max_record_locks

    @property
    def complete_count(self) -> int:
        """The number of complete records after `start`, including those whose write is pending."""
        return sum(
            batch.last - batch.first + 1
            for batch in self.in_flight
            if batch.is_complete or (batch.pending is not None and batch.pending[0] in TERMINAL_STATES)
        )

    @property
    def has_pending_writes(self) -> bool:
        return any(batch.pending is not None for batch in self.in_flight)

    @property
    def next_lock_expiry_ms(self) -> int | None:
        """The time at which the first acquisition lock expires."""
        return min(
            (
                batch.lock_expiry_ms
                for batch in self.in_flight
                if batch.state == ACQUIRED and batch.pending is None
            ),
            default=None,
        )

    # --- acquisition -------------------------------------------------------------------------------------------------

    def acquire(
        self,
        request: AcquireRequest,
        settings: ShareSettings,
        offset: int,
        spans: Sequence[BatchSpan],
        now_ms: int,
    ) -> list[AcquiredRecords]:
        """Acquire records for a member. `spans` describes the batches that were read at `offset`, the `next_offset`."""
        if not spans or request.max_records <= 0:
            return []
        self._skip(offset, spans[0].first - 1)  # Compaction has removed these offsets.
        low = max(spans[0].first, self.start)
        for span in spans:
            if span.is_skipped:
                self._skip(max(span.first, low), span.last)
        until_ms = now_ms + settings.lock_ms
        acquired, is_final = self._acquire_available(request, settings, low, spans, until_ms)
        if not is_final:
            remaining = request.max_records - sum(each.last - each.first + 1 for each in acquired)
            acquired += self._acquire_new(
                request._replace(max_records=remaining), settings, low, spans, until_ms
            )
        self._advance_start()
        return acquired

    def _acquire_available(
        self,
        request: AcquireRequest,
        settings: ShareSettings,
        low: int,
        spans: Sequence[BatchSpan],
        until_ms: int,
    ) -> tuple[list[AcquiredRecords], bool]:
        """Acquire available in-flight records. Also return whether the response must not include any others.

        Records that were redelivered many times are delivered separately, in ever smaller batches. One of them may be
        crashing the consumers, and must not use up the deliveries of the others.
        """
        throttle_threshold = max(MIN_THROTTLED_DELIVERY_COUNT, -(-settings.delivery_count_limit // 2))
        acquired: list[AcquiredRecords] = []
        remaining = request.max_records
        index = self._index(low)
        span_end = -1  # The last offset of the log batch that the member has partly acquired.
        while index < len(self.in_flight) and self.in_flight[index].first <= (
            spans[-1].last if remaining > 0 else span_end
        ):
            batch = self.in_flight[index]
            index += 1
            if not batch.is_available:
                continue
            first = max(batch.first, low)
            last = min(batch.last, last_offset_to_acquire(spans, first, max(remaining, 1), request.is_strict))
            is_throttled = batch.deliveries >= throttle_threshold
            if is_throttled:
                if acquired:
                    return acquired, True
                throttled_size = max(1, batch.size >> (batch.deliveries - throttle_threshold + 1))
                is_last_delivery = batch.deliveries == settings.delivery_count_limit - 1
                last = min(last, first if is_last_delivery else first + throttled_size - 1)
            (selected,) = self._split_range(first, last)
            acquired.append(selected.acquire(request.member_id, until_ms))
            if is_throttled:
                return acquired, True
            remaining -= last - first + 1
            if not request.is_strict:
                span_end = last_offset_to_acquire(spans, last, 1, False)
            index = self._index(last + 1)
        return acquired, False

    def _acquire_new(
        self,
        request: AcquireRequest,
        settings: ShareSettings,
        low: int,
        spans: Sequence[BatchSpan],
        until_ms: int,
    ) -> list[AcquiredRecords]:
        remaining = min(request.max_records, settings.max_record_locks - (self.end - self.start))
        acquired = []
        for first, last in ranges_to_acquire(spans, max(low, self.end), remaining, request):
            self._skip(self.end, first - 1)
            batch = InFlightBatch(first, last)
            acquired.append(batch.acquire(request.member_id, until_ms))
            self.in_flight.append(batch)
            self.end = last + 1
        # Track the rest of the log batch as in flight, so that the in-flight limit does not block it.
        if acquired and request.is_strict:
            self._extend(last_offset_to_acquire(spans, self.end - 1, 1, False) + 1)
        return acquired

    # --- transitions -------------------------------------------------------------------------------------------------

    def acknowledge(
        self,
        member_id: str,
        acknowledged: Iterable[AcknowledgementBatch],
        settings: ShareSettings,
        now_ms: int,
    ) -> list[StateBatch]:
        """Start the acknowledged transitions and return the batches to store. The caller then calls `complete_write`.

        Renewals take effect at once. INVALID_RECORD_STATE and INVALID_REQUEST are raised before anything changes.
        """
        ranges = []
        previous_last = -1
        for first, last, kind in (part for each in acknowledged for part in split_by_type(self._clip(each))):
            if last < self.start:
                continue
            if kind == RENEW and not settings.allows_renew:
                raise ApiError(
                    ErrorCode.INVALID_RECORD_STATE,
                    "lock renewal is disabled by share.renew.acknowledge.enable",
                )
            if first <= previous_last:
                raise ApiError(
                    ErrorCode.INVALID_RECORD_STATE, f"offset {first} is acknowledged twice or out of order"
                )
            previous_last = last
            self._check_acquired(member_id, max(first, self.start), last)
            ranges.append((first, last, kind))
        changes = []
        for first, last, kind in ranges:
            for batch in self._split_range(max(first, self.start), last):
                if kind == RENEW:
                    batch.lock_expiry_ms = now_ms + settings.lock_ms
                else:
                    batch.is_rejected = kind == REJECT
                    state = settings.archive_state if kind == REJECT else STATE_BY_ACKNOWLEDGE_TYPE[kind]
                    changes.append(self._start_transition(batch, state, settings))
        return changes

    def _clip(self, acknowledged: AcknowledgementBatch) -> AcknowledgementBatch:
        """Clip per-offset types to the in-flight range plus one offset outside it, because a request may list millions."""
        first, last, types = acknowledged
        if len(types) == 1:
            return acknowledged
        low = min(max(first, self.start), last)
        high = max(min(last, self.end), first)
        return AcknowledgementBatch(low, high, types[low - first : high - first + 1])

    def _check_acquired(self, member_id: str, first: int, last: int) -> None:
        if not self.in_flight:
            raise ApiError(ErrorCode.INVALID_RECORD_STATE, "the partition has no acquired records")
        if last >= self.end:
            raise ApiError(ErrorCode.INVALID_REQUEST, f"offset {last} was never delivered")
        for index in range(self._index(first), len(self.in_flight)):
            batch = self.in_flight[index]
            if batch.first > last:
                return
            if batch.state != ACQUIRED or batch.member_id != member_id or batch.pending is not None:
                raise ApiError(
                    ErrorCode.INVALID_RECORD_STATE,
                    f"offset {max(first, batch.first)} is not acquired by this member",
                )

    def _start_transition(self, batch: InFlightBatch, state: int, settings: ShareSettings) -> StateBatch:
        if state == AVAILABLE and batch.deliveries >= settings.delivery_count_limit:
            state = settings.archive_state
        batch.pending = state, batch.deliveries
        return StateBatch(batch.first, batch.last, state, batch.deliveries)

    def release(self, member_id: str, settings: ShareSettings) -> list[StateBatch]:
        """Start releasing all records of a member whose session has ended, and return the batches to store."""
        return [
            self._start_transition(batch, AVAILABLE, settings)
            for batch in self.in_flight
            if batch.state == ACQUIRED and batch.member_id == member_id and batch.pending is None
        ]

    @property
    def pending_dead_letters(self) -> list[DeadLetterBatch]:
        """The records that must be written to the dead-letter topic before they are archived."""
        return [
            DeadLetterBatch(batch.first, batch.last, batch.deliveries, batch.is_rejected)
            for batch in self.in_flight
            if batch.state == ARCHIVING and batch.pending is None
        ]

    def archive(self, dead_letters: Iterable[DeadLetterBatch]) -> list[StateBatch]:
        """Start archiving records that are now in the dead-letter topic, and return the batches to store."""
        changes = []
        for first, last, deliveries, _ in dead_letters:
            for batch in self._split_range(max(first, self.start), last):
                if batch.state == ARCHIVING and batch.pending is None:
                    batch.pending = ARCHIVED, deliveries
                    changes.append(StateBatch(batch.first, batch.last, ARCHIVED, deliveries))
        return changes

    def complete_write(self, changes: Iterable[StateBatch], is_written: bool) -> None:
        """Commit the pending transitions, or roll them back if the write failed."""
        for first, last, state, deliveries in changes:
            for batch in self._split_range(max(first, self.start), last):
                if batch.pending != (state, deliveries):
                    continue
                if is_written:
                    self._commit_transition(batch, state, deliveries)
                else:
                    batch.pending = None
        self._merge_batches()

    def expire_locks(self, settings: ShareSettings, now_ms: int) -> list[StateBatch]:
        """Start releasing the records whose locks have expired, and return the batches to store.

        The caller commits these transitions even if the write fails.
        """
        return [
            self._start_transition(batch, AVAILABLE, settings)
            for batch in self.in_flight
            if batch.state == ACQUIRED and batch.pending is None and batch.lock_expiry_ms <= now_ms
        ]

    def _commit_transition(self, batch: InFlightBatch, state: int, deliveries: int) -> None:
        batch.set_state(state, deliveries)
        if state == AVAILABLE:
            self._min_available = min(self._min_available, batch.first)

    def advance_start_offset(self, offset: int) -> None:
        """Advance the start offset to a new log start offset."""
        if offset > self.start:
            self._split_range(offset, offset)
            del self.in_flight[: self._index(offset)]
            self.start = offset
            self.end = max(self.end, offset)
            self.has_unstored_progress = True
            self._advance_start()

    # --- in-flight batches -------------------------------------------------------------------------------------------

    def _index(self, offset: int) -> int:
        """Return the index of the first batch that ends at or after `offset`."""
        low = 0
        high = len(self.in_flight)
        while low < high:
            middle = (low + high) // 2
            if self.in_flight[middle].last < offset:
                low = middle + 1
            else:
                high = middle
        return low

    def _split_range(self, first: int, last: int) -> list[InFlightBatch]:
        """Return the batches within the range, after splitting those that cross its boundaries."""
        for offset in (first, last + 1):
            index = self._index(offset)
            if index < len(self.in_flight) and self.in_flight[index].first < offset:
                self.in_flight.insert(index + 1, self.in_flight[index].split_at(offset))
        return self.in_flight[self._index(first) : self._index(last + 1)]

    def _extend(self, offset: int) -> None:
        """Advance `end` to `offset`, and add the offsets in between as available."""
        if offset > self.end:
            self.in_flight.append(InFlightBatch(self.end, offset - 1))
            self.end = offset

    def _skip(self, first: int, last: int) -> None:
        """Archive the available records in a range that must not be delivered."""
        if last < first or last < self.start:
            return
        if first <= self.end <= last:
            self._extend(last + 1)
        for batch in self._split_range(first, last):
            if batch.is_available:
                batch.set_state(ARCHIVED, batch.deliveries)
                self.has_unstored_progress = True

    def _merge_batches(self) -> None:
        """Merge adjacent batches with the same state, and advance the start offset."""
        merged: list[InFlightBatch] = []
        for batch in self.in_flight:
            if merged and merged[-1].can_merge(batch):
                merged[-1].last = batch.last
            else:
                merged.append(batch)
        self.in_flight = merged
        self._advance_start()

    def _advance_start(self) -> None:
        complete = 0
        for batch in self.in_flight:
            if not batch.is_complete:
                break
            complete += 1
        if complete:
            self.start = self.in_flight[complete - 1].last + 1
            del self.in_flight[:complete]
        self._min_available = max(self._min_available, self.start)
