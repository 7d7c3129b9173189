"""Members of classic groups, and helpers that bring a group into a given state.

    first, second = stable(kafka, 2)  # The first member is the leader.
    second.send_join()                # Does not wait for the response.
    assert eventually(lambda: first.heartbeat() == ErrorCode.REBALANCE_IN_PROGRESS)
    first.join(), second.receive_join()

A broker may delete a group without members and offsets at any time, along with its pending member IDs. A case that
depends on an empty group must use `lasting_group`.
"""

from __future__ import annotations

from typing import Any

from pykbroker_conformance.frame.brokers import Topic, eventually
from pykbroker_conformance.frame.kafka import Kafka
from pykbroker_conformance.frame.polling import SHORT_TIMEOUT_MS
from pykbroker_conformance.frame.setup_steps import setup_step
from wire.errors import ErrorCode
from wire.messages.describe_groups import DescribeGroupsRequest
from wire.messages.heartbeat import HeartbeatRequest
from wire.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from wire.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol
from wire.messages.leave_group import LeaveGroupRequest, MemberIdentity
from wire.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from wire.messages.offset_fetch import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopic,
    OffsetFetchRequestTopics,
)
from wire.messages.sync_group import SyncGroupRequest, SyncGroupRequestAssignment

GROUP_RESOURCE = 32
SESSION_MS = 30_000
SHORT_REBALANCE_MS = SHORT_TIMEOUT_MS
LAST_COMMIT_BY_NAME = 9
FIRST_BATCHED_FETCH = 8


def subscription(*topics: str, user_data: bytes = b"") -> bytes:
    """Encode a ConsumerProtocolSubscription v0. Brokers read its topics if the protocol type is "consumer"."""
    names = b"".join(len(name.encode()).to_bytes(2, "big") + name.encode() for name in topics)
    return b"\0\0" + len(topics).to_bytes(4, "big") + names + (len(user_data).to_bytes(4, "big") + user_data)


class Member:
    """A group member with its own connection. `protocols` maps names to metadata, in order of preference."""

    def __init__(
        self,
        kafka: Kafka,
        group: str,
        *,
        id: str = "",
        instance: str | None = None,
        protocols: dict[str, bytes] | None = None,
        protocol_type: str = "consumer",
        session_timeout_ms: int = SESSION_MS,
        rebalance_timeout_ms: int = SESSION_MS,
    ) -> None:
        self.kafka = kafka
        self.group = group
        self.id = id
        self.instance = instance
        self.protocols = {"range": subscription("any")} if protocols is None else protocols
        self.protocol_type = protocol_type
        self.session_timeout_ms = session_timeout_ms
        self.rebalance_timeout_ms = rebalance_timeout_ms
        self.generation = -1
        self.protocol: str | None = None
        self.joined: Any = None  # The last successful JoinGroup response.
        self.connection = kafka.connection(about=self.leave_request())

    # --- requests

    def join_request(self) -> Any:
        protocols = [
            JoinGroupRequestProtocol(name=name, metadata=data) for name, data in self.protocols.items()
        ]
        return JoinGroupRequest(
            group_id=self.group,
            session_timeout_ms=self.session_timeout_ms,
            rebalance_timeout_ms=self.rebalance_timeout_ms,
            member_id=self.id,
            group_instance_id=self.instance,
            protocol_type=self.protocol_type,
            protocols=protocols,
        )

    def sync_request(self, assignments: dict[str, bytes] | None = None, **changes: Any) -> Any:
        rows = [SyncGroupRequestAssignment(member_id=k, assignment=v) for k, v in (assignments or {}).items()]
        fields = {
            "group_id": self.group,
            "generation_id": self.generation,
            "member_id": self.id,
            "group_instance_id": self.instance,
            "protocol_type": self.protocol_type,
            "protocol_name": self.protocol,
            "assignments": rows,
        }
        return SyncGroupRequest(**fields | changes)

    def heartbeat_request(self, **changes: Any) -> Any:
        fields = {
            "group_id": self.group,
            "generation_id": self.generation,
            "member_id": self.id,
            "group_instance_id": self.instance,
        }
        return HeartbeatRequest(**fields | changes)

    def leave_request(self) -> Any:
        identity = MemberIdentity(member_id=self.id, group_instance_id=self.instance)
        return LeaveGroupRequest(group_id=self.group, member_id=self.id, members=[identity])

    # --- JoinGroup

    def send_join(self, version: int | None = None) -> None:
        """Send JoinGroup without waiting. A new dynamic member first obtains its ID (KIP-394)."""
        if not self.id and self.instance is None:
            version = self.kafka.version(JoinGroupRequest) if version is None else version
            if version >= 4:
                self.fetch_id(version)
        self.connection.send(self.join_request(), version)

    def fetch_id(self, version: int | None = None) -> str:
        """Obtain a member ID from a MEMBER_ID_REQUIRED response (v4+)."""
        response = self.connection.request(self.join_request(), version)
        assert response.error_code == ErrorCode.MEMBER_ID_REQUIRED
        self.id = response.member_id
        return self.id

    def receive_join(self, timeout_s: float | None = None) -> Any:
        """Receive the JoinGroup response, and apply it if it succeeds."""
        response = self.connection.receive(timeout_s=timeout_s)
        if response.error_code == 0:
            self.id = response.member_id
            self.generation = response.generation_id
            self.protocol = response.protocol_name
            self.joined = response
        return response

    def join(self, version: int | None = None) -> Any:
        self.send_join(version)
        return self.receive_join()

    @property
    def leads(self) -> bool:
        return bool(self.joined.leader == self.id)

    # --- other requests

    def sync(self, assignments: dict[str, bytes] | None = None, **changes: Any) -> Any:
        return self.connection.request(self.sync_request(assignments, **changes))

    def heartbeat(self, **changes: Any) -> int:
        return int(self.connection.request(self.heartbeat_request(**changes)).error_code)

    def leave(self) -> int:
        """Leave the group, and return the top-level error code or else the member's (v3+)."""
        response = self.connection.request(self.leave_request())
        return int(response.error_code or (response.members[0].error_code if response.members else 0))

    def commit(self, topic: Topic, offset: int = 1, **changes: Any) -> int:
        fields = {
            "generation_id_or_member_epoch": self.generation,
            "member_id": self.id,
            "group_instance_id": self.instance,
        }
        return commit(self.kafka, self.group, topic, offset, **fields | changes)

    def notices_rebalance(self) -> bool:
        """Wait until a heartbeat returns REBALANCE_IN_PROGRESS."""
        return eventually(lambda: self.heartbeat() == ErrorCode.REBALANCE_IN_PROGRESS)


# --- groups in a given state


@setup_step("commit an offset")
def lasting_group(kafka: Kafka) -> str:
    """Return a new group with a committed offset, which keeps it from being deleted while it is empty."""
    group = kafka.group()
    version = min(LAST_COMMIT_BY_NAME, kafka.broker_info.version(OffsetCommitRequest))
    commit(kafka, group, anchor_topic(kafka), version=version)
    return group


def anchor_topic(kafka: Kafka) -> Topic:
    """Return the topic for which `lasting_group` commits. All cases of a process share it."""
    shared = kafka.broker_info.shared
    if "anchor topic" not in shared:
        shared["anchor topic"] = kafka.topic()
    topic: Topic = shared["anchor topic"]
    return topic


def assignments_of(members: list[Member]) -> dict[str, bytes]:
    return {member.id: b"for " + member.id.encode() for member in members}


@setup_step("join a classic group")
def joined(kafka: Kafka, count: int = 1, group: str | None = None, **options: Any) -> list[Member]:
    """Return the members of a new group in state CompletingRebalance, the leader first."""
    group = group or lasting_group(kafka)
    members: list[Member] = []
    for _ in range(count):
        add(members, Member(kafka, group, **options))
    return members


@setup_step("add a member to a classic group")
def add(members: list[Member], new_member: Member) -> list[Member]:
    """Add a member, and let the others rejoin."""
    new_member.send_join()
    if members:
        for member in members:
            member.notices_rebalance()
        for member in members:
            member.send_join()
        for member in members:
            assert member.receive_join().error_code == 0
    assert new_member.receive_join().error_code == 0
    members.append(new_member)
    return members


@setup_step("complete a rebalance")
def synced(members: list[Member]) -> list[Member]:
    """Complete the rebalance, which makes the group Stable."""
    assert members[0].leads
    assert members[0].sync(assignments_of(members)).error_code == 0
    for member in members[1:]:
        assert member.sync().error_code == 0
    return members


def stable(kafka: Kafka, count: int = 1, group: str | None = None, **options: Any) -> list[Member]:
    """Return the members of a new Stable group. `options` go to Member."""
    return synced(joined(kafka, count, group, **options))


@setup_step("leave a classic group")
def emptied(kafka: Kafka, **options: Any) -> str:
    """Return a group whose only member has left."""
    (member,) = stable(kafka, **options)
    assert member.leave() == 0
    return member.group


def described(kafka: Kafka, group: str) -> Any:
    (row,) = kafka.request(DescribeGroupsRequest(groups=[group])).groups
    return row


# --- offsets


def commit_request(group: str, topic: Topic, offset: int = 1, partition: int = 0, **changes: Any) -> Any:
    """Build an OffsetCommit for one partition. `changes` are fields of the request or the partition."""
    partition_fields = [name for name in changes if name.startswith(("committed_", "commit_"))]
    partition_changes = {name: changes.pop(name) for name in partition_fields}
    row = OffsetCommitRequestPartition(
        **{"committed_metadata": "", "partition_index": partition, "committed_offset": offset}
        | partition_changes
    )
    topics = [OffsetCommitRequestTopic(name=topic.name, topic_id=topic.id, partitions=[row])]
    return OffsetCommitRequest(**{"group_id": group, "topics": topics} | changes)


def commit(
    kafka: Kafka,
    group: str,
    topic: Topic,
    offset: int = 1,
    partition: int = 0,
    *,
    version: int | None = None,
    **changes: Any,
) -> int:
    """Commit one offset, by default as a non-member, and return the error code."""
    response = kafka.request(commit_request(group, topic, offset, partition, **changes), version)
    return int(response.topics[0].partitions[0].error_code)


def fetch_request(
    group: str, wanted: dict[Topic, list[int]] | None, require_stable: bool = False, **changes: Any
) -> Any:
    """Build an OffsetFetch that is valid in every version. `wanted=None` requests all partitions."""
    rows = None
    old_rows = None
    if wanted is not None:
        rows = [
            OffsetFetchRequestTopics(name=topic.name, topic_id=topic.id, partition_indexes=indexes)
            for topic, indexes in wanted.items()
        ]
        old_rows = [
            OffsetFetchRequestTopic(name=topic.name, partition_indexes=indexes)
            for topic, indexes in wanted.items()
        ]
    requested = OffsetFetchRequestGroup(group_id=group, topics=rows, **changes)
    return OffsetFetchRequest(
        group_id=group, topics=old_rows, groups=[requested], require_stable=require_stable
    )


def fetched(kafka: Kafka, group: str, wanted: dict[Topic, list[int]] | None, **changes: Any) -> Any:
    """Send OffsetFetch and return the group's (error code, topics)."""
    response = kafka.request(fetch_request(group, wanted, **changes))
    row = response.groups[0] if kafka.version(OffsetFetchRequest) >= FIRST_BATCHED_FETCH else response
    return row.error_code, row.topics


def committed(kafka: Kafka, group: str, topic: Topic, partition: int = 0) -> Any:
    """Return the partition's OffsetFetch result, whose `committed_offset` is -1 if there is none."""
    code, topics = fetched(kafka, group, {topic: [partition]})
    assert code == 0
    return topics[0].partitions[0]


def configure_group(kafka: Kafka, group: str, prefix: str, settings: dict[str, Any]) -> None:
    """Override a group's configs. The key `session_timeout_ms` sets `<prefix>.session.timeout.ms`."""
    configs = [
        AlterableConfig(name=f"{prefix}.{name.replace('_', '.')}", value=str(value))
        for name, value in settings.items()
    ]
    resource = AlterConfigsResource(resource_type=GROUP_RESOURCE, resource_name=group, configs=configs)
    (row,) = kafka.request(IncrementalAlterConfigsRequest(resources=[resource])).responses
    assert row.error_code == 0, row.error_message
