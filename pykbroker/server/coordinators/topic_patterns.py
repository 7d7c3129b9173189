"""Matches the regular expressions of consumer groups against all topics without blocking the event loop (KIP-848)."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from pykbroker.core.patterns import Pattern
from pykbroker.machine.time_slice import TimeSlice
from pykbroker.program_log import get_logger

logger = get_logger(__name__)

MAX_CACHED_PATTERNS = 50  # Each pattern may cache a few megabytes.
TOPICS_PER_YIELD = 200  # About 0.3 ms of work.


class TopicPatterns:
    """A cache of compiled subscription patterns, from heartbeats and from members that were loaded from the log."""

    def __init__(self, turns: TimeSlice) -> None:
        self._turns = turns
        self._compiled: dict[str, Pattern] = {}

    def __contains__(self, expression: str) -> bool:
        return expression in self._compiled

    def compile(self, expression: str) -> Pattern:
        """Return the compiled pattern. Raise ValueError if the expression is invalid or unsupported."""
        pattern = self._compiled.get(expression) or Pattern(expression)
        if len(self._compiled) >= MAX_CACHED_PATTERNS:
            self._compiled.clear()
        self._compiled[expression] = pattern
        return pattern

    async def match(
        self, expression: str, topics: Iterable[str], can_describe: Callable[[str], bool] | None
    ) -> frozenset[str]:
        """Return the matching topics that the client may describe.

        An expression that another broker accepted, but this one does not support, matches nothing.
        """
        try:
            pattern = self.compile(expression)
        except ValueError as error:
            logger.warning("Ignoring the unsupported subscription pattern %.100r: %s", expression, error)
            return frozenset()
        matched = []
        for count, topic in enumerate(topics, 1):
            steps = pattern.matches(topic)
            while True:
                try:
                    next(steps)
                except StopIteration as end:
                    if end.value and (can_describe is None or can_describe(topic)):
                        matched.append(topic)
                    break
                await self._turns.yield_if_due()
            if not count % TOPICS_PER_YIELD:
                await self._turns.yield_if_due()
        return frozenset(matched)
