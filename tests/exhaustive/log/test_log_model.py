"""Model test of the log: random appends, reads, truncations and restarts, compared with a list of records.

Reads by offset, by timestamp and with limits must match the list. After a power cut, the log must be a prefix of the
list that includes every flushed record.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from pykbroker.errors import ApiError
from pykbroker.log.batches.batch_file import BatchFile
from pykbroker.log.batches.validate import AppendOrigin, ValidatedBatch, header_of, validate_batch
from pykbroker.log.log import Log
from pykbroker.log.retention.decisions import delete_old_segments
from pykbroker.log.segments.timestamp_search import TimestampOffset
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode
from wire.records.batch import Codec, iterate_batches, verify_crc
from wire.records.record import Record, build_batch, read_records

SMALL = {"segment_bytes": 700, "index_interval_bytes": 90, "segment_index_bytes": 240}
EVERYTHING = 1 << 62

count = st.integers(1, 6)
operation = st.one_of(
    st.tuples(st.just("append"), count, st.sampled_from(list(Codec)), st.integers(-1, 60)),
    st.tuples(st.just("append"), count, st.just(Codec.NONE), st.integers(0, 60), st.booleans()),
    st.tuples(st.just("read"), st.integers(0, 60), st.integers(0, 900), st.integers(0, 70)),
    st.tuples(st.just("truncate"), st.integers(0, 60)),
    st.tuples(st.just("advance"), st.integers(0, 60)),
    st.tuples(st.just("retain"), st.integers(0, 2000), st.integers(0, 70), st.integers(0, 60)),
    st.tuples(st.just("flush")),
    st.tuples(st.just("close")),
    st.tuples(st.just("kill")),
    st.tuples(st.just("epoch")),
)


@dataclass
class Model:
    """The expected contents of the log."""

    start: int = 0
    end: int = 0
    epoch: int = 0
    # Includes the records before `start` that share a batch with it.
    records: list[Record] = field(default_factory=list)
    batches: list[tuple[int, int, int]] = field(default_factory=list)  # first offset, next offset, epoch

    def append(self, batch: list[Record]) -> None:
        self.batches.append((self.end, self.end + len(batch), self.epoch))
        self.records += [record._replace(offset=self.end + i) for i, record in enumerate(batch)]
        self.end += len(batch)

    def truncate(self, offset: int) -> None:
        """Remove whole batches, so the log may end before `offset`."""
        dropped = [batch for batch in self.batches if batch[1] > offset]
        if dropped:
            self.batches = self.batches[: -len(dropped)]
            self.end = dropped[0][0]
            self.records = [record for record in self.records if record.offset < self.end]

    def by_time(self, timestamp: int) -> int | None:
        return next(
            (r.offset for r in self.records if r.timestamp >= timestamp and r.offset >= self.start), None
        )

    def latest_time(self) -> tuple[int, int] | None:
        timed = [record for record in self.records if record.timestamp >= 0]
        best = max(timed, key=lambda record: record.timestamp, default=None)
        return None if best is None else (best.timestamp, best.offset)


def read_all(log: Log) -> list[Record]:
    """Read all records, in several small reads."""
    found: list[Record] = []
    offset = log.log_start_offset
    while offset < log.log_end_offset:
        data = log.read(offset, 400, EVERYTHING)
        assert data
        for position, header in iterate_batches(data):
            verify_crc(data, header, position)
            found += read_records(data, header, position)
            offset = header.next_offset
    return found


def check_contents(log: Log, model: Model) -> None:
    assert (log.log_start_offset, log.log_end_offset) == (model.start, model.end)
    first_kept = next((first for first, following, _ in model.batches if following > model.start), model.end)
    assert read_all(log) == [record for record in model.records if record.offset >= first_kept]
    for timestamp in (0, 17, 40, 61):
        found = log.search_timestamp(timestamp).finish()
        assert (found and found.offset) == model.by_time(timestamp)
    with pytest.raises(ApiError) as caught:
        log.read(log.log_end_offset + 1, 1, EVERYTHING)
    assert caught.value.code is ErrorCode.OFFSET_OUT_OF_RANGE


def check_read(log: Log, model: Model, offset: int, max_bytes: int, upto: int) -> None:
    """Check that a read returns whole batches in order, within both limits except for an oversized first batch."""
    if not model.start <= offset <= model.end:
        return
    data = log.read(offset, max_bytes, upto)
    found = [(header.base_offset, header.next_offset) for _, header in iterate_batches(data)]
    assert sum(header.size for _, header in iterate_batches(data)) == len(data)
    expected = [(first, following) for first, following, _ in model.batches if following > offset]
    assert found == expected[: len(found)]
    assert all(following <= upto for _, following in found)
    assert len(data) <= max_bytes or len(found) == 1
    if expected and expected[0][1] <= min(upto, model.end):
        assert found
    if len(data) > max_bytes:
        assert log.read(offset, max_bytes, upto, min_one=False) == b""


class History:
    """A log and its model, to which the same operations are applied."""

    def __init__(self, disk: Any, open_log: Callable[..., Log]) -> None:
        self.disk, self.open_log = disk, open_log
        self.model = Model()
        self.log = open_log(disk, **SMALL)

    def append(self, size: int, codec: Codec, timestamp: int, is_large: bool = False) -> None:
        """Append a batch. If `is_large` is set, write it to a temporary file first."""
        first = timestamp if timestamp < 0 else None
        batch = [
            Record(0, first if first is not None else (timestamp + 7 * i) % 61, b"k", b"v" * 10)
            for i in range(size)
        ]
        records = build_batch(batch, codec=codec)
        checked: ValidatedBatch | None = None
        if is_large:
            checked = validate_batch(records, header_of(records), self.log.rules, AppendOrigin.CLIENT, 1000)
            checked = BatchFile(checked).write(self.log.files, self.log.path)
        appended = self.log.append(records, self.model.epoch, 1000, checked=checked)
        assert (appended.base_offset, appended.last_offset) == (self.model.end, self.model.end + size - 1)
        self.model.append(batch)

    def read(self, offset: int, max_bytes: int, upto: int) -> None:
        check_read(self.log, self.model, offset, max_bytes, upto)

    def truncate(self, offset: int) -> None:
        if self.model.start <= offset:
            self.log.truncate_to(offset)
            self.model.truncate(offset)
            self.model.start = min(self.model.start, self.model.end)

    def advance(self, offset: int) -> None:
        if offset <= self.model.end:
            self.log.increment_log_start_offset(offset)
            self.model.start = max(self.model.start, offset)

    def retain(self, retention_bytes: int, now_ms: int, high_watermark: int) -> None:
        """Apply retention, and check that it deletes exactly the segments that break a limit."""
        log = self.log
        before, size, start = (
            dict(zip(log.segments.base_offsets, log.segments, strict=True)),
            log.size_bytes,
            self.model.start,
        )
        log.update_settings(replace(log.settings, retention_bytes=retention_bytes, retention_ms=30))
        upto = min(high_watermark, self.model.end)
        breaches = delete_old_segments(log, upto, now_ms)
        self.model.start = log.log_start_offset
        assert start <= self.model.start <= max(upto, start)
        oldest = log.segments[0]
        kept_newest = oldest.retention_timestamp() if oldest.size else now_ms
        end = log.segments[1].base_offset if len(log.segments) > 1 else self.model.end
        if end <= upto and oldest.size:  # Only its size and age can have kept the segment.
            assert log.size_bytes - oldest.size < retention_bytes
            assert kept_newest >= now_ms - 30
        if not breaches:
            assert (log.size_bytes, log.log_start_offset) == (size, start)
        for breach in breaches:
            if "size" in breach.reason:
                size -= sum(before[base].size for base in breach.bases)
                assert size >= retention_bytes
            for base in breach.bases if "time" in breach.reason else ():
                assert before[base].largest_timestamp() < now_ms - 30

    def flush(self) -> None:
        self.log.flush()
        assert self.log.recovery_point == self.model.end

    def epoch(self) -> None:
        self.model.epoch += 1

    def close(self) -> None:
        self.log.close()
        self._open(clean=True)

    def kill(self) -> None:
        self.log.abandon()
        self._open(clean=False)
        assert self.log.truncated_bytes == 0

    def _open(self, clean: bool) -> None:
        assert self.disk.open_files == 0
        self.log = self.open_log(
            self.disk,
            clean=clean,
            recovery_point=self.log.recovery_point,
            log_start_offset=self.log.log_start_offset,
            **SMALL,
        )

    def check(self) -> None:
        check_contents(self.log, self.model)
        assert self.log.size_bytes == sum(segment.size for segment in self.log.segments)
        epochs = [(batch[2], batch[0]) for batch in self.model.batches if batch[1] > self.model.start]
        for epoch, first in epochs:
            assert self.log.epochs.epoch_of(max(first, self.model.start)) == epoch


@settings(max_examples=150, suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow])
@given(st.lists(operation, max_size=40))
def test_log_matches_a_list_of_records(
    new_disk: Callable[[], Any], open_log: Callable[..., Log], operations: list[Any]
) -> None:
    history = History(new_disk(), open_log)
    for name, *arguments in operations:
        getattr(history, name)(*arguments)
    history.check()
    history.close()
    history.check()
    history.kill()
    history.check()


@settings(max_examples=150, suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow])
@given(st.lists(operation, max_size=30), st.integers(0, 2**32))
def test_flushed_records_survive_a_power_cut(
    new_disk: Callable[[], Any], open_log: Callable[..., Log], operations: list[Any], seed: int
) -> None:
    """A power cut keeps any part of the unflushed data. The log recovers a prefix and accepts appends again."""
    rng = seeded_random(seed)
    history = History(new_disk(), open_log)
    for name, *arguments in operations:
        if name not in ("truncate", "advance", "close", "kill"):
            getattr(history, name)(*arguments)
    recovery_point = history.log.recovery_point
    history.disk = history.disk.after_crash(rng)
    history.log = open_log(history.disk, recovery_point=recovery_point, **SMALL)
    assert history.log.log_end_offset >= recovery_point
    history.model.truncate(history.log.log_end_offset)
    # Segments that retention deleted may reappear.
    assert history.log.log_start_offset <= history.model.start
    history.model.start = history.log.log_start_offset
    history.model.end = max(history.model.end, history.model.start)
    assert history.model.end == history.log.log_end_offset
    history.check()
    history.append(3, Codec.NONE, 5)
    history.check()


def test_max_timestamp_search_finds_the_first_record_with_that_timestamp(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    """This is ListOffsets with timestamp -3 (KIP-734). The record can be inside a compressed batch."""
    history = History(disk, open_log)
    assert history.log.search_max_timestamp().finish() is None
    rng = seeded_random(5)
    for _ in range(60):
        history.append(rng.randint(1, 6), rng.choice(list(Codec)), rng.randint(-1, 60))
        found = history.log.search_max_timestamp().finish()
        assert (found and (found.timestamp, found.offset)) == history.model.latest_time()
    assert len(history.log.segments) > 3
    history.close()
    found = history.log.search_max_timestamp().finish()
    assert found is not None
    assert (found.timestamp, found.offset) == history.model.latest_time()


def test_earliest_and_latest_offsets_include_their_leader_epochs(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    history = History(disk, open_log)
    assert history.log.earliest() == TimestampOffset(-1, 0, -1)
    history.append(2, Codec.NONE, 1)
    history.epoch()
    history.append(2, Codec.NONE, 1)
    assert history.log.earliest() == TimestampOffset(-1, 0, 0)
    assert history.log.latest() == TimestampOffset(-1, 4, 1)
    history.log.increment_log_start_offset(3)
    assert history.log.earliest() == TimestampOffset(-1, 3, 1)
