"""The shortest history of a failure, the comparison of every field, and the lock for cases that run alone."""

from __future__ import annotations

import sys
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest

from pykbroker_conformance.frame import histories, make
from pykbroker_conformance.frame.every_field import ANY, assert_fields
from pykbroker_conformance.frame.exchanges import Trace
from pykbroker_conformance.frame.histories import Mismatch, Model, Step, check_history, expect
from pykbroker_conformance.frame.turns import turn
from wire.messages.list_offsets import ListOffsetsResponse


class ForgetfulSet(Model):
    """A set that cannot remove a number that was added twice."""

    def __init__(self, kafka: Any) -> None:
        super().__init__(kafka)
        self.stored: list[int] = []
        self.expected: set[int] = set()

    @classmethod
    def random_step(cls, rng: Random) -> Step:
        return Step(rng.choice(("add", "add", "remove")), {"numbers": rng.sample(range(9), 2)})

    def add(self, numbers: list[int]) -> None:
        self.stored += numbers
        self.expected.update(numbers)

    def remove(self, numbers: list[int]) -> None:
        for number in self.expected.intersection(numbers):
            self.stored.remove(number)
        self.expected.difference_update(numbers)
        expect("Remove", "the set", set(self.stored), self.expected)

    def check_state(self) -> None:
        pass

    def close(self) -> None:
        pass


@pytest.mark.parametrize("seed", range(5))
def test_failure_shows_the_shortest_history(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(histories, "SHRINK_TIME_S", float("inf"))
    steps = r"1\. add\(numbers=\[(\d)\]\)\n2\. add\(numbers=\[\1\]\)\n3\. remove\(numbers=\[\1\]\)$"
    with pytest.raises(Mismatch, match=f"after this history:\n{steps}"):
        check_history(SimpleNamespace(trace=Trace()), ForgetfulSet, seed, 60)


def test_field_that_a_case_does_not_name_must_have_its_default() -> None:
    row = {"offset": 3, "leader_epoch": 7}
    response = make(ListOffsetsResponse, {"topics": [{"name": "t", "partitions": [row]}]})
    expected = [{"name": ANY, "partitions": [{"offset": 3}]}]
    assert_fields(response, 3, topics=expected)  # This version has no leader epoch.
    with pytest.raises(Mismatch, match=r"topics\[0\].partitions\[0\].leader_epoch is 7 instead of -1"):
        assert_fields(response, 4, topics=expected)


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no flock")
@pytest.mark.parametrize("is_alone", [False, True])
def test_only_a_check_that_runs_alone_excludes_all_others(tmp_path: Path, is_alone: bool) -> None:
    import fcntl

    def can_lock(kind: int) -> bool:
        with open(tmp_path / "running.lock") as file:
            try:
                fcntl.flock(file, kind | fcntl.LOCK_NB)
            except BlockingIOError:
                return False
        return True

    with turn(tmp_path, is_alone):
        assert (can_lock(fcntl.LOCK_SH), can_lock(fcntl.LOCK_EX)) == (not is_alone, False)
    assert can_lock(fcntl.LOCK_EX)
