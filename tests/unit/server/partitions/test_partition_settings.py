"""Model test of how changed settings reach the partitions, a batch at a time."""

from __future__ import annotations

from dataclasses import replace
from random import Random

import pytest
import trio

from pykbroker.config.broker import BrokerConfig
from pykbroker.config.topic_settings import NEVER, TopicSettings
from pykbroker.server.partitions import partition_settings
from pykbroker.server.partitions.partition_settings import PartitionSettings
from tests.support.random_histories import run_history
from tests.support.seeds import seeded_random

BATCH_SIZE, NAMES = 2, ("a", "b")


class FakePartition:
    def __init__(self, topic: str, settings: TopicSettings, updated: list[FakePartition]) -> None:
        self.topic, self.settings, self.closed, self._updated = topic, settings, False, updated

    def update_settings(self, settings: TopicSettings) -> None:
        assert not self.closed
        self.settings = settings
        self._updated.append(self)


class History:
    def __init__(self, rng: Random) -> None:
        self.rng, self.default_ms = rng, 1_000
        self.open: dict[str, list[FakePartition]] = {name: [] for name in NAMES}
        self.settings = PartitionSettings(BrokerConfig({"log.retention.ms": "1000"}), self.open.__getitem__)
        self.settings.adjust = lambda topic, settings: replace(settings, segment_ms=self.segment_ms[topic])
        self.segment_ms = dict.fromkeys(NAMES, 1)
        self.overrides: dict[str, dict[str, str]] = {}
        self.updated: list[FakePartition] = []
        self.flush_ms: dict[object, int] = {}

    def open_partition(self) -> None:
        name = self.rng.choice(NAMES)
        self.overrides.setdefault(name, {})
        self.open[name].append(partition := FakePartition(name, self.settings.for_topic(name), self.updated))
        self.flush_ms[partition] = partition.settings.flush_ms

    def close_partitions(self) -> None:
        name = self.rng.choice(NAMES)
        for _ in range(min(self.rng.randint(1, 4), len(self.open[name]))):
            self.open[name].pop().closed = True
        if not self.open[name]:
            self.settings.forget(name)
            self.overrides.pop(name, None)

    def configure_topic(self) -> None:
        name, keys = (
            self.rng.choice(NAMES),
            self.rng.sample(("retention.ms", "flush.ms"), self.rng.randint(0, 2)),
        )
        self.overrides[name] = {key: self.rng.choice("56") for key in keys}
        self.settings.configure(name, self.overrides[name].copy())

    def configure_broker(self) -> None:
        self.default_ms += 1
        self.settings.reconfigure(BrokerConfig({"log.retention.ms": str(self.default_ms)}))

    def adjust(self) -> None:
        self.segment_ms[name := self.rng.choice(NAMES)] += 1
        self.settings.refresh(name)

    def run_upkeep(self) -> None:
        if self.settings.has_outdated.is_set():
            self.settings.has_outdated = trio.Event()
            assert self.settings.update_outdated() == self.settings.has_outdated.is_set()

    def expected(self, name: str) -> tuple[int, int, int]:
        overrides = self.overrides[name]
        retention_ms, flush_ms = (
            overrides.get("retention.ms", self.default_ms),
            overrides.get("flush.ms", NEVER),
        )
        return int(retention_ms), int(flush_ms), self.segment_ms[name]

    def check(self) -> None:
        partitions = [each for name in NAMES for each in self.open[name]]
        assert [self.settings.has_topic(name) for name in NAMES] == [name in self.overrides for name in NAMES]
        assert len(self.updated) <= BATCH_SIZE
        for each in partitions if not self.settings.has_outdated.is_set() else self.updated:
            settings = each.settings
            assert (settings.retention_ms, settings.flush_ms, settings.segment_ms) == self.expected(
                each.topic
            )
        flush_ms = {each: each.settings.flush_ms for each in partitions}
        flush_ms |= {name: self.expected(name)[1] for name in self.overrides}
        has_changed = any(value != self.flush_ms.get(key, NEVER) for key, value in flush_ms.items())
        assert self.settings.flush_times_changed.is_set() == has_changed
        self.settings.flush_times_changed, self.flush_ms = trio.Event(), flush_ms
        self.updated.clear()


@pytest.mark.parametrize("seed", range(3))
async def test_every_open_partition_ends_up_with_the_latest_settings(
    monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    monkeypatch.setattr(partition_settings, "UPDATE_BATCH_SIZE", BATCH_SIZE)
    monkeypatch.setattr(partition_settings, "MAX_CACHED_SETTINGS", 3)
    history = History(seeded_random(seed))
    steps = {
        history.open_partition: 5,
        history.close_partitions: 2,
        history.configure_topic: 3,
        history.configure_broker: 1,
        history.adjust: 1,
        history.run_upkeep: 8,
    }
    await run_history(history.rng, steps, 200, history.check)
    assert len(history.settings._resolved) <= 3


@pytest.mark.parametrize(
    ("version", "codec", "level", "warnings"),
    [
        ("2.9.0", "lz4", 12, 1),
        ("2.14.0", "lz4", 3, 1),
        ("2.15.0", "lz4", 12, 0),
        ("2.9.0", "lz4", 9, 0),
        ("2.9.0", "producer", 12, 0),
    ],
)
def test_lz4_level_that_cramjam_ignores_is_reported_once(
    monkeypatch, caplog, version, codec, level, warnings
):
    monkeypatch.setattr("cramjam.__version__", version)
    settings = PartitionSettings(BrokerConfig({"compression.lz4.level": str(level)}), lambda topic: ())
    for topic in NAMES:
        settings.configure(topic, {"compression.type": codec})
    assert caplog.text.count(f"Ignoring compression.lz4.level={level} of topic") == warnings
