"""The planner of `pykbroker reassign`: its rules as properties, compared with an exhaustive search."""

from __future__ import annotations

from collections import Counter
from itertools import combinations, product

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.reassignment import balancer
from pykbroker.tools.reassignment.replica_placement import place_replicas, replace_brokers
from tests.support.seeds import seeded_random


@st.composite
def clusters(draw, max_brokers=7, max_topics=6, max_width=6, has_one_factor=False, has_racks=True):
    """An assignment, the target brokers, and uneven racks. Some replicas are on brokers that are no targets."""
    brokers = list(range(draw(st.integers(1, max_brokers))))
    racks = {}
    if has_racks and draw(st.booleans()):
        names = draw(st.sampled_from(["ab", "aabbcd"]))
        racks = {broker: draw(st.sampled_from(names)) for broker in range(max_brokers + 2)}
    former = list(range(draw(st.integers(1, len(brokers) + 2))))
    factors = st.integers(1, min(len(brokers), len(former), 6))
    if has_one_factor:
        factors = st.just(draw(factors))
    current = {}
    for topic in range(draw(st.integers(1, max_topics))):
        factor = draw(factors)
        for index in range(draw(st.integers(1, max_width))):
            current[f"t{topic}", index] = draw(st.permutations(former))[:factor]
    return current, brokers, racks


def round_robin(widths, brokers, factor=3):
    """Place topics as a broker does when it creates them."""
    rng = seeded_random()
    current = {}
    for topic, width in enumerate(widths):
        first = rng.randrange(brokers)
        for index in range(width):
            current[f"t{topic}", index] = [(first + index + each) % brokers for each in range(factor)]
    return current


def spreads(assignment, brokers, replicas=slice(None)):
    """Return the largest difference between two brokers within a topic, and in total."""
    by_topic = Counter(
        (topic, each) for (topic, _), placed in assignment.items() for each in placed[replicas]
    )
    totals = Counter(each for placed in assignment.values() for each in placed[replicas])
    topics = [[by_topic[topic, each] for each in brokers] for topic in {topic for topic, _ in assignment}]
    overall = [totals[each] for each in brokers]
    return max(max(counts) - min(counts) for counts in topics), max(overall) - min(overall)


def leader_spreads(assignment, brokers):
    return spreads(assignment, brokers, slice(1))


def copies(current, plan):
    return sum(len(set(replicas) - set(current[partition])) for partition, replicas in plan.items())


def cost(current, plan):
    """The goals, in order. A sum of squares is smallest for the most even counts."""
    assignment = {**current, **plan}
    by_topic = Counter((topic, each) for (topic, _), replicas in assignment.items() for each in replicas)
    totals = Counter(each for replicas in assignment.values() for each in replicas)
    return sum(n * n for n in by_topic.values()), sum(n * n for n in totals.values()), copies(current, plan)


def allowed_replica_sets(size, brokers, racks, pinned=()):
    others = [each for each in brokers if each not in pinned]
    choices = [(*pinned, *added) for added in combinations(others, size - len(pinned))]
    unevenness = {choice: sum(n * n for n in Counter(map(racks.get, choice)).values()) for choice in choices}
    return [choice for choice in choices if unevenness[choice] == min(unevenness.values())]


def lowest_cost(current, choices):
    return min(cost(current, dict(zip(choices, plan, strict=True))) for plan in product(*choices.values()))


@settings(max_examples=200)
@given(clusters())
@pytest.mark.slower
def test_plan_obeys_racks_keeps_replication_factors_and_is_final(cluster):
    current, brokers, racks = cluster
    plan = place_replicas(current, current, brokers, racks)
    assert plan.keys() == current.keys()
    for partition, replicas in plan.items():
        assert len(replicas) == len(current[partition])
        assert tuple(sorted(replicas)) in allowed_replica_sets(len(replicas), brokers, racks)
    assert place_replicas(plan, plan, brokers, racks) == plan


@settings(max_examples=200)
@given(clusters(has_racks=False))
@pytest.mark.slower
def test_replicas_and_leaders_differ_by_at_most_one(cluster):
    current, brokers, racks = cluster
    plan = place_replicas(current, current, brokers, racks)
    assert max(spreads(plan, brokers)) <= 1
    assert max(leader_spreads(plan, brokers)) <= 1


@settings(max_examples=150)
@given(clusters(max_brokers=5, max_topics=3, max_width=3, has_one_factor=True), st.data())
@pytest.mark.slower
def test_no_plan_is_more_even_or_has_fewer_copies(cluster, data):
    """The partitions that are not selected count as load."""
    current, brokers, racks = cluster
    selected = data.draw(st.permutations(list(current)))[:4]
    plan = place_replicas(current, selected, brokers, racks)
    choices = {each: allowed_replica_sets(len(current[each]), brokers, racks) for each in selected}
    assert plan.keys() == choices.keys()
    assert cost(current, plan) == lowest_cost(current, choices)


@settings(max_examples=150)
@given(clusters(max_brokers=5, max_topics=3, max_width=3))
@pytest.mark.slower
def test_drain_copies_only_the_leaving_replicas_to_the_best_brokers(cluster):
    current, brokers, racks = cluster
    leaving = {each for replicas in current.values() for each in replicas}.difference(brokers)
    selected = [partition for partition, replicas in current.items() if leaving.intersection(replicas)][:4]
    plan = replace_brokers(current, selected, leaving, brokers, racks)
    choices = {}
    for partition in selected:
        staying = [each for each in current[partition] if each not in leaving]
        choices[partition] = allowed_replica_sets(len(current[partition]), brokers, racks, staying)
        assert set(plan[partition]) in map(set, choices[partition])
    assert cost(current, plan) == lowest_cost(current, choices)


def test_new_broker_gets_its_share_of_small_topics():
    current = round_robin([1, 3] * 30, brokers=3)
    plan = place_replicas(current, current, range(4), {})
    assert Counter(each for replicas in plan.values() for each in replicas) == dict.fromkeys(range(4), 90)
    assert Counter(replicas[0] for replicas in plan.values()) == dict.fromkeys(range(4), 30)
    assert copies(current, plan) == 90


def test_old_and_new_brokers_share_partitions():
    current = round_robin([1] * 60, brokers=3)
    plan = place_replicas(current, current, range(6), {})
    assert all(min(replicas) < 3 <= max(replicas) for replicas in plan.values())
    assert len({pair for replicas in plan.values() for pair in combinations(sorted(replicas), 2)}) == 15


def test_leadership_passes_along_a_chain_without_a_copy():
    current = {("t", index): each for index, each in enumerate([[1, 2], [1, 4], [2, 3], [4, 3]])}
    plan = place_replicas(current, current, range(1, 5), {})
    assert copies(current, plan) == 0
    assert sorted(each[0] for each in plan.values()) == [1, 2, 3, 4]


def test_broker_with_only_unreplicated_partitions_does_not_lead_more():
    current = {(f"single-{n}", 0): [0] for n in range(6)} | {(f"double-{n}", 0): [1, 2] for n in range(6)}
    plan = place_replicas(current, current, range(3), {})
    assert spreads(plan, range(3)) == (1, 0)
    assert leader_spreads(plan, range(3)) == (1, 0)
    assert copies(current, plan) == 4


def test_small_rack_keeps_a_replica_of_every_partition():
    racks = {0: "a", 1: "b", 2: "b", 3: "b"}
    current = round_robin([1] * 12, brokers=2, factor=2)
    plan = place_replicas(current, current, range(4), racks)
    assert Counter(each for replicas in plan.values() for each in replicas) == {0: 12, 1: 4, 2: 4, 3: 4}
    assert leader_spreads(plan, range(4)) == (1, 0)


@pytest.mark.parametrize("grown", ["ababab", "abababa", "abababab"])
def test_four_replicas_end_as_two_in_each_rack(grown):
    """Half of the partitions start with three replicas in one rack."""
    racks = dict(enumerate(grown))
    current = round_robin([12], brokers=6, factor=4) | {("old", index): [0, 2, 4, 1] for index in range(12)}
    plan = place_replicas(current, current, list(racks), racks)
    assert {"".join(sorted(map(racks.get, replicas))) for replicas in plan.values()} == {"aabb"}


def test_needless_copies_are_undone(monkeypatch):
    """Simple moves alone copy too much when racks are introduced."""
    current = {
        (f"t{topic}", index): [(topic + index * step) % 7 for step in (0, 1, 2)] if index else [0, 3, 6]
        for topic in range(3)
        for index in range(6)
    }
    racks = {broker: "abc"[broker % 3] for broker in range(9)}
    plan = place_replicas(current, current, range(9), racks)
    monkeypatch.setattr(balancer, "MAX_SAVING_STEPS", 0)
    unsaved = place_replicas(current, current, range(9), racks)
    assert cost(current, plan)[:2] == cost(current, unsaved)[:2]
    assert copies(current, plan) < copies(current, unsaved)


def test_replication_factor_changes_without_moving_the_leaders():
    current = {("t", 0): [1, 2, 3], ("t", 1): [2], ("t", 2): [3, 1]}
    assert place_replicas(current, current, [1, 2, 3], {}, 1) == {("t", 0): [1], ("t", 1): [2], ("t", 2): [3]}
    plan = place_replicas(current, current, [1, 2, 3], {}, 3)
    assert plan == {("t", 0): [1, 2, 3], ("t", 1): [2, 1, 3], ("t", 2): [3, 1, 2]}


def test_too_few_brokers_are_reported_with_the_topic():
    current = {("orders", 0): [1, 2, 3]}
    with pytest.raises(CommandError, match="orders: replication factor 3 exceeds the number of brokers, 2"):
        replace_brokers(current, current, [3], [1, 2], {})


@pytest.mark.slower
def test_large_cluster_is_planned_with_little_work(monkeypatch):
    """20,000 partitions grow from 30 to 36 brokers in three racks."""
    expansions = Counter()
    arcs = balancer.Balancer._arcs

    def counting_arcs(*args, **kwargs):
        expansions["nodes"] += 1
        return arcs(*args, **kwargs)

    monkeypatch.setattr(balancer.Balancer, "_arcs", counting_arcs)
    current = round_robin([1, 1, 1, 3, 3, 6, 12, 23, 50, 100] * 100, brokers=30)
    plan = place_replicas(current, current, range(36), {broker: "abc"[broker % 3] for broker in range(36)})
    assert max(*spreads(plan, range(36)), *leader_spreads(plan, range(36))) == 1
    assert expansions["nodes"] < 20 * len(current)
