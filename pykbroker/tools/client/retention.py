"""What a topic's retention would delete of the records that a command is about to write.

A broker deletes whole segments, so a record may outlive the limits. When that ends depends on later writes, so every
record beyond a limit counts as lost.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import NamedTuple

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.text.words import format_bytes, parse_list
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.config_requests import describe_topic_configs
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_chunks import RecordChunk
from wire.records.json_lines import LOG_APPEND_TIME

UNLIMITED = -1
DEFAULT_RETENTION_MS = 7 * 86_400_000
RETENTION_SETTINGS = ("cleanup.policy", "retention.ms", "retention.bytes")


class Retention(NamedTuple):
    """The limits in effect for each partition of a topic. A negative one is unlimited."""

    max_age_ms: int
    max_bytes: int
    is_compacted: bool

    @classmethod
    def from_settings(cls, settings: Mapping[str, str]) -> Retention:
        """Read a topic's settings. Those that are missing have Kafka's defaults."""
        policies = parse_list(settings.get("cleanup.policy", "delete"))
        is_compacted = "compact" in policies
        if "delete" not in policies:
            return cls(UNLIMITED, UNLIMITED, is_compacted)
        max_age_ms = int(settings.get("retention.ms", DEFAULT_RETENTION_MS))
        return cls(max_age_ms, int(settings.get("retention.bytes", UNLIMITED)), is_compacted)


class WouldExpire(CommandError):
    """Retention would delete records soon after they are written. `setting` is the limit that they exceed."""

    def __init__(self, message: str, setting: str) -> None:
        super().__init__(message)
        self.setting = setting


class RetentionCheck:
    """Checks the chunks for one topic, before they are written. `settings` are that topic's, which need not exist yet."""

    def __init__(self, topic: str, settings: Mapping[str, str], limit_note: str = "") -> None:
        """`limit_note` follows the limit in a message."""
        self._topic = topic
        self._retention = Retention.from_settings(settings)
        if settings.get("message.timestamp.type") == LOG_APPEND_TIME:
            self._retention = self._retention._replace(max_age_ms=UNLIMITED)
        self._limit_note = limit_note
        self._now_ms = SystemClock().now_ms()
        self._sizes = Counter[int]()

    @classmethod
    def for_topic(cls, cluster: Cluster, topic: str) -> RetentionCheck:
        """Check against the settings of an existing topic, or Kafka's defaults if the user may not read those."""
        try:
            settings = describe_topic_configs(
                cluster, [topic], [*RETENTION_SETTINGS, "message.timestamp.type"]
            )
        except CommandError as error:
            if not error.is_unauthorized:
                raise
            return cls(
                topic, {}, " (Kafka's default; reading the topic's own needs the DESCRIBE_CONFIGS permission)"
            )
        return cls(topic, settings.get(topic, {}))

    @property
    def limits_size(self) -> bool:
        return self._retention.max_bytes >= 0

    def add(self, partition: int, chunk: RecordChunk) -> None:
        """Raise WouldExpire if the chunk is too old, or if the partition's chunks have become too large."""
        max_age_ms, max_bytes, _ = self._retention
        if chunk.is_aborted:
            return

        if max_age_ms >= 0 and chunk.has_record_before(self._now_ms - max_age_ms):
            raise WouldExpire(
                f"some records are older than retention.ms={max_age_ms}{self._limit_note}, so topic"
                f" {self._topic} would delete them",
                "retention.ms",
            )

        if self.limits_size:
            self._sizes[partition] += chunk.size
            if self._sizes[partition] > max_bytes:
                raise WouldExpire(
                    f"the records for partition {partition} exceed retention.bytes={max_bytes}"
                    f" ({format_bytes(max_bytes)}), so topic {self._topic} would delete the first of them",
                    "retention.bytes",
                )
