"""The effective topic settings of this broker's partitions, and how changes reach them.

A topic's overrides take precedence over the broker's settings (config/topic.py). There may be very many topics, so
those with the same overrides share one resolved result.

One change can affect ten thousand partitions. The first batch of them is updated at once, and upkeep updates the rest
in further batches. A partition always gets the settings that are current at that moment, so the latest change wins.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from itertools import islice

import trio

from pykbroker.base.program_log import get_logger
from pykbroker.base.text.words import format_bytes
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.topic import resolve
from pykbroker.config.topic_settings import NEVER, TopicSettings
from pykbroker.server.partitions.partition import Partition
from wire.records.lz4_frames import is_level_ignored

logger = get_logger(__name__)

UPDATE_BATCH_SIZE = 200  # A batch of partitions takes a few milliseconds.
MAX_CACHED_SETTINGS = 1_000  # The number of distinct sets of overrides to cache.


class PartitionSettings:
    """Resolves topic settings and applies them to the open partitions, which `partitions_of` returns.

    Upkeep waits for the two events, and replaces each after it was set.

    Attributes:
        flush_times_changed: Set when the `flush.ms` of a topic has changed.
        has_outdated: Set when partitions are waiting for new settings.
        adjust: If set, returns the settings that a topic gets in place of its resolved ones (pykbroker/races).
    """

    def __init__(self, config: BrokerConfig, partitions_of: Callable[[str], Iterable[Partition]]) -> None:
        self._config = config
        self._partitions_of = partitions_of
        self._overrides: dict[str, Mapping[str, str]] = {}
        self._settings: dict[str, TopicSettings] = {}
        self._resolved: dict[frozenset[tuple[str, str]], TopicSettings] = {}  # Keyed by overrides.
        self._outdated: dict[Partition, None] = {}
        self._has_reported_lz4_level = False
        self.flush_times_changed = trio.Event()
        self.has_outdated = trio.Event()
        self.adjust: Callable[[str, TopicSettings], TopicSettings] | None = None

    def has_topic(self, topic: str) -> bool:
        return topic in self._settings

    def for_topic(self, topic: str) -> TopicSettings:
        """Return a topic's settings, or the broker's defaults for an unknown topic."""
        if topic not in self._settings:
            self.configure(topic, {})
        return self._settings[topic]

    def resolve(self, overrides: Mapping[str, str]) -> TopicSettings:
        """Return the effective settings of a topic with these overrides."""
        key = frozenset(overrides.items())
        settings = self._resolved.get(key)
        if settings is None:
            if len(self._resolved) >= MAX_CACHED_SETTINGS:
                self._resolved.clear()
            settings = self._resolved[key] = resolve(self._config, overrides)
        return settings

    def configure(self, topic: str, overrides: Mapping[str, str]) -> None:
        """Set a topic's overrides."""
        if self._overrides.get(topic) != overrides:  # A new controller sends all configurations again.
            self._set_overrides(topic, overrides)
            self.update_outdated()

    def reconfigure(self, config: BrokerConfig) -> None:
        """Apply a change of the broker's configuration."""
        self._config = config
        self._resolved.clear()
        for topic, overrides in self._overrides.items():
            self._set_overrides(topic, overrides)
        self.update_outdated()

    def refresh(self, topic: str) -> None:
        """Apply a topic's settings again, because the result of `adjust` has changed."""
        if topic in self._overrides:
            self._set_overrides(topic, self._overrides[topic])
            self.update_outdated()

    def forget(self, topic: str) -> None:
        """Forget a topic that has no replica on this broker any more."""
        self._overrides.pop(topic, None)
        self._settings.pop(topic, None)

    def _set_overrides(self, topic: str, overrides: Mapping[str, str]) -> None:
        before = self._settings.get(topic)
        settings = self.resolve(overrides)
        if self.adjust is not None:
            settings = self.adjust(topic, settings)
        self._overrides[topic] = overrides
        self._settings[topic] = settings
        if settings != before:
            self._outdated.update(dict.fromkeys(self._partitions_of(topic)))
            self._report_ignored_lz4_level(topic, settings)
        if before is not None and settings.retention_bytes != before.retention_bytes:
            self._report_single_segments(topic, settings)
        if settings.flush_ms != (NEVER if before is None else before.flush_ms):
            self.flush_times_changed.set()

    def _report_ignored_lz4_level(self, topic: str, settings: TopicSettings) -> None:
        """Warn only for the first topic, because the level may be a default for thousands."""
        if settings.compression_type != "lz4" or self._has_reported_lz4_level:
            return
        with suppress(ImportError, OSError):  # Startup reports a missing codec (assembly/late_imports.py).
            if is_level_ignored(settings.compression_lz4_level):
                self._has_reported_lz4_level = True
                logger.warning(
                    "Ignoring compression.lz4.level=%d of topic %s, and that of any other topic:"
                    " it needs cramjam 2.15 or later",
                    settings.compression_lz4_level,
                    topic,
                )

    def _report_single_segments(self, topic: str, settings: TopicSettings) -> None:
        """Warn if a new `retention.bytes` frees nothing of a log. A limit of 0 deletes even the last segment."""
        if settings.retention_bytes <= 0 or "delete" not in settings.cleanup_policy:
            return
        for partition in self._partitions_of(topic):
            segments = partition.log.segments
            if partition.is_leader and len(segments) == 1 and segments.active.size > settings.retention_bytes:
                logger.warning(
                    "retention.bytes=%d frees nothing of %s: its %s are one segment, and only whole segments are deleted."
                    " To free space now, lower retention.ms or delete records. For new records, lower segment.bytes",
                    settings.retention_bytes,
                    partition,
                    format_bytes(segments.active.size),
                )
                return

    def update_outdated(self) -> bool:
        """Update one batch of outdated partitions, and return whether more remain."""
        for partition in list(islice(self._outdated, UPDATE_BATCH_SIZE)):
            del self._outdated[partition]
            settings = self._settings.get(partition.topic)
            if settings is not None and not partition.closed:
                if settings.flush_ms != partition.settings.flush_ms:
                    self.flush_times_changed.set()
                partition.update_settings(settings)
        if self._outdated:
            self.has_outdated.set()
        return bool(self._outdated)
