"""Reports likely mistakes in a test, such as a fault that never applies.

Each report is a `KafkaTestWarning`, which obeys the warning filters. The results of `FinalChecks` are different, because
they mean that a test has passed without checking anything. With the pytest plugin, they fail the test unless a filter
names `KafkaTestWarning` or the message: a project that hides all warnings has not decided to accept such tests.
"""

from __future__ import annotations

import re
import sys
import warnings
from collections.abc import Callable, Hashable

MAX_CHECKS = 1000
OPTIONAL_HINT = "If that is intended, call .optional() on this fault."


class KafkaTestWarning(UserWarning):
    """A test probably does not check what it is meant to. Some of these reports fail a test by default."""


def strictness() -> bool | None:
    """Return the ini option `kafka_strict`, or None if it is not set. It is False without pytest."""
    return getattr(sys.modules.get("pykbroker.testing.plugin"), "strictness", False)


def warn(message: str, location: tuple[str, int] | None = None, *, may_fail: bool = True) -> None:
    """Issue a `KafkaTestWarning` for a file and line, by default those of the test API's caller.

    Args:
        may_fail: Whether `kafka_strict = true` makes it an exception.
    """
    __tracebackhide__ = True
    location = location or caller_location()
    try:
        warnings.warn_explicit(message, KafkaTestWarning, *location)
    except KafkaTestWarning as warning:
        if may_fail or not strictness():
            raise
        warnings.showwarning(warning, KafkaTestWarning, *location)


def report_nothing_checked(message: str, location: tuple[str, int]) -> None:
    """Raise the result of a final check, unless the test or the project is exempt."""
    __tracebackhide__ = True
    is_named_by_filter = any(
        category is KafkaTestWarning or (pattern is not None and pattern.match(message))
        for _, pattern, category, _, _ in warnings.filters
    )
    if strictness() is False or is_named_by_filter:
        warn(message, location)
    else:
        raise KafkaTestWarning(message)


def with_exemption_hint(message: str) -> str:
    """Add how to exempt a test from this one report. A filter for the whole category would hide other mistakes too."""
    if message.endswith(OPTIONAL_HINT):
        return message
    first_clause = re.split(r"[:;,\n]", message)[0]
    pattern = re.sub(r"[^\w =-]", ".", first_clause)
    return f'{message}\nIf that is intended, add @pytest.mark.filterwarnings("ignore:{pattern}").'


def caller_location() -> tuple[str, int]:
    """Return the file and line of the innermost caller outside of pykbroker."""
    frame = sys._getframe(1)
    while frame.f_back is not None and frame.f_globals.get("__name__", "").startswith("pykbroker."):
        frame = frame.f_back
    return frame.f_code.co_filename, frame.f_lineno


class FinalChecks:
    """The checks that can be decided only when the test ends. Each returns the description of a mistake, or None.

    Attributes:
        unplaced_keys: By topic, the keys that `produce` has put into partition 0 by default, and its first such call.
    """

    def __init__(self) -> None:
        self.unplaced_keys: dict[str, tuple[set[bytes], tuple[str, int]]] = {}
        self._checks: dict[Hashable, tuple[Callable[[], str | None], tuple[str, int]]] = {}

    def add(self, key: Hashable, check: Callable[[], str | None]) -> None:
        """Add a check, unless there already is one for this key."""
        if key not in self._checks and len(self._checks) < MAX_CHECKS:
            self._checks[key] = check, caller_location()

    def waive(self, key: Hashable) -> None:
        """Let the check for this key pass, even if it is added later."""
        self._checks.pop(key, None)
        self.add(key, lambda: None)

    def add_unplaced_key(self, topic: str, key: bytes) -> None:
        keys, _ = self.unplaced_keys.setdefault(topic, (set(), caller_location()))
        keys.add(key)

    def clear(self) -> None:
        self.unplaced_keys = {}
        self._checks = {}

    def run(self) -> list[tuple[str, tuple[str, int]]]:
        """Run and remove the checks. Return each mistake with the location of the call that added its check."""
        checks = [*self._checks.values()]
        self._checks = {}
        return [(message, location) for check, location in checks if (message := check())]
