"""A partition and its other replicas: who leads it, and up to where its records are committed (the high watermark).

While this broker holds the only replica the high watermark is the log end; with followers core/replication decides it from
their fetches (`followers`), and so it does which of them are to be in the ISR.

A produce with acks=all waits until the high watermark passes its records. Where flush.messages asks for it, they have to be
on this broker's disk, too (stored_partition.py). Losing the leadership or the log wakes all who wait.
(Kafka: Partition.scala, DelayedProduce)

A leader whose session with ZooKeeper may be over is in doubt: another one may have been elected, which it would hear of
last. Whatever it acknowledges then is committed first, with acks=1 too. Every replica that can be elected has it, so nothing
acknowledged gets lost, however long two brokers believe to lead. deposed_leader.py says when that is.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

import trio

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.core.cluster.image import NO_LEADER, PartitionImage
from pykbroker.core.replication.in_sync_replicas import IsrQuestion, Leadership
from pykbroker.core.replication.refused_batches import Pipelines
from pykbroker.errors import ApiError
from pykbroker.log.epochs import NO_EPOCH
from pykbroker.log.log import Log
from pykbroker.machine.clock import Clock
from pykbroker.machine.threads import Threads
from pykbroker.program_log import get_logger
from pykbroker.server.partitions.partition_reads import READ_ALL
from pykbroker.server.partitions.stored_partition import StoredPartition
from wire.errors import ErrorCode

logger = get_logger(__name__)


class ReplicaRules(NamedTuple):
    """Of a broker. lag_ms: replica.lag.time.max.ms. reads_nearest: consumers read from followers, which therefore hear of a
    new high watermark at once, and not with the next records. pipelines: of all its partitions; None: of each its own.
    others_may_lead: by now, since its session may be over. silence_ms: a follower that lives fetches more often.
    flushes: as in StoredPartition; None: each partition has one at a time.
    """

    lag_ms: int = 30_000
    reads_nearest: bool = False
    pipelines: Pipelines | None = None
    others_may_lead: Callable[[], bool] = lambda: False
    silence_ms: int = 3_000
    flushes: trio.Semaphore | None = None


class ReplicatedPartition(StoredPartition):
    """leader: broker id, -1 none. is_leader: this broker is it, for its clients. followers: what the leader knows of the
    other replicas; None where there are none, or another broker leads. has_few: the ISR is smaller than min.insync.replicas.
    in_doubt: others may lead it by now. stood_down: so much so that clients are sent away; followers are served on, since
    they know better.
    """

    __slots__ = (
        "_broker_id",
        "_is_deposed",
        "_min_isr",
        "_rules",
        "_told_of",
        "followers",
        "has_few",
        "in_doubt",
        "is_leader",
        "isr",
        "leader",
        "replicas",
        "settings",
        "stood_down",
    )

    def __init__(
        self,
        topic: str,
        index: int,
        log: Log,
        settings: TopicSettings,
        broker_id: int,
        clock: Clock,
        threads: Threads,
        rules: ReplicaRules,
    ) -> None:
        super().__init__(topic, index, log, clock, threads, rules.flushes or trio.Semaphore(1))
        self.settings = settings
        self._broker_id = broker_id
        self._rules = rules
        self.leader = NO_LEADER
        self.isr: tuple[int, ...] = ()
        self.replicas: tuple[int, ...] = ()
        self.is_leader = False
        self.in_doubt = False
        self.stood_down = False
        self._is_deposed = False  # it has heard of a later epoch, and has forgotten the ISR of its own
        self.followers: Leadership | None = None
        self._min_isr = 1
        self.has_few = False
        self._told_of: tuple[int, ...] | None = None  # the ISR that was too small

    # who leads

    def become(self, image: PartitionImage) -> None:
        """Take over leader, epoch and ISR, as a controller says; a state of a leader epoch that is over is ignored."""
        if image.leader_epoch < self.leader_epoch + self._is_deposed:
            return
        leads_on = self.followers is not None and image.leader_epoch == self.leader_epoch
        if leads_on and self.followers is not None and image.partition_epoch < self.followers.partition_epoch:
            return
        new_epoch = image.leader_epoch != self.leader_epoch
        self.stood_down = self._is_deposed = False
        self.leader, self.leader_epoch = image.leader, image.leader_epoch
        self.isr, self.replicas = image.isr, image.replicas
        self.is_leader = image.leader == self._broker_id
        self._count_min_isr()
        if self.is_leader and new_epoch:
            self._begin_epoch()
        self._know_followers(image, new_epoch)
        moved = self._move_high_watermark()
        had_doubt, self.in_doubt = self.in_doubt, False
        if new_epoch or moved or had_doubt:
            self._wake_all()

    def hear(self, image: PartitionImage) -> None:
        """What is said of a partition, but not by a controller that knows this broker to be alive: no doubt ends by it."""
        if image.leader_epoch == self.leader_epoch and self.is_leader:
            in_doubt = self.in_doubt
            self.become(image)
            self.in_doubt = in_doubt
        elif image.leader_epoch > self.leader_epoch and self.in_doubt:
            self.give_up_leading()
            self._is_deposed = True

    def give_up_leading(self) -> None:
        """Until a controller says once more who leads."""
        self.stand_down()
        self.followers, self.stood_down, self.in_doubt = None, False, True

    def trust(self) -> None:
        """Nobody was elected."""
        self.in_doubt = False
        if self.stood_down:
            self.lead_on()
        self._wake_all()

    def stand_down(self) -> None:
        """Send clients away, who may find the one that leads now."""
        self.leader, self.is_leader, self.stood_down = NO_LEADER, False, True
        self._wake_all()

    def lead_on(self) -> None:
        """All followers are there again, in the same epoch."""
        self.leader, self.is_leader, self.stood_down = self._broker_id, True, False
        self._move_high_watermark()
        self._wake_all()

    def _know_followers(self, image: PartitionImage, new_epoch: bool) -> None:
        if not self.is_leader or image.replicas == (self._broker_id,):
            self.followers = None
        elif self.followers is None or new_epoch:
            self.followers = Leadership(
                self._broker_id,
                image.replicas,
                image.isr,
                image.partition_epoch,
                self.log.log_end_offset,
                self._clock.monotonic_ms(),
                self._min_isr,
                self._rules.lag_ms,
            )
        else:
            self.followers.change(image.replicas, image.isr, image.partition_epoch)

    def _begin_epoch(self) -> None:
        """The log knows the epoch from now on; its file may follow later, since every batch states its epoch too."""
        try:
            self.log.assign_epoch(self.leader_epoch)
        except OSError as error:
            self.note_storage_failure(error)

    def _count_min_isr(self) -> None:
        """min.insync.replicas asks for no more than there are replicas."""
        self._min_isr = min(self.settings.min_insync_replicas, max(1, len(self.replicas)))
        self.has_few = len(self.isr) < self._min_isr
        if self.followers is not None:
            self.followers.min_isr = self._min_isr

    def close(self) -> None:
        """The log is gone: everybody who waits is woken, and finds out."""
        self.closed = True
        self.is_leader = False
        self.followers = None
        self._wake_all()

    def check_leader(self, current_leader_epoch: int = NO_EPOCH, followers_too: bool = False) -> None:
        """current_leader_epoch: what the client takes for the leader's epoch, -1 if it does not say (KIP-320).
        followers_too: it can be read from any replica (KIP-392).

        Raises: ApiError FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH, NOT_LEADER_OR_FOLLOWER.
        """
        if current_leader_epoch != NO_EPOCH and current_leader_epoch != self.leader_epoch:
            older = current_leader_epoch < self.leader_epoch
            raise ApiError(ErrorCode.FENCED_LEADER_EPOCH if older else ErrorCode.UNKNOWN_LEADER_EPOCH)
        if not self.is_leader and (self.closed or not followers_too):
            raise self.refusal()

    def refusal(self) -> ApiError:
        """Why it cannot be used here."""
        name = f"{self.topic}-{self.index}"
        return ApiError(
            ErrorCode.NOT_LEADER_OR_FOLLOWER,
            f"{name} is being deleted or shut down" if self.closed else f"broker {self.leader} leads {name}",
        )

    # the followers

    def check_min_insync_replicas(self) -> None:
        """Raises: ApiError NOT_ENOUGH_REPLICAS when the ISR is smaller than min.insync.replicas."""
        if self.has_few:
            self._tell_of_few()
            raise ApiError(
                ErrorCode.NOT_ENOUGH_REPLICAS,
                f"{self.topic}-{self.index} has {len(self.isr)} in-sync replicas, min.insync.replicas={self._min_isr}",
            )

    def _tell_of_few(self) -> None:
        """Once for each ISR: producers send again and again, and may never say why they wait."""
        if self._told_of != self.isr:
            self._told_of = self.isr
            logger.warning(
                "%s-%d takes no writes with acks=all: of its replicas %s only %s are in sync, and min.insync.replicas is %d",
                *(self.topic, self.index, list(self.replicas), list(self.isr), self._min_isr),
            )

    def follower_fetches(
        self,
        broker_id: int,
        offset: int,
        log_start_offset: int,
        broker_epoch: int,
        last_fetched_epoch: int = NO_EPOCH,
    ) -> bool:
        """A follower asks for what comes from `offset` on, so it has all before, unless its log parts from this one. True if
        it may come into the ISR now.

        Raises: ApiError UNKNOWN_TOPIC_OR_PARTITION if that broker holds no replica, OFFSET_OUT_OF_RANGE.
        """
        if last_fetched_epoch != NO_EPOCH and self.diverging(offset, last_fetched_epoch) is not None:
            return False
        followers = self.followers
        began = -1 if followers is None else followers.log_start_of(broker_id)
        if followers is None or not followers.fetched(
            broker_id,
            offset,
            log_start_offset,
            broker_epoch,
            self.log.log_end_offset,
            self._clock.monotonic_ms(),
        ):
            raise ApiError(
                ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
                f"broker {broker_id} has no replica of {self.topic}-{self.index}",
            )
        if self._move_high_watermark():
            self.wake_committed()
        elif log_start_offset > began:
            self.unpark()
        return broker_id not in self.isr and offset >= self.high_watermark

    def set_high_watermark(self, offset: int) -> None:
        """Its only way to move. It never leaves the log: log start <= high watermark <= log end."""
        log = self.log
        start, end = log.log_start_offset, log.log_end_offset
        self.high_watermark = end if offset > end else start if offset < start else offset

    def _move_high_watermark(self) -> bool:
        """As far as the replicas and the disk allow; True if it moved."""
        if not self.is_leader:
            return False
        before, upto = self.high_watermark, self._committable
        if self.followers is not None:
            upto = self.followers.high_watermark(before, upto, self._clock.monotonic_ms())
        self.set_high_watermark(max(before, upto))
        return self.high_watermark != before

    @property
    def knows_committed_end(self) -> bool:
        """A new leader learns from its followers what is committed. Until then a consumer that asks where the log ends would
        be told of a place that it may have passed already (KIP-207).
        """
        return self.was_committed(self.high_watermark)

    def was_committed(self, high_watermark: int) -> bool:
        """Whether it takes in all that this leader has found in its log when it began."""
        return self.followers is None or self.followers.epoch_start <= high_watermark

    def low_watermark(self, live: Iterable[int]) -> int:
        """Where the log begins on all replicas whose brokers live."""
        start = self.log.log_start_offset
        return start if self.followers is None else self.followers.low_watermark(start, live)

    def isr_question(self, live: Iterable[int]) -> IsrQuestion | None:
        """What the controller is to be asked to make the ISR; None for nothing. live: brokers that may come in."""
        if self.followers is None or not self.is_leader:
            return None
        log_end = self.log.log_end_offset
        return self.followers.question(self.high_watermark, log_end, self._clock.monotonic_ms(), live)

    def smaller_isr(self) -> tuple[int, ...] | None:
        """See Leadership.smaller_isr."""
        if self.followers is None:
            return None
        return self.followers.smaller_isr(self.log.log_end_offset, self._clock.monotonic_ms())

    def is_cut_off(self) -> bool:
        """See Leadership.is_cut_off."""
        now_ms = self._clock.monotonic_ms()
        return self.followers is not None and self.followers.is_cut_off(self.log.log_end_offset, now_ms)

    def awaits_followers(self) -> bool:
        """Whether it has records that are not committed."""
        return self.high_watermark < self.log.log_end_offset

    def isr_refused(self) -> None:
        """The controller has written nothing, and will not."""
        if self.followers is not None:
            self.followers.refused()
            self.count_committed()

    def broker_died(self, broker_id: int) -> None:
        """Nobody waits for it any more, unless it is in the ISR."""
        if self.followers is not None:
            self.followers.broker_died(broker_id)
            self.count_committed()

    def count_committed(self) -> None:
        """Nobody may be waited for any more, and no fetch need follow that would show it."""
        if self._move_high_watermark():
            self.wake_committed()

    async def wait_high_watermark(self, offset: int, cuts: int | None = None) -> None:
        """Return when all below `offset` is committed. The caller sets the deadline.

        cuts: `log.cuts` when it was appended, for who did something else in between.

        This broker may begin another leader epoch meanwhile: what it has appended still stands, unless its log was cut.

        Raises: ApiError NOT_LEADER_OR_FOLLOWER when the leadership or the log is lost meanwhile,
        NOT_ENOUGH_REPLICAS_AFTER_APPEND when the ISR has shrunk below min.insync.replicas; OSError of a failed flush.
        """
        if cuts is None:
            cuts = self.log.cuts
        while True:
            if not self.is_leader or self.log.cuts != cuts:
                raise self.refusal()
            if self.has_few:  # the high watermark stays until others have come back
                raise ApiError(ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND)
            if self.high_watermark >= offset:
                return
            if self.awaits_flush and not self._flushing:
                await self.flush()
            else:
                await self.park()

    def delays_acks(self) -> bool:
        """Whether acks=1 has to wait for more than the write."""
        if self.followers is not None and self._rules.others_may_lead():
            self.in_doubt = True  # the whole process may have stood still, and has heard of nothing yet
        return self.in_doubt or (self.flush_messages > 0 and self.awaits_flush)

    def has_doubt(self) -> bool:
        """Whether this leader is in doubt, or would be if it had looked since its process last stood still."""
        return self.followers is not None and (self.in_doubt or self._rules.others_may_lead())

    def may_be_deposed(self) -> bool:
        """Whether another broker may know more by now: this leader is in doubt, and somebody who can be elected does not
        fetch. Then nothing that only its own log says may be told.
        """
        if self.followers is None or not self.has_doubt():
            return False
        return self.followers.is_left(self._clock.monotonic_ms() - self._rules.silence_ms)

    async def wait_certain(self, offset: int, cuts: int) -> None:
        """Return when this broker was the leader for sure as it wrote what is below `offset`, or all of that is committed.

        cuts: as `wait_high_watermark`. Raises: ApiError NOT_LEADER_OR_FOLLOWER.
        """
        while self.high_watermark < offset:
            if not self.is_leader or self.log.cuts != cuts:
                raise self.refusal()
            if not self.in_doubt:
                return
            await self.park()

    async def wait_flushed(self, offset: int) -> None:
        """Return when flush.messages asks for no fsync of what is below `offset` any more (acks 0 and 1).

        Raises: ApiError NOT_LEADER_OR_FOLLOWER when the log is gone; OSError of a failed flush.
        """
        while self.awaits_flush and self.log.recovery_point < offset:
            if self.closed:
                raise self.refusal()
            if self._flushing:
                await self.park()
            else:
                await self.flush()

    @property
    def _committable(self) -> int:
        """Up to where this replica's own records count: to the log end, but for what has to be on the disk first."""
        return self.log.recovery_point if self.awaits_flush else self.log.log_end_offset

    def _wake_all(self) -> None:
        self.unpark()
        self.wake_fetches()

    def wake_committed(self) -> None:
        """The high watermark has moved."""
        self.unpark()
        for waiters in self.fetch_waiters[: None if self._rules.reads_nearest else READ_ALL]:
            for waiter in tuple(waiters):
                waiter.wake()
