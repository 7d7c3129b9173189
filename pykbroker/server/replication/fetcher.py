"""Following one broker, which leads partitions of which this one has replicas.

Theory of operation. A fetcher asks its leader for everything behind the ends of its logs, in one request for all partitions,
and appends what comes as it comes. Its requests are a conversation: the leader learns from the next one how far the logs
got, and holds it until there is something new. So the next one goes out right where the answer was taken in, without the
fetcher's task (server/peers/request_chain.py), which does only what has to wait. A fetch session (KIP-227) spares both
sides the partitions in which nothing moves.

Logs that have parted. With the offset goes the epoch of the last record. When the leader has another history there, it
answers where the two part; the follower cuts its log there and asks again (KIP-595). When the leader has nothing at the
follower's end, the follower asks where the leader's log begins and ends, and fits its own to that.

An error holds up its own partition for replica.fetch.backoff.ms, and a lost connection the whole fetcher; a leader that has
not heard yet that it is one is asked again soon. A new partition does not wait for the answer to a request that lacks it: a
leader where nothing happens would hold that for half a second, and with it the first record of a topic. A throttled
partition that lags behind is left out while more was fetched than its rate allows (core/replication/throttle.py). Which
partitions are followed is told by `follow` and `leave` at any time; what is under way for a partition that was left, or in
an epoch that is over, is dropped. (Kafka: ReplicaFetcherThread, AbstractFetcherThread, FetchSessionHandler)
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import NamedTuple, Protocol

import trio

from pykbroker.core.replication.throttle import Pace
from pykbroker.errors import ApiError
from pykbroker.log.batch_file import LARGE, BatchFile
from pykbroker.log.epochs import EpochEnd
from pykbroker.log.log import Log
from pykbroker.machine.clock import Clock
from pykbroker.partition_ids import TopicIdPartition
from pykbroker.program_log import get_logger
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.replication.fetch_session import (
    NEVER_FETCHED,
    FetchedSession,
    FetchPosition,
    FetchRules,
)
from pykbroker.server.replication.truncation import (
    rewind_to_batch_start,
    truncate_to_leader,
    truncate_to_range,
)
from wire.errors import ErrorCode
from wire.messages.fetch import FetchRequest, FetchResponse, PartitionData, ReplicaState

logger = get_logger(__name__)

NOT_HEARD_YET = (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.UNKNOWN_LEADER_EPOCH, ErrorCode.UNKNOWN_TOPIC_ID)
FIRST_PAUSE_MS = 10  # before a leader is asked again that has not heard yet that it is one; then ever longer
PATIENCE_S = 0.02  # for the answer to a request that does not name a partition which is to be followed now
LONG_BYTES = 1024 * 1024  # are taken in at once, in a millisecond; the fetcher's task does the rest
FOREVER = float("inf")
TOLD_AFTER_MS, TOLD_AGAIN_MS = 10_000, 600_000  # that a partition takes nothing over


class Leader(Protocol):
    """The broker that is fetched from."""

    async def fetch(
        self, request: FetchRequest, go_on: Callable[[FetchResponse], FetchRequest | None], /
    ) -> None:
        """Gives each FetchResponse to `go_on` and sends the request that it returns, until that is None. Raises: OSError."""

    async def bounds(self, partition: Partition, /) -> tuple[int, int]:
        """Where its log of that partition begins and ends. Raises: ApiError, OSError."""

    async def aclose(self) -> None: ...


Work = Callable[[TopicIdPartition, Partition], Awaitable[None]]


class DelayedPartition(NamedTuple):
    """A partition with trouble. until_ms: monotonic time of the next try, after a pause of pause_ms. Trouble that lasts is
    told in the broker's log, from tell_ms on."""

    until_ms: int
    pause_ms: int
    since_ms: int
    tell_ms: int


class Fetcher:
    """Follows the partitions that one broker leads."""

    def __init__(
        self,
        leader_id: int,
        leader: Leader,
        replica: Callable[[], ReplicaState],
        rules: FetchRules,
        clock: Clock,
        note_cut: Callable[[Log], object],
        pace: Pace,
    ) -> None:
        """replica: this broker by its latest registration, also between two sessions, since the leader may still know it by
        that one. note_cut: LogDirs.note_cut. pace: of what is throttled.
        """
        self.leader_id = leader_id
        self._leader = leader
        self._replica = replica
        self._rules = rules
        self._clock = clock
        self._note_cut = note_cut
        self._pace = pace
        self.partitions: dict[TopicIdPartition, Partition] = {}
        self._held_up: dict[TopicIdPartition, DelayedPartition] = {}
        self._asked: dict[TopicIdPartition, FetchPosition] = {}  # in the request that is under way
        self._asking = trio.CancelScope()
        # Partitions that had all that is committed after their last fetch.
        self._has_all: set[TopicIdPartition] = set()
        # What is to be done before the next request, with the leader epoch in which it is right.
        self._left_over: list[tuple[TopicIdPartition, int, Work]] = []
        self._news = trio.Event()
        self._session = FetchedSession()
        self._rests = False  # the last answer had nothing
        self.is_reachable = True

    def follow(self, partition: Partition) -> None:
        key = partition.topic_id, partition.index
        self.partitions[key] = partition
        self._held_up.pop(key, None)
        if self._asked and self._asked.get(key, NEVER_FETCHED)[0] != partition.leader_epoch:
            self._asking.deadline = min(self._asking.deadline, trio.current_time() + PATIENCE_S)
        self._has_all.discard(key)
        self._news.set()

    def leave(self, partition: Partition) -> None:
        key = partition.topic_id, partition.index
        if self.partitions.get(key) is partition:
            del self.partitions[key]
            self._held_up.pop(key, None)

    async def run(self) -> None:
        """Until cancelled."""
        try:
            while True:
                for key, epoch, work in self._left_over:
                    partition = self._followed(key, epoch)
                    if partition is not None:
                        await work(key, partition)
                self._left_over.clear()
                request = self._request()
                if request is None:
                    await self._wait_for_news()
                else:
                    await self._fetch(request)
        finally:
            with trio.CancelScope(shield=True):
                await self._leader.aclose()

    async def _wait_for_news(self) -> None:
        self._news = trio.Event()
        with trio.move_on_after(self._longest_wait_ms() / 1000 if self.partitions else float("inf")):
            await self._news.wait()

    def _longest_wait_ms(self) -> int:
        """Until somebody who is left out now has his turn again."""
        now_ms = self._clock.monotonic_ms()
        due = [each.until_ms - now_ms for each in self._held_up.values() if each.until_ms > now_ms]
        return min([*due, self._rules.wait_ms])

    def _wanted(self) -> dict[TopicIdPartition, FetchPosition]:
        now_ms = self._clock.monotonic_ms()
        wanted = {}
        for key, partition in list(self.partitions.items()):
            held_up = self._held_up.get(key)
            if held_up is not None and held_up.until_ms > now_ms:
                continue
            if partition.fetches_throttled and key not in self._has_all and self._pace.wait_ms(now_ms) > 0:
                continue
            log = partition.log
            wanted[key] = partition.leader_epoch, log.log_end_offset, log.epochs.latest, log.log_start_offset
        return wanted

    def _request(self) -> FetchRequest | None:
        """For all that can be fetched now; None if that is nothing."""
        wanted = self._wanted()
        if not wanted:
            return None
        self._asked = wanted
        if self._held_up:
            wait_ms = self._longest_wait_ms()
        else:
            wait_ms = self._rules.idle_wait_ms if self._rests else self._rules.wait_ms
        return self._session.request(wanted, self._rules, wait_ms, self._replica())

    async def _fetch(self, request: FetchRequest) -> None:
        """Asks for this, and for what comes behind it, until something else has to be done first."""
        try:
            with trio.CancelScope() as self._asking:
                await self._leader.fetch(request, self._answered)
            if self._asking.cancelled_caught:
                self._session.begin_anew()
        except OSError as error:
            self._session = FetchedSession()
            if self.is_reachable:
                self.is_reachable = False
                logger.warning("broker %d cannot be followed now: %s", self.leader_id, error)
            await trio.sleep(self._rules.backoff_ms / 1000)
        finally:
            self._asked = {}

    def _answered(self, response: FetchResponse) -> FetchRequest | None:
        """Takes in what came. The next request; None if something has to be done before it."""
        wanted, self._asked = self._asked, {}
        if not self.is_reachable:
            self.is_reachable = True
            logger.info("broker %d can be followed again", self.leader_id)
        self._rests = not response.responses
        if self._session.answered(response):
            self._take_in_all(response, wanted)
        if self._left_over:
            return None
        if self._asking.deadline != FOREVER:
            self._asking.deadline = FOREVER  # the partition that was missing is in the next request
        return self._request()

    def _take_in_all(self, response: FetchResponse, wanted: dict[TopicIdPartition, FetchPosition]) -> None:
        """As far as it can be done at once."""
        byte_count = 0
        for topic in response.responses:
            for row in topic.partitions:
                key = bytes(topic.topic_id), row.partition_index
                epoch = wanted.get(key, NEVER_FETCHED)[0]
                partition = self._followed(key, epoch)
                if partition is None:
                    continue
                if row.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
                    self._left_over.append((key, epoch, self._fit))
                elif byte_count > LONG_BYTES or len(row.records or b"") >= LARGE:
                    self._left_over.append((key, epoch, partial(self._take_in_later, row)))
                else:
                    self._take_in(key, partition, row)
                    byte_count += len(row.records or b"")
                    if partition.awaits_flush:
                        self._left_over.append((key, epoch, self._flush))

    def _followed(self, key: TopicIdPartition, epoch: int) -> Partition | None:
        """The partition, if it is still followed in that leader epoch."""
        partition = self.partitions.get(key)
        return None if partition is None or partition.leader_epoch != epoch else partition

    async def _take_in_later(self, row: PartitionData, key: TopicIdPartition, partition: Partition) -> None:
        file, epoch = None, partition.leader_epoch
        if row.records is not None and len(row.records) >= LARGE:
            file = await partition.write_run(row.records)
            if self._followed(key, epoch) is not partition:
                return
        self._take_in(key, partition, row, file)
        if partition.awaits_flush:
            await self._flush(key, partition)
        await trio.lowlevel.checkpoint()

    async def _flush(self, key: TopicIdPartition, partition: Partition) -> None:
        """Where flush.messages demands it, the next request tells the leader only of what is on the disk."""
        try:
            await partition.flush()
        except OSError as error:
            self._hold_up(key, partition, error)

    async def _fit(self, key: TopicIdPartition, partition: Partition) -> None:
        epoch = partition.leader_epoch
        try:
            start, end = await self._leader.bounds(partition)
            if self.partitions.get(key) is partition and partition.leader_epoch == epoch:
                if not truncate_to_range(partition, start, end):
                    raise ApiError(
                        ErrorCode.OFFSET_OUT_OF_RANGE, "its leader has that offset, and says otherwise"
                    )
                self._note_cut(partition.log)
        except (ApiError, OSError) as error:
            self._hold_up(key, partition, error)

    def _hold_up(self, key: TopicIdPartition, partition: Partition, error: Exception) -> None:
        if error is partition.log.failure:  # a cut has failed
            partition.faults.record_write_failure(error)
        last = self._held_up.get(key)
        pause_ms = self._rules.backoff_ms
        if isinstance(error, ApiError) and error.code in NOT_HEARD_YET:
            pause_ms = min(pause_ms, FIRST_PAUSE_MS if last is None else 2 * last.pause_ms)
        now_ms = self._clock.monotonic_ms()
        since_ms, tell_ms = (now_ms, now_ms + TOLD_AFTER_MS) if last is None else last[2:]
        if now_ms >= tell_ms:
            tell_ms = now_ms + TOLD_AGAIN_MS
            logger.warning(
                "%s-%d has taken nothing over from broker %d for %d s: %s",
                partition.topic,
                partition.index,
                self.leader_id,
                (now_ms - since_ms) // 1000,
                error,
            )
        self._held_up[key] = DelayedPartition(now_ms + pause_ms, pause_ms, since_ms, tell_ms)
        logger.debug("%s-%d is held up: %s", partition.topic, partition.index, error)

    def _goes_on(self, key: TopicIdPartition, partition: Partition) -> None:
        held_up = self._held_up.pop(key, None)
        if held_up is not None and held_up.tell_ms - held_up.since_ms > TOLD_AFTER_MS:
            logger.info("%s-%d follows broker %d again", partition.topic, partition.index, self.leader_id)

    def _take_in(
        self, key: TopicIdPartition, partition: Partition, row: PartitionData, file: BatchFile | None = None
    ) -> None:
        try:
            if row.error_code:
                raise ApiError(ErrorCode(row.error_code))
            elif row.diverging_epoch is not None and row.diverging_epoch.end_offset >= 0:
                agreed = EpochEnd(row.diverging_epoch.epoch, row.diverging_epoch.end_offset)
                truncate_to_leader(partition, agreed)
                self._note_cut(partition.log)
            else:
                records = row.records or b""
                if rewind_to_batch_start(partition.log, records):
                    self._note_cut(partition.log)
                now_ms = self._clock.now_ms()
                partition.append_as_follower(records, row.high_watermark, row.log_start_offset, now_ms, file)
                if self._held_up:
                    self._goes_on(key, partition)
                if partition.fetches_throttled:
                    self._pace.copied(len(records), self._clock.monotonic_ms())
                    has_all = row.high_watermark <= partition.log_end_offset
                    (self._has_all.add if has_all else self._has_all.discard)(key)
        except (ApiError, OSError) as error:
            self._hold_up(key, partition, error)
