"""Assignors of consumer groups: each partition has one reader, shares are even, and little moves."""

from __future__ import annotations

from hypothesis import given, settings
from hypothesis import strategies as st

from pykbroker.core.groups.consumer.assignors import ASSIGNORS, MemberSpec, assign_range, assign_uniform
from pykbroker.core.groups.subscribers import Assignment

TOPICS = (b"a", b"b", b"c", b"d")
sizes = st.fixed_dictionaries({topic: st.integers(1, 9) for topic in TOPICS})
subscriptions = st.lists(st.sets(st.sampled_from(TOPICS)).map(frozenset), min_size=1, max_size=7)


def group(
    topics: list[frozenset[bytes]], targets: dict[str, Assignment] | None = None
) -> dict[str, MemberSpec]:
    return {
        f"m{number}": MemberSpec(each, (targets or {}).get(f"m{number}", {}))
        for number, each in enumerate(topics)
    }


def owned(assignment: dict[str, Assignment]) -> dict[tuple[bytes, int], str]:
    """Who has a partition, which nobody else may have."""
    found: dict[tuple[bytes, int], str] = {}
    for member_id, topics in assignment.items():
        for topic, partitions in topics.items():
            for partition in partitions:
                assert found.setdefault((topic, partition), member_id) == member_id
    return found


def loads(assignment: dict[str, Assignment]) -> dict[str, int]:
    return {member_id: sum(map(len, topics.values())) for member_id, topics in assignment.items()}


@given(subscriptions, sizes)
@settings(max_examples=200)
def test_each_partition_that_is_read_has_one_reader(
    topics: list[frozenset[bytes]], counts: dict[bytes, int]
) -> None:
    members = group(topics)
    for assign in ASSIGNORS.values():
        found = owned(assign(members, counts))
        assert found.keys() == {
            (topic, each) for topic in frozenset().union(*topics) for each in range(counts[topic])
        }
        assert all(topic in members[member_id].topics for (topic, _), member_id in found.items())


@given(subscriptions, subscriptions, sizes)
@settings(max_examples=200)
def test_uniform_is_as_even_as_subscriptions_allow(
    before: list[frozenset[bytes]], topics: list[frozenset[bytes]], counts: dict[bytes, int]
) -> None:
    """Nobody could give a partition to a reader who has at least two fewer."""
    members = group(topics, assign_uniform(group(before), counts))
    assignment = assign_uniform(members, counts)
    load = loads(assignment)
    for (topic, _), rich in owned(assignment).items():
        for poor, member in members.items():
            assert topic not in member.topics or load[rich] - load[poor] <= 1


@given(st.integers(1, 12), st.integers(1, 12), sizes)
@settings(max_examples=200)
def test_uniform_moves_no_more_than_it_must(before: int, after: int, counts: dict[bytes, int]) -> None:
    everything = frozenset(TOPICS)
    first = assign_uniform(group([everything] * before), counts)
    members = group([everything] * after, first)
    second = assign_uniform(members, counts)
    old, new, load = owned(first), owned(second), loads(second)
    moved = sum(old[place] != owner for place, owner in new.items())
    left = sum(number for member_id, number in loads(first).items() if member_id not in members)
    come = sum(number for member_id, number in load.items() if member_id not in first)
    assert moved == (come if after > before else left)


def test_range_gives_the_same_partitions_of_topics_of_equal_size() -> None:
    both = frozenset({b"a", b"b"})
    assignment = assign_range(group([both, both]), {b"a": 3, b"b": 3})
    assert assignment == {
        "m0": {b"a": {0, 1}, b"b": {0, 1}},
        "m1": {b"a": {2}, b"b": {2}},
    }


def test_range_keeps_the_order_of_instances() -> None:
    one = frozenset({b"a"})
    members = {"z": MemberSpec(one, {}, "1"), "a": MemberSpec(one, {}, "2"), "0": MemberSpec(one, {})}
    assert assign_range(members, {b"a": 3}) == {"z": {b"a": {0}}, "a": {b"a": {1}}, "0": {b"a": {2}}}
