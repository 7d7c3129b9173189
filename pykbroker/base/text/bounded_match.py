"""Regular expression replacement in bounded time, for untrusted input.

`re` backtracks: `(a+)+b` takes years on forty letters, and blocks every other thread. This matcher tries each
instruction at most once per position, like RE2's BitState, because a state that is reached again has already failed. So
the first path that succeeds is the one that Java finds. Only with backreferences does it matter how a state was
reached. MAX_STEPS bounds the work for those and for very long input.

One difference from Java: a repeated group that can be empty, such as `(a*)*`, captures its last non-empty match.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from pykbroker.base.text.character_sets import contains
from pykbroker.base.text.java_patterns import (
    Alternation,
    Anchor,
    Atomic,
    Backreference,
    CapturingGroup,
    Chars,
    Concatenation,
    JavaPattern,
    Lookaround,
    Node,
    Repeat,
)

MAX_INSTRUCTIONS = 5000
MAX_STEPS = 100_000  # Less than 0.1 s.

Captures = tuple[int, ...]
"""The start and end of each group, beginning with the whole match. -1 means that the group did not match."""


class MatchLimitError(ValueError):
    """Matching took more than MAX_STEPS steps."""

    def __init__(self) -> None:
        super().__init__("matching takes too long")


class Instruction(NamedTuple):
    """One instruction of a compiled pattern.

    Attributes:
        node: A leaf, or a lookaround or atomic group whose instructions start at `inner`. None for a branch.
        after: The instructions that can follow, in order of preference.
        mark: The index in `Captures` at which to record the current position, or -1.
    """

    node: Node | None
    after: tuple[int, ...]
    inner: int = 0
    mark: int = -1


class Program(list[Instruction]):
    """The instructions of a pattern. Instruction 0 accepts the match."""

    def __init__(self) -> None:
        super().__init__([Instruction(None, ())])
        self.has_backreferences = False

    def _add(self, step: Instruction) -> int:
        if len(self) >= MAX_INSTRUCTIONS:
            raise ValueError("the pattern is too long or has too many repetitions")
        self.append(step)
        return len(self) - 1

    def compile(self, node: Node, then: int) -> int:
        """Add the instructions of a node, continuing at `then`, and return the index of the first."""
        match node:
            case Concatenation():
                for each in reversed(node.nodes):
                    then = self.compile(each, then)
                return then
            case Alternation():
                return self._add(Instruction(None, tuple(self.compile(each, then) for each in node.nodes)))
            case CapturingGroup():
                end = self._add(Instruction(None, (then,), mark=2 * node.number + 1))
                return self._add(Instruction(None, (self.compile(node.node, end),), mark=2 * node.number))
            case Repeat(mode="+"):
                return self.compile(Atomic(node._replace(mode="")), then)
            case Repeat():
                return self._add_repeat(node, then)
            case Lookaround() | Atomic():
                return self._add(Instruction(node, (then,), self.compile(node.node, 0)))
        self.has_backreferences |= isinstance(node, Backreference)
        return self._add(Instruction(node, (then,)))

    def _add_repeat(self, node: Repeat, then: int) -> int:
        def fork(on: int) -> Instruction:
            return Instruction(None, (then, on) if node.mode == "?" else (on, then))

        if node.max_count is None:
            loop = self._add(Instruction(None, ()))
            self[loop] = fork(self.compile(node.node, loop))
            begin = loop
        else:
            begin = then
            for _ in range(node.max_count - node.min_count):
                begin = self._add(fork(self.compile(node.node, begin)))
        for _ in range(node.min_count):
            then, begin = begin, self.compile(node.node, begin)
            if begin == then:  # The node is empty, so a billion repetitions would add nothing.
                break
        return begin


class BoundedPattern:
    """A compiled pattern. The constructor raises ValueError if it needs more than MAX_INSTRUCTIONS."""

    def __init__(self, pattern: JavaPattern) -> None:
        self._program = Program()
        self._groups = pattern.groups
        self._begin = self._program.compile(pattern.node, 0)

    def replace_all(self, text: str, replacement: Callable[[str, Captures], str]) -> str | None:
        """Replace every match, like Java's `replaceAll`. Return None unless the pattern also matches the whole text.

        Raises:
            MatchLimitError: Matching took too many steps.
        """
        return self.replace(text, replacement) if self.matches(text) else None

    def matches(self, text: str) -> bool:
        """Return whether the pattern matches the whole text. Raise MatchLimitError if that takes too many steps."""
        no_captures = (-1,) * (2 * self._groups + 2)
        return Matcher(self._program, text).run(self._begin, 0, no_captures, len(text)) is not None

    def replace(self, text: str, replacement: Callable[[str, Captures], str], everywhere: bool = True) -> str:
        """Replace every match, or only the first. Raise MatchLimitError if that takes too many steps."""
        search = Matcher(self._program, text)
        no_captures = (-1,) * (2 * self._groups + 2)
        parts, done, at = [], 0, 0
        while at <= len(text):
            captures = search.run(self._begin, at, no_captures)
            if captures is None:  # States that failed here also fail for later start positions.
                at += 1
                continue
            end, groups = captures
            parts += [text[done:at], replacement(text, (at, end, *groups[2:]))]
            done, at = end, max(end, at + 1)
            if not everywhere:
                break
            search.reset()
        return "".join((*parts, text[done:]))


class Matcher:
    """The state of matching one text."""

    def __init__(self, program: Program, text: str) -> None:
        self._program = program
        self._text = text
        self._visited: set[object] = set()
        self._steps_left = MAX_STEPS

    def reset(self) -> None:
        """Clear the visited states, which are no longer known to fail after a match or with another required end."""
        self._visited = set()

    def run(
        self, begin: int, at: int, captures: Captures, end: int | None = None
    ) -> tuple[int, Captures] | None:
        """Run from instruction `begin` at position `at`, and return the end position and the captures of the match.

        If `end` is given, the match must end there.
        """
        program, visited = self._program, self._visited
        stack = [(begin, at, captures)]
        while stack:
            number, at, captures = stack.pop()
            key = (number, at, captures) if program.has_backreferences else (number, at)
            if key in visited:
                continue
            visited.add(key)
            self._steps_left -= 1
            if not self._steps_left:
                raise MatchLimitError
            if not number:
                if end is None or at == end:
                    return at, captures
                continue
            step = program[number]
            if step.mark >= 0:
                captures = (*captures[: step.mark], at, *captures[step.mark + 1 :])
            if step.node is None:
                stack.extend((after, at, captures) for after in reversed(step.after))
            elif (result := self._execute(step, at, captures)) is not None:
                stack.append((step.after[0], *result))
        return None

    def _execute(self, step: Instruction, at: int, captures: Captures) -> tuple[int, Captures] | None:
        """Execute one instruction, and return the next position and captures, or None if it does not match."""
        node = step.node
        if isinstance(node, Chars):
            matches = at < len(self._text) and contains(node.ranges, ord(self._text[at]))
            return (at + 1, captures) if matches else None
        if isinstance(node, Anchor):
            return (at, captures) if at == (0 if node.is_begin else len(self._text)) else None
        if isinstance(node, Backreference):
            begin, end = captures[2 * node.number : 2 * node.number + 2]
            is_same = equals_with_case(self._text[begin:end], self._text[at : at + end - begin], node.case)
            return (at + end - begin, captures) if min(begin, end) >= 0 and is_same else None
        outer, self._visited = self._visited, set()
        try:
            if isinstance(node, Atomic):
                return self.run(step.inner, at, captures)
            assert isinstance(node, Lookaround)
            begins = range(at, -1, -1) if node.is_behind else (at,)
            ends = at if node.is_behind else None
            seen = next(
                (seen for begin in begins if (seen := self.run(step.inner, begin, captures, ends))), None
            )
        finally:
            self._visited = outer
        if node.is_positive:
            return None if seen is None else (at, seen[1])
        return (at, captures) if seen is None else None


def equals_with_case(one: str, other: str, case: str) -> bool:
    """Compare two strings under the case flags of a `Backreference`."""
    if case == "ai":  # bytes.lower() changes only A to Z.
        return one.encode().lower() == other.encode().lower()
    return one == other or (case == "i" and one.lower() == other.lower())
