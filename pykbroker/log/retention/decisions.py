"""The retention rules: which of a log's oldest segments to delete. Kafka counterpart: UnifiedLog.deleteOldSegments.

Segments are deleted oldest first, until one has to stay. Three rules apply in this order, each to what the previous one
left:

1. The segment is below the log start offset, after DeleteRecords or a deletion that a crash interrupted.
2. The log still has retention.bytes without the segment.
3. The segment's newest record is older than retention.ms. If records may lack timestamps, its file must be as old.
   timestamp_check.py checks the timestamps of a segment that would otherwise wait long for that.

Rules 2 and 3 apply only if cleanup.policy includes `delete`, and a limit of -1 disables its rule. A follower applies only
rule 1, and so deletes what its leader has deleted. On a follower or a full disk, that includes the last segment. (In Kafka
each replica uses its own clock, so one with a wrong clock loses the records for everyone when it becomes the leader.)

Nothing at or above the high watermark is deleted, or the log would start at an offset that consumers cannot read yet.
To delete the active segment, the log first rolls a new one, so that offsets continue. The other segments are deleted before
that, because the roll needs free space. If the high watermark cannot advance, the log start offset moves up to it within
an expired segment. Followers with full disks can then delete their part, and rejoin the ISR.

A quarantine file is deleted when rule 3 applies to its modification time, or when retention.bytes is set and the log
start offset has passed its records.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import accumulate, pairwise
from typing import NamedTuple, Protocol

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.log.log import DELETE_BATCH_SIZE, Log
from pykbroker.log.segments.quarantine import QuarantineFile
from pykbroker.log.segments.segment import LogSegment

CHECK_MARGIN_MS = 600_000  # no timestamp check is needed if the file's age will expire the segment this soon


class RetentionSegment(Protocol):
    """What retention needs to know about a segment. Timestamps are read from disk only if they decide the outcome."""

    base_offset: int
    size: int
    max_timestamp: int
    """The largest timestamp that is known without reading the disk."""

    def retention_timestamp(self) -> int:
        """Return the time (ms) from which the segment's age counts, which is at least `max_timestamp`."""


class RetentionBreach(NamedTuple):
    """The base offsets of segments that one rule deletes. `next_offset` is the log start offset afterwards."""

    bases: tuple[int, ...]
    next_offset: int
    reason: str


def find_breaches(
    segments: Sequence[RetentionSegment],
    log_start_offset: int,
    log_end_offset: int,
    high_watermark: int,
    settings: TopicSettings,
    now_ms: int,
    is_leader: bool = True,
    is_disk_full: bool = False,
) -> list[RetentionBreach]:
    """Return the segments to delete, at most DELETE_BATCH_SIZE, and change nothing. `segments` ends with the active one."""
    ends = [*(segment.base_offset for segment in segments[1:]), log_end_offset]
    deletable = sum(end <= high_watermark for end in ends)
    if deletable == len(segments) and not segments[-1].size:
        deletable -= 1  # a log needs a segment, and this one is already empty
    deletable = min(deletable, DELETE_BATCH_SIZE)
    result: list[RetentionBreach] = []
    deleted = 0

    def apply_rule(is_breached: Callable[[int], bool], reason: str) -> None:
        nonlocal deleted
        first = deleted
        while deleted < deletable and is_breached(deleted):
            deleted += 1
        if deleted > first:
            bases = tuple(segment.base_offset for segment in segments[first:deleted])
            result.append(RetentionBreach(bases, ends[deleted - 1], reason))

    def is_below_log_start(index: int) -> bool:
        is_active = index == len(segments) - 1
        if is_active and is_leader and not is_disk_full:
            return False
        return ends[index] <= log_start_offset

    apply_rule(is_below_log_start, f"log start offset {log_start_offset} breach")
    if not is_leader or "delete" not in settings.cleanup_policy:
        return result
    if settings.retention_bytes >= 0 and deleted < len(segments):
        cumulative = list(accumulate(segment.size for segment in segments[deleted:]))
        first = deleted
        excess = cumulative[-1] - settings.retention_bytes
        apply_rule(
            lambda index: cumulative[index - first] <= excess,
            f"log retention size {settings.retention_bytes} breach",
        )
    if settings.retention_ms >= 0:
        oldest_ms = now_ms - settings.retention_ms
        apply_rule(
            lambda index: (
                segments[index].max_timestamp < oldest_ms
                and segments[index].retention_timestamp() < oldest_ms
            ),
            f"log retention time {settings.retention_ms}ms breach",
        )
    return result


def has_nothing_to_delete(log: Log, now_ms: int) -> bool:
    """Return True if a cheap check shows that there is nothing to delete, as it does for nearly all logs."""
    return (
        len(log.segments) == 1
        and not (log.files_to_delete or log.quarantine)
        and is_sole_segment_retained(log.segments[0], log.settings, now_ms)
    )


def is_sole_segment_retained(segment: RetentionSegment, settings: TopicSettings, now_ms: int) -> bool:
    """Return True if a log's only segment certainly stays."""
    if not segment.size or "delete" not in settings.cleanup_policy:
        return True
    is_young = settings.retention_ms < 0 or segment.max_timestamp >= now_ms - settings.retention_ms
    return is_young and settings.retention_bytes != 0  # only a limit of 0 bytes deletes the only segment


def delete_old_segments(
    log: Log, high_watermark: int, now_ms: int, is_leader: bool = True, is_disk_full: bool = False
) -> list[RetentionBreach]:
    """Remove the expired segments from the log, and return them. Their files wait in `log.files_to_delete`.

    There may be more to delete afterwards. After an OSError, the next call continues where this one stopped.
    """
    result = find_breaches(
        log.segments,
        log.log_start_offset,
        log.log_end_offset,
        high_watermark,
        log.settings,
        now_ms,
        is_leader,
        is_disk_full,
    )
    if result:
        next_offset = result[-1].next_offset
        if next_offset == log.log_end_offset and log.segments.active.size:
            log.increment_log_start_offset(log.segments.active.base_offset)
            log.roll_segment(next_offset, now_ms, saves_space=is_disk_full)
        log.increment_log_start_offset(next_offset)
    return result


def delete_committed_part(log: Log, high_watermark: int, now_ms: int) -> RetentionBreach | None:
    """If a leader's first segment has expired but is not all committed, raise the log start offset to the high watermark."""
    start = log.log_start_offset
    end = log.log_end_offset
    if not start < high_watermark < end:
        return None
    breaches = find_breaches(
        log.segments,
        log_start_offset=start,
        log_end_offset=end,
        high_watermark=end,  # as if all records were committed
        settings=log.settings,
        now_ms=now_ms,
    )
    if not breaches or breaches[-1].next_offset <= high_watermark:
        return None
    log.increment_log_start_offset(high_watermark)
    return breaches[-1]


def expired_quarantine(log: Log, now_ms: int) -> list[QuarantineFile]:
    """Return the quarantine files whose records retention would have deleted by now."""
    settings = log.settings
    if "delete" not in settings.cleanup_policy:
        return []
    expired = []
    for file in log.quarantine:
        if file.end_offset is None:
            continue  # Versions up to 1.2.0 recorded none, and their files stay.
        breaches_time = 0 <= settings.retention_ms < now_ms - file.modified_ms
        breaches_size = settings.retention_bytes >= 0 and file.end_offset <= log.log_start_offset
        if breaches_time or breaches_size:
            expired.append(file)
    return expired


def needs_timestamp_check(log: Log, now_ms: int) -> bool:
    """Return whether the oldest segment has expired by its timestamps but not by its file, and is not checked yet."""
    settings = log.settings
    segment = log.segments[0]
    if "delete" not in settings.cleanup_policy or settings.retention_ms < 0 or not segment.size:
        return False
    # A log directory move writes new files, which must not restart a short retention time.
    margin_ms = min(CHECK_MARGIN_MS, settings.retention_ms // 10)
    return _is_old_in_a_new_file(segment, now_ms - settings.retention_ms, margin_ms)


def segment_to_check_for_compaction(log: Log, now_ms: int) -> LogSegment | None:
    """Return the segment at which min.compaction.lag.ms stops the cleaner, if a timestamp check may show that it is old."""
    settings = log.settings
    if not settings.is_compacted or settings.min_compaction_lag_ms <= 0:
        return None
    oldest_ms = now_ms - settings.min_compaction_lag_ms
    for segment, following in pairwise(log.segments):
        if following.base_offset > log.cleaned_upto and segment.retention_timestamp() > oldest_ms:
            return segment if _is_old_in_a_new_file(segment, oldest_ms, CHECK_MARGIN_MS) else None
    return None


def _is_old_in_a_new_file(segment: LogSegment, oldest_ms: int, margin_ms: int) -> bool:
    if segment.timestamps_checked_upto in (0, segment.size):
        return False
    is_old = 0 <= segment.largest_timestamp() < oldest_ms
    return is_old and segment.modified_ms() > oldest_ms + margin_ms
