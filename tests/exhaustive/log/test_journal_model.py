"""Random changes of journaled logs, with a power cut or a kill before each of their disk operations.

Whatever was flushed must survive, and a record that a flushed truncation or deletion has removed must not return.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace

import pytest

from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.log.journaling import Journaling, append
from tests.support.log.log_contents import key_values
from tests.support.log.log_directories import SETTINGS, start_log_manager
from tests.support.seeds import seeded_random

TOPICS = "t", "u"
SMALL_SEGMENTS = replace(SETTINGS, segment_bytes=1_000)
STEPS = {"produce": 12, "flush": 2, "checkpoint": 2, "truncate": 2, "delete_records": 1, "recreate": 1}
CRASH_RATE = 0.15


@dataclass
class Expected:
    """The values by offset that a log must have, and those that it may have."""

    required: dict[int, bytes] = field(default_factory=dict)
    allowed: set[tuple[int, bytes]] = field(default_factory=set)


class History:
    def __init__(self, seed):
        self.rng = seeded_random(seed)
        self.disk = MemoryDisk()
        self.manager = start_log_manager(self.disk)
        self.journaling = Journaling(self.manager, blocks=self.rng.choice((4, 30)))
        self.expected = {topic: Expected() for topic in TOPICS}
        self.value_count = 0
        self.round_count = 0
        for topic in TOPICS:
            self.create(topic)
        self.disk.before = self.crash_sometimes

    def crash_sometimes(self, _operation):
        if self.rng.random() < CRASH_RATE:
            self.check(self.disk.after_crash(self.rng) if self.rng.random() < 0.8 else self.disk.after_kill())

    def check(self, image):
        image.before = lambda _: None
        manager = start_log_manager(image)
        assert not manager.offline
        for topic, expected in self.expected.items():
            log = manager.get(topic, 0)
            found = {offset: value for offset, _, value in key_values(log)} if log else {}
            assert expected.required.items() <= found.items() <= expected.allowed
            assert not (log and log.damage.offsets)

    def on_flushed(self, log):
        stored = {offset: value for offset, _, value in key_values(log)}
        self.expected[log.topic].required = {at: stored[at] for at in stored if at < log.flushed_offset}

    def create(self, topic):
        self.expected[topic].allowed.add((0, b"first"))
        self.on_flushed(self.journaling.new_log(topic, SMALL_SEGMENTS))
        self.expected[topic].allowed = {(0, b"first")}

    def produce(self, log):
        self.value_count += 1
        value = b"%d" % self.value_count + bytes(self.rng.randrange(100))
        self.expected[log.topic].allowed.add((log.log_end_offset, value))
        append(log, value)
        if self.journaling.fits(log):
            self.journaling.write_round(log)
            self.round_count += 1
            self.on_flushed(log)
        else:
            self.flush(log)

    def flush(self, log):
        self.journaling.flush(log)
        self.on_flushed(log)

    def checkpoint(self, _log):
        assert self.journaling.checkpoint()

    def truncate(self, log):
        offset = self.rng.randint(max(log.log_start_offset, log.log_end_offset - 4), log.log_end_offset)
        expected = self.expected[log.topic]
        expected.required = {at: value for at, value in expected.required.items() if at < offset}
        log.truncate_to(offset)
        self.manager.checkpoint_truncation(log)
        self.flush(log)
        expected.allowed = {(at, value) for at, value in expected.allowed if at < offset}

    def delete_records(self, log):
        offset = self.rng.randint(log.log_start_offset, log.log_end_offset)
        expected = self.expected[log.topic]
        expected.required = {at: value for at, value in expected.required.items() if at >= offset}
        log.increment_log_start_offset(offset)

    def recreate(self, log):
        self.expected[log.topic].required = {}
        self.manager.delete(log.topic, 0, self.rng.randbytes(16))
        self.create(log.topic)


@pytest.mark.slower(keep=3)
@pytest.mark.parametrize("seed", range(100))
def test_crash_keeps_flushed_records_and_revives_none(seed):
    history = History(seed)
    for step in history.rng.choices([*STEPS], STEPS.values(), k=80):
        getattr(history, step)(history.manager.get(history.rng.choice(TOPICS), 0))
    history.disk.before = lambda _: None
    history.check(history.disk.after_crash())
    assert history.round_count > 3
