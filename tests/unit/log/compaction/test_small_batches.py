"""The shortcut for small batches changes neither the result of a compaction pass nor its errors."""

from __future__ import annotations

from random import Random

import pytest

from pykbroker.log.batches.validate import AppendOrigin
from pykbroker.log.compaction import compaction_pass
from pykbroker.log.compaction.decisions import UncleanableError
from pykbroker.log.log import Log
from tests.support.log.compacting import compact
from tests.support.seeds import seeded_random
from wire.records.batch import HEADER_SIZE, TRANSACTIONAL_BIT, Codec, pack_header, read_header
from wire.records.key_offsets import KeyOffsets, SmallBatches
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch

SETTINGS = {"cleanup_policy": ("compact",), "min_cleanable_dirty_ratio": 0.0, "delete_retention_ms": 1}
RECORD = Record(0, 1000, b"k", b"v")
SIZE = len(build_batch([RECORD]))


def append_random_batches(log: Log, rng: Random) -> None:
    for number in range(30):
        keys = rng.choices(range(8), k=rng.choice((1, 1, 3)))
        records = [Record(0, 1000, b"%d" % key, rng.choice((b"v", b"w", None))) for key in keys]
        producer = {"producer_id": number, "producer_epoch": 0, "base_sequence": 0}
        transactional = producer | {"attributes": TRANSACTIONAL_BIT}
        options = rng.choice([{}] * 6 + [producer, transactional, {"codec": Codec.GZIP}])
        log.append(build_batch(records, **options), 0, 1000)
        if options is transactional:
            marker = build_marker(EndMarker(rng.random() < 0.5, 0), number, 0, 1000)
            log.append(marker, 0, 1000, AppendOrigin.COORDINATOR)
        if number % 15 == 14:
            log.roll_segment(log.log_end_offset, 1000)


@pytest.mark.parametrize("budget", [200, 1000])
@pytest.mark.parametrize("seed", range(5))
def test_shortcut_changes_no_segment(seed, budget, new_disk, open_log, monkeypatch) -> None:
    def run_passes() -> list[object]:
        disk = new_disk()
        log = open_log(disk, **SETTINGS)
        append_random_batches(log, seeded_random(seed))
        results = []
        while job := compact(log, 1000 + len(results), budget):
            segments = [disk.read(segment.handle.path) for segment in log.segments]
            results.append((job.end_offset, job.bytes_read, segments))
        return results

    with_shortcut = run_passes()
    monkeypatch.setattr(compaction_pass, "is_small_batch", lambda size, attributes: False)
    assert with_shortcut == run_passes()


def test_shortcut_changes_no_error(new_disk, open_log, monkeypatch) -> None:
    def error_of(position: int) -> object:
        log = open_log(new_disk(), **SETTINGS)
        for _ in range(4):
            log.append(build_batch([RECORD]), 0, 1000)
        log.roll_segment(4, 1000)
        log.segments[0].handle.open().pwritev([b"\x01"], 1, 2 * SIZE + position)
        try:
            compact(log, 1000)
        except UncleanableError as error:
            return repr(error), vars(error)
        return None

    with_shortcut = [error_of(position) for position in range(SIZE)]
    monkeypatch.setattr(compaction_pass, "is_small_batch", lambda size, attributes: False)
    assert with_shortcut == [error_of(position) for position in range(SIZE)]


def test_shortcut_leaves_the_last_batch_and_malformed_records_to_its_caller() -> None:
    batches = [build_batch([RECORD], base_offset=offset) for offset in range(5)]
    keys = KeyOffsets()
    added = SmallBatches(b"".join(batches), 0, 0, 5)
    added.add_keys(keys, 0, 1000)
    assert (added.position, added.next_offset) == (4 * SIZE, 4)

    body = batches[2][HEADER_SIZE:]
    batches[2] = pack_header(read_header(batches[2])._replace(count=2), [body]) + body
    skipped = SmallBatches(b"".join(batches), 0, 0, 5)
    skipped.skip_superseded(keys, 4, {})
    assert (skipped.position, skipped.next_offset) == (2 * SIZE, 2)
