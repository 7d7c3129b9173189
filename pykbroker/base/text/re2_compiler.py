"""Compiles a regular expression with the syntax of RE2/J to a nondeterministic finite automaton (NFA).

The program only decides whether a whole text matches, so groups capture nothing and greediness has no effect. It is a list
of instructions, each followed by the next unless it says otherwise. Distances are relative, so a counted repetition simply
copies its operand. The compiler uses no recursion, and yields after each token so that other tasks can run.
"""

from __future__ import annotations

import re
from collections.abc import Generator
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import lru_cache
from typing import NamedTuple, TypeVar

from pykbroker.base.text import character_sets as sets
from pykbroker.base.text.re2_classes import POSIX_CLASSES, UNICODE_CLASSES, CharacterClass

T = TypeVar("T")

SizedSteps = Generator[int, None, T]
"""Work that yields wherever other tasks may run. It yields about how many bytes of memory it needs to continue."""

INSTRUCTION_BYTES = 30  # on average, if every other one is a fork
MAX_INSTRUCTIONS = 500_000  # Nested counts could otherwise need billions.
MAX_COUNT = 1000  # as in RE2/J


class Assertion(Enum):
    """A condition on the characters around the current position."""

    TEXT_START = auto()
    TEXT_END = auto()
    LINE_START = auto()
    LINE_END = auto()
    WORD_BOUNDARY = auto()
    NO_WORD_BOUNDARY = auto()


class Jump(NamedTuple):
    """Continue only at this distance."""

    distance: int


Fork = int
"""Continue at the next instruction and also at this distance. It is a plain number, because counts create very many."""

Instruction = str | CharacterClass | Assertion | Jump | Fork
"""A string or a class consumes one character."""

ESCAPED_ASSERTIONS = {
    "A": Assertion.TEXT_START,
    "z": Assertion.TEXT_END,
    "b": Assertion.WORD_BOUNDARY,
    "B": Assertion.NO_WORD_BOUNDARY,
}
CONTROL_ESCAPES = {"a": "\a", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
OPERATOR_COUNTS = {"*": (0, None), "+": (1, None), "?": (0, 1)}
ANY_CHARACTER = CharacterClass(is_negated=True)
ANY_BUT_NEWLINE = CharacterClass(sets.chars("\n"), is_negated=True)

REPETITION = re.compile(r"(?:(?P<operator>[*+?])|\{(?P<min>0|[1-9][0-9]*)(?P<max>,|,0|,[1-9][0-9]*)?\})\??")
GROUP_NAME = re.compile(r"\?P?<(\w+)>", re.ASCII)
FLAGS = re.compile(r"\?(?P<on>[imsU]*)(?:-(?P<off>[imsU]+))?(?P<end>[:)])")
QUOTATION = re.compile(r"\\Q(.*?)(?:\\E|\Z)", re.DOTALL)
ASSERTION = re.compile(r"\\([AzbB])")
PERL_CLASS = re.compile(r"\\([dswDSW])")
UNICODE_CLASS = re.compile(r"\\(?P<letter>[pP])(?:\{(?P<caret>\^?)(?P<name>[^}]*)\}|(?P<initial>.))")
OCTAL = re.compile(r"0[0-7]{0,2}|[1-7][0-7]{1,2}")
HEXADECIMAL = re.compile(r"x(?:([0-9a-fA-F]{2})|\{([0-9a-fA-F]+)\})")
RANGE_DASH = re.compile(r"-(?!\])")


@dataclass(slots=True)
class Group:
    """A group that is still open. Its numbers are indexes in the program.

    Attributes:
        outer_flags: The flags that apply again after it.
        exits: The jump at the end of each finished alternative, whose distance is not yet known.
    """

    start: int
    alternative_start: int
    outer_flags: frozenset[str]
    exits: list[int] = field(default_factory=list)


class Compiler:
    """The compilation of one expression."""

    def __init__(self, expression: str) -> None:
        self._expression = expression
        self._position = 0
        self._program: list[Instruction] = []
        self._flags: frozenset[str] = frozenset()
        self._groups = [Group(0, 0, self._flags)]
        self._group_names: set[str] = set()
        self._operand_start: int | None = None  # The instructions from here on are what a `*` would repeat.

    def compile(self) -> SizedSteps[list[Instruction]]:
        """Return the program. Raise ValueError if the expression is invalid or too large."""
        may_repeat = True
        while self._position < len(self._expression):
            if repetition := self._read(REPETITION):
                if not may_repeat:
                    raise ValueError(f"invalid nested repetition operator: {repetition[0]:.20}")
                yield from self._repeat(*counts_of(repetition))
                may_repeat = False
            else:
                # RE2/J also rejects an operator after a literal brace.
                may_repeat = not self._is_at("{")
                yield from self._compile_token()
            yield len(self._program) * INSTRUCTION_BYTES
        if len(self._groups) > 1:
            raise ValueError("missing closing )")
        self._close_group()
        return self._program

    def _is_at(self, text: str) -> bool:
        return self._expression.startswith(text, self._position)

    def _skip(self, text: str) -> bool:
        is_next = self._is_at(text)
        if is_next:
            self._position += len(text)
        return is_next

    def _read(self, token: re.Pattern[str]) -> re.Match[str] | None:
        found = token.match(self._expression, self._position)
        if found:
            self._position = found.end()
        return found

    def _compile_token(self) -> SizedSteps[None]:
        if self._skip("("):
            self._open_group()
        elif self._skip("|"):
            self._end_alternative()
        elif self._skip(")"):
            if len(self._groups) == 1:
                raise ValueError("unexpected )")
            self._close_group()
        elif self._skip("["):
            self._add((yield from self._read_class()))
        elif self._skip("."):
            self._add(ANY_CHARACTER if "s" in self._flags else ANY_BUT_NEWLINE)
        elif self._skip("^"):
            self._add(Assertion.LINE_START if "m" in self._flags else Assertion.TEXT_START)
        elif self._skip("$"):
            self._add(Assertion.LINE_END if "m" in self._flags else Assertion.TEXT_END)
        elif assertion := self._read(ASSERTION):
            self._add(ESCAPED_ASSERTIONS[assertion[1]])
        elif quotation := self._read(QUOTATION):
            for character in quotation[1]:
                self._add_literal(character)
                yield len(self._program) * INSTRUCTION_BYTES
        elif named := self._read_escaped_class():
            name, is_negated = named
            names = frozenset([name])
            self._add(CharacterClass(names=names, is_negated=is_negated, ignores_case="i" in self._flags))
        else:
            self._add_literal(self._read_character())

    def _add(self, instruction: Instruction) -> None:
        self._operand_start = len(self._program)
        self._program.append(instruction)

    def _add_literal(self, character: str) -> None:
        if "i" in self._flags:
            self._add(in_any_case(character))
        else:
            self._add(character)

    def _open_group(self) -> None:
        """Read what follows `(`. That opens a group, unless it only sets flags, as in `(?i)`."""
        outer_flags = self._flags
        if name := self._read(GROUP_NAME):
            if name[1] in self._group_names:
                raise ValueError(f"duplicate group name: {name[1]:.50}")
            self._group_names.add(name[1])
        elif flags := self._read(FLAGS):
            self._flags = outer_flags.union(flags["on"]).difference(flags["off"] or "")
            if flags["end"] == ")":
                return
        elif self._is_at("?"):
            raise ValueError(f"invalid or unsupported group: ({self._expression[self._position :]:.10}")
        start = len(self._program)
        self._groups.append(Group(start, start, outer_flags))
        self._operand_start = None

    def _end_alternative(self) -> None:
        """Put a fork to the next alternative before the current one, and a jump out of the group after it."""
        program = self._program
        group = self._groups[-1]
        length = len(program) - group.alternative_start
        program.insert(group.alternative_start, Fork(length + 2))
        group.exits.append(len(program))
        program.append(Jump(0))
        group.alternative_start = len(program)
        self._operand_start = None

    def _close_group(self) -> None:
        group = self._groups.pop()
        for index in group.exits:
            self._program[index] = Jump(len(self._program) - index)
        self._flags = group.outer_flags
        self._operand_start = group.start

    def _repeat(self, min_count: int, max_count: int | None) -> SizedSteps[None]:
        """Turn the operand into its required copies, and then its optional ones, each after a fork to the end."""
        program = self._program
        start = self._operand_start
        if start is None:
            raise ValueError("missing argument to repetition operator")
        if max_count == 0:
            del program[start:]
            return
        length = len(program) - start
        copies = max(min_count, 1) if max_count is None else max_count
        optional_copies = copies - min_count
        end = start + copies * length + optional_copies
        if max_count is None:
            end += 1
        if end > MAX_INSTRUCTIONS:
            raise ValueError(f"its repetitions expand to more than {MAX_INSTRUCTIONS:,} instructions")
        yield end * INSTRUCTION_BYTES
        operand = program[start:] if copies > 1 else []
        if min_count == 0:
            program.insert(start, Fork(end - start))
        for number in range(1, copies):
            if number >= min_count:
                program.append(Fork(end - len(program)))
            program += operand
        if max_count is None:
            program.append(Fork(-length))

    def _read_class(self) -> SizedSteps[CharacterClass]:
        """Read what follows `[`."""
        is_negated = self._skip("^")
        ranges: set[tuple[int, int]] = set()
        names: set[str] = set()
        negated_names: set[str] = set()
        is_first = True  # A `]` in the first place is a literal.
        while is_first or not self._skip("]"):
            is_first = False
            if named := self._read_posix_class() or self._read_escaped_class():
                name, is_name_negated = named
                (negated_names if is_name_negated else names).add(name)
            else:
                ranges.add(self._read_range())
            yield len(self._program) * INSTRUCTION_BYTES
        return CharacterClass(
            ranges=sets.union(ranges),
            names=frozenset(names),
            negated_names=frozenset(negated_names),
            is_negated=is_negated,
            ignores_case="i" in self._flags,
        )

    def _read_range(self) -> tuple[int, int]:
        low = high = self._read_character()
        if self._read(RANGE_DASH):
            high = self._read_character()
        if high < low:
            raise ValueError(f"invalid character class range: {low!r} to {high!r}")
        return ord(low), ord(high)

    def _read_posix_class(self) -> tuple[str, bool] | None:
        """Read a class such as `[:^alpha:]`, if one follows, and return its name and whether it is negated."""
        if not self._is_at("[:"):
            return None
        end = self._expression.find(":]", self._position)
        if end < 0:
            return None
        written = self._expression[self._position : end + 2]
        is_negated = written.startswith("[:^")
        name = written.replace("^", "", 1) if is_negated else written
        if name not in POSIX_CLASSES:
            raise ValueError(f"invalid character class: {written:.50}")
        self._position += len(written)
        return name, is_negated

    def _read_escaped_class(self) -> tuple[str, bool] | None:
        r"""Like `_read_posix_class`, for a class such as `\D` or `\p{Lu}`."""
        if found := self._read(PERL_CLASS):
            return found[0].lower(), found[1].isupper()
        if found := self._read(UNICODE_CLASS):
            name = found["name"] or found["initial"]
            if name not in UNICODE_CLASSES:
                raise ValueError(f"invalid character class: {found[0]:.50}")
            return name, (found["letter"] == "P") != bool(found["caret"])
        return None

    def _read_character(self) -> str:
        """Read one character, which may be escaped."""
        if not self._skip("\\"):
            return self._read_unescaped("missing closing ]")
        if octal := self._read(OCTAL):
            return chr(int(octal[0], 8))
        if hexadecimal := self._read(HEXADECIMAL):
            code = int(hexadecimal[1] or hexadecimal[2], 16)
            if code > sets.MAX_CODE_POINT:
                raise ValueError(f"invalid escape sequence: \\{hexadecimal[0]:.20}")
            return chr(code)
        character = self._read_unescaped("trailing backslash at end of expression")
        if character in CONTROL_ESCAPES:
            return CONTROL_ESCAPES[character]
        if character.isascii() and character.isalnum():
            raise ValueError(f"invalid escape sequence: \\{character}")
        return character

    def _read_unescaped(self, error_at_end: str) -> str:
        if self._position == len(self._expression):
            raise ValueError(error_at_end)
        self._position += 1
        return self._expression[self._position - 1]


@lru_cache(maxsize=256)
def in_any_case(character: str) -> CharacterClass:
    return CharacterClass(sets.chars(character), ignores_case=True)


def counts_of(repetition: re.Match[str]) -> tuple[int, int | None]:
    """Return the minimum and the maximum count of a REPETITION. None means that there is no maximum."""
    if repetition["operator"]:
        return OPERATOR_COUNTS[repetition["operator"]]
    min_count = parse_count(repetition["min"])
    if repetition["max"] is None:
        return min_count, min_count
    if repetition["max"] == ",":
        return min_count, None
    max_count = parse_count(repetition["max"].removeprefix(","))
    if max_count < min_count:
        raise ValueError(f"invalid repeat count: {repetition[0]}")
    return min_count, max_count


def parse_count(digits: str) -> int:
    if len(digits) > len(str(MAX_COUNT)) or int(digits) > MAX_COUNT:
        raise ValueError(f"invalid repeat count: {digits:.20} is more than {MAX_COUNT}")
    return int(digits)
