"""FindCoordinator, JoinGroup, SyncGroup, Heartbeat, LeaveGroup as clients of each version see them."""

from __future__ import annotations

import re
from functools import partial

import pytest
import trio
from trio.testing import MockClock

from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.cluster.placement import partition_of
from pykbroker.core.cluster.topics import OFFSETS_TOPIC
from tests.support.handlers.group_broker import BROKER_ID, GroupClient, group_client, local_topic
from tests.support.handlers.handler_client import versions_of
from wire.errors import ErrorCode
from wire.messages.consumer_group_heartbeat import TopicPartitions
from wire.messages.leave_group import MemberIdentity

# --- FindCoordinator ------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", versions_of("FindCoordinator"))
async def test_first_find_coordinator_creates_the_offsets_topic(
    autojump_clock: MockClock, version: int
) -> None:
    async with group_client(has_offsets_topic=False) as client:
        key = {"coordinator_keys": ["g"]} if version >= 4 else {"key": "g"}
        response = await client.call("FindCoordinator", version, **key)
        row = response.coordinators[0] if version >= 4 else response
        assert (row.error_code, row.node_id, row.host, row.port) == (0, BROKER_ID, "the.broker", 9092)
        assert OFFSETS_TOPIC in client.broker.metadata.image.topics


async def test_find_coordinator_accepts_several_keys(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        response = await client.call("FindCoordinator", 4, coordinator_keys=["a", "b", ""])
        assert [(row.key, row.error_code) for row in response.coordinators] == [("a", 0), ("b", 0), ("", 0)]


@pytest.mark.parametrize("version", [1, 3, 4, 6])
@pytest.mark.parametrize("key_type", [2, 9])
async def test_unsupported_key_type_is_a_fatal_error(
    autojump_clock: MockClock, version: int, key_type: int
) -> None:
    async with group_client() as client:
        key = {"coordinator_keys": ["g"]} if version >= 4 else {"key": "g"}
        response = await client.call("FindCoordinator", version, key_type=key_type, **key)
        row = response.coordinators[0] if version >= 4 else response
        assert (row.error_code, row.node_id, row.port) == (ErrorCode.INVALID_REQUEST, -1, -1)
        assert row.error_message == f"Unsupported coordinator key type {key_type}."


async def test_find_coordinator_reports_failed_topic_creation(autojump_clock: MockClock) -> None:
    async with group_client(has_offsets_topic=False) as client:
        client.broker.topic_creation_fails = True
        response = await client.call("FindCoordinator", 3, key="g")
        assert response.error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
        assert "too few brokers" in response.error_message


async def test_leaderless_partition_has_no_coordinator(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        image = client.broker.metadata.image
        offsets = image.topics[OFFSETS_TOPIC]
        rows = tuple(row._replace(leader=-1) for row in offsets.partitions)
        client.broker.set_image(image.with_topics([offsets._replace(partitions=rows)]))
        response = await client.call("FindCoordinator", 3, key="g")
        assert response.error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
        assert (await client.join()).error_code == ErrorCode.NOT_COORDINATOR


# --- JoinGroup ------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", versions_of("JoinGroup"))
async def test_new_member_joins_in_each_version(autojump_clock: MockClock, version: int) -> None:
    async with group_client() as client:
        first = await client.join(version)
        if version >= 4:
            assert first.error_code == ErrorCode.MEMBER_ID_REQUIRED
            assert first.protocol_name == ("" if version < 7 else None)
            joined = await client.join(version, first.member_id)
        else:
            joined = first
        assert re.fullmatch(r"client-[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", joined.member_id)
        assert (joined.error_code, joined.generation_id, joined.leader) == (0, 1, joined.member_id)
        assert joined.protocol_name == "range"
        assert joined.protocol_type == ("consumer" if version >= 7 else None)
        assert [(m.member_id, bytes(m.metadata)) for m in joined.members] == [
            (joined.member_id, b"\0\0\0\0\0\1\0\1t")
        ]


async def test_join_v0_uses_session_timeout_as_rebalance_timeout(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        await client.join(0, session_timeout_ms=7_000)
        machine = client.broker.groups.shard_for("g").machine
        (member,) = machine.groups["g"].members.values()
        assert member.rebalance_timeout_ms == 7_000
        assert member.client_host == "/127.0.0.9"


async def test_client_without_client_id_gets_a_member_id(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        client.client_id = None
        assert (await client.join()).member_id.startswith("-")


async def test_two_members_form_a_group(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        other = GroupClient(client.broker)
        first = await client.join_and_sync()
        results = {}

        async def join(member: GroupClient, name: str, member_id: str) -> None:
            results[name] = await member.join(3, member_id)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(join, other, "other", "")
            await trio.sleep(1)
            heartbeat = await client.call(
                "Heartbeat", 4, group_id="g", generation_id=1, member_id=first.member_id
            )
            assert heartbeat.error_code == ErrorCode.REBALANCE_IN_PROGRESS
            assert not results
            nursery.start_soon(join, client, "first", first.member_id)
        assert len(results["first"].members) == 2
        assert len(results["other"].members) == 0
        assert results["other"].generation_id == 2


@pytest.mark.parametrize("timeout_ms", [0, -1])
async def test_missing_rebalance_timeout_defaults_to_session_timeout(
    autojump_clock: MockClock, timeout_ms: int
) -> None:
    """KafkaJS sends 0. Such a member gets its session timeout to rejoin and to send SyncGroup."""
    async with group_client() as client, trio.open_nursery() as nursery:
        first = await client.join(3, rebalance_timeout_ms=timeout_ms)
        await trio.sleep(3)
        assert (await client.sync(first)).error_code == 0
        nursery.start_soon(partial(client.join, 3, rebalance_timeout_ms=timeout_ms))
        await trio.sleep(3)
        again = await client.join(3, first.member_id, rebalance_timeout_ms=timeout_ms)
        assert (again.error_code, len(again.members)) == (0, 2)


async def test_other_broker_returns_not_coordinator(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        client.broker.set_image(ClusterImage().with_topics([local_topic("t", 4, b"t" * 16)]))
        joined = await client.join(member_id="m")
        assert (joined.error_code, joined.member_id) == (ErrorCode.NOT_COORDINATOR, "m")
        heartbeat = await client.call("Heartbeat", 0, group_id="g", generation_id=1, member_id="m")
        assert heartbeat.error_code == ErrorCode.NOT_COORDINATOR
        assert (await client.sync(joined)).error_code == ErrorCode.NOT_COORDINATOR
        left = await client.call("LeaveGroup", 0, group_id="g", member_id="m")
        assert left.error_code == ErrorCode.NOT_COORDINATOR


@pytest.mark.parametrize("api", ["JoinGroup", "SyncGroup", "Heartbeat", "LeaveGroup", "OffsetDelete"])
async def test_empty_group_id_is_invalid_without_a_coordinator(autojump_clock: MockClock, api: str) -> None:
    async with group_client(has_offsets_topic=False) as client:
        assert (await client.call(api, 0, group_id="")).error_code == ErrorCode.INVALID_GROUP_ID


async def test_loading_group_accepts_heartbeats_and_defers_join_and_sync(autojump_clock: MockClock) -> None:
    """A heartbeat succeeds, because the member could do nothing about the error.

    SyncGroup tells the member to rejoin, because the Java consumer treats COORDINATOR_LOAD_IN_PROGRESS there as fatal.
    """
    async with group_client() as client:
        joined = await client.join_and_sync()
        index, groups = partition_of("g", 50), client.broker.groups
        heartbeat = {"group_id": "g", "generation_id": 1, "member_id": joined.member_id}
        async with groups._replaying:  # another partition's replay is taking long
            groups.on_resignation(index)
            groups.on_election(index, 1)
            assert (await client.call("Heartbeat", 4, **heartbeat)).error_code == 0
            again = await client.join(9, joined.member_id)
            assert again.error_code == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
            assert (await client.sync(joined)).error_code == ErrorCode.REBALANCE_IN_PROGRESS
        assert (await client.call("Heartbeat", 4, **heartbeat)).error_code == 0
        assert (await client.sync(joined)).assignment == b"mine"


async def test_heartbeat_can_name_any_number_of_topics(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        fields = {"group_id": "g", "member_id": "m", "member_epoch": 0, "rebalance_timeout_ms": 60_000}
        names = [f"t{number % 15_000}" for number in range(25_000)]
        response = await client.call(
            "ConsumerGroupHeartbeat", 1, **fields, subscribed_topic_names=names, topic_partitions=[]
        )
        assert (response.error_code, response.member_epoch) == (0, 2)
        owned = [TopicPartitions(partitions=list(range(100_001)))]
        fields["member_epoch"] = 2
        assert (
            await client.call("ConsumerGroupHeartbeat", 1, **fields, topic_partitions=owned)
        ).error_code == 0
        [group] = (await client.call("ConsumerGroupDescribe", 0, group_ids=["g"])).groups
        assert group.members[0].subscribed_topic_names == sorted(set(names))


# --- SyncGroup, Heartbeat, LeaveGroup -------------------------------------------------------------------------------


@pytest.mark.parametrize("version", versions_of("SyncGroup"))
async def test_sync_returns_the_assignment_in_each_version(autojump_clock: MockClock, version: int) -> None:
    async with group_client() as client:
        joined = await client.join_and_sync()
        synced = await client.sync(joined, version)
        assert (synced.error_code, bytes(synced.assignment)) == (0, b"mine")
        assert synced.protocol_name == ("range" if version >= 5 else None)


@pytest.mark.parametrize("missing", ["protocol_type", "protocol_name"])
async def test_sync_v5_requires_protocol_type_and_name(autojump_clock: MockClock, missing: str) -> None:
    async with group_client() as client:
        joined = await client.join_and_sync()
        synced = await client.sync(joined, 5, **{missing: None})
        assert synced.error_code == ErrorCode.INCONSISTENT_GROUP_PROTOCOL


@pytest.mark.parametrize("version", versions_of("Heartbeat"))
async def test_heartbeat_checks_the_generation_in_each_version(
    autojump_clock: MockClock, version: int
) -> None:
    async with group_client() as client:
        joined = await client.join_and_sync()
        heartbeat = {"group_id": "g", "member_id": joined.member_id}
        assert (await client.call("Heartbeat", version, generation_id=1, **heartbeat)).error_code == 0
        wrong = await client.call("Heartbeat", version, generation_id=2, **heartbeat)
        assert wrong.error_code == ErrorCode.ILLEGAL_GENERATION


@pytest.mark.parametrize("version", versions_of("LeaveGroup"))
async def test_leave_removes_the_member_in_each_version(autojump_clock: MockClock, version: int) -> None:
    async with group_client() as client:
        joined = await client.join_and_sync()
        for expected in (ErrorCode.NONE, ErrorCode.UNKNOWN_MEMBER_ID):
            if version < 3:
                left = await client.call("LeaveGroup", version, group_id="g", member_id=joined.member_id)
                assert left.error_code == expected
            else:
                member = MemberIdentity(member_id=joined.member_id)
                left = await client.call("LeaveGroup", version, group_id="g", members=[member])
                assert left.error_code == 0
                (row,) = left.members
                assert (row.member_id, row.error_code) == (joined.member_id, expected)


@pytest.mark.parametrize("version", [0, 5])
async def test_leave_of_unknown_group_returns_unknown_member_id(
    autojump_clock: MockClock, version: int
) -> None:
    async with group_client() as client:
        member = MemberIdentity(member_id="m")
        fields = {"member_id": "m"} if version < 3 else {"members": [member]}
        left = await client.call("LeaveGroup", version, group_id="x", **fields)
        code = left.error_code if version < 3 else left.members[0].error_code
        assert code == ErrorCode.UNKNOWN_MEMBER_ID


async def test_leave_with_many_members_returns_a_result_for_each(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        joined = await client.join_and_sync()
        names = [joined.member_id, *(f"m{number}" for number in range(2500))]
        members = [MemberIdentity(member_id=name) for name in names]
        left = await client.call("LeaveGroup", 5, group_id="g", members=members)
        assert [row.member_id for row in left.members] == names
        assert [row.error_code for row in left.members] == [0, *[ErrorCode.UNKNOWN_MEMBER_ID] * 2500]
        empty = await client.call("LeaveGroup", 5, group_id="g", members=[])
        assert (empty.error_code, list(empty.members)) == (0, [])
