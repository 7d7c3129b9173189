"""Keep what the cluster has deleted for the time of --keep, and then remove it from the manifest.

Segments, generations and groups' offsets each get the time at which a run first found them deleted.
"""

from __future__ import annotations

from collections.abc import Sequence

from pykbroker.tools.backups.manifest import Generation, Manifest, SavedOffset, SavedPartition


def mark_deleted_segments(generation: Generation, log_start_offsets: Sequence[int], now_ms: int) -> None:
    # The oldest record of a compacted topic may be the current value of its key.
    if generation.retention.is_compacted:
        return
    for partition, log_start_offset in zip(generation.partitions, log_start_offsets, strict=False):
        for segment in partition.segments:
            if segment.deleted_ms is None and segment.end_offset <= log_start_offset:
                segment.deleted_ms = now_ms


def replace_offsets(generation: Generation, offsets: Sequence[SavedOffset], now_ms: int) -> set[str]:
    """Give the generation these offsets, and mark its other ones as deleted. Return the groups that have just lost one."""
    present = {(each.group, each.partition) for each in offsets}
    absent = [each for each in generation.offsets if (each.group, each.partition) not in present]
    generation.offsets = [*offsets, *(each._replace(deleted_ms=each.deleted_ms or now_ms) for each in absent)]
    return {each.group for each in absent if each.deleted_ms is None}


def prune(manifest: Manifest, keep_since_ms: int) -> None:
    """Remove what was deleted before `keep_since_ms`."""
    manifest.generations = [
        each for each in manifest.generations if not has_expired(each.ended_ms, keep_since_ms)
    ]
    for generation in manifest.generations:
        generation.offsets = [
            each for each in generation.offsets if not has_expired(each.deleted_ms, keep_since_ms)
        ]
        for partition in generation.partitions:
            prune_segments(partition, keep_since_ms)


def prune_segments(partition: SavedPartition, keep_since_ms: int) -> None:
    kept = []
    for segment in partition.segments:
        if has_expired(segment.deleted_ms, keep_since_ms):
            # The log start offset is older if no run has completed since the deletion.
            partition.log_start_offset = max(partition.log_start_offset, segment.end_offset)
        else:
            kept.append(segment)
    partition.segments = kept


def has_expired(deleted_ms: int | None, keep_since_ms: int) -> bool:
    return deleted_ms is not None and deleted_ms < keep_since_ms
