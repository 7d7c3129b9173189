"""Tests of the leader epoch cache, checkpoint files, indexes and the pool of open files."""

from __future__ import annotations

from contextlib import suppress
from typing import Any
from unittest.mock import Mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pykbroker.log import checkpoints
from pykbroker.log.directories.log_dir import read_meta_properties
from pykbroker.log.directories.offset_checkpoints import OffsetCheckpointFile
from pykbroker.log.segments.file_pool import MIN_SEGMENT_CHARGE_BYTES, FileHandle, FilePool
from pykbroker.log.segments.index import OffsetIndex, TimeIndex
from pykbroker.log.state.epochs import LeaderEpochCache
from pykbroker.testing.simulated.disk import MemoryFile
from tests.support.log.sample_log import BATCHES
from wire.records.record import Record, build_batch


def epochs_of(disk: Any, *pairs: tuple[int, int]) -> LeaderEpochCache:
    disk.mkdir("/d")
    epochs = LeaderEpochCache(disk, "/d")
    for epoch, start in pairs:
        epochs.assign(epoch, start)
    return epochs


def pairs(epochs: LeaderEpochCache) -> list[tuple[int, int]]:
    return list(zip(epochs.epochs, epochs.starts, strict=True))


def test_epoch_end_offset_is_the_start_of_the_next_epoch(disk: Any) -> None:
    """KIP-101: the result is the largest epoch up to the requested one. The latest epoch ends at the log end."""
    epochs = epochs_of(disk, (2, 0), (5, 10), (7, 30))
    results = {epoch: epochs.end_offset(epoch, 44) for epoch in range(-1, 9)}
    assert results == {
        -1: (-1, -1),
        0: (0, 0),
        1: (1, 0),
        2: (2, 10),
        3: (2, 10),
        4: (2, 10),
        5: (5, 30),
        6: (5, 30),
        7: (7, 44),
        8: (-1, -1),
    }
    assert [epochs.epoch_of(offset) for offset in (0, 9, 10, 29, 30, 99)] == [2, 2, 5, 5, 7, 7]
    assert LeaderEpochCache(disk, "/none").end_offset(0, 5) == (-1, -1)


def test_new_epoch_removes_conflicting_entries(disk: Any) -> None:
    epochs = epochs_of(disk, (1, 0), (2, 10), (3, 20))
    epochs.assign(3, 25)
    assert pairs(epochs) == [(1, 0), (2, 10), (3, 20)]
    epochs.assign(4, 15)
    assert pairs(epochs) == [(1, 0), (2, 10), (4, 15)]
    epochs.assign(2, 5)
    assert pairs(epochs) == [(1, 0), (2, 5)]
    with pytest.raises(ValueError, match="leader epoch -1"):
        epochs.assign(-1, 0)


def test_epoch_cache_is_truncated_at_both_ends(disk: Any) -> None:
    epochs = epochs_of(disk, (1, 0), (2, 10), (3, 20), (4, 30))
    epochs.truncate_end(30)
    assert pairs(epochs) == [(1, 0), (2, 10), (3, 20)]
    epochs.truncate_start(15, 0)
    assert pairs(epochs) == [(2, 15), (3, 20)]
    again = LeaderEpochCache(disk, "/d")
    again.load()
    again.truncate_start(15, 0)
    assert pairs(again) == [(2, 15), (3, 20)]
    for first_base, expected in (
        (0, b"0\n4\n1 0\n2 10\n3 20\n"),
        (10, b"0\n4\n1 0\n"),
        (11, b"0\n3\n2 10\n"),
    ):
        epochs.truncate_start(15, first_base)
        epochs.assign(epochs.latest + 1, 30)
        assert disk.read("/d/leader-epoch-checkpoint").startswith(expected), "it covers every segment"


@pytest.mark.parametrize(("start", "epoch"), [(1, 1), (10, 1), (11, 2), (20, 2), (25, 3)])
def test_epoch_cache_keeps_the_epoch_of_the_last_deleted_record(disk: Any, start: int, epoch: int) -> None:
    epochs = epochs_of(disk, (1, 0), (2, 10), (3, 20))
    epochs.truncate_start(start, start)
    again = LeaderEpochCache(disk, "/d")
    again.load()
    again.truncate_start(start, start)
    for each in (epochs, again):
        assert (each.epoch_of(start - 2), each.epoch_of(start - 1)) == (-1, epoch)
    assert pairs(again) == pairs(epochs)


def test_truncation_before_the_last_deleted_record_forgets_its_epoch(disk: Any) -> None:
    epochs = epochs_of(disk, (1, 0))
    epochs.truncate_start(10, 0)
    epochs.truncate_end(10)
    assert (pairs(epochs), epochs.epoch_of(9)) == ([], 1)
    assert disk.read("/d/leader-epoch-checkpoint") == b"0\n1\n1 0\n"
    epochs.truncate_end(9)
    assert epochs.epoch_of(9) == -1
    assert disk.read("/d/leader-epoch-checkpoint") == b"0\n0\n"


def test_failed_epoch_checkpoint_is_written_by_the_next_save(disk: Any) -> None:
    epochs = epochs_of(disk, (1, 0))
    disk.capacity = 0
    with pytest.raises(OSError, match="space"):
        epochs.assign(2, 10)
    disk.capacity = None
    epochs.save()
    assert disk.read("/d/leader-epoch-checkpoint") == b"0\n2\n1 0\n2 10\n"


def test_offset_checkpoint_format_matches_kafka(disk: Any) -> None:
    disk.mkdir("/d")
    offsets = {("a.b-c", 0): 17, ("t", 3): 1 << 40}
    disk.atomic_write("/d/recovery-point-offset-checkpoint", checkpoints.format_offsets(offsets))
    assert disk.read("/d/recovery-point-offset-checkpoint") == b"0\n2\na.b-c 0 17\nt 3 1099511627776\n"
    assert checkpoints.read_offsets(disk, "/d", checkpoints.RECOVERY_POINTS) == offsets
    assert checkpoints.read_offsets(disk, "/d", checkpoints.LOG_STARTS) == {}


MALFORMED = [
    b"1\n0\n",
    b"0\n2\nt 0 1\n",
    b"0\n1\nt 0\n",
    b"0\n1\nt 0 x\n",
    b"0\nx\n",
    b"0\n1\nt 0 12",
    b"\xff\n",
]


@pytest.mark.parametrize("data", MALFORMED)
def test_malformed_checkpoint_is_rejected(disk: Any, data: bytes) -> None:
    disk.mkdir("/d")
    disk.atomic_write("/d/x", data)
    with pytest.raises(ValueError, match=r"."):
        checkpoints.read_offsets(disk, "/d", "x")


def test_partition_metadata_and_meta_properties_match_kafka(disk: Any) -> None:
    topic_id = bytes(range(16))
    data = checkpoints.format_partition_metadata(topic_id)
    assert data == b"version: 0\ntopic_id: AAECAwQFBgcICQoLDA0ODw"
    assert checkpoints.parse_partition_metadata(data) == topic_id
    for bad in (b"", b"version: 1\ntopic_id: AAECAwQFBgcICQoLDA0ODw", b"version: 0\ntopic_id: AAEC"):
        with pytest.raises(ValueError, match=r"."):
            checkpoints.parse_partition_metadata(bad)
    from_kafka = b"#\n#Tue Nov 24 03:00:00 UTC 2026\ncluster.id=a-b_c\nversion=0\nbroker.id=3\n"
    disk.mkdir("/d")
    assert read_meta_properties(disk, "/d") is None
    disk.atomic_write("/d/meta.properties", from_kafka)
    assert read_meta_properties(disk, "/d") == {"cluster.id": "a-b_c", "version": "0", "broker.id": "3"}
    for malformed in (b"\xff", b"cluster.id=\\u12"):
        disk.atomic_write("/d/meta.properties", malformed)
        assert read_meta_properties(disk, "/d") == {}
    assert checkpoints.format_clean_shutdown(7, {}) == b'{"version":0,"brokerEpoch":7}'


@settings(max_examples=50)
@given(st.sets(st.integers(1, 2**31 - 1), max_size=20), st.data(), st.integers(0, 50))
def test_offset_index_round_trips_with_and_without_preallocated_space(
    offsets: set[int], data: st.DataObject, padding: int
) -> None:
    positions = data.draw(
        st.sets(st.integers(1, 2**31 - 1), min_size=len(offsets), max_size=len(offsets)).map(sorted)
    )
    index = OffsetIndex()
    for offset, position in zip(sorted(offsets), positions, strict=True):
        index.append(offset, position)
    encoded = index.encode()
    assert len(encoded) == 8 * len(index)
    decoded = OffsetIndex.decode(encoded + bytes(8 * padding))
    assert decoded is not None
    assert (decoded.offsets, decoded.positions) == (index.offsets, index.positions)
    assert decoded.stale == (padding > 0)
    target = data.draw(st.integers(0, 2**31 - 1))
    expected = max((p for o, p in zip(sorted(offsets), positions, strict=True) if o <= target), default=0)
    assert index.lookup(target) == expected
    assert index.encode(len(index) // 2) == encoded[8 * (len(index) // 2) :]


@settings(max_examples=50)
@given(st.sets(st.integers(0, 2**62), max_size=20), st.data(), st.sampled_from([0, 2, 50]))
def test_time_index_round_trips_with_and_without_preallocated_space(
    timestamps: set[int], data: st.DataObject, padding: int
) -> None:
    size = len(timestamps)
    offsets = data.draw(st.sets(st.integers(1, 2**31 - 1), min_size=size, max_size=size).map(sorted))
    index = TimeIndex()
    for timestamp, offset in zip(sorted(timestamps), offsets, strict=True):
        index.append(timestamp, offset)
        index.append(timestamp, offset + 1)  # An equal timestamp adds no entry.
    decoded = TimeIndex.decode(index.encode() + bytes(12 * padding))
    assert decoded is not None
    assert (decoded.timestamps, decoded.offsets) == (index.timestamps, index.offsets)
    target = data.draw(st.integers(0, 2**62))
    pairs_of = zip(sorted(timestamps), offsets, strict=True)
    assert index.lookup(target) == max((o for t, o in pairs_of if t <= target), default=0)


@pytest.mark.parametrize("data", [b"\0\0\0\1\0\0\0", b"\0\0\0\2\0\0\0\1\0\0\0\1\0\0\0\2", b"\xff" * 8])
def test_malformed_index_decodes_to_none(data: bytes) -> None:
    assert OffsetIndex.decode(data) is None
    assert TimeIndex.decode(b"\0\0\0\0" + data) is None


def test_pool_limits_the_number_of_open_files(disk: Any) -> None:
    pool = FilePool(disk, limit=4)
    handles = [FileHandle(pool, f"/f{n}") for n in range(20)]
    for number, handle in enumerate(handles):
        handle.open(create=True).pwritev([b"%d" % number], len(b"%d" % number), 0)
        assert disk.open_files <= 4
    for number in (3, 19, 3, 0, 7, 3):
        assert handles[number].open().pread(9, 0) == b"%d" % number
        assert disk.open_files <= 4


def test_recently_used_file_is_not_evicted(disk: Any) -> None:
    """The pool uses second-chance eviction, which skips a handle that was used since the last scan."""
    pool = FilePool(disk, limit=3)
    busy, *others = [FileHandle(pool, f"/f{n}") for n in range(12)]
    busy.open(create=True)
    for handle in others:
        busy.open()
        handle.open(create=True)
        assert busy.file is not None


def test_pinned_files_are_not_closed(disk: Any) -> None:
    pool = FilePool(disk, limit=2)
    pinned = [FileHandle(pool, f"/p{n}") for n in range(3)]
    for handle in pinned:
        handle.open(create=True)
        handle.pin()
    FileHandle(pool, "/other").open(create=True)
    assert all(handle.file is not None for handle in pinned)
    pinned[0].close()
    assert pinned[0].file is not None
    pinned[0].unpin()
    assert pinned[0].file is None


def test_indexes_are_evicted_by_total_size(disk: Any) -> None:
    pool, segments = FilePool(disk), [Mock() for _ in range(4)]
    for each, share in zip(segments, (4, 4, 4, 2), strict=True):
        pool.track_indexes(each, pool.max_index_bytes // share)
    assert [each.evict_indexes.called for each in segments] == [True, False, False, False]


def test_number_of_loaded_indexes_is_bounded(disk: Any, open_log: Any) -> None:
    batch = build_batch([Record(0, 1000, b"k", b"v")])
    log = open_log(disk, segment_bytes=2 * len(batch), index_interval_bytes=0)
    log.pool.max_index_bytes = 64 * MIN_SEGMENT_CHARGE_BYTES
    for _ in range(400):
        log.append(batch, 0, 1000)
    loaded = [segment for segment in log.segments if segment._index is not None]
    assert len(log.segments) == 200
    assert len(loaded) <= 64 + 1
    assert all(log.read(offset, 1, 400) for offset in range(400))
    assert len([segment for segment in log.segments if segment._index is not None]) <= 64 + 1


@pytest.mark.parametrize("fsync_fails", [False, True])
def test_writing_an_offset_checkpoint_leaves_no_open_file(disk: Any, fsync_fails: bool) -> None:
    disk.mkdir("/d")
    disk.fsync_fails = fsync_fails
    with suppress(OSError):
        OffsetCheckpointFile(disk, "/d", "offsets").write(b"0\n0\n")
    assert (disk.fsyncs, disk.open_files) == (1, 0)


def test_saving_indexes_writes_only_their_new_entries(
    disk: Any, open_log: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    log, write, sizes = open_log(disk, index_interval_bytes=0), MemoryFile.pwritev, []

    def counted_write(file: MemoryFile, buffers: Any, size: int, position: int) -> None:
        sizes.append(size)
        write(file, buffers, size, position)

    for batch in BATCHES:
        log.append(batch, 0, 1000)
        with monkeypatch.context() as patch:
            patch.setattr(MemoryFile, "pwritev", counted_write)
            log.segments[-1].save_indexes()
    assert (
        0 < sum(sizes) == sum(len(data) for path, data in disk.contents().items() if path.endswith("index"))
    )


@pytest.mark.parametrize("clean", [False, True])
def test_unchanged_log_needs_no_flush_after_a_restart(disk: Any, open_log: Any, clean: bool) -> None:
    log = open_log(disk)
    log.append(BATCHES[0], 0, 1000)
    log.close()
    disk.fsyncs = 0
    open_log(disk, recovery_point=log.log_end_offset, clean=clean).flush()
    assert disk.fsyncs == 0
