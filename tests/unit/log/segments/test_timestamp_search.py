"""Tests that a search by timestamp runs in short steps, whatever clients have written."""

from __future__ import annotations

import errno
from collections.abc import Callable
from typing import Any

import pytest

from pykbroker.log.log import Log
from pykbroker.log.segments.timestamp_search import HEADERS_PER_STEP, MAX_INLINE_BYTES, MAX_INLINE_RECORDS
from wire.records import batch as batches
from wire.records.batch import HEADER_SIZE, Codec
from wire.records.record import Record, build_batch

NOW_MS = 1_700_000_000_000
LONG = [Record(0, NOW_MS, None, bytes(MAX_INLINE_BYTES)), Record(0, NOW_MS + MAX_INLINE_RECORDS, None, None)]


def overstated_batch(timestamp: int) -> bytes:
    """Return a compressed batch whose max timestamp is later than that of its records, which validation corrects."""
    data = build_batch([Record(0, NOW_MS, None, b"v")], codec=Codec.GZIP)
    header = batches.read_header(data)._replace(max_timestamp=timestamp)
    return batches.pack_header(header, [data[HEADER_SIZE:]]) + data[HEADER_SIZE:]


@pytest.mark.parametrize(
    ("records", "codec"),
    [
        ([Record(0, NOW_MS + number, None, None) for number in range(MAX_INLINE_RECORDS + 1)], Codec.GZIP),
        (LONG, Codec.GZIP),
        (LONG, Codec.NONE),
    ],
    ids=["many records", "large when decompressed", "large uncompressed"],
)
def test_expensive_batch_is_searched_in_a_worker_thread(
    disk: Any, open_log: Callable[..., Log], records: list[Record], codec: Codec
) -> None:
    log = open_log(disk)
    log.append(build_batch(records, codec=codec), 0, NOW_MS)
    for search in (log.search_timestamp(NOW_MS + 1), log.search_max_timestamp()):
        while (lookup := search.step()) is None:
            assert not search.is_done
        lookup.run()
        assert lookup.found is not None
        search.finish()
    assert search.found == (NOW_MS + MAX_INLINE_RECORDS, len(records) - 1, 0)


def test_one_batch_is_decompressed_per_step(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, validate_all_records=False)
    for _ in range(100):
        log.append(overstated_batch(NOW_MS + 1000), 0, NOW_MS)
    search, steps = log.search_timestamp(NOW_MS + 1000), 0
    while not search.is_done:
        assert search.step() is None
        steps += 1
    assert steps >= 100
    assert search.found is None


def test_long_scan_is_split_into_steps(disk: Any, open_log: Callable[..., Log]) -> None:
    log = open_log(disk, validate_all_records=False)
    log.append(overstated_batch(NOW_MS + 1000), 0, NOW_MS)
    plain = build_batch([Record(0, NOW_MS, None, b"v")])
    for _ in range(5 * HEADERS_PER_STEP):
        log.append(plain, 0, NOW_MS)
    search, steps = log.search_timestamp(NOW_MS + 1000), 0
    while not search.is_done:
        assert search.step() is None
        steps += 1
    assert steps >= 5


@pytest.mark.parametrize(
    ("start", "expected"),
    [(0, (NOW_MS + 9, 1)), (1, (NOW_MS + 9, 1)), (2, (NOW_MS + 5, 3)), (4, (NOW_MS + 2, 4))],
)
def test_max_timestamp_search_ignores_deleted_records(
    disk: Any, open_log: Callable[..., Log], start: int, expected: tuple[int, int]
) -> None:
    """The log start offset can be inside a segment, and even inside a batch."""
    log = open_log(disk)
    for times in ((0, 9, 1), (5,), (2, 1)):
        log.append(build_batch([Record(0, NOW_MS + after, None, b"v") for after in times]), 0, NOW_MS)
    log.increment_log_start_offset(start)
    found = log.search_max_timestamp().finish()
    assert found is not None
    assert found[:2] == expected


def test_search_fails_with_estale_if_its_segment_is_deleted(disk: Any, open_log: Callable[..., Log]) -> None:
    """The caller then starts a new search."""
    log = open_log(disk, segment_bytes=200, validate_all_records=False)
    for _ in range(4):
        log.append(overstated_batch(NOW_MS + 1000), 0, NOW_MS)
    search = log.search_timestamp(NOW_MS + 1000)
    search.step()
    log.increment_log_start_offset(4)
    with pytest.raises(OSError, match="closed") as raised:
        search.finish()
    assert raised.value.errno == errno.ESTALE
    assert log.search_timestamp(NOW_MS + 1000).finish() is None
