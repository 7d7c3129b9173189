"""OffsetCommit, OffsetFetch, OffsetDelete, DescribeGroups, ListGroups and DeleteGroups in each version."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from pykbroker.base.machine.files import DiskFiles
from tests.support.cost_counters import at_most_lines
from tests.support.handlers.group_broker import TOPIC_ID, GroupClient, group_client
from tests.support.handlers.handler_client import versions_of
from wire.errors import ErrorCode
from wire.messages.offset_commit import OffsetCommitRequestPartition, OffsetCommitRequestTopic
from wire.messages.offset_delete import OffsetDeleteRequestPartition, OffsetDeleteRequestTopic
from wire.messages.offset_fetch import (
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopic,
    OffsetFetchRequestTopics,
)
from zk.embedded import EmbeddedStore

UNKNOWN_ID = b"\xff" * 16


async def fetch(
    client: GroupClient, version: int, *partitions: int, **changes: Any
) -> dict[int, tuple[int, int]]:
    """Fetch the offsets of group "g" in topic "t", and return (offset, error code) by partition."""
    if version < 8:
        requested = OffsetFetchRequestTopic(name="t", partition_indexes=list(partitions))
        response = await client.call(
            "OffsetFetch", version, **{"group_id": "g", "topics": [requested], **changes}
        )
        assert response.error_code == 0
        topics = response.topics
    else:
        name = {"topic_id": TOPIC_ID} if version >= 10 else {"name": "t"}
        group_topic = OffsetFetchRequestTopics(partition_indexes=list(partitions), **name)
        group = OffsetFetchRequestGroup(group_id="g", topics=[group_topic])
        response = await client.call("OffsetFetch", version, **{"groups": [group], **changes})
        assert response.groups[0].error_code == 0
        topics = response.groups[0].topics
    (only,) = topics
    assert (only.topic_id == TOPIC_ID) if version >= 10 else (only.name == "t")
    return {p.partition_index: (p.committed_offset, p.error_code) for p in only.partitions}


# --- commit and fetch -----------------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", versions_of("OffsetCommit", since=1))
async def test_offset_committed_in_any_version_is_fetched_in_every_version(
    autojump_clock: MockClock, version: int
) -> None:
    async with group_client() as client:
        joined = await client.join_and_sync()
        response = await client.commit(version, 0, 2, joined=joined)
        (row,) = response.topics
        assert [(p.partition_index, p.error_code) for p in row.partitions] == [(0, 0), (2, 0)]
        for other in range(1, 11):
            assert await fetch(client, other, 0, 1) == {0: (5, 0), 1: (-1, 0)}


@pytest.mark.parametrize("version", versions_of("OffsetCommit", since=1))
async def test_commit_rejects_only_the_unknown_partitions(autojump_clock: MockClock, version: int) -> None:
    async with group_client() as client:
        response = await client.commit(version, 3, 4, -1)
        codes = [p.error_code for p in response.topics[0].partitions]
        assert codes == [0, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]


@pytest.mark.parametrize(
    ("version", "error"), [(1, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION), (10, ErrorCode.UNKNOWN_TOPIC_ID)]
)
async def test_commit_to_an_unknown_topic_is_rejected(
    autojump_clock: MockClock, version: int, error: ErrorCode
) -> None:
    async with group_client() as client:
        row = OffsetCommitRequestPartition(partition_index=0)
        name = {"topic_id": UNKNOWN_ID} if version >= 10 else {"name": "gone"}
        requested = OffsetCommitRequestTopic(partitions=[row], **name)
        response = await client.call("OffsetCommit", version, group_id="g", topics=[requested])
        assert response.topics[0].partitions[0].error_code == error


@pytest.mark.parametrize(
    ("version", "error"), [(2, ErrorCode.ILLEGAL_GENERATION), (9, ErrorCode.GROUP_ID_NOT_FOUND)]
)
async def test_commit_by_a_member_of_an_unknown_group_is_rejected(
    autojump_clock: MockClock, version: int, error: ErrorCode
) -> None:
    async with group_client() as client:
        response = await client.commit(version, 0, 1, generation_id_or_member_epoch=1, member_id="m")
        assert [p.error_code for p in response.topics[0].partitions] == [error, error]


async def test_group_error_is_reported_on_every_existing_partition(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        joined = await client.join_and_sync()
        joined.generation_id = 9
        response = await client.commit(8, 0, 99, joined=joined)
        codes = [p.error_code for p in response.topics[0].partitions]
        assert codes == [ErrorCode.ILLEGAL_GENERATION, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]


async def test_committed_leader_epoch_and_metadata_are_returned(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        row = OffsetCommitRequestPartition(
            partition_index=0,
            committed_offset=7,
            committed_leader_epoch=3,
            committed_metadata="note",
        )
        requested = OffsetCommitRequestTopic(name="t", partitions=[row])
        await client.call("OffsetCommit", 8, group_id="g", topics=[requested])
        response = await client.call("OffsetFetch", 7, group_id="g", topics=None, require_stable=True)
        found = response.topics[0].partitions[0]
        assert (found.committed_offset, found.committed_leader_epoch, found.metadata) == (7, 3, "note")


@pytest.mark.parametrize("version", [2, 5, 7])
async def test_null_topics_fetch_all_offsets(autojump_clock: MockClock, version: int) -> None:
    async with group_client() as client:
        await client.commit(5, 0, 1)
        response = await client.call("OffsetFetch", version, group_id="g", topics=None)
        assert [p.partition_index for p in response.topics[0].partitions] == [0, 1]


@pytest.mark.parametrize("version", [8, 9, 10])
async def test_offsets_of_several_groups_are_fetched_at_once(autojump_clock: MockClock, version: int) -> None:
    """KIP-709."""
    async with group_client() as client:
        await client.commit(5, 0, group_id="a")
        groups = [OffsetFetchRequestGroup(group_id=name, topics=None) for name in ("a", "b")]
        response = await client.call("OffsetFetch", version, groups=groups)
        assert [(g.group_id, len(g.topics), g.error_code) for g in response.groups] == [
            ("a", 1, 0),
            ("b", 0, 0),
        ]
        if version >= 10:
            assert response.groups[0].topics[0].topic_id == TOPIC_ID


async def test_fetch_of_an_unknown_topic_id_fails_only_that_topic(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        await client.commit(5, 0)
        topics = [OffsetFetchRequestTopics(topic_id=i, partition_indexes=[0]) for i in (UNKNOWN_ID, TOPIC_ID)]
        group = OffsetFetchRequestGroup(group_id="g", topics=topics)
        response = await client.call("OffsetFetch", 10, groups=[group])
        rows = [
            (t.topic_id, t.partitions[0].committed_offset, t.partitions[0].error_code)
            for t in response.groups[0].topics
        ]
        assert rows == [(TOPIC_ID, 5, 0), (UNKNOWN_ID, -1, ErrorCode.UNKNOWN_TOPIC_ID)]


@pytest.mark.parametrize("version", [1, 2, 8])
async def test_group_error_field_depends_on_the_version(autojump_clock: MockClock, version: int) -> None:
    """It is on each partition in v1, at the top level from v2, and on the group from v8."""
    async with group_client(has_offsets_topic=False) as client:
        client.broker.topic_creation_fails = True  # so that there are no coordinators
        code = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
        if version >= 8:
            group = OffsetFetchRequestGroup(group_id="g", topics=None)
            response = await client.call("OffsetFetch", version, groups=[group])
            assert [g.error_code for g in response.groups] == [code]
            return
        requested = OffsetFetchRequestTopic(name="t", partition_indexes=[0, 1])
        response = await client.call("OffsetFetch", version, group_id="g", topics=[requested])
        if version == 1:
            assert [(p.committed_offset, p.error_code) for p in response.topics[0].partitions] == [
                (-1, code)
            ] * 2
        else:
            assert response.error_code == code
        committed = await client.commit(version, 0)
        assert committed.topics[0].partitions[0].error_code == ErrorCode.NOT_COORDINATOR


async def test_offsets_of_a_deleted_topic_are_removed(autojump_clock: MockClock) -> None:
    async with group_client() as client:
        await client.commit(5, 0)
        client.broker.set_image(client.broker.metadata.image.without_topics(["t"]))
        response = await client.call("OffsetFetch", 5, group_id="g", topics=None)
        assert list(response.topics) == []


# --- v0: offsets in znodes ------------------------------------------------------------------------------------------


async def test_v0_stores_offsets_in_znodes_as_kafka_does(tmp_path: Path) -> None:
    async with group_client() as client, trio.open_nursery() as nursery:
        store = client.broker.store = EmbeddedStore.open(str(tmp_path), now_ms=lambda: 0, files=DiskFiles())
        nursery.start_soon(store.database.run)
        assert await fetch(client, 0, 0, 9) == {0: (-1, 3), 9: (-1, 3)}
        for _ in range(2):
            response = await client.commit(0, 0, 9)
            assert [p.error_code for p in response.topics[0].partitions] == [0, 3]
        assert (await store.get("/consumers/g/offsets/t/0"))[0] == b"5"
        assert await fetch(client, 0, 0) == {0: (5, 0)}
        assert await fetch(client, 1, 0) == {0: (-1, 0)}, "the coordinator does not see offsets in znodes"
        outside = await client.commit(0, 0, group_id="../brokers")
        assert outside.topics[0].partitions[0].error_code == ErrorCode.INVALID_GROUP_ID
        await store.close()
        nursery.cancel_scope.cancel()


# --- group administration -------------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", versions_of("DescribeGroups"))
async def test_describe_groups_in_each_version(autojump_clock: MockClock, version: int) -> None:
    async with group_client() as client:
        joined = await client.join_and_sync()
        requested = {"include_authorized_operations": True} if version >= 3 else {}
        response = await client.call("DescribeGroups", version, groups=["g", "unknown"], **requested)
        group, unknown = response.groups
        assert (group.error_code, group.group_state, group.protocol_type, group.protocol_data) == (
            0,
            "Stable",
            "consumer",
            "range",
        )
        (member,) = group.members
        assert (member.member_id, member.client_id, member.client_host) == (
            joined.member_id,
            "client",
            "/127.0.0.9",
        )
        assert bytes(member.member_assignment) == b"mine"
        assert unknown.group_state == "Dead"
        assert unknown.error_code == (ErrorCode.GROUP_ID_NOT_FOUND if version >= 6 else 0)
        if version >= 6:
            assert unknown.error_message == "Group unknown not found."
        if version >= 3:
            assert group.authorized_operations == 0b1101_0100_1000


@pytest.mark.parametrize("version", versions_of("ListGroups"))
async def test_list_groups_in_each_version(autojump_clock: MockClock, version: int) -> None:
    async with group_client() as client:
        await client.join_and_sync()
        await client.commit(5, 0, group_id="simple")
        response = await client.call("ListGroups", version)
        state = {"g": "Stable", "simple": "Empty"} if version >= 4 else {"g": "", "simple": ""}
        assert {g.group_id: g.group_state for g in response.groups} == state
        assert {g.group_type for g in response.groups} == {"classic" if version >= 5 else ""}
        if version >= 4:
            response = await client.call("ListGroups", version, states_filter=["stable"])
            assert [g.group_id for g in response.groups] == ["g"]


async def test_a_broker_without_the_offsets_topic_lists_nothing(autojump_clock: MockClock) -> None:
    async with group_client(has_offsets_topic=False) as client:
        response = await client.call("ListGroups", 5)
        assert (response.error_code, list(response.groups)) == (0, [])


@pytest.mark.parametrize("version", versions_of("DeleteGroups"))
async def test_delete_groups_deletes_only_empty_groups(autojump_clock: MockClock, version: int) -> None:
    async with group_client() as client:
        await client.join_and_sync()
        await client.commit(5, 0, group_id="simple")
        response = await client.call("DeleteGroups", version, groups_names=["g", "simple", "simple", "x"])
        assert {r.group_id: r.error_code for r in response.results} == {
            "g": ErrorCode.NON_EMPTY_GROUP,
            "simple": 0,
            "x": ErrorCode.GROUP_ID_NOT_FOUND,
        }


async def test_offset_delete_rejects_subscribed_topics(autojump_clock: MockClock) -> None:
    """KIP-496."""
    async with group_client() as client:
        joined = await client.join_and_sync()
        await client.commit(5, 0, joined=joined)
        await client.commit(5, 0, 1, group_id="simple")

        async def delete(group_id: str) -> tuple[int, dict[int, int]]:
            rows = [OffsetDeleteRequestPartition(partition_index=index) for index in (0, 9)]
            requested = OffsetDeleteRequestTopic(name="t", partitions=rows)
            response = await client.call("OffsetDelete", 0, group_id=group_id, topics=[requested])
            found = {p.partition_index: p.error_code for t in response.topics for p in t.partitions}
            return response.error_code, found

        assert await delete("g") == (0, {0: ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC, 9: 3})
        assert await delete("simple") == (0, {0: 0, 9: 3})
        assert await delete("x") == (ErrorCode.GROUP_ID_NOT_FOUND, {})
        response = await client.call("OffsetFetch", 5, group_id="simple", topics=None)
        assert [p.partition_index for p in response.topics[0].partitions] == [1]


async def test_commit_of_many_partitions_takes_few_steps_for_each() -> None:
    """A Java consumer commits all its partitions each time, even if only one has changed."""
    async with group_client() as client:
        await client.commit(10, 0)
        partitions = [OffsetCommitRequestPartition(each % 4, committed_offset=5) for each in range(200)]
        topics = [OffsetCommitRequestTopic(topic_id=TOPIC_ID, partitions=partitions)]
        with at_most_lines(160 * len(partitions)):
            response = await client.call("OffsetCommit", 10, group_id="g", topics=topics)
        assert not any(each.error_code for each in response.topics[0].partitions)
