"""Taking replicas offline while their disk fails or is full, and bringing them back when it recovers.

A full or hanging disk, or a missing directory, affects all logs in that log directory. Any other error affects only its
own log. A failed read counts like a failed write, because followers that get no data would leave the ISR one by one until
the leader is alone and rejects writes.

1. The broker stops fetching for the affected replicas, because a follower that keeps fetching an idle partition would
   count as in sync.
2. It notifies the controller as Kafka's brokers do, with a znode below /log_dir_event_notification.
3. The controller sends LeaderAndIsr for all replicas, and gets KAFKA_STORAGE_ERROR for the affected ones. It then
   elects other leaders and removes those replicas from their ISRs.
4. Every few seconds the broker repeats the failed reads and writes a probe file. When that succeeds, it uses the logs
   again and notifies the controller a second time, because only then does Kafka's controller consider them online.
   A directory is not probed while its flushes hang (flush_watchdog.py), because the probe file may be unaffected.

A replica that is the only ISR member stays the leader. Its data can be read, and writes succeed once there is free space. If
another replica joins the ISR first, the controller is notified as in step 2. server/upkeep/full_disks.py frees the space.

Usually a directory rejects records before its disk does (directory_space.py). That affects only the replicas whose records
it rejects, and so never an internal topic. A leader then stays if the ISR would become smaller than `min.insync.replicas`
without it: a successor could commit nothing, whereas this leader can still commit transaction markers. It also stays
if the size limit is the reason, because the other brokers usually have the same limit, and only a leader can delete.

Kafka counterpart: ReplicaManager.handleLogDirFailure, which needs a restart to recover.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterable
from contextlib import closing, suppress

import trio

from pykbroker.base.machine.files import Files
from pykbroker.base.machine.threads import Threads
from pykbroker.base.program_log import get_logger
from pykbroker.base.text.words import pluralize
from pykbroker.core.cluster import znodes
from pykbroker.errors import ApiError
from pykbroker.server.partitions.directory_space import LackOfSpace
from pykbroker.server.partitions.partition import Partition
from wire.errors import ErrorCode
from zk.errors import SessionExpired, ZkError
from zk.store import Store

logger = get_logger(__name__)

DISK_FULL_ERRNOS = (errno.ENOSPC, errno.EDQUOT, errno.EROFS)
PROBE_FILE = "pykbroker.probe"
PROBE_BYTES = 4 * 1024 * 1024
PROBE_READ_BYTES = 1024 * 1024
MIN_PROBE_INTERVAL_S = 5.0
MAX_PROBE_INTERVAL_S = 300.0
RELAPSE_WINDOW_S = 60.0  # A disk that fails again within this time is probed less often.
RETRY_S = 0.5


class FailedLogDirs:
    """Tracks the offline replicas of this broker.

    Args:
        partitions: Returns the open partitions.
        update_fetcher: Starts or stops fetching for a partition.
        reopen: See `ReplicaManager.reopen`.
        has_hanging_flushes: See `LogFlusher.is_hanging`.
    """

    def __init__(
        self,
        store: Store,
        broker_id: int,
        partitions: Callable[[], Iterable[Partition]],
        update_fetcher: Callable[[Partition], object],
        files: Files,
        threads: Threads,
        reopen: Callable[[Partition], object] = lambda _: None,
        has_hanging_flushes: Callable[[str], bool] = lambda _: False,
    ) -> None:
        self._has_hanging_flushes = has_hanging_flushes
        self._reopen = reopen
        self._store = store
        self._broker_id = broker_id
        self._partitions = partitions
        self._update_fetcher = update_fetcher
        self._files = files
        self._threads = threads
        self._full_dirs: set[str] = set()
        # The directories whose recovery has to be reported. Kafka's controller stops offline replicas, so no partition
        # may be left here to show the failure.
        self._failed_dirs: set[str] = set()
        self._probing_dirs: set[str] = set()
        # The partitions that the controller considers offline.
        self._reported_offline: set[tuple[str, int]] = set()
        self._changed = trio.Event()
        self._probe_interval_s = MIN_PROBE_INTERVAL_S
        self._recovered_at = -MAX_PROBE_INTERVAL_S

    def on_failure(self, partition: Partition, error: OSError) -> None:
        """Handle a failed write or read of a partition's log."""
        if isinstance(error, LackOfSpace):
            self._on_lack_of_space(partition, error)
            return
        is_hanging = error.errno == errno.ETIMEDOUT
        directory = directory_of(partition)
        had_failed = directory in self._failed_dirs
        self._on_log_failure(partition, error)
        if is_hanging:
            self._probe_interval_s = MIN_PROBE_INTERVAL_S  # A longer outage would not prevent the next hang.
            self.take_directory_offline(directory)
            if directory in self._failed_dirs and not had_failed:
                logger.error(
                    "Log directory %s hangs: other brokers take over its partitions where possible", directory
                )

    def on_flushes_hanging(self, directory: str) -> None:
        """Take a directory's replicas offline. Call this repeatedly during the hang, because the partitions change."""
        self._probe_interval_s = MIN_PROBE_INTERVAL_S
        self.take_directory_offline(directory)
        for partition in self._partitions():
            if (
                partition.is_leader
                and directory_of(partition) == directory
                and self._must_leave_isr(partition)
            ):
                self._changed.set()  # Other replicas may have joined the ISR since the last notification.

    def _on_log_failure(self, partition: Partition, error: OSError) -> None:
        if partition.is_offline and self._must_leave_isr(partition):
            self._changed.set()  # Other replicas have joined the ISR since the last notification.
        # Another program has briefly locked the file. The disk is fine.
        is_locked = isinstance(error, BlockingIOError)
        if is_locked or partition.is_offline or self._is_only_replica(partition):
            return
        self._adapt_probe_interval()
        directory = directory_of(partition)
        self._failed_dirs.add(directory)
        is_disk_full = error.errno in DISK_FULL_ERRNOS
        if is_disk_full:
            self._full_dirs.add(directory)
            logger.error(
                "Log directory %s rejects writes: other brokers take over its partitions where possible",
                directory,
            )
        for hosted in self._partitions():
            is_affected = hosted is partition or (is_disk_full and directory_of(hosted) == directory)
            if is_affected:
                self._set_offline(hosted, True)
        self._changed.set()

    def _on_lack_of_space(self, partition: Partition, error: LackOfSpace) -> None:
        if partition.is_offline and self._must_leave_isr(partition):
            self._changed.set()  # Other replicas have joined the ISR since the last notification.
        if not self._must_give_way(partition):
            return
        self._adapt_probe_interval()
        affected = [
            each for each in self._partitions() if each.space is partition.space and self._must_give_way(each)
        ]
        logger.error(
            "Taking %s in log directory %s out of their ISRs, such as %s: %s",
            pluralize(len(affected), "replica"),
            partition.space.path,
            partition,
            error.strerror,
        )
        self._failed_dirs.add(partition.space.path)
        for hosted in affected:
            self._set_offline(hosted, True)
        self._changed.set()

    def _must_give_way(self, partition: Partition) -> bool:
        """Return whether a replica has to go offline because its directory rejects its records."""
        if partition.is_offline or self._is_only_replica(partition):
            return False
        is_blocked = partition.topic in partition.space.blocked_topics
        if partition.is_leader and (is_blocked or len(partition.isr) <= partition.min_isr):
            return False
        return partition.space.rejection(partition.topic, partition.is_leader) is not None

    def _adapt_probe_interval(self) -> None:
        """Choose the interval for a failure, unless an earlier one still lasts."""
        if self._full_dirs or self._recoverable():
            return
        has_relapsed = trio.current_time() - self._recovered_at < RELAPSE_WINDOW_S
        if has_relapsed:
            self._probe_interval_s = min(2 * self._probe_interval_s, MAX_PROBE_INTERVAL_S)
        else:
            self._probe_interval_s = MIN_PROBE_INTERVAL_S

    def take_directory_offline(self, directory: str) -> None:
        """Take the replicas of a missing or hanging directory offline, including those that get no writes."""
        for partition in self._partitions():
            if partition.is_offline or self._is_only_replica(partition):
                continue
            if directory_of(partition) == directory:
                self._failed_dirs.add(directory)
                self._set_offline(partition, True)
                self._changed.set()

    def request_notification(self) -> None:
        """Notify the controller that a log has become unusable or usable. Its LeaderAndIsr request finds out which."""
        self._changed.set()

    def on_partition_opened(self, partition: Partition) -> None:
        """Take a newly opened partition offline if its directory is full."""
        if directory_of(partition) in self._full_dirs and not self._is_only_replica(partition):
            self._set_offline(partition, True)

    def _is_only_replica(self, partition: Partition) -> bool:
        return partition.replicas == (self._broker_id,)

    def _set_offline(self, partition: Partition, is_offline: bool) -> None:
        partition.set_offline(is_offline)
        self._update_fetcher(partition)

    @property
    def offline(self) -> list[tuple[str, int]]:
        """The replicas that have to leave their ISRs."""
        return [(each.topic, each.index) for each in self._partitions() if self._must_leave_isr(each)]

    def _must_leave_isr(self, partition: Partition) -> bool:
        """Return whether a replica is offline and not the only ISR member.

        A follower may be a member without knowing it yet.
        """
        return partition.is_offline and partition.isr != (self._broker_id,)

    def leader_and_isr_error(self, key: tuple[str, int], partition: Partition | None) -> ErrorCode | None:
        """Return the error code for a replica in a LeaderAndIsr response, or None to leave it unchanged.

        `partition` is None if the log cannot be opened.
        """
        if partition is None or self._must_leave_isr(partition):
            self._reported_offline.add(key)
            if partition is not None and partition.is_leader:
                # Kafka's controller sends no LeaderAndIsr to an offline replica, so only the metadata shows the next
                # leader.
                partition.doubt_leadership()
            return ErrorCode.KAFKA_STORAGE_ERROR
        if key in self._reported_offline and not partition.is_offline:
            self._reported_offline.discard(key)
            return ErrorCode.NONE
        return None

    async def run(self) -> None:
        async with trio.open_nursery() as probes:
            while True:
                await self._changed.wait()
                self._changed = trio.Event()
                await self._notify_controller()
                # Clients keep writing, and the controller may have no other leader.
                await trio.sleep(RETRY_S)
                while self._directories_to_probe():
                    with trio.move_on_after(self._probe_interval_s):
                        await self._changed.wait()
                        break
                    # Each directory has its own task, because a probe can hang.
                    for directory in sorted(self._directories_to_probe() - self._probing_dirs):
                        self._probing_dirs.add(directory)
                        probes.start_soon(self._probe_and_notify, directory)

    def _directories_to_probe(self) -> set[str]:
        return {directory_of(each) for each in self._recoverable()} | self._failed_dirs

    def _recoverable(self) -> list[Partition]:
        """Return the offline partitions that can recover without a restart. A log whose fsync failed cannot."""
        offline = (each for each in self._partitions() if each.is_offline)
        return [
            each
            for each in offline
            if each.log.failure is None or (each.log.truncation_failed and not each.is_leader)
        ]

    async def _notify_controller(self) -> None:
        while True:
            try:
                await self._store.create(
                    znodes.LOG_DIR_EVENT_PREFIX,
                    znodes.format_log_dir_event(self._broker_id),
                    sequential=True,
                )
                return
            except SessionExpired:
                # After the next registration, the controller sends LeaderAndIsr for all replicas anyway.
                return
            except ZkError as error:
                logger.warning("Cannot notify the controller of a log directory failure; retrying: %s", error)
                await trio.sleep(RETRY_S)

    async def probe_now(self) -> None:
        """Bring recovered directories back without waiting for the next probe, as the reset of a test broker must."""
        for directory in sorted(self._directories_to_probe()):
            if await self._probe(directory):
                await self._notify_controller()

    async def _probe_and_notify(self, directory: str) -> None:
        if await self._probe(directory):
            self._recovered_at = trio.current_time()
            await self._notify_controller()
        self._probing_dirs.remove(directory)

    async def _probe(self, directory: str) -> bool:
        """Bring a directory back online if it has recovered, and return whether it has."""
        if self._has_hanging_flushes(directory):
            return False
        offline = [each for each in self._recoverable() if directory_of(each) == directory]
        if offline and not offline[0].space.has_recovered:
            with suppress(OSError):  # The probe below then fails too.
                await offline[0].space.refresh(self._threads)
        readable = [
            each for each in offline if each.space.may_rejoin(each.topic) and await self._is_readable(each)
        ]
        if offline and not readable and directory not in self._full_dirs:
            return False
        try:
            await self._threads.run(write_probe, self._files, directory)
        except OSError:
            return False
        if self._has_hanging_flushes(directory):  # The hang has begun during the probe.
            return False
        self._failed_dirs.discard(directory)
        if directory in self._full_dirs:
            self._full_dirs.discard(directory)
            logger.warning("Log directory %s accepts writes again", directory)
        for partition in readable:
            if partition.log.failure is None:
                self._set_offline(partition, False)
            else:
                self._reopen(partition)
        return True

    async def _is_readable(self, partition: Partition) -> bool:
        """Repeat the partition's failed read, if any, and return whether it succeeds now."""
        offset = partition.faults.unreadable_from
        if offset is not None:
            try:
                records = partition.log.read_or_slice(
                    offset, PROBE_READ_BYTES, partition.log_end_offset, max_in_memory=0
                )
                await self._threads.run(bytes, records)
            except OSError:
                return False
            except ApiError:
                pass  # The records are no longer in the log.
            partition.faults.unreadable_from = None
            logger.warning("Reads from %s succeed again", partition)
        return True


def directory_of(partition: Partition) -> str:
    return partition.log.path.rpartition("/")[0]


def write_probe(files: Files, directory: str) -> None:
    """Write, flush and delete a probe file, or raise OSError. This blocks, so it runs in a worker thread."""
    path = f"{directory}/{PROBE_FILE}"
    try:
        with closing(files.open(path, create=True)) as file:
            file.pwritev([bytes(PROBE_BYTES)], PROBE_BYTES, 0)
            file.fsync()
    finally:
        files.unlink(path)
