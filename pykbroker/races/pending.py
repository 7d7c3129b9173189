"""The changes that are still incomplete, and the requests that have met them."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Container, Hashable
from dataclasses import dataclass, field
from itertools import count
from typing import Any

import trio

from pykbroker.base.machine.clock import Clock
from pykbroker.base.program_log import get_logger
from pykbroker.races.catalog import Race, RaceHit

logger = get_logger(__name__)

MAX_HITS = 1000
MAX_SUBJECT_CHARS = 300


@dataclass(eq=False, slots=True)
class Change:
    """An incomplete change.

    Attributes:
        number: Its position among all changes of the broker.
        key: What has changed, such as a topic name.
        old: What the race needs to present the previous state.
        met_by: The APIs and subjects of its hits. A retry is not recorded again.
    """

    number: int
    race: Race
    key: Hashable
    old: Any
    clock: Clock
    began_ms: int
    duration_ms: int
    completed: trio.Event = field(default_factory=trio.Event)
    met_by: set[tuple[str, str]] = field(default_factory=set)

    @property
    def age_ms(self) -> int:
        return self.clock.monotonic_ms() - self.began_ms


class PendingChanges:
    """Keeps each change incomplete for `delay_ms`. Any thread may read the changes and record hits.

    Attributes:
        is_paused: New changes are complete at once, as they are during startup.
        subscribers: Called after changes have completed.
        hits: The latest hits, oldest first.
    """

    def __init__(self, enabled: Container[str], delay_ms: int, clock: Clock) -> None:
        self._enabled = enabled
        self._delay_ms = delay_ms
        self._clock = clock
        self._changes: dict[Race, list[Change]] = {race: [] for race in Race}  # Oldest first.
        self._numbers = count(1)
        self._began = trio.Event()
        self.last_number = 0
        self.is_paused = True
        self.subscribers: list[Callable[[], None]] = []
        self.hits: deque[RaceHit] = deque(maxlen=MAX_HITS)

    def begin(self, race: Race, key: Hashable, old: Any = None, delays: int = 1) -> Change | None:
        """Record a change that lasts `delays` times the delay, or return None if it is complete at once."""
        if self.is_paused or race not in self._enabled:
            return None
        self.last_number = next(self._numbers)
        change = Change(
            self.last_number, race, key, old, self._clock, self._clock.monotonic_ms(), delays * self._delay_ms
        )
        self._changes[race].append(change)
        self._began.set()
        return change

    @property
    def has_changes(self) -> bool:
        return any(self._changes.values())

    def of(self, *races: Race) -> list[Change]:
        """Return the incomplete changes of these races, oldest first."""
        return sorted((each for race in races for each in self._changes[race]), key=lambda each: each.number)

    def restart_after(self, number: int) -> None:
        """Start the delay of the later changes again, because their response is only now being sent."""
        now_ms = self._clock.monotonic_ms()
        for change in self.of(*Race):
            if change.number > number:
                change.began_ms = now_ms

    def complete(self, selects: Callable[[Change], bool] = lambda _: True) -> None:
        completed = {each for each in self.of(*Race) if selects(each)}
        if completed:
            self._changes = {
                race: [each for each in changes if each not in completed]
                for race, changes in self._changes.items()
            }
            for subscriber in self.subscribers:
                subscriber()
            for change in completed:
                change.completed.set()

    async def run(self) -> None:
        """Complete each change when its delay has passed, until cancelled."""
        while True:
            self._began = trio.Event()
            left_ms = min((each.duration_ms - each.age_ms for each in self.of(*Race)), default=math.inf)
            with trio.move_on_after(max(left_ms, 1) / 1000):
                await self._began.wait()
            now_ms = self._clock.monotonic_ms()
            self.complete(lambda each: each.began_ms + each.duration_ms <= now_ms)  # noqa: B023 - It is called at once.

    def record_hit(self, change: Change, api: str, subject: str) -> None:
        """Record that a request saw the state from before the change."""
        subject = subject[:MAX_SUBJECT_CHARS]
        if (api, subject) not in change.met_by and len(change.met_by) < MAX_HITS:
            change.met_by.add((api, subject))
            hit = RaceHit(change.race.value, api, subject, change.age_ms)
            self.hits.append(hit)
            logger.info("Race %s: %s", hit.race, hit)
