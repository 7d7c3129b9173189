"""Tests of consumer groups (KIP-848): reconciliation, membership, regex subscriptions and offsets."""

from __future__ import annotations

import pytest

from pykbroker.core.cluster.image import TopicImage
from pykbroker.core.coordinator_machine import ImageChanged, Producer
from pykbroker.core.groups.commands import (
    CommitOffsets,
    DeleteGroup,
    DeleteOffsets,
    Leave,
    LeavingMember,
    ListedGroup,
    ListGroups,
    OffsetToCommit,
    ValidateOffsetFetch,
)
from pykbroker.core.groups.consumer.commands import ConsumerHeartbeat
from pykbroker.core.groups.consumer.rules import ConsumerSettings
from tests.support.core.consumers import Consumer, ConsumerGroupDriver, rules, settle
from tests.support.core.group_driver import GROUP, PARKED, GroupDriver, topic_id
from wire.errors import ErrorCode


def test_first_member_gets_all_partitions_immediately() -> None:
    driver = ConsumerGroupDriver(t=3, u=1)
    a = Consumer(driver, "a", "t", "u", "missing")
    result = a.join()
    assert (result.error, result.epoch, result.heartbeat_interval_ms) == (ErrorCode.NONE, 2, 5_000)
    assert (a.partitions(), a.partitions("u")) == ([0, 1, 2], [0])
    assert driver.group_state() == "Stable"


def test_partition_is_reassigned_only_after_revocation() -> None:
    driver = ConsumerGroupDriver(t=2)
    a, b = Consumer(driver, "a", "t"), Consumer(driver, "b", "t")
    a.join()
    assert b.join().assignment == {}
    revocation = a.raw_heartbeat()  # This heartbeat does not report the owned partitions.
    assert (revocation.epoch, revocation.assignment) == (2, {topic_id("t"): {0: 2}}), (
        "the member keeps its epoch"
    )
    assert b.heartbeat().assignment is None, "the other member still owns the partition"
    assert driver.group_state() == "Reconciling"
    assert a.raw_heartbeat(owned={topic_id("t"): frozenset({0, 1})}).epoch == 2, (
        "the partition is not revoked yet"
    )
    a.handle_response(revocation)
    assert a.heartbeat().epoch == 3
    b.heartbeat()
    assert (a.partitions(), b.partitions(), b.epoch) == ([0], [1], 3)
    assert driver.group_state() == "Stable"


def test_leave_group_request_removes_members() -> None:
    """kafka-streams-application-reset --force does this, and names a static member only by its instance ID."""
    driver = ConsumerGroupDriver(t=2)
    a, b, c = (
        Consumer(driver, "a", "t"),
        Consumer(driver, "b", "t", instance_id="i"),
        Consumer(driver, "c", "t"),
    )
    a.join(), b.join(), c.join()
    settle(a, b, c)
    leaving = LeavingMember("a"), LeavingMember("", "i"), LeavingMember("nobody")
    result = driver.call(Leave(GROUP, leaving))
    assert [each.error for each in result.members] == [
        ErrorCode.NONE,
        ErrorCode.NONE,
        ErrorCode.UNKNOWN_MEMBER_ID,
    ]
    assert [each.member_id for each in result.members] == ["a", "", "nobody"]
    assert a.heartbeat().error is ErrorCode.UNKNOWN_MEMBER_ID
    settle(c)
    assert c.partitions() == [0, 1]


def test_revoked_partitions_are_reassigned_while_more_revocations_are_pending() -> None:
    driver = ConsumerGroupDriver(t=12)
    a, b, c = (Consumer(driver, each, "t") for each in "abc")
    a.join(), b.join()
    a.heartbeat()
    assert len(a.partitions()) == 6
    c.join()
    a.heartbeat()
    assert len(a.partitions()) == 4, "the member revoked six partitions and must revoke two more"
    b.heartbeat(), c.heartbeat()
    assert (len(b.partitions()), len(b.partitions()) + len(c.partitions())) == (4, 6)


def test_next_target_assignment_waits_for_the_assignment_interval() -> None:
    driver = ConsumerGroupDriver(rules(settings=ConsumerSettings(assignment_interval_ms=1_000)), t=2)
    a, b = Consumer(driver, "a", "t"), Consumer(driver, "b", "t")
    a.join()
    assert (b.join().epoch, b.owned) == (2, {})
    assert driver.group_state() == "Assigning"
    a.heartbeat()
    assert a.partitions() == [0, 1]
    driver.advance(1_000)
    settle(a, b)
    assert (len(a.partitions()), len(b.partitions()), a.epoch) == (1, 1, 3)


def test_assignor_change_bumps_the_epoch_only_if_the_preferred_assignor_changes() -> None:
    """The group uses the assignor that most members request, or else the broker's first one, as in Kafka."""
    driver = ConsumerGroupDriver(t=2)
    a = Consumer(driver, "a", "t")
    a.join()
    default, other = driver.rules.types["consumer"].assignors
    assert a.heartbeat(assignor=default).epoch == 2, "the group already used this assignor"
    assert a.heartbeat(assignor=other).epoch == 3


def test_member_that_misses_the_revocation_timeout_is_removed() -> None:
    driver = ConsumerGroupDriver(t=2)
    a, b = Consumer(driver, "a", "t", rebalance_timeout_ms=3_000), Consumer(driver, "b", "t")
    a.join(), b.join()
    a.raw_heartbeat()
    driver.advance(2_999)
    assert a.raw_heartbeat().error is ErrorCode.NONE
    driver.advance(1)
    assert a.raw_heartbeat().error is ErrorCode.UNKNOWN_MEMBER_ID
    settle(b)
    assert b.partitions() == [0, 1]


def test_session_expires_without_heartbeats() -> None:
    driver = ConsumerGroupDriver(t=1)
    a = Consumer(driver, "a", "t")
    a.join()
    driver.advance(44_999)
    assert a.heartbeat().error is ErrorCode.NONE
    driver.advance(45_000)
    assert a.heartbeat().error is ErrorCode.UNKNOWN_MEMBER_ID
    assert driver.group_state() == "Empty"


def test_coordinator_restart_keeps_assignments_and_revocation_timeouts() -> None:
    driver = ConsumerGroupDriver(t=2)
    a, b = Consumer(driver, "a", "t"), Consumer(driver, "b", "t", rebalance_timeout_ms=2_000)
    b.join(), a.join()
    b.raw_heartbeat()  # The response revokes one partition.
    driver = a.driver = b.driver = driver.restart()
    assert a.heartbeat().assignment is None
    driver.advance(2_000)
    assert b.heartbeat().error is ErrorCode.UNKNOWN_MEMBER_ID, "the revocation timeout still applies"
    settle(a)
    assert a.partitions() == [0, 1]


def test_new_topics_and_partitions_are_assigned() -> None:
    driver = ConsumerGroupDriver(t=1)
    a = Consumer(driver, "a", "t", "u")
    a.join()
    driver.set_topics(t=2)
    assert (a.heartbeat().epoch, a.partitions()) == (3, [0, 1])
    driver.set_topics(t=2, u=1)
    assert (a.heartbeat().epoch, a.partitions("u")) == (4, [0])
    driver.set_topics(t=2, u=1, others=7)
    assert a.heartbeat().epoch == 4, "no member subscribes to the new topic"


def test_large_assignment_does_not_block_other_groups() -> None:
    """A worker thread computes the assignment, and only the members of that group wait."""
    driver = ConsumerGroupDriver(t=3_000, u=1)
    a, b = Consumer(driver, "a", "t"), Consumer(driver, "b", "t")
    a.join()
    driver.defer_offloaded = True
    assert b.join() is PARKED
    joining = driver.tickets
    assert a.heartbeat() is PARKED
    beating = driver.tickets
    assert set(driver.machine.parked()) == {joining, beating}
    assert Consumer(driver, "c", "u").join(group_id="another").epoch == 2
    driver.finish_offloaded()
    b.handle_response(driver.result_of(joining))
    assert (b.epoch, b.owned) == (3, {})
    a.handle_response(driver.result_of(beating))
    settle(a, b)
    assert (len(a.partitions()), len(b.partitions())) == (1_500, 1_500)


@pytest.mark.parametrize("differs", [False, True])
def test_heterogeneous_subscriptions_count_toward_the_offload_threshold(differs: bool) -> None:
    topics = [f"t{number}" for number in range(200)]
    driver = ConsumerGroupDriver(**dict.fromkeys(topics, 1))
    for name in "abcde":
        Consumer(driver, name, *topics).join()
    driver.defer_offloaded = True
    assert (Consumer(driver, "f", *topics[differs:]).join() is PARKED) == differs


def test_oversized_offloaded_assignment_writes_no_records() -> None:
    driver = ConsumerGroupDriver(rules()._replace(max_batch_bytes=lambda: 9_000), t=3_000)
    a = Consumer(driver, "a", "t")
    assert a.join().error is ErrorCode.UNKNOWN_SERVER_ERROR, "the target assignment takes 12,000 bytes"
    assert (driver.log, driver.describe()) == ([], None)


def test_group_deleted_during_an_offloaded_assignment_is_recreated() -> None:
    driver = ConsumerGroupDriver(t=3_000)
    a, b = Consumer(driver, "a", "t"), Consumer(driver, "b", "t")
    a.join()
    a.leave()
    driver.defer_offloaded = True
    b.join()
    ticket = driver.tickets
    assert driver.call(DeleteGroup(GROUP)) is ErrorCode.NONE
    driver.finish_offloaded()
    assert driver.result_of(ticket).epoch == 2, "the member is the first of a new group"


def test_regex_subscription_follows_the_matching_topics() -> None:
    driver = ConsumerGroupDriver(ab=1, ac=1, b=1)
    a = Consumer(driver, "a", pattern="a.")
    assert a.join().assignment == {}, "the response does not wait for the regex to be resolved"
    a.heartbeat()
    assert a.owned == {topic_id("ab"): {0}, topic_id("ac"): {0}}
    assert driver.regex_resolutions == 1
    driver.set_topics(ab=1, b=1, ad=2)
    a.heartbeat()
    a.heartbeat()
    assert a.owned == {topic_id("ab"): {0}, topic_id("ad"): {0, 1}}
    assert driver.regex_resolutions == 2
    a.heartbeat(pattern="")
    assert a.heartbeat().error is ErrorCode.NONE
    assert a.owned == {}


def test_join_and_leave_with_a_resolved_regex_look_up_no_topics() -> None:
    lookups = 0

    class CountingTopics(dict[str, TopicImage]):
        def __getitem__(self, name: str) -> TopicImage:
            nonlocal lookups
            lookups += 1
            return super().__getitem__(name)

    driver = ConsumerGroupDriver(
        rules(settings=ConsumerSettings()), **{f"t{number}": 1 for number in range(900)}
    )
    driver.image = driver.image._replace(topics=CountingTopics(driver.image.topics))
    driver.notify(ImageChanged(driver.image))
    a = Consumer(driver, "a", pattern="t.*")
    a.join()
    driver.advance(2_000)
    a.heartbeat()
    assert len(a.owned) == 900 <= lookups
    lookups = 0
    others = [Consumer(driver, name, pattern="t.*") for name in "bcdef"]
    for other in others:
        other.join()
    for other in others:
        other.leave()
    assert not lookups


def test_regex_does_not_match_unauthorized_topics() -> None:
    driver = ConsumerGroupDriver(ab=1, ac=1)
    a = Consumer(driver, "a", pattern="a.", can_describe=lambda topic: topic != "ac")
    a.join()
    a.heartbeat()
    assert a.owned == {topic_id("ab"): {0}}


@pytest.mark.slower
def test_oversized_subscription_is_rejected_without_side_effects() -> None:
    """The member's record would not fit into a batch."""
    driver = ConsumerGroupDriver(t=1)
    a, b = (
        Consumer(driver, "a", "t"),
        Consumer(driver, "b", *(f"topic-{number}" for number in range(100_000))),
    )
    a.join()
    written = len(driver.log)
    assert b.join().error is ErrorCode.UNKNOWN_SERVER_ERROR
    assert len(driver.log) == written
    found = driver.describe()
    assert found is not None
    assert [member.member_id for member in found.members] == ["a"]
    assert a.heartbeat().epoch == 2


def test_unknown_group_member_or_epoch_is_rejected() -> None:
    driver = ConsumerGroupDriver(t=1)
    a, b = Consumer(driver, "a", "t"), Consumer(driver, "b", "t")
    assert a.raw_heartbeat(epoch=1).error is ErrorCode.GROUP_ID_NOT_FOUND
    assert a.leave().error is ErrorCode.GROUP_ID_NOT_FOUND
    a.join()
    assert b.raw_heartbeat(epoch=1).error is ErrorCode.UNKNOWN_MEMBER_ID
    assert a.raw_heartbeat(epoch=3).error is ErrorCode.FENCED_MEMBER_EPOCH


def test_full_group_rejects_new_members() -> None:
    driver = ConsumerGroupDriver(rules(max_size=1), t=1)
    a, b = Consumer(driver, "a", "t"), Consumer(driver, "b", "t")
    a.join()
    assert b.join().error is ErrorCode.GROUP_MAX_SIZE_REACHED
    assert a.join().error is ErrorCode.NONE


# --- static members


def test_static_member_rejoins_with_its_assignment() -> None:
    driver = ConsumerGroupDriver(t=2)
    a, b = Consumer(driver, "a", "t", instance_id="i"), Consumer(driver, "b", "t")
    a.join(), b.join()
    settle(a, b)
    assigned = a.owned
    assert a.leave(-2).epoch == -2
    settle(b)
    assert len(b.partitions()) == 1, "the static member's partition is not reassigned"
    again = Consumer(driver, "a2", "t", instance_id="i")
    assert (again.join().epoch, again.owned) == (3, assigned)
    assert a.raw_heartbeat(epoch=2).error is ErrorCode.FENCED_INSTANCE_ID
    assert a.raw_heartbeat(epoch=2, instance_id=None).error is ErrorCode.UNKNOWN_MEMBER_ID


def test_static_member_rejoins_with_the_same_member_id() -> None:
    """librdkafka keeps its member ID for the lifetime of the process."""
    driver = ConsumerGroupDriver(t=1)
    a = Consumer(driver, "a", "t", instance_id="i")
    a.join()
    a.leave(-2)
    assert (a.join().epoch, a.partitions()) == (2, [0])


@pytest.mark.parametrize(("former_id", "has_left"), [(None, False), ("old", False), ("old", True)])
def test_member_rejoins_with_a_new_instance_id(former_id: str | None, has_left: bool) -> None:
    driver = ConsumerGroupDriver(t=1)
    member = Consumer(driver, "a", "t", instance_id=former_id)
    member.join()
    if has_left:
        member.leave(-2)
    member.fields["instance_id"] = "new"
    assert member.join().error is ErrorCode.NONE
    assert member.partitions() == [0]
    assert Consumer(driver, "b", "t", instance_id="new").join().error is ErrorCode.UNRELEASED_INSTANCE_ID
    assert Consumer(driver, "c", "t", instance_id="old").join().error is ErrorCode.NONE
    assert member.heartbeat().error is ErrorCode.NONE


def test_unreleased_instance_id_is_rejected() -> None:
    driver = ConsumerGroupDriver(t=1)
    a, b = Consumer(driver, "a", "t", instance_id="i"), Consumer(driver, "b", "t", instance_id="i")
    a.join()
    assert b.join().error is ErrorCode.UNRELEASED_INSTANCE_ID
    assert a.heartbeat().error is ErrorCode.NONE


def test_static_member_that_does_not_rejoin_expires() -> None:
    driver = ConsumerGroupDriver(t=1)
    a = Consumer(driver, "a", "t", instance_id="i")
    a.join()
    a.leave(-2)
    driver.advance(45_000)
    assert driver.group_state() == "Empty"


# --- offsets


def commit(
    driver: ConsumerGroupDriver, member_id: str, epoch: int, partition: int = 0, **changes: object
) -> object:
    offsets = (OffsetToCommit("t", partition, 5),)
    command = CommitOffsets(GROUP, member_id, None, epoch, offsets)
    return driver.call(command._replace(**changes))


def test_offset_commit_validates_the_member_epoch() -> None:
    driver = ConsumerGroupDriver(t=2)
    a, b = Consumer(driver, "a", "t"), Consumer(driver, "b", "t")
    a.join()
    assert commit(driver, "a", 2) == [ErrorCode.NONE]
    assert commit(driver, "a", 9) is ErrorCode.STALE_MEMBER_EPOCH
    assert commit(driver, "c", 2) is ErrorCode.UNKNOWN_MEMBER_ID
    assert commit(driver, "", -1) is ErrorCode.UNKNOWN_MEMBER_ID
    assert commit(driver, "a", 2, supports_member_epochs=False) is ErrorCode.UNSUPPORTED_VERSION
    b.join()
    settle(a, b)
    assert (a.epoch, a.partitions(), b.partitions()) == (3, [0], [1])
    assert commit(driver, "a", 2) == [ErrorCode.NONE], (
        "KIP-1251: the member has owned the partition since epoch 2"
    )
    assert commit(driver, "a", 2, 1) is ErrorCode.STALE_MEMBER_EPOCH, "another member owns the partition"
    assert commit(driver, "b", 2, 1) is ErrorCode.STALE_MEMBER_EPOCH, (
        "the member has owned the partition only since epoch 3"
    )


def test_offset_fetch_validates_the_member_epoch() -> None:
    driver = ConsumerGroupDriver(t=1)
    Consumer(driver, "a", "t").join()
    assert driver.call(ValidateOffsetFetch(GROUP, "a", 2)) is ErrorCode.NONE
    assert driver.call(ValidateOffsetFetch(GROUP, "a", 9)) is ErrorCode.STALE_MEMBER_EPOCH
    assert driver.call(ValidateOffsetFetch(GROUP, "b", 1)) is ErrorCode.UNKNOWN_MEMBER_ID
    assert driver.call(ValidateOffsetFetch("another", "b", 1)) is ErrorCode.NONE


def test_consumer_group_is_listed_and_deleted() -> None:
    driver = ConsumerGroupDriver(t=1)
    a = Consumer(driver, "a", "t")
    a.join()
    commit(driver, "a", 2)
    listed = ListedGroup(GROUP, "consumer", "Stable", "consumer")
    assert driver.call(ListGroups(types=("Consumer",), states=("stable",))) == [listed]
    assert driver.call(ListGroups(types=("classic",))) == []
    assert driver.call(DeleteOffsets(GROUP, (("t", (0,)),))) == [ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC]
    assert driver.call(DeleteGroup(GROUP)) is ErrorCode.NON_EMPTY_GROUP
    a.leave()
    assert driver.call(DeleteGroup(GROUP)) is ErrorCode.NONE
    assert (driver.group_state(), driver.committed()) == ("Dead", -1)
    assert driver.restart().call(ListGroups()) == []


def test_empty_group_remains_until_its_offsets_expire() -> None:
    driver = ConsumerGroupDriver(t=1)
    a = Consumer(driver, "a", "t")
    a.join()
    commit(driver, "a", 2)
    a.leave()
    driver.advance(6 * 24 * 3_600_000)
    assert driver.group_state() == "Empty"
    driver.advance(2 * 24 * 3_600_000)
    assert (driver.group_state(), driver.committed()) == ("Dead", -1)


@pytest.mark.parametrize("epoch", [0, -1])
def test_heartbeat_is_rejected_until_topic_metadata_is_loaded(epoch: int) -> None:
    command = ConsumerHeartbeat(GROUP, "a", epoch, rebalance_timeout_ms=1, topics=["t"], owned={})
    assert GroupDriver().call(command).error is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS


def test_transactional_commit_needs_no_member() -> None:
    driver = ConsumerGroupDriver(t=1)
    Consumer(driver, "a", "t").join()
    producer = Producer(7, 0)
    assert commit(driver, "", -1, producer=producer) == [ErrorCode.NONE]
    assert commit(driver, "b", -1, producer=producer) is ErrorCode.UNKNOWN_MEMBER_ID
    assert commit(driver, "", 2, producer=producer) is ErrorCode.UNKNOWN_MEMBER_ID
    assert commit(driver, "", -1, producer=producer, instance_id="i") is ErrorCode.UNKNOWN_MEMBER_ID


def test_full_heartbeat_of_a_pattern_subscriber_repeats_the_assignment() -> None:
    driver = ConsumerGroupDriver(t=2)
    a = Consumer(driver, "a", topics=None, pattern="t.*")
    a.join()
    settle(a)
    assert a.raw_heartbeat().assignment is None
    repeated = a.raw_heartbeat(pattern="t.*", rebalance_timeout_ms=60_000, owned={}).assignment
    assert repeated is not None
    assert sorted(repeated[topic_id("t")]) == [0, 1]
