"""The differences between a folder and a cluster. They are all found and validated before any change is made."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field


@dataclass
class Plan:
    """What `pykbroker apply` would do.

    Attributes:
        lines: Each begins with + for something new, ~ for a change, or ! for a difference that cannot be applied.
            An indented line is a warning about the lines above it.
        steps: The changes, in their order. Each returns a sentence about what it has done, or raises CommandError.
        notices: Remarks that are no differences.
    """

    lines: list[str] = field(default_factory=list)
    steps: list[Callable[[], str]] = field(default_factory=list)
    notices: list[str] = field(default_factory=list)
    problem_count: int = 0

    def add_problem(self, text: str) -> None:
        self.lines.append(f"! {text}")
        self.problem_count += 1

    def add_warning(self, text: str | None) -> None:
        if text:
            self.lines.append(f"  {text}")
