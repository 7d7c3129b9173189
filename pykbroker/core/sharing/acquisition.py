"""Selects the offset ranges that a ShareFetch request acquires."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple


class BatchSpan(NamedTuple):
    """The offset range of a record batch in the log. With read_committed, aborted batches are skipped."""

    first: int
    last: int
    is_skipped: bool = False


class AcquireRequest(NamedTuple):
    """A member's limits in a ShareFetch request.

    Attributes:
        is_strict: `max_records` is a hard limit. Otherwise the last record batch is acquired in full.
        batch_size: The preferred number of records per acquired range.
    """

    member_id: str
    max_records: int
    is_strict: bool = False
    batch_size: int = 500


def last_offset_to_acquire(spans: Sequence[BatchSpan], first: int, max_records: int, is_strict: bool) -> int:
    """Return the last of `max_records` offsets from `first`, or the end of its record batch if the limit is not strict."""
    last = first + max_records - 1
    if not is_strict:
        for span in spans:
            if span.first <= last < span.last:
                return span.last
    return min(last, spans[-1].last)


def ranges_to_acquire(
    spans: Sequence[BatchSpan], first: int, max_records: int, request: AcquireRequest
) -> Iterator[tuple[int, int]]:
    """Yield the ranges to acquire from `first` on. Adjacent record batches are joined up to the request's batch size."""
    if max_records <= 0 or first > spans[-1].last:
        return
    last = last_offset_to_acquire(spans, first, max_records, request.is_strict)
    begin = end = -1
    for span in spans:
        if span.is_skipped or span.last < first or span.first > last:
            continue
        low = max(span.first, first)
        high = min(span.last, last)
        if begin >= 0 and low == end + 1 and (low - begin < request.batch_size or request.is_strict):
            end = high
            continue
        if begin >= 0:
            yield begin, end
        begin = low
        end = high
    if begin >= 0:
        yield begin, end
