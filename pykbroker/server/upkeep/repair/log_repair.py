"""One attempt to repair a marked follower: a log directory move into the same directory, from all replicas.

The replica keeps fetching meanwhile, and its log is unchanged until the switch. Any failure discards the copy. A copy with
gaps cannot prove that it has every record, so the old segments then go to quarantine.

Retention continues on all replicas. The copy keeps what it has while it is ahead of the log start offset, and otherwise
starts again there.
"""

from __future__ import annotations

import os
from collections.abc import Callable

from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster.image import BrokerImage
from pykbroker.log.batches.batch_file import LARGE_BATCH_BYTES
from pykbroker.log.directories import move_switch
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.directories.move_copy import LogMove
from pykbroker.log.state.damage_marker import describe_offsets
from pykbroker.server.upkeep.log_moves import LogMoves
from pykbroker.server.upkeep.repair.batch_reader import BatchReader
from pykbroker.server.upkeep.repair.sources import ReplicaSources
from wire.records.batch import read_header

logger = get_logger(__name__)

RESERVED_BYTES = 1024**3  # A repair leaves this much free, or a tenth of a smaller disk.


class RepairBlocked(Exception):
    """The repair cannot start or continue. The message says why."""


class LogRepair:
    """The repair of `sources.partition`.

    Args:
        is_enabled: Returns the current pykbroker.log.repair.enable.
        gap_source: The one broker whose log may have gaps (batch_reader.py).
    """

    def __init__(
        self,
        sources: ReplicaSources,
        log_dirs: LogManager,
        moves: LogMoves,
        is_enabled: Callable[[], bool],
        gap_source: BrokerImage | None,
    ) -> None:
        self._sources = sources
        self._log_dirs = log_dirs
        self._moves = moves
        self._is_enabled = is_enabled
        self._gap_source = gap_source
        self._partition = sources.partition
        self._log = sources.partition.log
        self._token = self._log.token
        self._reader: BatchReader | None = None  # of the copy

    def _new_reader(self, offset: int) -> BatchReader:
        return BatchReader(self._sources, max(offset, self._log.replicated_start_offset), self._gap_source)

    async def run(self, failed_offset: int | None) -> bool:
        """Replace the log with an intact copy, and return whether the old segments were kept.

        `failed_offset` is one that an earlier attempt could not obtain.

        Raises:
            RepairBlocked, UnobtainableBatch, OSError: The attempt has failed.
        """
        partition = self._partition
        log = self._log
        damaged = log.damage.offsets
        self._check_state()
        # The copy would be written to another disk, and the switch would replace the link or fail.
        if await self._sources.threads.run(log.files.is_link_or_mount, log.path):
            raise RepairBlocked(f"{log.path} is a symbolic link or a mount point")
        self._check_space(log.size_bytes)
        if failed_offset is not None and failed_offset < log.log_end_offset:
            await self._check_obtainable(range(failed_offset, failed_offset + 1))
        await self._check_obtainable(damaged)

        logger.warning(
            "Repairing the replica of %s, which is damaged within %s: copying about %d bytes",
            partition,
            describe_offsets(damaged),
            log.size_bytes,
        )
        move = move_switch.begin_repair(
            self._log_dirs, log, partition.clock.random_bytes(16), partition.clock.now_ms()
        )
        try:
            await self._moves.copy_and_switch(partition, move, lambda: self._step(move))
        except OSError as error:
            if partition.log is log:
                raise
            # A power cut can still undo the switch, so the old log keeps its files.
            remark = f". Syncing that directory failed: {error}"
            if move.stray_path is not None:
                remark += f". Files of the old log remain in {move.stray_path}"
        else:
            remark = await self._quarantine_old_files(move)
        partition.options.damaged.on_repaired(partition)
        logger.warning(
            "Repaired the replica of %s, which was damaged within %s. Check the disk of %s%s",
            partition,
            describe_offsets(damaged),
            move.destination.path,
            remark,
        )
        return move.keeps_old_segments

    def _check_state(self) -> None:
        partition = self._partition
        if not self._is_enabled():
            raise RepairBlocked("pykbroker.log.repair.enable is false")
        if len(partition.replicas) < 2:
            raise RepairBlocked("the partition has no other replica")
        # A leader's coordinator may have loaded damaged records, and only a handover makes it load again.
        if partition.followers is not None:
            raise RepairBlocked("it is the leader, and no unmarked replica has taken over")
        if partition.closed or not self._token.is_current:
            raise RepairBlocked("the log was truncated or closed during the repair")
        if self._log.failure is not None:
            raise RepairBlocked(f"the log is offline: {self._log.failure}")
        if not self._log.damage.offsets:
            raise RepairBlocked("its marker has ended")
        # The leader keeps its tombstones only for a marker that it can see.
        if self._log.settings.is_compacted and not self._sources.is_marked(partition.broker_id):
            raise RepairBlocked("its marker is not in the cluster metadata yet")

    def _check_space(self, size: int) -> None:
        total, usable = self._log.files.space(os.path.dirname(self._log.path))
        reserved = min(RESERVED_BYTES, total // 10)
        if usable < size + reserved:
            raise RepairBlocked(
                f"a second copy of {self._log.path} would leave less than {reserved} bytes free"
            )

    async def _check_obtainable(self, offsets: range) -> None:
        """Read these offsets without writing, so that a hopeless repair does not copy the log again and again."""
        reader = self._new_reader(offsets.start)
        lost_bytes = 0  # of removed first segments, by which the copy is larger than the log
        while reader.offset < offsets.stop:
            records = await reader.read()
            if reader.offset <= self._log.segments.first_offset:
                lost_bytes += len(records)
                self._check_space(self._log.size_bytes + lost_bytes)
            await self._moves.throttle(len(records))
            self._check_state()
            if reader.offset < self._log.replicated_start_offset:
                reader = self._new_reader(reader.offset)

    async def _step(self, move: LogMove) -> int:
        """The `CopyStep` of the repair."""
        self._check_state()
        reader = self._reader
        start_offset = self._log.replicated_start_offset
        if reader is None or not reader.first_offset <= start_offset <= reader.offset:
            reader = self._reader = self._new_reader(start_offset)
        if reader.offset == self._log.log_end_offset:
            return 0
        future_log = move.future_log
        is_first = reader.offset == reader.first_offset
        records = await reader.read()
        self._check_space(len(records))
        if is_first:
            future_log.truncate_fully_and_start_at(min(read_header(records).base_offset, start_offset))
        file = None
        if len(records) >= LARGE_BATCH_BYTES:
            file = await self._sources.threads.run(
                future_log.write_large_batches, records, future_log.log_end_offset
            )
        future_log.append_as_follower(records, self._partition.clock.now_ms(), file)
        future_log.producers.on_high_watermark(self._partition.high_watermark)
        move.keeps_old_segments = reader.has_gaps
        return len(records)

    async def _quarantine_old_files(self, move: LogMove) -> str:
        """Move what must be kept of the old log into the new one, and return a remark for the log line."""
        if move.stray_path is None:
            return ""
        unique = self._partition.clock.random_bytes(16)
        try:
            await self._sources.threads.run(move_switch.quarantine_old_files, self._log_dirs, move, unique)
        except OSError as error:
            return f". Files of the old log remain in {move.stray_path}: {error}"
        finally:
            move.future_log.refresh_quarantine()
        if move.keeps_old_segments:
            return (
                ". The copy has the gaps of another replica's log, so the old segments are kept as .cut files"
            )
        return ""
