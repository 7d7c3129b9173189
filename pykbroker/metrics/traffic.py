"""Counters of records and bytes per topic, and of requests and their latency per API.

Without a metrics port, none of this is on the request path. With one, `CountedPartition` counts each appended batch,
whatever its format, and an observer of the pipeline counts requests and fetched bytes.

Kafka counterparts: BrokerTopicMetrics, RequestMetrics.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any

from pykbroker.api.dispatching.bound_apis import BoundApi, Encoded, Hooks
from pykbroker.api.fetching.request import FIRST_WITH_TOPIC_IDS
from pykbroker.api.security.operations import is_from_follower
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import CLIENT, AppendOrigin, ValidatedBatch
from pykbroker.server.partitions.partition import Partition
from wire.api_keys import FETCH
from wire.errors import ErrorCode

if TYPE_CHECKING:
    from pykbroker.api.context import Context
    from pykbroker.base.machine.clock import Clock
    from pykbroker.log.log import LogAppendInfo
    from wire.messages.fetch import FetchResponse
    from wire.records.batch import BatchHeader

READ_ERRORS = (ErrorCode.OFFSET_OUT_OF_RANGE, ErrorCode.KAFKA_STORAGE_ERROR, ErrorCode.CORRUPT_MESSAGE)
CONSUMERS, FOLLOWERS = "FetchConsumer", "FetchFollower"
LATENCY_SAMPLES = 1000  # The quantiles cover this many recent requests of each type.
NS_PER_MS = 1_000_000


class TopicTraffic:
    """One topic's traffic since startup. Byte counts are the sizes of record batches as they were sent."""

    __slots__ = (
        "bytes_in",
        "bytes_out",
        "failed_fetches",
        "failed_produces",
        "fetches",
        "messages_in",
        "name",
        "produces",
    )

    def __init__(self, name: str) -> None:
        self.name = name
        self.messages_in = self.bytes_in = self.bytes_out = 0
        self.produces = self.failed_produces = self.fetches = self.failed_fetches = 0

    def add(self, other: TopicTraffic) -> None:
        for name in self.__slots__:
            if name != "name":
                setattr(self, name, getattr(self, name) + getattr(other, name))


class RequestTimes:
    """The count and recent latencies of one request type."""

    __slots__ = ("count", "latest_ns")

    def __init__(self) -> None:
        self.count = 0
        self.latest_ns: deque[int] = deque(maxlen=LATENCY_SAMPLES)

    def record(self, ns: int) -> None:
        self.count += 1
        self.latest_ns.append(ns)

    def quantiles_ms(self, quantiles: Iterable[float]) -> list[tuple[float, float]]:
        """Return each quantile with its latency, or an empty list before the first request."""
        times = sorted(self.latest_ns)
        return (
            [(each, times[int(each * (len(times) - 1))] / NS_PER_MS) for each in quantiles] if times else []
        )


class Traffic:
    """One broker's traffic.

    Attributes:
        topics: The counters by topic ID.
        deleted: The sum of all deleted topics, so that totals never decrease.
        replicated_in, replicated_out: Bytes replicated from leaders and to followers.
    """

    def __init__(self, clock: Clock) -> None:
        self._work_ns = clock.work_ns
        self.topics: dict[bytes, TopicTraffic] = {}
        self._by_name: dict[str, TopicTraffic] = {}
        self.deleted = TopicTraffic("")
        self.replicated_in = self.replicated_out = 0
        self._requests: dict[str, RequestTimes] = {}  # By Kafka's request name.

    def new_partition(self, topic: str, topic_id: bytes, *rest: Any) -> Partition:
        """Create a partition that counts its traffic. The broker calls this instead of `Partition`."""
        partition = CountedPartition(topic, topic_id, *rest)
        partition.traffic = self
        partition.counts = self.topics.get(topic_id) or self._new_topic(topic, topic_id)
        return partition

    def _new_topic(self, name: str, topic_id: bytes) -> TopicTraffic:
        counts = self.topics[topic_id] = self._by_name[name] = TopicTraffic(name)
        return counts

    def remove_deleted_topics(self, is_deleted: Callable[[str, bytes], bool]) -> None:
        """Move the counters of deleted topics into `deleted`."""
        for topic_id, counts in list(self.topics.items()):
            if is_deleted(counts.name, topic_id):
                self.deleted.add(self.topics.pop(topic_id))
                if self._by_name.get(counts.name) is counts:
                    del self._by_name[counts.name]

    # Requests

    def times_of(self, request: str) -> RequestTimes:
        return self._requests.setdefault(request, RequestTimes())

    def requests(self) -> dict[str, RequestTimes]:
        """Return the statistics by Kafka's request name. "Fetch" combines FetchConsumer and FetchFollower."""
        consumers, followers, combined = self.times_of(CONSUMERS), self.times_of(FOLLOWERS), RequestTimes()
        combined.count = consumers.count + followers.count
        combined.latest_ns = deque((*consumers.latest_ns, *followers.latest_ns))
        by_name = self._requests | {"Fetch": combined}
        return {name: times for name, times in sorted(by_name.items()) if times.count}

    def wrap_handler(self, bound: BoundApi) -> Hooks:
        """Return the hook that counts and times the requests of an API."""
        if bound.api.key == FETCH:
            return Hooks(
                on_response=partial(self._count_fetch, self.times_of(CONSUMERS), self.times_of(FOLLOWERS))
            )
        times, work_ns = self.times_of(bound.api.name), self._work_ns

        def count(ctx: Context, _request: object, _response: object) -> None:
            times.count += 1
            times.latest_ns.append(work_ns() - ctx.began_ns)

        return Hooks(on_response=count)

    def _count_fetch(
        self, consumers: RequestTimes, followers: RequestTimes, ctx: Context, request: Any, response: Any
    ) -> None:
        is_follower = type(request) is not bytes and is_from_follower(ctx, request, "")
        (followers if is_follower else consumers).record(self._work_ns() - ctx.began_ns)
        for topic, partitions, size in (
            response.fetched if type(response) is Encoded else self._summarize(ctx, response)
        ):
            if is_follower:
                self.replicated_out += size
            if (counts := self._counts_of(topic)) is not None:
                counts.fetches += partitions
                counts.bytes_out += 0 if is_follower else size

    def _summarize(self, ctx: Context, response: FetchResponse) -> Iterator[tuple[str | bytes, int, int]]:
        """Count the failed reads of a response, and yield what `Encoded.fetched` would have."""
        for topic in response.responses:
            key = topic.topic if ctx.version < FIRST_WITH_TOPIC_IDS else topic.topic_id
            size = failed = 0
            for row in topic.partitions:
                size += len(row.records or b"")
                failed += row.error_code in READ_ERRORS
            if failed and (counts := self._counts_of(key)) is not None:
                counts.failed_fetches += failed
            yield key, len(topic.partitions), size

    def _counts_of(self, topic: str | bytes) -> TopicTraffic | None:
        return self._by_name.get(topic) if isinstance(topic, str) else self.topics.get(topic)


class CountedPartition(Partition):
    """A partition that counts client appends and replicated bytes."""

    __slots__ = ("counts", "traffic")

    counts: TopicTraffic
    traffic: Traffic

    def append_as_leader(
        self,
        records: bytes | memoryview,
        origin: AppendOrigin,
        required_acks: int = -1,
        checked: ValidatedBatch | None = None,
        header: BatchHeader | None = None,
    ) -> LogAppendInfo:
        if origin is not CLIENT:
            return Partition.append_as_leader(self, records, origin, required_acks, checked, header)
        counts = self.counts
        counts.produces += 1
        try:
            appended = Partition.append_as_leader(self, records, origin, required_acks, checked, header)
        except (ApiError, OSError):
            counts.failed_produces += 1
            raise
        counts.messages_in += appended.last_offset - appended.base_offset + 1
        counts.bytes_in += len(records)
        return appended

    def append_as_follower(self, records: bytes | memoryview, *rest: Any, **kwargs: Any) -> None:
        super().append_as_follower(records, *rest, **kwargs)
        self.traffic.replicated_in += len(records)
