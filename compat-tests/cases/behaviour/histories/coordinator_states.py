"""Every kind of state that a coordinator stores, for the cases that make the coordinators load it again.

A scenario is a context manager. It creates a state on entry, and checks on exit that clients can continue from it. All
scenarios share one restart or failover.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from typing import Any

from pykbroker_conformance.cases.behaviour.histories.membership_model import (
    Membership,
    MixedConsumers,
    RangeConsumers,
    ShareMembers,
    StreamsMembers,
    UniformConsumers,
)
from pykbroker_conformance.cases.behaviour.histories.share_model import ShareDelivery
from pykbroker_conformance.frame import (
    Kafka,
    Need,
    Topic,
    eventually,
    groups,
)
from pykbroker_conformance.frame import consumer_groups as consumers
from pykbroker_conformance.frame import share_groups as shares
from pykbroker_conformance.frame import streams_groups as streams
from pykbroker_conformance.frame.group_settings import undelayed_group
from pykbroker_conformance.frame.histories import expect, random_history
from pykbroker_conformance.frame.logs import recreate
from pykbroker_conformance.frame.messages import error_codes
from pykbroker_conformance.frame.transactions import (
    LONG_TRANSACTION_MS,
    TRANSACTION_APIS,
    committed_values,
    transactional,
)
from wire.errors import ErrorCode
from wire.messages.delete_groups import DeleteGroupsRequest
from wire.messages.describe_groups import DescribeGroupsRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.schema import WireStruct

STATE_APIS = (*TRANSACTION_APIS, OffsetCommitRequest, DescribeGroupsRequest, DeleteGroupsRequest)
LENGTH = 16

Scenario = Callable[[Kafka], AbstractContextManager[None]]


def replicated_topic(kafka: Kafka, partitions: int = 1) -> Topic:
    return kafka.topic(partitions, replicas=min(3, len(kafka.nodes)))


def unordered(value: Any) -> Any:
    """Convert a part of a response to dictionaries that do not depend on the order of its lists."""
    if isinstance(value, WireStruct):
        return {field.name: unordered(getattr(value, field.name)) for field in value._group.fields}
    if isinstance(value, list | tuple):
        return dict(enumerate(sorted(map(unordered, value), key=repr)))
    return bytes(value) if isinstance(value, memoryview) else value


@contextmanager
def unchanged(api: str, describe: Callable[[], Any]) -> Iterator[None]:
    """Check that a description is the same on exit, once the coordinator has loaded."""
    before = unordered(describe())
    yield

    def is_the_same() -> bool:
        expect(api, "after the coordinator has loaded,", unordered(describe()), before)
        return True

    eventually(is_the_same)


@contextmanager
def rebalancing_group(kind: type[Membership], kafka: Kafka) -> Iterator[None]:
    """Interrupt a rebalance in which one member must revoke partitions, and the others wait for them."""
    model = kind(kafka)
    model.report(1)
    model.settle()
    model.leave(1)
    model.settle()
    for member in 1, 2, 3, 0, 1:
        model.report(member)
    with unchanged(model.describe_api, lambda: model.described().members):
        yield
    model.report(2)
    model.wait_for_state()
    model.finish()


@contextmanager
def regex_subscription(kafka: Kafka) -> Iterator[None]:
    topic = replicated_topic(kafka, 2)
    group = undelayed_group(kafka, "consumer")
    consumers.joined(kafka, topic, group=group)  # The coordinator now knows the topic.
    member = consumers.Consumer(kafka, group, subscribed_topic_regex=f"{topic.name}.*")
    assert member.join().error_code == 0

    def has_a_target() -> bool:
        member.heartbeat()
        return all(
            row.target_assignment.topic_partitions for row in consumers.described(kafka, group).members
        )

    eventually(has_a_target)
    with unchanged("ConsumerGroupDescribe", lambda: consumers.described(kafka, group)):
        yield
    assert has_a_target()


@contextmanager
def absent_static_member(kafka: Kafka) -> Iterator[None]:
    topic = replicated_topic(kafka, 2)
    member = consumers.joined(kafka, topic, instance="static")
    assert member.leave(consumers.LEAVE_STATIC).error_code == 0
    with unchanged("ConsumerGroupDescribe", lambda: consumers.described(kafka, member.group)):
        yield
    successor = consumers.Consumer(kafka, member.group, topic, instance="static")
    assert successor.join().error_code == 0
    assert successor.owned == member.owned
    assert member.full_heartbeat().error_code == ErrorCode.FENCED_INSTANCE_ID


@contextmanager
def changed_group_type(kafka: Kafka) -> Iterator[None]:
    """Use one group ID as a classic group, as a consumer group and as a classic group again."""
    topic = replicated_topic(kafka)
    (first,) = groups.stable(kafka)
    assert (first.commit(topic, 4), first.leave()) == (0, 0)
    assert consumers.joined(kafka, topic, group=first.group).leave().error_code == 0
    groups.stable(kafka, group=first.group, session_timeout_ms=300_000)
    with unchanged("DescribeGroups", lambda: groups.described(kafka, first.group)):
        yield
    assert groups.committed(kafka, first.group, topic).committed_offset == 4


@contextmanager
def deleted_group(kind: type[Membership], kafka: Kafka) -> Iterator[None]:
    model = kind(kafka)
    model.settle()
    model.leave(0)
    (result,) = kafka.request(DeleteGroupsRequest(groups_names=[model.group])).results
    assert result.error_code in (0, ErrorCode.GROUP_ID_NOT_FOUND)  # An empty group may already have expired.
    yield
    eventually(lambda: model.described().error_code == ErrorCode.GROUP_ID_NOT_FOUND)


@contextmanager
def share_progress(seed: int, kafka: Kafka) -> Iterator[None]:
    model = ShareDelivery(kafka)
    for step in random_history(ShareDelivery, seed, LENGTH):
        model.apply(step)
    model.produce(3)
    model.fetch(0)
    # Kafka stores acknowledgements, but not acquisitions.
    for member in 0, 1:
        model.acknowledge(member, ["accept", "release", "reject", "release"])
        model.close_session(member)
    yield
    kafka.wait_for_leaders(model.topic.name, 1)
    model.finish()


@contextmanager
def classic_group(kafka: Kafka) -> Iterator[None]:
    topic = replicated_topic(kafka)
    (member,) = groups.stable(kafka, session_timeout_ms=300_000)
    assert [member.commit(topic, offset) for offset in (9, 3)] == [0, 0]
    with unchanged("DescribeGroups", lambda: groups.described(kafka, member.group)):
        yield
    eventually(lambda: groups.committed(kafka, member.group, topic).committed_offset == 3)
    assert member.commit(topic, 4) == 0


@contextmanager
def many_offsets(kafka: Kafka) -> Iterator[None]:
    """Commit for 250 groups with long IDs, and delete one of their two topics."""
    kept, deleted = (replicated_topic(kafka) for _ in range(2))
    prefix = kafka.name("group") * 6
    expected = {f"{prefix}-{offset}": offset for offset in range(250)}
    for group, offset in expected.items():
        request = groups.commit_request(group, kept, offset)
        request.topics += groups.commit_request(group, deleted, offset).topics
        eventually(lambda request=request: not error_codes(kafka.request(request)))
    recreate(kafka, deleted)
    yield

    def offsets_of(group: str) -> list[int]:
        _, topics = groups.fetched(kafka, group, None)
        return [row.committed_offset for topic in topics for row in topic.partitions]

    for group, offset in expected.items():
        eventually(lambda group=group, offset=offset: offsets_of(group) == [offset])


@contextmanager
def transactions(kafka: Kafka) -> Iterator[None]:
    """Commit one transaction, abort the next, and leave a third one open under a new producer epoch."""
    topic = replicated_topic(kafka)
    group = kafka.group()
    fenced = transactional(kafka)
    for offset, end in enumerate((fenced.commit, fenced.abort), 1):
        fenced.write(topic, b"%d" % offset)
        assert (fenced.add_offsets(group), fenced.commit_offset(group, topic, offset)) == (0, 0)
        end()
    producer = fenced.again(timeout_ms=LONG_TRANSACTION_MS)
    producer.write(topic, b"3")
    with unchanged("DescribeTransactions", producer.described):
        yield
    eventually(lambda: groups.committed(kafka, group, topic).committed_offset == 1)
    assert fenced.add_offsets(group) in (ErrorCode.PRODUCER_FENCED, ErrorCode.INVALID_PRODUCER_EPOCH)
    producer.commit()
    eventually(lambda: committed_values(kafka, topic) == [b"1", b"3"])


# The last scenarios begin last and end first, so they are those whose members have a session timeout of 45 s.
SCENARIOS: list[tuple[Scenario, tuple[Need, ...]]] = [
    (classic_group, ()),
    (transactions, ()),
    (changed_group_type, consumers.CONSUMER_GROUPS),
    (partial(deleted_group, UniformConsumers), consumers.CONSUMER_GROUPS),
    (partial(deleted_group, ShareMembers), shares.SHARE_GROUPS),
    (partial(deleted_group, StreamsMembers), streams.STREAMS_GROUPS),
    *((partial(share_progress, seed), shares.SHARE_GROUPS) for seed in range(3)),
    (regex_subscription, consumers.CONSUMER_GROUPS),
    (absent_static_member, consumers.CONSUMER_GROUPS),
    (partial(rebalancing_group, RangeConsumers), consumers.CONSUMER_GROUPS),
    (partial(rebalancing_group, MixedConsumers), consumers.MIGRATION),
    (partial(rebalancing_group, ShareMembers), shares.SHARE_GROUPS),
    (partial(rebalancing_group, StreamsMembers), streams.STREAMS_GROUPS),
]


@contextmanager
def all_coordinator_states(kafka: Kafka) -> Iterator[None]:
    """Enter every scenario whose features the broker has."""
    with ExitStack() as stack:
        for scenario, needs in SCENARIOS:
            if all(need.served(kafka.broker_info) and not need.lack(kafka.broker_info) for need in needs):
                stack.enter_context(scenario(kafka))
        yield
