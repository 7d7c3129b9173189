"""Combines state batches. Kafka counterpart: PersisterStateBatchCombiner."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from pykbroker.core.share_state.records import StateBatch


def combine_batches(
    batches: Sequence[StateBatch], later: Iterable[StateBatch], start_offset: int = -1
) -> tuple[StateBatch, ...]:
    """Overlay `later` on `batches`. The result is sorted and merged, and has no offsets before `start_offset`."""
    result = [each for each in batches if each.last >= start_offset]
    for new in later:
        if new.last < new.first or new.last < start_offset:
            continue
        low = find_batch(result, new.first)
        high = low
        kept = []
        while high < len(result) and result[high].first <= new.last:
            old = result[high]
            if old.first < new.first:
                kept.append(old._replace(last=new.first - 1))
            if old.last > new.last:
                kept.append(old._replace(first=new.last + 1))
            high += 1
        split = 1 if kept and kept[0].first < new.first else 0
        result[low:high] = [*kept[:split], new, *kept[split:]]
    return tuple(merge_adjacent(result, start_offset))


def drop_stale(known: Sequence[StateBatch], written: Iterable[StateBatch]) -> Iterator[StateBatch]:
    """Yield the parts of `written` that are not older than what is `known`.

    A leader retries a write that got no response, so the first attempt may arrive after later writes. Delivery counts
    only increase, and for the same count a terminal state is newer than AVAILABLE. A batch with a delivery count of 0
    always applies, because it resets the offsets of lost records (server/sharing/lost_records.py).
    """
    for new in written:
        first = new.first
        for old in known[find_batch(known, first) :]:
            if old.first > new.last:
                break
            if (old.deliveries, old.state) > (new.deliveries, new.state) and new.deliveries:
                if old.first > first:
                    yield new._replace(first=first, last=old.first - 1)
                first = old.last + 1
        if first <= new.last:
            yield new._replace(first=first)


def find_batch(batches: Sequence[StateBatch], offset: int) -> int:
    """Return the index of the first batch that ends at or after `offset`."""
    low = 0
    high = len(batches)
    while low < high:
        middle = (low + high) // 2
        if batches[middle].last < offset:
            low = middle + 1
        else:
            high = middle
    return low


def merge_adjacent(batches: Iterable[StateBatch], start_offset: int) -> Iterable[StateBatch]:
    last: StateBatch | None = None
    for batch in batches:
        if batch.first < start_offset:
            batch = batch._replace(first=start_offset)
        if last is not None and last.last + 1 == batch.first and last[2:] == batch[2:]:
            last = last._replace(last=batch.last)
            continue
        if last is not None:
            yield last
        last = batch
    if last is not None:
        yield last
