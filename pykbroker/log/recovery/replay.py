"""The replay of batches that were written completely, which rebuilds the producer state at an offset."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator, Sequence
from functools import partial

from pykbroker.log.recovery.segment_reader import Damage, SegmentReader, is_failed_marker
from pykbroker.log.segments.index import AbortedTransaction
from pykbroker.log.segments.segment import LogSegment
from pykbroker.log.state.producers import ProducerStateManager
from pykbroker.log.state.snapshots import ProducerSnapshots
from wire.records.batch import BatchHeader


def read_batches(
    segments: Sequence[LogSegment],
    offset: int,
    end_offset: int,
    pace: Callable[[int], None],
    on_damage: Callable[[LogSegment, Damage], None],
) -> Iterator[tuple[BatchHeader, memoryview]]:
    """Yield the valid batches from `offset` up to `end_offset`, which are known to have been written completely."""
    bases = [segment.base_offset for segment in segments]
    first = max(bisect_right(bases, offset) - 1, 0)
    stop = bisect_left(bases, end_offset)
    for index in range(first, stop):
        segment = segments[index]
        limit = bases[index + 1] if index + 1 < stop else end_offset
        position = segment.index.lookup(offset - segment.base_offset) if offset > segment.base_offset else 0
        reader = SegmentReader(segments, index, position, segment.base_offset, limit, pace)
        for _, header, batch in reader.batches(partial(on_damage, segment)):
            if header.base_offset >= end_offset:
                return
            if header.base_offset >= offset and not is_failed_marker(header):
                yield header, batch
        has_stopped_early = reader.position < segment.size and reader.next_offset < limit
        if has_stopped_early:
            on_damage(segment, reader.damage_until(segment.size, limit))


def producer_state_at(
    end_offset: int,
    segments: Sequence[LogSegment],
    snapshots: ProducerSnapshots,
    pace: Callable[[int], None] = lambda _: None,
    on_damage: Callable[[LogSegment, Damage], None] = lambda segment, damage: None,
    state: ProducerStateManager | None = None,
) -> ProducerStateManager:
    """Return the producer state at `end_offset`, from `state` or else the latest snapshot, and the batches after it."""
    if state is None:
        state = snapshots.load_latest(end_offset, segments)
    replay_until(end_offset, state, segments, pace, on_damage)
    state.aborted.clear()  # They are already in the transaction indexes.
    return state


def replay_until(
    end_offset: int,
    state: ProducerStateManager,
    segments: Sequence[LogSegment],
    pace: Callable[[int], None],
    on_damage: Callable[[LogSegment, Damage], None],
) -> None:
    """Advance `state` to `end_offset` with batches that are known to have been written completely."""

    def skip(segment: LogSegment, damage: Damage) -> None:
        on_damage(segment, damage)
        if damage.next_offset > state.map_end_offset:
            close_damaged_transactions(state, damage, list(segment.aborted))

    if state.map_end_offset < end_offset:
        for header, batch in read_batches(segments, state.map_end_offset, end_offset, pace, skip):
            state.replay(header, batch)
    state.map_end_offset = end_offset


def close_damaged_transactions(
    state: ProducerStateManager, damage: Damage, stored_aborts: Sequence[AbortedTransaction]
) -> None:
    """End the transactions whose markers are damaged, as far as the transaction index and the header show them."""
    for entry in stored_aborts:
        if damage.offset <= entry.last_offset < damage.next_offset:
            state.close_transaction(entry.producer_id, entry.last_offset, committed=False)
    if damage.header is not None and damage.header.is_control:
        state.close_transaction(damage.header.producer_id, damage.offset, committed=True)
