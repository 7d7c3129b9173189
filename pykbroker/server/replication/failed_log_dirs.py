"""Logs that cannot be written or read now: others lead in their place, until the disk is well again.

Theory of operation. A write that fails says that a disk is full, or fails. A full one fails for all logs of its directory,
any other error counts for its own log alone. A read that fails counts as much: followers who get nothing would leave the ISR
one by one, until their leader is alone and takes no more writes.

This broker then stops following with these logs, since a follower that asks for nothing new would count as in sync, and
tells the controller as Kafka's brokers do it: a znode below /log_dir_event_notification. The controller sends it all its
orders once more, and gets KAFKA_STORAGE_ERROR for each replica that is concerned. Thereupon others lead, and the ISR goes on
without it.

Where nobody else is in sync, nothing changes: what is there can be read, and a write succeeds once there is room, or when
another replica has come into the ISR, which the controller is told like the first time. Every few seconds what could not be
read is read again, and something is written to the directory. When that succeeds the logs are used again, and the controller
is told once more: Kafka's forgets only then that they were offline. (Kafka: ReplicaManager.handleLogDirFailure, which needs
a restart to come back)
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterable

import trio

from pykbroker.core.cluster import znodes
from pykbroker.errors import ApiError
from pykbroker.machine.files import Files
from pykbroker.machine.threads import Threads
from pykbroker.program_log import get_logger
from pykbroker.server.partitions.partition import Partition
from wire.errors import ErrorCode
from zk.errors import SessionExpired, ZkError
from zk.store import Store

logger = get_logger(__name__)

FULL = (errno.ENOSPC, errno.EDQUOT, errno.EROFS)
PROBE = "pykbroker.probe"
PROBE_BYTES = 4 * 1024 * 1024
READ_BYTES = 1024 * 1024
FIRST_PROBE_S, LAST_PROBE_S = 5.0, 300.0
RELAPSE_S = 60.0  # a disk that fails again within this time is tried less often
RETRY_S = 0.5


class FailedLogDirs:
    """partitions: all that this broker holds and that are awake. follow: has a partition followed, or not any more.
    open_anew: see `Replicas.open_anew`.
    """

    def __init__(
        self,
        store: Store,
        broker_id: int,
        partitions: Callable[[], Iterable[Partition]],
        follow: Callable[[Partition], object],
        files: Files,
        threads: Threads,
        open_anew: Callable[[Partition], object] = lambda _: None,
    ) -> None:
        self._open_anew = open_anew
        self._store = store
        self._broker_id = broker_id
        self._partitions = partitions
        self._follow = follow
        self._files = files
        self._threads = threads
        self._full: set[str] = set()  # directories
        # Of these the controller has to hear once more. Kafka's stops replicas that are offline, so none may be left here.
        self._failing: set[str] = set()
        self._told: set[tuple[str, int]] = set()  # partitions that the controller takes for offline
        self._news = trio.Event()
        self._pause_s = FIRST_PROBE_S
        self._recovered_at = -LAST_PROBE_S

    def failed(self, partition: Partition, error: OSError) -> None:
        """A write to its log has, or a read."""
        if partition.is_offline and self._is_to_leave(partition):
            self._news.set()  # others have come into the ISR since it was told
        is_held = isinstance(error, BlockingIOError)  # by another program, for a moment: the disk is well
        if is_held or partition.is_offline or partition.replicas == (self._broker_id,):
            return
        if not (self._full or self._curable()):  # the first log that fails now: others may follow one by one
            relapsed = trio.current_time() - self._recovered_at < RELAPSE_S
            self._pause_s = min(2 * self._pause_s, LAST_PROBE_S) if relapsed else FIRST_PROBE_S
        directory = directory_of(partition)
        self._failing.add(directory)
        if error.errno in FULL:
            self._full.add(directory)
            logger.error(
                "%s takes no more writes: other brokers lead, where they can, until it does", directory
            )
        for each in self._partitions():
            if each is partition or (error.errno in FULL and directory_of(each) == directory):
                self._set_offline(each, True)
        self._news.set()

    def look_again(self) -> None:
        """There is a log that cannot be used, or can be again. The order for it is answered accordingly."""
        self._news.set()

    def added(self, partition: Partition) -> None:
        """One more is awake."""
        if directory_of(partition) in self._full and partition.replicas != (self._broker_id,):
            self._set_offline(partition, True)

    def _set_offline(self, partition: Partition, is_offline: bool) -> None:
        partition.is_offline = is_offline
        self._follow(partition)

    @property
    def offline(self) -> list[tuple[str, int]]:
        """Replicas without which the others are to go on."""
        return [(each.topic, each.index) for each in self._partitions() if self._is_to_leave(each)]

    def _is_to_leave(self, partition: Partition) -> bool:
        """A follower may have come into the ISR just now, and not know it."""
        return partition.is_offline and partition.isr != (self._broker_id,)

    def answer(self, key: tuple[str, int], partition: Partition | None) -> ErrorCode | None:
        """What the controller is told of a replica that it orders something of; None: nothing beside what it says itself.
        partition: None if its log cannot be opened.
        """
        if partition is None or self._is_to_leave(partition):
            self._told.add(key)
            if partition is not None:
                # Kafka's controller gives it no order before it is online again: the metadata tell it who leads next.
                partition.in_doubt |= partition.is_leader
            return ErrorCode.KAFKA_STORAGE_ERROR
        if key in self._told and not partition.is_offline:
            self._told.discard(key)
            return ErrorCode.NONE
        return None

    async def run(self) -> None:
        """Until cancelled."""
        while True:
            await self._news.wait()
            self._news = trio.Event()
            await self._tell()
            await trio.sleep(RETRY_S)  # clients write on, and the controller may have nobody else
            while waiting := {directory_of(each) for each in self._curable()} | self._failing:
                with trio.move_on_after(self._pause_s):
                    await self._news.wait()
                    break
                if await self._probe(waiting):
                    self._recovered_at = trio.current_time()
                    await self._tell()

    def _curable(self) -> list[Partition]:
        """Offline, with a log that can go on: one whose fsync has failed is opened by the next start."""
        offline = (each for each in self._partitions() if each.is_offline)
        return [
            each
            for each in offline
            if each.log.failure is None or (each.log.is_half_cut and not each.is_leader)
        ]

    async def _tell(self) -> None:
        while True:
            try:
                await self._store.create(
                    znodes.LOG_DIR_EVENT_PREFIX,
                    znodes.format_log_dir_event(self._broker_id),
                    sequential=True,
                )
                return
            except SessionExpired:
                return  # whoever registers anew is told everything, and answers
            except ZkError as error:
                logger.warning("the controller cannot be told of a failed disk now: %s", error)
                await trio.sleep(RETRY_S)

    async def _probe(self, directories: Iterable[str]) -> bool:
        """Whether logs of some are used again."""
        found = False
        for directory in directories:
            here = [each for each in self._curable() if directory_of(each) == directory]
            readable = [each for each in here if await self._is_readable(each)]
            if here and not readable and directory not in self._full:
                continue
            if not await self._threads.run(takes_writes, self._files, directory):
                continue
            found = True
            self._failing.discard(directory)
            if directory in self._full:
                self._full.discard(directory)
                logger.warning("%s takes writes again", directory)
            for each in readable:
                if each.log.failure is None:
                    self._set_offline(each, False)
                else:
                    self._open_anew(each)
        return found

    async def _is_readable(self, partition: Partition) -> bool:
        """Whether the disk gives now what it has refused, if it has."""
        offset = partition.faults.unreadable_from
        if offset is not None:
            try:
                records = partition.log.read_or_point(offset, READ_BYTES, partition.log_end_offset, at_once=0)
                await self._threads.run(bytes, records)
            except OSError:
                return False
            except ApiError:
                pass  # these records are not in the log any more
            partition.faults.unreadable_from = None
            logger.warning("%s-%d can be read again", partition.topic, partition.index)
        return True


def directory_of(partition: Partition) -> str:
    """The log directory that its log is in."""
    return partition.log.path.rpartition("/")[0]


def takes_writes(files: Files, directory: str) -> bool:
    """In a worker thread."""
    path = f"{directory}/{PROBE}"
    try:
        try:
            file = files.open(path, create=True)
            try:
                file.pwritev([bytes(PROBE_BYTES)], PROBE_BYTES, 0)
                file.fsync()
            finally:
                file.close()
        finally:
            files.unlink(path)
    except OSError:
        return False
    return True
