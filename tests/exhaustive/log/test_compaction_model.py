"""Model test of compaction: random appends, passes, crashes and restarts, compared with a list of records.

After every step, each stored record equals an appended one, and a consumer that reads the whole log ends up with the
model's value for each key. No record above the cleaned offset is missing, and each key appears once below it.
Tombstones remain until their delete horizon.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from pykbroker.log.log import Log
from pykbroker.testing.simulated.disk import MemoryDisk, MemoryFile
from tests.support.log.compacting import compact
from tests.support.log.log_contents import records_of
from tests.support.seeds import seeded_random
from wire.records.batch import Codec
from wire.records.record import Record, build_batch

OPTIONS: dict[str, Any] = {
    "segment_bytes": 500,
    "index_interval_bytes": 90,
    "segment_index_bytes": 240,
    "cleanup_policy": ("compact",),
    "min_cleanable_dirty_ratio": 0.0,
    "delete_retention_ms": 50,
}
KEYS = [b"a", b"b", b"c", b"d", b"e" * 40]

batch = st.lists(st.tuples(st.sampled_from(KEYS), st.booleans(), st.integers(0, 60)), min_size=1, max_size=6)
append = st.tuples(st.just("append"), batch, st.sampled_from(list(Codec)), st.sampled_from([-1, 7, 8]))
operation = st.one_of(
    append,
    append,
    append,
    st.tuples(st.just("compact"), st.integers(0, 80), st.sampled_from([1, 400, 1 << 20])),
    st.tuples(st.just("advance"), st.integers(0, 40)),
    st.tuples(st.just("close")),
    st.tuples(st.just("kill")),
)
slow_examples = settings(
    max_examples=150, suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow]
)


class Killed(BaseException):
    """Simulates the death of the process."""


class CrashingDisk(MemoryDisk):
    """A disk that kills the process after `changes_left` more writes or directory changes, unless that is None."""

    changes_left: int | None = None

    def count_change(self) -> None:
        if self.changes_left is not None:
            if self.changes_left == 0:
                raise Killed
            self.changes_left -= 1

    def room(self, wanted: int) -> int:
        self.count_change()
        return super().room(wanted)

    def rename(self, old: str, new: str) -> None:
        self.count_change()
        super().rename(old, new)

    def unlink(self, path: str) -> None:
        if path in self.names:
            self.count_change()
        super().unlink(path)

    def open(self, path: str, *, create: bool = False, write: bool = True) -> MemoryFile:
        if create and path not in self.names:
            self.count_change()
        return super().open(path, create=create, write=write)


class History:
    """A log and its model, to which the same operations are applied."""

    def __init__(self, open_log: Callable[..., Log]) -> None:
        self.disk = CrashingDisk()
        self.open_log = open_log
        self.log = open_log(self.disk, **OPTIONS)
        self.records: list[Record] = []
        self.start = 0
        self.now_ms = 1000
        self.sequences = {7: 0, 8: 0}
        self.first_cleaned_ms: dict[int, int] = {}  # when a pass first saw each tombstone

    def append(self, batch: list[tuple[bytes, bool, int]], codec: Codec, producer_id: int) -> None:
        end = self.log.log_end_offset
        value = b"v%d" % end + b"x" * 20
        listed = [
            Record(0, timestamp, key, value if has_value else None) for key, has_value, timestamp in batch
        ]
        producer: dict[str, int] = {}
        if producer_id >= 0:
            sequence = self.sequences[producer_id]
            self.sequences[producer_id] += len(batch)
            producer = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": sequence}
        appended = self.log.append(build_batch(listed, codec=codec, **producer), 0, self.now_ms)
        assert (appended.base_offset, appended.duplicate) == (end, False)
        self.records += [record._replace(offset=end + index) for index, record in enumerate(listed)]

    def compact(self, later_ms: int, budget: int) -> None:
        self.now_ms += later_ms
        job = compact(self.log, self.now_ms, budget)
        if job is None:
            return
        assert job.end_offset == self.log.cleaned_upto > 0
        self._record_tombstones(job.end_offset)
        keys = [record.key for record in records_of(self.log) if record.offset < job.end_offset]
        if budget > 1000:
            assert len(keys) == len(set(keys))

    def _record_tombstones(self, upto: int) -> None:
        for record in self.records:
            if record.value is None and record.offset < upto:
                self.first_cleaned_ms.setdefault(record.offset, self.now_ms)

    def advance(self, offset: int) -> None:
        if self.log.log_start_offset < offset <= self.log.log_end_offset:
            self.log.increment_log_start_offset(offset)
            self.start = offset

    def close(self) -> None:
        self.log.close()
        self.reopen(clean=True)

    def kill(self) -> None:
        self.log.abandon()
        self.reopen(clean=False)
        assert self.log.truncated_bytes == 0

    def reopen(self, clean: bool) -> None:
        before = self.log
        self.log = self.open_log(
            self.disk,
            clean=clean,
            recovery_point=before.recovery_point,
            log_start_offset=before.log_start_offset,
            **OPTIONS,
        )
        self.log.cleaned_upto = before.cleaned_upto

    def check(self) -> None:
        found = records_of(self.log)
        model = {record.offset: record for record in self.records if record.offset >= self.start}
        assert all(model[record.offset] == record for record in found)
        offsets = [record.offset for record in found]
        assert offsets == sorted(set(offsets))
        last = {record.key: record for record in model.values()}
        expected = {key: record.value for key, record in last.items() if record.value is not None}
        assert table_of(found) == expected
        assert set(offsets) >= {offset for offset in model if offset >= self.log.cleaned_upto}
        # The last record of each key is present, unless it is a tombstone past its delete horizon.
        for record in last.values():
            if record.offset not in offsets:
                assert self.now_ms >= self.first_cleaned_ms[record.offset] + OPTIONS["delete_retention_ms"]
        self._check_times(found)
        assert [segment.base_offset for segment in self.log.segments] == sorted(
            self.log.segments.base_offsets
        )

    def _check_times(self, found: list[Record]) -> None:
        for timestamp in (0, 17, 40, 61):
            got = self.log.search_timestamp(timestamp).finish()
            first = next((record.offset for record in found if record.timestamp >= timestamp), None)
            assert (got and got.offset) == first
        latest = self.log.search_max_timestamp().finish()
        if not self.start:  # Otherwise the first batch may include deleted records.
            assert (latest and latest.timestamp) == max((record.timestamp for record in found), default=None)


def table_of(records: list[Record]) -> dict[bytes | None, bytes]:
    """Return the table that a consumer builds from the records."""
    found: dict[bytes | None, bytes] = {}
    for record in records:
        if record.value is None:
            found.pop(record.key, None)
        else:
            found[record.key] = record.value
    return found


@slow_examples
@given(st.lists(operation, max_size=40))
def test_compaction_preserves_the_latest_value_of_each_key(
    open_log: Callable[..., Log], operations: list[Any]
) -> None:
    history = History(open_log)
    for name, *arguments in operations:
        getattr(history, name)(*arguments)
        history.check()
    history.compact(100, 1 << 20)
    history.compact(100, 1 << 20)
    history.check()
    history.kill()
    history.check()
    for producer_id in (7, 8):  # The sequences are restored from a snapshot or the retained batches.
        history.append([(b"a", True, 1)], Codec.NONE, producer_id)
    history.check()


@slow_examples
@given(st.lists(append, min_size=5, max_size=30), st.integers(0, 60), st.integers(0, 2**32), st.booleans())
def test_crash_at_any_step_of_a_pass_loses_no_data(
    open_log: Callable[..., Log], appends: list[Any], changes_left: int, seed: int, power_cut: bool
) -> None:
    """After a kill or a power cut, the log opens in its old or its new state, and the next pass succeeds."""
    history = History(open_log)
    for _, *arguments in appends:
        history.append(*arguments)
    history.log.flush()
    end = history.log.log_end_offset
    history.disk.changes_left = changes_left
    with suppress(Killed):
        compact(history.log, history.now_ms)
    history.disk.changes_left = None
    history._record_tombstones(end)
    history.log.abandon()
    if power_cut:
        history.disk = history.disk.after_crash(seeded_random(seed))
    history.reopen(clean=False)
    assert history.log.log_end_offset == end
    assert not [
        name for name in history.disk.names if name.endswith((".tmp", ".cleaned", ".swap", ".deleted"))
    ]
    # This is the furthest that the pass can have reached.
    history.log.cleaned_upto = history.log.segments[-1].base_offset
    history.check()
    history.log.cleaned_upto = 0
    history.compact(100, 1 << 20)
    history.check()
    for producer_id in (7, 8):
        history.append([(b"a", True, 1)], Codec.NONE, producer_id)
