"""Tests of the pauses with which a background thread shares the GIL."""

from __future__ import annotations

import pytest

from pykbroker.base.machine.gil_share import MAX_PAUSE_S, GilShare


@pytest.mark.parametrize(
    ("work_s", "other_work_s", "pause_s"),
    [
        pytest.param(0.001, 1, 0, id="within a slice"),
        pytest.param(0.01, 0, 0, id="idle process"),
        pytest.param(0.01, -0.01, 0, id="coarse clocks"),
        pytest.param(0.01, 0.001, 0.004, id="light load"),
        pytest.param(0.01, 1, 0.013, id="heavy load"),
        pytest.param(10, 10, MAX_PAUSE_S, id="long slice"),
    ],
)
def test_pause_follows_the_work_of_other_threads(work_s: float, other_work_s: float, pause_s: float) -> None:
    share = GilShare()
    assert share.pause_s(5, 100) == 0
    times = 5 + work_s, 100 + work_s + other_work_s
    assert share.pause_s(*times) == pytest.approx(pause_s)
    assert share.pause_s(*times) == 0
