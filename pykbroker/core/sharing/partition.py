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
from pykbroker.core.share_state.batches import combined
from pykbroker.core.share_state.records import ACQUIRED, ARCHIVED, ARCHIVING, AVAILABLE, StateBatch
from pykbroker.core.sharing.acknowledgements import FATES, REJECT, RENEW, Acknowledged, fates_of
from pykbroker.core.sharing.runs import DONE, Handed, Run
from pykbroker.core.sharing.wishes import Span, Wish, last_to_take, rows
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

FEWEST_SUSPICIOUS = 2


class GivenUp(NamedTuple):
    """Records for the dead-letter topic. `is_rejected` is set if this leader saw a member reject them."""

    first: int
    last: int
    deliveries: int
    is_rejected: bool


class SharedPartition:
    """A share-partition, restored from its start offset and stored state batches."""

    def __init__(self, start: int, batches: Iterable[StateBatch] = ()) -> None:
        self.start = self.end = start
        self.runs: list[Run] = []
        for first, last, state, deliveries in combined((), batches, start):
            self._extend(first)  # A gap was acquired under the previous leader, and is available again.
            is_known = state in (*DONE, ARCHIVING)  # Any other state would block the group forever.
            self.runs.append(Run(first, last, state if is_known else AVAILABLE, deliveries))
            self.end = last + 1
        self._min_available = start  # No earlier record is available.
        self._advance_start()

    # --- queries -----------------------------------------------------------------------------------------------------

    @property
    def next_offset(self) -> int:
        """The first offset that can be acquired."""
        for batch in self.runs[self._index(self._min_available) :]:
            if batch.is_free:
                self._min_available = batch.first
                return batch.first
        self._min_available = self.end
        return self.end

    def has_room(self, settings: ShareSettings) -> bool:
        """Return whether a record is available for redelivery, or the in-flight limit allows new ones."""
        return self.next_offset < self.end or self.end - self.start < settings.most_locks

    @property
    def done(self) -> int:
        """The number of complete records after `start`, including those whose write is pending."""
        return sum(
            batch.last - batch.first + 1
            for batch in self.runs
            if batch.is_done or (batch.pending is not None and batch.pending[0] in DONE)
        )

    @property
    def is_being_written(self) -> bool:
        return any(batch.pending is not None for batch in self.runs)

    @property
    def next_end_ms(self) -> int | None:
        """The time at which the first acquisition lock expires."""
        return min(
            (batch.until_ms for batch in self.runs if batch.state == ACQUIRED and batch.pending is None),
            default=None,
        )

    # --- acquisition -------------------------------------------------------------------------------------------------

    def acquire(
        self, request: Wish, settings: ShareSettings, offset: int, spans: Sequence[Span], now_ms: int
    ) -> list[Handed]:
        """Acquire records for a member. `spans` describes the batches that were read at `offset`, the `next_offset`."""
        if not spans or request.most <= 0:
            return []
        self._skip(offset, spans[0].first - 1)  # Compaction has removed these offsets.
        low = max(spans[0].first, self.start)
        for span in spans:
            if span.is_skipped:
                self._skip(max(span.first, low), span.last)
        until_ms = now_ms + settings.lock_ms
        acquired, is_final = self._acquire_available(request, settings, low, spans, until_ms)
        if not is_final:
            remaining = request.most - sum(each.last - each.first + 1 for each in acquired)
            acquired += self._acquire_new(request._replace(most=remaining), settings, low, spans, until_ms)
        self._advance_start()
        return acquired

    def _acquire_available(
        self, request: Wish, settings: ShareSettings, low: int, spans: Sequence[Span], until_ms: int
    ) -> tuple[list[Handed], bool]:
        """Acquire available in-flight records. Also return whether the response must not include any others.

        Records that were redelivered many times are delivered separately, in ever smaller batches. One of them may be
        crashing the consumers, and must not use up the deliveries of the others.
        """
        throttle_threshold = max(FEWEST_SUSPICIOUS, -(-settings.most_deliveries // 2))
        acquired: list[Handed] = []
        remaining, index = request.most, self._index(low)
        span_end = -1  # The last offset of the log batch that the member has partly acquired.
        while index < len(self.runs) and self.runs[index].first <= (
            spans[-1].last if remaining > 0 else span_end
        ):
            batch = self.runs[index]
            index += 1
            if not batch.is_free:
                continue
            first = max(batch.first, low)
            last = min(batch.last, last_to_take(spans, first, max(remaining, 1), request.is_strict))
            is_throttled = batch.deliveries >= throttle_threshold
            if is_throttled:
                if acquired:
                    return acquired, True
                throttled_size = max(1, batch.size >> (batch.deliveries - throttle_threshold + 1))
                is_last_delivery = batch.deliveries == settings.most_deliveries - 1
                last = min(last, first if is_last_delivery else first + throttled_size - 1)
            (selected,) = self._split_range(first, last)
            acquired.append(selected.hold(request.member_id, until_ms))
            if is_throttled:
                return acquired, True
            remaining -= last - first + 1
            if not request.is_strict:
                span_end = last_to_take(spans, last, 1, False)
            index = self._index(last + 1)
        return acquired, False

    def _acquire_new(
        self, request: Wish, settings: ShareSettings, low: int, spans: Sequence[Span], until_ms: int
    ) -> list[Handed]:
        remaining = min(request.most, settings.most_locks - (self.end - self.start))
        acquired = []
        for first, last in rows(spans, max(low, self.end), remaining, request):
            self._skip(self.end, first - 1)
            batch = Run(first, last)
            acquired.append(batch.hold(request.member_id, until_ms))
            self.runs.append(batch)
            self.end = last + 1
        # Track the rest of the log batch as in flight, so that the in-flight limit does not block it.
        if acquired and request.is_strict:
            self._extend(last_to_take(spans, self.end - 1, 1, False) + 1)
        return acquired

    # --- transitions -------------------------------------------------------------------------------------------------

    def acknowledge(
        self, member_id: str, acknowledged: Iterable[Acknowledged], settings: ShareSettings, now_ms: int
    ) -> list[StateBatch]:
        """Start the acknowledged transitions and return the batches to store. The caller then calls `complete_write`.

        Renewals take effect at once. INVALID_RECORD_STATE and INVALID_REQUEST are raised before anything changes.
        """
        ranges = []
        previous_last = -1
        for first, last, kind in (part for each in acknowledged for part in fates_of(self._clip(each))):
            if last < self.start:
                continue
            if kind == RENEW and not settings.renews:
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
                    batch.until_ms = now_ms + settings.lock_ms
                else:
                    batch.is_rejected = kind == REJECT
                    state = settings.given_up if kind == REJECT else FATES[kind]
                    changes.append(self._start_transition(batch, state, settings))
        return changes

    def _clip(self, acknowledged: Acknowledged) -> Acknowledged:
        """Clip per-offset types to the in-flight range plus one offset outside it, because a request may list millions."""
        first, last, types = acknowledged
        if len(types) == 1:
            return acknowledged
        low, high = min(max(first, self.start), last), max(min(last, self.end), first)
        return Acknowledged(low, high, types[low - first : high - first + 1])

    def _check_acquired(self, member_id: str, first: int, last: int) -> None:
        if not self.runs:
            raise ApiError(ErrorCode.INVALID_RECORD_STATE, "the partition has no acquired records")
        if last >= self.end:
            raise ApiError(ErrorCode.INVALID_REQUEST, f"offset {last} was never delivered")
        for index in range(self._index(first), len(self.runs)):
            batch = self.runs[index]
            if batch.first > last:
                return
            if batch.state != ACQUIRED or batch.member_id != member_id or batch.pending is not None:
                raise ApiError(
                    ErrorCode.INVALID_RECORD_STATE,
                    f"offset {max(first, batch.first)} is not acquired by this member",
                )

    def _start_transition(self, batch: Run, state: int, settings: ShareSettings) -> StateBatch:
        if state == AVAILABLE and batch.deliveries >= settings.most_deliveries:
            state = settings.given_up
        batch.pending = state, batch.deliveries
        return StateBatch(batch.first, batch.last, state, batch.deliveries)

    def release(self, member_id: str, settings: ShareSettings) -> list[StateBatch]:
        """Start releasing all records of a member whose session has ended, and return the batches to store."""
        return [
            self._start_transition(batch, AVAILABLE, settings)
            for batch in self.runs
            if batch.state == ACQUIRED and batch.member_id == member_id and batch.pending is None
        ]

    @property
    def given_up(self) -> list[GivenUp]:
        """The records that must be written to the dead-letter topic before they are archived."""
        return [
            GivenUp(batch.first, batch.last, batch.deliveries, batch.is_rejected)
            for batch in self.runs
            if batch.state == ARCHIVING and batch.pending is None
        ]

    def archive(self, dead_letters: Iterable[GivenUp]) -> list[StateBatch]:
        """Start archiving records that are now in the dead-letter topic, and return the batches to store."""
        changes = []
        for first, last, deliveries, _ in dead_letters:
            for batch in self._split_range(max(first, self.start), last):
                if batch.state == ARCHIVING and batch.pending is None:
                    batch.pending = ARCHIVED, deliveries
                    changes.append(StateBatch(batch.first, batch.last, ARCHIVED, deliveries))
        return changes

    def settle(self, changes: Iterable[StateBatch], is_written: bool) -> None:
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

    def expire(self, settings: ShareSettings, now_ms: int) -> list[StateBatch]:
        """Start releasing the records whose locks have expired, and return the batches to store.

        The caller commits these transitions even if the write fails.
        """
        return [
            self._start_transition(batch, AVAILABLE, settings)
            for batch in self.runs
            if batch.state == ACQUIRED and batch.pending is None and batch.until_ms <= now_ms
        ]

    def _commit_transition(self, batch: Run, state: int, deliveries: int) -> None:
        batch.settle(state, deliveries)
        if state == AVAILABLE:
            self._min_available = min(self._min_available, batch.first)

    def begin_at(self, offset: int) -> None:
        """Advance the start offset to a new log start offset."""
        if offset > self.start:
            self._split_range(offset, offset)
            del self.runs[: self._index(offset)]
            self.start = offset
            self.end = max(self.end, offset)
            self._advance_start()

    # --- in-flight batches -------------------------------------------------------------------------------------------

    def _index(self, offset: int) -> int:
        """Return the index of the first batch that ends at or after `offset`."""
        low, high = 0, len(self.runs)
        while low < high:
            middle = (low + high) // 2
            if self.runs[middle].last < offset:
                low = middle + 1
            else:
                high = middle
        return low

    def _split_range(self, first: int, last: int) -> list[Run]:
        """Return the batches within the range, after splitting those that cross its boundaries."""
        for offset in (first, last + 1):
            index = self._index(offset)
            if index < len(self.runs) and self.runs[index].first < offset:
                self.runs.insert(index + 1, self.runs[index].cut(offset))
        return self.runs[self._index(first) : self._index(last + 1)]

    def _extend(self, offset: int) -> None:
        """Advance `end` to `offset`, and add the offsets in between as available."""
        if offset > self.end:
            self.runs.append(Run(self.end, offset - 1))
            self.end = offset

    def _skip(self, first: int, last: int) -> None:
        """Archive the available records in a range that must not be delivered."""
        if last < first or last < self.start:
            return
        if first <= self.end <= last:
            self._extend(last + 1)
        for batch in self._split_range(first, last):
            if batch.is_free:
                batch.settle(ARCHIVED, batch.deliveries)

    def _merge_batches(self) -> None:
        """Merge adjacent batches with the same state, and advance the start offset."""
        merged: list[Run] = []
        for batch in self.runs:
            if merged and merged[-1].continues(batch):
                merged[-1].last = batch.last
            else:
                merged.append(batch)
        self.runs = merged
        self._advance_start()

    def _advance_start(self) -> None:
        complete = 0
        for batch in self.runs:
            if not batch.is_done:
                break
            complete += 1
        if complete:
            self.start = self.runs[complete - 1].last + 1
            del self.runs[:complete]
        self._min_available = max(self._min_available, self.start)
