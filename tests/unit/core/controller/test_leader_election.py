"""Tests of leader election: Kafka 3.9.2's behavior, and the rules for replicas that may lack records."""

from __future__ import annotations

from pykbroker.core.cluster.image import PartitionImage
from pykbroker.core.controller.leader_election import (
    awaits_comparison,
    elect_leader,
    has_deferred_shrink,
    with_sole_leader,
)
from pykbroker.core.controller.partition_changes import without_departing_broker

ALL_LIVE = {1: 1, 2: 1, 3: 1}
LED_BY_2 = PartitionImage(0, 2, 5, (2, 1, 3), (3, 2, 1), partition_epoch=9, isr_incarnations=ALL_LIVE)
ALONE = PartitionImage(0, 1, 5, (1,), (1,), partition_epoch=9)


def incarnations(**live: int) -> dict[int, int]:
    """Return the incarnations of the registered brokers: b1=2 means that broker 1 has incarnation 2."""
    return {int(name[1:]): incarnation for name, incarnation in live.items()}


def test_live_leader_keeps_its_epoch() -> None:
    assert elect_leader(LED_BY_2, ALL_LIVE) is LED_BY_2
    assert elect_leader(LED_BY_2, ALL_LIVE, restarted={1}) is LED_BY_2, (
        "a follower was killed without losing data"
    )


def test_next_leader_is_the_first_replica_in_the_isr() -> None:
    new = elect_leader(LED_BY_2, incarnations(b1=1, b3=1), responsive={1, 3})
    assert (new.leader, new.isr, new.leader_epoch, new.partition_epoch) == (3, (1, 3), 6, 10)
    assert (new.eligible, new.isr_incarnations) == ((2,), ALL_LIVE)


def test_responsive_replica_is_preferred() -> None:
    assert elect_leader(LED_BY_2, incarnations(b1=1, b3=1), responsive={1}).leader == 1


def test_partition_without_a_live_isr_member_keeps_its_isr_and_has_no_leader() -> None:
    new = elect_leader(LED_BY_2, {4: 1})
    assert (new.leader, new.isr, new.leader_epoch) == (-1, (2, 1, 3), 6)
    assert elect_leader(new, {4: 1}) is new
    back = elect_leader(new, incarnations(b1=1), responsive={1})
    assert (back.leader, back.isr, back.leader_epoch) == (1, (1,), 7)


def test_replica_outside_the_isr_needs_an_unclean_election() -> None:
    partition = PartitionImage(0, -1, 5, (2,), (2, 1), isr_incarnations={2: 1})
    assert elect_leader(partition, {1: 4}) is partition
    assert not awaits_comparison(partition, {1: 4})
    assert awaits_comparison(partition, {1: 4}, unclean=True)
    assert not awaits_comparison(partition, {7: 1}, unclean=True)


def test_restarted_leader_gets_a_new_epoch() -> None:
    new = elect_leader(ALONE, incarnations(b1=1), restarted={1})
    assert (new.leader, new.isr, new.leader_epoch, new.partition_epoch) == (1, (1,), 6, 10)


def test_replica_that_stayed_up_is_preferred_to_a_restarted_leader() -> None:
    elected = elect_leader(LED_BY_2, ALL_LIVE, restarted={2})
    assert (elected.leader, elected.isr, elected.leader_epoch, elected.partition_epoch) == (
        3,
        (2, 1, 3),
        6,
        10,
    )
    elected = elect_leader(LED_BY_2, ALL_LIVE, restarted={2}, responsive={2})
    assert elected.leader == 2, "the others may be dead"


def test_damaged_replica_leaves_the_isr_when_another_member_responds() -> None:
    live = ALL_LIVE | {1: 2}
    assert elect_leader(LED_BY_2, live) is LED_BY_2
    assert has_deferred_shrink(LED_BY_2, live)
    elected = elect_leader(LED_BY_2, live, responsive={3})
    assert (elected.leader, elected.isr, elected.isr_incarnations) == (2, (2, 3), ALL_LIVE)
    assert not has_deferred_shrink(elected, live)


def test_isr_does_not_shrink_without_a_responsive_member() -> None:
    # The sessions expire one after another, and the ISR is unchanged.
    waiting = elect_leader(LED_BY_2, incarnations(b1=1, b3=1))
    assert (waiting.leader, waiting.isr) == (3, (2, 1, 3))
    waiting = elect_leader(waiting, incarnations(b1=1))
    assert (waiting.leader, waiting.isr) == (1, (2, 1, 3))
    # A replica that has lost data waits for the others.
    leaderless = elect_leader(waiting, incarnations(b1=2), responsive={1})
    assert (leaderless.leader, leaderless.isr) == (-1, (2, 1, 3))


def test_controlled_shutdown_elects_a_responsive_replica() -> None:
    elected = without_departing_broker(LED_BY_2, 2, ALL_LIVE, frozenset({1, 3}))
    assert (elected.leader, elected.isr, elected.leader_epoch) == (3, (1, 3), 6)
    assert without_departing_broker(LED_BY_2, 2, ALL_LIVE, frozenset({2})) is LED_BY_2, (
        "the others may be dead"
    )
    assert (
        without_departing_broker(LED_BY_2, 2, incarnations(b1=2, b2=1, b3=2), frozenset({1, 3})) is LED_BY_2
    )
    leaderless = LED_BY_2._replace(leader=-1)
    assert without_departing_broker(leaderless, 1, ALL_LIVE, frozenset({3})) is leaderless


def test_logs_are_compared_when_no_replica_is_trusted() -> None:
    live = incarnations(b1=2, b2=2, b3=2)
    waiting = elect_leader(LED_BY_2, incarnations(b1=2, b3=2), responsive={1, 3})
    assert (waiting.leader, waiting.isr, waiting.leader_epoch) == (-1, (2, 1, 3), 6)
    assert awaits_comparison(waiting, live)
    assert elect_leader(waiting, live, responsive={1, 2, 3}) is waiting
    chosen = with_sole_leader(waiting, 1, live)
    assert (chosen.leader, chosen.isr, chosen.leader_epoch, chosen.partition_epoch) == (1, (1,), 7, 11)
    assert chosen.isr_incarnations == {1: 2}


def test_only_replica_is_elected_at_once() -> None:
    elected = elect_leader(ALONE, incarnations(b1=2), restarted={1})
    assert (elected.leader, elected.leader_epoch) == (1, 6)
