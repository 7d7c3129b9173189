"""Incremental fetch sessions (KIP-227): a fetcher lists its partitions once, and then both sides send only changes.

The session epoch of a request selects its type:

- 0 is a full fetch. It lists every partition, and the response may carry the ID of a new session.
- 1, 2, ... is an incremental fetch. It adds, updates and removes partitions of the session.
  The response omits partitions with no records, no error, and an unchanged high watermark and log start offset. If the
  session becomes empty, it is closed, and the partitions in the request are read without a session.
- -1 closes the session, if any, and fetches without one. Requests before v7 behave like this.

`begin` returns the partitions to read, and `finish` selects the responses to send. The time, random numbers and log
data are passed in. A fetch may wait long between the two calls. If another connection uses the session meanwhile, the
epoch advances and the waiting fetch gets an error.

The cache is bounded. A new or growing session evicts the least recently used one if that is stale. Otherwise it evicts
the smallest session that is old enough, if that is smaller than the new one. Followers have priority over consumers. If
nothing can be evicted, the fetcher continues with full fetches. So the session of a killed consumer stays until its space
is needed, and a request that adds no partition never ends its own session.

Kafka counterpart: FetchSession.scala.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from operator import attrgetter
from typing import TYPE_CHECKING, Protocol

from wire.errors import ErrorCode

if TYPE_CHECKING:
    from wire.messages.fetch import FetchPartition, FetchRequest, PartitionData

NO_SESSION = 0
INITIAL_EPOCH = 0
FINAL_EPOCH = -1
MAX_EPOCH = 2**31 - 1
MAX_CACHED_PARTITIONS = 100_000  # Each takes about 250 bytes.
EVICTION_MS = 120_000
"""How long a new session is protected from eviction by a larger one, and how long until an unused one is stale."""

SessionKey = tuple[str | bytes, int]
rank_of = attrgetter("rank")


class SessionPartition:
    """One partition of a fetch, with what was last requested and last sent. Kafka counterpart: CachedPartition.

    Attributes:
        topic: The topic name, or None while only the ID is known.
        topic_id: All zero if the request uses topic names.
        sent_high_watermark, sent_log_start_offset: From the last response, or -1 before the first. An error or a
            diverging epoch resets the high watermark to -1.
        is_reported: Whether the current request parameters got a response, so that only changes need to be sent.
        rank: The partitions of a session are read in ascending order of this.
    """

    __slots__ = (
        "current_leader_epoch",
        "fetch_offset",
        "index",
        "is_reported",
        "key",
        "last_fetched_epoch",
        "log_start_offset",
        "max_bytes",
        "rank",
        "sent_high_watermark",
        "sent_log_start_offset",
        "topic",
        "topic_id",
    )

    def __init__(self, topic: str | None, topic_id: bytes, key: SessionKey, entry: FetchPartition) -> None:
        self.topic = topic
        self.topic_id = topic_id
        self.index: int = entry.partition
        self.key = key
        self.sent_high_watermark = -1
        self.sent_log_start_offset = -1
        self.rank = 0
        self.update_request(entry)

    def update_request(self, entry: FetchPartition) -> None:
        self.fetch_offset: int = entry.fetch_offset
        self.max_bytes: int = entry.partition_max_bytes
        self.current_leader_epoch: int = entry.current_leader_epoch
        self.last_fetched_epoch: int = entry.last_fetched_epoch
        self.log_start_offset: int = entry.log_start_offset  # Only followers send it.
        self.is_reported = False

    def update_request_from(self, other: SessionPartition) -> None:
        self.fetch_offset = other.fetch_offset
        self.max_bytes = other.max_bytes
        self.current_leader_epoch = other.current_leader_epoch
        self.last_fetched_epoch = other.last_fetched_epoch
        self.log_start_offset = other.log_start_offset
        self.is_reported = False

    def update_response(self, response: PartitionData) -> bool:
        """Record the partition's response, and return whether it must be sent."""
        if are_offsets_ignored(response):
            # Reset the high watermark, so that the partition is sent again even if it is idle.
            self.sent_high_watermark = -1
            self.sent_log_start_offset = response.log_start_offset
            self.is_reported = False
            return True
        is_redirected = response.preferred_read_replica >= 0
        self.is_reported = not is_redirected
        has_changed = (
            self.sent_high_watermark != response.high_watermark
            or self.sent_log_start_offset != response.log_start_offset
        )
        if has_changed:
            self.sent_high_watermark = response.high_watermark
            self.sent_log_start_offset = response.log_start_offset
        return has_changed or bool(response.records) or is_redirected


def are_offsets_ignored(response: PartitionData) -> bool:
    """Return whether a fetcher ignores the high watermark and the log start offset of this response."""
    return bool(response.error_code) or response.diverging_epoch.epoch >= 0


class IdleSet(Protocol):
    """The partitions of a session that need no read (server/partitions/idle_partitions.py)."""

    def activate(self, requested: SessionPartition) -> None: ...
    def activate_all(self) -> None: ...


class FetchSession:
    """The partitions of one fetcher.

    Attributes:
        epoch: The epoch that its next request must carry.
        active: The partitions that a request must read.
        idle: The others, if there are any.
    """

    __slots__ = (
        "_last_rank",
        "active",
        "created_ms",
        "epoch",
        "id",
        "idle",
        "last_used_ms",
        "partitions",
        "privileged",
        "uses_topic_ids",
    )

    def __init__(
        self,
        session_id: int,
        privileged: bool,
        uses_topic_ids: bool,
        partitions: dict[SessionKey, SessionPartition],
        now_ms: int,
    ) -> None:
        self.id = session_id
        self.privileged = privileged
        self.uses_topic_ids = uses_topic_ids
        self.partitions = partitions
        self.created_ms = self.last_used_ms = now_ms
        self.epoch = 1
        self.active = dict.fromkeys(partitions.values())
        self.idle: IdleSet | None = None
        self._last_rank = 0
        for partition in self.active:
            self.move_to_end(partition)

    def move_to_end(self, partition: SessionPartition) -> None:
        self._last_rank += 1
        partition.rank = self._last_rank

    def update(self, entry: SessionPartition) -> None:
        """Add a partition of a request, or apply its new parameters."""
        cached = self.partitions.get(entry.key)
        if cached is None:
            self.partitions[entry.key] = entry
            self.active[entry] = None
            self.move_to_end(entry)
            return
        if self.idle is not None and cached not in self.active:
            self.idle.activate(cached)
        if self.privileged and cached.current_leader_epoch != entry.current_leader_epoch:
            # A follower drops a response that arrives after its leader epoch has changed.
            cached.sent_high_watermark = -1
            cached.sent_log_start_offset = -1
        cached.update_request_from(entry)

    def forget(self, key: SessionKey) -> None:
        cached = self.partitions.pop(key, None)
        if cached is None:
            return
        if self.idle is not None:
            self.idle.activate(cached)
        del self.active[cached]

    def activate_all(self) -> None:
        """Stop watching the idle partitions."""
        if self.idle is not None:
            self.idle.activate_all()
            self.idle = None

    @property
    def priority(self) -> tuple[bool, int, int]:
        """The eviction order: the session with the lowest value is evicted first."""
        return self.privileged, len(self.partitions), self.id


class FetchPlan:
    """The state of one request between `begin` and `finish`. Kafka counterpart: FetchContext.

    Attributes:
        error: A top-level error. If it is set, nothing is read.
        session: None for a full or sessionless fetch.
        expected_epoch: The epoch that the session must still have when the response is ready.
    """

    __slots__ = ("_partitions", "error", "expected_epoch", "privileged", "session", "wants_session")

    def __init__(
        self,
        partitions: list[SessionPartition],
        *,
        session: FetchSession | None = None,
        wants_session: bool = False,
        privileged: bool = False,
        error: ErrorCode = ErrorCode.NONE,
    ) -> None:
        self._partitions = partitions
        self.session = session
        self.expected_epoch = session.epoch if session is not None else FINAL_EPOCH
        self.wants_session = wants_session
        self.privileged = privileged
        self.error = error

    @property
    def is_superseded(self) -> bool:
        """Whether a later request has used the session."""
        return self.session is not None and self.session.epoch != self.expected_epoch

    def active_partitions(self) -> list[SessionPartition]:
        """Return the partitions that must be read now, in order."""
        if self.session is None:
            return self._partitions
        if len(self.session.active) < 2:
            return list(self.session.active)
        return sorted(self.session.active, key=rank_of)


PartitionResponses = list[tuple[SessionPartition, "PartitionData"]]
"""Each partition with its response, in the order of the plan."""


def record_sent(responses: PartitionResponses) -> dict[SessionKey, SessionPartition]:
    """Record the offsets of a full response in its partitions, and return them by key."""
    for partition, response in responses:
        partition.update_response(response)
    return {partition.key: partition for partition, _ in responses}


def restore_sent(partitions: Iterable[SessionPartition], sent: Mapping[SessionKey, SessionPartition]) -> None:
    """Copy the offsets from `record_sent` to the next request of a follower that has no session.

    Otherwise each of its requests would seem to need the high watermark at once, and it would fetch in a busy loop.
    """
    for partition in partitions:
        last = sent.get(partition.key)
        if last is not None and last.current_leader_epoch == partition.current_leader_epoch:
            partition.sent_high_watermark = last.sent_high_watermark
            partition.sent_log_start_offset = last.sent_log_start_offset


class FetchSessionCache:
    """The fetch session cache of one broker.

    All sessions together hold at most MAX_CACHED_PARTITIONS. A fetcher that would exceed this gets no session.

    Args:
        max_sessions: max.incremental.fetch.session.cache.slots.
        new_id: Returns a random integer, which is taken modulo 2**31.
    """

    def __init__(self, max_sessions: int, new_id: Callable[[], int]) -> None:
        self._max_sessions = max_sessions
        self._new_id = new_id
        self.partition_count = 0
        # The same sessions in order of creation, and in order of last use.
        self._sessions: dict[int, FetchSession] = {}
        self._by_use: dict[int, FetchSession] = {}

    def begin(
        self,
        request: FetchRequest,
        requested: Mapping[SessionKey, SessionPartition],
        uses_topic_ids: bool,
        privileged: bool,
        now_ms: int,
    ) -> FetchPlan:
        """Return the plan for a request. `requested` comes from `requested_partitions`, and followers are `privileged`."""
        session_id: int = request.session_id
        epoch: int = request.session_epoch
        if epoch in (FINAL_EPOCH, INITIAL_EPOCH):
            if session_id != NO_SESSION:
                self._remove(session_id)
            return FetchPlan(
                list(requested.values()),
                wants_session=epoch == INITIAL_EPOCH,
                privileged=privileged,
            )
        session = self._sessions.get(session_id)
        if session is None:
            return FetchPlan([], error=ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
        if session.epoch != epoch:
            return FetchPlan([], error=ErrorCode.INVALID_FETCH_SESSION_EPOCH)
        if session.uses_topic_ids != uses_topic_ids:
            return FetchPlan([], error=ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR)
        return self._begin_incremental(session, request, requested, privileged, now_ms)

    def _begin_incremental(
        self,
        session: FetchSession,
        request: FetchRequest,
        requested: Mapping[SessionKey, SessionPartition],
        privileged: bool,
        now_ms: int,
    ) -> FetchPlan:
        partitions = session.partitions
        if len(requested) > MAX_CACHED_PARTITIONS:
            self._remove(session.id)
            return FetchPlan([], error=ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
        count_before = len(partitions)
        for entry in requested.values():
            session.update(entry)
        for forgotten in request.forgotten_topics_data or ():
            name = forgotten.topic_id if session.uses_topic_ids else forgotten.topic
            for index in forgotten.partitions:
                session.forget((name, index))
        self.partition_count += len(partitions) - count_before
        if not partitions:
            self._remove(session.id)
            return FetchPlan(list(requested.values()))
        session.last_used_ms = now_ms
        self._by_use[session.id] = self._by_use.pop(session.id)
        while self.partition_count > MAX_CACHED_PARTITIONS:
            # The session has grown, and competes for the space as a new one would. It can be the victim itself.
            can_fit = len(partitions) <= MAX_CACHED_PARTITIONS
            if not can_fit or not self._evict_for(session.priority, session.privileged, now_ms):
                self._remove(session.id)
            if session.id not in self._sessions:
                return FetchPlan([], error=ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
        session.epoch = next_epoch(session.epoch)
        session.active = dict(session.active)  # Iteration is slow in a dict that once was large.
        return FetchPlan([], session=session, privileged=privileged)

    def finish(
        self, plan: FetchPlan, responses: PartitionResponses, uses_topic_ids: bool, now_ms: int
    ) -> tuple[ErrorCode, int, PartitionResponses]:
        """Return the top-level error, the session ID and the partitions that the response must include."""
        if plan.error:
            return plan.error, NO_SESSION, []
        session = plan.session
        if session is None:
            if not plan.wants_session:
                return ErrorCode.NONE, NO_SESSION, responses
            return ErrorCode.NONE, self._create(plan, responses, uses_topic_ids, now_ms), responses
        if plan.is_superseded:
            return ErrorCode.INVALID_FETCH_SESSION_EPOCH, session.id, []
        sent: PartitionResponses = []
        for pair in responses:
            partition, response = pair
            if partition.update_response(response):
                sent.append(pair)
                if response.records:
                    # A small max_bytes must not starve the other partitions.
                    session.move_to_end(partition)
        return ErrorCode.NONE, session.id, sent

    def finish_throttled(self, plan: FetchPlan) -> tuple[ErrorCode, int, PartitionResponses]:
        """Like `finish`, but for a throttled fetch, which gets an empty response and no new session."""
        session = plan.session
        if session is None:
            return ErrorCode.NONE, NO_SESSION, []
        return ErrorCode.INVALID_FETCH_SESSION_EPOCH if plan.is_superseded else ErrorCode.NONE, session.id, []

    def _create(
        self, plan: FetchPlan, responses: PartitionResponses, uses_topic_ids: bool, now_ms: int
    ) -> int:
        count = len(responses)
        if count > MAX_CACHED_PARTITIONS:
            return NO_SESSION
        while (
            len(self._sessions) >= self._max_sessions or self.partition_count + count > MAX_CACHED_PARTITIONS
        ):
            if not self._evict_for((plan.privileged, count, 0), plan.privileged, now_ms):
                return NO_SESSION
        partitions = record_sent(responses)
        session_id = NO_SESSION
        while session_id == NO_SESSION or session_id in self._sessions:
            session_id = self._new_id() & MAX_EPOCH
        session = FetchSession(session_id, plan.privileged, uses_topic_ids, partitions, now_ms)
        self._sessions[session_id] = self._by_use[session_id] = session
        self.partition_count += len(partitions)
        return session_id

    def _evict_for(self, priority: tuple[bool, int, int], privileged: bool, now_ms: int) -> bool:
        """Evict one session for a new one of this priority, and return whether that was possible."""
        least_recently_used = next(iter(self._by_use.values()), None)
        if least_recently_used is None:
            return False
        victim: FetchSession | None = None
        if now_ms - least_recently_used.last_used_ms > EVICTION_MS:
            victim = least_recently_used
        else:
            victim = min(self._evictable(privileged, now_ms), key=lambda each: each.priority, default=None)
            if victim is not None and priority < victim.priority:
                victim = None
        if victim is None:
            return False
        self._remove(victim.id)
        return True

    def _evictable(self, privileged: bool, now_ms: int) -> Iterable[FetchSession]:
        """Yield the sessions that are old enough to evict. A follower may also evict a consumer of any age."""
        for session in self._sessions.values():
            if now_ms - session.created_ms > EVICTION_MS:
                yield session
            elif not privileged:
                return  # All later sessions are younger, so a full cache needs no scan.
            elif not session.privileged:
                yield session

    def _remove(self, session_id: int) -> None:
        session = self._sessions.pop(session_id, None)
        if session is not None:
            del self._by_use[session_id]
            session.activate_all()
            self.partition_count -= len(session.partitions)


def next_epoch(epoch: int) -> int:
    """Return the next session epoch, which wraps to 1 because 0 and -1 are special."""
    return 1 if epoch >= MAX_EPOCH else epoch + 1


def requested_partitions(request: FetchRequest, uses_topic_ids: bool) -> dict[SessionKey, SessionPartition]:
    """Return the request's partitions. If one is listed twice, the last entry wins."""
    partitions: dict[SessionKey, SessionPartition] = {}
    for topic in request.topics:
        name, topic_id = (None, topic.topic_id) if uses_topic_ids else (topic.topic, _ZERO_ID)
        for entry in topic.partitions:
            key: SessionKey = (topic_id if name is None else name, entry.partition)
            partitions[key] = SessionPartition(name, topic_id, key, entry)
    return partitions


_ZERO_ID = bytes(16)
