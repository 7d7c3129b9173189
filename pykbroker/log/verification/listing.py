"""What the file names and the checkpoints say about a log, without reading its segments."""

from __future__ import annotations

import os
import re
from collections import defaultdict

from pykbroker.base.machine.files import Files
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.log import checkpoints
from pykbroker.log.directories.log_names import parse_log_name
from pykbroker.log.flushing.segment_ends import END_SUFFIX, SegmentEnds
from pykbroker.log.recovery.missing_segments import orphaned_indexes
from pykbroker.log.segments.segment import LOG_SUFFIX
from pykbroker.log.segments.segment_swap import CLEANED_SUFFIX, SWAP_SUFFIX
from pykbroker.log.state.damage_marker import DamageMarker
from pykbroker.log.state.producers import SNAPSHOT_SUFFIX

OFFSET_FILE = re.compile(r"([0-9]{20})(\..+)")


def find_logs(files: Files, path: str) -> list[str]:
    """Return the paths of the logs in a data directory, a log directory or a partition directory."""
    entries = files.listdir(path)
    is_log_directory = (checkpoints.META_PROPERTIES, False) in entries
    if not is_log_directory and any(OFFSET_FILE.fullmatch(name) for name, _ in entries):
        return [path]
    keys = {
        parse_log_name(name)
        for name, is_directory in entries
        if is_directory or files.is_link_or_mount(f"{path}/{name}")
    }
    keys.update(checkpoints.read_starts_at_shutdown(files, path))  # These logs must exist.
    logs = [f"{path}/{topic}-{index}" for topic, index in sorted(filter(None, keys))]
    if logs:
        return logs
    if ("log", True) in entries:
        return find_logs(files, f"{path}/log")
    # A partition may have lost all of its files, but an empty mount point can have a name like `disk-1` too.
    parent, name = os.path.split(path)
    is_partition = parse_log_name(name) and files.exists(f"{parent}/{checkpoints.META_PROPERTIES}")
    return [path] if is_partition else []


class DirectoryCheckpoints:
    """The checkpoints of a log directory. One that cannot be read counts as empty, and sets `error`."""

    def __init__(self, files: Files, path: str) -> None:
        self.path = path
        self.error = ""
        self.is_shut_down = files.exists(f"{path}/{checkpoints.CLEAN_SHUTDOWN}")
        self.starts_at_shutdown = checkpoints.read_starts_at_shutdown(files, path)
        self.log_starts = self._read(files, checkpoints.LOG_STARTS)
        self.recovery_points = self._read(files, checkpoints.RECOVERY_POINTS)
        self.high_watermarks = self._read(files, checkpoints.HIGH_WATERMARKS)
        self.cleaned_upto = self._read(files, checkpoints.CLEANED_UPTO)

    def _read(self, files: Files, name: str) -> dict[TopicPartition, int]:
        try:
            return checkpoints.read_offsets(files, self.path, name)
        except (OSError, ValueError) as error:
            self.error = f"cannot read {name}: {error}"
            return {}


class LogListing:
    """The files of the log at `path`. `stored` is read first, so that a growing log has all that it promises.

    Attributes:
        bases: The base offsets of the segments, ascending.
        orphans: The base offsets of the offset indexes without a segment (recovery/missing_segments.py).
        start_offset: The records before it are deleted. The log may start later, unless `start_at_shutdown` is set.
        checkpointed_ends: Offsets at which a batch ended.
        min_end_offset: The log has reached this offset.
        indexed_upto: The index files are complete below this offset (state/snapshots.py). Later entries may be stale.
    """

    def __init__(self, files: Files, path: str, stored: DirectoryCheckpoints) -> None:
        self.path = path
        # A log that was set aside is in no checkpoint.
        key = parse_log_name(os.path.basename(path)) or ("", 0)
        recovery_point = stored.recovery_points.get(key, 0)
        self.checkpointed_ends = (recovery_point, stored.high_watermarks.get(key, 0))
        self.min_end_offset = max(self.checkpointed_ends)
        self.start_at_shutdown = stored.starts_at_shutdown.get(key)
        self.start_offset = max(stored.log_starts.get(key, 0), self.start_at_shutdown or 0)
        self.cleaned_upto = stored.cleaned_upto.get(key, 0)

        is_lost = self.start_at_shutdown is not None and not files.exists(path)
        names = [] if is_lost else sorted(name for name, _ in files.listdir(path))
        offsets: defaultdict[str, list[int]] = defaultdict(list)
        for name in names:
            if match := OFFSET_FILE.fullmatch(name):
                offsets[match[2]].append(int(match[1]))
        self.bases = offsets[LOG_SUFFIX]
        self.orphans = orphaned_indexes(lambda suffix: offsets[suffix])
        self.marked = DamageMarker(files, path, names).offsets
        self.is_swapping = any(suffix.endswith(SWAP_SUFFIX) for suffix in offsets)
        # The cleaner checkpoint advances only at the end of a pass.
        for suffix, bases in offsets.items():
            if suffix.startswith(LOG_SUFFIX + CLEANED_SUFFIX):
                self.cleaned_upto = max(self.cleaned_upto, *bases)

        ends = SegmentEnds(files, path, offsets[END_SUFFIX])
        saved = [offset for offset in self.bases + offsets[SNAPSHOT_SUFFIX] if offset <= recovery_point]
        self.indexed_upto = max(filter(ends.is_flushed, saved), default=0)
