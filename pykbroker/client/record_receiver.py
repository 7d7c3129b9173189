"""Receives records by librdkafka, which finds new leaders and waits for brokers that are away.

`Alone` reads partitions without a group, `GroupReceiver` those that a group gives it, and `Sharing` what share groups give.
All look now and then for topics and partitions that are new.
"""

from __future__ import annotations

import errno
import re
from collections.abc import Iterable, Mapping, Sequence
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
    TopicPartition,
)

from pykbroker.client import Place
from pykbroker.client.cluster import Cluster, attempts
from pykbroker.client.failure import Failed, note
from pykbroker.client.group_requests import ask_coordinator
from pykbroker.client.librdkafka import (
    CONSUMER_PROTOCOL_SINCE,
    Outage,
    is_at_least,
    made,
    require_passing,
    settings_for_library,
)
from pykbroker.machine.clock import SystemClock
from pykbroker.machine.standard_streams import has_reader
from pykbroker.text.java_patterns import compiled
from wire.messages.api_versions import ApiVersionsRequest
from wire.messages.describe_groups import DescribeGroupsRequest

MOST = 10_000  # records at a time
LOOK_S = 0.5
STANDARD_OUTPUT = 1
GATHER_S = 0.02  # for more behind a record: what comes at once is handled at once
FIRST_GATHER_S = 0.2  # partitions do not begin together
LOOK_AROUND_MS = 30_000
LOOK_FOR_MISSING_MS = 1000
METADATA_S = 5.0
STRATEGY = "partition.assignment.strategy"
COOPERATIVE = "cooperative-sticky", "CooperativeStickyAssignor"
CLASSIC = {"session.timeout.ms", "heartbeat.interval.ms", "group.protocol"}
"""Settings with which librdkafka speaks the older protocol of groups, or the one that they name."""

Headers = Sequence[tuple[str, bytes | None]]
PLACE = itemgetter(0, 1)
BEGINNINGS = {"earliest": -2, "beginning": -2, "smallest": -2, "latest": -1, "end": -1, "largest": -1}
"""auto.offset.reset -> what stands for it in place of a time."""

MAX_AGE = "metadata.max.age.ms"
INTERNAL = ("__consumer_offsets", "__transaction_state", "__share_group_state")
NOT_OURS = (KafkaError.GROUP_AUTHORIZATION_FAILED,)
"""Who reads alone needs no right for a group, though librdkafka asks for a coordinator."""


class Received(NamedTuple):
    """One record. message: librdkafka's, which has the rest."""

    topic: str
    partition: int
    offset: int
    key: bytes | None
    value: bytes | None
    message: Message

    @property
    def timestamp(self) -> int:
        """In ms; -1: it has none."""
        return int(self.message.timestamp()[1])

    @property
    def is_append_time(self) -> bool:
        """A broker has set its timestamp."""
        return self.message.timestamp()[0] == TIMESTAMP_LOG_APPEND_TIME

    @property
    def leader_epoch(self) -> int | None:
        """None: the broker did not tell."""
        return self.message.leader_epoch()

    @property
    def deliveries(self) -> int | None:
        """How often a share group has given it to somebody; None: there is none."""
        counted = getattr(self.message, "delivery_count", None)  # confluent-kafka has it since 2.16
        return None if counted is None else counted()

    @property
    def headers(self) -> Headers:
        try:
            return cast(Headers, self.message.headers() or ())
        except SystemError:
            place = f"{self.topic}-{self.partition} at offset {self.offset}"
            helps = f"`pykbroker export {self.topic}` can"
            raise Failed(f"{place}: the client library cannot read the name of a header; {helps}") from None


def received(message: Message) -> Received:
    whole: Any = message
    return Received(whole.topic(), whole.partition(), whole.offset(), whole.key(), whole.value(), message)


class Wanted:
    """The topics that somebody wants to read: one by its name, or all whose whole name a regular expression fits."""

    def __init__(self, topic: str | None, pattern: str = "", with_internal: bool = False) -> None:
        """topic: None: as the pattern says."""
        self.topic = topic
        self._with_internal = with_internal
        try:
            # Kafka's older scripts took a list.
            self._pattern = compiled(re.sub(r",(?![^{]*\})", "|", pattern))
        except ValueError as error:
            raise Failed(f"--include {pattern}: {error}", exit_code=2) from None

    def chosen(self, names: Iterable[str]) -> list[str]:
        if self.topic is not None:
            return [name for name in names if name == self.topic]
        return sorted(
            name
            for name in names
            if self._pattern.fullmatch(name) and (self._with_internal or name not in INTERNAL)
        )


class Source(Protocol):
    """Where records come from. is_reading: it has come so far that a silence means that there is nothing."""

    is_reading: bool

    def more(self) -> list[Received]:
        """What has come; nothing if nothing came for half a second."""

    def done(self, records: Sequence[Received]) -> None:
        """These were printed, or whatever was to be done with them."""

    def give_back(self, records: Sequence[Received]) -> None:
        """These came, and nobody has looked at them."""

    def close(self) -> None:
        """A group commits what was done, and gives the partitions to others."""


class Receiver:
    """What `Alone` and `GroupReceiver` have in common.

    ended: partitions that have been read to their end. is_missing: brokers know none of the wanted topics.
    """

    def __init__(
        self, cluster: Cluster, wanted: Wanted, defaults: Mapping[str, Any], own: Mapping[str, str]
    ) -> None:
        self._wanted = wanted
        self._outage = Outage("It goes on when one does.")
        self._clock = SystemClock()
        self._look_ms = 0
        self._gather_s = FIRST_GATHER_S
        self._has_told_of_topic = False
        self._waits = True
        self.is_reading = self.is_missing = False
        self.ended: set[Place] = set()
        settings = settings_for_library(cluster, defaults, {**own, "enable.partition.eof": "true"})
        self._each_ms = int(({**cluster.client.values, **own}).get(MAX_AGE, LOOK_AROUND_MS))
        self._consumer: Consumer = made(Consumer, settings | {"error_cb": self._outage.on_error})

    def more(self) -> list[Received]:
        """See Source."""
        if self._clock.monotonic_ms() >= self._look_ms:
            self._look_around()
        first = self._consumer.poll(LOOK_S)
        if first is None:
            require_reader()
            return []
        messages = [first, *self._consumer.consume(MOST, self._gather_s)]
        found = [received(each) for each in messages if each.error() is None or self._pass_over(each)]
        if found:
            self.is_reading = True
            self._gather_s = GATHER_S
            if self._outage.is_on:
                self._outage.end()
        return sorted(found, key=PLACE)  # those of a partition together, as Kafka's scripts have them

    def _pass_over(self, message: Message) -> bool:
        """What is an error and no record. False, or it raises: Failed, if that does not pass."""
        error: Any = message.error()
        code = error.code()
        if code == KafkaError._PARTITION_EOF:
            place: Any = message.topic(), message.partition()
            self.ended.add(place)
            self.is_reading = True
        elif code == KafkaError.UNKNOWN_TOPIC_OR_PART:
            self._look_ms = 0
        else:
            require_passing(error, f"topic {message.topic()}" if message.topic() else "reading")
        return False

    def _look_around(self) -> None:
        """For topics and partitions that are new."""
        found: dict[str, list[int]] = {}
        self.is_missing = False
        with suppress(KafkaException):  # no broker is there now
            topics = self._consumer.list_topics(self._wanted.topic, METADATA_S).topics
            there = {name: sorted(topic.partitions) for name, topic in topics.items() if topic.error is None}
            found = {name: there[name] for name in self._wanted.chosen(there)}
            self.is_missing = not found
        self._look_ms = self._clock.monotonic_ms() + (self._each_ms if found else LOOK_FOR_MISSING_MS)
        if found:
            self._found(found)
        elif self.is_missing and self._waits and not self._has_told_of_topic:
            self._has_told_of_topic = True
            note("There is no such topic yet. It waits for one.")

    def _found(self, topics: Mapping[str, Sequence[int]]) -> None:
        """topics: all that are wanted and there, with their partitions."""

    def give_back(self, records: Sequence[Received]) -> None:
        """Where nothing is committed, they come again."""

    def close(self) -> None:
        self._consumer.close()


class Alone(Receiver):
    """Reads without a group."""

    def __init__(
        self,
        cluster: Cluster,
        wanted: Wanted,
        offsets: Mapping[Place, int],
        own: Mapping[str, str] = {},
        is_all: bool = True,
        waits: bool = True,
    ) -> None:
        """offsets: where partitions are read from. is_all: those that come later are read, too.

        waits: for a topic that is not there.
        """
        defaults = {"group.id": "pykbroker-alone", "isolation.level": "read_uncommitted"}
        super().__init__(cluster, wanted, defaults, {**own, "enable.auto.commit": "false"})
        self._waits, self._is_all = waits, is_all
        self._look_ms = self._clock.monotonic_ms() + self._each_ms
        if not offsets and is_all:
            self._look_ms = 0
        self._assign(offsets)

    def more(self) -> list[Received]:
        """See Source."""
        found = super().more()
        for each in found:
            self._positions[each.topic, each.partition] = each.offset + 1
        return found

    def _pass_over(self, message: Message) -> bool:
        error = message.error()
        return error is not None and error.code() not in NOT_OURS and super()._pass_over(message)

    def _found(self, topics: Mapping[str, Sequence[int]]) -> None:
        places = {(topic, number) for topic, numbers in topics.items() for number in numbers}
        if self._is_all and (new := places - self._positions.keys()):
            # All that is in them has come since somebody began to read.
            self._assign(self._positions | dict.fromkeys(new, OFFSET_BEGINNING))

    def _assign(self, offsets: Mapping[Place, int]) -> None:
        self._positions = dict(offsets)
        self._consumer.assign([TopicPartition(*place, offset) for place, offset in offsets.items()])

    def done(self, records: Sequence[Received]) -> None:
        """Nobody is to know."""


class GroupReceiver(Receiver):
    """Reads what a group gives it, and commits what was done with, unless enable.auto.commit is false."""

    def __init__(
        self, cluster: Cluster, wanted: Wanted, group: str, own: Mapping[str, str], is_brief: bool = False
    ) -> None:
        """is_brief: it will soon be over."""
        defaults = {"isolation.level": "read_uncommitted", "enable.auto.offset.store": False}
        given = {**cluster.client.values, **own}
        way = way_of_sharing(cluster, group, given, is_brief)
        self._is_incremental = way.get("group.protocol") == "consumer" or way.get(STRATEGY) == COOPERATIVE[0]
        self._beginning = BEGINNINGS.get(given.get("auto.offset.reset", "latest"))
        super().__init__(cluster, wanted, defaults, {**own, **way, "group.id": group})
        self._topics: list[str] = []

    def _found(self, topics: Mapping[str, Sequence[int]]) -> None:
        if sorted(topics) != self._topics:
            self._topics = sorted(topics)
            self._consumer.subscribe(self._topics, on_assign=self._begin)

    def _begin(self, consumer: Consumer, places: list[TopicPartition]) -> None:
        """Also commits where it begins: else the next one would begin elsewhere, and pass over what has come meanwhile."""
        self.is_reading |= not places  # there are more members than partitions
        new = []
        if self._beginning is not None:
            with suppress(KafkaException):  # no broker answers now, and librdkafka finds it out by itself
                places = consumer.committed(places, METADATA_S)
                without = [each for each in places if each.offset < 0]
                asked = [TopicPartition(each.topic, each.partition, self._beginning) for each in without]
                new = consumer.offsets_for_times(asked, METADATA_S) if asked else []
                places = [each for each in places if each.offset >= 0] + new
        (consumer.incremental_assign if self._is_incremental else consumer.assign)(places)
        if new:
            with suppress(KafkaException):
                consumer.store_offsets(offsets=new)

    def done(self, records: Sequence[Received]) -> None:
        last = {(each.topic, each.partition): each.message for each in records}
        for message in last.values():
            with suppress(KafkaException):  # it is another member's by now
                self._consumer.store_offsets(message)


def alone(
    cluster: Cluster, wanted: Wanted, where: str, partition: int | None, own: Mapping[str, str]
) -> Alone:
    """where: as --offset takes it. partition: None: all, also new ones."""
    from pykbroker.client.offset_target import spans, target_from
    from pykbroker.client.topic_lookup import all_topics, topics_named
    from pykbroker.client.topic_requests import may_be_made

    if wanted.topic is not None:
        found = topics_named(cluster, [wanted.topic]) if may_be_made(cluster, wanted.topic) else []
    else:
        there = {topic.name or "": topic for topic in all_topics(cluster)}
        found = [there[name] for name in wanted.chosen(there)]
    offsets = {
        place: span.target
        for place, span in spans(cluster, found, target_from(where, "--offset"), None).items()
    }
    if partition is not None:
        numbers = sorted(number for _, number in offsets)
        if partition not in numbers:
            raise Failed(f"topic {wanted.topic} has no partition {partition} with a leader; it has {numbers}")
        offsets = {place: offset for place, offset in offsets.items() if place[1] == partition}
    return Alone(cluster, wanted, offsets, own, is_all=partition is None)


def way_of_sharing(cluster: Cluster, group: str, own: Mapping[str, str], is_brief: bool) -> dict[str, str]:
    """How this member and all others can be in the group together, unless the settings say how.

    Where members are there already, it takes their assignor. The protocol of KIP-848 goes with every one, also of members
    that come later, but the group shows as another type then: for somebody who is soon gone that is not worth it.
    librdkafka does not take a list of both kinds of assignors, as Java's clients have it.
    """
    given = [each for each in own.get(STRATEGY, "").split(",") if each]
    if given and len({each.strip().endswith(COOPERATIVE) for each in given}) == 1:
        return {}
    try:
        request = DescribeGroupsRequest(groups=[group])
        for _ in attempts():
            answer = ask_coordinator(cluster, group, request)
            row = answer.groups[0]
            if row.protocol_data or not row.members:  # else they have still to agree
                break
        if row.members:
            is_cooperative = row.protocol_data == COOPERATIVE[0]
            return {STRATEGY: COOPERATIVE[0] if is_cooperative else "range,roundrobin"}
        if not is_brief and not CLASSIC & own.keys() and knows_new_protocol(cluster):
            return {"group.protocol": "consumer"}
    except Failed:  # joining tells better what is wrong
        pass
    return {STRATEGY: "range,roundrobin"}


def knows_new_protocol(cluster: Cluster) -> bool:
    if not is_at_least(CONSUMER_PROTOCOL_SINCE) or not cluster.serves(ApiVersionsRequest, (3, 3)):
        return False
    request = ApiVersionsRequest(client_software_name="pykbroker", client_software_version="1")
    levels = {
        each.name: each.max_version_level for each in cluster.ask(request, versions=(3, 3)).finalized_features
    }
    return levels.get("group.version", 0) > 0


def require_reader() -> None:
    """While nothing comes, nothing is written, and so nothing else tells it. Raises: BrokenPipeError."""
    if not has_reader(STANDARD_OUTPUT):
        raise BrokenPipeError(errno.EPIPE, "the reader is gone")
