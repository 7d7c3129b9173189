"""Tests of compaction with transactions: no pass changes the table that a read_committed consumer builds."""

from __future__ import annotations

from collections.abc import Callable
from operator import itemgetter
from typing import Any

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.log.log import Log
from tests.support.log.compacting import compact
from tests.support.log.log_contents import batches_of
from wire.records.batch import TRANSACTIONAL_BIT
from wire.records.markers import EndMarker, build_marker, read_marker
from wire.records.record import Record, build_batch

OPTIONS: dict[str, Any] = {
    "segment_bytes": 600,
    "cleanup_policy": ("compact",),
    "min_cleanable_dirty_ratio": 0.0,
    "delete_retention_ms": 50,
}


class History:
    """A log and a model of its committed records. Producer 0 writes outside transactions."""

    def __init__(self, disk: Any, open_log: Callable[..., Log]) -> None:
        self.disk = disk
        self.open_log = open_log
        self.log = open_log(disk, **OPTIONS)
        self.now_ms = 1_000
        self.epochs = {1: 0, 2: 0, 3: 0}
        self.writes: dict[int, list[tuple[bytes, int]]] = {1: [], 2: [], 3: []}
        self.committed_records: list[tuple[bytes, int]] = []  # the key and offset of each committed record

    def write(self, producer: int, key: bytes) -> None:
        records = [Record(0, self.now_ms, key, b"%d" % self.log.log_end_offset)]
        options: dict[str, Any] = {}
        if producer:
            options = {
                "producer_id": producer,
                "producer_epoch": self.epochs[producer],
                "attributes": TRANSACTIONAL_BIT,
            }
        offset = self._append(build_batch(records, **options))
        if producer:
            self.writes[producer].append((key, offset))
        else:
            self.committed_records.append((key, offset))

    def end(self, producer: int, committed: bool, bumps_epoch: bool) -> None:
        self.epochs[producer] += bumps_epoch
        self._append(build_marker(EndMarker(committed, 0), producer, self.epochs[producer], self.now_ms))
        if committed:
            self.committed_records += self.writes[producer]
        self.writes[producer].clear()

    def _append(self, batch: bytes) -> int:
        return self.log.append(batch, 0, self.now_ms, AppendOrigin.COORDINATOR).base_offset

    def compact(self, later_ms: int) -> None:
        self.now_ms += later_ms
        self.log.cleaned_upto = 0
        end = self.log.log_end_offset
        compact(self.log, self.now_ms, stable_offset=self.log.producers.last_stable_offset(end))

    def reopen(self, clean: bool) -> None:
        before = self.log
        if clean:
            before.close()
        else:
            before.abandon()
        self.log = self.open_log(self.disk, clean=clean, recovery_point=before.recovery_point, **OPTIONS)
        assert self.log.truncated_bytes == 0

    def committed(self, from_offset: int = 0) -> list[tuple[bytes | None, int]]:
        """Return the keys and offsets that a read_committed consumer gets, using the aborted transaction list."""
        stable = self.log.producers.last_stable_offset(self.log.log_end_offset)
        aborted = sorted(self.log.aborted_transactions(from_offset, stable), key=lambda each: each[1])
        skipped: set[int] = set()
        found = []
        for header, records in batches_of(self.log):
            if header.last_offset < from_offset or header.base_offset >= stable:
                continue
            while aborted and aborted[0][1] <= header.last_offset:
                skipped.add(aborted.pop(0)[0])
            if header.is_control:
                if any((marker := read_marker(each)) and not marker.committed for each in records):
                    skipped.discard(header.producer_id)
            elif not header.is_transactional or header.producer_id not in skipped:
                found += [(record.key, record.offset) for record in records]
        return found

    def check(self) -> None:
        end = self.log.log_end_offset
        stable = self.log.producers.last_stable_offset(end)
        assert stable == min([each[0][1] for each in self.writes.values() if each], default=end)
        for start in {0, stable // 2}:
            expected = dict(
                sorted(
                    (each for each in self.committed_records if start <= each[1] < stable), key=itemgetter(1)
                )
            )
            assert dict(self.committed(start)) == expected


producers = st.integers(0, 3)
keys = st.sampled_from([b"a", b"b", b"c"])
operation = st.one_of(
    st.tuples(st.just("write"), producers, keys),
    st.tuples(st.just("write"), producers, keys),
    st.tuples(st.just("end"), st.integers(1, 3), st.booleans(), st.booleans()),
    st.tuples(st.just("compact"), st.integers(0, 80)),
    st.tuples(st.just("reopen"), st.booleans()),
)


@settings(max_examples=150, suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow])
@given(st.lists(operation, max_size=50))
def test_compaction_preserves_the_committed_table(
    new_disk: Callable[[], Any], open_log: Callable[..., Log], operations: list[Any]
) -> None:
    history = History(new_disk(), open_log)
    for name, *arguments in operations:
        getattr(history, name)(*arguments)
        history.check()
    for producer in history.epochs:
        history.end(producer, False, False)
    for _ in range(3):
        history.compact(60)
        history.reopen(clean=False)
        history.check()


def test_aborted_records_are_removed_before_their_marker(disk: Any, open_log: Callable[..., Log]) -> None:
    """An aborted value does not replace an older one. Its marker remains for delete.retention.ms after the data."""
    history = History(disk, open_log)
    history.write(0, b"a")  # 0
    history.write(1, b"a")  # 1
    history.end(1, False, False)  # 2
    history.write(1, b"b")  # 3
    history.end(1, True, False)  # 4
    history.write(2, b"c")  # 5
    history.end(2, True, False)  # 6
    history.log.roll_segment(7, history.now_ms)
    history.write(0, b"d")
    seen = []
    for later_ms in (0, 10, 49, 50):
        history.compact(later_ms)
        history.reopen(clean=True)
        seen.append(
            (
                [header.base_offset for header, records in batches_of(history.log) if records],
                history.log.aborted_transactions(0, 8),
            )
        )
    assert seen == [
        ([0, 2, 3, 4, 5, 6, 7], [(1, 1)]),  # Offset 1 is removed, which the next pass notices.
        ([0, 2, 3, 4, 5, 6, 7], []),
        ([0, 2, 3, 4, 5, 6, 7], []),
        ([0, 3, 4, 5, 6, 7], []),
    ]


def test_last_marker_of_a_producer_is_kept_to_preserve_its_epoch(
    disk: Any, open_log: Callable[..., Log]
) -> None:
    """Otherwise a fenced producer could write again after the next recovery."""
    history = History(disk, open_log)
    history.write(1, b"a")
    history.end(1, False, True)
    history.log.roll_segment(2, history.now_ms)
    history.write(0, b"b")
    for _ in range(4):
        history.compact(60)
    assert [(header.base_offset, header.count) for header, _ in batches_of(history.log)] == [(1, 0), (2, 1)]
    for name in [name for name in disk.names if name.endswith(".snapshot")]:
        disk.unlink(name)
    history.reopen(clean=False)
    assert history.log.producers.entries[1].epoch == 1
