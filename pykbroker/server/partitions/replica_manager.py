"""The replicas that this broker hosts, and the execution of the controller's commands.

`apply_commands` opens the logs of new replicas, passes on leaders, ISRs and configurations, and closes or deletes the
replicas that have to stop. It rejects the commands of a former controller, and never deletes a log because it is
missing from some metadata. It is synchronous and raises no disk error. A log that cannot be opened is recorded as
failed, and every use of it gets KAFKA_STORAGE_ERROR until `retry_failed` opens it.

Logs are opened lazily. A follower needs an open log, but a leader does not until it gets a request. So the command for
a log that existed at startup, or for a new one, is *deferred* until the partition is first looked up. Iteration yields
only the open partitions, and `open_deferred` opens the others. The command for a log that needs recovery is deferred
too, until a worker thread has recovered it and `end_recovery` is called. So is the command for a missing log, until
a later one allows a new log (missing_logs.py).

A lookup by name or by topic ID takes two dictionary lookups and allocates no key. Periodic work on the
logs is in server/upkeep.

Kafka counterpart: ReplicaManager.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, cast
from weakref import WeakKeyDictionary

import trio
import trio.lowlevel

from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.threads import Threads
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.program_log import RepetitionCounter, get_logger
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.topic_settings import NEVER
from pykbroker.core.cluster.image import ClusterImage, PartitionImage, TopicImage
from pykbroker.core.replication.nearest_replica import RACK_AWARE
from pykbroker.core.replication.rejected_batches import RejectedBatches
from pykbroker.core.replication.replica_commands import (
    EPOCH_DURING_DELETE,
    HostReplica,
    ReplicaCommands,
    StopReplica,
    commands_for,
    without_own_leadership,
)
from pykbroker.core.replication.throttle import Throttles
from pykbroker.errors import ApiError
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.directories.recovery_job import RecoveryJob
from pykbroker.log.flushing.flush import run_in_parallel
from pykbroker.log.log import Log
from pykbroker.log.recovery.loader import RecoveryNeeded
from pykbroker.server.partitions.checkpointer import Checkpointer
from pykbroker.server.partitions.cold_reads import ColdDataLoader
from pykbroker.server.partitions.damaged_replicas import DamagedReplicas
from pykbroker.server.partitions.directory_space import DirectorySpaces
from pykbroker.server.partitions.flush_backlog import FlushBacklogs
from pykbroker.server.partitions.log_flusher import LogFlusher
from pykbroker.server.partitions.missing_logs import LogWithheld
from pykbroker.server.partitions.offset_lookups import TimestampSearcher
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_settings import PartitionSettings
from pykbroker.server.partitions.remaining_replica import flush_remaining_replicas
from pykbroker.server.partitions.replica_logs import ReplicaLogs
from pykbroker.server.partitions.replica_options import ReplicaOptions
from pykbroker.server.partitions.yielding import yield_leaderships
from pykbroker.server.peers.planned_change_tag import PlannedChange
from wire.errors import ErrorCode
from zk.disk_reserve import OUT_OF_SPACE

if TYPE_CHECKING:
    from pykbroker.server.partitions.failed_log_dirs import FailedLogDirs

logger = get_logger(__name__)

Partitions = dict[int, Partition]

DELETE_BATCH_SIZE = 20  # Deleting this many logs takes a millisecond or two.
# Opening thousands of logs in one step can take longer than the broker's session lasts.
MAX_OPENED_AT_ONCE = 100
# How long a live follower may be silent, in addition to the wait time of its fetches.
FOLLOWER_TIMEOUT_MARGIN_MS = 2_000


class ReplicaManager:
    """The replicas of this broker.

    `image` returns the current metadata image. It only explains why a partition is not here, and resolves topic IDs.
    """

    def __init__(
        self,
        log_dirs: LogManager,
        config: BrokerConfig,
        clock: Clock,
        threads: Threads,
        broker_id: int,
        image: Callable[[], ClusterImage],
        session_may_have_expired: Callable[[], bool] = lambda: False,
        new_partition: Callable[..., Partition] = Partition,  # Metrics pass a subclass.
        is_temporary: bool = False,
    ) -> None:
        self.logs = ReplicaLogs(log_dirs, broker_id, clock)
        self.settings = PartitionSettings(config, lambda topic: self._topics.get(topic, {}).values())
        self.checkpointer = Checkpointer(log_dirs, threads, self.on_disk_error)
        session_timeout_ms = config.integer("zookeeper.session.timeout.ms")
        self.flusher = LogFlusher(clock, threads, log_dirs, session_timeout_ms, self._on_flushes_hanging)
        self._log_dirs = log_dirs
        self._clock = clock
        self._threads = threads
        self._broker_id = broker_id
        self._image = image
        self._new_partition = new_partition
        self._keeps_resigned = False
        self._keeps_suspended = False
        self._suspended: set[Partition] = set()
        # The high watermarks of stopped replicas whose logs remain, as in a controlled shutdown.
        self._stopped: WeakKeyDictionary[Log, int] = WeakKeyDictionary()
        self._controller_epoch = 0  # The epoch of the latest commands.
        self._topics: dict[str, Partitions] = {}
        self._by_id: dict[bytes, Partitions] = {}
        self._failed: dict[tuple[str, int], tuple[HostReplica, OSError]] = {}
        self._deferred: dict[str, dict[int, HostReplica]] = {}
        self._postponed: deque[HostReplica] = deque()
        self.update_fetcher: Callable[[Partition], None] | None = None  # None until replication starts.
        self.failed_log_dirs: FailedLogDirs | None = None  # So is this.
        # Replication sets these when it starts, and then checks all ISRs.
        self.check_isr: Callable[[Partition], None] = lambda _: None
        self.follow_log_starts: Callable[[Iterable[Partition]], Awaitable[None]] | None = None
        self.has_new_log = trio.Event()  # Set when a replicated partition gets a new log.
        self.has_replicated_log = trio.Event()
        self.has_full_disk = trio.Event()  # Set when a write fails for lack of space. Upkeep replaces it.
        self._logged_failures = RepetitionCounter(clock.monotonic_ms)
        self.damaged = DamagedReplicas(image, threads, config.integer("replica.fetch.max.bytes"))
        self.spaces = DirectorySpaces(log_dirs.files)
        self.options = ReplicaOptions(
            lag_ms=config.integer("replica.lag.time.max.ms"),
            allows_follower_reads=config.text("replica.selector.class") == RACK_AWARE,
            rejected_batches=RejectedBatches(),
            session_may_have_expired=session_may_have_expired,
            follower_timeout_ms=FOLLOWER_TIMEOUT_MARGIN_MS + 2 * config.integer("replica.fetch.wait.max.ms"),
            flusher=self.flusher,
            backlogs=FlushBacklogs(clock),
            spaces=self.spaces,
            check_isr=lambda topic, index: self.check_isr(self._topics[topic][index]),
            damaged=self.damaged,
            cold_data=ColdDataLoader(session_timeout_ms),
            caps_min_isr=config.behavior.caps_min_isr,
            is_temporary=is_temporary,
        )
        self.throttles = Throttles()
        self._set_throttle_rates(config)
        self.searches = TimestampSearcher(threads)

    # Lookups.

    def partition(self, topic: str, index: int) -> Partition:
        """Return a partition, opening it if it was deferred.

        Raises:
            ApiError: UNKNOWN_TOPIC_OR_PARTITION, KAFKA_STORAGE_ERROR, or NOT_LEADER_OR_FOLLOWER if it has no replica here.
        """
        try:
            return self._topics[topic][index]
        except KeyError:
            return self._open_deferred(topic, index)

    def get(self, topic: str, index: int) -> Partition | None:
        """Return a partition if it is open."""
        return self._topics.get(topic, {}).get(index)

    def partition_by_id(self, topic_id: bytes, index: int) -> Partition:
        """Like `partition`, but by topic ID. This also raises UNKNOWN_TOPIC_ID."""
        try:
            return self._by_id[topic_id][index]
        except KeyError:
            name = self._image().topic_names.get(topic_id)
            # The metadata can show a recreated topic before the controller's commands replace the earlier one.
            if name is None or self.hosts_earlier_topic(name, topic_id):
                raise ApiError(ErrorCode.UNKNOWN_TOPIC_ID) from None
            return self._open_deferred(name, index)

    def _open_deferred(self, topic: str, index: int) -> Partition:
        command = self._pop_deferred(topic, index)
        if command is not None:
            self._open(command)
        partition = self._topics.get(topic, {}).get(index)
        if partition is None:
            raise self._not_hosted_error(topic, index)
        return partition

    def open_deferred(self) -> Iterator[None]:
        """Open the deferred logs, and yield after each."""
        keys = [(topic, index) for topic, commands in self._deferred.items() for index in commands]
        for topic, index in keys:
            if (command := self._pop_deferred(topic, index)) is not None:
                self._open(command)
                yield

    def end_recovery(self, job: RecoveryJob) -> None:
        """Apply the result of a job from `LogManager.queued`, and execute the command that has waited for it."""
        self._log_dirs.end_recovery(job)
        has_failed_deletion = job.deletion is not None and job.key in self._log_dirs.offline
        if has_failed_deletion:
            self.logs.delete_replica(*job.key)
        if self._log_dirs.has_deleted:
            self.logs.has_deleted.set()
        command = None if job.key in self._log_dirs.deferred else self._pop_deferred(*job.key)
        if command is not None:
            if (error := self._log_dirs.offline.get(job.key)) is not None:
                self._record_failure(command, error)
            else:
                self._open(command)

    def _pop_deferred(self, topic: str, index: int) -> HostReplica | None:
        commands = self._deferred.get(topic)
        if commands is None:
            return None
        command = commands.pop(index, None)
        if not commands:
            del self._deferred[topic]
        return command

    def _not_hosted_error(self, topic: str, index: int) -> ApiError:
        image = self._image().partition(topic, index)
        if image is None:
            return ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"there is no partition {topic}-{index}")
        failure = self._failed.get((topic, index))
        if failure is not None:
            return ApiError(
                ErrorCode.KAFKA_STORAGE_ERROR,
                f"the log of {topic}-{index} could not be opened: {failure[1].strerror}",
            )
        if (topic, index) in self._log_dirs.recovering:
            return ApiError(ErrorCode.KAFKA_STORAGE_ERROR, f"the log of {topic}-{index} is being recovered")
        return ApiError(
            ErrorCode.NOT_LEADER_OR_FOLLOWER,
            f"this broker has no replica of {topic}-{index}; its leader is broker {image.leader}",
        )

    def hosted_topic_id(self, topic: str) -> bytes | None:
        """Return the topic ID of the local replicas with this topic name, or None if there are none."""
        failed = (command for command, _ in self._failed.values() if command.topic == topic)
        hosted: Iterable[Partition | HostReplica] = chain(
            self._topics.get(topic, {}).values(), self._deferred.get(topic, {}).values(), failed
        )
        return next((each.topic_id for each in hosted), None)

    def hosted_topic_name(self, topic_id: bytes) -> str | None:
        """Return the topic name of the open replicas with this topic ID, or None. Worker threads may call this."""
        partitions = list(self._by_id.get(topic_id, {}).values())
        return partitions[0].topic if partitions else None

    def hosts_earlier_topic(self, topic: str, topic_id: bytes) -> bool:
        """Return whether the local replicas belong to an earlier topic of this name, whose deletion was missed."""
        return self.hosted_topic_id(topic) not in (None, topic_id)

    def leader_epoch(self, topic: str, index: int) -> int:
        """Return the latest leader epoch that a local replica was given, or -1 if there is no such replica."""
        hosted = self._topics.get(topic, {}).get(index)
        if hosted is not None:
            # A replica in doubt accepts the same epoch again.
            return hosted.leader_epoch - 1 if hosted.in_doubt else hosted.leader_epoch
        deferred = self._deferred.get(topic, {}).get(index)
        return -1 if deferred is None else deferred.partition.leader_epoch

    def apply_metadata(self, topic: str, partition: PartitionImage) -> None:
        """See `Partition.apply_metadata`."""
        hosted = self._topics.get(topic, {}).get(partition.index)
        if hosted is not None:
            hosted.apply_metadata(partition)

    def __iter__(self) -> Iterator[Partition]:
        return chain.from_iterable(map(dict.values, self._topics.values()))

    # The controller's commands.

    def load(self, image: ClusterImage) -> None:
        """Find all logs at startup, and host the replicas that the image assigns here. This may raise StartError."""
        self.logs.load(image)
        commands = commands_for(self._broker_id, ClusterImage(), image)
        first = list(commands.host[:MAX_OPENED_AT_ONCE])
        for command in commands.host[MAX_OPENED_AT_ONCE:]:
            if command.partition.leader == self._broker_id:
                first.append(command)
            else:
                self._postponed.append(command)
        self.apply_commands(commands._replace(host=tuple(first)))
        for command in self._postponed:
            self._deferred.setdefault(command.topic, {})[command.partition.index] = command

    def open_postponed(self) -> Iterator[None]:
        """Open the followers' logs that `load` has deferred, and yield after each. Startup must call this."""
        while self._postponed:
            topic, _, partition = self._postponed.popleft()
            if (command := self._pop_deferred(topic, partition.index)) is not None:
                self._host(command)
                yield

    def apply_commands(self, commands: ReplicaCommands) -> None:
        """Execute a controller's commands, or raise STALE_CONTROLLER_EPOCH if they come from a former controller."""
        if commands.controller_epoch < self._controller_epoch:
            raise ApiError(
                ErrorCode.STALE_CONTROLLER_EPOCH,
                f"controller epoch {commands.controller_epoch} is older than the current epoch {self._controller_epoch}",
            )
        self._controller_epoch = commands.controller_epoch
        ids = {command.topic: command.topic_id for command in commands.host}
        for stop in commands.stop:
            # A deletion carries no topic ID, and this broker may already host a newer topic of the same name.
            is_replaced = stop.leader_epoch == EPOCH_DURING_DELETE and stop.topic in ids
            if not (is_replaced and self.hosted_topic_id(stop.topic) == ids[stop.topic]):
                self._stop(stop)
        for name, topic_id in ids.items():
            if self.hosts_earlier_topic(name, topic_id):
                self._stop_earlier_topic(name)
        for name, config in commands.configs.items():
            self.settings.configure(name, config)
        for command in commands.host:
            self._host(command)

    def _host(self, command: HostReplica) -> None:
        name = command.topic
        index = command.partition.index
        hosted = self._topics.get(name, {}).get(index)
        if hosted is not None:
            self._apply_state(hosted, command.partition)
            self._update_fetcher(hosted)
        elif self._can_defer(command):
            self._deferred.setdefault(name, {})[index] = command
        else:
            self._pop_deferred(name, index)  # The new command replaces a deferred one.
            self._open(command)

    def _apply_state(self, partition: Partition, image: PartitionImage) -> None:
        partition.apply_leader_and_isr(image)
        if self._keeps_resigned and partition.followers is not None:
            partition.resign()
        elif self._keeps_suspended or partition in self._suspended:
            self._suspend(partition)
        if len(image.replicas) > 1:
            self.has_replicated_log.set()

    def suspend(self, partitions: Iterable[Partition]) -> None:
        """Keep these partitions in `Role.SUSPENDED` whenever they lead and an in-sync follower can replace them."""
        for partition in partitions:
            self._suspended.add(partition)
            self._suspend(partition)

    def suspend_all(self) -> None:
        """Apply `suspend` to all present and future partitions."""
        self._keeps_suspended = True
        self.suspend(self)

    @staticmethod
    def _suspend(partition: Partition) -> None:
        if partition.is_leader and len(partition.isr) > 1:
            partition.suspend()

    async def prepare_changes(self, changes: Sequence[PlannedChange]) -> list[PlannedChange]:
        """Prepare the local replicas for the controller's planned changes, and return those that are not safe yet."""
        remaining = [change for change in changes if change.successor == self._broker_id]
        replaced = [change for change in changes if change.successor != self._broker_id]
        unflushed = await flush_remaining_replicas(remaining, self.partition_by_id)
        lagging = await yield_leaderships(replaced, self.partition_by_id)
        return unflushed + lagging

    def resign_all(self) -> None:
        """Put every leader that has followers into `Role.RESIGNED`, now and until `allow_leading` is called."""
        self._keeps_resigned = True
        for partition in self:
            if partition.followers is not None:
                partition.resign()

    def allow_leading(self) -> None:
        """Let the controller's next requests reinstate the leaders that have resigned."""
        self._keeps_resigned = False

    def _can_defer(self, command: HostReplica) -> bool:
        """Return whether a replica has nothing to do until its first request.

        This holds for a leader whose log was closed by a clean shutdown, and for the only replica of a new partition,
        of which one topic may have ten thousand.
        """
        key = (command.topic, command.partition.index)
        partition = command.partition
        if partition.leader != self._broker_id:
            return False
        dirs = self._log_dirs
        if len(partition.replicas) > 1 and any(key in each.starts_at_shutdown for each in dirs.dirs):
            return False  # A crash would lose this evidence of missing segments.
        return dirs.can_stay_deferred(key) or (len(partition.replicas) == 1 and dirs.is_new(key))

    def _open(self, command: HostReplica) -> None:
        name, topic_id, image = command
        key = (name, image.index)
        settings = self.settings.for_topic(name)
        try:
            log = self.logs.open(command, settings)
        except (RecoveryNeeded, LogWithheld):
            self._deferred.setdefault(name, {})[image.index] = command
            return
        except OSError as error:
            self._record_failure(command, error)
            return
        if self._failed.pop(key, None) is not None:
            logger.info("Opened the log of %s-%d after an earlier failure", *key)
            self._notify_failed_logs()
        partition = self._new_partition(
            name,
            topic_id,
            image.index,
            log,
            settings,
            self._broker_id,
            self._clock,
            self._threads,
            self.options,
        )
        if self.logs.report_if_suspect(log, is_replicated=len(image.replicas) > 1):
            image = without_own_leadership(image, self._broker_id)
        if len(image.replicas) > 1 and self._log_dirs.is_new(key):
            self.has_new_log.set()
        partition.set_high_watermark(self._stopped.pop(log, 0) or self._log_dirs.high_watermark(key))
        partitions = self._topics.setdefault(name, {})
        self._by_id[topic_id] = partitions
        partitions[image.index] = partition
        self._apply_state(partition, image)
        partition.faults.on_failure = partial(self._disk_failed, partition)
        partition.faults.on_bad_file = partial(self.damaged.on_read_failure, partition)
        self.damaged.on_opened(partition)
        if self.failed_log_dirs is not None:
            self.failed_log_dirs.on_partition_opened(partition)
        self._update_fetcher(partition)
        if settings.flush_ms != NEVER:
            self.settings.flush_times_changed.set()

    def _record_failure(self, command: HostReplica, error: OSError) -> None:
        key = command.topic, command.partition.index
        previous = self._failed.get(key)
        if previous is None:
            bug = error.__cause__  # This is set for an exception that no corruption should cause.
            logger.error("Cannot open the log of %s-%d: %s", *key, error, exc_info=bug)
        self._failed[key] = command, error
        self.on_disk_error(error)
        # The controller reacts to a failed log by sending all commands again, so reporting a repeated one would loop.
        if previous is None or previous[0] != command:
            self._notify_failed_logs()

    def on_disk_error(self, error: OSError) -> None:
        if error.errno in OUT_OF_SPACE:
            self.has_full_disk.set()

    def _notify_failed_logs(self) -> None:
        """Report that a log has become unusable, or usable again."""
        if self.failed_log_dirs is not None:
            self.failed_log_dirs.request_notification()

    def _disk_failed(self, partition: Partition, error: OSError) -> None:
        self.on_disk_error(error)
        if self.failed_log_dirs is not None:
            self.failed_log_dirs.on_failure(partition, error)

    def _on_flushes_hanging(self, path: str) -> None:
        if self.failed_log_dirs is not None:
            self.failed_log_dirs.on_flushes_hanging(path)

    def log_ends(self, keys: Iterable[TopicPartition]) -> dict[TopicPartition, tuple[int, int]]:
        """Return the last record's leader epoch and the log end offset of each of these logs, unless it has failed."""
        ends = {}
        for key in keys:
            with suppress(ApiError):
                ends[key] = self.partition(*key).last_epoch_and_offset
            if key in self.logs.missing:
                ends[key] = self.logs.missing[key].end
        return ends

    def leader_and_isr_error(self, topic: str, index: int) -> ErrorCode | None:
        """See `FailedLogDirs.leader_and_isr_error`."""
        partition = self._topics.get(topic, {}).get(index)
        if self.failed_log_dirs is None or (partition is None and (topic, index) not in self._failed):
            return None
        return self.failed_log_dirs.leader_and_isr_error((topic, index), partition)

    def offline_replicas(self) -> list[TopicPartition]:
        """Return the local replicas that have to leave their ISRs because of a disk failure."""
        unopened = [
            key
            for key, (command, _) in self._failed.items()
            if self._broker_id in command.partition.isr and len(command.partition.candidates) > 1
        ]
        return unopened if self.failed_log_dirs is None else [*unopened, *self.failed_log_dirs.offline]

    def _update_fetcher(self, partition: Partition) -> None:
        if self.update_fetcher is not None:
            self.update_fetcher(partition)

    @property
    def ignore_case(self) -> bool:
        return self._log_dirs.ignore_case

    @contextmanager
    def creating_logs(self, topic: TopicImage, partitions: Iterable[PartitionImage]) -> Iterator[None]:
        """Create the logs for partitions that are about to be created.

        A full disk then rejects the creation with KAFKA_STORAGE_ERROR before the partitions become visible, unless
        other brokers can lead them. On exit, the logs that have not become replicas of this broker are deleted.
        """
        settings = self.settings.resolve(topic.config)
        local_isrs = {each.index: each.isr for each in partitions if self._broker_id in each.replicas}
        has_no_other_leader = (self._broker_id,) in local_isrs.values()
        try:
            try:
                if has_no_other_leader:
                    self._check_space_for_new_logs(topic.name)
                self.logs.create(topic.name, topic.topic_id, local_isrs, settings)
            except ApiError as error:
                cause = cast(OSError, error.__cause__)
                self.on_disk_error(cause)
                if has_no_other_leader:
                    if self._logged_failures.count(cause.errno):  # Clients retry many times a second.
                        logger.error("Cannot create topic %s: %s", topic.name, error.message)
                    raise
            yield
        finally:
            hosted = self._topics.get(topic.name, {})
            deferred = self._deferred.get(topic.name, {})
            for index in local_isrs:
                if not (index in hosted or index in deferred or (topic.name, index) in self._failed):
                    self.logs.delete(topic.name, index)

    def _check_space_for_new_logs(self, topic: str) -> None:
        """Raise KAFKA_STORAGE_ERROR if no log directory would accept the topic's records. New logs take space too."""
        rejections = [
            self.spaces[path].current_rejection(topic, is_leader=True) for path in self._log_dirs.paths
        ]
        cause = rejections[0]
        if cause is not None and None not in rejections:
            message = f"Cannot create the logs of topic '{topic}': {cause.strerror}"
            raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, message) from cause

    async def delete_logs(self, topic: str, indexes: Sequence[int]) -> None:
        """Delete the logs of a topic in small batches, so that the image without the topic has little left to do."""
        for at, index in enumerate(indexes):
            # Yield before the first batch too, because there may be many topics.
            if at % DELETE_BATCH_SIZE == 0:
                await trio.lowlevel.checkpoint()
            self._stop(StopReplica(topic, index, EPOCH_DURING_DELETE, deletes=True))

    async def sync_names(self) -> Collection[TopicPartition]:
        """Make the deletion of logs durable across a power cut, or raise OSError. Return the undeleted logs."""
        self.logs.retry_deletions()  # This also forgets the logs that were removed by hand.
        # A retry that succeeds during the sync may not be durable.
        undeleted = set(self.logs.undeleted)
        await self._threads.run(self._log_dirs.sync_names)
        return undeleted

    def retry_failed(self) -> bool:
        """Try again to delete the undeleted logs and to open the failed ones. Return whether none is left."""
        self.logs.retry_deletions()
        for key, (command, _) in list(self._failed.items()):
            if key not in self._log_dirs.recovering:
                self._open(self._pop_deferred(*key) or command)
        return not self._failed and not self.logs.undeleted

    def reopen(self, partition: Partition) -> None:
        """Recover the log of a follower whose truncation failed halfway, as a startup would."""
        name = partition.topic
        index = partition.index
        error = partition.log.failure
        if error is None or partition.closed or partition.is_leader:
            return
        self._remove(name, index)
        self._log_dirs.close_failed((name, index), error)
        state = PartitionImage(
            index, partition.leader, partition.leader_epoch, partition.isr, partition.replicas
        )
        self._open(HostReplica(name, partition.topic_id, state))

    def on_directory_missing(self, path: str) -> None:
        """See `FailedLogDirs.take_directory_offline`."""
        if self.failed_log_dirs is not None:
            self.failed_log_dirs.take_directory_offline(path)

    def on_disk_recovered(self) -> None:
        """Retry the failed logs and notify the controller, after a disk has become usable again."""
        self.retry_failed()
        self._notify_failed_logs()

    def _stop(self, command: StopReplica) -> None:
        """Stop hosting a replica, and delete its log if the command says so."""
        failed = self._failed.pop((command.topic, command.index), None)
        deferred = self._pop_deferred(command.topic, command.index)
        partition = self._remove(command.topic, command.index)
        # An earlier command may have stopped the replica and kept its log.
        stopped = self._log_dirs.get(command.topic, command.index)
        is_known = any(state is not None for state in (partition, failed, deferred, stopped))
        if command.sets_aside and is_known:
            self.logs.set_replica_aside(command.topic, command.index)
        elif command.deletes and is_known:
            self.logs.delete_replica(command.topic, command.index)
        is_hosted = command.topic in self._topics or command.topic in self._deferred
        if not is_hosted and not any(topic == command.topic for topic, _ in self._failed):
            self.settings.forget(command.topic)

    def _remove(self, topic: str, index: int) -> Partition | None:
        """Close and unregister a partition if it is open."""
        partitions = self._topics.get(topic, {})
        partition = partitions.pop(index, None)
        if partition is not None:
            self._stopped[partition.log] = partition.high_watermark
            partition.close()
            self._update_fetcher(partition)
            if not partitions:
                del self._topics[topic]
                del self._by_id[partition.topic_id]
        return partition

    def _stop_earlier_topic(self, name: str) -> None:
        """Stop the replicas of an earlier topic of this name, but keep their logs, since no command has deleted them.

        They are marked as stray when the new topic needs their directories.
        """
        indexes = {*self._topics.get(name, {}), *self._deferred.get(name, {})}
        indexes |= {index for topic, index in self._failed if topic == name}
        for index in indexes:
            self._stop(StopReplica(name, index, EPOCH_DURING_DELETE, deletes=False))

    def reconfigure(self, config: BrokerConfig) -> None:
        """Apply a change of the broker's configuration."""
        self._set_throttle_rates(config)
        self.settings.reconfigure(config)
        for space in self.spaces.values():
            space.wakeup.set()

    def _set_throttle_rates(self, config: BrokerConfig) -> None:
        rate = config.integer
        self.throttles.sending.rate = rate("leader.replication.throttled.rate")
        self.throttles.fetching.rate = rate("follower.replication.throttled.rate")
        self.throttles.moving.rate = rate("replica.alter.log.dirs.io.max.bytes.per.second")

    # Checkpoints and shutdown.

    def high_watermarks(self) -> dict[tuple[str, int], int]:
        stopped = {
            key: self._stopped[log] for key, log in self._log_dirs.logs.items() if log in self._stopped
        }
        return stopped | {(partition.topic, partition.index): partition.high_watermark for partition in self}

    def close(self, broker_epoch: int = -1) -> bool:
        """Close all partitions, flush their logs, checkpoint producers and high watermarks, and mark a clean shutdown.

        Return False if a log could not be flushed. The next startup then recovers it.
        """
        for _ in self.open_postponed():  # Startup was interrupted, and some of them may need recovery.
            pass
        for partition in self:
            partition.close()
        run_all = partial(run_in_parallel, self._threads.for_each)
        failures = self._log_dirs.close(broker_epoch, self.high_watermarks(), run_all)
        for failure in failures:
            logger.error("Cannot close all logs cleanly: %s", failure)
        return not failures
