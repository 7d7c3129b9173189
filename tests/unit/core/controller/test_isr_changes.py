"""Tests of the controller's validation of AlterPartition requests (KIP-497, KIP-903)."""

from __future__ import annotations

from typing import Any

import pytest

from pykbroker.core.cluster.image import BrokerImage, ClusterImage, PartitionImage, TopicImage
from pykbroker.core.controller.isr_changes import IsrChange, apply_isr_change
from pykbroker.core.controller.partition_changes import diff_partitions, with_newer_states
from wire.errors import ErrorCode

ACTIVE = {each: BrokerImage(each, 10 * each, (), incarnation=7) for each in (1, 2, 3)}
PARTITION = PartitionImage(0, 1, 5, (1, 2), (1, 2, 3, 4), 9, isr_incarnations={1: 7, 2: 7})
TOPIC = TopicImage("t", bytes(16), (PARTITION,))
EXPAND = IsrChange(5, 9, (1, 2, 3), {3: 30})


@pytest.mark.parametrize("broker_epochs", [{3: 30}, {}])
def test_expansion_bumps_the_partition_epoch_and_can_be_retried(broker_epochs: dict[int, int]) -> None:
    change = EXPAND._replace(broker_epochs=broker_epochs)
    after = PARTITION._replace(isr=(1, 2, 3), partition_epoch=10, isr_incarnations={1: 7, 2: 7, 3: 7})
    assert apply_isr_change(ACTIVE, TOPIC, 0, 1, change) == after
    assert apply_isr_change(ACTIVE, TOPIC._replace(partitions=(after,)), 0, 1, change) is after


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"leader_epoch": 4}, ErrorCode.FENCED_LEADER_EPOCH),
        ({"leader_epoch": 6}, ErrorCode.NOT_CONTROLLER),
        ({"partition_epoch": 10}, ErrorCode.NOT_CONTROLLER),
        ({"partition_epoch": 8}, ErrorCode.INVALID_UPDATE_VERSION),
        ({"partition_epoch": 7, "isr": (1, 2)}, ErrorCode.INVALID_UPDATE_VERSION),
        ({"isr": (2,)}, ErrorCode.INVALID_REQUEST),
        ({"isr": (1, 5)}, ErrorCode.INVALID_REQUEST),
        ({"isr": (1, 4)}, ErrorCode.INELIGIBLE_REPLICA),
        ({"broker_epochs": {3: 29}}, ErrorCode.INELIGIBLE_REPLICA),
    ],
    ids=str,
)
def test_stale_or_invalid_change_is_rejected(fields: dict[str, Any], error: ErrorCode) -> None:
    assert apply_isr_change(ACTIVE, TOPIC, 0, 1, EXPAND._replace(**fields)) is error


def test_change_for_an_unknown_partition_or_from_a_follower_is_rejected() -> None:
    assert apply_isr_change(ACTIVE, None, 0, 1, EXPAND) is ErrorCode.UNKNOWN_TOPIC_ID
    for index in (-1, 1):
        assert apply_isr_change(ACTIVE, TOPIC, index, 1, EXPAND) is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert apply_isr_change(ACTIVE, TOPIC, 0, 2, EXPAND) is ErrorCode.INVALID_REQUEST


def test_only_a_later_partition_epoch_replaces_a_state() -> None:
    image = ClusterImage().with_topics([TOPIC._replace(partitions=(PARTITION, PARTITION._replace(index=1)))])
    for epoch in (8, 9):
        stale = PARTITION._replace(isr=(1,), partition_epoch=epoch)
        assert with_newer_states(image, {("t", 0): stale, ("deleted", 0): stale}) is image
    newer = PARTITION._replace(isr=(1,), partition_epoch=10)
    assert diff_partitions(image, with_newer_states(image, {("t", 0): newer})) == {"t": [newer]}
