"""Tests of committing, fetching, deleting and expiring offsets."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker.base.partition_ids import NO_TOPIC_ID
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.core.coordinator_machine import ImageChanged, Producer
from pykbroker.core.groups.commands import (
    DeleteGroup,
    DeleteOffsets,
    DescribeGroup,
    FetchedOffset,
    FetchOffsets,
    Heartbeat,
    JoinProtocol,
    Leave,
    LeavingMember,
    OffsetToCommit,
)
from pykbroker.core.groups.records import OffsetRecord, StoredOffset
from tests.support.core.group_driver import GROUP, GroupDriver, cluster, durable, topic_id
from wire.errors import ErrorCode
from wire.records.record import Record, build_batch

OK = [ErrorCode.NONE]
DAY_MS = 24 * 60 * 60_000


# --- commit ---------------------------------------------------------------------------------------------------------


def test_committed_offsets_can_be_fetched_without_membership() -> None:
    driver = GroupDriver()
    (joined,) = driver.create_stable_group()
    offsets = (OffsetToCommit("t", 0, 5, 3, "note"), OffsetToCommit("u", 7, 9, metadata=None))
    assert driver.commit(0, joined, offsets=offsets) == [ErrorCode.NONE] * 2
    request = FetchOffsets(GROUP, (("u", (7, 8)), ("t", (0,))))
    assert driver.call(request) == [
        FetchedOffset("u", 7, 9, -1, ""),
        FetchedOffset("u", 8, -1, -1, ""),
        FetchedOffset("t", 0, 5, 3, "note"),
    ]
    assert driver.call(FetchOffsets(GROUP, None)) == [
        FetchedOffset("t", 0, 5, 3, "note"),
        FetchedOffset("u", 7, 9, -1, ""),
    ]


def test_unknown_group_has_no_offsets() -> None:
    driver = GroupDriver()
    assert driver.call(FetchOffsets("x", (("t", (0,)),))) == [FetchedOffset("t", 0)]
    assert driver.call(FetchOffsets("x", None)) == []


def test_standalone_consumer_commit_creates_an_empty_group() -> None:
    driver = GroupDriver()
    assert driver.commit(5) == OK
    assert driver.committed() == 5
    assert driver.state() == "Empty"


def test_empty_group_id_can_commit() -> None:
    """Old clients commit without a group ID. Only membership requires one."""
    driver = GroupDriver()
    assert driver.commit(5, group_id="") == OK


@pytest.mark.parametrize(
    ("changes", "error"),
    [
        ({}, ErrorCode.NONE),
        ({"member_id": "nobody"}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"member_id": "nobody", "generation": 9}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"generation": 9}, ErrorCode.ILLEGAL_GENERATION),
        ({"generation": -1}, ErrorCode.ILLEGAL_GENERATION),
        ({"instance_id": "i"}, ErrorCode.UNKNOWN_MEMBER_ID),
        ({"generation": -1, "member_id": ""}, ErrorCode.UNKNOWN_MEMBER_ID),
    ],
)
def test_commit_validates_member_and_generation(changes: dict[str, object], error: ErrorCode) -> None:
    driver = GroupDriver()
    (joined,) = driver.create_stable_group()
    assert driver.commit(5, joined, **changes) == (OK if error is ErrorCode.NONE else error)


def test_member_commit_to_an_unknown_group_is_rejected() -> None:
    driver = GroupDriver()
    assert driver.commit(5, generation=1, member_id="m") is ErrorCode.GROUP_ID_NOT_FOUND


def test_commit_is_accepted_during_preparing_rebalance() -> None:
    driver = GroupDriver()
    leader, follower = driver.create_stable_group(2)
    driver.join(leader.member_id)
    assert driver.commit(5, follower) == OK


def test_commit_is_rejected_during_completing_rebalance() -> None:
    driver = GroupDriver()
    ticket = driver.join()
    driver.advance(0)
    (joined,) = driver.joined(ticket)
    assert driver.commit(5, joined) is ErrorCode.REBALANCE_IN_PROGRESS


def test_commit_extends_the_session() -> None:
    driver = GroupDriver()
    (joined,) = driver.create_stable_group()
    for offset in range(5):
        driver.advance(9_000)
        assert driver.commit(offset, joined) == OK


def test_oversized_metadata_fails_only_its_partition() -> None:
    driver = GroupDriver(offset_metadata_max_bytes=10)
    offsets = (OffsetToCommit("t", 0, 1, metadata="x" * 11), OffsetToCommit("t", 1, 1, metadata="x" * 10))
    assert driver.commit(0, offsets=offsets) == [ErrorCode.OFFSET_METADATA_TOO_LARGE, ErrorCode.NONE]
    assert (driver.committed(partition=0), driver.committed(partition=1)) == (-1, 1)


@pytest.mark.parametrize("retention_ms", [-1, 60_000])
def test_commit_larger_than_a_batch_is_rejected_entirely(retention_ms: int) -> None:
    """The limit is exact to the byte, as in Kafka."""
    offsets = tuple(
        OffsetToCommit("t" * (1 + i % 90), i, i, metadata="x" * i + "é" * (i % 3), topic_id=topic_id("t"))
        for i in range(200)
    )
    driver = GroupDriver()
    assert set(driver.commit(0, offsets=offsets, retention_ms=retention_ms)) == {ErrorCode.NONE}
    size = len(build_batch([Record(0, 0, *each) for each in driver.log]))
    driver = GroupDriver(max_batch_bytes=size - 1)
    assert (
        driver.commit(0, offsets=offsets, retention_ms=retention_ms) is ErrorCode.INVALID_COMMIT_OFFSET_SIZE
    )
    assert driver.log == []
    driver = GroupDriver(max_batch_bytes=size)
    assert len(driver.commit(0, offsets=offsets, retention_ms=retention_ms)) == 200


def test_offsets_under_the_empty_group_id_do_not_make_it_valid() -> None:
    """The offsets are stored, but every membership request is still rejected."""
    driver = GroupDriver()
    assert driver.commit(5, group_id="") == OK
    assert driver.call(Heartbeat("", "m", None, 1)) is ErrorCode.INVALID_GROUP_ID
    assert driver.call(DeleteOffsets("", (("t", (0,)),))) is ErrorCode.INVALID_GROUP_ID
    assert driver.call(Leave("", (LeavingMember("m", None),))).error is ErrorCode.INVALID_GROUP_ID
    joined = driver.result_of(driver.join(group_id=""))
    assert joined.error is ErrorCode.INVALID_GROUP_ID
    assert driver.result_of(driver.sync(joined, group_id="")).error is ErrorCode.INVALID_GROUP_ID


# --- delete ---------------------------------------------------------------------------------------------------------


def delete(driver: GroupDriver, *topics: str, group_id: str = GROUP) -> ErrorCode | list[ErrorCode]:
    result: ErrorCode | list[ErrorCode] = driver.call(
        DeleteOffsets(group_id, tuple((t, (0,)) for t in topics))
    )
    return result


def test_offsets_of_subscribed_topics_cannot_be_deleted() -> None:
    driver = GroupDriver()
    (joined,) = driver.create_stable_group()  # subscribed to t
    driver.commit(1, joined)
    driver.commit(2, joined, topic="u")
    assert delete(driver, "t", "u", "v") == [
        ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC,
        ErrorCode.NONE,
        ErrorCode.NONE,
    ]
    assert (driver.committed("t"), driver.committed("u")) == (1, -1)


def test_group_with_unparsable_metadata_counts_as_subscribed_to_all_topics() -> None:
    driver = GroupDriver()
    (joined,) = driver.create_stable_group(protocols=(JoinProtocol("range", b"\0\0\0\0\0\5garbage"),))
    driver.commit(1, joined)
    assert delete(driver, "t") == [ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC]


def test_offset_deletion_requires_a_non_consumer_group_to_be_empty() -> None:
    driver = GroupDriver()
    (joined,) = driver.create_stable_group(protocol_type="connect")
    assert delete(driver, "t") is ErrorCode.NON_EMPTY_GROUP
    driver.leave(joined.member_id)
    driver.commit(1)
    assert delete(driver, "t") == OK


@pytest.mark.parametrize(
    ("group_id", "error"), [("", ErrorCode.INVALID_GROUP_ID), ("x", ErrorCode.GROUP_ID_NOT_FOUND)]
)
def test_offset_deletion_for_an_invalid_or_unknown_group_is_rejected(group_id: str, error: ErrorCode) -> None:
    assert delete(GroupDriver(), "t", group_id=group_id) is error


def test_empty_group_is_deleted_with_its_offsets() -> None:
    driver = GroupDriver()
    (joined,) = driver.create_stable_group()
    driver.commit(1, joined)
    assert driver.call(DeleteGroup(GROUP)) is ErrorCode.NON_EMPTY_GROUP
    driver.leave(joined.member_id)
    assert driver.call(DeleteGroup(GROUP)) is ErrorCode.NONE
    assert (driver.state(), driver.committed()) == ("Dead", -1)
    assert driver.call(DeleteGroup(GROUP)) is ErrorCode.GROUP_ID_NOT_FOUND
    assert durable(driver.restart().machine) == ({}, {})


def test_topic_deletion_removes_its_offsets() -> None:
    driver = GroupDriver()
    (joined,) = driver.create_stable_group()
    driver.commit(1, joined)
    driver.commit(2, joined, topic="u")
    driver.commit(3, topic="t", group_id="simple")
    driver.notify(ImageChanged(ClusterImage(), {name: topic_id(name) for name in ("t", "never committed")}))
    assert (driver.committed("t"), driver.committed("u")) == (-1, 2)


OLD_ID = topic_id("deleted t")


def commit_for(driver: GroupDriver, of_topic: bytes, partition: int, **changes: Any) -> None:
    offsets = (OffsetToCommit("t", partition, 5, topic_id=of_topic),)
    assert driver.commit(0, offsets=offsets, **changes) == OK


def test_offsets_of_an_earlier_topic_with_the_same_name_are_not_fetched() -> None:
    driver = GroupDriver()
    commit_for(driver, OLD_ID, 0)
    commit_for(driver, topic_id("t"), 1)
    commit_for(driver, NO_TOPIC_ID, 2)
    existing = cluster(t=3).topics
    for each in (driver, driver.restart()):
        named = each.call(FetchOffsets(GROUP, (("t", (0, 1, 2)),), existing=existing))
        assert [row.offset for row in named] == [-1, 5, 5]
        assert each.call(FetchOffsets(GROUP, None, existing=existing)) == named[1:]


def test_offset_with_a_retention_time_is_the_same_after_a_restart() -> None:
    driver = GroupDriver()
    commit_for(driver, topic_id("t"), 0, retention_ms=60_000)
    assert durable(driver.restart().machine) == durable(driver.machine)


def test_recreation_in_one_image_deletes_only_the_offsets_of_the_old_topic() -> None:
    driver = GroupDriver()
    commit_for(driver, OLD_ID, 0)
    commit_for(driver, topic_id("t"), 1)
    commit_for(driver, NO_TOPIC_ID, 2)
    commit_for(driver, OLD_ID, 3)
    producer = Producer(7, 0)
    driver.machine.apply(OffsetRecord(GROUP, "t", 3, StoredOffset(9, -1, "", 0, -1, topic_id("t"))), producer)
    driver.notify(ImageChanged(cluster(t=4), {"t": OLD_ID}))
    driver.machine.apply_marker(producer, True)
    assert [driver.committed("t", index) for index in range(4)] == [-1, 5, -1, 9]


def test_topic_deletion_drops_the_pending_offsets_of_a_group_without_committed_ones() -> None:
    driver = GroupDriver()
    producer = Producer(7, 0)
    driver.machine.apply(OffsetRecord(GROUP, "t", 0, StoredOffset(5, -1, "", 0)), producer)
    driver.notify(ImageChanged(ClusterImage(), {"t": OLD_ID}))
    driver.machine.apply_marker(producer, True)
    assert driver.committed() == -1


@pytest.mark.parametrize("gone", ["offsets deleted", "topic deleted"])
def test_group_without_offsets_remains_until_the_next_expiry_check(gone: str) -> None:
    """A client can delete the offsets of a group and then the group itself, as in Kafka."""
    driver = GroupDriver()
    driver.commit(5)
    if gone == "offsets deleted":
        assert delete(driver, "t") == OK
    else:
        driver.notify(ImageChanged(ClusterImage(), {"t": topic_id("t")}))
    driver.leave("nobody")  # A rejected request does not remove the group either.
    assert driver.result_of(driver.join("nobody")).error is ErrorCode.UNKNOWN_MEMBER_ID
    assert driver.call(DescribeGroup(GROUP)).state == "Empty"
    driver.advance(driver.rules.offsets_check_interval_ms)
    assert driver.call(DescribeGroup(GROUP)) is None


def test_group_without_offsets_is_gone_after_a_restart() -> None:
    driver = GroupDriver()
    driver.commit(5)
    assert delete(driver, "t") == OK
    assert driver.restart().call(DescribeGroup(GROUP)) is None


def test_group_without_offsets_can_be_deleted() -> None:
    driver = GroupDriver()
    driver.commit(5)
    assert delete(driver, "t") == OK
    assert driver.call(DeleteGroup(GROUP)) is ErrorCode.NONE
    assert driver.call(DeleteGroup(GROUP)) is ErrorCode.GROUP_ID_NOT_FOUND


# --- expiry (KIP-211) -----------------------------------------------------------------------------------------------


def test_standalone_consumer_offsets_expire_from_their_commit_time() -> None:
    driver = GroupDriver()
    driver.commit(1)
    driver.advance(4 * DAY_MS)
    driver.commit(2, topic="u")
    driver.advance(4 * DAY_MS)
    assert (driver.committed("t"), driver.committed("u")) == (-1, 2)
    driver.advance(4 * DAY_MS)
    assert driver.state() == "Dead"
    assert not driver.timers, "no timer remains"


def test_group_offsets_expire_from_the_time_the_group_became_empty() -> None:
    driver = GroupDriver()
    (joined,) = driver.create_stable_group(session_timeout_ms=1_800_000)
    driver.commit(1, joined)
    for _ in range(8 * 96):
        driver.advance(DAY_MS // 96)
        driver.heartbeat(joined)
    driver.leave(joined.member_id)
    driver.advance(7 * DAY_MS - 1)
    assert driver.committed() == 1
    driver.advance(600_000 + 1)
    assert driver.state() == "Dead"
    assert durable(driver.restart().machine) == ({}, {})


def test_time_of_becoming_empty_survives_a_restart() -> None:
    driver = GroupDriver()
    (joined,) = driver.create_stable_group()
    driver.commit(1, joined)
    driver.leave(joined.member_id)
    driver.advance(4 * DAY_MS)
    driver = driver.restart()
    driver.advance(3 * DAY_MS - 1)
    assert driver.committed() == 1
    driver.advance(600_000 + 1)
    assert driver.committed() == -1


def test_active_group_expires_only_offsets_of_unsubscribed_topics() -> None:
    driver = GroupDriver()
    (joined,) = driver.create_stable_group(session_timeout_ms=1_800_000)
    driver.commit(1, joined)
    driver.commit(2, joined, topic="u")
    for _ in range(8 * 96):
        driver.advance(DAY_MS // 96)
        driver.call(Heartbeat(GROUP, joined.member_id, None, 1))
    assert (driver.committed("t"), driver.committed("u")) == (1, -1)


def test_client_supplied_retention_counts_from_the_commit() -> None:
    driver = GroupDriver()
    driver.commit(1, retention_ms=DAY_MS)
    driver = driver.restart()
    driver.advance(DAY_MS - 1)
    assert driver.committed() == 1
    driver.advance(600_000)
    assert driver.committed() == -1


def test_maximum_retention_does_not_overflow() -> None:
    """The current time plus 2^63-1 ms does not fit into the record's field."""
    driver = GroupDriver()
    assert driver.commit(1, retention_ms=2**63 - 1) == [ErrorCode.NONE]
    assert driver.restart().committed() == 1


def test_client_supplied_commit_timestamp_is_used_for_expiry() -> None:
    driver = GroupDriver()
    driver.now_ms = 100 * DAY_MS
    driver.commit(0, offsets=(OffsetToCommit("t", 0, 1, timestamp_ms=driver.now_ms - 6 * DAY_MS),))
    driver.advance(DAY_MS)
    assert driver.committed() == -1


def test_empty_group_without_offsets_is_removed_by_the_expiry_check() -> None:
    driver = GroupDriver()
    (joined,) = driver.create_stable_group()
    driver.leave(joined.member_id)
    driver.advance(600_000)
    assert driver.state() == "Dead"
    assert durable(driver.restart().machine) == ({}, {})


def test_group_with_a_pending_member_does_not_expire() -> None:
    driver = GroupDriver(max_session_timeout_ms=1_800_000)
    (joined,) = driver.create_stable_group()
    driver.leave(joined.member_id)
    ticket = driver.join(requires_known_id=True, session_timeout_ms=1_800_000)
    driver.advance(1_200_000)
    again = driver.join(driver.result_of(ticket).member_id)
    driver.advance(0)
    driver.joined(again)
