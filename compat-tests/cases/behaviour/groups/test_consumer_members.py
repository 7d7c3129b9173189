"""ConsumerGroupHeartbeat (KIP-848): joining, reconciliation, subscriptions, leaving and static membership."""

from __future__ import annotations

from typing import Any

from pykbroker_conformance.frame import Kafka, case, eventually
from pykbroker_conformance.frame.consumer_groups import (
    CONSUMER_GROUPS,
    LEAVE,
    LEAVE_STATIC,
    Consumer,
    described,
    joined,
    partitions_of,
)
from pykbroker_conformance.frame.groups import lasting_group
from wire.errors import ErrorCode
from wire.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from wire.messages.create_partitions import CreatePartitionsRequest, CreatePartitionsTopic

CASE: dict[str, Any] = {
    "feature": "consumer groups",
    "also": (ConsumerGroupDescribeRequest,),
    "needs": CONSUMER_GROUPS,
}
WHY = "KIP-848; GroupMetadataManager.consumerGroupHeartbeat"


@case(ConsumerGroupHeartbeatRequest, why=WHY, **CASE)
def test_the_first_member(kafka: Kafka) -> None:
    """The first member's first response has all partitions, a positive member epoch and a heartbeat interval."""
    topic = kafka.topic(partitions=3)
    joined(kafka, topic)  # another group, so that the coordinator already knows the topic
    member = Consumer(kafka, kafka.group(), topic)
    response = member.join()
    assert (response.error_code, response.error_message, response.member_id) == (0, None, member.id)
    assert response.member_epoch > 0
    assert response.heartbeat_interval_ms > 0
    assert partitions_of(response.assignment) == {topic.id: [0, 1, 2]}


@case(ConsumerGroupHeartbeatRequest, why=WHY, **CASE)
def test_nothing_new(kafka: Kafka) -> None:
    """If nothing has changed, a heartbeat returns the same member epoch and a null assignment."""
    member = joined(kafka, kafka.topic())
    epoch = member.epoch
    response = member.heartbeat()
    assert (response.error_code, response.member_epoch, response.assignment) == (0, epoch, None)


@case(ConsumerGroupHeartbeatRequest, why=WHY, **CASE)
def test_full_heartbeat_returns_the_assignment(kafka: Kafka) -> None:
    """A full heartbeat, with all fields set, returns the assignment even if it has not changed."""
    topic = kafka.topic()
    member = joined(kafka, topic)
    response = member.full_heartbeat()
    assert response.assignment is not None
    assert partitions_of(response.assignment) == {topic.id: [0]}


@case(ConsumerGroupHeartbeatRequest, why=WHY, **CASE)
def test_subscription_to_unknown_topic(kafka: Kafka) -> None:
    """A member that subscribes only to an unknown topic gets an empty assignment, not a null one."""
    response = Consumer(kafka, kafka.group(), subscribed_topic_names=[kafka.name("topic")]).join()
    assert response.error_code == 0
    assert response.assignment is not None
    assert partitions_of(response.assignment) == {}


@case(ConsumerGroupHeartbeatRequest, why="KIP-848: reconciliation", **CASE)
def test_partitions_move_step_by_step(kafka: Kafka) -> None:
    """A new member gets a partition only after the previous owner has acknowledged its revocation."""
    topic = kafka.topic(partitions=2)
    first = joined(kafka, topic)
    before = first.epoch
    second = Consumer(kafka, first.group, topic)
    assert partitions_of(second.join().assignment) == {}
    revoking = eventually(lambda: (response := first.heartbeat()).assignment and response)
    assert revoking.member_epoch == before  # the epoch does not advance until the partition is revoked
    (kept,) = partitions_of(revoking.assignment)[topic.id]
    assert second.full_heartbeat().error_code == 0
    assert second.owned == {}
    first.settle(epoch=before + 1)  # acknowledges the revocation
    assert second.settle({topic.id: [1 - kept]}) == {topic.id: [1 - kept]}
    assert first.epoch == second.epoch == before + 1


@case(ConsumerGroupHeartbeatRequest, why="ConsumerGroup.state", **CASE)
def test_states_of_a_group(kafka: Kafka) -> None:
    """A group is Reconciling while partitions move, Stable once all have their targets, and Empty after all leave."""
    topic = kafka.topic(partitions=2)
    first = joined(kafka, topic, group=lasting_group(kafka))
    assert described(kafka, first.group).group_state == "Stable"
    second = Consumer(kafka, first.group, topic)
    second.join()
    # A broker that delays assignments computes the next one only on a heartbeat.
    eventually(lambda: second.heartbeat() and described(kafka, first.group).group_state == "Reconciling")
    first.settle(epoch=second.epoch)
    second.settle({topic.id: [0 if first.owned == {topic.id: [1]} else 1]})
    assert described(kafka, first.group).group_state == "Stable"
    first.leave(), second.leave()
    assert described(kafka, first.group).group_state == "Empty"


@case(ConsumerGroupHeartbeatRequest, why="KIP-848: the group epoch", **CASE)
def test_a_member_changes_its_subscription(kafka: Kafka) -> None:
    """A member that changes its subscription gets a higher epoch and only the new topic's partitions."""
    old, new = kafka.topic(), kafka.topic(partitions=2)
    member = joined(kafka, old)
    before = member.epoch
    member.fields["subscribed_topic_names"] = [new.name]
    assert member.settle({new.id: [0, 1]}) == {new.id: [0, 1]}
    assert member.epoch > before


@case(ConsumerGroupHeartbeatRequest, why="KIP-848: the group epoch", **CASE)
def test_the_same_subscription_again(kafka: Kafka) -> None:
    """Resending the same subscription in a different order does not change the member epoch."""
    topics = [kafka.topic(), kafka.topic()]
    member = joined(kafka, *topics)
    before = member.epoch
    response = member.heartbeat(subscribed_topic_names=[topic.name for topic in reversed(topics)])
    assert (response.error_code, response.member_epoch) == (0, before)


@case(ConsumerGroupHeartbeatRequest, why="KIP-848: leaving", **CASE)
def test_a_member_leaves(kafka: Kafka) -> None:
    """A heartbeat with epoch -1 removes the member and returns epoch -1. The other members get its partitions."""
    topic = kafka.topic(partitions=2)
    first = joined(kafka, topic)
    second = Consumer(kafka, first.group, topic)
    second.join()
    first.settle(epoch=second.epoch)
    second.settle()
    response = second.leave()
    assert (response.error_code, response.member_id, response.member_epoch) == (0, second.id, LEAVE)
    assert second.heartbeat().error_code == ErrorCode.UNKNOWN_MEMBER_ID
    assert first.settle({topic.id: [0, 1]}) == {topic.id: [0, 1]}


@case(ConsumerGroupHeartbeatRequest, why="KIP-848: rejoining", **CASE)
def test_rejoin_with_epoch_0(kafka: Kafka) -> None:
    """A known member that rejoins with epoch 0 stays in the group and gets its assignment again."""
    topic = kafka.topic(partitions=2)
    member = joined(kafka, topic)
    response = member.join()
    assert response.error_code == 0
    assert partitions_of(response.assignment) == {topic.id: [0, 1]}
    assert len(described(kafka, member.group).members) == 1


@case(ConsumerGroupHeartbeatRequest, why="KIP-848: uniform assignor", **CASE)
def test_partitions_are_shared_out_evenly(kafka: Kafka) -> None:
    """The default assignor gives three members two, two and one of five partitions, with no overlap."""
    topic, group = kafka.topic(partitions=5), kafka.group()
    members = [Consumer(kafka, group, topic) for _ in range(3)]
    for member in members:
        member.join()

    def shared() -> bool:
        for member in members:
            assert member.full_heartbeat().error_code == 0
        rows = [member.owned.get(topic.id, []) for member in members]
        return sorted(p for row in rows for p in row) == list(range(5)) and sorted(map(len, rows)) == [
            1,
            2,
            2,
        ]

    assert eventually(shared)


@case(
    ConsumerGroupHeartbeatRequest,
    versions="latest",
    why="KIP-848: the metadata image",
    **CASE | {"also": (ConsumerGroupDescribeRequest, CreatePartitionsRequest)},
)
def test_a_topic_grows(kafka: Kafka) -> None:
    """Partitions that are added to a subscribed topic are assigned without a change of subscription."""
    topic = kafka.topic()
    member = joined(kafka, topic)
    request = CreatePartitionsRequest(
        topics=[CreatePartitionsTopic(name=topic.name, count=3, assignments=None)], timeout_ms=10_000
    )
    assert kafka.request(request).results[0].error_code == 0
    assert member.settle({topic.id: [0, 1, 2]}) == {topic.id: [0, 1, 2]}


@case(ConsumerGroupHeartbeatRequest, versions="latest", why="KIP-848: the metadata image", **CASE)
def test_topic_created_after_joining(kafka: Kafka) -> None:
    """A subscribed topic that is created after the member joined is assigned to the member."""
    name = kafka.name("topic")
    member = Consumer(kafka, kafka.group(), subscribed_topic_names=[name])
    member.join()
    topic = kafka.topic(partitions=2, name=name)
    assert member.settle({topic.id: [0, 1]}) == {topic.id: [0, 1]}


@case(ConsumerGroupHeartbeatRequest, versions="1+", why="KIP-848: SubscribedTopicRegex (RE2J)", **CASE)
def test_a_regular_expression(kafka: Kafka) -> None:
    """From v1, a member can subscribe with a regular expression, which must match the entire topic name."""
    prefix = kafka.name("regex")
    matching = kafka.topic(name=f"{prefix}-a")
    kafka.topic(name=f"other-{prefix}-a")
    member = Consumer(kafka, kafka.group(), subscribed_topic_regex=f"{prefix}-.*")
    assert member.join().error_code == 0
    assert member.settle({matching.id: [0]}) == {matching.id: [0]}


@case(ConsumerGroupHeartbeatRequest, versions="1+", why="GroupMetadataManager.consumerGroupHeartbeat", **CASE)
def test_full_heartbeat_with_a_regular_expression(kafka: Kafka) -> None:
    """The response to a full heartbeat repeats the assignment of a member that subscribes only by regular expression."""
    topic = kafka.topic()
    member = Consumer(kafka, kafka.group(), subscribed_topic_regex=topic.name)
    member.join()
    member.settle({topic.id: [0]})
    member.owned = {}  # The response with the assignment was lost.
    assert member.full_heartbeat().error_code == 0
    assert member.owned == {topic.id: [0]}


@case(ConsumerGroupHeartbeatRequest, versions="1+", why="KIP-848: INVALID_REGULAR_EXPRESSION", **CASE)
def test_a_bad_regular_expression(kafka: Kafka) -> None:
    """A regular expression with invalid syntax returns INVALID_REGULAR_EXPRESSION."""
    response = Consumer(kafka, kafka.group(), subscribed_topic_regex="[").join()
    assert response.error_code == ErrorCode.INVALID_REGULAR_EXPRESSION


@case(ConsumerGroupHeartbeatRequest, versions="1+", why="KIP-848", **CASE)
def test_names_and_an_expression(kafka: Kafka) -> None:
    """A member can subscribe by name and by regular expression at the same time. An empty expression removes the latter."""
    prefix = kafka.name("regex")
    matching, named = kafka.topic(name=f"{prefix}-a"), kafka.topic()
    member = Consumer(kafka, kafka.group(), named, subscribed_topic_regex=f"{prefix}.+")
    assert member.join().error_code == 0
    both = {matching.id: [0], named.id: [0]}
    assert member.settle(both) == both
    member.fields["subscribed_topic_regex"] = ""
    assert member.settle({named.id: [0]}) == {named.id: [0]}


# --- static members


@case(ConsumerGroupHeartbeatRequest, why="KIP-848: static membership", **CASE)
def test_an_instance_that_is_in_use(kafka: Kafka) -> None:
    """Joining with the instance ID of an active member returns UNRELEASED_INSTANCE_ID, and that member stays."""
    topic, instance = kafka.topic(), kafka.name("instance")
    member = joined(kafka, topic, instance=instance)
    response = Consumer(kafka, member.group, topic, instance=instance).join()
    assert response.error_code == ErrorCode.UNRELEASED_INSTANCE_ID
    assert member.full_heartbeat().error_code == 0


@case(ConsumerGroupHeartbeatRequest, why="KIP-848: static membership", **CASE)
def test_an_instance_comes_back(kafka: Kafka) -> None:
    """A static member that left with epoch -2 can rejoin with a new member ID and keeps its epoch and partitions."""
    topic, instance = kafka.topic(partitions=2), kafka.name("instance")
    member = joined(kafka, topic, instance=instance)
    before = member.epoch
    response = member.leave(LEAVE_STATIC)
    assert (response.error_code, response.member_epoch) == (0, LEAVE_STATIC)
    again = Consumer(kafka, member.group, topic, instance=instance)
    response = again.join()
    assert (response.error_code, response.member_epoch) == (0, before)
    assert partitions_of(response.assignment) == {topic.id: [0, 1]}
    assert [row.member_id for row in described(kafka, member.group).members] == [again.id]


@case(ConsumerGroupHeartbeatRequest, why="KIP-848: static membership", **CASE)
def test_the_former_member_is_fenced(kafka: Kafka) -> None:
    """A replaced static member gets FENCED_INSTANCE_ID, or UNKNOWN_MEMBER_ID if its heartbeat omits the instance ID."""
    topic, instance = kafka.topic(), kafka.name("instance")
    member = joined(kafka, topic, instance=instance)
    member.leave(LEAVE_STATIC)
    again = Consumer(kafka, member.group, topic, instance=instance)
    assert again.join().error_code == 0
    assert member.full_heartbeat().error_code == ErrorCode.FENCED_INSTANCE_ID
    assert member.heartbeat().error_code == ErrorCode.UNKNOWN_MEMBER_ID


@case(ConsumerGroupHeartbeatRequest, why="KIP-848: static membership", **CASE)
def test_static_member_keeps_partitions_after_temporary_leave(kafka: Kafka) -> None:
    """The partitions of a static member that left with epoch -2 are not reassigned to other members."""
    topic, instance = kafka.topic(partitions=2), kafka.name("instance")
    first = joined(kafka, topic)
    static = Consumer(kafka, first.group, topic, instance=instance)
    static.join()
    first.settle(epoch=static.epoch)
    static.settle()
    before = dict(first.owned)
    static.leave(LEAVE_STATIC)
    assert first.settle() == before


@case(ConsumerGroupHeartbeatRequest, why="KIP-848: static membership", **CASE)
def test_static_member_leaves_permanently(kafka: Kafka) -> None:
    """A static member that leaves with epoch -1 is removed, and another member can use its instance ID."""
    topic, instance = kafka.topic(), kafka.name("instance")
    member = joined(kafka, topic, instance=instance)
    assert member.leave(LEAVE).error_code == 0
    assert Consumer(kafka, member.group, topic, instance=instance).join().error_code == 0


@case(ConsumerGroupHeartbeatRequest, why="KIP-848: static membership", **CASE)
def test_an_unknown_instance(kafka: Kafka) -> None:
    """An unknown instance ID returns UNKNOWN_MEMBER_ID unless the member is joining."""
    member = joined(kafka, kafka.topic())
    response = member.heartbeat(instance_id="nobody")
    assert response.error_code == ErrorCode.UNKNOWN_MEMBER_ID
