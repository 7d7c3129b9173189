"""What the size limit has done, for the log and the metrics.

A runaway producer causes many deletions a second, so they are logged as one line per topic and minute.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Hashable
from typing import Generic, TypeVar

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.program_log import RepetitionCounter, get_logger
from pykbroker.base.text.words import format_bytes, pluralize
from pykbroker.core.size_limit import SETTING
from pykbroker.server.partitions.directory_space import DirectorySpace
from pykbroker.server.partitions.partition import Partition

logger = get_logger(__name__.removesuffix(".reports"))

LOG_INTERVAL_S = 60.0
RECENT_S = 900.0  # The metrics show an event for this long, so that no scrape misses it.

Key = TypeVar("Key", bound=Hashable)


class RecentEvents(Generic[Key]):
    """The keys that were recorded within the last `duration_s`."""

    def __init__(self, duration_s: float) -> None:
        self._duration_s = duration_s
        self._expiry: dict[Key, float] = {}  # earliest first

    def record(self, key: Key) -> None:
        self._expiry.pop(key, None)
        self._expiry[key] = trio.current_time() + self._duration_s

    def current(self) -> Collection[Key]:
        now = trio.current_time()
        while self._expiry and self._expiry[oldest := next(iter(self._expiry))] <= now:
            del self._expiry[oldest]
        return self._expiry.keys()


class GroupLosses:
    """The partitions that have lost records, and the groups that had not read them (api/groups/overtaken_groups.py).

    Attributes:
        unchecked: The partitions whose groups have not been checked since their last deletion.
        recent: The group and the topic of each recent loss.
    """

    def __init__(self) -> None:
        self.unchecked: dict[Partition, None] = {}
        self.has_unchecked = trio.Event()
        self.recent: RecentEvents[tuple[str, str]] = RecentEvents(RECENT_S)

    def add_partition(self, partition: Partition) -> None:
        self.unchecked[partition] = None
        self.has_unchecked.set()

    async def take_unchecked(self) -> list[Partition]:
        await self.has_unchecked.wait()
        partitions = list(self.unchecked)
        self.unchecked = {}
        self.has_unchecked = trio.Event()
        return partitions

    def record_loss(self, group: str, topic: str, record_count: int) -> None:
        """Log a loss, unless it continues a recent one."""
        if (group, topic) not in self.recent.current():
            logger.warning(
                "Group %s has lost up to %s of topic %s: %s has deleted them, and the group had not committed them",
                group,
                pluralize(record_count, "unread record"),
                topic,
                SETTING,
            )
        self.recent.record((group, topic))


class LimitReports:
    """The events of one log directory.

    Attributes:
        deleted_bytes: The total since the broker started.
        trimmed: The topics that have lost records recently.
    """

    def __init__(self, space: DirectorySpace, group_losses: GroupLosses, clock: Clock) -> None:
        self.deleted_bytes = 0
        self.trimmed: RecentEvents[str] = RecentEvents(RECENT_S)
        self._space = space
        self._group_losses = group_losses
        self._failures = RepetitionCounter(clock.monotonic_ms)
        self._unlogged_bytes: Counter[str] = Counter()
        self._logged: RecentEvents[str] = RecentEvents(LOG_INTERVAL_S)

    def record_deletion(self, partition: Partition, byte_count: int) -> None:
        self.deleted_bytes += byte_count
        self.trimmed.record(partition.topic)
        self._unlogged_bytes[partition.topic] += byte_count
        self._group_losses.add_partition(partition)

    def log_deletions(self, limit_bytes: int) -> None:
        for topic in sorted(self._unlogged_bytes.keys() - self._logged.current()):
            self._logged.record(topic)
            logger.warning(
                "Deleted the oldest %s of topic %s: log directory %s has reached %s=%d. %s",
                format_bytes(self._unlogged_bytes.pop(topic)),
                topic,
                self._space.path,
                SETTING,
                limit_bytes,
                self._space.describe_main_writer(),
            )

    def log_block(self, topic: str, is_overdue: bool, size_bytes: int, limit_bytes: int) -> None:
        if is_overdue:
            reason = "the topic's oldest records have another leader, are uncommitted, or follow an open transaction"
        else:
            reason = "the directory is filled by topics that are compacted or internal, or have unlimited retention"
        logger.error(
            "Rejecting the records of topic %s (KAFKA_STORAGE_ERROR): log directory %s has %s, which exceeds %s=%d, and %s."
            " %s. Raise the limit, or delete records",
            topic,
            self._space.path,
            format_bytes(size_bytes),
            SETTING,
            limit_bytes,
            reason,
            self._space.describe_main_writer(),
        )

    def log_failure(self, partition: Partition, error: OSError) -> None:
        if self._failures.count(error.errno):
            logger.error("Failed to delete the oldest segments of %s: %s", partition, error)

    def log_unblock(self) -> None:
        logger.warning("Log directory %s accepts the records of all topics again", self._space.path)
