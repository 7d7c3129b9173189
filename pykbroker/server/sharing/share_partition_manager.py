"""Delivers the records of partitions that this broker leads to share groups (KIP-932).

A share-partition is *opened* when a member of the group first fetches it here. That reads its state from the share
coordinator, which fences the writes of earlier leaders. It is closed when this broker loses leadership, when a newer
leader epoch or state epoch fences it, and when the group's last local session ends.

A waiting fetch is woken by appends to the log, and by records that become available again.

Kafka counterpart: SharePartitionManager.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.partition_ids import TopicIdPartition
from pykbroker.base.program_log import get_logger
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.groups.share.rules import READ_COMMITTED, ShareRules, ShareSettings
from pykbroker.core.share_state.commands import ReadState, WriteState
from pykbroker.core.share_state.records import UNKNOWN, ShareKey, StateBatch
from pykbroker.core.sharing.acknowledgements import AcknowledgementBatch
from pykbroker.core.sharing.acquisition import AcquireRequest
from pykbroker.core.sharing.in_flight import AcquiredRecords
from pykbroker.core.sharing.offset_reset import EARLIEST, LATEST, timestamp_for
from pykbroker.core.sharing.partition import SharePartition
from pykbroker.core.sharing.sessions import ShareSession, ShareSessionCache, ShareSessionKey
from pykbroker.errors import ApiError
from pykbroker.log.segments.file_slice import FileSlice
from pykbroker.server.coordinators.share_states import ShareStatePersister
from pykbroker.server.coordinators.timers import Timers
from pykbroker.server.net.connection import Connection
from pykbroker.server.partitions import partition_reads
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import read_error_code
from pykbroker.server.partitions.replica_manager import ReplicaManager
from pykbroker.server.sharing.dead_letters import DeadLetterWriter, RetryLaterError
from pykbroker.server.sharing.log_reader import as_file_slice, read_batches, trim_to_acquired
from pykbroker.server.sharing.lost_records import UnwrittenBatches, read_state
from wire.errors import ErrorCode

logger = get_logger(__name__)

CLIENT_ERRORS = {
    ErrorCode.NOT_COORDINATOR: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.FENCED_LEADER_EPOCH: ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.FENCED_STATE_EPOCH: ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.INVALID_REQUEST: ErrorCode.UNKNOWN_SERVER_ERROR,
}
"""Maps errors of the share coordinator to the errors that members get. Others pass through unchanged."""
FATAL_ERRORS = (
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.GROUP_ID_NOT_FOUND,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.UNKNOWN_SERVER_ERROR,
)
"""After these errors the share-partition must be reopened."""


DEAD_LETTER_VERSION = 2  # The level of the feature share.version that enables dead-letter queues.
WRITE_BACKOFF_S = 5  # The delay before retrying a failed state write.
# For share-partitions that finish loading after their last session has ended.
IDLE_TIMEOUT_S = 30
MAX_IDLE_PARTITIONS = 1_000
MAX_EMPTY_READS = 10  # The limit of consecutive reads that find nothing to deliver.


class OpenSharePartition:
    """A share-partition that is loading or loaded on this leader.

    Attributes:
        shared: The in-flight records, or None until the state is loaded.
        error: The reason why loading failed.
        epoch: The state epoch.
        wakers: The callbacks of waiting fetches.
        is_archiving: Whether a task is writing its dead letters.
        is_storing_progress: Whether a task is storing progress that no acknowledgement carries.
        unwritten: State that must accompany the next write (see lost_records.py).
    """

    __slots__ = (
        "epoch",
        "error",
        "is_archiving",
        "is_storing_progress",
        "key",
        "leader_epoch",
        "partition",
        "shared",
        "unwritten",
        "wakers",
    )

    def __init__(self, key: ShareKey, partition: Partition) -> None:
        self.key = key
        self.partition = partition
        self.leader_epoch = partition.leader_epoch
        self.shared: SharePartition | None = None
        self.error: ErrorCode | None = None
        self.epoch = 0
        self.wakers: dict[Callable[[], None], None] = {}  # Ordered, so that simulations are deterministic.
        self.is_archiving = False
        self.is_storing_progress = False
        self.unwritten: UnwrittenBatches = ()

    @property
    def is_leader(self) -> bool:
        partition = self.partition
        return partition.is_leader and partition.leader_epoch == self.leader_epoch and not partition.closed

    def wake(self) -> None:
        for wake in tuple(self.wakers):
            wake()


StateWrites = Sequence[tuple[OpenSharePartition, list[StateBatch]]]


class SharePartitionManager:
    """The share sessions and open share-partitions of this broker.

    Args:
        level: Returns the current level of the feature share.version.
        nursery: Runs loads, timers and background writes.
    """

    def __init__(
        self,
        config: BrokerConfig,
        clock: Clock,
        replicas: ReplicaManager,
        image: Callable[[], ClusterImage],
        states: ShareStatePersister,
        dead_letters: DeadLetterWriter,
        level: Callable[[], int],
        nursery: trio.Nursery,
    ) -> None:
        self.rules = ShareRules.resolve(config)
        self.sessions = ShareSessionCache(config.integer("group.share.max.share.sessions"))
        self._clock = clock
        self._replicas = replicas
        self._image = image
        self._states = states
        self._dead_letters = dead_letters
        self._level = level
        self._nursery = nursery
        self._open: dict[ShareKey, OpenSharePartition] = {}
        self._idle_count = 0  # Share-partitions that stay open without a session.
        self._connections: dict[ShareSessionKey, Connection] = {}  # A session ends with its connection.
        self._watched: set[Connection] = set()
        self._timers: Timers[OpenSharePartition] = Timers()
        self._is_timer_task_running = False
        self._sleep: trio.CancelScope | None = None

    def settings(self, group_id: str) -> ShareSettings:
        settings = self.rules.for_group(self._image(), group_id)
        if settings.dead_letter_topic and self._level() < DEAD_LETTER_VERSION:
            return settings._replace(dead_letter_topic="")
        return settings

    # --- partitions --------------------------------------------------------------------------------------------------

    def get_or_open(self, group_id: str, topic_partition: TopicIdPartition) -> OpenSharePartition:
        """Return the share-partition, which may still be loading, and open it if necessary.

        Raise ApiError if this broker is not the leader, or if the previous attempt to load it failed.
        """
        key = ShareKey(group_id, *topic_partition)
        existing = self._open.get(key)
        if existing is not None and existing.error is not None:
            self._close(existing)
            raise ApiError(existing.error)
        if existing is not None and existing.is_leader:
            return existing
        partition = self._replicas.partition_by_id(*topic_partition)
        partition.check_leader()
        if existing is not None:
            self._close(existing)
        existing = self._open[key] = OpenSharePartition(key, partition)
        self._nursery.start_soon(self._load, existing)
        return existing

    def get_loaded(self, key: ShareKey) -> SharePartition | None:
        """Return the in-flight records of a share-partition, or None if it is not loaded here."""
        existing = self._open.get(key)
        return None if existing is None or not existing.is_leader else existing.shared

    async def _load(self, opened: OpenSharePartition) -> None:
        code = ErrorCode.UNKNOWN_SERVER_ERROR
        try:
            state, opened.unwritten = await read_state(
                self._states, opened.key, opened.partition, opened.leader_epoch
            )
            code = CLIENT_ERRORS.get(state.error, state.error)
            if code is ErrorCode.NONE:
                start = state.start_offset
                if start == UNKNOWN:
                    start = await self._initialize_start_offset(opened, state.epoch)
                opened.epoch = state.epoch
                opened.shared = SharePartition(start, state.batches)
                self._maybe_start_archiving(opened)
        except ApiError as error:
            code = error.code
        except OSError as error:
            code = read_error_code(error)
            logger.error(
                "Cannot read %s for share group %s (%s): %s",
                opened.partition,
                opened.key.group_id,
                code.name,
                error,
            )
        finally:
            if opened.shared is None:
                opened.error = code
            opened.wake()
        if opened.key.group_id not in self.sessions.count_by_group:
            # Stay open for a while. Otherwise a member that gives up before loading completes would never get records.
            if self._idle_count < MAX_IDLE_PARTITIONS:
                self._idle_count += 1
                await trio.sleep(IDLE_TIMEOUT_S)
                self._idle_count -= 1
            self._close_if_unused(opened)

    async def _initialize_start_offset(self, opened: OpenSharePartition, epoch: int) -> int:
        """Choose the start offset for a group that has none yet, and store it unless the reset strategy is earliest."""
        partition = opened.partition
        start = await self._reset_offset(opened)
        if timestamp_for(self.settings(opened.key.group_id).offset_reset, 0) != EARLIEST:
            # Unless it is stored, the next load would choose a later offset, and the group would miss records.
            first = WriteState(opened.key, epoch, opened.leader_epoch, start, 0, ())
            code = await self._states.submit(first)
            if code is not ErrorCode.NONE:
                raise ApiError(
                    CLIENT_ERRORS.get(code, code),
                    f"cannot store the share group's start offset for {partition}",
                )
        return start

    async def _reset_offset(self, opened: OpenSharePartition) -> int:
        """Return the offset that the group's share.auto.offset.reset selects."""
        partition = opened.partition
        timestamp = timestamp_for(self.settings(opened.key.group_id).offset_reset, self._clock.now_ms())
        if timestamp == EARLIEST:
            return partition.log.replicated_start_offset
        found = None if timestamp == LATEST else await self._replicas.searches.run(partition, timestamp)
        # A new leader's high watermark can be far below records that were committed long ago.
        latest = max(partition.high_watermark, partition.epoch_start_offset)
        return latest if found is None else min(found.offset, latest)

    def _close(self, opened: OpenSharePartition) -> None:
        if self._open.get(opened.key) is opened:
            del self._open[opened.key]
            self._timers.cancel(opened.key)
        opened.wake()

    def _close_if_unused(self, opened: OpenSharePartition) -> None:
        """Close a share-partition if its group has no local session and no operation on it is in flight.

        An operation that completed after the close could overwrite the state of the next session.
        """
        if opened.key.group_id in self.sessions.count_by_group or opened.is_archiving:
            return
        is_loading = opened.shared is None and opened.error is None
        if not is_loading and not (opened.shared is not None and opened.shared.has_pending_writes):
            self._close(opened)

    def image_changed(self) -> None:
        for opened in [each for each in self._open.values() if not each.is_leader]:
            self._close(opened)

    # --- records -----------------------------------------------------------------------------------------------------

    def isolation(self, group_id: str) -> int:
        is_committed = self.settings(group_id).isolation_level == READ_COMMITTED
        return partition_reads.READ_COMMITTED if is_committed else partition_reads.READ_UNCOMMITTED

    def acquire(
        self,
        opened: OpenSharePartition,
        request: AcquireRequest,
        max_bytes: int,
        isolation: int,
        max_in_memory: int,
    ) -> tuple[bytes | FileSlice, list[AcquiredRecords]]:
        """Acquire records for a member, and return the batches with the acquired ranges.

        The result is empty if no records are available or the state is still loading. Raise ApiError or OSError if the
        log cannot be read.

        Args:
            max_in_memory: Above this many bytes, return a `FileSlice` instead of the batches.
        """
        partition = opened.partition
        shared = opened.shared
        settings = self.settings(opened.key.group_id)
        if shared is None:
            return b"", []
        self._replicas.damaged.check_readable(partition, shared.next_offset)
        shared.advance_start_offset(partition.log_start_offset)
        for _ in range(MAX_EMPTY_READS):
            if not shared.can_acquire(settings):
                return b"", []
            offset = shared.next_offset
            if offset >= partition.readable_end_offset(isolation):
                self._maybe_store_progress(opened)
                return b"", []
            data, spans = read_batches(partition, offset, max_bytes, isolation)
            acquired = shared.acquire(request, settings, offset, spans, self._clock.monotonic_ms())
            if acquired:
                self._set_timer(opened)
                records = trim_to_acquired(data, acquired)
                if len(records) > max_in_memory:
                    records = as_file_slice(partition, records, acquired[0].first)
                return records, acquired
            if shared.next_offset == offset:
                return b"", []
        opened.wake()  # These reads found nothing to deliver, but the log has more.
        return b"", []

    def available_bytes(self, opened: OpenSharePartition, max_bytes: int, isolation: int) -> int:
        """Return how many bytes count towards min_bytes, without acquiring them. Raise OSError as `acquire` does."""
        shared = opened.shared
        partition = opened.partition
        if shared is None or not shared.can_acquire(self.settings(opened.key.group_id)):
            return 0
        offset = max(shared.next_offset, partition.log_start_offset)
        upto = partition.readable_end_offset(isolation)
        try:
            return partition_reads.available_bytes(partition.log, offset, upto, max_bytes)
        except OSError as error:
            partition.faults.record_read_failure(error, offset)
            raise

    async def acknowledge(
        self,
        session_key: ShareSessionKey,
        acknowledgements: Mapping[TopicIdPartition, Sequence[AcknowledgementBatch]],
    ) -> dict[TopicIdPartition, ErrorCode]:
        """Apply a member's acknowledgements, and return each partition's error code once they are stored."""
        settings = self.settings(session_key.group_id)
        now_ms = self._clock.monotonic_ms()
        codes: dict[TopicIdPartition, ErrorCode] = {}
        writes: list[tuple[OpenSharePartition, list[StateBatch]]] = []
        for topic_partition, batches in acknowledgements.items():
            opened = self._open.get(ShareKey(session_key.group_id, *topic_partition))
            codes[topic_partition] = ErrorCode.NONE
            if opened is None or opened.shared is None or not opened.is_leader:
                codes[topic_partition] = self._not_open_error(topic_partition)
                continue
            try:
                changes = opened.shared.acknowledge(session_key.member_id, batches, settings, now_ms)
            except ApiError as error:
                codes[topic_partition] = error.code
                continue
            if changes:
                writes.append((opened, changes))
            else:
                self._set_timer(opened)
        for (written, _), code in zip(writes, await self._write(writes), strict=True):
            codes[written.key.topic_id, written.key.partition] = code
        return codes

    def _not_open_error(self, topic_partition: TopicIdPartition) -> ErrorCode:
        try:
            self._replicas.partition_by_id(*topic_partition).check_leader()
        except ApiError as error:
            return error.code
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION

    async def _write(self, writes: StateWrites, keep_on_failure: bool = False) -> list[ErrorCode]:
        """Write state changes of one group to the share coordinator, and return an error code for each partition.

        A change that cannot be written is rolled back, unless `keep_on_failure` is set.
        """
        if not writes:
            return []
        commands = []
        for opened, changes in writes:
            assert opened.shared is not None
            shared = opened.shared
            all_changes = (*opened.unwritten, *changes)
            shared.has_unstored_progress = False
            commands.append(
                WriteState(
                    opened.key,
                    opened.epoch,
                    opened.leader_epoch,
                    shared.start,
                    shared.complete_count,
                    all_changes,
                )
            )
        codes = [ErrorCode.COORDINATOR_NOT_AVAILABLE] * len(writes)
        try:
            codes = [CLIENT_ERRORS.get(code, code) for code in await self._states.submit_all(commands)]
        finally:
            for (opened, changes), code in zip(writes, codes, strict=True):
                assert opened.shared is not None
                opened.shared.complete_write(changes, keep_on_failure or code is ErrorCode.NONE)
                opened.shared.has_unstored_progress |= code is not ErrorCode.NONE
                if opened.unwritten and code is ErrorCode.NONE:
                    opened.unwritten = ()
                    self._nursery.start_soon(self._states.submit, ReadState(opened.key, opened.leader_epoch))
                if code in FATAL_ERRORS:
                    self._close(opened)
                else:
                    self._set_timer(opened)
                    opened.wake()
                    self._maybe_start_archiving(opened)
                    self._close_if_unused(opened)
        return codes

    def _maybe_store_progress(self, opened: OpenSharePartition) -> None:
        """Store the offsets that were skipped, such as transaction markers, so that an idle group's lag reaches 0."""
        if (
            opened.shared is not None
            and opened.shared.has_unstored_progress
            and not opened.is_storing_progress
        ):
            opened.is_storing_progress = True
            self._nursery.start_soon(self._store_progress, opened)

    async def _store_progress(self, opened: OpenSharePartition) -> None:
        assert opened.shared is not None
        # A pending write wakes the waiting fetches when it completes, and they come here again.
        if self._open.get(opened.key) is opened and not opened.shared.has_pending_writes:
            (code,) = await self._write([(opened, [])])
            if code is not ErrorCode.NONE:
                await trio.sleep(WRITE_BACKOFF_S)
        opened.is_storing_progress = False

    async def _write_expired_locks(self, opened: OpenSharePartition, changes: list[StateBatch]) -> None:
        """Write the release of expired locks. A failure is harmless, because the next leader knows no locks anyway."""
        await self._write([(opened, changes)], keep_on_failure=True)

    # --- dead letters ------------------------------------------------------------------------------------------------

    def _maybe_start_archiving(self, opened: OpenSharePartition) -> None:
        if not opened.is_archiving and opened.shared is not None and opened.shared.pending_dead_letters:
            opened.is_archiving = True
            self._nursery.start_soon(self._archive, opened)

    async def _archive(self, opened: OpenSharePartition) -> None:
        """Write the pending dead letters to the group's dead-letter topic, and only then archive them."""
        group_id = opened.key.group_id
        shared = opened.shared
        assert shared is not None
        while (
            self._open.get(opened.key) is opened
            and opened.is_leader
            and (dead_letters := shared.pending_dead_letters)
        ):
            settings = self.settings(group_id)
            try:
                if settings.dead_letter_topic:
                    await self._dead_letters.write(group_id, settings, opened.partition, dead_letters)
            except RetryLaterError as error:
                logger.warning(
                    "Share group %s keeps the records of %s from offset %d until it can write them to the"
                    " dead-letter topic %s: %s",
                    group_id,
                    opened.partition,
                    dead_letters[0].first,
                    settings.dead_letter_topic,
                    error,
                )
                # If the group was reset or deleted meanwhile, this write fails and closes the share-partition.
                await self._write([(opened, [])])
                continue
            except ApiError as error:
                logger.warning(
                    "Share group %s is archiving records of %s from offset %d without writing them to the"
                    " dead-letter topic %s: %s",
                    group_id,
                    opened.partition,
                    dead_letters[0].first,
                    settings.dead_letter_topic,
                    error,
                )
            while opened.is_leader:
                (code,) = await self._write([(opened, shared.archive(dead_letters))])
                if code is ErrorCode.NONE or code in FATAL_ERRORS:
                    break
                await trio.sleep(WRITE_BACKOFF_S)
        opened.is_archiving = False
        self._close_if_unused(opened)

    # --- acquisition lock timeouts -----------------------------------------------------------------------------------

    def _set_timer(self, opened: OpenSharePartition) -> None:
        end_ms = None if opened.shared is None else opened.shared.next_lock_expiry_ms
        if end_ms is None or self._open.get(opened.key) is not opened:
            self._timers.cancel(opened.key)
            return
        at = trio.current_time() + max(0, end_ms - self._clock.monotonic_ms()) / 1000
        self._timers.set(opened.key, at, opened)
        if self._sleep is not None and at < self._sleep.deadline:
            self._sleep.deadline = at
        if not self._is_timer_task_running:
            self._is_timer_task_running = True
            self._nursery.start_soon(self._run_timers)

    async def _run_timers(self) -> None:
        """Expire acquisition locks, for as long as any exist."""
        while len(self._timers):
            opened = self._timers.pop_due(trio.current_time())
            if opened is not None:
                self._expire_locks(opened)
                await trio.lowlevel.checkpoint()
                continue
            next_at = self._timers.next_at
            if next_at is not None:
                with trio.CancelScope(deadline=next_at) as self._sleep:
                    await trio.sleep_forever()
                self._sleep = None
        self._is_timer_task_running = False

    def postpone_timers(self, seconds: float) -> None:
        """Extend all acquisition locks, so that they do not expire when a test advances the clock."""
        for opened in self._open.values():
            if opened.shared is None:
                continue
            for run in opened.shared.in_flight:
                run.lock_expiry_ms += round(seconds * 1000)
        self._timers.postpone(seconds, lambda _: True)

    def _expire_locks(self, opened: OpenSharePartition) -> None:
        if opened.shared is None or not opened.is_leader:
            self._close(opened)
            return
        changes = opened.shared.expire_locks(self.settings(opened.key.group_id), self._clock.monotonic_ms())
        self._set_timer(opened)
        if changes:
            self._nursery.start_soon(self._write_expired_locks, opened, changes)

    # --- sessions ----------------------------------------------------------------------------------------------------

    def open_session(
        self, session_key: ShareSessionKey, partitions: Iterable[TopicIdPartition], connection: Connection
    ) -> ShareSession:
        """Open a share session, which ends with its connection at the latest.

        Raises:
            ApiError: SHARE_SESSION_LIMIT_REACHED.
        """
        session = self.sessions.open(session_key, partitions)
        self._connections[session_key] = connection
        if connection not in self._watched:
            self._watched.add(connection)
            connection.when_closed(self._connection_closed)
        return session

    def _connection_closed(self, connection: Connection) -> None:
        self._watched.discard(connection)
        for session_key in [
            session_key for session_key, each in self._connections.items() if each is connection
        ]:
            # Only the write may wait: the next request can need this session's slot, or open the member's next session.
            self._nursery.start_soon(
                self._write_releases, session_key.group_id, self._end_session(session_key)
            )

    async def close_session(self, session_key: ShareSessionKey) -> None:
        """Close a member's session, and release the records that it has acquired."""
        await self._write_releases(session_key.group_id, self._end_session(session_key))

    def _end_session(self, session_key: ShareSessionKey) -> StateWrites:
        """Remove a session, start releasing its records, and return the changes to write."""
        session = self.sessions.close(session_key)
        self._connections.pop(session_key, None)
        if session is None:
            return []
        writes = []
        settings = self.settings(session_key.group_id)
        for topic_partition in session.partitions:
            opened = self._open.get(ShareKey(session_key.group_id, *topic_partition))
            if opened is not None and opened.shared is not None and opened.is_leader:
                changes = opened.shared.release(session_key.member_id, settings)
                if changes:
                    writes.append((opened, changes))
        return writes

    async def _write_releases(self, group_id: str, writes: StateWrites) -> None:
        await self._write(writes)
        if group_id not in self.sessions.count_by_group:
            for opened in [each for each in self._open.values() if each.key.group_id == group_id]:
                self._close_if_unused(opened)
