"""A partition on this broker: what is written to it, by clients where it leads and by its leader where it follows.

Theory of operation. Appending is synchronous: check, write, move the high watermark, wake, with no await in between, so the
order of appends is the order of calls and needs no lock.

A partition has layers, and each knows those above it in this list:

    partition_reads.py        what can be read, and up to where
    stored_partition.py       what is on the disk, and who waits for it
    replicated_partition.py   who leads, and what is committed
    partition.py              what is written

To a follower batches come as they stand in the leader's log, with their offsets and leader epochs. It may have records that
never were committed, from a leader that died: they go when the new leader says that its log is another one there. Consumers
saw none of them, since they were above the high watermark. (Kafka: Partition.scala, ReplicaFetcherThread)
"""

from __future__ import annotations

from pykbroker.config.topic_settings import NEVER, TopicSettings
from pykbroker.core.cluster.topics import is_internal
from pykbroker.core.replication.refused_batches import Pipelines, is_idempotent
from pykbroker.core.replication.throttle import lists
from pykbroker.errors import ApiError
from pykbroker.log.batch_file import BatchFile
from pykbroker.log.epochs import EpochEnd, common_end
from pykbroker.log.log import Appended, Log
from pykbroker.log.validate import AppendOrigin, Checked, header_of
from pykbroker.machine.clock import Clock
from pykbroker.machine.threads import Threads
from pykbroker.program_log import get_logger
from pykbroker.server.partitions.replicated_partition import ReplicaRules, ReplicatedPartition
from wire.errors import ErrorCode
from wire.records.batch import HEADER_SIZE, BatchHeader, read_header
from wire.records.markers import EndMarker, build_marker

logger = get_logger(__name__)


class Partition(ReplicatedPartition):
    """One partition that this broker holds. sends_throttled, fetches_throttled: the topic lists this replica among those
    that are copied at a bounded rate.
    """

    __slots__ = ("_pipelines", "fetches_throttled", "is_internal", "sends_throttled", "topic_id")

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
        rules: ReplicaRules,
    ) -> None:
        super().__init__(topic, index, log, settings, broker_id, clock, threads, rules)
        self.topic_id = topic_id
        self.is_internal = is_internal(topic)
        self._pipelines = Pipelines() if rules.pipelines is None else rules.pipelines
        self.take_settings(settings)

    def __str__(self) -> str:
        return f"{self.topic}-{self.index}"

    def __repr__(self) -> str:
        return f"<Partition {self.topic}-{self.index} epoch {self.leader_epoch} high watermark {self.high_watermark}>"

    def take_settings(self, settings: TopicSettings) -> None:
        """The topic's settings, new or changed."""
        self.settings = settings
        self.flush_messages = 0 if settings.flush_messages == NEVER else settings.flush_messages
        self._count_min_isr()
        self.sends_throttled = lists(
            settings.leader_replication_throttled_replicas, self.index, self._broker_id
        )
        self.fetches_throttled = lists(
            settings.follower_replication_throttled_replicas, self.index, self._broker_id
        )
        if settings is not self.log.settings:
            self.log.update_settings(settings)

    def take_log(self, log: Log) -> None:
        """The log stands in another directory now, with the same content."""
        self.log = log
        if self.is_leader:
            self._begin_epoch()

    # as the leader

    def append_as_leader(
        self,
        records: bytes | memoryview,
        origin: AppendOrigin,
        required_acks: int = -1,
        checked: Checked | None = None,
        header: BatchHeader | None = None,
    ) -> Appended:
        """Write one batch. Synchronous, so that the order of calls is the order in the log.

        required_acks: -1 refuses when the ISR is smaller than min.insync.replicas. checked, header: as `Log.append`.

        Raises: ApiError NOT_LEADER_OR_FOLLOWER, NOT_ENOUGH_REPLICAS, and what the log refuses; OSError.
        """
        if not self.is_leader:
            raise self.refusal()
        if self.has_few and required_acks == -1:
            self.check_min_insync_replicas()
        if header is None:
            header = header_of(records)
        if self._pipelines.open:
            self._check_pipeline(header, only_unknown=True)
        try:
            appended = self.log.append(
                records, self.leader_epoch, self._clock.now_ms(), origin, checked, header
            )
        except ApiError as error:
            if error.code == ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER:
                self._check_pipeline(header)
            raise
        except OSError as error:
            self.note_storage_failure(error)
            raise
        if self.storage_failed:
            self.note_storage_recovery()
        if appended.last_offset >= self.high_watermark:
            self._commit(appended.last_offset + 1, len(records))
        return appended

    def note_refusal(self, header: BatchHeader | None, error: ApiError | OSError) -> None:
        """A client's batch was not written: what comes behind it in a pipeline is refused with the same error."""
        code = error.code if isinstance(error, ApiError) else ErrorCode.KAFKA_STORAGE_ERROR
        if code.retriable and header is not None:
            self._pipelines.refuse((self.topic_id, self.index), header, code, self._clock.monotonic_ms())

    def _check_pipeline(self, batch: BatchHeader | None, only_unknown: bool = False) -> None:
        """For a batch that may be out of order. only_unknown: the log takes any batch of a producer that it does not know,
        and judges the others itself.

        Raises: ApiError with which one before it was refused.
        """
        if batch is None or not is_idempotent(batch):
            return
        known = self.log.producers.entries.get(batch.producer_id)
        if known is not None and only_unknown:
            return
        written = None
        if known is not None and known.epoch == batch.producer_epoch and known.batches:
            written = known.batches[-1].last_sequence
        place, now_ms = (self.topic_id, self.index), self._clock.monotonic_ms()
        code = self._pipelines.refused(place, batch, written, now_ms)
        if code is not None:
            raise ApiError(code, "a batch that this producer has sent before was refused, and comes first")

    def append_marker(self, end: EndMarker, producer_id: int, producer_epoch: int, raises_epoch: bool) -> int:
        """End the producer's transaction here, open or not; the offset behind the marker.

        Raises: ApiError as `append_as_leader` and `ProducerState.check_marker`, which has raises_epoch; OSError.
        """
        if not self.is_leader:
            raise self.refusal()
        self.log.producers.note_committed(self.high_watermark)
        self.log.producers.check_marker(producer_id, producer_epoch, end.coordinator_epoch, raises_epoch)
        batch = build_marker(end, producer_id, producer_epoch, self._clock.now_ms())
        return self.append_as_leader(batch, AppendOrigin.COORDINATOR).last_offset + 1

    def _commit(self, log_end_offset: int, byte_count: int) -> None:
        """The log has grown by `byte_count`: move the high watermark as far as it may go, and tell who waits."""
        every, committed, all_of_it = self.fetch_waiters
        if self.followers is not None:
            for waiter in tuple(all_of_it):
                waiter.appended(byte_count)
            if self._move_high_watermark():
                self.wake_committed()
            return
        if self.flush_messages and log_end_offset - self.log.recovery_point >= self.flush_messages:
            return  # who waits for it flushes first
        self.set_high_watermark(log_end_offset)
        if self._parked:
            self.unpark()
        if every:
            for waiter in tuple(every):
                waiter.appended(byte_count)
        if committed:
            producers = self.log.producers
            for waiter in tuple(committed):
                # Just now, or whoever waits had cleared it: more than this marker can be read.
                if producers.ended:
                    waiter.wake()
                elif not producers.open:
                    waiter.appended(byte_count)

    # as a follower

    async def write_run(self, records: bytes | memoryview) -> BatchFile | None:
        """Have a large run written beside the log, before it is appended."""
        return await self._threads.run(self.log.write_run, records, self.log.log_end_offset)

    def append_as_follower(
        self,
        records: bytes | memoryview,
        high_watermark: int,
        leader_start: int,
        now_ms: int,
        file: BatchFile | None = None,
    ) -> None:
        """What the leader sent for the end of this log, b"" for nothing new; its high watermark and log start. file: as
        `write_run` gave it.

        Raises: ApiError for what cannot follow; OSError.
        """
        log = self.log
        if records:
            try:
                log.append_as_follower(records, now_ms, file)
            except OSError as error:
                self.note_storage_failure(error)
                raise
            if self.storage_failed:
                self.note_storage_recovery()
        upto = min(high_watermark, log.log_end_offset)
        if upto > self.high_watermark:
            self.set_high_watermark(upto)
            log.producers.note_committed(upto)
            self.wake_committed()
        if leader_start > log.log_start_offset:  # last, since a full disk may refuse a part of it
            log.advance_start(min(leader_start, log.log_end_offset))

    def begin_where(self, records: bytes | memoryview) -> bool:
        """An empty log goes back to the beginning of the first batch in `records` if it was to begin within it; whether it
        did.

        DeleteRecords can end within a batch, which stays whole: the leader's log starts behind the batch's first records,
        and there the new log was to begin. Raises: OSError. (Kafka: Partition.doAppendRecordsToFollowerOrFutureReplica)
        """
        log = self.log
        if log.segments[0].size or len(records) < HEADER_SIZE:
            return False
        header = read_header(records)
        if not header.base_offset < log.log_end_offset <= header.last_offset:
            return False
        log.restart_at(header.base_offset)
        return True

    def cut_to(self, agreed: EpochEnd) -> None:
        """The leader's history parts from this one: up to there they may agree.

        Raises: OSError; then the log takes nothing more until it was opened anew.
        """
        log = self.log
        upto = common_end(self.epoch_end_offset(agreed.epoch), agreed)
        upto = min(max(upto, log.log_start_offset), log.log_end_offset)
        loses = upto < self.high_watermark  # the leader was elected although it has not everything
        tell = logger.warning if loses else logger.info
        (tell if upto < log.log_end_offset else logger.debug)(  # or only an epoch without records goes
            "%s-%d: cut from offset %d to %d, where the leader of epoch %d has another history%s",
            self.topic,
            self.index,
            log.log_end_offset,
            upto,
            self.leader_epoch,
            ": records that were committed are lost" if loses else "",
        )
        log.truncate_to(upto)
        self.set_high_watermark(self.high_watermark)

    def fit(self, leader_start: int, leader_end: int) -> bool:
        """The leader has nothing at this log's end: it ends earlier, or what follows here was deleted there meanwhile. False
        if neither is so.

        Raises: OSError. (Kafka: AbstractFetcherThread.fetchOffsetAndTruncate)
        """
        log = self.log
        end = log.log_end_offset
        if leader_end < end:
            logger.warning(
                "%s-%d: cut from offset %d to %d, where the leader ends",
                self.topic,
                self.index,
                end,
                leader_end,
            )
            log.truncate_to(leader_end)
        elif leader_start > end:
            logger.warning(
                "%s-%d: ended at offset %d and begins anew at %d, since the leader has deleted what was before",
                self.topic,
                self.index,
                end,
                leader_start,
            )
            log.restart_at(leader_start)
        else:
            return False
        self.set_high_watermark(self.high_watermark)
        return True
