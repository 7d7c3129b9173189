"""A truncation that was prepared in steps leaves the same producer state as one that was not, and reads little itself."""

from __future__ import annotations

import random

import pytest

from pykbroker.log import truncation_replay
from pykbroker.log.producers import ProducerStateManager
from pykbroker.testing.simulated.disk import MemoryDisk
from wire.records.batch import PREFIX, TRANSACTIONAL_BIT
from wire.records.markers import EndMarker, build_marker
from wire.records.record import Record, build_batch


@pytest.fixture(autouse=True)
def short_steps(monkeypatch):
    monkeypatch.setattr(truncation_replay, "STEP_BYTES", 200)


def append_random(logs, rng, count):
    """Append the same batches, transaction markers and compaction gaps to all logs."""
    for _ in range(count):
        offset, producer_id = logs[0].log_end_offset + rng.choice([0, 0, 0, 1, 3]), rng.randrange(20)
        batch = build_batch(
            [Record(index, 1000, b"k", b"v") for index in range(rng.randint(1, 3))],
            producer_id=producer_id,
            producer_epoch=0,
            base_sequence=rng.randrange(1000),
            attributes=TRANSACTIONAL_BIT,
        )
        if rng.random() < 0.3:
            batch = build_marker(EndMarker(rng.random() < 0.5, 0), producer_id, 0, 1000)
        for log in logs:
            log.append_as_follower(PREFIX.pack(offset, len(batch) - 12, 0) + batch[PREFIX.size :], 0)


@pytest.mark.parametrize("seed", range(10))
def test_steps_do_not_change_the_result(open_log, seed):
    rng = random.Random(seed)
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


def test_no_call_replays_more_than_a_step(open_log, monkeypatch):
    log, counts, replay = open_log(MemoryDisk(), index_interval_bytes=100), [0], ProducerStateManager.replay
    append_random([log], random.Random(0), 100)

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
