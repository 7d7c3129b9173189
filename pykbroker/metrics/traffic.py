"""Counters of records and bytes per topic, and of requests and their latency per API.

Without a metrics port, none of this is on the request path. With one, `CountedPartition` counts each appended batch,
whatever its format, and a wrapper around each handler counts requests. Each takes less than a microsecond.

Kafka counterparts: BrokerTopicMetrics, RequestMetrics.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from typing import TYPE_CHECKING, Any

from pykbroker.errors import ApiError
from pykbroker.log.validate import AppendOrigin
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.partition_reads import PartitionRead

if TYPE_CHECKING:
    from pykbroker.api.bound_apis import BoundApi
    from pykbroker.api.context import Context
    from pykbroker.log.log import LogAppendInfo
    from pykbroker.machine.clock import Clock

FETCH = 1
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

    def wrap_handler(self, bound: BoundApi) -> Callable[..., Any]:
        """Return the handler of `bound`, wrapped to count and time its requests."""
        if bound.api.key == FETCH:
            return CountedFetch(self, bound)
        handle, cls, times, work_ns = bound.handle, bound.cls, self.times_of(bound.api.name), self._work_ns

        async def wait(waiting: Awaitable[Any], start_ns: int) -> Any:
            try:
                return await waiting
            finally:
                times.record(work_ns() - start_ns)

        def counted(ctx: Context, request: Any) -> Any:
            start_ns = work_ns()
            response = handle(ctx, request)
            if response is None or response.__class__ is cls:
                times.record(work_ns() - start_ns)
                return response
            return wait(response, start_ns)

        return counted


class CountedFetch:
    """A wrapper for the Fetch handler that counts consumers and followers separately."""

    def __init__(self, traffic: Traffic, bound: BoundApi) -> None:
        self._traffic = traffic
        self._handle = bound.handle
        self._cls = bound.cls
        self._version = bound.version
        self._work_ns = traffic._work_ns
        self._consumers, self._followers = map(traffic.times_of, (CONSUMERS, FOLLOWERS))

    def __call__(self, ctx: Context, request: Any) -> Any:
        start_ns = self._work_ns()
        response = self._handle(ctx, request)
        if response.__class__ is self._cls:
            self._record(request, response, start_ns)
            return response
        return self._wait(request, response, start_ns)

    async def _wait(self, request: Any, waiting: Awaitable[Any], start_ns: int) -> Any:
        response = await waiting
        self._record(request, response, start_ns)
        return response

    def _record(self, request: Any, response: Any, start_ns: int) -> None:
        ns = self._work_ns() - start_ns
        traffic = self._traffic
        replica_id = request.replica_id if self._version < 15 else request.replica_state.replica_id
        if replica_id >= 0:
            self._followers.record(ns)
            for topic in response.responses:
                traffic.replicated_out += sum(len(row.records or b"") for row in topic.partitions)
            return
        self._consumers.record(ns)
        for topic in response.responses:
            counts = (
                traffic._by_name.get(topic.topic)
                if self._version < 13
                else traffic.topics.get(topic.topic_id)
            )
            if counts is not None:
                for row in topic.partitions:
                    if row.records:
                        counts.bytes_out += len(row.records)


class CountedPartition(Partition):
    """A partition that counts client appends, replicated bytes and reads."""

    __slots__ = ("counts", "traffic")

    counts: TopicTraffic
    traffic: Traffic

    def append_as_leader(
        self, records: bytes | memoryview, origin: AppendOrigin, *rest: Any, **kwargs: Any
    ) -> LogAppendInfo:
        if origin is not AppendOrigin.CLIENT:
            return super().append_as_leader(records, origin, *rest, **kwargs)
        counts = self.counts
        counts.produces += 1
        try:
            appended = super().append_as_leader(records, origin, *rest, **kwargs)
        except (ApiError, OSError):
            counts.failed_produces += 1
            raise
        counts.messages_in += appended.last_offset - appended.base_offset + 1
        counts.bytes_in += len(records)
        return appended

    def append_as_follower(self, records: bytes | memoryview, *rest: Any, **kwargs: Any) -> None:
        super().append_as_follower(records, *rest, **kwargs)
        self.traffic.replicated_in += len(records)

    def read(self, *arguments: Any, **kwargs: Any) -> PartitionRead:
        self.counts.fetches += 1
        try:
            return super().read(*arguments, **kwargs)
        except (ApiError, OSError):
            self.counts.failed_fetches += 1
            raise
