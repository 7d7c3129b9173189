"""Find damaged segments during a backup, while the cluster may still have their records.

Reading the whole backup would take too long for a run that copies little. So a run verifies:

- The last segment of each partition that has new records. Records are appended only to a segment that the same run has
  verified or created, so a large segment is not read, and a new one follows it.
- A share of the others, beginning with those that were verified longest ago. The share grows with the time since the last
  run, so that each segment is read about once in PERIOD_MS, however often the backup runs.

Example: a backup of 70 GB runs every night, and verifies 10 GB each time.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from pykbroker.base.partition_ids import TopicPartition
from pykbroker.tools.backups.folder import BackupFolder
from pykbroker.tools.backups.manifest import Manifest

PERIOD_MS = 7 * 86_400_000
MIN_SHARE_BYTES = 8 * 1024 * 1024
MAX_REOPENED_BYTES = 8 * 1024 * 1024


def find_damage(
    folder: BackupFolder,
    manifest: Manifest,
    ends: Mapping[TopicPartition, int],
    now_ms: int,
    show_progress: Callable[[str], None],
) -> set[str]:
    """Set `damage` and `verified_ms` of this run's segments. Return the newly damaged files."""
    reopened = set()
    for generation in manifest.current_generations().values():
        for number, partition in enumerate(generation.partitions):
            has_new_records = ends.get((generation.topic, number), 0) > partition.end_offset
            if has_new_records and partition.segments and partition.segments[-1].size < MAX_REOPENED_BYTES:
                reopened.add(folder.segment_path(generation, number, partition.segments[-1]))

    listed = sorted(folder.listed_segments(manifest), key=lambda each: each.segment.verified_ms)
    total_bytes = sum(each.segment.size for each in listed)
    elapsed_ms = now_ms - (manifest.saved_ms or now_ms)
    remaining_bytes = max(MIN_SHARE_BYTES, total_bytes * elapsed_ms // PERIOD_MS)

    found = set()
    for path, generation, segment in listed:
        if remaining_bytes > 0 or path in reopened or not folder.has_segment(path, segment):
            show_progress(f"{generation.topic}: verifying the saved records")
            damage = folder.damage_of(path, segment)
            if damage is not None and segment.damage is None:
                found.add(path)
            segment.damage = damage
            segment.verified_ms = now_ms
            remaining_bytes -= segment.size
    return found
