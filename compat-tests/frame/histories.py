"""Seeded histories of valid requests, which a small model checks step by step.

A model has very few names, so that the steps of a history interact. A step refers to them by number, and each new model
has new names, so that a history can be repeated. After a failure, steps are removed for as long as the rest still fails.
"""

from __future__ import annotations

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing
from random import Random
from typing import Any, NamedTuple

from pykbroker_conformance.frame.kafka import Kafka
from pykbroker_conformance.frame.polling import eventually
from pykbroker_conformance.frame.report.results import HISTORY_HEADING

SETTLE_TIMEOUT_S = 10.0
SHRINK_SETTLE_TIMEOUT_S = 0.3
SHRINK_TIME_S = 10.0


class Step(NamedTuple):
    """A call of the model's method `action`."""

    action: str
    arguments: Mapping[str, Any]

    def __str__(self) -> str:
        return f"{self.action}({', '.join(f'{name}={value}' for name, value in self.arguments.items())})"


class Mismatch(AssertionError):
    """The broker and the model differ. `api` is the request that showed it."""

    def __init__(self, api: str, text: str) -> None:
        super().__init__(text)
        self.api = api


class Model(ABC):
    """The expected state of some resources. Each action sends a request, checks its response and updates the state."""

    def __init__(self, kafka: Kafka) -> None:
        self.kafka = kafka
        self.settle_timeout_s = SETTLE_TIMEOUT_S

    @classmethod
    @abstractmethod
    def random_step(cls, rng: Random) -> Step:
        """Return a step that is valid in every state."""

    @abstractmethod
    def check_state(self) -> None:
        """Read the state from the broker, and raise Mismatch unless it is the expected one."""

    @abstractmethod
    def close(self) -> None:
        """Remove what the cleanup after the run would not."""

    def finish(self) -> None:  # noqa: B027
        """Check the state that `check_state` cannot read without changing it."""

    def apply(self, step: Step) -> None:
        getattr(self, step.action)(**step.arguments)
        self.wait_for_state()

    def wait_for_state(self) -> None:
        """Wait for the expected state, because a broker may apply a change shortly after its response."""

        def has_state() -> bool:
            self.check_state()
            return True

        eventually(has_state, self.settle_timeout_s, every_s=0.005)


def expect(api: str, what: str, actual: object, expected: object) -> None:
    """Raise Mismatch if the values differ. Of two dictionaries, the message has only the first differing entry."""
    if actual == expected:
        return
    if isinstance(actual, dict) and isinstance(expected, dict):
        for key in (*expected, *actual):
            expect(api, f"{what} {key}", actual.get(key, "missing"), expected.get(key, "missing"))
    raise Mismatch(api, f"{what} is {actual} instead of {expected}")


def random_history(kind: type[Model], seed: int, length: int) -> list[Step]:
    rng = Random(f"{kind.__name__} {seed}")
    return [kind.random_step(rng) for _ in range(length)]


def check_history(kafka: Kafka, kind: type[Model], seed: int, length: int) -> None:
    """Run the history of this seed, or raise Mismatch with the shortest part of it that fails."""

    def run(steps: Sequence[Step], settle_timeout_s: float = SHRINK_SETTLE_TIMEOUT_S) -> Failure | None:
        with closing(kind(kafka)) as model:
            model.settle_timeout_s = settle_timeout_s
            return _first_failure(model, steps)

    failure = run([*random_history(kind, seed, length), Step("finish", {})], SETTLE_TIMEOUT_S)
    if failure is None:
        return
    failure = shortest(failure, run)
    kafka.trace.exchanges.clear()
    kafka.trace.exchanges.extend(failure.exchanges)
    lines = [f"{number}. {step}" for number, step in enumerate(failure.steps, 1)]
    raise Mismatch(failure.error.api, "\n".join([f"{failure.error}{HISTORY_HEADING}", *lines]))


class Failure(NamedTuple):
    """The steps up to the one that failed, and the last exchanges."""

    steps: Sequence[Step]
    error: Mismatch
    exchanges: Sequence[Any] = ()


def _first_failure(model: Model, steps: Sequence[Step]) -> Failure | None:
    for count, step in enumerate(steps, 1):
        try:
            model.apply(step)
        except Mismatch as error:
            return Failure(steps[:count], error, list(model.kafka.trace.exchanges))
    return None


def shortest(failure: Failure, run: Callable[[Sequence[Step]], Failure | None]) -> Failure:
    """Remove steps, and entries of their requests, while the rest fails in the same API and time remains."""
    deadline = time.monotonic() + SHRINK_TIME_S
    while True:
        for candidate in _shorter_histories(failure.steps):
            if time.monotonic() > deadline:
                return failure
            smaller = run(candidate)
            if smaller is not None and smaller.error.api == failure.error.api:
                failure = smaller
                break
        else:
            return failure


def _shorter_histories(steps: Sequence[Step]) -> Iterator[list[Step]]:
    size = len(steps) - 1
    while size > 0:
        for start in range(0, len(steps) - size + 1, size):
            yield [*steps[:start], *steps[start + size :]]
        size //= 2
    for index, step in enumerate(steps):
        for smaller in _smaller_steps(step):
            yield [*steps[:index], smaller, *steps[index + 1 :]]


def _smaller_steps(step: Step) -> Iterator[Step]:
    """Yield the step without each entry of its list arguments. Each list keeps one entry."""
    for name, entries in step.arguments.items():
        if isinstance(entries, list) and len(entries) > 1:
            for index in range(len(entries)):
                yield Step(step.action, {**step.arguments, name: entries[:index] + entries[index + 1 :]})
