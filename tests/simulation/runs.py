"""Run a plan, record its outcome, and shrink a plan that fails."""

from __future__ import annotations

import logging
import re
import time
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from tests.simulation.plans import Plan
from tests.simulation.simulation import Simulation
from tests.simulation.timeline import Story

FAILED = "FAILED"  # in the line of a seed


@dataclass(frozen=True)
class Outcome:
    """failure: the reason, None if all was right. run: the fingerprint."""

    plan: Plan
    acknowledged: int
    run: str
    took_s: float
    failure: str | None = None

    def __str__(self) -> str:
        if self.failure is not None:
            return f"seed {self.plan.seed} {FAILED}, run {self.run}: {self.failure}"
        return f"seed {self.plan.seed}: {self.acknowledged} acknowledged, {self.took_s:.1f} s, run {self.run}"


def outcome(plan: Plan, story: Story | None = None) -> Outcome:
    """story: hears all."""
    simulation = Simulation(plan, (story or Story()).tell)
    acknowledged, failure, began = 0, None, time.process_time()
    with heard_by(story):
        try:
            acknowledged = simulation.run()
        except Exception as error:
            failure = reason(error)
    return Outcome(plan, acknowledged, simulation.fingerprint, time.process_time() - began, failure)


def reason(error: BaseException) -> str:
    """What a checker says, whole; of anything else the place, too."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    if isinstance(error, AssertionError) and str(error):
        return str(error)
    return "".join(traceback.format_exception(error)[-3:]).strip()


@contextmanager
def heard_by(story: Story | None) -> Iterator[None]:
    """Brokers log to it, or to nobody."""
    root = logging.getLogger()
    before = root.level, root.handlers[:]
    root.handlers[:] = [story or logging.NullHandler()]
    root.setLevel(logging.INFO if story else logging.CRITICAL)
    try:
        yield
    finally:
        root.level, root.handlers[:] = before


def shortest(failed: Outcome) -> Plan:
    """One that fails in the same way, and from which nothing can be left out."""
    plan = failed.plan
    for part in (*plan.clients, *(str(each.number) for each in plan.troubles)):
        less = plan.without(part)
        if manner(outcome(less).failure) == manner(failed.failure):
            plan = less
    return plan


def manner(failure: str | None) -> str | None:
    """How its first sentence begins, whichever record or broker it names."""
    return None if failure is None else re.sub(r"\d+", "", failure)[:25]
