"""Tests of the group histories, with pykbroker on both sides."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from pykbroker_conformance.harness.process import PykbrokerProcess
from tests.programs.differential.classic_histories import ClassicSide, MixedHistory
from tests.programs.differential.histories import History, Side, compare


@pytest.fixture(scope="module")
def pykbroker() -> Iterator[str]:
    with PykbrokerProcess() as broker:
        yield broker.bootstrap


@pytest.mark.slower
def test_consumer_group_histories_match_on_the_same_broker(pykbroker: str) -> None:
    steps, differing = compare(pykbroker, pykbroker, 8, seed=1, side_class=Side)
    assert steps > 100
    assert [history.results[-1] for history in differing] == []


@pytest.mark.slower
def test_mixed_protocol_histories_match_on_the_same_broker(pykbroker: str) -> None:
    steps, differing = compare(
        pykbroker, pykbroker, 2, seed=1, side_class=ClassicSide, history_class=MixedHistory
    )
    assert steps > 40
    assert [history.results[-1] for history in differing] == []


def test_member_missing_on_one_side_is_a_difference(pykbroker: str) -> None:
    with Side(pykbroker, "left") as left, Side(pykbroker, "right") as right:
        history = History((left, right), "seed")
        right.leave("warm-up", -1)
        history.run_on_both("the group is described", Side.describe)
    assert history.differs
    assert not history.differs_by_assignor_choice
