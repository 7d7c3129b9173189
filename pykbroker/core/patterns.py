"""Linear-time matching of subscription patterns and those of ListTransactions. Kafka uses RE2/J for this.

Python's `re` backtracks, so `(a+)+b` would block the event loop practically forever on forty letters. We compile the
expression to an NFA and track the set of its active instructions (Thompson's algorithm). Transitions between sets are
cached as a lazy DFA, so matching many texts costs one dict lookup per character.

Compiling and matching are generators that yield wherever other tasks may run. The matcher of base/text/bounded_match.py does
not serve here: it has Java's syntax, caches nothing between texts, cannot yield, and may give up.
"""

from __future__ import annotations

from array import array
from itertools import chain
from typing import NamedTuple

from pykbroker.base.text.re2_classes import CharacterClass
from pykbroker.base.text.re2_compiler import (
    INSTRUCTION_BYTES,
    Assertion,
    Compiler,
    Fork,
    Instruction,
    Jump,
    SizedSteps,
)

MAX_CACHE_BYTES = 4 * 1024 * 1024
TRANSITION_BYTES = 120
STATE_BYTES = 400  # without its instructions
INSTRUCTIONS_PER_YIELD = 500  # about 0.2 ms
CHARACTERS_PER_YIELD = 2000  # about as long, with cached transitions
# Sorting cannot yield. An unsorted state is only found less often in the cache.
MAX_SORTED_INSTRUCTIONS = 20_000
NO_CHARACTER = ""  # before the start of the text, and after its end
NO_MATCH = -1  # the number of every state without active instructions


class State(NamedTuple):
    """A DFA state.

    Attributes:
        active: The indexes of the instructions that follow the text so far, as the bytes of an array.
        previous: A character of the same kind as the last one, which is all that assertions need.
    """

    active: bytes
    previous: str


INITIAL = State(array("I", [0]).tobytes(), NO_CHARACTER)


def compile_pattern(expression: str) -> SizedSteps[Pattern]:
    """Compile an expression. Raise ValueError if it is invalid or too large."""
    program = yield from Compiler(expression).compile()
    return Pattern(program)


class Pattern:
    """A compiled expression."""

    def __init__(self, program: list[Instruction]) -> None:
        self._program = program
        self._characters_since_yield = 0
        self._clear_cache()

    def _clear_cache(self) -> None:
        # States have numbers, because hashing a state for each character would take most of the time.
        self._states = [INITIAL]
        self._numbers = {INITIAL: 0}
        self._transitions: list[dict[str, int]] = [{}]
        self._cache_bytes = 0

    def matches(self, text: str) -> SizedSteps[bool]:
        """Return whether the entire text matches. Only one call at a time may be in progress."""
        self._characters_since_yield += len(text) + 1
        if self._characters_since_yield >= CHARACTERS_PER_YIELD:
            self._characters_since_yield = 0
            yield self._size_bytes()
        number = 0
        for character in chain(text, [NO_CHARACTER]):
            target = self._transitions[number].get(character)
            if target is None:
                after = yield from self._advance(self._states[number], character)
                target = self._cache(number, character, after)
                yield self._size_bytes()
            if target == NO_MATCH:
                return False
            number = target
        return True

    def _size_bytes(self) -> int:
        return len(self._program) * INSTRUCTION_BYTES + self._cache_bytes

    def _cache(self, source: int, character: str, after: State) -> int:
        """Store a transition, or empty the cache if it is full. Return the number of the state `after`."""
        if self._cache_bytes >= MAX_CACHE_BYTES:
            self._clear_cache()
            return self._number_of(after)
        target = self._number_of(after)
        self._transitions[source][character] = target
        self._cache_bytes += TRANSITION_BYTES
        return target

    def _number_of(self, state: State) -> int:
        if not state.active:
            return NO_MATCH
        if state not in self._numbers:
            self._numbers[state] = len(self._states)
            self._states.append(state)
            self._transitions.append({})
            self._cache_bytes += STATE_BYTES + len(state.active)
        return self._numbers[state]

    def _advance(self, state: State, character: str) -> SizedSteps[State]:
        """Return the state after one more character. Only the end of the program consumes NO_CHARACTER."""
        program = self._program
        end = len(program)
        pending = array("I", state.active)
        active = array("I")
        is_visited = bytearray(end + 1)
        is_included: dict[int, bool] = {}  # by the identity of a class, which its repetitions share
        executed = 0
        while pending:
            executed += 1
            if executed % INSTRUCTIONS_PER_YIELD == 0:
                yield self._size_bytes()
            index = pending.pop()
            if is_visited[index]:
                continue
            is_visited[index] = True
            if index == end:
                if character == NO_CHARACTER:
                    active.append(end)
                continue
            instruction = program[index]
            if isinstance(instruction, str):
                if instruction == character:
                    active.append(index + 1)
            elif isinstance(instruction, Fork):
                pending.append(index + instruction)
                pending.append(index + 1)
            elif isinstance(instruction, CharacterClass):
                key = id(instruction)
                if key not in is_included:
                    is_included[key] = character != NO_CHARACTER and instruction.includes(character)
                if is_included[key]:
                    active.append(index + 1)
            elif isinstance(instruction, Jump):
                pending.append(index + instruction.distance)
            elif holds(instruction, state.previous, character):
                pending.append(index + 1)
        if len(active) <= MAX_SORTED_INSTRUCTIONS:
            active = array("I", sorted(active))
        return State(active.tobytes(), representative(character))


def holds(assertion: Assertion, before: str, after: str) -> bool:
    """Return whether an assertion holds between two characters."""
    match assertion:
        case Assertion.TEXT_START:
            return before == NO_CHARACTER
        case Assertion.TEXT_END:
            return after == NO_CHARACTER
        case Assertion.LINE_START:
            return before in (NO_CHARACTER, "\n")
        case Assertion.LINE_END:
            return after in (NO_CHARACTER, "\n")
        case Assertion.WORD_BOUNDARY:
            return is_word_character(before) != is_word_character(after)
        case Assertion.NO_WORD_BOUNDARY:
            return is_word_character(before) == is_word_character(after)


def is_word_character(character: str) -> bool:
    return character.isascii() and (character.isalnum() or character == "_")


def representative(character: str) -> str:
    """Return one character for all those that no assertion can tell from this one."""
    if character == "\n":
        return character
    return "a" if is_word_character(character) else " "
