"""Check that data which is reported as flushed is on the disk.

A violation would otherwise show only after a power cut at the worst moment. The in-memory disks know which writes are
not synced, so this module inspects them whenever a log or the metadata store reports that everything is durable.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from pykbroker.server.partitions.partition import Partition
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.programs.simulation.run_context import InvariantViolation
from tests.support.world.cluster import Cluster
from zk import txnlog
from zk.database import Database
from zk.storage import files_by_zxid


class FlushCheck:
    """Checks the changed partitions, and the metadata store, whenever they report that everything is flushed."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._durable_zxid = 0

    def __call__(self, changed: Sequence[Partition]) -> None:
        for partition in changed:
            log = partition.log
            # Just after a move, a power cut restores the log's former copy, which log_durability.py checks.
            if log.recovery_point == log.log_end_offset and not log.flush_state.unsynced_parents:
                check_flushed(partition)
        znodes = self._cluster.znodes
        if self._durable_zxid != znodes.durable_zxid:
            self._durable_zxid = znodes.durable_zxid
            check_znodes(znodes)


def check_znodes(znodes: Database) -> None:
    """Check that the latest snapshot and the later log files, which a startup would read, are synced."""
    disk, directory = znodes.storage._files, znodes.storage._data
    assert isinstance(disk, MemoryDisk)
    names = [name for name, _ in disk.listdir(directory)]
    snapshots = (
        zxid for zxid, name in files_by_zxid(names, "snapshot.") if disk.is_synced(f"{directory}/{name}")
    )
    known, durable = max(snapshots, default=0), znodes.durable_zxid
    logs = files_by_zxid(names, "log.")
    ends = [*(zxid - 1 for zxid, _ in logs[1:]), znodes.tree.zxid]
    for end, (_, name) in zip(ends, logs, strict=True):
        path = f"{directory}/{name}"
        if not known < end <= durable or disk.is_synced(path):
            continue
        # A new epoch raises the tree's zxid without a transaction, so the snapshot may cover the whole file.
        records, _ = txnlog.scan(path, disk.read(path))
        if any(zxid > known for zxid, _, _ in records):
            raise InvariantViolation(
                f"the metadata is reported as durable up to zxid {durable:x}, but {name} is not synced"
            )


def check_flushed(partition: Partition) -> None:
    """Check that the last two segments and their transaction indexes are synced."""
    log = partition.log
    disk = log.pool.files
    is_flushing = partition.options.flusher.is_flushing(log)
    assert isinstance(disk, MemoryDisk)
    for segment in [each for each in log.segments[-2:] if each.size]:
        flushed = f"{partition.topic}-{partition.index}: the recovery point is {log.recovery_point}"
        with suppress(OSError):  # The segment is being deleted, or has no transaction index.
            # While a compacted segment has its temporary name, a power cut restores the segments that it replaces.
            # Likewise, it restores a first segment from which the deleted records were removed since the last flush.
            # What a failed append has left after the last batch does not count, as in `MemoryDisk.is_synced`.
            is_shrunk = (
                segment is log.segments[0]
                and segment.base_offset > 0
                and (log.flush_state.directory_changed or is_flushing)
                and all(
                    position >= segment.size for position, _, _ in disk.inode(segment.handle.path).unsynced
                )
            )
            if not (segment.suffix or is_shrunk or disk.is_synced(segment.handle.path)):
                raise InvariantViolation(f"{flushed}, but {segment.handle.path} is not synced")
            # A truncation can lower the end to the recovery point while the index still waits for a flush.
            if disk.inode(segment.aborted.path).unsynced and not (segment.aborted.unsynced or is_flushing):
                raise InvariantViolation(f"{flushed}, but {segment.aborted.path} is not synced")
