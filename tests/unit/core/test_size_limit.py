"""Which segments give way to a log directory's size limit."""

import random

import pytest

from pykbroker.core.size_limit import is_protected, plan_deletion


def logs(**sizes):
    return {(topic, 0): [1] * size for topic, size in sizes.items()}


@pytest.mark.parametrize(
    ("sizes", "lost", "suffices"),
    [
        ({"orders": 4, "debug": 60}, {}, True),
        ({"orders": 5, "debug": 60}, {"debug": 3}, True),
        ({"orders": 5, "debug": 30, "audit": 30}, {"debug": 3}, True),
        ({"orders": 40, "debug": 50}, {"orders": 9, "debug": 19}, True),
        ({"orders": 5, "audit": 60}, {}, False),
        ({"orders": 20, "audit": 60}, {"orders": 5}, False),
    ],
)
def test_largest_unprotected_topic_gives_way(sizes, lost, suffices):
    plan = plan_deletion(logs(**sizes), {"audit"}, 64)
    assert plan == ({(topic, 0): count for topic, count in lost.items()}, suffices)


def test_growing_topic_gives_way_however_small_it_is():
    plan = plan_deletion(logs(orders=5, debug=4, audit=56), {"audit"}, 64, growing="debug")
    assert plan == ({("debug", 0): 3}, True)


def test_growing_topic_keeps_its_records_if_deleting_them_would_not_suffice():
    plan = plan_deletion(logs(orders=5, audit=70), {"audit"}, 64, growing="orders")
    assert plan == ({}, False)


def test_growing_topic_keeps_its_records_if_those_of_larger_topics_suffice():
    """The preview of a new limit does not know the growing topic, and announces only the loss of debug here."""
    sizes = logs(orders=2, debug=20, audit=50)
    assert plan_deletion(sizes, {"audit"}, 64, growing="orders") == ({("debug", 0): 8}, True)


def test_topic_is_as_large_as_all_its_partitions_and_its_largest_partition_gives_way():
    sizes = {("orders", 0): [10, 20], ("debug", 0): [5, 5], ("debug", 1): [5, 10], ("debug", 2): [5, 5]}
    assert plan_deletion(sizes, (), 64).segment_counts == {("debug", 1): 1}


@pytest.mark.parametrize("seed", range(20))
def test_plan_without_protected_topics_always_suffices(seed):
    rng = random.Random(seed)
    sizes = {
        (topic, index): [*rng.choices(range(1, 50), k=rng.randrange(4)), rng.choice([0, 7])]
        for topic in "abc"
        for index in range(3)
    }
    limit = rng.randrange(200)
    plan = plan_deletion(sizes, (), limit)
    assert plan.suffices
    assert sum(sum(each[plan.segment_counts.get(key, 0) :]) for key, each in sizes.items()) <= limit


@pytest.mark.parametrize(
    ("topic", "policy", "retention_ms", "retention_bytes", "expected"),
    [
        ("t", ["delete"], 1, -1, False),
        ("t", ["delete"], -1, 1, False),
        ("t", ["delete"], -1, -1, True),
        ("t", [], 1, 1, True),
        ("t", ["compact"], 1, 1, True),
        ("t", ["compact", "delete"], 1, 1, True),
        ("__share_group_state", ["delete"], 1, 1, True),
    ],
)
def test_compacted_internal_and_unlimited_topics_are_protected(
    topic, policy, retention_ms, retention_bytes, expected
):
    assert is_protected(topic, policy, retention_ms, retention_bytes) is expected
