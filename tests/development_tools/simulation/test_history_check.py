"""Tests that the history checker reports each kind of anomaly and names the record."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.support.faults.history_check import ABORTED_END, History, describe_anomalies, value_of


def valid_history() -> History:
    """Return a history of four records, the third of which needed two attempts."""
    left = [(0, value_of(0, 1)), (1, value_of(1, 1)), (2, value_of(2, 2)), (3, value_of(3, 1))]
    return History("t-0", {each: each for each in range(4)}, {"a reader": left[:3]}, left)


def test_valid_history_has_no_anomalies() -> None:
    assert describe_anomalies(valid_history()) == []


def test_unacknowledged_record_may_be_present_or_absent() -> None:
    history = valid_history()
    del history.acknowledged[3]
    assert describe_anomalies(history) == []
    del history.left[3]
    assert describe_anomalies(history) == []


def lose(history: History) -> None:
    del history.left[3]


def abort(history: History) -> None:
    history.left[3] = (3, value_of(3, 1) + ABORTED_END)


def replace(history: History) -> None:
    history.read["a reader"][2] = (2, value_of(2, 1))


def read_uncommitted(history: History) -> None:
    history.read["a reader"].extend([history.left[3], (4, value_of(4, 1))])


def duplicate(history: History) -> None:
    history.left.append((4, value_of(3, 1)))


def swap(history: History) -> None:
    history.left[2:] = [(2, value_of(3, 1)), (3, value_of(2, 2))]
    history.acknowledged |= {2: 3, 3: 2}
    history.read.clear()


@pytest.mark.parametrize(
    ("damage", "found"),
    [
        (lose, "t-0: record 3 is lost: it was acknowledged at offset 3, but is not in the final log"),
        (abort, "t-0: record 3 was aborted, but the final reader read it at offset 3"),
        (
            replace,
            "t-0: record 2 was read before it was committed: a reader got 2.1 at offset 2, where the final log has 2.2",
        ),
        (
            read_uncommitted,
            "t-0: record 4 was read before it was committed: a reader got 4.1 at offset 4, where the final log has nothing",
        ),
        (duplicate, "t-0: record 3 is duplicated: the final reader got it at offsets 3 and 4"),
        (swap, "t-0: record 2 is out of order: the final reader got it at offset 3, after record 3"),
    ],
)
def test_anomaly_is_reported_with_its_record(damage: Callable[[History], None], found: str) -> None:
    history = valid_history()
    damage(history)
    assert describe_anomalies(history) == [found]
