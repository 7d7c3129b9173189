"""The replicas of this broker whose logs are marked as damaged (docs/decisions/0017-damaged-replicas.md).

The broker lists them in its registration, and the controller then moves their leaderships to unmarked replicas
(core/controller/leader_election.py). A marked replica keeps fetching and stays in the ISR, so a marker stops no writes.
server/upkeep/repair scans for further damage, and repairs the marked replicas.

The handover takes a moment, in which a consumer could read wrong records or skip missing ones. So a marked replica rejects
reads up to the end of the damage. It does so only for `HANDOVER_TIMEOUT_MS` in each leader epoch, because the other
replicas may be out of sync, or the controller may be Apache Kafka.
"""

from __future__ import annotations

import errno
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING
from weakref import WeakKeyDictionary

import trio

from pykbroker.base.machine.threads import Threads
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import get_logger
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.errors import ApiError
from pykbroker.log.batches.stored_batches import first_damaged_offset
from pykbroker.log.segments.segment import CorruptSegmentError, UnreadableRecordsError
from pykbroker.log.state.damage_marker import NO_DAMAGE, describe_offsets
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.server.partitions.partition import Partition

logger = get_logger(__name__)

HANDOVER_TIMEOUT_MS = 5_000
UPDATE_INTERVAL_S = 2.0  # while a marker exists
VERIFY_PAUSE_S = 0.1  # Throttled followers look stalled too, so this limits what is read for them.
REPAIR = "see 'Repair a damaged replica' in `pykbroker manual damaged-replicas`"

Publish = Callable[[Mapping[TopicPartition, range]], Awaitable[None]]


@dataclass(slots=True)
class MarkedReplica:
    """What this run has done about a marker. The handover deadline is monotonic, and applies to `leader_epoch`."""

    synced: range = NO_DAMAGE
    leader_epoch: int | None = None
    handover_deadline_ms: int = 0
    obstacle: str = ""  # why the last attempt to repair it failed


class DamagedReplicas:
    """Marks, reports and publishes the damaged replicas. `fetch_bytes` is replica.fetch.max.bytes.

    Attributes:
        repair_count: The repairs that this run has completed.
        last_repair_ms: When the last of them ended, or 0.
        last_scan_ms: When the last complete pass of the scan ended, or 0.
    """

    def __init__(self, image: Callable[[], ClusterImage], threads: Threads, fetch_bytes: int) -> None:
        self._image = image
        self._threads = threads
        self._fetch_bytes = fetch_bytes
        self._marked: dict[Partition, MarkedReplica] = {}
        self._changed = trio.Event()
        self._stalled: dict[tuple[Partition, int], int] = {}  # the fetch offsets of stalled followers
        self._has_stalled = trio.Event()
        self._has_marker = trio.Event()
        # The offsets of reads that have met EIO. Nothing removes them on a broker without the scan.
        self._unreadable: WeakKeyDictionary[Partition, int] = WeakKeyDictionary()
        self._has_unreadable = trio.Event()
        self.repair_count = 0
        self.last_repair_ms = 0
        self.last_scan_ms = 0

    def partitions(self) -> list[Partition]:
        """Return the marked replicas."""
        return [each for each in self._marked if each.log.damage.offsets and not each.closed]

    def offsets(self) -> dict[TopicPartition, range]:
        """Return the damaged offsets of each marked replica."""
        return {
            (partition.topic, partition.index): partition.log.damage.offsets
            for partition in self.partitions()
        }

    # Detection.

    def on_opened(self, partition: Partition) -> None:
        """Report the marker with which a log was opened, if it has one."""
        damage = partition.log.damage
        if not damage.offsets:
            return
        lacks_only_its_start = damage.offsets.stop <= partition.log_start_offset
        if lacks_only_its_start and partition.replicas == (partition.broker_id,):
            logger.warning(
                "The segments of %s with %s were removed, and it has no other replica. The log now starts at offset %d",
                partition,
                describe_offsets(damage.offsets),
                partition.log_start_offset,
            )
            damage.delete_before(partition.log_start_offset)
        else:
            self.report(partition)

    def load_marker(self, partition: Partition) -> None:
        """Apply the marker that another program has created for an unmarked log. This may raise OSError."""
        log = partition.log
        if partition.closed or log.damage.offsets:
            return
        log.damage.load(name for name, _ in log.files.listdir(log.path))
        # Records may have been deleted or truncated since that program read them.
        log.damage.delete_before(log.log_start_offset)
        log.damage.truncate_end(log.log_end_offset)
        if log.damage.offsets:
            log.damage.reason = "it was marked by verify-logs"
            self.report(partition)

    def mark(self, partition: Partition, offset: int, reason: str) -> None:
        """Mark the records from `offset` to the end of their segment, unless that offset is marked or deleted."""
        log = partition.log
        if partition.closed or offset < log.segments.first_offset:
            return
        later = log.segments.starting_at_or_after(offset + 1)
        end_offset = later[0].base_offset if later else log.log_end_offset
        offsets = range(max(offset, log.log_start_offset), end_offset)
        if offsets and offsets.start not in log.damage.offsets:
            log.damage.add(offsets, reason)
            self.report(partition)

    def report(self, partition: Partition) -> None:
        """Log a new or extended marker, and have it synced and published."""
        damage = partition.log.damage
        logger.error(
            "The replica of %s is damaged within %s: %s. It leads only if no healthy replica can; %s",
            partition,
            describe_offsets(damage.offsets),
            damage.reason or "it was marked before this startup",
            REPAIR,
        )
        self._marked.setdefault(partition, MarkedReplica())
        partition.log.invalidate_reads()
        self._changed.set()
        self._has_marker.set()

    def on_read_failure(self, partition: Partition, error: OSError, offset: int) -> None:
        """Mark the replica if a read from `offset` has found a corrupt or removed segment file.

        After EIO, the scan finds out whether the segment or the whole disk has failed.
        """
        log = partition.log
        if error.errno == errno.EIO and error.filename is None:
            self._unreadable[partition] = offset
            self._has_unreadable.set()
        is_corrupt = isinstance(error, CorruptSegmentError) and not isinstance(error, UnreadableRecordsError)
        is_removed = isinstance(error, FileNotFoundError) and log.files.exists(log.path)
        if not (is_corrupt or is_removed):
            return
        for segment in log.segments:
            # A segment with a suffix is being renamed (segment_swap.py).
            if segment.handle.path == error.filename and not segment.suffix:
                self.mark(partition, max(offset, segment.base_offset), f"{error.filename}: {error.strerror}")

    async def next_unreadable(self) -> tuple[Partition, int]:
        """Wait for a read that meets EIO, and return its partition and offset."""
        while (partition := next(iter(self._unreadable), None)) is None:
            self._has_unreadable = trio.Event()
            await self._has_unreadable.wait()
        return partition, self._unreadable.pop(partition)

    def on_follower_stalled(self, partition: Partition, broker_id: int, offset: int) -> None:
        """Verify the records that a follower keeps requesting. A Fetch request cannot say that it has rejected them."""
        self._stalled[partition, broker_id] = offset
        self._has_stalled.set()

    async def verify_for_followers(self) -> None:
        """Run the checks of `on_follower_stalled`, until cancelled."""
        while True:
            await self._has_stalled.wait()
            self._has_stalled = trio.Event()
            while self._stalled:
                partition, broker_id = next(iter(self._stalled))
                offset = self._stalled.pop((partition, broker_id))
                with suppress(ApiError, OSError):  # The follower's fetches get the same error.
                    await self._verify(partition, broker_id, offset)
                await trio.sleep(VERIFY_PAUSE_S)

    async def _verify(self, partition: Partition, broker_id: int, offset: int) -> None:
        partition.check_leader()
        log = partition.log
        token = log.token
        records = log.read_or_slice(offset, self._fetch_bytes, log.log_end_offset, max_in_memory=0)
        damaged = await self._threads.run(lambda: first_damaged_offset(bytes(records), offset))
        if damaged is not None and token.is_current:
            self.mark(partition, damaged, f"broker {broker_id} cannot copy a corrupt batch")

    # The repair.

    async def wait_for_marker(self) -> None:
        """Wait until a replica is marked. Only one task may wait."""
        while not self.partitions():
            self._has_marker = trio.Event()
            await self._has_marker.wait()

    def on_repair_failed(self, partition: Partition, obstacle: str) -> None:
        """Record why a marker stays, and log that if the reason has changed."""
        marked = self._marked.get(partition)
        if marked is None or partition.closed or not partition.log.damage.offsets:
            return
        if marked.obstacle != obstacle:
            marked.obstacle = obstacle
            logger.error(
                "Cannot repair the replica of %s: %s. If that persists, %s", partition, obstacle, REPAIR
            )

    def obstacles(self) -> dict[TopicPartition, str]:
        """Return why the last repair failed, for each marked replica that has had one."""
        failed = (each for each in self.partitions() if self._marked[each].obstacle)
        return {(each.topic, each.index): self._marked[each].obstacle for each in failed}

    def on_repaired(self, partition: Partition) -> None:
        self.repair_count += 1
        self.last_repair_ms = partition.clock.now_ms()
        if not partition.log.damage.offsets:
            self._marked.pop(partition, None)
        self._changed.set()

    # The handover.

    def _unmarked_others(self, partition: Partition) -> set[int]:
        damaged = self._image().damaged_replicas(partition.topic, partition.index)
        return {*partition.replicas} - damaged - {partition.broker_id}

    def expects_handover(self, partition: Partition) -> bool:
        """Return whether the replica is marked, and its readers should wait for an unmarked one."""
        marked = self._marked.get(partition)
        if marked is None or not partition.log.damage.offsets:
            return False
        if self._unmarked_others(partition).isdisjoint(self._image().brokers):
            return False
        now_ms = partition.clock.monotonic_ms()
        if marked.leader_epoch != partition.leader_epoch:
            marked.leader_epoch = partition.leader_epoch
            marked.handover_deadline_ms = now_ms + HANDOVER_TIMEOUT_MS
        return now_ms < marked.handover_deadline_ms

    def check_readable(self, partition: Partition, offset: int) -> None:
        """Raise NOT_LEADER_OR_FOLLOWER if a read from `offset` could reach the damage, and a handover is expected."""
        if offset < partition.log.damage.offsets.stop and self.expects_handover(partition):
            raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"this replica of {partition} is damaged")

    async def run(self, publish: Publish) -> None:
        """Keep the markers' files and the registration up to date, until cancelled. Neither waits for the other."""
        await self._changed.wait()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._update_files)
            published: Mapping[TopicPartition, range] = {}
            while True:
                self._changed = trio.Event()
                if (current := self.offsets()) != published:
                    await publish(current)
                    published = current
                with trio.move_on_after(UPDATE_INTERVAL_S):
                    await self._changed.wait()

    async def _update_files(self) -> None:
        while True:
            for partition, marked in list(self._marked.items()):
                await trio.lowlevel.checkpoint()
                if self._marked.get(partition) is not marked:
                    continue  # It was repaired meanwhile.
                if partition.closed:
                    del self._marked[partition]
                else:
                    await self._update_file(partition, marked)
            await trio.sleep(UPDATE_INTERVAL_S)

    async def _update_file(self, partition: Partition, marked: MarkedReplica) -> None:
        log = partition.log
        lost = range(log.replicated_start_offset, log.log_start_offset)
        log.damage.clear_if_removed()
        if lost and not log.damage.offsets and self._unmarked_others(partition):
            log.damage.add(lost, "without its marker, the other replicas would delete these records too")
            marked.synced = NO_DAMAGE
            self.report(partition)
        log.damage.save()
        offsets = log.damage.offsets
        if not log.damage.is_saved:
            return
        if offsets != marked.synced:
            with suppress(OSError):  # The next round tries again.
                await self._threads.run(log.files.sync_directory, log.path)
                marked.synced = offsets
        elif not offsets:
            logger.info("The replica of %s is no longer marked as damaged", partition)
            del self._marked[partition]
