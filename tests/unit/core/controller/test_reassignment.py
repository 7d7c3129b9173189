"""Tests of partition reassignment (KIP-455)."""

from __future__ import annotations

from contextlib import nullcontext
from itertools import product

import pytest

from pykbroker.core.cluster.image import BrokerImage, ClusterImage, PartitionImage, TopicImage
from pykbroker.core.controller.assignment import Replicas
from pykbroker.core.controller.reassignment import (
    check_target,
    maybe_complete_reassignment,
    plan_reassignment,
)
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

ALIVE = dict.fromkeys(range(1, 6), 1)


def cluster(partition: PartitionImage) -> ClusterImage:
    brokers = {each: BrokerImage(each, 1, (), incarnation=incarnation) for each, incarnation in ALIVE.items()}
    return ClusterImage(brokers=brokers).with_topics([TopicImage("t", bytes(16), (partition,))])


def partition(replicas: Replicas, isr: Replicas | None = None, leader: int | None = None) -> PartitionImage:
    isr = replicas if isr is None else isr
    return PartitionImage(
        0, isr[0] if leader is None else leader, 5, isr, replicas, 9, isr_incarnations=ALIVE
    )


def reassign(before: PartitionImage, target: Replicas | None, resize: bool = True) -> PartitionImage:
    return plan_reassignment(cluster(before), "t", 0, target, resize, ALIVE)


def test_reassignment_adds_the_target_replicas_and_then_removes_the_old_ones() -> None:
    moving = reassign(partition((1, 2)), (2, 3))
    assert moving == PartitionImage(
        0, 1, 6, (1, 2), (2, 3, 1), 10, adding=(3,), removing=(1,), isr_incarnations=ALIVE
    )
    assert maybe_complete_reassignment(moving, ALIVE, ALIVE) is moving
    in_sync = moving._replace(isr=(1, 2, 3), partition_epoch=11)
    assert maybe_complete_reassignment(in_sync, ALIVE, ALIVE) == PartitionImage(
        0, 2, 7, (2, 3), (2, 3), 12, isr_incarnations=ALIVE
    )


def test_leader_is_kept_if_it_is_a_target_replica() -> None:
    in_sync = reassign(partition((1, 2)), (3, 1))._replace(isr=(1, 2, 3))
    assert maybe_complete_reassignment(in_sync, ALIVE, ALIVE).leader == 1


def test_reassignment_without_new_replicas_completes_when_the_targets_respond() -> None:
    fewer = reassign(partition((1, 2, 3)), (3, 1))
    assert maybe_complete_reassignment(fewer, ALIVE, {1}) is fewer
    assert maybe_complete_reassignment(fewer, ALIVE, {1, 3}) == PartitionImage(
        0, 1, 7, (1, 3), (3, 1), 11, isr_incarnations=ALIVE
    )
    reordered = reassign(partition((1, 2, 3)), (3, 2, 1))
    assert reordered == PartitionImage(0, 1, 6, (1, 2, 3), (3, 2, 1), 10, isr_incarnations=ALIVE)


def test_sole_replica_is_recorded_as_trusted_when_replicas_are_added() -> None:
    # The state of a single replica stores no incarnation.
    alone = partition((1,))._replace(isr_incarnations={})
    assert reassign(alone, (2, 3)).isr_incarnations == {1: ALIVE[1]}


def test_reassignment_to_the_current_target_changes_nothing() -> None:
    still = partition((1, 2))
    assert reassign(still, (1, 2)) is still
    moving = reassign(still, (3, 2))
    assert reassign(moving, (3, 2)) is moving


def test_reassignment_can_be_redirected_and_cancelled() -> None:
    moving = reassign(partition((1, 2)), (3, 2))._replace(isr=(1, 2))
    redirected = reassign(moving, (2, 4))
    assert (redirected.replicas, redirected.adding, redirected.removing) == ((2, 4, 1), (4,), (1,))
    cancelled = reassign(redirected, None)
    assert (cancelled.replicas, cancelled.adding, cancelled.removing, cancelled.isr) == (
        (2, 1),
        (),
        (),
        (1, 2),
    )
    assert cancelled.partition_epoch == redirected.partition_epoch + 1


def test_cancellation_elects_a_new_leader_if_an_added_replica_leads() -> None:
    moving = reassign(partition((1, 2)), (3, 4))._replace(isr=(2, 3), leader=3)
    cancelled = reassign(moving, None)
    assert (cancelled.leader, cancelled.isr) == (2, (2,))


@pytest.mark.parametrize(
    ("target", "resize", "code"),
    [
        ((), True, ErrorCode.INVALID_REPLICA_ASSIGNMENT),
        ((2, 2), True, ErrorCode.INVALID_REPLICA_ASSIGNMENT),
        ((-1, 2), True, ErrorCode.INVALID_REPLICA_ASSIGNMENT),
        ((1, 9), True, ErrorCode.INVALID_REPLICA_ASSIGNMENT),
        ((1, 2, 3), False, ErrorCode.INVALID_REPLICATION_FACTOR),
        (None, True, ErrorCode.NO_REASSIGNMENT_IN_PROGRESS),
    ],
)
def test_invalid_reassignment_is_rejected(target: Replicas | None, resize: bool, code: ErrorCode) -> None:
    with pytest.raises(ApiError) as refusal:
        reassign(partition((1, 2)), target, resize)
    assert refusal.value.code == code


def test_cancellation_is_rejected_if_only_added_replicas_are_in_sync() -> None:
    moving = reassign(partition((1, 2)), (3, 4))._replace(isr=(3,), leader=3)
    with pytest.raises(ApiError) as refusal:
        reassign(moving, None)
    assert refusal.value.code == ErrorCode.INVALID_REPLICA_ASSIGNMENT


def test_reassignment_waits_while_no_target_replica_is_alive() -> None:
    moving = reassign(partition((1, 2)), (3, 4))._replace(isr=(1, 3, 4))
    assert maybe_complete_reassignment(moving, {1: 1, 2: 1}, {1, 2}) is moving


def test_reassignment_waits_while_a_removed_replica_may_have_the_only_complete_log() -> None:
    """The logs may not have been compared since a power cut, or a target replica may have lost data."""
    without_leader = reassign(partition((1, 2, 3), leader=-1), (1, 2))
    assert maybe_complete_reassignment(without_leader, ALIVE, ALIVE) is without_leader
    moving = reassign(partition((1, 2, 3)), (1, 2))
    assert maybe_complete_reassignment(moving, ALIVE | {2: 2}, ALIVE) is moving
    assert maybe_complete_reassignment(moving, ALIVE, ALIVE).replicas == (1, 2)


@pytest.mark.parametrize(
    ("target", "completes"), [((1, 2, 3, 4), True), ((2, 3, 4), True), ((3, 4, 5), True), ((3, 4), False)]
)
def test_out_of_sync_replica_that_stays_blocks_only_a_lower_replication_factor(
    target: Replicas, completes: bool
) -> None:
    moving = reassign(partition((1, 2, 3), isr=(1, 2)), target)
    assert maybe_complete_reassignment(moving, ALIVE, ALIVE) is moving
    added = moving._replace(isr=(1, 2, *moving.adding))
    completed = maybe_complete_reassignment(added, ALIVE, ALIVE.keys() - {3})
    assert completed.replicas == (target if completes else moving.replicas)
    assert len(completed.isr) >= 2


def test_reassignment_of_an_unknown_partition_is_rejected() -> None:
    with pytest.raises(ApiError) as caught:
        plan_reassignment(cluster(partition((1, 2))), "t", 1, (2, 3), True, ALIVE)
    assert caught.value.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def test_target_is_valid_exactly_if_it_lists_distinct_live_or_original_replicas() -> None:
    image = ClusterImage(brokers={each: BrokerImage(each, 1, ()) for each in (0, 1)})
    for original, length in product(((0,), (2,)), range(5)):
        for target in product(range(-1, 4), repeat=length):
            is_valid = 0 < length == len({*target} & {0, 1, *original})
            with nullcontext() if is_valid else pytest.raises(ApiError, match="INVALID_REPLICA_ASSIGNMENT"):
                check_target(image, target, original, current=original)


def with_first_target_in_sync():
    """Return a move from broker 1 to the brokers 2 and 3, of which 2 has caught up."""
    return reassign(partition((1,)), (2, 3))._replace(isr=(1, 2), isr_incarnations=ALIVE)


def with_brokers(image, *changed, **fields):
    return image._replace(
        brokers={**image.brokers, **{each: image.brokers[each]._replace(**fields) for each in changed}}
    )


def test_cancellation_does_not_trust_a_leader_that_has_registered_after_a_power_cut():
    """The image can show the new registration before the controller has replaced that leader."""
    image = with_brokers(cluster(with_first_target_in_sync()), 1, incarnation=2)
    with pytest.raises(ApiError, match=r"The replicas \[2, 3\] may be the only ones"):
        plan_reassignment(image, "t", 0, None, True, ALIVE)


@pytest.mark.parametrize("target", [None, (4,)], ids=["cancelled", "changed"])
def test_only_intact_replica_is_not_dropped(target):
    image = with_brokers(cluster(with_first_target_in_sync()), 1, damaged={("t", 0): range(1)})
    with pytest.raises(ApiError, match="is not marked as damaged"):
        plan_reassignment(image, "t", 0, target, True, ALIVE)


@pytest.mark.parametrize("damaged", [(2,), (1, 2)])
def test_damaged_added_replica_can_be_dropped(damaged):
    image = with_brokers(cluster(with_first_target_in_sync()), *damaged, damaged={("t", 0): range(1)})
    assert plan_reassignment(image, "t", 0, None, True, ALIVE).replicas == (1,)


@pytest.mark.parametrize(("responsive", "is_refused"), [({1}, False), ({2, 3, 4}, True)])
def test_response_of_a_damaged_replica_does_not_let_an_intact_one_be_dropped(responsive, is_refused):
    moving = reassign(partition((1, 2)), (3, 4))._replace(isr=(1, 2, 3))
    image = with_brokers(cluster(moving), 2, damaged={("t", 0): range(1)})
    with pytest.raises(ApiError, match="may be the only ones") if is_refused else nullcontext():
        assert plan_reassignment(image, "t", 0, None, True, responsive).replicas == (1, 2)


def test_change_that_keeps_the_added_replicas_needs_no_response():
    image = cluster(with_first_target_in_sync())
    assert plan_reassignment(image, "t", 0, (2, 3, 4), True, responsive=()).adding == (2, 3, 4)
