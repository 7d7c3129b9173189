"""Choosing a partition's leader from the log ends that its replicas report."""

from __future__ import annotations

import pytest

from pykbroker.core.cluster.image import PartitionImage
from pykbroker.core.controller.log_choice import (
    NO_RECORD,
    UNKNOWN_EPOCH,
    awaited_replicas,
    choose_log,
    counted_end,
    log_end,
    possibly_diverging,
)

WAITING = PartitionImage(0, -1, 5, (1, 2, 3), (3, 1, 2))
ALONE = WAITING._replace(isr=(1,))


def test_higher_epoch_wins_over_a_longer_log() -> None:
    assert choose_log(WAITING, {1: (4, 90), 2: (5, 80), 3: (5, 70)}) == (2, 5, True)


def test_equal_logs_are_decided_by_replica_order() -> None:
    assert choose_log(WAITING, dict.fromkeys((1, 2, 3), (4, 90))) == (3, 4, True)


def test_choice_is_unclean_while_any_replica_has_not_reported() -> None:
    ends = {1: (4, 90), 3: (4, 10)}
    for partition in (WAITING, ALONE):
        assert choose_log(partition, ends) == (1, 4, False)
        assert awaited_replicas(partition, ends) == [2]
    assert choose_log(WAITING, {}) is None


def test_choice_is_unclean_if_the_last_candidate_has_lost_its_disk() -> None:
    lost = WAITING._replace(isr=(), lost={1: 7})
    assert choose_log(lost, {1: (UNKNOWN_EPOCH, 0), 2: (4, 90), 3: (4, 80)}) == (2, 4, False)


def test_partition_that_never_had_a_leader_waits_for_no_replica() -> None:
    new = WAITING._replace(leader_epoch=0)
    assert choose_log(new, {2: (UNKNOWN_EPOCH, 0)}) == (2, UNKNOWN_EPOCH, True)
    unreadable_state = new._replace(lost=dict.fromkeys(new.replicas, 0))
    assert awaited_replicas(unreadable_state, {2: (UNKNOWN_EPOCH, 0)}) == [1, 3]


def test_replica_with_an_unknown_epoch_is_compared_by_log_length() -> None:
    """An Apache Kafka broker reports no epoch. In the first case it has lost its disk, and in the second it has not."""
    assert choose_log(WAITING, {1: (UNKNOWN_EPOCH, 0), 2: (4, 90), 3: (4, 80)}) == (2, 4, True)
    assert choose_log(WAITING, {1: (UNKNOWN_EPOCH, 95), 2: (4, 90), 3: (4, 80)}) == (1, 4, True)


def test_replica_that_is_no_candidate_counts_only_if_all_epochs_are_known() -> None:
    assert choose_log(ALONE, {1: (4, 90), 2: (4, 95), 3: (3, 99)}) == (2, 4, True)
    assert choose_log(ALONE, {1: (UNKNOWN_EPOCH, 90), 2: (4, 95)}) == (1, 4, True)
    assert choose_log(ALONE, {2: (UNKNOWN_EPOCH, 95), 3: (4, 90)}) == (2, 4, False)


def test_only_logs_with_a_later_epoch_than_every_candidate_may_diverge() -> None:
    ends = {1: (4, 90), 2: (5, 80), 3: (4, 95)}
    assert possibly_diverging(ALONE, ends) == {2: (4, 90)}
    assert possibly_diverging(ALONE._replace(eligible=(2,)), ends) == {}
    assert possibly_diverging(ALONE._replace(lost={1: 7}), ends) == {}
    assert possibly_diverging(ALONE, ends | {1: (UNKNOWN_EPOCH, 0)}) == {}


@pytest.mark.parametrize(
    ("epoch_end", "counted"),
    [((4, 90), (5, 99)), ((4, 95), (5, 99)), ((4, 89), (4, 89)), ((3, 95), (3, 95))],
    ids=["same end", "longer", "shorter", "lacks the epoch"],
)
def test_log_counts_in_full_only_if_it_contains_the_best_candidate(
    epoch_end: tuple[int, int], counted: tuple[int, int]
) -> None:
    assert counted_end(reported=(5, 99), required=(4, 90), epoch_end=epoch_end) == counted


def test_epoch_minus_one_of_a_kafka_broker_is_not_taken_for_an_old_epoch() -> None:
    assert choose_log(WAITING, {1: (-1, 95), 2: (4, 90), 3: (4, 80)}).leader == 1


@pytest.mark.parametrize(
    ("epoch", "start", "end", "reported"),
    [(4, 0, 90, 4), (4, 90, 90, 4), (-1, 90, 90, NO_RECORD), (-1, 80, 90, -1), (-1, 0, 0, -1)],
)
def test_log_without_records_differs_from_one_that_cannot_tell_its_epoch(
    epoch: int, start: int, end: int, reported: int
) -> None:
    assert log_end(epoch, start, end) == (reported, end)


def test_emptied_candidate_loses_to_a_longer_log_that_is_no_candidate() -> None:
    assert choose_log(ALONE, {1: (NO_RECORD, 50), 2: (4, 150), 3: (4, 50)}) == (2, 4, True)


def test_emptied_log_beats_an_outdated_log() -> None:
    assert choose_log(WAITING, {1: (NO_RECORD, 100), 2: (4, 90), 3: (3, 120)}) == (1, 4, True)


def test_log_with_records_beats_an_emptied_log_of_the_same_length() -> None:
    assert choose_log(WAITING, {1: (4, 90), 2: (NO_RECORD, 90), 3: (NO_RECORD, 90)}) == (1, 4, True)


def test_emptied_logs_are_compared_by_end_offset() -> None:
    ends = {1: (NO_RECORD, 90), 2: (NO_RECORD, 95), 3: (UNKNOWN_EPOCH, 0)}
    assert choose_log(WAITING, ends) == (2, UNKNOWN_EPOCH, True)
