"""Faults that damage single files or directories of one broker. The other replicas keep every committed record."""

from __future__ import annotations

from itertools import permutations

import trio

from pykbroker.log.checkpoints import CLEANED_UPTO, HIGH_WATERMARKS, RECOVERY_POINTS
from pykbroker.log.flushing.journal_link import MARKER_PREFIX
from pykbroker.log.state.epochs import EPOCH_FILE
from pykbroker.server.partitions.failed_log_dirs import PROBE_BYTES
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.programs.simulation.data_loss_faults import DataLossInjector
from tests.programs.simulation.run_context import BROKERS, TOPIC, InvariantViolation
from tests.support.world import full_disks
from wire.records.batch import MAGIC_OFFSET, PREFIX_SIZE, iterate_batches

# The files that the broker can rebuild from the segments, or do without.
DERIVED_FILES = (
    ".index",
    ".timeindex",
    ".snapshot",
    EPOCH_FILE,
    RECOVERY_POINTS,
    HIGH_WATERMARKS,
    CLEANED_UPTO,
)
DAMAGED = (0.1, 0.5)  # the share of those files
DURATIONS_S = (1, 8, 20)
FREED_WITHIN_S = 120.0 + full_disks.EXPIRY_S


def batch_positions(segment: bytes | bytearray) -> list[int]:
    """Return the positions of the complete batches in a segment after a power cut.

    Raises:
        CorruptBatch: The segment has damage that a power cut does not explain.
    """
    # A large batch's prefix is written after the rest of its file (batch_file.py), so a power cut can lose the prefix
    # and keep the rest. Recovery then truncates the whole segment.
    if segment.startswith(bytes(PREFIX_SIZE)):
        return []
    return [position for position, _ in iterate_batches(segment)]


class FileFaultInjector(DataLossInjector):
    """Adds the faults that damage files to those of `DataLossInjector`."""

    async def _take_down(self, victim: int) -> MemoryDisk:
        """Wait until all replicas are in sync, stop or kill the broker, and return its disk."""
        self.heal_network()
        await self._wait_in_sync()
        if self._rng.random() < 0.5:
            await self._cluster.stop(victim)
        else:
            self._cluster.kill(victim)
        return self._cluster.host(victim).disk

    async def _damaged_derived_files(self, victim: int) -> None:
        """Truncate or overwrite indexes, producer snapshots and checkpoints while a broker is down."""
        disk, share = await self._take_down(victim), self._rng.choice(DAMAGED)
        for path, inode in disk.names.items():
            if path.endswith(DERIVED_FILES) and inode.data and self._rng.random() < share:
                self._log(f"--- damaging {path}")
                self._replace_file(
                    disk, path, self._rng.choice((bytes(inode.data[:-1]), b"\xff" * len(inode.data)))
                )
        await self._start(victim)

    async def _corrupt_segment(self, victim: int) -> None:
        """Cut a broker's power, and destroy the end of the main topic's last segment, as a disk that ignores fsync can."""
        self.heal_network()
        await self._wait_in_sync()
        self._cluster.kill(victim, self._rng)
        disk = self._cluster.host(victim).disk
        segments = [path for path in disk.names if f"/{TOPIC}-0/" in path and path.endswith(".log")]
        if segments and (data := bytearray(disk.read(path := max(segments)))):
            self._log(f"--- damaging {path}")
            # Recovery keeps a damaged batch if it is the last flushed one, and log_durability.py checks that.
            start = self._rng.choice([0, *batch_positions(data)])
            start += self._rng.randrange(MAGIC_OFFSET)
            data[start:] = self._rng.choice((b"\xff", b"\0")) * (len(data) - start)
            self._replace_file(disk, path, bytes(data))
            # A replay of the journal would restore the end, and leave damage in the middle, which damage/ covers.
            directory = path.rpartition("/")[0]
            for name, _ in disk.listdir(directory):
                if name.startswith(MARKER_PREFIX):
                    disk.unlink(f"{directory}/{name}")
            disk.sync_directory(directory)
        await self._start(victim)

    @staticmethod
    def _replace_file(disk: MemoryDisk, path: str, data: bytes) -> None:
        """Change a file durably, even if another fault has filled the disk."""
        inode = disk.inode(path)
        inode.data[:] = data
        inode.fsync()

    async def _failed_fsync(self, victim: int) -> None:
        """Make a broker's fsyncs fail for a while, and then restart it, as an operator has to."""
        self.heal_network()
        await self._wait_in_sync()
        disk = self._cluster.host(victim).disk
        disk.fsync_fails = True
        self._cluster.disks_fail_until.setdefault(self._cluster.host_names[victim], 0)
        await trio.sleep(self._rng.choice(DURATIONS_S))
        disk.fsync_fails = False
        await self._restart(victim)

    async def _unmounted_log_dir(self, victim: int) -> None:
        """Move one of a broker's log directories away for a while, and restart the broker after its return."""
        self.heal_network()
        await self._wait_in_sync()
        disk, path = self._cluster.host(victim).disk, self._rng.choice(self._cluster.paths.log_dirs)
        self._cluster.disks_fail_until.setdefault(self._cluster.host_names[victim], 0)
        disk.rename(path, f"{path}.unmounted")
        await trio.sleep(self._rng.choice(DURATIONS_S))
        disk.rename(f"{path}.unmounted", path)
        disk.sync_directory("/")  # A power cut must not move it away again.
        await trio.sleep(self._rng.choice(DURATIONS_S))
        await self._restart(victim)

    async def _restart(self, victim: int) -> None:
        self._cluster.kill(victim)
        await self._start(victim)

    async def _lost_log_dir(self, victim: int) -> None:
        """Replace one of a broker's log directories with an empty one while the broker is down."""
        disk, path = await self._take_down(victim), self._rng.choice(self._cluster.paths.log_dirs)
        self._context.restored_backup = True
        self._context.removed_logs.update(name for name, _ in disk.listdir(path))
        disk.rename(path, f"{path}.lost-{self._rng.getrandbits(32)}")
        disk.sync_directory("/")
        await self._start(victim)

    async def _duplicated_log(self, victim: int) -> None:
        """Copy the main topic's log to a broker's other log directory, if it has one, while the broker is down."""
        disk = await self._take_down(victim)
        disk.capacity = None
        logs = [f"{each}/{TOPIC}-0" for each in self._cluster.paths.log_dirs]
        for source, target in permutations(logs, 2):
            if disk.exists(source) and not disk.exists(target):
                disk.mkdir(target)
                for name, _ in disk.listdir(source):
                    disk.atomic_write(f"{target}/{name}", disk.read(f"{source}/{name}"))
        await self._start(victim)

    async def _filled_disks(self, victim: int) -> None:
        """Fill one disk or all with a topic, and apply a means that frees them. The replicas must then be in sync again."""
        self.heal_network()
        await self._wait_in_sync()
        cluster, rng = self._cluster, self._rng
        topic, means, full = (
            f"{full_disks.BULK_PREFIX}{rng.getrandbits(32)}",
            rng.choice(full_disks.MEANS),
            rng.choice(([victim], BROKERS)),
        )
        segment_bytes = rng.choice((full_disks.SMALL_SEGMENT_BYTES, full_disks.LARGE_SEGMENT_BYTES))
        await self._context.create(topic, settings=full_disks.topic_settings(means, segment_bytes))
        await full_disks.fill(cluster, topic, full, acks=rng.choice((1, -1)))
        if rng.random() < 0.3:
            cluster.kill(victim)
            await cluster.start(victim)
        self._log(f"--- freeing the disks of {list(full)} with {means}")
        with trio.move_on_after(FREED_WITHIN_S) as scope:
            await full_disks.free(cluster, topic, means)
            while any(cluster.host(each).disk.room(PROBE_BYTES) < PROBE_BYTES for each in full):  # noqa: ASYNC110
                await trio.sleep(1)
        if scope.cancelled_caught:
            still_full = [each for each in full if cluster.host(each).disk.room(PROBE_BYTES) < PROBE_BYTES]
            if not (
                still_full and all(self._has_only_uncommitted_records(each, topic) for each in still_full)
            ):
                raise InvariantViolation(
                    f"{means} has not freed the disks of {list(full)}: {cluster.describe(topic)}"
                )
            self._log(f"--- enlarging the disks of {still_full}, which uncommitted records fill")
            for each in still_full:
                cluster.host(each).disk.capacity = None
        await self._wait_in_sync()
        for each in full:
            cluster.host(each).disk.capacity = None
        await full_disks.free(cluster, topic, "DeleteTopics")

    def _has_only_uncommitted_records(self, broker_id: int, topic: str) -> bool:
        """Return whether a follower has deleted all of its committed records, and has more that its leader lacks.

        docs/known-problems.md lists that case, and test_freeing_full_disks.py has its expected failure.
        """
        replicas = {
            each: partition
            for each, broker in self._cluster.brokers.items()
            for partition in broker.replicas
            if partition.topic == topic
        }
        follower = replicas.get(broker_id)
        leader = next((each for each in replicas.values() if each.is_leader), None)
        if follower is None or leader is None:
            return False
        has_deleted_all = follower.log_start_offset == leader.high_watermark
        return has_deleted_all and follower.log_end_offset > leader.log_end_offset

    async def _stale_leader(self, victim: int) -> None:
        """Stop a broker so that it falls behind, and let it run alone for a while. Only an unclean election picks it."""
        self.heal_network()
        await self._cluster.stop(victim)
        await trio.sleep(self._rng.choice(DURATIONS_S[:-1]))
        others = [*self._cluster.brokers]
        for each in others:
            self._cluster.kill(each)
        await self._cluster.start(victim)
        await trio.sleep(max(DURATIONS_S))
        await self._start(*others)
