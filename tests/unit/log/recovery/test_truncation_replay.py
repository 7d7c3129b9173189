"""A truncation that was prepared in steps leaves the same producer state as one that was not, and reads little itself."""

from __future__ import annotations

import pytest

from pykbroker.log.recovery import truncation_replay
from pykbroker.log.state.producers import ProducerStateManager
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.log.compacting import compact
from tests.support.seeds import seeded_random
from wire.records.batch import PREFIX, TRANSACTIONAL_BIT
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch

COMPACTED = {"cleanup_policy": ("compact",), "min_cleanable_dirty_ratio": 0.0, "delete_retention_ms": 0}


@pytest.fixture(autouse=True)
def short_steps(monkeypatch):
    monkeypatch.setattr(truncation_replay, "STEP_BYTES", 200)


def append_random(logs, rng, count, producers=20):
    """Append the same batches, transaction markers and compaction gaps to all logs."""
    for _ in range(count):
        offset, producer_id = logs[0].log_end_offset + rng.choice([0, 0, 0, 1, 3]), rng.randrange(producers)
        batch = build_batch(
            [Record(index, 1000, b"k", b"v") for index in range(rng.randint(1, 3))],
            producer_id=producer_id,
            producer_epoch=0,
            base_sequence=rng.randrange(1000),
            attributes=TRANSACTIONAL_BIT,
        )
        if rng.random() < 0.2:
            batch = build_batch([Record(0, 1000, b"%d" % offset, b"survives compaction")])
        elif rng.random() < 0.3:
            batch = build_marker(EndMarker(rng.random() < 0.5, 0), producer_id, 0, 1000)
        for log in logs:
            log.append_as_follower(PREFIX.pack(offset, len(batch) - 12, 0) + batch[PREFIX.size :], 0)


@pytest.mark.parametrize("seed", range(10))
def test_steps_do_not_change_the_result(open_log, seed):
    rng = seeded_random(seed)
    settings = {"segment_bytes": rng.choice([1500, 1 << 20]), "index_interval_bytes": 100}
    logs = prepared, plain = open_log(MemoryDisk(), **settings), open_log(MemoryDisk(), **settings)
    for _ in range(4):
        append_random(logs, rng, 30)
        offset = rng.randrange(plain.log_end_offset)
        # The steps may be incomplete, or belong to a truncation that a new leader has made unnecessary.
        planned = rng.choice([offset, rng.randrange(plain.log_end_offset)])
        for _ in range(rng.choice([2, 100])):
            prepared.prepare_truncation(planned)
        for log in logs:
            log.truncate_to(offset)
        assert prepared.producers.encode() == plain.producers.encode()
        assert prepared.producers.ongoing == plain.producers.ongoing


@pytest.mark.slower(keep=2)
@pytest.mark.parametrize("seed", range(10))
def test_compaction_between_steps_does_not_change_the_result(open_log, seed):
    """A prepared state may have an open transaction whose marker the compaction removes."""
    rng = seeded_random(seed)
    settings = COMPACTED | {"segment_bytes": 3000, "index_interval_bytes": 100}
    logs = prepared, plain = open_log(MemoryDisk(), **settings), open_log(MemoryDisk(), **settings)
    append_random(logs, rng, 60)
    offset = plain.segments[1].base_offset - 1
    for _ in range(rng.randint(1, 6)):
        assert prepared.prepare_truncation(offset)
    for now_ms in range(10_000, 50_000, 10_000):
        append_random(logs, rng, 60)
        for log in logs:
            assert compact(log, now_ms)
    for log in logs:
        log.truncate_to(offset)
    assert prepared.producers.encode() == plain.producers.encode()


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("seed", range(20))
def test_truncation_into_compacted_segments_reopens_no_earlier_transaction(open_log, seed):
    rng = seeded_random(seed)
    logs = compacted, whole = open_log(MemoryDisk(), segment_bytes=600, **COMPACTED), open_log(MemoryDisk())
    for now_ms in range(10_000, 50_000, 10_000):
        append_random(logs, rng, 80, producers=3)
        # No pass is due while an early transaction stays open.
        while not compact(compacted, now_ms, stable_offset=min(whole.producers.ongoing, default=None)):
            assert whole.producers.ongoing
            append_random(logs, rng, 10, producers=3)
    while compacted.log_end_offset > 50:
        compacted.truncate_to(compacted.log_end_offset - rng.randint(1, 20))
        whole.truncate_to(compacted.log_end_offset)
        starts = {producer_id: start for start, producer_id in whole.producers.ongoing.items()}
        for start, producer_id in compacted.producers.ongoing.items():
            assert start >= starts[producer_id]  # It is later if the first batches were removed.


def test_no_call_replays_more_than_a_step(open_log, monkeypatch):
    log, counts, replay = open_log(MemoryDisk(), index_interval_bytes=100), [0], ProducerStateManager.replay
    append_random([log], seeded_random(0), 100)

    def count(*arguments):
        counts[-1] += 1
        replay(*arguments)

    monkeypatch.setattr(ProducerStateManager, "replay", count)
    offset = log.log_end_offset - 1
    while log.prepare_truncation(offset):
        counts.append(0)
    log.truncate_to(offset)
    assert sum(counts) == 99
    assert max(counts) < 10
