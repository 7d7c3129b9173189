"""One replica of a partition on this broker: its role, its high watermark, and appends to and reads from its log.

The log stores records, but does not know which of them are safe. A record that only the leader has can vanish in an
election, so no consumer may see it, and the broker must not acknowledge it with `acks=all`. `Partition` draws that
line, which is the *high watermark*, and wakes whatever waits for it to move (waiters.py).

What a replica may do depends on its `Role`. A LEADER appends and computes the high watermark, a FOLLOWER copies both, and
the three other roles belong to a leader that is giving way. A leader can also be *in doubt*. roles.py lists the transitions.

An append is synchronous. It validates and writes without an await in between, so records are stored in the order of the
calls and no lock is needed. It only requests the flush, which runs in a worker thread and syncs either the log's own files
or a copy of its tail in the journal (log_flusher.py). Both count as *flushed* here. The high watermark advances when that
flush ends or a follower fetches, and during the append itself only if there is neither to wait for.

Invariants:

1. `log_start_offset <= last_stable_offset <= high_watermark <= log_end_offset`. Followers read up to the log end offset,
   consumers up to the high watermark, and `read_committed` consumers up to the last stable offset.
2. A record is committed when it is below the high watermark. The leader's own copy counts only as far as it is flushed,
   or up to its log end offset if no flush is *required* (flush_rule.py). That is the high watermark of an only replica.
   With followers, in_sync_replicas.py also limits it to their fetches, and stops it below `min.insync.replicas`.
   By default, every leader flushes before it commits, so a committed record is on all ISR members and on one disk.
3. A produce request with `acks=all` is acknowledged only when its records are committed. The same holds for `acks=1` while
   the leader is in doubt or yields (yielding.py), because another leader may be overwriting these offsets. Otherwise
   `acks=1` waits only for a flush that an explicit `flush.messages` requires.
4. A wait for an offset fails if the log was truncated meanwhile, because that offset may now hold another record. It
   survives a new leader epoch of this broker. A record that this replica has committed is acknowledged whatever has happened
   since, because a request may examine it late, after its other partitions or its connection's earlier requests.
5. Losing the leadership or the log wakes every waiter, so that its client can look for the new leader at once.
6. Nothing is appended to a truncated log until the truncation is flushed (log/flushing/truncation_marker.py). Otherwise a
   power cut could mix old and new records. That flush is due whatever the role.

Example: broker 1 leads with the ISR [1, 2, 3], and all logs end at the high watermark 100. A producer sends 10 records with
`acks=all`. The append begins a flush, and wakes the fetches of both followers, but no consumer. The flush ends, and broker 2
fetches from 110. That changes nothing, because broker 3 is still at 100. Now one of three things happens:

- Broker 3 fetches from 110 too. The high watermark becomes 110, the producer is acknowledged, and the consumers are woken.
- Broker 3 leaves the ISR. With `min.insync.replicas=2` the result is the same. With 3, the producer gets
  NOT_ENOUGH_REPLICAS_AFTER_APPEND, and the records stay in the log, uncommitted.
- The controller elects broker 3. The producer gets NOT_LEADER_OR_FOLLOWER and retries there, and this log
  is truncated to 100.

`Partition` declares all state of a replica, and only its methods assign its fields. Its parts are `PartitionWaiters`,
`FlushStatus`, `PartitionBacklog`, `Yielding` and `DiskFaults`. The functions in follower_tracking.py, batch_order.py,
offset_lookups.py, record_deletion.py and replication/truncation.py operate on it.

Kafka counterparts: Partition, DelayedProduce.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from copy import copy
from functools import partial

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.threads import Threads
from pykbroker.base.program_log import get_logger
from pykbroker.config.topic_settings import TopicSettings
from pykbroker.core.cluster.image import NO_LEADER, PartitionImage
from pykbroker.core.cluster.topics import is_internal
from pykbroker.core.controller.log_choice import LogEnd, log_end
from pykbroker.core.replication.in_sync_replicas import LeaderState
from pykbroker.core.replication.throttle import is_throttled_replica
from pykbroker.errors import ApiError
from pykbroker.log.batches.batch_file import BatchFile
from pykbroker.log.batches.validate import AppendOrigin, ValidatedBatch, header_of
from pykbroker.log.log import Log, LogAppendInfo
from pykbroker.log.segments.file_slice import FileSlice
from pykbroker.log.state.epochs import NO_EPOCH, EpochEnd
from pykbroker.server.partitions.batch_order import (
    check_first_batch,
    check_rejected_batches,
    is_stored_already,
)
from pykbroker.server.partitions.directory_space import SAMPLE_BYTES, has_only_markers
from pykbroker.server.partitions.disk_faults import DiskFaults
from pykbroker.server.partitions.flush_rule import NO_FLUSH, choose_flush_rule
from pykbroker.server.partitions.flush_status import FlushStatus
from pykbroker.server.partitions.partition_reads import (
    READ_ALL,
    READ_COMMITTED,
    READ_UNCOMMITTED,
    PartitionRead,
    aborted_before,
    aborted_in,
    begin_check,
    diverging_epoch,
    skip_empty_batches,
)
from pykbroker.server.partitions.remaining_replica import Remaining
from pykbroker.server.partitions.replica_options import ReplicaOptions
from pykbroker.server.partitions.roles import Role
from pykbroker.server.partitions.waiters import PartitionWaiters
from pykbroker.server.partitions.yielding import Yielding, stop_yielding
from wire.errors import ErrorCode
from wire.records.batch import HEADER_SIZE, BatchHeader
from wire.records.markers import EndMarker, build_marker

logger = get_logger(__name__)

UNKNOWN_BYTES = 2**31  # More than any fetch waits for.

_new_tuple = tuple.__new__  # saves a function call compared with the NamedTuple constructor


class Partition:
    """One replica on this broker."""

    __slots__ = (  # noqa: RUF023 - in the order of the constructor
        "__weakref__", "topic", "topic_id", "index", "is_internal", "log", "closed", "is_offline",
        "role", "is_leader", "in_doubt", "leader", "leader_epoch", "replicas", "isr", "followers", "high_watermark",
        "epoch_start_offset", "_uncommitted_bytes", "adding", "_remaining",
        "yielding", "_final_commit",
        "settings", "flush_rule", "is_leader_throttled", "is_follower_throttled",
        "min_isr", "is_under_min_isr", "_logged_isr",
        "waiters", "faults", "flush_status", "backlog", "space", "broker_id", "clock", "_threads", "options",
    )  # fmt: skip

    def __init__(
        self,
        topic: str,
        topic_id: bytes,
        index: int,
        log: Log,
        settings: TopicSettings,
        broker_id: int,
        clock: Clock,
        threads: Threads,
        options: ReplicaOptions,
    ) -> None:
        self.topic = topic
        self.topic_id = topic_id
        self.index = index
        self.is_internal = is_internal(topic)
        self.log = log
        self.closed = False  # The replica was deleted or shut down, and rejects every use.
        self.is_offline = False  # Its disk has failed, so it does not fetch (failed_log_dirs.py).

        self.role = Role.FOLLOWER
        self.is_leader = False  # Caches `role is Role.LEADER` for the request path.
        self.in_doubt = False  # Another leader may have been elected (roles.py).
        self.leader = NO_LEADER
        self.leader_epoch = NO_EPOCH
        self.replicas: tuple[int, ...] = ()
        self.adding: tuple[int, ...] = ()  # The replicas that a reassignment is adding.
        self._remaining: Remaining | None = None
        self.isr: tuple[int, ...] = ()
        self.followers: LeaderState | None = None  # Set for a LEADER or SUSPENDED replica that has followers.
        self.high_watermark = log.log_start_offset
        self.epoch_start_offset = 0  # The log end offset at which this replica last became the leader.
        # At least the size of the batches from the high watermark on.
        self._uncommitted_bytes = UNKNOWN_BYTES
        self.yielding = Yielding()
        # The log's truncation count and the high watermark when this replica last stopped leading.
        self._final_commit = (0, -1)

        # `update_settings` derives these from the topic's settings.
        self.settings = settings
        self.flush_rule = NO_FLUSH
        self.is_leader_throttled = False
        self.is_follower_throttled = False
        self.min_isr = 1
        self.is_under_min_isr = False  # The ISR is smaller than min.insync.replicas.
        self._logged_isr: tuple[int, ...] | None = None  # The last ISR that was logged as too small.

        self.waiters = PartitionWaiters()
        self.faults = DiskFaults(topic, index)
        self.flush_status = FlushStatus(clock.monotonic_ms())
        self.backlog = options.backlogs.create_for_log(log.path)
        self.space = options.spaces.for_log(log.path)
        self.broker_id = broker_id
        self.clock = clock
        self._threads = threads
        self.options = options
        self.update_settings(settings)

    def __str__(self) -> str:
        return f"{self.topic}-{self.index}"

    def __repr__(self) -> str:
        return f"<Partition {self} epoch {self.leader_epoch} high watermark {self.high_watermark}>"

    def update_settings(self, settings: TopicSettings) -> None:
        self.waiters.unpark()  # A waiting Produce request may need another flush or ISR now.
        self.settings = settings
        self._update_min_isr()
        self._update_flush_rule()

        replica = self.index, self.broker_id
        self.is_leader_throttled = is_throttled_replica(
            settings.leader_replication_throttled_replicas, *replica
        )
        self.is_follower_throttled = is_throttled_replica(
            settings.follower_replication_throttled_replicas, *replica
        )

        if settings is not self.log.settings:
            self.log.update_settings(settings)
        self.recheck_high_watermark()

    def replace_log(self, log: Log) -> None:
        """Switch to an identical log in another log directory."""
        self.log.invalidate_reads()
        log.version = self.log.version
        self.log = log
        self.options.flusher.on_log_replaced(self)
        self.backlog.clear()
        self.backlog = self.options.backlogs.create_for_log(log.path)
        self.space = self.options.spaces.for_log(log.path)
        if self.is_leader:
            self._assign_epoch()
        self.on_flush_ended()  # The new log may be flushed further, or not as far.
        self._request_due_flush()

    def set_offline(self, is_offline: bool) -> None:
        self.is_offline = is_offline

    def close(self) -> None:
        self.closed = True
        self.followers = None
        self._set_role(Role.RESIGNED)
        self.yielding.stop()
        self.faults.close()
        self.waiters.wake_all()

    # Role changes. roles.py defines the roles and lists the transitions.

    def apply_leader_and_isr(self, image: PartitionImage) -> None:
        """Apply the leader, epoch and ISR that the controller has sent, unless they are stale. This ends any doubt."""
        if self._is_stale(image):
            return

        is_new_epoch = image.leader_epoch > self.leader_epoch
        if image.leader == self.broker_id:
            self._make_leader(image, is_new_epoch)
        else:
            self._make_follower(image)
        self._update_flush_rule()

        has_advanced = self.advance_high_watermark()
        was_in_doubt = self.in_doubt
        self.in_doubt = False
        if is_new_epoch or has_advanced or was_in_doubt:
            self.waiters.wake_all()
        else:
            self.waiters.unpark()  # DeleteRecords may have waited for a replica that is no candidate any more.

    def apply_metadata(self, image: PartitionImage) -> None:
        """Apply a state from the cluster metadata.

        This ends no doubt, because the state does not come from a controller that knows this broker to be alive.
        """
        if image.leader_epoch == self.leader_epoch and self.is_leader:
            in_doubt = self.in_doubt
            self.apply_leader_and_isr(image)
            self.in_doubt = in_doubt
        elif image.leader_epoch > self.leader_epoch and self.in_doubt:
            self.resign(Role.DEPOSED)

    def _is_stale(self, image: PartitionImage) -> bool:
        if image.leader_epoch != self.leader_epoch:
            return image.leader_epoch < self.leader_epoch
        if self.role is Role.DEPOSED:
            return True
        return self.followers is not None and image.partition_epoch < self.followers.partition_epoch

    def _make_leader(self, image: PartitionImage, is_new_epoch: bool) -> None:
        if not self._keeps_leading(image.leader_epoch):
            self.epoch_start_offset = self.log_end_offset
            self.yielding.begin_leading(self.log_end_offset)
        self._set_role(Role.LEADER)
        self._set_assignment(image)
        if is_new_epoch:
            self._assign_epoch()

        if image.replicas == (self.broker_id,):
            self.followers = None
        elif self.followers is None or is_new_epoch:
            self.followers = LeaderState(
                broker_id=self.broker_id,
                replicas=image.replicas,
                isr=image.isr,
                partition_epoch=image.partition_epoch,
                epoch_start=self.log.log_end_offset,
                now_ms=self.clock.monotonic_ms(),
                min_isr=self.min_isr,
                lag_ms=self.options.lag_ms,
                eligible=image.eligible,
                first_log_start=self.log.replicated_start_offset,
            )
        else:
            self.followers.update(image.replicas, image.isr, image.partition_epoch, image.eligible)

    def _make_follower(self, image: PartitionImage) -> None:
        self.epoch_start_offset = 0
        self._set_role(Role.FOLLOWER)
        self._set_assignment(image)
        self.followers = None

    def _set_assignment(self, image: PartitionImage) -> None:
        # Only a new leader epoch ends a reassignment. UpdateMetadata and AlterPartition omit both lists.
        if image.adding or image.removing or image.leader_epoch > self.leader_epoch:
            self.adding = image.adding
        if image.leader_epoch > self.yielding.leader_epoch:
            self.yielding.stop()
        if self._remaining is not None and image.leader_epoch > self._remaining.leader_epoch:
            self._remaining = None
        self.leader = image.leader
        self.leader_epoch = image.leader_epoch
        self.isr = image.isr
        self.replicas = image.replicas
        self._update_min_isr()

    def _keeps_leading(self, leader_epoch: int) -> bool:
        """Return whether no other replica can have led before this epoch, so that the high watermark is the latest."""
        if leader_epoch == self.leader_epoch:
            return self.role in (Role.LEADER, Role.SUSPENDED)
        return leader_epoch == self.leader_epoch + 1 and self.is_leader and not self.in_doubt

    def resign(self, role: Role = Role.RESIGNED) -> None:
        """Stop leading and forget the followers until the controller names the leader again."""
        self._set_role(role)
        self.leader = NO_LEADER
        self.followers = None
        self.in_doubt = True
        self.waiters.wake_all()

    def suspend(self) -> None:
        """Reject clients so that they look for another leader, but keep serving followers."""
        self._set_role(Role.SUSPENDED)
        self.leader = NO_LEADER
        self.waiters.wake_all()

    def resume(self) -> None:
        """Serve clients again, in the same leader epoch."""
        self._set_role(Role.LEADER)
        self.leader = self.broker_id
        self.advance_high_watermark()
        self.waiters.wake_all()

    def doubt_leadership(self) -> None:
        """Record that another leader may have been elected."""
        if not self.in_doubt:
            self.in_doubt = True
            self.log.invalidate_reads()

    def confirm_leadership(self) -> None:
        """End the doubt: the ZooKeeper session has survived, so no other leader was elected."""
        self.in_doubt = False
        self.log.invalidate_reads()
        if self.role is Role.SUSPENDED:
            self.resume()
        self.waiters.wake_all()

    def _set_role(self, role: Role) -> None:
        if self.is_leader and role is not Role.LEADER:
            self._final_commit = (self.log.truncations, self.high_watermark)
        self.role = role
        self.is_leader = role is Role.LEADER
        if not self.is_leader:
            self.backlog.clear()
        self._uncommitted_bytes = UNKNOWN_BYTES
        self.log.invalidate_reads()

    def _assign_epoch(self) -> None:
        """Record the leader epoch in the log. The checkpoint file may lag, because every batch carries its epoch too."""
        self.log.assign_epoch(self.leader_epoch)

    def check_leader(self, current_leader_epoch: int = NO_EPOCH, allow_follower: bool = False) -> None:
        """Raise FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH or NOT_LEADER_OR_FOLLOWER if a request cannot be served here.

        Args:
            current_leader_epoch: The epoch that the client expects, or -1 (KIP-320).
            allow_follower: Any replica may serve the request (KIP-392).
        """
        if current_leader_epoch != NO_EPOCH and current_leader_epoch != self.leader_epoch:
            older = current_leader_epoch < self.leader_epoch
            raise ApiError(ErrorCode.FENCED_LEADER_EPOCH if older else ErrorCode.UNKNOWN_LEADER_EPOCH)
        if not self.is_leader and (self.closed or not allow_follower):
            raise self._not_leader_error()

    def _not_leader_error(self) -> ApiError:
        if self.closed:
            message = f"{self} is being deleted or shut down"
        elif self.leader == NO_LEADER:
            message = f"this broker knows no leader of {self}"
        else:
            message = f"the leader of {self} is broker {self.leader}"
        return ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER, message)

    def is_leadership_in_doubt(self) -> bool:
        """Return whether this leader is in doubt, or would be if its process had not just been paused."""
        return self.followers is not None and (self.in_doubt or self.options.session_may_have_expired())

    def may_be_deposed(self) -> bool:
        """Return whether this leader is in doubt and an electable follower has stopped fetching.

        Another broker may then have newer records, so no response may rely on this log alone.
        """
        if self.followers is None or not self.is_leadership_in_doubt():
            return False
        return self.followers.has_silent_follower(
            self.clock.monotonic_ms() - self.options.follower_timeout_ms
        )

    # The size of the ISR.

    def _update_min_isr(self) -> None:
        """Cap `min.insync.replicas` at the number of replicas, and compare the ISR with it.

        Replicas that a reassignment is adding do not count, so a partition keeps its guarantee until the move is complete.
        An emulated release without the cap rejects acks=all, but its high watermark still advances.
        """
        replication_factor = sum(each not in self.adding for each in self.replicas)
        self.min_isr = min(self.settings.min_insync_replicas, max(1, replication_factor))
        self.is_under_min_isr = len(self.isr) < self._required_isr
        if self.followers is not None:
            self.followers.min_isr = self.min_isr

    @property
    def _required_isr(self) -> int:
        return self.min_isr if self.options.caps_min_isr else self.settings.min_insync_replicas

    def check_min_insync_replicas(self, quiet: bool = False) -> None:
        """Raise NOT_ENOUGH_REPLICAS if the ISR is smaller than `min.insync.replicas`, and log that unless `quiet`."""
        if not self.is_under_min_isr:
            return
        # Producers may retry without ever reporting the error.
        if not quiet and self._logged_isr != self.isr:
            self._logged_isr = self.isr
            logger.warning(
                "Rejecting acks=all writes to %s (NOT_ENOUGH_REPLICAS): the ISR is %s of replicas %s, and"
                " min.insync.replicas is %d",
                self,
                list(self.isr),
                list(self.replicas),
                self._required_isr,
            )
        raise ApiError(
            ErrorCode.NOT_ENOUGH_REPLICAS,
            f"{self} has {len(self.isr)} in-sync replicas, min.insync.replicas={self._required_isr}",
        )

    def is_isolated(self) -> bool:
        """See `LeaderState.is_isolated`."""
        now_ms = self.clock.monotonic_ms()
        return self.followers is not None and self.followers.is_isolated(self.log.log_end_offset, now_ms)

    # The high watermark.

    def set_high_watermark(self, offset: int) -> None:
        """Set the high watermark, clamped to the log. Every change goes through here (invariant 1)."""
        log = self.log
        if offset > log.log_end_offset:
            offset = log.log_end_offset
        elif offset < log.log_start_offset:
            offset = log.log_start_offset
        self.high_watermark = offset
        log.invalidate_reads()

    def advance_high_watermark(self) -> bool:
        """Advance a leader's high watermark as far as invariant 2 allows, and return whether it moved."""
        if not self.is_leader:
            return False
        before = self.high_watermark
        limit = self.log.flushed_offset if self.needs_flush else self.log.log_end_offset
        followers = self.followers
        if followers is not None:
            leader_limit = limit
            limit = followers.high_watermark(before, leader_limit, self.clock.monotonic_ms())
            may_release = followers.eligible and not followers.has_proposed_release
            if may_release and followers.needs_release(limit, leader_limit):
                self.options.check_isr(self.topic, self.index)

        # A truncation or a deletion may have left the high watermark outside the log.
        if limit > before or not self.log.log_start_offset <= before <= self.log.log_end_offset:
            self.set_high_watermark(max(before, limit))
        return self.high_watermark != before

    def recheck_high_watermark(self) -> None:
        if self.advance_high_watermark():
            self.wake_committed()

    def wake_committed(self) -> None:
        """Notify the waiters that the high watermark has advanced.

        A fetch reads again only when it may have its min_bytes, because it may have thousands of partitions.
        """
        waiters = self.waiters
        byte_count = self._uncommitted_bytes
        read_uncommitted, read_committed, read_all, _ = waiters.fetches
        if self.is_leader and self.high_watermark == self.log.log_end_offset:
            self._uncommitted_bytes = 0

        waiters.unpark()
        for waiter in tuple(read_uncommitted):
            waiter.appended(byte_count)
        # The end of a transaction makes its earlier batches readable too.
        for waiter in tuple(read_committed):
            waiter.appended(UNKNOWN_BYTES if self.log.producers.unreplicated else byte_count)
        if self.options.allows_follower_reads:
            for waiter in tuple(read_all):
                waiter.wake()

    def covers_epoch_start(self, high_watermark: int) -> bool:
        """Return whether `high_watermark` covers all records that this leader had at the start of its epoch."""
        return self.followers is None or self.followers.epoch_start <= high_watermark

    @property
    def knows_committed_end(self) -> bool:
        """Whether a new leader has learned what is committed: from its followers, and from a flush if one is required.

        Until then its high watermark may be lower than an offset that a consumer has already read (KIP-207).
        """
        return self.epoch_start_offset <= self.high_watermark

    # Waiting until records may be acknowledged. The caller sets the deadline. Each wait raises NOT_LEADER_OR_FOLLOWER if
    # the leadership or the log is lost, and OSError if its flush fails.

    async def wait_high_watermark(self, offset: int, truncations: int | None = None) -> None:
        """Wait until all records before `offset` are committed.

        The wait survives a new leader epoch of this broker, unless the log was truncated. A caller that has yielded since
        the append passes the log's truncation count as of the append.

        Raises:
            ApiError: NOT_ENOUGH_REPLICAS_AFTER_APPEND if the ISR has shrunk below `min.insync.replicas`.
        """
        if truncations is None:
            truncations = self.log.truncations
        while not self.is_committed(offset, truncations):
            await self.waiters.park()

    def is_committed(self, offset: int, truncations: int) -> bool:
        """Return whether `wait_high_watermark` would return now, or raise its error."""
        if not self.is_leader or self.log.truncations != truncations:
            return self._was_committed(offset, truncations)
        # Below `min.insync.replicas`, the high watermark advances only in an emulated release without the cap.
        if self.high_watermark >= offset and (self.options.caps_min_isr or not self.is_under_min_isr):
            return True
        if self.is_under_min_isr:
            raise ApiError(ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND)
        self._check_flush_error(offset)
        return False

    def may_acknowledge(self, offset: int) -> bool:
        """Return whether `acks=1` may be acknowledged for the uncommitted records before `offset`, and record it if so."""
        if self.followers is not None and self.options.session_may_have_expired():
            self.doubt_leadership()  # After a pause of the whole process, no task has noticed the expiry yet.
        yielding = self.yielding
        if yielding.leader_epoch != NO_EPOCH and not yielding.is_active(self.clock.monotonic_ms()):
            stop_yielding(self)
        if self.in_doubt or yielding.leader_epoch != NO_EPOCH:
            return False
        if self.flush_rule.is_explicit and self.needs_flush and self.log.flushed_offset < offset:
            return False
        yielding.record_acknowledged(offset)
        return True

    def is_stored(self, offset: int, truncations: int) -> bool:
        """Like `is_committed`, for a write with `acks=1` (invariant 3)."""
        if not self.is_leader or self.log.truncations != truncations:
            return self._was_committed(offset, truncations)
        if self.high_watermark >= offset:
            return True
        if self.flush_rule.is_explicit:
            self._check_flush_error(offset)
        return self.may_acknowledge(offset)

    def _was_committed(self, offset: int, truncations: int) -> bool:
        """Return True if these records were committed when this replica stopped leading, or else raise (invariant 4)."""
        final_truncations, final_high_watermark = self._final_commit
        if truncations != final_truncations or offset > final_high_watermark:
            raise self._not_leader_error()
        return True

    def awaits_flush(self, offset: int) -> bool:
        """Return whether a required flush has yet to cover the records before `offset`."""
        self._check_flush_error(offset)
        return self.needs_flush and self.log.flushed_offset < offset

    def _check_flush_error(self, offset: int) -> None:
        status = self.flush_status
        if status.error is None or not self.needs_flush:
            return
        if self.log.flushed_offset < offset <= status.failed_end_offset:
            raise copy(status.error)

    async def wait_flushed(self, offset: int) -> None:
        """Wait until this replica no longer leads, or no required flush hides the records before `offset`."""
        while self.is_leader and self.awaits_flush(offset):
            await self.waiters.park()

    # Flushing.

    def _update_flush_rule(self) -> None:
        """Derive the flush rule from the settings, the role and the ISR, and begin a flush that it requires."""
        has_eligible = self.followers is not None and bool(self.followers.eligible)
        self.flush_rule = choose_flush_rule(
            self.settings.flush_messages,
            is_temporary=self.options.is_temporary,
            has_led=self.role is not Role.FOLLOWER,
            may_be_last=self.isr == (self.broker_id,) or has_eligible or self._remaining is not None,
        )
        self.backlog.update(self.log.flushed_offset, self.needs_flush)
        self._request_due_flush()

    def prepare_to_remain(self, leader_epoch: int) -> bool:
        """Flush all records in this leader epoch, at whose end other replicas are deleted (remaining_replica.py).

        Return whether this is the first such announcement for the epoch.
        """
        if self._remaining is not None and self._remaining.leader_epoch >= leader_epoch:
            return False
        self._remaining = Remaining(leader_epoch, self.log_end_offset)
        self._update_flush_rule()
        return True

    def count_unflushed_backlog(self) -> int:
        """Return how many of the records from before `prepare_to_remain` still wait for a required flush."""
        if self._remaining is None or not self.needs_flush:
            return 0
        return max(self._remaining.end_offset - self.log.flushed_offset, 0)

    def _request_due_flush(self) -> None:
        if self.is_flush_due:
            self.options.flusher.request(self)

    @property
    def needs_flush(self) -> bool:
        """Whether a flush is required before the log's tail counts."""
        rule = self.flush_rule
        log = self.log
        if not 0 < rule.threshold <= log.log_end_offset - log.flush_state.flushed_offset:
            return False
        return rule.covers_committed or self.high_watermark < log.log_end_offset

    @property
    def is_flushing_committed(self) -> bool:
        """Whether a required flush has yet to cover the records that earlier leaders may have committed."""
        committed_end = max(self.high_watermark, self.epoch_start_offset)
        return self.needs_flush and self.log.flushed_offset < committed_end

    @property
    def is_flush_due(self) -> bool:
        """Whether the records or a truncation require a flush."""
        return self.needs_flush or self.log.unflushed_truncation.is_set

    async def flush(self) -> None:
        """See `LogFlusher.flush`."""
        await self.options.flusher.flush(self)

    def on_flush_ended(self) -> None:
        self.backlog.update(self.log.flushed_offset, self.flush_status.error is None and self.needs_flush)
        if self.advance_high_watermark():
            self.wake_committed()
        else:
            self.waiters.unpark()

    async def run_in_thread(self, work: Callable[[], None]) -> None:
        """Run blocking work on the log's files. It starts even if the caller is cancelled, so that it can close them."""
        with trio.CancelScope(shield=True):
            await self._threads.run(work)

    # Appending.

    def append_as_leader(
        self,
        records: bytes | memoryview,
        origin: AppendOrigin,
        required_acks: int = -1,
        checked: ValidatedBatch | None = None,
        header: BatchHeader | None = None,
    ) -> LogAppendInfo:
        """Append one batch. See `Log.append` for `checked` and `header`.

        Raises:
            ApiError: NOT_LEADER_OR_FOLLOWER, NOT_ENOUGH_REPLICAS (for `required_acks=-1` or invariant 6), or an
                error of the log.
            OSError: The write failed, or the log directory lacks the space.
        """
        if not self.is_leader:
            raise self._not_leader_error()
        if self.is_under_min_isr and required_acks == -1:
            self.check_min_insync_replicas()
        if self.log.unflushed_truncation.is_set and self.log.failure is None:
            raise self._unflushed_truncation_error()

        if header is None:
            header = header_of(records)
        if self.options.rejected_batches.entries:
            check_rejected_batches(self, header, only_unknown=True)
        if not self.log.log_end_offset and origin is AppendOrigin.CLIENT:
            check_first_batch(self, header)
        if self.space.is_restricted and origin is AppendOrigin.CLIENT:
            self.check_space(header)

        try:
            appended = self.log.append(
                records, self.leader_epoch, self.clock.now_ms(), origin, checked, header
            )
        except ApiError as error:
            if error.code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER:
                check_rejected_batches(self, header)
            raise
        except OSError as error:
            self.faults.record_write_failure(error)
            raise
        if self.faults.write_failed and not appended.duplicate:  # A duplicate writes nothing.
            self.faults.record_write_success()

        last_offset = appended.last_offset
        if last_offset >= self.high_watermark:
            if appended.duplicate and self.flush_status.error is not None:
                self.options.flusher.retry(self)
            self._after_append(last_offset + 1, appended.size)
        return appended

    def check_space(self, header: BatchHeader | None = None) -> None:
        """Raise `LackOfSpace` if the log directory takes no more records of this replica (directory_space.py)."""
        error = self.space.current_rejection(self.topic, self.is_leader)
        if error is not None and not is_stored_already(self, header):
            self.faults.report(error)
            raise error

    def _unflushed_truncation_error(self) -> ApiError:
        # Kafka also uses this code to make any producer retry.
        return ApiError(ErrorCode.NOT_ENOUGH_REPLICAS, f"the truncation of {self} is not flushed yet")

    def _after_append(self, log_end_offset: int, byte_count: int) -> None:
        """Advance the high watermark and notify the waiters after the log has grown by `byte_count`."""
        waiters = self.waiters
        read_uncommitted, read_committed, read_all, _ = waiters.fetches

        threshold = self.flush_rule.threshold
        needs_flush = threshold and log_end_offset - self.log.flush_state.flushed_offset >= threshold
        if needs_flush:
            self.backlog.add(log_end_offset, byte_count)
            self.options.flusher.request(self)

        # With followers, only they may read the new records yet.
        if self.followers is not None:
            self._uncommitted_bytes += byte_count
            self.log.invalidate_reads()
            for waiter in tuple(read_all):
                waiter.appended(byte_count)
            if not needs_flush:  # Otherwise the end of the flush does this.
                self.recheck_high_watermark()
            return

        if needs_flush:
            self._uncommitted_bytes += byte_count
            return

        # An only replica commits the records at once.
        self.set_high_watermark(log_end_offset)
        if waiters.parked:
            waiters.unpark()
        if read_uncommitted:
            for waiter in tuple(read_uncommitted):
                waiter.appended(byte_count)
        if read_committed:
            producers = self.log.producers
            for waiter in tuple(read_committed):
                # A waiter's read clears `unreplicated`, so a transaction has just ended. More than its marker is readable.
                if producers.unreplicated:
                    waiter.wake()
                elif not producers.ongoing:
                    waiter.appended(byte_count)

    def append_marker(self, end: EndMarker, producer_id: int, producer_epoch: int, bumps_epoch: bool) -> int:
        """Append a transaction marker, even if no transaction is open, and return the offset after it.

        See `append_as_leader` and `ProducerState.check_marker` for the errors.
        """
        if not self.is_leader:
            raise self._not_leader_error()
        self.log.producers.on_high_watermark(self.high_watermark)
        self.log.producers.check_marker(producer_id, producer_epoch, end.coordinator_epoch, bumps_epoch)
        batch = build_marker(end, producer_id, producer_epoch, self.clock.now_ms())
        return self.append_as_leader(batch, AppendOrigin.COORDINATOR).last_offset + 1

    async def write_large_batches(self, records: bytes | memoryview) -> BatchFile | None:
        """Write large fetched records to a file of their own in a worker thread, for `append_as_follower`."""
        return await self._threads.run(self.log.write_large_batches, records, self.log.log_end_offset)

    def append_as_follower(
        self,
        records: bytes | memoryview,
        high_watermark: int,
        leader_start: int,
        now_ms: int,
        file: BatchFile | None = None,
    ) -> None:
        """Append the leader's batches unchanged, if any, and adopt its high watermark and log start offset.

        Raises:
            ApiError: The batches do not continue this log, or a truncation is not flushed yet.
            OSError: The write failed.
        """
        log = self.log
        if records:
            if log.unflushed_truncation.is_set and log.failure is None:
                raise self._unflushed_truncation_error()
            space = self.space
            if space.is_restricted and not has_only_markers(records):
                self.check_space()
            try:
                log.append_as_follower(records, now_ms, file)
            except OSError as error:
                self.faults.record_write_failure(error)
                raise
            if self.faults.write_failed:
                self.faults.record_write_success()

            space.unsampled_bytes += len(records)
            if space.unsampled_bytes >= SAMPLE_BYTES:
                space.take_sample(self.topic, f"the clients of broker {self.leader}")

        committed = min(high_watermark, log.log_end_offset)
        if committed > self.high_watermark:
            self.set_high_watermark(committed)
            log.producers.on_high_watermark(committed)
            self.wake_committed()
        if leader_start > log.replicated_start_offset:  # This comes last, because it can fail halfway.
            self.adopt_log_start(leader_start)

    def adopt_log_start(self, leader_start: int) -> None:
        """Delete the records that the leader has deleted, or raise OSError."""
        log = self.log
        log.damage.delete_before(leader_start)
        try:
            if (offset := min(leader_start, log.log_end_offset)) > log.log_start_offset:
                log.invalidate_reads()
                self.waiters.wake_fetches()  # A consumer's fetch offset may now be out of range.
                log.increment_log_start_offset(offset)
        finally:
            self.set_high_watermark(self.high_watermark)

    # Reading.

    @property
    def log_start_offset(self) -> int:
        return self.log.log_start_offset

    @property
    def log_end_offset(self) -> int:
        return self.log.log_end_offset

    @property
    def last_stable_offset(self) -> int:
        log = self.log
        stable = log.producers.last_stable_offset(self.high_watermark)
        return stable if stable > log.log_start_offset else log.log_start_offset

    @property
    def last_epoch_and_offset(self) -> LogEnd:
        """The log's report for a comparison with its replicas."""
        log = self.log
        return log_end(log.epochs.epoch_of(log.log_end_offset - 1), log.log_start_offset, log.log_end_offset)

    def epoch_end_offset(self, leader_epoch: int) -> EpochEnd:
        """Return the greatest epoch up to `leader_epoch` and its end offset, or (-1, -1) if the log has none."""
        return self.log.epochs.end_offset(leader_epoch, self.log.log_end_offset)

    def readable_end_offset(self, isolation: int) -> int:
        """Return the first offset that a reader with this isolation level may not read."""
        if isolation == READ_UNCOMMITTED:
            return self.high_watermark
        return self.last_stable_offset if isolation == READ_COMMITTED else self.log.log_end_offset

    def read(
        self,
        offset: int,
        max_bytes: int,
        isolation: int = READ_UNCOMMITTED,
        min_one: bool = True,
        last_fetched_epoch: int = NO_EPOCH,
        max_in_memory: int | None = None,
        as_stored: bool = False,
        defers_check: bool = False,
    ) -> PartitionRead:
        """Read complete batches from `offset`, as far as the isolation level allows. The caller checks the leadership.

        Args:
            min_one: Return the first batch even if it exceeds `max_bytes` (KIP-74).
            max_in_memory: Above this many bytes, return a `FileSlice` instead of the data.
            as_stored: Neither verify the batches nor skip empty ones. READ_ALL implies this.
            defers_check: Leave the verification to the caller, which can do it in steps (`PartitionRead.check`).

        Raises:
            ApiError: OFFSET_OUT_OF_RANGE, or NOT_LEADER_OR_FOLLOWER if the replica is damaged.
            OSError: The read failed, or the first batch is damaged. A read ends before a later damaged batch.
        """
        log = self.log
        high_watermark = self.high_watermark
        log_start = log.log_start_offset
        if log.damage.offsets:
            self.options.damaged.check_readable(self, offset)
            if isolation == READ_ALL:
                log_start = log.replicated_start_offset
        if last_fetched_epoch != NO_EPOCH:
            diverging = diverging_epoch(log, offset, last_fetched_epoch)
            if diverging is not None:
                return PartitionRead(b"", high_watermark, high_watermark, log_start, diverging)

        stable = self.last_stable_offset
        if isolation == READ_UNCOMMITTED:
            upto = high_watermark
        elif isolation == READ_COMMITTED:
            upto = stable
        else:
            upto = log.log_end_offset
        if max_bytes <= 0 and not min_one:
            upto = offset  # Only check that the offset is in range.

        check = None
        try:
            records = log.read_or_slice(offset, max_bytes, upto, min_one, max_in_memory)
            if records and isolation != READ_ALL and not as_stored:
                now_ms = self.clock.monotonic_ms()
                read_offset = offset
                # An empty batch is only a header, so the size rules out most reads.
                if len(records) % HEADER_SIZE == 0:
                    read_offset, records = skip_empty_batches(
                        log, offset, records, max_bytes, upto, min_one, max_in_memory, now_ms
                    )
                check = begin_check(log, read_offset, records, now_ms)
            # Unverified offsets must not decide which transactions are listed, so `finish_check` does that.
            lists_aborted = isolation == READ_COMMITTED and check is None
            aborted = aborted_in(log, offset, upto, records) if lists_aborted and records else ()
        except OSError as error:
            self.faults.record_read_failure(error, offset)
            # Clients retry the error that this raises, unlike CORRUPT_MESSAGE.
            self.options.damaged.check_readable(self, offset)
            raise

        if isinstance(records, FileSlice):
            records.report_failure = partial(self.faults.record_read_failure, offset=offset)
        result = _new_tuple(PartitionRead, (records, high_watermark, stable, log_start, None, aborted, check))
        return result if check is None or defers_check else self.finish_check(result, isolation)

    def finish_check(self, result: PartitionRead, isolation: int) -> PartitionRead:
        """Complete a deferred read: keep the batches before any damage, and report it. The errors are those of `read`."""
        check = result.check
        assert check is not None
        records = check.finish(self.clock.monotonic_ms())
        if check.error is not None:
            self.faults.record_read_failure(check.error, check.next_offset)
            if not records:
                self.options.damaged.check_readable(self, check.offset)
                raise check.error

        aborted: Sequence[tuple[int, int]] = ()
        if isolation == READ_COMMITTED and records:
            try:
                aborted = aborted_before(self.log, check.offset, result.last_stable_offset, check.next_offset)
            except OSError as error:
                self.faults.record_read_failure(error, check.offset)
                raise
        return result._replace(records=records, aborted=aborted, check=None)
