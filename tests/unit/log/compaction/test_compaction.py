"""Tests of compaction planning, passes and crash recovery. See test_compaction_model.py for the model test."""

from __future__ import annotations

import errno
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any
from unittest.mock import Mock

import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.compaction.compaction_pass import CompactionJob, remove_pass_files
from pykbroker.log.compaction.decisions import (
    MAX_MERGED_SEGMENTS,
    BatchFilter,
    OffsetMap,
    SealedSegment,
    SegmentGroup,
    UncleanableError,
    first_dirty_offset,
    plan_compaction,
)
from pykbroker.log.compaction.planning import plan_for_log, prepare_pass
from pykbroker.log.log import Log
from pykbroker.log.segments.index import MAX_RELATIVE_OFFSET
from tests.support.log.compacting import compact
from tests.support.log.log_contents import key_values
from tests.support.seeds import seeded_random
from wire.records.batch import iterate_batches, read_header
from wire.records.key_offsets import KEY_OVERHEAD_BYTES, KeyOffsets
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch
from wire.records.retain import empty_batch

COMPACT: dict[str, Any] = {
    "cleanup_policy": ("compact",),
    "segment_bytes": 1000,
    "min_cleanable_dirty_ratio": 0.0,
    "delete_retention_ms": 50,
}
SETTINGS = TopicSettings(cleanup_policy=("compact",))
SEGMENT = "/d/t-0/00000000000000000000"


def sources(*sizes: int, newest_ms: int = -1, first_ms: int = -1) -> list[SealedSegment]:
    """Return sealed segments of ten offsets each."""
    return [SealedSegment(10 * n, size, 10 * n + 10, newest_ms, first_ms) for n, size in enumerate(sizes)]


# Planning.


def test_log_is_due_above_the_min_cleanable_dirty_ratio() -> None:
    segments = sources(50, 50, 50, 49)
    due = plan_compaction(segments, 20, 40, SETTINGS, 0)
    assert (due.first_dirty, due.first_uncleanable, due.is_due) == (20, 40, False)
    assert due.ratio == 99 / 199
    assert plan_compaction(sources(50, 50, 50, 51), 20, 40, SETTINGS, 0).is_due
    assert not plan_compaction(segments, 40, 40, SETTINGS, 0).is_due
    assert not plan_compaction([], 0, 40, TopicSettings(min_cleanable_dirty_ratio=0.0), 0).is_due


def test_nothing_above_the_last_stable_offset_is_cleanable() -> None:
    assert plan_compaction(sources(50, 50, 50), 0, 29, SETTINGS, 0).first_uncleanable == 20
    assert plan_compaction(sources(50, 50, 50), 0, 30, SETTINGS, 0).first_uncleanable == 30
    assert not plan_compaction(sources(50), 0, 9, SETTINGS, 0).is_due


def test_min_compaction_lag_protects_a_segment_and_all_later_ones() -> None:
    settings = TopicSettings(min_compaction_lag_ms=100)
    old, young, old_again = (sources(50, 50, 50, newest_ms=ms)[n] for n, ms in enumerate((800, 901, 800)))
    assert plan_compaction([old, young, old_again], 0, 30, settings, 1000).first_uncleanable == 10
    assert plan_compaction([old, young, old_again], 0, 30, settings, 1001).first_uncleanable == 30


def test_max_compaction_lag_makes_a_log_due() -> None:
    settings = TopicSettings(max_compaction_lag_ms=100)
    assert not plan_compaction(sources(90, 10, first_ms=900), 10, 20, settings, 1000).is_due
    assert plan_compaction(sources(90, 10, first_ms=899), 10, 20, settings, 1000).is_due
    assert not plan_compaction(sources(90, 10, first_ms=-1), 10, 20, settings, 1000).is_due


def test_cleaner_checkpoint_outside_the_log_is_ignored() -> None:
    assert [first_dirty_offset(at, 10, 20) for at in (9, 10, 20, 21)] == [10, 10, 20, 10]


# Grouping segments.


@pytest.mark.parametrize(
    ("limit", "fits"),
    [
        ({"size": 60}, True),
        ({"size": 61}, False),
        ({"index_size": 72}, True),
        ({"index_size": 73}, False),
        ({"sources": MAX_MERGED_SEGMENTS - 1}, True),
        ({"sources": MAX_MERGED_SEGMENTS}, False),
        ({"first_base": 0}, True),
        ({"first_base": -1}, False),
    ],
)
def test_segment_group_respects_size_index_count_and_offset_limits(limit: dict[str, int], fits: bool) -> None:
    """The next segment has 40 bytes and 8 bytes of index, and ends at the largest relative offset from 0."""
    settings = TopicSettings(segment_bytes=100, segment_index_bytes=80)
    following = SealedSegment(5, 40, MAX_RELATIVE_OFFSET + 1, -1, -1)
    assert SegmentGroup(0, 1, 10, 10)._replace(**limit).can_add(following, 8, settings) == fits


def test_segments_are_merged_by_their_compacted_size(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, **COMPACT)
    for number in range(20):
        append(log, f"a={number}" + "x" * 700)
        roll(log)
    append(log, "b=1")
    compact(log, 1000)
    assert [segment.base_offset for segment in log.segments] == [0, 20]
    assert [offset for offset, _, _ in key_values(log)] == [19, 20]


# The offset map.


def test_offset_map_adds_whole_batches_until_it_is_full() -> None:
    offsets = OffsetMap(0, 2 * (KEY_OVERHEAD_BYTES + 1))
    for base in range(0, 6, 2):
        assert not offsets.is_full
        batch = build_batch([Record(0, 0, b"%d" % base, b"v"), Record(0, 0, b"s", b"v")], base_offset=base)
        offsets.add_batch(batch, read_header(batch))
        if base:
            break
    assert offsets.is_full
    assert [offsets.keys.get(key) for key in (b"0", b"2", b"s", b"4")] == [0, 2, 3, -1]
    assert (offsets.end_offset, offsets.keys.count) == (4, 3)


# Which records are retained.


def append(log: Log, *keys: str, now_ms: int = 1000, **options: Any) -> None:
    """Append a batch of records given as "key=value". A bare "key" is a tombstone."""
    records = []
    for text in keys:
        key, _, value = text.partition("=")
        records.append(Record(0, now_ms, key.encode(), value.encode() if value else None))
    log.append(build_batch(records, **options), 0, now_ms)


def roll(log: Log) -> None:
    log.roll_segment(log.log_end_offset, 1000)


def test_last_value_of_each_key_is_retained(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, **COMPACT)
    append(log, "a=1", "b=1", "a=2")
    append(log, "a=3", "c=1")
    roll(log)
    append(log, "b=2")
    assert compact(log, 1000) is not None
    assert key_values(log) == [(1, b"b", b"1"), (3, b"a", b"3"), (4, b"c", b"1"), (5, b"b", b"2")]
    assert compact(log, 1000) is None  # Only the active segment is dirty.


def test_tombstone_is_removed_exactly_at_its_delete_horizon(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, **COMPACT)
    append(log, "a=1", "a", "b=1")
    roll(log)
    compact(log, 2000)
    assert key_values(log) == [(1, b"a", None), (2, b"b", b"1")]
    for now_ms, left in ((2049, [1, 2, 3]), (2050, [2, 4])):
        append(log, "c=1")
        roll(log)
        compact(log, now_ms)
        assert [offset for offset, _, _ in key_values(log)] == left


def test_records_without_a_key_are_removed(disk: Any, open_log: Callable[..., Log]) -> None:
    """They were appended before the topic became compacted."""
    log = open_log(disk)
    log.append(build_batch([Record(0, 1, None, b"v"), Record(0, 1, b"k", b"v")]), 0, 1000)
    log.update_settings(TopicSettings(**COMPACT))
    roll(log)
    compact(log, 1000)
    assert key_values(log) == [(1, b"k", b"v")]


def test_last_batch_of_a_producer_is_retained_as_an_empty_batch(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    """A recovery without snapshots needs it to find the producer's sequence number."""
    log = open_log(disk, **COMPACT)
    for sequence in range(3):
        append(log, "a=1", producer_id=7, producer_epoch=0, base_sequence=sequence)
    append(log, "a=2")
    append(log, "b=2")
    roll(log)
    compact(log, 1000)
    found = [(h.base_offset, h.count) for _, h in iterate_batches(log.read(0, 10_000, 1 << 62))]
    assert found == [(2, 0), (3, 1), (4, 1)]
    log.abandon()
    for name in [name for name in disk.names if name.endswith(".snapshot")]:
        disk.unlink(name)
    log = open_log(disk, **COMPACT)
    assert log.producers.entries[7].batches[-1].last_sequence == 2


def test_last_batch_of_a_segment_is_retained_as_an_empty_batch(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    """Otherwise recovery would mistake the gap for data loss if the topic is no longer compacted by then."""
    log = open_log(disk, **COMPACT)
    append(log, "z=" + "x" * 700)
    append(log, "a=1")
    roll(log)
    append(log, "a=" + "y" * 700)
    roll(log)
    append(log, "b=1")
    for _ in range(2):  # The second pass changes nothing.
        log.cleaned_upto = 0
        compact(log, 1000)
        found = [(h.base_offset, h.count) for _, h in iterate_batches(log.read(0, 10_000, 1 << 62))]
        assert found == [(0, 1), (1, 0)]
    assert [segment.base_offset for segment in log.segments] == [0, 2, 3]
    log.abandon()
    log = open_log(disk)
    assert (log.truncated_bytes, log.log_end_offset) == (0, 4)
    assert [offset for offset, _, _ in key_values(log)] == [0, 2, 3]


def test_snapshots_of_merged_segments_are_deleted(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, **COMPACT)
    for number in range(4):
        append(log, f"a={number}")
        roll(log)
    compact(log, 1000)
    names = sorted(name.rsplit("/")[-1] for name in disk.names if name.endswith(".snapshot"))
    assert names == ["00000000000000000004.snapshot"]


def test_batches_beyond_the_offset_map_are_unchanged(disk: Any, open_log: Callable[..., Log]) -> None:
    """A delete horizon set too early would remove a tombstone together with the value that it deletes."""
    log = open_log(disk, **COMPACT)
    append(log, "a=1")
    append(log, "a")
    roll(log)
    job = compact(log, 1000, budget=1)
    assert job is not None
    assert job.end_offset == log.cleaned_upto == 1
    assert key_values(log) == [(0, b"a", b"1"), (1, b"a", None)]
    compact(log, 1060)
    assert key_values(log) == [(1, b"a", None)]
    assert read_header(log.read(1, 1000, 1 << 62)).base_timestamp == 1110


def test_merged_segment_keeps_the_modification_time_of_its_last_source(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    """Retention uses that time for records without timestamps."""
    log = open_log(disk, **COMPACT)
    for number in range(3):
        disk.now_ms = partial(int, 1000 * number)
        append(log, f"a={number}")
        roll(log)
    disk.now_ms = lambda: 9000
    compact(log, 1000)
    assert [segment.modified_ms() for segment in log.segments[:-1]] == [2000]


@pytest.mark.parametrize("code", [errno.EPERM, errno.ENOTSUP])
def test_log_is_compacted_on_a_mount_that_cannot_set_times(
    disk: Any, open_log: Callable[..., Log], code: int
) -> None:
    disk.set_modified_ms = Mock(side_effect=OSError(code, "refused"))
    log = open_log(disk, **COMPACT)
    for number in range(3):
        append(log, f"a={number}")
        roll(log)
    compact(log, 1000)
    assert disk.set_modified_ms.called
    assert len(log.segments) == 2


def test_offset_gap_at_the_end_of_a_segment_counts_as_clean(disk: Any, open_log: Callable[..., Log]) -> None:
    """Apache Kafka can leave such a gap. It must not trigger one pass after another."""
    log = open_log(disk, **COMPACT)
    append(log, "a=1")
    log.roll_segment(5, 1000)
    log.append_as_follower(build_batch([Record(0, 1, b"a", b"2")], base_offset=5), 1000)
    assert compact(log, 1000) is not None
    assert log.cleaned_upto == 5
    assert compact(log, 1000) is None


def test_completed_pass_survives_a_power_cut(
    new_disk: Callable[[], Any], open_log: Callable[..., Log]
) -> None:
    for seed in range(20):
        disk = new_disk()
        log = open_log(disk, **COMPACT)
        append(log, "a=1", "a=2")
        roll(log)
        assert compact(log, 1000) is not None
        log.abandon()
        after = open_log(disk.after_crash(seeded_random(seed)), recovery_point=2, **COMPACT)
        assert key_values(after) == [(1, b"a", b"2")]


def test_unchanged_segment_is_not_rewritten(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, **COMPACT)
    for key in "ab":
        append(log, f"{key}=" + "x" * 600)
        roll(log)
    append(log, "c=1")
    log.flush()
    before = dict(disk.names)
    job = compact(log, 1000)
    assert job is not None
    assert (job.end_offset, job.bytes_written) == (2, 0)
    assert disk.names == before


@pytest.mark.parametrize("change", ["advance", "truncate", "truncate and refill"])
def test_pass_is_abandoned_if_its_segments_were_deleted_or_truncated(
    disk: Any, open_log: Callable[..., Log], change: str
) -> None:
    log = open_log(disk, **COMPACT)
    for number in range(4):
        append(log, f"a={number}")
        roll(log)
    log.flush()
    due = plan_for_log(log, 4, log.settings, 1000)
    token = log.token
    task = prepare_pass(log, due, budget=1 << 20, now_ms=1000, unique=b"pass")
    job = CompactionJob(log.files, task, lambda count: None)
    job.build_offset_map()
    new = job.write_next()
    assert new is not None
    assert new.bases == [0, 1, 2, 3]
    if change == "advance":
        log.increment_log_start_offset(3)
    else:
        log.truncate_to(2)
    if change == "truncate and refill":
        roll(log)
        for key in "bc":
            append(log, f"{key}=new")
            roll(log)
        assert [segment.base_offset for segment in log.segments] == [0, 1, 2, 3, 4]
    before = key_values(log)
    assert log.replace_segments(new, token) is None
    remove_pass_files(log.files, task)
    assert not [name for name in disk.names if ".cleaned" in name]
    assert key_values(log) == before


@pytest.mark.parametrize("renames", range(16))
def test_full_disk_during_the_segment_swap_loses_only_that_pass(
    disk: Any, open_log: Callable[..., Log], renames: int
) -> None:
    """Whichever rename fails, reads and appends still work, and the next pass completes the swap."""
    log = open_log(disk, **COMPACT)
    for number in range(3):
        append(log, f"a={number}", "b=1")
        roll(log)
    log.flush()
    disk.renames_left = renames
    with suppress(OSError):
        compact(log, 1000)
    compacted = [(4, b"a", b"2"), (5, b"b", b"1")]
    before = key_values(log)
    assert before[-2:] == compacted
    assert len(before) in (2, 6)
    append(log, "c=1")
    log.flush()
    killed = open_log(disk.after_crash(seeded_random(renames)), recovery_point=7, **COMPACT)
    assert key_values(killed)[-3:] == [*compacted, (6, b"c", b"1")]
    disk.renames_left = None
    compact(log, 1000)
    assert key_values(log) == [*compacted, (6, b"c", b"1")]
    for path in log.files_to_delete:
        disk.unlink(path)
    log.close()
    assert not [name for name in disk.names if name.endswith((".tmp", ".cleaned", ".swap", ".deleted"))]
    assert key_values(open_log(disk, clean=True, recovery_point=7, **COMPACT)) == key_values(killed)[-3:]


# Recovery after Kafka or pykbroker crashed during a segment swap.


@pytest.fixture
def replacement(disk: Any, open_log: Callable[..., Log]) -> dict[str, bytes]:
    """Write and close segments 0, 2 and 4, and return the files of a replacement for 0 and 2."""
    log = open_log(disk, **COMPACT)
    for _ in range(2):
        append(log, "a=1", "a=2")
        roll(log)
    append(log, "z=1")
    log.close()
    new = {name: bytes(disk.names[SEGMENT + name].data) for name in (".index", ".timeindex")}
    return new | {".log": build_batch([Record(0, 1, b"a", b"new")] * 4)}


def write(disk: Any, files: dict[str, bytes], suffix: str) -> None:
    for name, data in files.items():
        disk.atomic_write(SEGMENT + name + suffix, data)


OLD = [(0, b"a", b"1"), (1, b"a", b"2"), (2, b"a", b"1"), (3, b"a", b"2"), (4, b"z", b"1")]
NEW = [(offset, b"a", b"new") for offset in range(4)] + OLD[4:]


def reopened(disk: Any, open_log: Callable[..., Log]) -> list[tuple[int, bytes | None, bytes | None]]:
    log = open_log(disk, recovery_point=5, **COMPACT)
    assert not [name for name in disk.names if name.endswith((".tmp", ".cleaned", ".swap", ".deleted"))]
    return key_values(log)


def test_recovery_discards_a_cleaned_segment(
    disk: Any, open_log: Callable[..., Log], replacement: dict[str, bytes]
) -> None:
    write(disk, replacement, ".cleaned")
    assert reopened(disk, open_log) == OLD


def test_recovery_discards_a_partly_renamed_swap_segment(
    disk: Any, open_log: Callable[..., Log], replacement: dict[str, bytes]
) -> None:
    write(disk, {".log": replacement.pop(".log")}, ".swap")
    write(disk, replacement, ".cleaned")
    assert reopened(disk, open_log) == OLD


@pytest.mark.parametrize("gone", [(), (".log",), (".log", ".index", ".timeindex")])
def test_recovery_completes_a_swap_and_deletes_the_replaced_segments(
    disk: Any, open_log: Callable[..., Log], replacement: dict[str, bytes], gone: tuple[str, ...]
) -> None:
    write(disk, replacement, ".swap")
    for name in gone:
        disk.rename(SEGMENT + name, SEGMENT + name + ".deleted")
    assert reopened(disk, open_log) == NEW


def test_recovery_renames_the_remaining_swap_files(
    disk: Any, open_log: Callable[..., Log], replacement: dict[str, bytes]
) -> None:
    disk.unlink("/d/t-0/00000000000000000002.log")
    write(disk, {".log": replacement.pop(".log")}, "")
    write(disk, replacement, ".swap")
    assert reopened(disk, open_log) == NEW


@pytest.mark.parametrize("offset", [2, 1 << 20, 1 << 40])
def test_corrupt_base_offset_makes_the_log_uncleanable(
    disk: Any, open_log: Callable[..., Log], offset: int
) -> None:
    """The checksum does not cover a batch's base offset, so compaction must check the order itself."""
    log = open_log(disk, **COMPACT)
    for record in ("a=old", "b=1", "c=1"):
        append(log, record)
    roll(log)
    append(log, "a=new")
    roll(log)
    log.flush()
    disk.names[SEGMENT + ".log"].data[:8] = offset.to_bytes(8)
    before = disk.contents()
    with pytest.raises(UncleanableError, match="out of order"):
        compact(log, 1000)
    assert (disk.contents(), log.cleaned_upto) == (before, 0)


@pytest.mark.parametrize("recovery_point", range(8))
def test_gap_at_an_old_recovery_point_is_not_damage(disk, open_log, recovery_point, caplog) -> None:
    """The checkpoint may be older than the pass, and then names an offset that the pass has removed."""
    log = open_log(disk, **COMPACT)
    for record in ("z=0", "z=1", "a=0", "b=0", "b=1", "b=2", "b=3"):
        append(log, record)
    log.roll_segment(7, 0)
    append(log, "c=0")
    log.flush()
    compact(log, 0)
    recovered = open_log(disk.after_kill(), recovery_point=recovery_point)
    assert (recovered.log_end_offset, key_values(recovered)) == (8, key_values(log))
    assert "damaged" not in caplog.text


@pytest.mark.parametrize("is_discardable", [False, True])
def test_empty_marker_stays_while_it_ends_a_transaction(is_discardable) -> None:
    batch = empty_batch(read_header(build_marker(EndMarker(True, 0), 7, 0, 1000)))
    kept = BatchFilter(KeyOffsets(), 1, {}, {}, 1000, 0, True).retain(
        batch, read_header(batch), is_discardable
    )
    assert kept is (None if is_discardable else batch)


@pytest.mark.parametrize("checkpoint", range(13))
def test_compacted_last_segment_survives_a_kill_with_any_older_checkpoint(open_log, disk, checkpoint) -> None:
    log = open_log(disk, **COMPACT)
    for offset in range(13):
        if offset in (4, 12):
            log.roll_segment(offset, 1000)
        record = Record(0, 1000, b"large", bytes(700)) if offset == 0 else Record(0, 1000, b"key", b"value")
        log.append(build_batch([record]), 0, 1000)
    assert compact(log, 1000)
    log.truncate_to(12)
    assert [each.base_offset for each in log.segments] == [0, 4]

    assert open_log(disk, recovery_point=checkpoint, **COMPACT).log_end_offset == 12


def test_raised_offset_at_the_end_of_a_segment_does_not_remove_the_later_segments(open_log, disk) -> None:
    log, batch = open_log(disk, **COMPACT), build_batch([Record(0, 1000, b"key", b"value")])
    for offset in range(8):
        if offset == 4:
            log.roll_segment(offset, 1000)
        log.append(batch, 0, 1000)
    log.flush()
    disk.inode(SEGMENT + ".log").data[3 * len(batch) + 7] += 64

    assert open_log(disk, recovery_point=4, **COMPACT).log_end_offset == 8
