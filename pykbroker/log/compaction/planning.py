"""The preparation of a compaction pass on the log's thread: whether one is due, and what it needs to know."""

from __future__ import annotations

from pykbroker.config.topic_settings import NEVER, TopicSettings
from pykbroker.log.compaction.compaction_pass import PassInput
from pykbroker.log.compaction.decisions import (
    CompactionPlan,
    PassSettings,
    SealedSegment,
    first_dirty_offset,
    plan_compaction,
)
from pykbroker.log.log import Log
from pykbroker.log.segments import segment_swap


def plan_for_log(log: Log, stable_offset: int, settings: TopicSettings, now_ms: int) -> CompactionPlan:
    """Decide whether `log` is due for compaction."""
    first_dirty = first_dirty_offset(log.cleaned_upto, log.log_start_offset, log.log_end_offset)
    return plan_compaction(sealed_segments(log, settings), first_dirty, stable_offset, settings, now_ms)


def sealed_segments(log: Log, settings: TopicSettings) -> list[SealedSegment]:
    """Describe all segments but the active one. Timestamps are read only if the compaction lag settings need them."""
    needs_largest = settings.min_compaction_lag_ms > 0
    needs_first = settings.max_compaction_lag_ms < NEVER
    sources: list[SealedSegment] = []
    for segment, following in zip(log.segments, log.segments[1:], strict=False):
        newest_ms = segment.retention_timestamp() if needs_largest else -1
        first_ms = segment.first_timestamp() if needs_first else -1
        sources.append(
            SealedSegment(segment.base_offset, segment.size, following.base_offset, newest_ms, first_ms)
        )
    return sources


def prepare_pass(
    log: Log, plan: CompactionPlan, *, budget: int, now_ms: int, unique: bytes, all_in_sync: bool = True
) -> PassInput:
    """Describe a pass. `unique` are random bytes for its file names. Flush the log after planning, and before this."""
    log.finish_swap()
    producers = log.producers.entries.items()
    sources = [
        each for each in sealed_segments(log, log.settings) if each.next_base <= plan.first_uncleanable
    ]
    return PassInput(
        directory=log.path,
        suffix=segment_swap.pass_suffix(unique),
        sources=sources,
        first_dirty=plan.first_dirty,
        settings=PassSettings(
            segment_bytes=log.settings.segment_bytes,
            segment_index_bytes=log.settings.segment_index_bytes,
            index_interval_bytes=log.settings.index_interval_bytes,
            delete_retention_ms=log.settings.delete_retention_ms,
        ),
        last_offsets={key: entry.batches[-1].last_offset for key, entry in producers if entry.batches},
        epochs={key: entry.epoch for key, entry in producers if not entry.batches},
        # A transaction with records in the sources may have its abort marker in a later segment.
        aborted=[entry for segment in log.segments for entry in segment.aborted],
        snapshot_paths=log.snapshot_paths(plan.first_uncleanable),
        budget=budget,
        now_ms=now_ms,
        all_in_sync=all_in_sync,
    )
