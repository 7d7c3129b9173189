"""Members of share groups (KIP-932).

member = sharing(kafka, topic)
result = member.take(topic)
member.acknowledge(topic, (0, 2, ACCEPT))
"""

from __future__ import annotations

import base64
import os
from typing import Any

from pykbroker_conformance.frame import groups
from pykbroker_conformance.frame.brokers import Topic, eventually
from pykbroker_conformance.frame.kafka import Kafka
from pykbroker_conformance.frame.needs import Feature
from pykbroker_conformance.frame.polling import NeverTrue
from pykbroker_conformance.frame.setup_steps import setup_step
from wire.messages.share_acknowledge import (
    AcknowledgementBatch,
    AcknowledgePartition,
    AcknowledgeTopic,
    ShareAcknowledgeRequest,
)
from wire.messages.share_fetch import AcknowledgementBatch as FetchAcknowledgementBatch
from wire.messages.share_fetch import FetchPartition, FetchTopic, ShareFetchRequest
from wire.messages.share_group_describe import ShareGroupDescribeRequest
from wire.messages.share_group_heartbeat import ShareGroupHeartbeatRequest

SHARE_GROUPS = (Feature("share.version"),)

# Member epochs
JOIN = 0
LEAVE = -1

# Session epochs
OPEN = 0
CLOSE = -1

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
INTERVAL_MS = 7000  # Differs from the default, and is within every broker's bounds.
APPLIES_INTERVAL = "applies share.heartbeat.interval.ms"  # A key of BrokerInfo.shared.
FIRST_PROBE_TIMEOUT_S = 10.0

# First offset, last offset, and one type for all or one per offset.
Acknowledgement = tuple[int, int, int | list[int]]


def member_id() -> str:
    """Return a UUID in Kafka's base64 form, which share sessions require."""
    return base64.urlsafe_b64encode(os.urandom(16)).decode().rstrip("=")


class ShareMember:
    """A group member. `epoch` is its member epoch, and `session` the share session epoch of its next request."""

    def __init__(self, kafka: Kafka, group: str, *topics: Topic, id: str | None = None) -> None:
        self.kafka = kafka
        self.group = group
        self.topics = topics
        self.id = member_id() if id is None else id
        self.epoch = JOIN
        self.session = OPEN
        self.assigned: dict[bytes, list[int]] = {}

    # --- the group

    def heartbeat(self, **changes: Any) -> Any:
        fields = {"group_id": self.group, "member_id": self.id, "member_epoch": self.epoch} | changes
        response = self.kafka.request(ShareGroupHeartbeatRequest(**fields))
        if response.error_code == 0 and response.member_epoch >= 0:
            self.id = response.member_id
            self.epoch = response.member_epoch
            if response.assignment is not None:
                self.assigned = {
                    bytes(row.topic_id): sorted(row.partitions)
                    for row in response.assignment.topic_partitions
                }
        return response

    def join(self, **changes: Any) -> Any:
        self.epoch = JOIN
        return self.heartbeat(**{"subscribed_topic_names": [topic.name for topic in self.topics]} | changes)

    def settle(self, until: dict[bytes, list[int]]) -> None:
        """Send heartbeats until the member has this assignment. The broker may need to initialize partitions first."""
        eventually(lambda: self.heartbeat().error_code == 0 and self.assigned == until)

    def leave(self) -> Any:
        return self.heartbeat(member_epoch=LEAVE)

    # --- records

    def fetch_request(
        self, topic: Topic, *acknowledged: Acknowledgement, partition: int = 0, **changes: Any
    ) -> Any:
        """Build the session's next ShareFetch, for one partition."""
        rows = [
            FetchAcknowledgementBatch(first_offset=first, last_offset=last, acknowledge_types=types(kind))
            for first, last, kind in acknowledged
        ]
        requested = FetchPartition(
            partition_index=partition, partition_max_bytes=1 << 20, acknowledgement_batches=rows
        )
        fields = {
            "group_id": self.group,
            "member_id": self.id,
            "share_session_epoch": self.session,
            "max_wait_ms": 100,
            "min_bytes": 1,
            "max_bytes": 1 << 20,
            "max_records": 500,
            "batch_size": 500,
            "topics": [FetchTopic(topic_id=topic.id, partitions=[requested])],
        } | changes
        return ShareFetchRequest(**fields)

    def fetch(self, topic: Topic, *acknowledged: Acknowledgement, **changes: Any) -> Any:
        request = self.fetch_request(topic, *acknowledged, **changes)
        response = self.kafka.request(request)
        self._advance_session(response, request.share_session_epoch)
        return response

    def _advance_session(self, response: Any, epoch: int) -> None:
        if response.error_code == 0:
            self.session = OPEN if epoch == CLOSE else epoch + 1

    def take(self, topic: Topic, **options: Any) -> Any:
        """Fetch until records are acquired, and return the partition's result."""

        def acquired() -> Any:
            response = self.fetch(topic, **options)
            row = partition_of(response)
            assert row is not None, response
            assert row.acquired_records, row
            return row

        return eventually(acquired)

    def acknowledge(
        self, topic: Topic, *acknowledged: Acknowledgement, partition: int = 0, **changes: Any
    ) -> Any:
        rows = [
            AcknowledgementBatch(first_offset=first, last_offset=last, acknowledge_types=types(kind))
            for first, last, kind in acknowledged
        ]
        requested = AcknowledgePartition(partition_index=partition, acknowledgement_batches=rows)
        fields = {
            "group_id": self.group,
            "member_id": self.id,
            "share_session_epoch": self.session,
            "topics": [AcknowledgeTopic(topic_id=topic.id, partitions=[requested])],
        } | changes
        response = self.kafka.request(ShareAcknowledgeRequest(**fields))
        self._advance_session(response, fields["share_session_epoch"])
        return response


def types(kind: int | list[int]) -> list[int]:
    return [kind] if isinstance(kind, int) else kind


def partition_of(response: Any) -> Any:
    """Return the only partition result of a response, or None."""
    return next((row for topic in response.responses for row in topic.partitions), None)


def acquired(row: Any) -> list[tuple[int, int, int]]:
    """Return (first offset, last offset, delivery count) of each acquired range."""
    return [(each.first_offset, each.last_offset, each.delivery_count) for each in row.acquired_records]


@setup_step("configure a share group")
def share_group(kafka: Kafka, **settings: Any) -> str:
    """Return a new group that starts at the earliest offset. `settings` omit "share." and use `_` for `.`."""
    group = kafka.group()
    requested = {"auto_offset_reset": "earliest", "heartbeat_interval_ms": INTERVAL_MS} | settings
    groups.configure_group(kafka, group, "share", requested)
    _wait_for_settings(kafka, group, requested["heartbeat_interval_ms"])
    return group


def _wait_for_settings(kafka: Kafka, group: str, interval_ms: int) -> None:
    """Wait until a member receives the group's heartbeat interval, because settings apply asynchronously.

    If a broker ignores the interval, only the first group waits in vain. The case for that setting reports it.
    """
    shared = kafka.broker_info.shared
    probe = ShareMember(kafka, group)
    probe.join(subscribed_topic_names=["no-topic"])

    def has_the_interval() -> bool:
        return bool(probe.heartbeat().heartbeat_interval_ms == interval_ms)

    if APPLIES_INTERVAL not in shared:
        try:
            shared[APPLIES_INTERVAL] = eventually(has_the_interval, FIRST_PROBE_TIMEOUT_S)
        except NeverTrue:
            shared[APPLIES_INTERVAL] = False
    elif shared[APPLIES_INTERVAL]:
        eventually(has_the_interval)
    assert probe.leave().error_code == 0


@setup_step("join a share group")
def sharing(kafka: Kafka, *topics: Topic, group: str | None = None) -> ShareMember:
    """Return a member that is assigned all partitions of its topics, by default in a new group."""
    member = ShareMember(kafka, group or share_group(kafka), *topics)
    assert member.join().error_code == 0
    member.settle({topic.id: list(range(topic.partitions)) for topic in topics})
    return member


def described(kafka: Kafka, group: str) -> Any:
    (row,) = kafka.request(ShareGroupDescribeRequest(group_ids=[group])).groups
    return row
