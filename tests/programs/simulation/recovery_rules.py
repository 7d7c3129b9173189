"""Check the rules of recovery on the copy of a disk, in which a flushed batch is damaged.

Recovery must keep every other record below the recovery point, and read only from the segment with the last flushed
record onwards. tests/exhaustive/log/test_recovery_rules.py has larger logs, and checks the amount within that segment.
"""

from __future__ import annotations

import random
from collections.abc import Iterator
from contextlib import suppress

from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.flushing.flush_state import first_unflushed
from pykbroker.log.log import Log
from pykbroker.log.recovery.loader import RecoveryNeeded
from pykbroker.log.segments.segment import offset_name
from pykbroker.log.state.producers import CorruptSnapshot, ProducerStateManager
from tests.programs.simulation.log_model import stored_batches
from wire.records.batch import HEADER_SIZE, iterate_batches

LOOKUPS = 4


def broken_rules(manager: LogManager, log: Log, rng: random.Random) -> Iterator[str]:
    """Damage and recover the copy of `log` in `manager`, and yield a sentence for each rule that recovery breaks."""
    key, disk = (log.topic, log.partition), manager.files
    if len(manager.deferred.get(key, ())) != 1 or log._pending_swap is not None or not disk.exists(log.path):
        return
    recovery_point = manager.deferred[key][0].checkpoints.recovery_points.offsets.get(key, 0)
    flushed = [each for each in stored_batches(log) if each.header.next_offset <= recovery_point]
    if not flushed or recovery_point > log.log_end_offset:
        return
    damaged = rng.choice((rng.choice(flushed), flushed[-1])).header
    segment = log.segment_split_by(damaged.base_offset + 1)
    data = disk.inode(segment.handle.path).data
    position = next(at for at, header in iterate_batches(bytes(data[: segment.size])) if header == damaged)
    data[position + rng.randrange(HEADER_SIZE - 4, damaged.size)] ^= 1

    first = log.segments[first_unflushed([each.base_offset for each in log.segments], recovery_point)]
    snapshot = f"{log.path}/{offset_name(first.base_offset)}.snapshot"
    has_snapshot = first is log.segments[0] or (
        disk.exists(snapshot) and is_valid_snapshot(disk.read(snapshot))
    )
    with suppress(RecoveryNeeded):
        manager.open_deferred(key, log.settings, 0)
    for job in manager.queued:
        job.run()
        manager.end_recovery(job)
        unflushed = sum(each.size for each in log.segments if each.base_offset >= first.base_offset)
        if has_snapshot and not log.epochs.unsaved and job.scanned > unflushed:
            yield f"recovery reads {job.scanned} bytes, but the segments from offset {first.base_offset} on have {unflushed}"
    recovered = manager.logs.get(key)
    if recovered is None or recovered.log_end_offset < recovery_point:
        yield f"damage at offset {damaged.base_offset} ends the log before its recovery point {recovery_point}"
        return
    readable = [
        each for each in flushed if each.header != damaged and each.header.base_offset >= log.log_start_offset
    ]
    for header, expected in rng.sample(readable, min(LOOKUPS, len(readable))):
        if recovered.read(header.base_offset, 1, recovery_point) != expected:
            yield f"damage at offset {damaged.base_offset} affects the batch at offset {header.base_offset}"


def is_valid_snapshot(data: bytes) -> bool:
    with suppress(CorruptSnapshot):
        return ProducerStateManager.decode(data, 0) is not None
    return False
