"""What becomes of a partition whose replicas have lost their logs."""

from __future__ import annotations

from pykbroker.core.cluster.image import EligibleLeaders, PartitionImage
from pykbroker.core.controller.eligible_leaders import electable_replicas
from pykbroker.core.controller.leader_election import awaits_comparison, elect_leader
from pykbroker.core.controller.partition_changes import elect_preferred_or_unclean_leader
from pykbroker.core.controller.partitions_without_logs import (
    with_recovered_log,
    without_incarnation,
    without_log,
)

PARTITION = PartitionImage(0, 1, 5, (1, 2), (1, 2, 3), partition_epoch=9, isr_incarnations={1: 1, 2: 1})


def test_it_leaves_the_isr_and_leads_no_longer() -> None:
    now = without_log(PARTITION, 1, 7, {})
    assert (now.leader, now.isr, now.leader_epoch, now.partition_epoch) == (-1, (2,), 6, 10)
    assert without_log(now, 1, 8, {}) is now
    led = elect_leader(now, {1: 1, 2: 1})
    assert (led.leader, led.isr, dict(led.lost)) == (2, (2,), {})


def test_a_leader_that_lives_keeps_its_epoch() -> None:
    now = without_log(PARTITION, 2, 7, {1: 1})
    assert (now.leader, now.isr, now.leader_epoch, now.partition_epoch) == (1, (1,), 5, 10)
    assert without_log(PARTITION, 3, 7, {1: 1}) is PARTITION


def test_a_leader_that_has_lost_something_does_not_lead_on() -> None:
    now = without_log(PARTITION, 2, 7, {1: 2})
    assert (now.leader, now.isr, now.leader_epoch) == (-1, (1,), 6)


def test_who_has_lost_one_log_may_not_lead_it_though_the_others_live_on() -> None:
    lives = {1: 1, 2: 1, 3: 1}
    alone = PARTITION._replace(isr=(1,), isr_incarnations={1: 1}, eligible=EligibleLeaders({2: 1, 3: 1}, 0))
    for there in (lives, {}):  # whether or not the last one in sync leads
        now = without_log(alone, 2, 7, there)
        assert now.partition_epoch == alone.partition_epoch + 1
        assert electable_replicas(now, lives, 0) == (3,)
        assert electable_replicas(without_log(now, 3, 7, there), lives, 0) == ()


def test_logs_that_may_never_have_been_made_are_compared() -> None:
    lives = {1: 1, 2: 1}
    one = without_incarnation(PARTITION, 1)
    assert without_incarnation(one, 1) is one
    assert elect_leader(one, lives).leader == 2
    assert awaits_comparison(elect_leader(without_incarnation(one, 2), lives), lives)


def test_the_last_in_sync_leaves_nobody() -> None:
    alone = PARTITION._replace(isr=(1,))
    waiting = without_log(alone, 1, 7, {})
    assert (waiting.leader, waiting.isr, waiting.lost) == (-1, (), {1: 7})
    assert elect_leader(waiting, {1: 1, 2: 1, 3: 1}) is waiting
    assert with_recovered_log(waiting, 1, 6) is waiting  # an older copy
    back = with_recovered_log(waiting, 1, 7)
    assert (back.isr, dict(back.lost)) == ((1,), {})
    assert elect_preferred_or_unclean_leader(waiting, {1: 1, 3: 1}, unclean=True).leader == 3
    assert elect_preferred_or_unclean_leader(waiting, {1: 1}, unclean=True).leader == 1


def test_when_all_have_lost_it_there_is_nothing_to_wait_for() -> None:
    state = PARTITION._replace(isr=(1,))
    for broker in (1, 2, 3):
        state = without_log(state, broker, 7, {})
    assert (state.leader, state.isr) == (-1, (1, 2, 3))


def test_a_single_replica_and_one_that_was_never_led_stay_as_they_are() -> None:
    for same in (PARTITION._replace(isr=(1,), replicas=(1,)), PARTITION._replace(leader=-1, leader_epoch=0)):
        assert without_log(same, 1, 7, {}) is same
