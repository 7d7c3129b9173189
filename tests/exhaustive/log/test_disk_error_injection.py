"""Tests that a failed disk call leaves a log either unchanged or with the operation completed.

Two logs perform the same random steps. One has a disk that fails during some steps, either at one call or from that
call on. A failed append is abandoned and not applied to the reference log. Every other step is retried, as the broker
does. Readers must then see the same in both logs, and in what a power cut leaves after a flush.
"""

from __future__ import annotations

import errno
import gc
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from itertools import count

import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.batches.batch_file import BatchFile
from pykbroker.log.batches.validate import AppendOrigin, header_of, validate_batch
from pykbroker.log.directories.log_closing import close_logs
from pykbroker.log.flushing.flush import run_sequentially
from pykbroker.log.log import Log
from pykbroker.log.segments.file_pool import FilePool
from pykbroker.testing.simulated.disk import MemoryDisk, failure
from tests.support.log.compacting import compact
from tests.support.log.log_contents import batches_of, records_of
from tests.support.seeds import seeded_random
from wire.records.batch import TRANSACTIONAL_BIT
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch

SEEDS = int(os.environ.get("FAILING_HISTORIES", "150"))
STEPS = 50
NOW_MS = 1_000
EVERYTHING = 1 << 62
KEYS = (b"a", b"b", b"c", b"d")


class Replica:
    """A log and its disk. The file pool is so small that it constantly evicts files and indexes."""

    def __init__(self, settings: TopicSettings, disk: MemoryDisk) -> None:
        self.settings, self.disk = settings, disk
        self.log = self.opened(disk)

    def opened(self, disk: MemoryDisk, point: int = 0, start: int = 0, clean: bool = False) -> Log:
        pool = FilePool(disk, limit=2)
        pool.max_index_bytes = 0
        return Log.open(
            disk,
            "/d/t-0",
            "t",
            0,
            self.settings,
            NOW_MS,
            pool=pool,
            recovery_point=point,
            log_start_offset=start,
            pace=None if clean else lambda _: None,
        )

    def restart(self, clean: bool) -> None:
        before = self.log
        clean = clean and not before.files.is_revoked and not close_logs([before], run_sequentially)
        before.abandon()
        self.log = self.opened(self.disk, before.recovery_point, before.log_start_offset, clean)

    def reopened_if_failed(self) -> Replica:
        """Reopen the log if a truncation has failed."""
        if self.log.truncation_failed:
            self.restart(clean=False)
        return self

    def compact(self) -> None:
        self.log.cleaned_upto = 0
        compact(
            self.log, NOW_MS, stable_offset=self.log.producers.last_stable_offset(self.log.log_end_offset)
        )


def observable_state(log: Log) -> dict[str, object]:
    """Return what clients and followers can observe. For a compacted log, that is only the latest value of each key."""
    start, end = log.log_start_offset, log.log_end_offset
    found: dict[str, object] = {
        "offsets": (start, end),
        "open": {producer: offset for producer, offset in log.producers.ongoing.items() if offset >= start},
    }
    if log.settings.is_compacted:
        table = {record.key: (record, log.epochs.epoch_of(record.offset)) for record in committed(log)}
        return found | {"table": table}
    searches = [*map(log.search_timestamp, range(0, 1000, 200)), log.search_max_timestamp()]
    return found | {
        "epochs": [log.epochs.epoch_of(offset) for offset in range(start, end)],
        "records": records_of(log),
        "committed": list(committed(log)),
        "by time": [each.finish() for each in searches],
    }


def committed(log: Log) -> Iterator[Record]:
    """Yield what a read_committed consumer gets, using the aborted transaction list."""
    start, stable = log.log_start_offset, log.producers.last_stable_offset(log.log_end_offset)
    aborted, skipped = sorted(log.aborted_transactions(start, stable), key=lambda each: each[1]), set()
    for header, records in batches_of(log):
        while aborted and aborted[0][1] <= header.last_offset:
            skipped.add(aborted.pop(0)[0])
        if header.is_control:
            skipped.discard(header.producer_id)
        elif header.producer_id not in skipped:
            yield from (record for record in records if start <= record.offset < stable)


class History:
    def __init__(self, seed: int) -> None:
        self.rng = rng = seeded_random(seed)
        settings = TopicSettings(
            segment_bytes=rng.choice((300, 700)),
            index_interval_bytes=90,
            preallocate=rng.random() < 0.2,
            cleanup_policy=rng.choice((("delete",), ("compact",))),
            min_cleanable_dirty_ratio=0.0,
        )
        self.failing, self.reference = Replica(settings, MemoryDisk()), Replica(settings, MemoryDisk())
        self.times = rng.sample(range(1000), 2 * STEPS)  # unique batch timestamps
        self.epoch = self.high_watermark = 0
        self.failures = 0

    @contextmanager
    def disk_errors(self) -> Iterator[None]:
        rng, calls = self.rng, count()
        first = rng.randrange(rng.choice((2, 8, 40))) if rng.random() < 0.5 else EVERYTHING
        last, is_descriptor = rng.choice((first, EVERYTHING)), rng.random() < 0.3

        def inject(kind: str) -> None:
            if (kind.startswith("open") if is_descriptor else kind != "open directory") and first <= next(
                calls
            ) <= last:
                self.failures += 1
                raise failure(errno.EMFILE if is_descriptor else errno.EIO)

        self.failing.disk.before = inject
        try:
            yield
        finally:
            self.failing.disk.before = lambda kind: None

    def once(self, step: Callable[[Replica], object]) -> None:
        """Try a step once, and apply it to the reference log only if it succeeded."""
        with suppress(OSError), self.disk_errors():
            step(self.failing)
            step(self.reference)

    def until_done(self, step: Callable[[Replica], object]) -> None:
        step(self.reference)
        for _ in range(2):
            with suppress(OSError), self.disk_errors():
                step(self.failing.reopened_if_failed())
                return
        step(self.failing.reopened_if_failed())

    # The steps.

    def batch(self) -> bytes:
        rng = self.rng
        producer, time = rng.choice((None, 1, 2)), self.times.pop()
        if producer is not None and rng.random() < 0.4:
            return build_marker(EndMarker(rng.random() < 0.3, 0), producer, 0, time)
        records = [Record(0, time, rng.choice(KEYS), bytes(rng.randrange(100)))] * rng.randint(1, 2)
        if producer is None:
            return build_batch(records)
        return build_batch(records, producer_id=producer, producer_epoch=0, attributes=TRANSACTIONAL_BIT)

    def append(self) -> None:
        batch = self.batch()
        self.once(lambda each: each.log.append(batch, self.epoch, NOW_MS, AppendOrigin.COORDINATOR))

    def append_large(self) -> None:
        batch = build_batch([Record(0, self.times.pop(), b"a", b"large")])

        def step(each: Replica) -> None:
            checked = validate_batch(batch, header_of(batch), each.log.rules, AppendOrigin.CLIENT, NOW_MS)
            each.log.append(
                batch, self.epoch, NOW_MS, checked=BatchFile(checked).write(each.log.files, each.log.path)
            )

        self.once(step)

    def follow(self) -> None:
        end = self.reference.log.log_end_offset
        leader = Replica(TopicSettings(), MemoryDisk()).log
        leader.truncate_fully_and_start_at(end)
        for _ in range(2):
            leader.append(self.batch(), self.epoch, NOW_MS, AppendOrigin.COORDINATOR)
        records = leader.read(end, EVERYTHING, EVERYTHING)
        self.once(lambda each: each.log.append_as_follower(records, NOW_MS))

    def elect(self) -> None:
        self.epoch += 1

    def read(self) -> None:
        with suppress(OSError), self.disk_errors():
            assert observable_state(self.failing.log) == observable_state(self.reference.log)

    def truncate(self) -> None:
        log = self.reference.log
        if not log.settings.is_compacted:
            offset = max(self.high_watermark, log.log_end_offset - self.rng.randrange(8))
            self.until_done(lambda each: each.log.truncate_to(offset))
            self.elect()

    def clean_up(self) -> None:
        log = self.reference.log
        self.high_watermark = log.log_end_offset
        if log.settings.is_compacted:
            self.until_done(Replica.compact)
        else:
            stable = log.producers.last_stable_offset(log.log_end_offset)
            offset = self.rng.choice(
                [0, *(header.base_offset for header, _ in batches_of(log) if header.base_offset <= stable)]
            )
            self.until_done(lambda each: each.log.increment_log_start_offset(offset))

    def restart(self) -> None:
        self.until_done(partial(Replica.restart, clean=self.rng.random() < 0.5))

    def lose_indexes(self) -> None:
        """Delete the index files while the broker is stopped, as operators sometimes do."""
        self.flush()
        for path in self.failing.disk.names:
            if path.endswith((".index", ".timeindex")):
                self.failing.disk.unlink(path)
        self.failing.log.abandon()
        self.until_done(partial(Replica.restart, clean=False))

    def flush(self) -> None:
        self.until_done(lambda each: each.log.flush())
        log = self.failing.log
        recovered = self.failing.opened(
            self.failing.disk.after_crash(), log.recovery_point, log.log_start_offset
        )
        # Truncated records may reappear, and a follower truncates them again.
        recovered.truncate_to(log.log_end_offset)
        assert observable_state(recovered) == observable_state(self.reference.log), "after a power cut"

    def run(self) -> None:
        others = (
            self.append_large,
            self.follow,
            self.elect,
            self.read,
            self.truncate,
            self.clean_up,
            self.restart,
            self.lose_indexes,
            self.flush,
        )
        for _ in range(STEPS):
            (self.append if self.rng.random() < 0.5 else self.rng.choice(others))()
        assert observable_state(self.failing.log) == observable_state(self.reference.log)
        self.flush()
        self.failing.log.abandon()
        if self.failing.disk.open_files:
            gc.collect()  # The traceback of a failed read refers to a slice, which pins its file.
        assert self.failing.disk.open_files == 0


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("part", range(3))
def test_log_with_disk_errors_matches_a_log_without(part: int) -> None:
    failures = 0
    for seed in range(part, SEEDS, 3):
        history = History(seed)
        try:
            history.run()
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
        failures += history.failures
    assert failures > SEEDS
