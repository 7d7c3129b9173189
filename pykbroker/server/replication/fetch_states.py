"""The state of each partition of a fetcher. A request includes only the partitions that are FETCHING.

    state      a FETCHING partition enters it when                    and returns when
    DELAYED    it gets an error                                       its backoff ends, or it has a new leader epoch
    THROTTLED  it lags while the throttle's rate is exceeded          the rate allows more
    BUSY       its log needs a truncation or a flush                  that is done; a failure makes it DELAYED
    DRAINED    it takes no more records, and has only committed ones  never

The backoff is replica.fetch.backoff.ms. But a new leader often learns of its role a moment after its followers do. So after
one of the LEADER_NOT_READY_ERRORS, the backoff starts at 10 ms, and doubles with each retry up to that setting.

Kafka counterparts: PartitionFetchState, PartitionStates.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto
from operator import attrgetter

from pykbroker.base.partition_ids import TopicIdPartition
from pykbroker.base.program_log import get_logger
from pykbroker.errors import ApiError
from pykbroker.server.partitions.partition import Partition
from wire.errors import ErrorCode

logger = get_logger(__name__)

LEADER_NOT_READY_ERRORS = (
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.UNKNOWN_LEADER_EPOCH,
    ErrorCode.UNKNOWN_TOPIC_ID,
)
MIN_BACKOFF_MS = 10  # The first backoff for those errors. It doubles with each retry.
# When to log that a partition makes no progress.
STALL_LOG_DELAY_MS = 10_000
STALL_LOG_INTERVAL_MS = 600_000


class FetchState(Enum):
    FETCHING = auto()
    DELAYED = auto()
    THROTTLED = auto()
    BUSY = auto()
    DRAINED = auto()


FETCHING = FetchState.FETCHING  # Looking up an enum's member is slow in Python 3.11.


@dataclass(slots=True, eq=False)
class FollowedPartition:
    """One partition of a fetcher.

    Attributes:
        lagging_epoch: The leader epoch in which the last response left this replica below the high watermark, or None.
            The throttle applies only in that epoch, because a new one may have put the replica into the ISR.
        served_ms: When a throttled replica last got records.
        takes_records: False once the broker has begun to hand the partition over (handover.py).
    """

    key: TopicIdPartition
    partition: Partition
    state: FetchState = FETCHING
    lagging_epoch: int | None = None
    served_ms: int = -1
    takes_records: bool = True

    @property
    def obeys_throttle(self) -> bool:
        return self.lagging_epoch == self.partition.leader_epoch and self.partition.is_follower_throttled

    @property
    def is_committed(self) -> bool:
        return self.partition.high_watermark == self.partition.log_end_offset


@dataclass(slots=True)
class Backoff:
    """The consecutive failures of one partition. Times are monotonic.

    Attributes:
        since_ms: The time of the first failure.
        log_at_ms: The time from which a further failure is logged.
        until_ms: The time of the next attempt.
    """

    since_ms: int
    log_at_ms: int
    until_ms: int = 0
    length_ms: int = 0


class FetchStates:
    """The partitions that are replicated from one leader. `backoff_ms` is `replica.fetch.backoff.ms`.

    Attributes:
        changed: The partitions that the next request must examine, including removed ones.
        backoffs: Those whose last attempt has failed.
    """

    def __init__(self, leader_id: int, backoff_ms: int) -> None:
        self._leader_id = leader_id
        self._backoff_ms = backoff_ms
        self.followed: dict[TopicIdPartition, FollowedPartition] = {}
        self.changed: dict[TopicIdPartition, None] = {}
        self.backoffs: dict[FollowedPartition, Backoff] = {}
        self.throttled: dict[FollowedPartition, None] = {}

    def add(self, partition: Partition) -> FollowedPartition:
        """Add a partition, or let it start over in its current leader epoch."""
        key = partition.topic_id, partition.index
        followed = self.followed.get(key)
        if followed is None or followed.partition is not partition:
            if followed is not None:
                self.remove(followed)
            followed = FollowedPartition(key, partition)
            self.followed[key] = followed
        self.backoffs.pop(followed, None)
        if followed.state is not FetchState.BUSY:
            self.move(followed, FETCHING)
        return followed

    def find(self, partition: Partition) -> FollowedPartition | None:
        followed = self.followed.get((partition.topic_id, partition.index))
        if followed is None or followed.partition is not partition:
            return None
        return followed

    def remove(self, followed: FollowedPartition) -> None:
        del self.followed[followed.key]
        self.changed[followed.key] = None
        self.backoffs.pop(followed, None)
        self.throttled.pop(followed, None)

    def is_current(self, followed: FollowedPartition, leader_epoch: int) -> bool:
        """Return whether the partition is still followed in that leader epoch."""
        return self.followed.get(followed.key) is followed and followed.partition.leader_epoch == leader_epoch

    def move(self, followed: FollowedPartition, state: FetchState) -> None:
        followed.state = state
        self.changed[followed.key] = None
        if state is FetchState.THROTTLED:
            self.throttled[followed] = None
        else:
            self.throttled.pop(followed, None)

    def resume_throttled(self, is_rate_exceeded: bool) -> None:
        """Resume the partitions that may fetch again. The leader reads them in order, so the longest waiting go first."""
        resumed = [each for each in self.throttled if not (is_rate_exceeded and each.obeys_throttle)]
        for followed in sorted(resumed, key=attrgetter("served_ms")):
            self.changed.pop(followed.key, None)
            self.move(followed, FETCHING)

    def resume_delayed(self, now_ms: int) -> None:
        for followed, backoff in self.backoffs.items():
            if followed.state is FetchState.DELAYED and backoff.until_ms <= now_ms:
                self.move(followed, FETCHING)

    def delay(self, followed: FollowedPartition, error: ApiError | OSError, now_ms: int) -> None:
        """Delay a partition after an error. A broker that does not know yet that it is the leader is retried sooner."""
        backoff = self.backoffs.setdefault(followed, Backoff(now_ms, now_ms + STALL_LOG_DELAY_MS))
        if isinstance(error, ApiError) and error.code in LEADER_NOT_READY_ERRORS:
            backoff.length_ms = min(self._backoff_ms, max(MIN_BACKOFF_MS, 2 * backoff.length_ms))
        else:
            backoff.length_ms = self._backoff_ms
        backoff.until_ms = now_ms + backoff.length_ms
        if now_ms >= backoff.log_at_ms:
            backoff.log_at_ms = now_ms + STALL_LOG_INTERVAL_MS
            logger.warning(
                "Cannot replicate %s from leader %d for %d s: %s",
                followed.partition,
                self._leader_id,
                (now_ms - backoff.since_ms) // 1000,
                error,
            )
        self.move(followed, FetchState.DELAYED)
        logger.debug("Delaying fetches of %s: %s", followed.partition, error)

    def clear_backoff(self, followed: FollowedPartition) -> None:
        backoff = self.backoffs.pop(followed, None)
        was_logged = backoff is not None and backoff.log_at_ms - backoff.since_ms > STALL_LOG_DELAY_MS
        if was_logged:
            logger.info("Replicating %s from leader %d again", followed.partition, self._leader_id)
