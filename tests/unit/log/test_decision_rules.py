"""The decisions of retention, compaction and timestamp searches for small random logs, compared with their rules.

All values are small, so that every comparison also meets equal ones.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from itertools import product
from random import Random
from types import SimpleNamespace

import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.compaction.decisions import (
    MAX_MERGED_SEGMENTS,
    SealedSegment,
    SegmentGroup,
    first_dirty_offset,
    plan_compaction,
)
from pykbroker.log.log import Log
from pykbroker.log.retention.decisions import find_breaches, needs_timestamp_check
from pykbroker.log.segments import timestamp_search
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.seeds import seeded_random
from wire.records import batch as batches
from wire.records.batch import HEADER_SIZE, Codec
from wire.records.record import Record, build_batch

NOW_MS = 6


@dataclass
class Segment:
    base_offset: int
    end_offset: int
    size: int
    max_timestamp: int
    modified_ms: int

    def retention_timestamp(self) -> int:
        return max(self.max_timestamp, self.modified_ms)


def random_segments(rng: Random) -> list[Segment]:
    segments, base = [], rng.randint(0, 1)
    for _ in range(rng.randint(1, 4)):
        end = base + rng.randint(1, 2)
        segments.append(
            Segment(base, end, rng.randint(1, 3), rng.randint(-1, NOW_MS), rng.randint(0, NOW_MS))
        )
        base = end
    return segments + [Segment(base, base, 0, -1, 0)] * (rng.random() < 0.3)


def test_retention_deletes_the_longest_prefix_that_its_rules_allow_in_order() -> None:
    rng, deletions = seeded_random(1), 0
    for _ in range(3_000):
        segments, is_leader = random_segments(rng), rng.random() < 0.8
        end = segments[-1].end_offset
        high_watermark = rng.choice((end, rng.randint(0, end)))
        start = rng.choice((0, rng.randint(0, high_watermark)))
        settings = TopicSettings(
            cleanup_policy=rng.choice((("delete",), ("delete",), ("compact", "delete"), ("compact",))),
            retention_bytes=rng.randint(-1, 6),
            retention_ms=rng.randint(-1, 4),
        )
        applies, left, expected = is_leader and "delete" in settings.cleanup_policy, [*segments], []
        for rule in ("start offset", "size", "time"):
            deleted = []
            while left and left[0].size and left[0].end_offset <= high_watermark:
                if not {
                    "start offset": left[0].end_offset <= start and (len(left) > 1 or not is_leader),
                    "size": applies and 0 <= settings.retention_bytes <= sum(each.size for each in left[1:]),
                    "time": applies and 0 <= settings.retention_ms < NOW_MS - left[0].retention_timestamp(),
                }[rule]:
                    break
                deleted.append(left.pop(0))
            if deleted:
                expected.append((tuple(each.base_offset for each in deleted), deleted[-1].end_offset, rule))
        found = find_breaches(segments, start, end, high_watermark, settings, NOW_MS, is_leader)
        assert [each[:2] for each in found] == [each[:2] for each in expected]
        assert all(rule in each.reason for each, (*_, rule) in zip(found, expected, strict=True))
        deletions += len(expected) > 1
    assert deletions > 50


def test_timestamps_are_checked_only_if_that_could_expire_the_segment_earlier() -> None:
    for policy, retention_ms, size, checked, timestamp, excess_ms in product(
        ("delete", "compact"), (-1, 0, 2), (0, 5), (None, 0, 4, 5), range(-1, NOW_MS + 1), (-1, 0, 1)
    ):
        oldest_ms = NOW_MS - retention_ms
        segment = SimpleNamespace(
            size=size,
            timestamps_checked_upto=checked,
            largest_timestamp=partial(int, timestamp),
            modified_ms=partial(int, oldest_ms + excess_ms),
        )
        settings = TopicSettings(cleanup_policy=(policy,), retention_ms=retention_ms)
        log = SimpleNamespace(settings=settings, segments=[segment, None])
        is_unchecked = policy == "delete" and retention_ms >= 0 and size > 0 and checked in (None, 4)
        assert needs_timestamp_check(log, NOW_MS) == (
            is_unchecked and 0 <= timestamp < oldest_ms and excess_ms > 0
        )


def test_compaction_is_due_if_the_cleanable_part_is_dirty_enough_or_overdue() -> None:
    rng, due = seeded_random(2), 0
    for _ in range(3_000):
        sources = [
            SealedSegment(
                each.base_offset, each.size, each.end_offset, each.max_timestamp + 1, each.modified_ms - 1
            )
            for each in random_segments(rng)
            if each.size
        ]
        start, end = sources[0].base_offset, sources[-1].next_base
        checkpointed, stable = rng.randint(0, end + 1), rng.randint(start, end)
        first_dirty = first_dirty_offset(checkpointed, start, end)
        assert first_dirty == (checkpointed if checkpointed in range(start, end + 1) else start)
        min_lag_ms, max_lag_ms, min_ratio = rng.randint(0, 2), rng.randint(3, 7), rng.choice((0, 0.5, 1))
        settings = TopicSettings(
            min_compaction_lag_ms=min_lag_ms,
            max_compaction_lag_ms=max_lag_ms,
            min_cleanable_dirty_ratio=min_ratio,
        )
        dirty = [each for each in sources if each.next_base > first_dirty]
        young = [
            each.base_offset for each in dirty if min_lag_ms and NOW_MS - each.max_timestamp < min_lag_ms
        ]
        cleanable = [each for each in dirty if each.next_base <= min([stable, *young])]
        expected = (first_dirty, first_dirty, 0, False)
        if cleanable:
            dirty_bytes = sum(each.size for each in cleanable)
            ratio = dirty_bytes / sum(
                each.size for each in sources if each.next_base <= cleanable[-1].next_base
            )
            is_overdue = any(
                each.first_timestamp > 0 and NOW_MS - each.first_timestamp > max_lag_ms for each in dirty
            )
            expected = (first_dirty, cleanable[-1].next_base, ratio, ratio > min_ratio or is_overdue)
        assert plan_compaction(sources, first_dirty, stable, settings, NOW_MS) == expected
        due += expected[3]
    assert due > 100


@pytest.mark.parametrize("excess", [-1, 0, 1])
@pytest.mark.parametrize("limit", range(4))
def test_segments_are_merged_up_to_each_limit(limit: int, excess: int) -> None:
    size, index_size, count, offsets = (excess if each == limit else -1 for each in range(4))
    group = SegmentGroup(7, MAX_MERGED_SEGMENTS - 1 + count, 600, 60)
    following = SealedSegment(10, 400 + size, 7 + 2**31 + offsets, 0, 0)
    settings = TopicSettings(segment_bytes=1000, segment_index_bytes=100)
    assert group.can_add(following, 40 + index_size, settings) == (excess <= 0)


def test_timestamp_search_finds_the_first_record_even_if_headers_overstate(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A header keeps its timestamp when compaction removes the record, and a client can state a wrong one."""
    monkeypatch.setattr(timestamp_search, "HEADERS_PER_STEP", 2)
    rng = seeded_random(3)
    for _ in range(60):
        monkeypatch.setattr(timestamp_search, "MAX_INLINE_RECORDS", rng.randint(1, 3))
        settings = TopicSettings(segment_bytes=rng.choice((150, 300, 10_000)), index_interval_bytes=100)
        log, times = Log.open(MemoryDisk(), "/d/t-0", "t", 0, settings, NOW_MS), []
        for _ in range(rng.randint(1, 8)):
            added = [rng.randint(0, 4) for _ in range(rng.randint(1, 3))]
            data = build_batch([Record(0, each, None, b"") for each in added], codec=Codec.LZ4)
            header = batches.read_header(data)._replace(max_timestamp=max(added) + rng.choice((0, 0, 1, 3)))
            log.append(batches.pack_header(header, [data[HEADER_SIZE:]]) + data[HEADER_SIZE:], 2, NOW_MS)
            times += added
        log.increment_log_start_offset(rng.choice((0, rng.randint(0, len(times)))))
        kept = [(each, offset, 2) for offset, each in enumerate(times)][log.log_start_offset :]
        for wanted in range(6):
            assert log.search_timestamp(wanted).finish() == next(
                (each for each in kept if each[0] >= wanted), None
            )
        assert log.search_max_timestamp().finish() == max(kept, key=lambda each: each[0], default=None)
