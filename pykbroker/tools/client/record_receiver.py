"""Consumers based on librdkafka, which follows leader changes and waits for unavailable brokers.

`StandaloneReceiver` assigns partitions itself, and `GroupReceiver` joins a consumer group. Both check periodically for
new topics and partitions. share_receiver.py has the counterpart for share groups.
"""

from __future__ import annotations

import errno
import re
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from operator import itemgetter
from typing import Any, NamedTuple, Protocol, cast

from confluent_kafka import (
    OFFSET_BEGINNING,
    TIMESTAMP_LOG_APPEND_TIME,
    Consumer,
    KafkaError,
    KafkaException,
    Message,
)
from confluent_kafka import TopicPartition as LibraryPartition

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.partition_ids import TopicPartition
from pykbroker.base.processes.standard_streams import has_reader
from pykbroker.base.text.java_patterns import compile_pattern
from pykbroker.tools.client.cluster import Cluster
from pykbroker.tools.client.errors import CommandError, damaged_batch_error, print_notice
from pykbroker.tools.client.librdkafka import (
    CONSUMER_PROTOCOL_SINCE,
    OutageNotifier,
    consumer_defaults,
    create_client,
    is_at_least,
    librdkafka_settings,
    raise_unless_transient,
)
from pykbroker.tools.client.offset_target import parse_target, resolve_target
from pykbroker.tools.client.retries import polls
from pykbroker.tools.client.topic_lookup import all_topics, require_topics
from pykbroker.tools.client.topic_requests import auto_create_unless_typo
from wire.messages.api_versions import ApiVersionsRequest
from wire.messages.describe_groups import DescribeGroupsRequest

MAX_POLL_RECORDS = 10_000
POLL_TIMEOUT_S = 0.5
STANDARD_OUTPUT = 1
LINGER_S = 0.02  # How long to wait for further records after the first, to process them together.
FIRST_LINGER_S = 0.2  # The first poll waits longer, because partitions start at different times.
METADATA_REFRESH_MS = 30_000
MISSING_TOPIC_REFRESH_MS = 1000
METADATA_TIMEOUT_S = 5.0
STRATEGY = "partition.assignment.strategy"
COOPERATIVE = "cooperative-sticky", "CooperativeStickyAssignor"
PROTOCOL_SETTINGS = {"session.timeout.ms", "heartbeat.interval.ms", "group.protocol"}
"""Settings that imply the classic group protocol, or that choose a protocol explicitly."""

Headers = Sequence[tuple[str, bytes | None]]
BY_PARTITION = itemgetter(0, 1)
RESET_TIMESTAMPS = {"earliest": -2, "beginning": -2, "smallest": -2, "latest": -1, "end": -1, "largest": -1}
"""Maps auto.offset.reset to the special timestamps of ListOffsets."""

MAX_AGE = "metadata.max.age.ms"
INTERNAL_TOPICS = ("__consumer_offsets", "__transaction_state", "__share_group_state")
UNUSED_GROUP = "pykbroker-unused-group-needs-no-acl"
"""librdkafka requires a group ID and looks up its coordinator. The name is for operators who see that denied in a log."""
IGNORED_WITHOUT_GROUP = (KafkaError.GROUP_AUTHORIZATION_FAILED,)
"""A standalone consumer needs no group ACL, although librdkafka looks up a coordinator."""


class ConsumedRecord(NamedTuple):
    """A consumed record. `message` is librdkafka's object, which provides the other fields."""

    topic: str
    partition: int
    offset: int
    key: bytes | None
    value: bytes | None
    message: Message

    @property
    def timestamp(self) -> int:
        """The timestamp in milliseconds, or -1 if there is none."""
        return int(self.message.timestamp()[1])

    @property
    def is_append_time(self) -> bool:
        """Whether the broker set the timestamp."""
        return self.message.timestamp()[0] == TIMESTAMP_LOG_APPEND_TIME

    @property
    def leader_epoch(self) -> int | None:
        """The leader epoch, or None if the broker did not report it."""
        return self.message.leader_epoch()

    @property
    def delivery_count(self) -> int | None:
        """The delivery count in a share group, or None for other consumers."""
        counted = getattr(self.message, "delivery_count", None)  # Added in confluent-kafka 2.16.
        return None if counted is None else counted()

    @property
    def headers(self) -> Headers:
        try:
            return cast(Headers, self.message.headers() or ())
        except SystemError:
            position = f"{self.topic}-{self.partition} at offset {self.offset}"
            hint = f"use `pykbroker export {self.topic}` instead"
            raise CommandError(
                f"{position}: the client library cannot decode a header name; {hint}"
            ) from None


def to_consumed_record(message: Message) -> ConsumedRecord:
    untyped: Any = message
    fields = untyped.topic(), untyped.partition(), untyped.offset(), untyped.key(), untyped.value(), message
    return tuple.__new__(ConsumedRecord, fields)  # twice as fast as calling the class


def partition_runs(records: list[ConsumedRecord]) -> Iterator[tuple[TopicPartition, list[ConsumedRecord]]]:
    """Split the result of a poll, which is sorted by partition, without a step for each record."""
    begin = 0
    while begin < len(records):
        tp = BY_PARTITION(records[begin])
        end = bisect_right(records, tp, begin, key=BY_PARTITION)
        yield tp, records[begin:end]
        begin = end


class TopicSubscription:
    """The topics to read: one by name, or all whose whole name matches a regular expression."""

    def __init__(self, topic: str | None, pattern: str = "", with_internal: bool = False) -> None:
        """`pattern` applies only if `topic` is None."""
        self.topic = topic
        self._with_internal = with_internal
        try:
            # Kafka's older scripts accepted a comma-separated list.
            self._pattern = compile_pattern(re.sub(r",(?![^{]*\})", "|", pattern))
        except ValueError as error:
            raise CommandError(f"--include {pattern}: {error}", exit_code=2) from None

    def select(self, names: Iterable[str]) -> list[str]:
        if self.topic is not None:
            return [name for name in names if name == self.topic]
        return sorted(
            name
            for name in names
            if self._pattern.fullmatch(name) and (self._with_internal or name not in INTERNAL_TOPICS)
        )


class RecordSource(Protocol):
    """A consumer. `is_reading` becomes true once it has started to fetch, so that an empty poll means no records."""

    is_reading: bool
    outages: OutageNotifier

    def poll(self) -> list[ConsumedRecord]:
        """Return the next records, or none after waiting for half a second."""

    def acknowledge(self, records: Sequence[ConsumedRecord]) -> None:
        """Mark records as processed."""

    def release(self, records: Sequence[ConsumedRecord]) -> None:
        """Return records that were polled but not processed."""

    def close(self) -> None:
        """Commit the processed records and leave the group, if there is one."""


class Receiver:
    """The base class of `StandaloneReceiver` and `GroupReceiver`."""

    def __init__(
        self,
        cluster: Cluster,
        subscription: TopicSubscription,
        defaults: Mapping[str, Any],
        overrides: Mapping[str, str],
    ) -> None:
        self._subscription = subscription
        self.outages = OutageNotifier("Consuming resumes when one is back.")
        self._clock = SystemClock()
        self._next_refresh_ms = 0
        self._linger_s = FIRST_LINGER_S
        self._has_reported_missing = False
        self._damage: CommandError | None = None  # raised once the records before it have been returned
        self.is_reading = False
        settings = librdkafka_settings(
            cluster, {**consumer_defaults(), **defaults}, {**overrides, "enable.partition.eof": "true"}
        )
        self._refresh_interval_ms = int(
            ({**cluster.client.values, **overrides}).get(MAX_AGE, METADATA_REFRESH_MS)
        )
        self._consumer: Consumer = create_client(Consumer, settings | {"error_cb": self.outages.on_error})

    def poll(self) -> list[ConsumedRecord]:
        if self._damage is not None:
            raise self._damage
        if self._clock.monotonic_ms() >= self._next_refresh_ms:
            self._refresh_metadata()
        first = self._consumer.poll(POLL_TIMEOUT_S)
        if first is None:
            require_open_stdout()
            return []
        messages = [first, *self._consumer.consume(MAX_POLL_RECORDS, self._linger_s)]
        records = [
            to_consumed_record(each) for each in messages if each.error() is None or self._handle_error(each)
        ]
        if records:
            self.is_reading = True
            self._linger_s = LINGER_S
            if self.outages.is_down:
                self.outages.end()
        elif self._damage is not None:
            raise self._damage
        return sorted(records, key=BY_PARTITION)  # Group them by partition, as Kafka's scripts do.

    def _handle_error(self, message: Message) -> bool:
        """Handle a message that carries an error, and return False. Raise CommandError unless the error is transient."""
        error: Any = message.error()
        code = error.code()
        if code == KafkaError._PARTITION_EOF:
            self.is_reading = True
        elif code == KafkaError.UNKNOWN_TOPIC_OR_PART:
            self._next_refresh_ms = 0
        elif code == KafkaError.INVALID_MSG:  # librdkafka's name for CORRUPT_MESSAGE
            subject = f"{message.topic()}-{message.partition()} at offset {message.offset()}"
            self._damage = self._damage or damaged_batch_error(subject)
        else:
            raise_unless_transient(error, f"topic {message.topic()}" if message.topic() else "reading")
        return False

    def _refresh_metadata(self) -> None:
        """Check for new topics and partitions."""
        subscribed: dict[str, list[int]] = {}
        is_missing = False
        with suppress(KafkaException):  # No broker is available.
            topics = self._consumer.list_topics(self._subscription.topic, METADATA_TIMEOUT_S).topics
            existing = {
                name: sorted(topic.partitions) for name, topic in topics.items() if topic.error is None
            }
            subscribed = {name: existing[name] for name in self._subscription.select(existing)}
            is_missing = not subscribed
        self._next_refresh_ms = self._clock.monotonic_ms() + (
            self._refresh_interval_ms if subscribed else MISSING_TOPIC_REFRESH_MS
        )
        if subscribed:
            self._on_metadata(subscribed)
        elif is_missing and not self._has_reported_missing:
            self._has_reported_missing = True
            print_notice("The topic does not exist yet. Waiting for it.")

    def _on_metadata(self, topics: Mapping[str, Sequence[int]]) -> None:
        """React to new metadata. `topics` holds the partitions of every subscribed topic that exists."""

    def release(self, records: Sequence[ConsumedRecord]) -> None:
        """Do nothing: records whose offsets are not committed are delivered again."""

    def close(self) -> None:
        self._consumer.close()


class StandaloneReceiver(Receiver):
    """A consumer without a group. `positions` has the offset after the last polled record of each partition."""

    def __init__(
        self,
        cluster: Cluster,
        subscription: TopicSubscription,
        offsets: Mapping[TopicPartition, int],
        overrides: Mapping[str, str] = {},
        adds_partitions: bool = True,
    ) -> None:
        """Start reading at `offsets`. With `adds_partitions`, also read partitions that are created later."""
        defaults = {"group.id": UNUSED_GROUP, "isolation.level": "read_uncommitted"}
        super().__init__(cluster, subscription, defaults, {**overrides, "enable.auto.commit": "false"})
        self._adds_partitions = adds_partitions
        self._next_refresh_ms = self._clock.monotonic_ms() + self._refresh_interval_ms
        if not offsets and adds_partitions:
            self._next_refresh_ms = 0
        self._assign(offsets)

    def poll(self) -> list[ConsumedRecord]:
        records = super().poll()
        for tp, group in partition_runs(records):
            self.positions[tp] = group[-1].offset + 1
        return records

    def _handle_error(self, message: Message) -> bool:
        error = message.error()
        if error is not None and error.code() == KafkaError._AUTO_OFFSET_RESET:
            raise CommandError(
                f"{message.topic()}-{message.partition()}: offset {message.offset()} is out of range"
                " (OFFSET_OUT_OF_RANGE); records were deleted or truncated before they could be read"
            )
        return (
            error is not None and error.code() not in IGNORED_WITHOUT_GROUP and super()._handle_error(message)
        )

    def _on_metadata(self, topics: Mapping[str, Sequence[int]]) -> None:
        partitions = {(topic, number) for topic, numbers in topics.items() for number in numbers}
        if self._adds_partitions and (new := partitions - self.positions.keys()):
            # All records of a new partition were written after the consumer started.
            self._assign(self.positions | dict.fromkeys(new, OFFSET_BEGINNING))

    def _assign(self, offsets: Mapping[TopicPartition, int]) -> None:
        self.positions = dict(offsets)
        self._consumer.assign([LibraryPartition(*tp, offset) for tp, offset in offsets.items()])

    def acknowledge(self, records: Sequence[ConsumedRecord]) -> None:
        """Do nothing, because there is no group to commit to."""


class GroupReceiver(Receiver):
    """A member of a consumer group. It commits processed records unless enable.auto.commit is false."""

    def __init__(
        self,
        cluster: Cluster,
        subscription: TopicSubscription,
        group: str,
        overrides: Mapping[str, str],
        is_short_lived: bool = False,
    ) -> None:
        """`is_short_lived` means that the consumer will leave the group soon."""
        defaults = {"isolation.level": "read_uncommitted", "enable.auto.offset.store": False}
        given = {**cluster.client.values, **overrides}
        membership = membership_settings(cluster, group, given, is_short_lived)
        self._is_incremental = (
            membership.get("group.protocol") == "consumer" or membership.get(STRATEGY) == COOPERATIVE[0]
        )
        self._reset_timestamp = RESET_TIMESTAMPS.get(given.get("auto.offset.reset", "latest"))
        super().__init__(cluster, subscription, defaults, {**overrides, **membership, "group.id": group})
        self._topics: list[str] = []

    def _on_metadata(self, topics: Mapping[str, Sequence[int]]) -> None:
        if sorted(topics) != self._topics:
            self._topics = sorted(topics)
            self._consumer.subscribe(self._topics, on_assign=self._on_assign)

    def _on_assign(self, consumer: Consumer, partitions: list[LibraryPartition]) -> None:
        """Assign partitions and store their start offsets, so that the next consumer skips no record written meanwhile."""
        self.is_reading |= not partitions  # There are more members than partitions.
        new = []
        if self._reset_timestamp is not None:
            # No broker is available, so librdkafka resolves the offsets later.
            with suppress(KafkaException):
                partitions = consumer.committed(partitions, METADATA_TIMEOUT_S)
                uncommitted = [each for each in partitions if each.offset < 0]
                queries = [
                    LibraryPartition(each.topic, each.partition, self._reset_timestamp)
                    for each in uncommitted
                ]
                new = consumer.offsets_for_times(queries, METADATA_TIMEOUT_S) if queries else []
                partitions = [each for each in partitions if each.offset >= 0] + new
        (consumer.incremental_assign if self._is_incremental else consumer.assign)(partitions)
        if new:
            with suppress(KafkaException):
                consumer.store_offsets(offsets=new)

    def acknowledge(self, records: Sequence[ConsumedRecord]) -> None:
        last = {(each.topic, each.partition): each.message for each in records}
        for message in last.values():
            with suppress(KafkaException):  # The partition has been revoked.
                self._consumer.store_offsets(message)


def create_standalone_receiver(
    cluster: Cluster,
    subscription: TopicSubscription,
    position: str,
    partition: int | None,
    overrides: Mapping[str, str],
) -> StandaloneReceiver:
    """Create a consumer at `position`, a value of --offset. Without a partition, it reads all, including new ones."""
    if subscription.topic is not None:
        topics = (
            require_topics(cluster, [subscription.topic])
            if auto_create_unless_typo(cluster, subscription.topic)
            else []
        )
    else:
        existing = {topic.name or "": topic for topic in all_topics(cluster)}
        topics = [existing[name] for name in subscription.select(existing)]
    offsets = {
        tp: span.target
        for tp, span in resolve_target(cluster, topics, parse_target(position, "--offset"), None).items()
    }
    if partition is not None:
        numbers = sorted(number for _, number in offsets)
        if partition not in numbers:
            raise CommandError(
                f"topic {subscription.topic} has no partition {partition} with a leader; it has {numbers}"
            )
        offsets = {tp: offset for tp, offset in offsets.items() if tp[1] == partition}
    return StandaloneReceiver(cluster, subscription, offsets, overrides, adds_partitions=partition is None)


def membership_settings(
    cluster: Cluster, group: str, overrides: Mapping[str, str], is_short_lived: bool
) -> dict[str, str]:
    """Return settings with which this consumer can join the group, unless the user has chosen an assignor.

    If the group has members, use their assignor, because librdkafka cannot list both eager and cooperative assignors as
    Java's client does. Otherwise prefer the KIP-848 protocol, which lets later members use any assignor. That changes
    the group's type, so a short-lived consumer does not use it.
    """
    assignors = [each for each in overrides.get(STRATEGY, "").split(",") if each]
    if assignors and len({each.strip().endswith(COOPERATIVE) for each in assignors}) == 1:
        return {}
    try:
        request = DescribeGroupsRequest(groups=[group])
        for _ in polls():
            response = cluster.send_to_coordinator(group, request)
            row = response.groups[0]
            if row.protocol_data or not row.members:  # Otherwise a rebalance has yet to choose the assignor.
                break
        if row.members:
            is_cooperative = row.protocol_data == COOPERATIVE[0]
            return {STRATEGY: COOPERATIVE[0] if is_cooperative else "range,roundrobin"}
        if (
            not is_short_lived
            and not PROTOCOL_SETTINGS & overrides.keys()
            and supports_consumer_protocol(cluster)
        ):
            return {"group.protocol": "consumer"}
    except CommandError:  # Joining the group reports the problem more clearly.
        pass
    return {STRATEGY: "range,roundrobin"}


def supports_consumer_protocol(cluster: Cluster) -> bool:
    if not is_at_least(CONSUMER_PROTOCOL_SINCE) or not cluster.supports(ApiVersionsRequest, (3, 3)):
        return False
    request = ApiVersionsRequest(client_software_name="pykbroker", client_software_version="1")
    levels = {
        each.name: each.max_version_level
        for each in cluster.send(request, versions=(3, 3)).finalized_features
    }
    return levels.get("group.version", 0) > 0


def require_open_stdout() -> None:
    """Raise BrokenPipeError if standard output has lost its reader. An idle consumer writes nothing that would reveal it."""
    if not has_reader(STANDARD_OUTPUT):
        raise BrokenPipeError(errno.EPIPE, "the reader is gone")
