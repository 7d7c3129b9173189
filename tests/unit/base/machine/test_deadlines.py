"""The queue of deadlines behind the timer of delayed operations."""

import math

from pykbroker.base.machine.deadlines import GROUP_S, MAX_EXACT_WAIT_S, MAX_EXTRA_ENDS, Deadlines
from tests.support.seeds import seeded_random


def drain(deadlines):
    """Return when each item is due."""
    due = {}
    while (now := deadlines.next_due()) < math.inf:
        assert not deadlines.pop_due(now - 1e-9)
        due |= dict.fromkeys(deadlines.pop_due(now), now)
    return due


def test_no_item_is_early_and_short_waits_are_exact():
    rng = seeded_random(0)
    deadlines = Deadlines()
    waits = {1 + rng.random(): rng.choice((0.001, 0.1, 0.5, 0.5)) for _ in range(1000)}
    for deadline, wait in waits.items():
        deadlines.add(deadline, deadline, now=deadline - wait)
    for deadline in rng.sample(list(waits), 300):
        deadlines.discard(deadline)
        del waits[deadline]
    due = drain(deadlines)
    assert due.keys() == waits.keys()
    for deadline, wait in waits.items():
        assert 0 <= due[deadline] - deadline <= (GROUP_S if wait > MAX_EXACT_WAIT_S else 0)


def test_long_waits_are_due_together_and_a_lone_one_is_exact():
    deadlines = Deadlines()
    for deadline in 0.501, 0.507, 0.523:
        deadlines.add(deadline, deadline, now=0)
    assert drain(deadlines) == {0.501: 0.507, 0.507: 0.507, 0.523: 0.523}


def test_discarded_items_leave_nothing_to_wait_for():
    deadlines = Deadlines()
    for second in range(10 * MAX_EXTRA_ENDS):
        deadlines.add("fetch", 10**6 + second, now=0)
        deadlines.discard("fetch")
    assert len(deadlines._ends) < 2 * MAX_EXTRA_ENDS
    assert deadlines.next_due() == math.inf
