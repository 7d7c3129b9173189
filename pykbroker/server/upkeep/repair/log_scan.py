"""The scan of one log at a time: `LogVerifier` in a worker thread, and the rules by which a finding sets a marker.

1. A finding needs two equal reads (verifier.py), during which the log was not truncated.
2. A gap without further evidence counts only if the other replicas have every record in it.
3. EIO counts only for a bad block (scan_files.py). A disk that fails as a whole or at random may return intact.
4. A transaction index that an Apache Kafka follower may have written does not count (index_check.py).

The rate also limits the CPU time: each read, and every BATCHES_PER_PACE batches, count as at least MIN_CHARGE_BYTES.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import trio

from pykbroker.base.machine.world import World
from pykbroker.base.program_log import get_logger
from pykbroker.errors import StartError
from pykbroker.log.fencing import LogToken
from pykbroker.log.verification.segment_check import Finding
from pykbroker.log.verification.verifier import LogReport, LogVerifier
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.upkeep.repair.batch_reader import BatchReader, UnobtainableBatch
from pykbroker.server.upkeep.repair.scan_files import REREAD_PAUSE_S, BadBlockError, ScanFiles
from pykbroker.server.upkeep.repair.sources import ReplicaSources

logger = get_logger(__name__)

MIN_CHARGE_BYTES = 256 * 1024  # for each pause, so that the rate also limits the CPU time
MAX_PAUSE_S = 1.0
MAX_ATTEMPTS = 3  # at one segment


class ScanStopped(Exception):
    """The scan's rate was set to 0."""


class LogChanged(Exception):
    """The log was truncated, replaced or closed."""


class LogScan:
    """Scans one log after another. `rate` returns the current bytes per second, in any thread."""

    def __init__(
        self, world: World, rate: Callable[[], int], sources_of: Callable[[Partition], ReplicaSources]
    ) -> None:
        self._threads = world.threads
        self._rate = rate
        self._sources_of = sources_of
        self._scan_files = ScanFiles(world)
        self._verifier = LogVerifier(
            self._scan_files, self._pace, lambda: world.threads.pause(REREAD_PAUSE_S)
        )
        # The state of the current log
        self._token = LogToken()
        self._offset = 0
        self._has_marked = False

    async def run(
        self,
        partition: Partition,
        offsets: range,
        on_progress: Callable[[int], Awaitable[None]] | None = None,
    ) -> bool:
        """Scan the segments with these offsets, and return whether that has set a marker. Raise ScanStopped.

        `on_progress` is called between two segments, with the offset at which the scan continues.
        """
        log = partition.log
        self._offset = offsets.start
        self._has_marked = False
        failed_offsets: list[int] = []
        while partition.log is log and not partition.closed and log.failure is None:
            # Retention can delete each segment before its scan ends. The attempts would then follow it forever.
            if log.log_start_offset >= offsets.stop:
                break
            self._token = log.token
            try:
                await self._scan(partition, offsets.stop, on_progress)
                break
            except (LogChanged, OSError, StartError) as error:
                offset = max(self._offset, log.log_start_offset)
                if isinstance(error, BadBlockError) and self._token.is_current:
                    partition.options.damaged.mark(partition, offset, f"the scan cannot read a file: {error}")
                    return True
                failed_offsets.append(offset)
                if failed_offsets.count(offset) == MAX_ATTEMPTS:
                    logger.warning("The scan skips %s from offset %d: %s", partition, offset, error)
                    break
            except ScanStopped:
                raise
            except Exception:  # Damaged files can contain anything, and must not stop the broker.
                logger.exception("The scan skips %s because of a bug", partition)
                break
            await trio.sleep(REREAD_PAUSE_S)
        return self._has_marked

    async def _scan(
        self, partition: Partition, stop_offset: int, on_progress: Callable[[int], Awaitable[None]] | None
    ) -> None:
        log = partition.log
        report = LogReport(log.path)
        steps = self._verifier.verify_in_steps(report, max(self._offset, log.log_start_offset))
        while True:
            # After a power cut, a checkpoint can promise records that this log is still fetching.
            end_offset = log.log_end_offset
            self._scan_files.active_path = log.segments.active.handle.path
            next_offset = await self._threads.run(lambda: next(steps, None))
            self._check_token()
            for finding in report.findings:
                await self._apply(partition, finding, end_offset)
            report.findings.clear()
            if report.error:
                raise OSError(report.error)
            if next_offset is None or next_offset >= stop_offset:
                return
            self._offset = next_offset
            if on_progress is not None:
                await on_progress(next_offset)

    async def _apply(self, partition: Partition, finding: Finding, end_offset: int) -> None:
        if finding.kind == "marker" or finding.may_be_from_kafka:
            return
        if finding.kind == "gap" and not await self._do_others_have(partition, finding.offsets):
            return
        self._check_token()
        log = partition.log
        offsets = range(
            max(finding.offsets.start, log.log_start_offset), min(finding.offsets.stop, end_offset)
        )
        if offsets and not partition.closed:
            log.damage.add(offsets, f"the scan found that {finding.reason}")
            partition.options.damaged.report(partition)
            self._has_marked = True

    async def _do_others_have(self, partition: Partition, offsets: range) -> bool:
        async with self._sources_of(partition) as sources:
            reader = BatchReader(sources, max(offsets.start, partition.log_start_offset))
            try:
                while reader.offset < offsets.stop:
                    records = await reader.read()
                    await self._threads.run(self._pace, len(records))
            except UnobtainableBatch:
                return False
        return True

    def _check_token(self) -> None:
        if not self._token.is_current:
            raise LogChanged("the log keeps being truncated")

    def _pace(self, size: int) -> None:
        """Pause the worker thread after it has read `size` bytes. The rate may change meanwhile."""
        remaining = float(max(size, MIN_CHARGE_BYTES))
        while remaining > 0:
            self._check_token()
            rate = self._rate()
            if rate == 0:
                raise ScanStopped
            self._threads.pause(min(remaining / rate, MAX_PAUSE_S))
            remaining -= rate * MAX_PAUSE_S
