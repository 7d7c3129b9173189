"""Tests of ElectLeaders requests (KIP-460) and automatic leader balancing."""

from __future__ import annotations

import re

import pytest

from pykbroker.core.cluster.image import BrokerImage, ClusterImage, PartitionImage, TopicImage
from pykbroker.core.controller.leader_election import Incarnations
from pykbroker.core.controller.partition_changes import (
    elect_requested_leader,
    imbalanced_partitions,
)
from pykbroker.errors import ApiError
from wire.errors import ErrorCode

ALIVE = {1: 1, 2: 1, 3: 1}


def test_preferred_election_elects_the_first_replica() -> None:
    before = PartitionImage(0, 2, 5, (2, 1), (1, 2, 3), 9, isr_incarnations={2: 1, 1: 1})
    assert elect_requested_leader(before, ALIVE, unclean=False) == before._replace(
        leader=1, leader_epoch=6, partition_epoch=10
    )


def test_unclean_election_leaves_the_choice_to_a_log_comparison() -> None:
    before = PartitionImage(0, -1, 5, (1,), (1, 2, 3), 9)
    assert elect_requested_leader(before, {2: 1, 3: 1}, unclean=True) is before


@pytest.mark.parametrize(
    ("leader", "isr", "unclean", "code"),
    [
        (1, (1, 2), False, ErrorCode.ELECTION_NOT_NEEDED),
        (2, (2, 3), False, ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE),
        (2, (2, 3), True, ErrorCode.ELECTION_NOT_NEEDED),
    ],
)
def test_impossible_or_unneeded_election_returns_its_error_code(
    leader: int, isr: tuple[int, ...], unclean: bool, code: ErrorCode
) -> None:
    with pytest.raises(ApiError) as refusal:
        elect_requested_leader(PartitionImage(0, leader, 5, isr, (1, 2, 3), 9), ALIVE, unclean)
    assert refusal.value.code == code


@pytest.mark.parametrize(
    ("isr", "live", "reason"),
    [
        ((2,), ALIVE, "is not in the ISR [2]"),
        ((1, 2), {2: 1}, "is offline"),
        (
            (1, 2),
            {1: 2, 2: 1},
            "may have lost records; the replica with the most complete log will be elected",
        ),
    ],
)
def test_preferred_election_error_states_the_reason(
    isr: tuple[int, ...], live: Incarnations, reason: str
) -> None:
    with pytest.raises(ApiError, match=re.escape(f"replica 1 {reason}.")):
        elect_requested_leader(
            PartitionImage(0, 2, 5, isr, (1, 2), 9, isr_incarnations=ALIVE), live, unclean=False
        )


def test_leaders_are_rebalanced_above_the_imbalance_percentage() -> None:
    def image(elsewhere: int) -> ClusterImage:
        rows = [PartitionImage(n, 2 if n < elsewhere else 1, 0, (1, 2), (1, 2)) for n in range(10)]
        brokers = {each: BrokerImage(each, 1, ()) for each in (1, 2)}
        return ClusterImage(brokers=brokers).with_topics([TopicImage("t", bytes(16), tuple(rows))])

    assert imbalanced_partitions(image(1), 10) == []
    assert imbalanced_partitions(image(2), 10) == [("t", 0), ("t", 1)]
    away = image(2)
    assert imbalanced_partitions(away._replace(brokers={2: away.brokers[2]}), 10) == []
