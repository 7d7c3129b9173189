"""Static members, topology epochs, endpoints and committed offsets of streams groups (KIP-1071)."""

from __future__ import annotations

from functools import partial
from typing import Any

from pykbroker_conformance.frame import (
    Kafka,
    Setting,
    Topic,
    case,
    eventually,
)
from pykbroker_conformance.frame.admin import GROUP_CONFIG, override
from pykbroker_conformance.frame.consumer_groups import LEAVE_STATIC
from pykbroker_conformance.frame.group_settings import undelayed_group
from pykbroker_conformance.frame.groups import commit, committed, fetched
from pykbroker_conformance.frame.streams_groups import (
    LEAVE,
    STREAMS_GROUPS,
    StreamsMember,
    described,
    process_fields,
    rows_of,
    topology,
)
from wire.errors import ErrorCode
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.messages.streams_group_describe import StreamsGroupDescribeRequest
from wire.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest, TaskOffset

# Status codes.
STALE_TOPOLOGY = 0
SHUTDOWN_APPLICATION = 4
ASSIGNMENT_DELAYED = 5

streams_case = partial(
    case,
    versions="latest",
    feature="streams groups",
    why="KIP-1071; GroupMetadataManager.streamsGroupHeartbeat",
    also=(StreamsGroupHeartbeatRequest, StreamsGroupDescribeRequest),
    needs=STREAMS_GROUPS,
)


def running(kafka: Kafka, topic: Topic, epoch: int = 0, **fields: Any) -> StreamsMember:
    """Return the only member of a new group, once it runs all tasks."""
    member = StreamsMember(
        kafka, undelayed_group(kafka, "streams"), topology("sub", topic, epoch=epoch), **fields
    )
    assert member.join().error_code == 0
    member.settle({"sub": list(range(topic.partitions))})
    return member


def peer_of(member: StreamsMember, **fields: Any) -> StreamsMember:
    return StreamsMember(member.kafka, member.group, member.fields["topology"], **fields)


def hand_over_a_task(first: StreamsMember, second: StreamsMember) -> None:
    assert second.join().error_code == 0
    eventually(lambda: first.run() and second.run() and second.active)


def statuses(response: Any) -> set[int]:
    assert response.error_code == 0
    return {row.status_code for row in response.status or ()}


@streams_case(StreamsGroupHeartbeatRequest)
def test_topology_of_a_later_member(kafka: Kafka) -> None:
    """An older topology epoch gets the status STALE_TOPOLOGY, and another topology in the same epoch is rejected."""
    topic = kafka.topic()
    member = running(kafka, topic, epoch=2)
    assert STALE_TOPOLOGY in statuses(peer_of(member).join(topology=topology("sub", topic, epoch=1)))
    assert STALE_TOPOLOGY not in statuses(member.run())
    changed = peer_of(member).join(topology=topology("other", topic, epoch=2))
    assert changed.error_code in (ErrorCode.INVALID_REQUEST, ErrorCode.STREAMS_INVALID_TOPOLOGY_EPOCH)
    group = described(kafka, member.group)
    assert (group.topology.epoch, sorted(row.topology_epoch for row in group.members)) == (2, [1, 2])


@streams_case(StreamsGroupHeartbeatRequest)
def test_invalid_heartbeat_of_a_member(kafka: Kafka) -> None:
    """A task outside the topology, or a temporary leave without an instance ID, returns INVALID_REQUEST."""
    member = running(kafka, kafka.topic())
    for tasks in {"sub": [1]}, {"sub": [-1]}, {"other": [0]}:
        response = member.heartbeat(active_tasks=rows_of(tasks), standby_tasks=[], warmup_tasks=[])
        assert response.error_code == ErrorCode.INVALID_REQUEST
    assert member.heartbeat(member_epoch=LEAVE_STATIC).error_code == ErrorCode.INVALID_REQUEST
    assert member.run().error_code == 0


@streams_case(StreamsGroupHeartbeatRequest)
def test_leaving_member_requests_a_shutdown(kafka: Kafka) -> None:
    """A member can request a shutdown while it leaves. The request ends when the group is empty."""
    topic = kafka.topic()
    first = running(kafka, topic)
    second = peer_of(first)
    assert second.join().error_code == 0
    assert first.heartbeat(member_epoch=LEAVE, shutdown_application=True).error_code == 0
    assert SHUTDOWN_APPLICATION in statuses(second.run())
    assert second.leave().error_code == 0
    assert SHUTDOWN_APPLICATION not in statuses(first.join())


@streams_case(StreamsGroupHeartbeatRequest, versions="1+")
def test_static_member_keeps_its_tasks(kafka: Kafka) -> None:
    """An instance ID can join again only after a temporary leave, and then gets its tasks in the same epoch."""
    identity = {"instance_id": "static", "process_id": "process"}
    member = running(kafka, kafka.topic(2), **identity)
    successor = peer_of(member, **identity)
    assert successor.join().error_code == ErrorCode.UNRELEASED_INSTANCE_ID
    assert member.heartbeat(member_epoch=LEAVE_STATIC, instance_id="static").member_epoch == LEAVE_STATIC
    assert successor.join().error_code == 0
    assert (successor.active, successor.epoch) == (member.active, member.epoch)
    assert member.heartbeat(instance_id="static").error_code == ErrorCode.FENCED_INSTANCE_ID


@streams_case(StreamsGroupHeartbeatRequest, versions="1+")
def test_task_offsets_end_with_the_membership(kafka: Kafka) -> None:
    """The group describes a member's task offsets until it leaves."""
    first = running(kafka, kafka.topic(2))
    offsets = [TaskOffset(subtopology_id="sub", partition=index, offset=7) for index in (0, 1)]
    assert first.heartbeat(task_offsets=offsets, task_end_offsets=offsets).error_code == 0
    hand_over_a_task(first, peer_of(first))

    def shown() -> list[int]:
        return [row.offset for member in described(kafka, first.group).members for row in member.task_offsets]

    assert shown() == [7, 7]
    assert (first.leave().error_code, first.join().error_code) == (0, 0)
    assert shown() == []


@streams_case(StreamsGroupHeartbeatRequest)
def test_endpoints_follow_the_tasks(kafka: Kafka) -> None:
    """A member with an outdated endpoint epoch gets the partitions of each member that has an endpoint."""
    topic = kafka.topic(2)
    first = running(kafka, topic)
    known_epoch = first.run().endpoint_information_epoch
    second = peer_of(first, **process_fields(1))
    hand_over_a_task(first, second)
    response = first.heartbeat(endpoint_information_epoch=known_epoch)
    (endpoint,) = response.partitions_by_user_endpoint
    assert endpoint.user_endpoint.port == second.fields["user_endpoint"].port
    assert {row.topic: list(row.partitions) for row in endpoint.active_partitions} == {
        topic.name: second.active["sub"]
    }
    again = first.heartbeat(endpoint_information_epoch=response.endpoint_information_epoch)
    assert again.partitions_by_user_endpoint is None


@streams_case(OffsetCommitRequest, versions="9+", why="KIP-1251; StreamsGroup.validateOffsetCommit")
def test_commit_with_an_earlier_epoch(kafka: Kafka) -> None:
    """An earlier member epoch can commit only for the tasks that the member has run since then."""
    topic = kafka.topic(2)
    first = running(kafka, topic)
    earlier = {"member_id": first.id, "generation_id_or_member_epoch": first.epoch}
    second = peer_of(first)
    hand_over_a_task(first, second)
    (kept,) = first.active["sub"]
    (moved,) = second.active["sub"]
    assert commit(kafka, first.group, topic, 1, moved, **earlier) == ErrorCode.STALE_MEMBER_EPOCH
    assert second.leave().error_code == 0
    first.settle({"sub": [0, 1]})
    assert commit(kafka, first.group, topic, 1, moved, **earlier) == ErrorCode.STALE_MEMBER_EPOCH
    assert commit(kafka, first.group, topic, 1, kept, **earlier) == 0


@streams_case(OffsetCommitRequest, versions="8", why="StreamsGroup.validateOffsetCommit")
def test_commit_without_a_member_epoch(kafka: Kafka) -> None:
    """A member's commit returns UNSUPPORTED_VERSION before v9. A tool can commit once the group is empty."""
    topic = kafka.topic()
    member = running(kafka, topic)
    identity = {"member_id": member.id, "generation_id_or_member_epoch": member.epoch}
    assert commit(kafka, member.group, topic, **identity) == ErrorCode.UNSUPPORTED_VERSION
    assert commit(kafka, member.group, topic) == ErrorCode.UNKNOWN_MEMBER_ID
    assert member.leave().error_code == 0
    assert commit(kafka, member.group, topic, 5) == 0
    assert committed(kafka, member.group, topic).committed_offset == 5


@streams_case(OffsetFetchRequest, versions="9+", why="StreamsGroup.validateOffsetFetch")
def test_offset_fetch_of_a_member(kafka: Kafka) -> None:
    """OffsetFetch checks a streams member's ID and epoch."""
    topic = kafka.topic()
    member = running(kafka, topic)

    def error(member_id: str, epoch: int) -> int:
        return fetched(kafka, member.group, {topic: [0]}, member_id=member_id, member_epoch=epoch)[0]

    assert error(member.id, member.epoch) == 0
    assert error(member.id, member.epoch + 1) == ErrorCode.STALE_MEMBER_EPOCH
    assert error("unknown", member.epoch) == ErrorCode.UNKNOWN_MEMBER_ID


@streams_case(StreamsGroupHeartbeatRequest)
def test_member_that_keeps_revoked_tasks(kafka: Kafka) -> None:
    """A member that does not release its revoked tasks within its rebalance timeout loses all its tasks."""
    first = running(kafka, kafka.topic(2), rebalance_timeout_ms=100)
    second = peer_of(first)
    assert second.join().error_code == 0
    eventually(lambda: first.heartbeat().error_code == ErrorCode.UNKNOWN_MEMBER_ID)
    second.settle({"sub": [0, 1]})


@streams_case(StreamsGroupHeartbeatRequest)
def test_many_tasks(kafka: Kafka) -> None:
    """Two members share the 1,200 tasks of 300 subtopologies equally."""
    topic = kafka.topic(4)
    names = [str(number) for number in range(300)]
    large = topology("", topic)
    large.subtopologies = [topology(name, topic).subtopologies[0] for name in names]
    first = StreamsMember(kafka, undelayed_group(kafka, "streams"), large)
    assert first.join().error_code == 0
    first.settle({name: [0, 1, 2, 3] for name in names})
    second = peer_of(first)
    hand_over_a_task(first, second)
    assert sum(map(len, second.active.values())) == 600
    assert all(
        sorted(first.active.get(name, []) + second.active.get(name, [])) == [0, 1, 2, 3] for name in names
    )


@streams_case(StreamsGroupHeartbeatRequest)
def test_status_of_a_delayed_assignment(kafka: Kafka) -> None:
    """A member gets the status ASSIGNMENT_DELAYED during the initial rebalance delay."""
    kafka.require(Setting("group.streams.initial.rebalance.delay.ms"))
    topic = kafka.topic()
    group = kafka.group()
    override(kafka, GROUP_CONFIG, group, {"streams.initial.rebalance.delay.ms": 30_000})
    member = StreamsMember(kafka, group, topology("sub", topic))

    def statuses_of_a_first_member() -> set[int]:
        member.leave()
        return statuses(member.join())

    eventually(lambda: statuses_of_a_first_member() == {ASSIGNMENT_DELAYED})
