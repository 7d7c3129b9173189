"""Tests of the partition state after replicas have lost their logs."""

from __future__ import annotations

from pykbroker.core.cluster.image import PartitionImage
from pykbroker.core.controller.leader_election import awaits_comparison, elect_leader
from pykbroker.core.controller.partitions_without_logs import (
    with_recovered_log,
    without_incarnation,
    without_log,
)

PARTITION = PartitionImage(0, 1, 5, (1, 2), (1, 2, 3), partition_epoch=9, isr_incarnations={1: 1, 2: 1})


def test_leader_that_lost_its_log_leaves_the_isr_and_resigns() -> None:
    after = without_log(PARTITION, 1, 7, {})
    assert (after.leader, after.isr, after.leader_epoch, after.partition_epoch) == (-1, (2,), 6, 10)
    assert without_log(after, 1, 8, {}) is after
    elected = elect_leader(after, {1: 1, 2: 1})
    assert (elected.leader, elected.isr, dict(elected.lost)) == (2, (2,), {})


def test_trusted_leader_keeps_its_epoch_when_a_follower_loses_its_log() -> None:
    after = without_log(PARTITION, 2, 7, {1: 1})
    assert (after.leader, after.isr, after.leader_epoch, after.partition_epoch) == (1, (1,), 5, 10)
    assert without_log(PARTITION, 3, 7, {1: 1}) is PARTITION


def test_damaged_leader_resigns_when_a_follower_loses_its_log() -> None:
    after = without_log(PARTITION, 2, 7, {1: 2})
    assert (after.leader, after.isr, after.leader_epoch) == (-1, (1,), 6)


def test_replica_that_lost_its_log_is_no_longer_eligible() -> None:
    incarnations = {1: 1, 2: 1, 3: 1}
    alone = PARTITION._replace(isr=(1,), isr_incarnations=incarnations, eligible=(2, 3))
    for live in (incarnations, {}):  # with and without a live leader
        after = without_log(alone, 2, 7, live)
        assert after.partition_epoch == alone.partition_epoch + 1
        assert after.eligible == (3,)
        assert without_log(after, 3, 7, live).eligible == ()


def test_logs_are_compared_if_no_replica_has_a_recorded_incarnation() -> None:
    incarnations = {1: 1, 2: 1}
    one = without_incarnation(PARTITION, 1)
    assert without_incarnation(one, 1) is one
    assert elect_leader(one, incarnations).leader == 2
    assert awaits_comparison(elect_leader(without_incarnation(one, 2), incarnations), incarnations)


def test_isr_is_empty_after_its_last_member_loses_its_log() -> None:
    alone = PARTITION._replace(isr=(1,))
    waiting = without_log(alone, 1, 7, {})
    assert (waiting.leader, waiting.isr, waiting.lost) == (-1, (), {1: 7})
    assert elect_leader(waiting, {1: 1, 2: 1, 3: 1}) is waiting
    assert with_recovered_log(waiting, 1, 6) is waiting  # an older copy
    back = with_recovered_log(waiting, 1, 7)
    assert (back.isr, dict(back.lost)) == ((1,), {})
    assert awaits_comparison(waiting, {1: 1, 3: 1}, unclean=True)
    assert not awaits_comparison(waiting, {1: 1}, unclean=True), "the setting does not elect an empty disk"


def test_out_of_sync_replica_does_not_join_the_isr_when_its_disk_returns() -> None:
    waiting = without_log(without_log(PARTITION._replace(isr=(1,)), 1, 7, {}), 3, 4, {})
    assert with_recovered_log(waiting, 3, 4) is waiting


def test_partition_waits_even_if_all_replicas_lost_their_logs() -> None:
    state = PARTITION._replace(isr=(1,))
    for broker in (1, 2, 3):
        state = without_log(state, broker, 7, {})
    assert (state.leader, state.isr) == (-1, ())
    assert not awaits_comparison(state, {1: 1, 2: 1, 3: 1})
    assert awaits_comparison(state, {1: 1, 2: 1, 3: 1}, unclean=True)
    assert with_recovered_log(state, 1, 7).isr == (1,)


def test_only_replica_leaves_the_isr_until_its_log_returns() -> None:
    waiting = without_log(PartitionImage(0, 1, 5, (1,), (1,)), 1, 7, {})
    assert (waiting.leader, waiting.isr, waiting.lost) == (-1, (), {1: 7})
    assert elect_leader(waiting, {1: 1}) is waiting
    assert with_recovered_log(waiting, 1, 6) is waiting
    assert elect_leader(with_recovered_log(waiting, 1, 7), {1: 1}).leader == 1


def test_partition_that_never_had_a_leader_is_unchanged() -> None:
    new = PARTITION._replace(leader=-1, leader_epoch=0)
    assert without_log(new, 1, 7, {}) is new
