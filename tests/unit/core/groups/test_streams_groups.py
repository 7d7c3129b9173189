"""Tests of streams groups (KIP-1071): membership, epochs and task assignment."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker.core.groups.commands import (
    CommitOffsets,
    DeleteGroup,
    ListGroups,
    OffsetToCommit,
    RevokeAll,
    ValidateOffsetFetch,
)
from pykbroker.core.groups.consumer.commands import ConsumerHeartbeat
from pykbroker.core.groups.membership import MAX_INLINE_WORK
from pykbroker.core.groups.streams.commands import StreamsHeartbeat
from pykbroker.core.groups.streams.records import Endpoint, Tasks
from pykbroker.core.groups.streams.topology import StatusCode
from tests.support.core.group_driver import GROUP, PARKED, GroupDriver, durable
from tests.support.core.streams_members import StreamsGroupDriver, StreamThread, topology
from wire.errors import ErrorCode


def codes(result: Any) -> list[StatusCode]:
    return [status.code for status in result.statuses]


def test_task_is_reassigned_only_after_revocation() -> None:
    driver = StreamsGroupDriver()
    first, second = StreamThread(driver, "first"), StreamThread(driver, "second")
    joined = first.join()
    assert (joined.epoch, first.active_partitions, codes(joined)) == (2, [0, 1], [])
    assert second.join().tasks is not None
    assert second.active_partitions == []
    assert driver.streams_state() == "Reconciling"
    first.minimal_heartbeat()
    kept = first.active_partitions
    assert len(kept) == 1
    assert second.heartbeat().tasks is None, "the revocation is not confirmed yet"
    first.heartbeat()
    second.heartbeat()
    assert second.active_partitions == [1 - kept[0]]
    assert driver.streams_state() == "Stable"
    assert first.heartbeat().tasks is None


def test_injected_rebalance_revokes_all_tasks_and_assigns_them_again() -> None:
    driver = StreamsGroupDriver()
    thread = StreamThread(driver, "only")
    thread.join()
    driver.call(RevokeAll("streams", GROUP))
    thread.heartbeat()
    assert (thread.active_partitions, driver.streams_state()) == ([], "Reconciling")
    thread.heartbeat()  # This confirms the revocation.
    thread.heartbeat()
    assert (thread.active_partitions, driver.streams_state()) == ([0, 1], "Stable")


def test_member_that_misses_the_revocation_timeout_is_removed() -> None:
    driver = StreamsGroupDriver()
    first, second = StreamThread(driver, "first"), StreamThread(driver, "second")
    first.join()
    second.join()
    first.minimal_heartbeat()
    driver.advance(29_000)
    first.minimal_heartbeat()
    second.heartbeat()
    driver.advance(1_000)
    assert first.minimal_heartbeat().error is ErrorCode.UNKNOWN_MEMBER_ID
    driver.settle(second)
    assert second.active_partitions == [0, 1]


def test_session_expires_without_heartbeats() -> None:
    driver = StreamsGroupDriver()
    first, second = StreamThread(driver, "first"), StreamThread(driver, "second")
    first.join()
    second.join()
    driver.settle(first, second)
    driver.advance(40_000)
    second.heartbeat()
    driver.advance(5_000)
    driver.settle(second)
    assert second.active_partitions == [0, 1]
    assert second.minimal_heartbeat(epoch=-1).epoch == -1
    assert driver.streams_state() == "Empty"


def test_heartbeat_validates_the_member_epoch() -> None:
    driver = StreamsGroupDriver()
    first, second = StreamThread(driver, "first"), StreamThread(driver, "second")
    first.join()
    before = first.epoch
    second.join()
    driver.settle(first, second)
    assert first.epoch == second.epoch == before + 1
    assert first.minimal_heartbeat(epoch=before + 2).error is ErrorCode.FENCED_MEMBER_EPOCH
    assert first.minimal_heartbeat(epoch=before).error is ErrorCode.FENCED_MEMBER_EPOCH, (
        "the owned tasks are not reported"
    )
    assert first.heartbeat(epoch=before).epoch == before + 1
    assert StreamThread(driver, "third").minimal_heartbeat(epoch=5).error is ErrorCode.UNKNOWN_MEMBER_ID


def test_standby_tasks_are_assigned_to_other_processes() -> None:
    driver = StreamsGroupDriver({"t": 2, "kept": 2}, standby_replicas=1)
    fields = {"topology": topology("t", changelog="kept")}
    threads = [
        StreamThread(driver, name, process, **fields)
        for name, process in (("a1", "a"), ("a2", "a"), ("b1", "b"), ("b2", "b"))
    ]
    for thread in threads:
        thread.join()
    driver.settle(*threads)
    for process in (threads[:2], threads[2:]):
        active = sorted(partition for thread in process for partition in thread.active_partitions)
        standby = sorted(partition for thread in process for partition in thread.standby_partitions)
        assert len(active) == 1
        assert sorted(active + standby) == [0, 1]
    gone = threads.pop()
    gone.minimal_heartbeat(epoch=-1)
    threads.pop().minimal_heartbeat(epoch=-1)
    driver.settle(*threads)
    assert sorted(partition for thread in threads for partition in thread.active_partitions) == [0, 1]
    assert [thread.standby_partitions for thread in threads] == [[], []]


def test_status_reports_missing_and_incorrectly_partitioned_topics() -> None:
    driver = StreamsGroupDriver({"other": 1})
    thread = StreamThread(driver, "first", topology=topology("t", changelog="kept"))
    joined = thread.join()
    assert (codes(joined), thread.active_partitions, driver.streams_state()) == (
        [StatusCode.MISSING_SOURCE_TOPICS],
        [],
        "NotReady",
    )
    driver.set_topics(t=3)
    (changelog,) = thread.heartbeat().missing
    assert (changelog.name, changelog.partitions) == ("kept", 3)
    driver.set_topics(t=3, kept=3)
    assert codes(thread.heartbeat()) == []
    assert thread.active_partitions == [0, 1, 2]
    driver.set_topics(t=4, kept=3)
    assert codes(thread.heartbeat()) == [StatusCode.INCORRECTLY_PARTITIONED_TOPICS]


def test_first_assignment_waits_for_the_initial_rebalance_delay() -> None:
    driver = StreamsGroupDriver(rebalance_delay_ms=3_000)
    first, second = StreamThread(driver, "first"), StreamThread(driver, "second")
    assert codes(first.join()) == [StatusCode.ASSIGNMENT_DELAYED]
    driver.advance(1_000)
    second.join()
    assert (first.active_partitions, second.active_partitions) == ([], [])
    driver.advance(2_000)
    driver.settle(first, second)
    assert sorted(first.active_partitions + second.active_partitions) == [0, 1]
    assert len(first.active_partitions) == 1


def test_next_assignment_waits_for_the_assignment_interval() -> None:
    """The interval does not apply while nothing is assigned because topics are missing."""
    driver = StreamsGroupDriver({"other": 1}, assignment_interval_ms=1_000)
    first, second = StreamThread(driver, "first"), StreamThread(driver, "second")
    first.join()
    driver.set_topics(t=2)
    first.heartbeat()
    assert first.active_partitions == [0, 1]
    assert codes(second.join()) == [StatusCode.ASSIGNMENT_DELAYED]
    driver.settle(first, second)
    assert first.active_partitions == [0, 1]
    driver.advance(1_000)
    driver.settle(first, second)
    assert len(first.active_partitions) == 1


def test_static_member_rejoins_with_its_tasks() -> None:
    driver = StreamsGroupDriver()
    first = StreamThread(driver, "first", instance_id="i")
    other = StreamThread(driver, "other")
    first.join()
    other.join()
    driver.settle(first, other)
    assigned = first.active_partitions
    again = StreamThread(driver, "again", instance_id="i", process_id="first")
    assert again.join().error is ErrorCode.UNRELEASED_INSTANCE_ID
    assert first.minimal_heartbeat(epoch=-2).epoch == -2
    other.heartbeat()
    again.join()
    assert again.active_partitions == assigned
    assert again.epoch == other.epoch
    assert first.minimal_heartbeat(epoch=2).error is ErrorCode.FENCED_INSTANCE_ID


def test_static_member_rejoins_with_the_same_member_id() -> None:
    driver = StreamsGroupDriver()
    first = StreamThread(driver, "first", instance_id="i")
    other = StreamThread(driver, "other")
    first.join()
    other.join()  # The first member must revoke a task, but leaves before it does.
    first.heartbeat()
    first.minimal_heartbeat(epoch=-2)
    assert first.join().epoch == other.epoch
    stored = driver.groups[GROUP].members["first"].current
    assert stored.previous_epoch == 0, "the epochs are reset, as with a new member ID"
    driver.settle(first, other)
    assert sorted(first.active_partitions + other.active_partitions) == [0, 1]


def test_endpoints_are_returned_only_when_they_change() -> None:
    driver = StreamsGroupDriver()
    first = StreamThread(driver, "first", endpoint=Endpoint("h", 1))
    second = StreamThread(driver, "second")
    (row,) = first.join().endpoints or ()
    assert (row.endpoint, row.active) == (Endpoint("h", 1), {"t": [0, 1]})
    second.join()
    driver.settle(first, second)
    result = second.heartbeat(endpoint_epoch=0)
    assert result.endpoints is not None
    assert result.endpoints[0].active == {"t": first.active_partitions}
    assert second.heartbeat(endpoint_epoch=result.endpoint_epoch).endpoints is None


def test_shutdown_request_reaches_all_members_until_the_group_is_empty() -> None:
    driver = StreamsGroupDriver()
    first, second = StreamThread(driver, "first"), StreamThread(driver, "second")
    first.join()
    second.join()
    second.minimal_heartbeat(epoch=-1, shutdown_application=True)
    (status,) = first.heartbeat().statuses
    assert status.code is StatusCode.SHUTDOWN_APPLICATION
    assert "second" in status.detail
    first.minimal_heartbeat(epoch=-1)
    assert codes(first.join()) == [], "this is a new run of the application"


@pytest.mark.parametrize(
    ("proposed", "error"),
    [
        (topology("t", "u"), ErrorCode.INVALID_REQUEST),
        (topology("t", epoch=1), ErrorCode.INVALID_REQUEST),
    ],
)
def test_topology_change_is_rejected(proposed: Any, error: ErrorCode) -> None:
    driver = StreamsGroupDriver()
    StreamThread(driver, "first").join()
    assert StreamThread(driver, "second", topology=proposed).join().error is error


def test_older_topology_gets_the_stale_topology_status() -> None:
    driver = StreamsGroupDriver()
    StreamThread(driver, "first", topology=topology("t", epoch=3)).join()
    old = StreamThread(driver, "old", topology=topology("u", epoch=2))
    assert codes(old.join()) == [StatusCode.STALE_TOPOLOGY]


def test_ownership_of_an_unknown_task_is_rejected() -> None:
    driver = StreamsGroupDriver()
    thread = StreamThread(driver, "first")
    thread.join()
    owned = thread.tasks._replace(active={("0", 2): 0})
    thread.tasks = owned
    assert thread.heartbeat().error is ErrorCode.INVALID_REQUEST


def test_large_group_assignment_is_offloaded() -> None:
    """Requests for the group are queued meanwhile, and a member whose heartbeat is queued does not expire."""
    driver = StreamsGroupDriver({"t": MAX_INLINE_WORK + 1})
    first, second = StreamThread(driver, "first"), StreamThread(driver, "second")
    first.join()
    second.join()
    driver.settle(first, second)
    assert len(first.active_partitions) == MAX_INLINE_WORK // 2 + 1
    driver.defer_offloaded = True
    driver.advance(44_000)
    third = driver.submit(join_heartbeat(StreamThread(driver, "third")))
    waiting = [driver.submit(StreamsHeartbeat(GROUP, each.name, each.epoch)) for each in (first, second)]
    driver.advance(2_000)
    assert len(driver.offloaded) == 1
    assert [driver.result_of(ticket) for ticket in (third, *waiting)] == [PARKED] * 3
    assert set(driver.machine.parked()) == {third, *waiting}
    driver.finish_offloaded()
    driver.advance(0)
    assert [driver.result_of(ticket).error for ticket in (third, *waiting)] == [ErrorCode.NONE] * 3
    assert len(driver.describe().members) == 3
    after = driver.restart()
    assert durable(after.machine) == durable(driver.machine)


def test_group_deleted_during_an_offloaded_assignment_is_recreated() -> None:
    driver = StreamsGroupDriver({"t": MAX_INLINE_WORK + 1})
    first = StreamThread(driver, "first")
    first.join()
    first.minimal_heartbeat(epoch=-1)
    driver.defer_offloaded = True
    ticket = driver.submit(join_heartbeat(first))
    assert driver.call(DeleteGroup(GROUP)) is ErrorCode.NONE
    driver.finish_offloaded()
    assert driver.result_of(ticket).epoch == 2, "the member is the first of a new group"
    assert driver.restart().describe().epoch == 2


def join_heartbeat(thread: StreamThread) -> StreamsHeartbeat:
    """Return the heartbeat with which `thread` joins."""
    return StreamsHeartbeat(GROUP, thread.name, 0, owned=Tasks(), **thread.fields)


def commit(driver: GroupDriver, member_id: str, epoch: int, partition: int = 0) -> Any:
    offsets = (OffsetToCommit("t", partition, 5),)
    return driver.call(CommitOffsets(GROUP, member_id, None, epoch, offsets))


def test_offset_commit_and_fetch_validate_the_member_epoch() -> None:
    driver = StreamsGroupDriver()
    first, second = StreamThread(driver, "first"), StreamThread(driver, "second")
    first.join()
    before = first.epoch
    assert commit(driver, "first", before) == [ErrorCode.NONE]
    assert commit(driver, "first", before + 1) is ErrorCode.STALE_MEMBER_EPOCH
    assert commit(driver, "", -1) is ErrorCode.UNKNOWN_MEMBER_ID
    second.join()
    driver.settle(first, second)
    assert commit(driver, "first", before, first.active_partitions[0]) == [ErrorCode.NONE], (
        "the member has owned the task since that epoch"
    )
    assert commit(driver, "first", before, second.active_partitions[0]) is ErrorCode.STALE_MEMBER_EPOCH
    assert driver.call(ValidateOffsetFetch(GROUP, "first", first.epoch)) is ErrorCode.NONE
    assert driver.call(ValidateOffsetFetch(GROUP, "first", before)) is ErrorCode.STALE_MEMBER_EPOCH


def test_restarted_coordinator_restores_the_group() -> None:
    driver = StreamsGroupDriver({"t": 4, "kept": 4}, standby_replicas=1)
    fields = {
        "topology": topology("t", changelog="kept"),
        "endpoint": Endpoint("h", 1),
        "tags": (("z", "1"),),
    }
    threads = [StreamThread(driver, name, **fields) for name in ("first", "second")]
    for thread in threads:
        thread.join()
    threads[0].minimal_heartbeat()  # The response revokes tasks.
    after = driver.restart()
    assert durable(after.machine) == durable(driver.machine)
    epoch = after.describe().epoch
    for thread in threads:
        thread.driver = after
    after.settle(*threads)
    assert after.describe().epoch == epoch, "the restart does not bump the epoch"
    assert [len(thread.active_partitions) for thread in threads] == [2, 2]
    assert sorted(threads[0].active_partitions + threads[0].standby_partitions) == [0, 1, 2, 3]


def test_group_is_listed_and_can_be_deleted_when_empty() -> None:
    driver = StreamsGroupDriver()
    thread = StreamThread(driver, "first")
    thread.join()
    commit(driver, "first", thread.epoch)
    assert driver.call(DeleteGroup(GROUP)) is ErrorCode.NON_EMPTY_GROUP
    (listed,) = driver.call(ListGroups(("stable",), ("Streams",)))
    assert listed == (GROUP, "streams", "Stable", "streams")
    thread.minimal_heartbeat(epoch=-1)
    assert driver.call(DeleteGroup(GROUP)) is ErrorCode.NONE
    assert driver.call(ListGroups()) == driver.restart().call(ListGroups()) == []


def test_only_an_empty_group_can_change_its_type() -> None:
    """The offsets survive the change. A group with members rejects members of other types."""
    driver = StreamsGroupDriver()
    thread = StreamThread(driver, "first")
    (joined,) = driver.create_stable_group()
    driver.commit(7, joined)
    assert thread.join().error is ErrorCode.GROUP_ID_NOT_FOUND
    driver.leave(joined.member_id)
    assert thread.join().error is ErrorCode.NONE
    assert driver.committed() == 7
    assert driver.result_of(driver.join()).error is ErrorCode.INCONSISTENT_GROUP_PROTOCOL
    consumer = driver.call(ConsumerHeartbeat(GROUP, "c", 0, rebalance_timeout_ms=1, topics=["t"], owned={}))
    assert consumer.error is ErrorCode.GROUP_ID_NOT_FOUND
    thread.minimal_heartbeat(epoch=-1)
    assert driver.create_stable_group()
    assert thread.minimal_heartbeat(epoch=2).error is ErrorCode.GROUP_ID_NOT_FOUND
    assert driver.committed() == driver.restart().committed() == 7


def test_tasks_are_repeated_until_the_member_confirms_them() -> None:
    driver = StreamsGroupDriver()
    first, second = StreamThread(driver, "first"), StreamThread(driver, "second")
    first.join()
    second.join()
    first.heartbeat()
    first.heartbeat()
    lost = second.heartbeat().tasks
    assert lost is not None
    assert lost.active
    assert second.minimal_heartbeat().tasks is None
    assert second.minimal_heartbeat(owned=Tasks()).tasks == lost
    assert second.heartbeat().tasks is None
    assert second.minimal_heartbeat(owned=Tasks()).tasks is None


@pytest.mark.parametrize("partition", [0, 1])
def test_task_offsets_of_a_heartbeat_count_for_the_assignment_that_it_triggers(partition: int) -> None:
    driver = StreamsGroupDriver({"other": 1})
    first, second = (StreamThread(driver, name, topology=topology("t", changelog="kept")) for name in "ab")
    first.join()
    second.join()
    driver.set_topics(t=2, kept=2)
    second.heartbeat(offsets={("0", partition): 100})
    assert second.active_partitions == [partition]


def test_missed_tasks_are_repeated_after_a_pending_assignment() -> None:
    driver = StreamsGroupDriver({"t": 1}, assignment_interval_ms=1_000)
    first = StreamThread(driver, "first")
    lost = first.join().tasks
    StreamThread(driver, "second").join()
    assert first.minimal_heartbeat(owned=Tasks()).tasks is None
    driver.advance(1_000)
    assert first.minimal_heartbeat().tasks == lost
    assert first.active_partitions == [0]
