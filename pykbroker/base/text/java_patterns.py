r"""A parser for Java's regular expressions, which users write for Kafka in principal mapping rules and topic filters.

`re` rejects many Java patterns and silently interprets others differently: `(?i)` in the middle, `\w` (ASCII only in
Java), `[a-z&&[^b]]`, `\p{Alnum}`, `(?<name>...)`, `\Q...\E` and `$`. So this module parses Java's grammar into a few
node types with one meaning each. `compile_pattern` translates them to an `re` pattern, which has no size limit but
can backtrack for years. For untrusted input, use base/text/bounded_match.py instead.

An unsupported construct raises a ValueError that names it. Java's own results, with which the tests compare, are in
tests/exhaustive/base/text/java_patterns.tsv.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable
from functools import cache, reduce
from typing import NamedTuple

from pykbroker.base.text import character_sets as sets
from pykbroker.base.text.character_sets import Ranges


class Chars(NamedTuple):
    """One character from a class."""

    ranges: Ranges


class Anchor(NamedTuple):
    """The start or the end of the text."""

    is_begin: bool


class Concatenation(NamedTuple):
    nodes: tuple[Node, ...]


class Alternation(NamedTuple):
    """Alternatives, tried in order."""

    nodes: tuple[Node, ...]


class Repeat(NamedTuple):
    """A quantifier.

    Attributes:
        max_count: None if there is no upper limit.
        mode: "" is greedy, "?" is reluctant, and "+" is possessive.
    """

    node: Node
    min_count: int
    max_count: int | None
    mode: str = ""


class CapturingGroup(NamedTuple):
    node: Node
    number: int


class Lookaround(NamedTuple):
    """A lookahead or lookbehind assertion."""

    node: Node
    is_behind: bool
    is_positive: bool


class Atomic(NamedTuple):
    """A group that the matcher never backtracks into."""

    node: Node


class Backreference(NamedTuple):
    """A reference to the text that a group captured. `case` holds the `re` flags for ignoring case."""

    number: int
    case: str


Node = (
    Chars
    | Anchor
    | Concatenation
    | Alternation
    | Repeat
    | CapturingGroup
    | Lookaround
    | Atomic
    | Backreference
)


class JavaPattern(NamedTuple):
    """A parsed pattern. `groups` counts the capturing groups, and `names` maps group names to their numbers."""

    node: Node
    groups: int
    names: dict[str, int]


BEGIN, END = Anchor(True), Anchor(False)
CR, LF, LINE_END = Chars(sets.chars("\r")), Chars(sets.chars("\n")), Chars(sets.LINE_ENDS)
NO_CR_BEFORE = Lookaround(CR, is_behind=True, is_positive=False)
CRLF = Concatenation((CR, LF))
ANY_LINE_END = Alternation((CRLF, LINE_END))
SINGLE_LINE_END = Alternation((Chars(sets.chars("\r\x85\u2028\u2029")), Concatenation((NO_CR_BEFORE, LF))))


def ahead(*nodes: Node) -> Lookaround:
    return Lookaround(Concatenation(nodes), is_behind=False, is_positive=True)


LAST_LINE_END = Alternation((END, ahead(CRLF, END), ahead(SINGLE_LINE_END, END)))
LAST_NEWLINE = Alternation((END, ahead(LF, END)))
EACH_LINE_END = Alternation((END, ahead(SINGLE_LINE_END)))
EACH_NEWLINE = Alternation((END, ahead(LF)))
INSIDE_CRLF = Concatenation((Lookaround(CR, is_behind=True, is_positive=True), ahead(LF)))
EACH_LINE = Concatenation(
    (
        Lookaround(END, is_behind=False, is_positive=False),
        Alternation(
            (BEGIN, Concatenation((Lookaround(LINE_END, True, True), Lookaround(INSIDE_CRLF, False, False))))
        ),
    )
)
EACH_LINE_BY_NEWLINE = Concatenation(
    (Lookaround(END, False, False), Alternation((BEGIN, Lookaround(LF, True, True))))
)

FLAGS = "idmsux"
QUOTED = re.compile(r"\\Q(.*?)(?:\\E|\Z)|\\.", re.DOTALL)
COMMENTS = re.compile(r"(?:[ \t\n\x0b\f\r]|#[^\n\r\x85\u2028\u2029]*)*")
FLAG_GROUP = re.compile(r"([a-zA-Z]*)(?:-([a-zA-Z]*))?([:)])")
NAME = re.compile(r"([a-zA-Z][a-zA-Z0-9]*)>")
NAMED_BACKREFERENCE = re.compile(r"k<([a-zA-Z][a-zA-Z0-9]*)>")
COUNT = re.compile(r"\{([0-9]+)(?:(,)([0-9]*))?\}")
HEX = re.compile(r"x([0-9a-fA-F]{2})|x\{([0-9a-fA-F]+)\}|u([0-9a-fA-F]{4})")
LOW_SURROGATE = re.compile(r"\\u([dD][c-fC-F][0-9a-fA-F]{2})")
OCTAL = re.compile(r"0([0-3][0-7]{2}|[0-7]{1,2})")
UNICODE_NAME = re.compile(r"N\{([^}]*)\}")
PROPERTY = re.compile(r"(?:\{([^}]+)\}|([A-Z]))")
MAX_REPETITIONS = 1 << 31


def parse(expression: str) -> JavaPattern:
    """Parse a Java regular expression, or raise ValueError."""
    parser = Parser(QUOTED.sub(_escape_quoted, expression))
    try:
        node = parser.choice()
    except RecursionError:
        raise ValueError("it is nested too deeply") from None
    if parser.peek():
        raise ValueError("unmatched )")
    return JavaPattern(node, parser.groups, parser.names)


def compile_pattern(expression: str) -> re.Pattern[str]:
    """Translate a Java regular expression to an `re` pattern for use with `fullmatch`, or raise ValueError."""
    try:
        return re.compile(to_re(parse(expression).node))
    except (re.error, OverflowError, RecursionError) as error:
        raise ValueError(f"it is not supported: {error}") from None


def _escape_quoted(match: re.Match[str]) -> str:
    r"""Escape each character between `\Q` and `\E`."""
    if match[1] is None:
        return match[0]
    return "".join(char if char.isalnum() else f"\\{char}" for char in match[1])


class Parser:
    """A recursive descent parser. `_flags` holds the flags in effect at the current position."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._at = 0
        self._flags: frozenset[str] = frozenset()
        self.groups = 0
        self._closed: set[int] = set()
        self.names: dict[str, int] = {}

    # --- scanning

    def peek(self) -> str:
        """Return the next character without consuming it, or "" at the end."""
        if "x" in self._flags:
            self._match(COMMENTS)
        return self._text[self._at : self._at + 1]

    def _accept(self, symbol: str) -> bool:
        self.peek()
        if not self._text.startswith(symbol, self._at):
            return False
        self._at += len(symbol)
        return True

    def _match(self, pattern: re.Pattern[str]) -> re.Match[str] | None:
        match = pattern.match(self._text, self._at)
        if match is not None:
            self._at = match.end()
        return match

    # --- grammar

    def choice(self) -> Node:
        """Parse alternatives up to the end of the pattern or of the enclosing group."""
        nodes = [self._series()]
        while self._accept("|"):
            nodes.append(self._series())
        return nodes[0] if len(nodes) == 1 else Alternation(tuple(nodes))

    def _series(self) -> Node:
        nodes = []
        while (symbol := self.peek()) and symbol not in "|)":
            if symbol in "*+?{":
                raise ValueError(f"{symbol} has nothing to repeat")
            node = self._node()
            if node is not None:
                nodes.append(self._repeated(node))
        return nodes[0] if len(nodes) == 1 else Concatenation(tuple(nodes))

    def _repeated(self, node: Node) -> Node:
        symbol = self.peek()
        if symbol == "{":
            count = self._match(COUNT)
            if count is None:
                raise ValueError("{ does not start a repetition count; write \\{ for a literal brace")
            least = int(count[1])
            most = least if count[2] is None else int(count[3]) if count[3] else None
            if least >= MAX_REPETITIONS or (most is not None and not least <= most < MAX_REPETITIONS):
                raise ValueError(f"{count[0]} is not a valid repetition count")
        elif symbol and symbol in "*+?":
            self._at += 1
            least, most = int(symbol == "+"), 1 if symbol == "?" else None
        else:
            return node
        how = next((each for each in "?+" if self._accept(each)), "")
        if (extra := self.peek()) and extra in "*+?{":
            raise ValueError(f"{extra} follows another quantifier; put the first repetition in parentheses")
        return Repeat(node, least, most, how)

    def _node(self) -> Node | None:
        """Parse one atom. Return None for a group that only changes flags."""
        symbol = self.peek()
        self._at += 1
        if symbol == "(":
            return self._group()
        if symbol == "[":
            return Chars(self._class())
        if symbol == "\\":
            return self._escape()
        is_by_newline = "d" in self._flags
        if symbol == ".":
            if "s" in self._flags:
                return Chars(((0, sets.MAX_CODE_POINT),))
            return Chars(sets.complement(sets.chars("\n") if is_by_newline else sets.LINE_ENDS))
        if symbol == "^":
            if "m" not in self._flags:
                return BEGIN
            return EACH_LINE_BY_NEWLINE if is_by_newline else EACH_LINE
        if symbol == "$":
            if "m" in self._flags:
                return EACH_NEWLINE if is_by_newline else EACH_LINE_END
            if self._at == len(self._text):
                return END  # The whole text must match anyway.
            return LAST_NEWLINE if is_by_newline else LAST_LINE_END
        return self._char(ord(symbol))

    def _char(self, code: int) -> Chars:
        return Chars(self._cased(((code, code),)))

    def _case(self) -> str:
        return "" if "i" not in self._flags else "i" if "u" in self._flags else "ai"

    def _cased(self, ranges: Ranges) -> Ranges:
        return sets.fold_case(ranges, "u" in self._flags) if "i" in self._flags else ranges

    def _group(self) -> Node | None:
        flags = self._flags
        if not self._accept("?"):
            return self._capturing(None)
        for symbol, make in GROUP_TYPES.items():
            if self._accept(symbol):
                node = make(self._group_body())
                self._flags = flags
                return node
        if self._accept("<"):
            name = self._match(NAME)
            if name is None or name[1] in self.names:
                raise ValueError(
                    "(?< must be followed by a unique group name of letters and digits: (?<name>...)"
                )
            return self._capturing(name[1])
        change = self._match(FLAG_GROUP)
        on, off = (change[1], change[2] or "") if change else ("?", "")
        if change is None or unsupported_flags(on + off):
            raise ValueError(
                f"(?{unsupported_flags(on + off) or self._text[self._at : self._at + 1]} is not supported"
            )
        self._flags = flags.union(on) - set(off)
        if change[3] == ")":
            return None
        node = self._group_body()
        self._flags = flags
        return node

    def _capturing(self, name: str | None) -> Node:
        flags = self._flags
        self.groups += 1
        number = self.groups
        if name is not None:
            self.names[name] = number
        node = CapturingGroup(self._group_body(), number)
        self._closed.add(number)
        self._flags = flags
        return node

    def _group_body(self) -> Node:
        node = self.choice()
        if not self._accept(")"):
            raise ValueError(") is missing")
        return node

    # --- escapes

    def _escape(self) -> Node:
        symbol = self._text[self._at : self._at + 1]
        if symbol in "123456789" and symbol:
            return self._numbered_backreference()
        if symbol and symbol in "AzZRbB":
            self._at += 1
            return self._boundary(symbol)
        if symbol == "k":
            name = self._match(NAMED_BACKREFERENCE)
            if name is None or self.names.get(name[1]) not in self._closed:
                raise ValueError("\\k<name> must follow a group with that name")
            return Backreference(self.names[name[1]], self._case())
        match = self._set_or_code()
        return Chars(match) if isinstance(match, tuple) else self._char(match)

    def _boundary(self, symbol: str) -> Node:
        if symbol == "Z":
            return LAST_NEWLINE if "d" in self._flags else LAST_LINE_END
        if symbol in "bB":
            return word_boundary(symbol == "b")
        if symbol == "R":
            return Atomic(ANY_LINE_END)
        return BEGIN if symbol == "A" else END

    def _numbered_backreference(self) -> Node:
        r"""Parse a numbered backreference. With fewer than 12 groups, `\12` is group 1 followed by "2"."""
        number = int(self._text[self._at])
        self._at += 1
        while (digit := self._text[self._at : self._at + 1]).isdecimal() and number * 10 + int(
            digit
        ) <= self.groups:
            number = number * 10 + int(digit)
            self._at += 1
        if number not in self._closed:
            raise ValueError(f"\\{number} does not refer to an earlier group")
        return Backreference(number, self._case())

    def _set_or_code(self) -> Ranges | int:
        """Parse an escape that is also valid inside a class, and return its character class or code point."""
        for pattern in (HEX, OCTAL, UNICODE_NAME):
            if (match := self._match(pattern)) is not None:
                return self._code(match)
        symbol = self._text[self._at : self._at + 1]
        self._at += 1
        if symbol.lower() == "p" and symbol:
            name = self._match(PROPERTY)
            if name is None:
                raise ValueError(f"\\{symbol} must be followed by {{name}}")
            ranges = self._cased(sets.named_class(name[1] or name[2]))
            return sets.complement(ranges) if symbol == "P" else ranges
        if symbol.lower() in sets.PREDEFINED_CLASSES and symbol:
            ranges = sets.PREDEFINED_CLASSES[symbol.lower()]
            return sets.complement(ranges) if symbol.isupper() else ranges
        if symbol in sets.CONTROL_ESCAPES:
            return ord(sets.CONTROL_ESCAPES[symbol])
        if symbol == "c" and (controlled := self._text[self._at : self._at + 1]):
            self._at += 1
            return ord(controlled) ^ 64
        if not symbol:
            raise ValueError("the pattern ends with a single \\")
        if symbol.isascii() and symbol.isalnum():
            raise ValueError(f"\\{symbol} is not supported")
        return ord(symbol)

    def _code(self, match: re.Match[str]) -> int:
        if match.re is UNICODE_NAME:
            try:
                return ord(unicodedata.lookup(match[1]))
            except KeyError:
                raise ValueError(f"\\{match[0]} is not a Unicode character") from None
        code = int(match[match.lastindex or 1], 8 if match.re is OCTAL else 16)
        if 0xD800 <= code < 0xDC00 and (low := self._match(LOW_SURROGATE)) is not None:
            code = 0x10000 + ((code - 0xD800) << 10) + int(low[1], 16) - 0xDC00
        if code > sets.MAX_CODE_POINT:
            raise ValueError(f"\\{match[0]} is not a Unicode character")
        return code

    # --- character classes

    def _class(self) -> Ranges:
        """Parse a class such as `[a-z&&[^b]]`: the intersection of the unions on each side of `&&`."""
        is_negated = self._accept("^")
        sides: list[Ranges] = []
        # A leading ] is a literal.
        united = [self._range(ord("]"))] if self._accept("]") else []
        while not self._accept("]"):
            if not self.peek():
                raise ValueError("] is missing")
            if self._accept("&&"):
                if self.peek() == "&":
                    raise ValueError("&&& is not supported")
                sides += [sets.union(*united)] if united else []
                united = []
            else:
                united.append(self._class() if self._accept("[") else self._member())
        sides += [sets.union(*united)] if united else []
        if not sides:
            raise ValueError("[&&] is an empty character class")
        match = reduce(sets.intersection, sides)
        return sets.complement(match) if is_negated else match

    def _member(self) -> Ranges:
        match = self._class_atom()
        return match if isinstance(match, tuple) else self._range(match)

    def _class_atom(self) -> Ranges | int:
        symbol = self.peek()
        self._at += 1
        return self._set_or_code() if symbol == "\\" else ord(symbol)

    def _range(self, low: int) -> Ranges:
        """Parse the rest of a range that starts at `low`. Without a range operator, return that character alone."""
        high = low
        self.peek()
        if self._text.startswith("-", self._at) and self._text[self._at + 1 : self._at + 2] not in (
            "]",
            "[",
            "",
        ):
            self._at += 1
            end = self._class_atom()
            if isinstance(end, tuple) or end < low:
                raise ValueError(f"{chr(low)}- does not start a valid range")
            high = end
        return self._cased(((low, high),))


@cache
def word_boundary(is_positive: bool) -> Node:
    r"""Return the node for `\b`, or for `\B` if not `is_positive`. Words consist of Unicode letters, digits and `_`."""
    word = Chars(sets.union(sets.category_ranges("L Nd"), sets.chars("_")))
    sides = ((True, False), (False, True)) if is_positive else ((True, True), (False, False))
    return Alternation(
        tuple(
            Concatenation((Lookaround(word, True, before), Lookaround(word, False, after)))
            for before, after in sides
        )
    )


def unsupported_flags(flags: str) -> str:
    return "".join(each for each in flags if each not in FLAGS)


GROUP_TYPES: dict[str, Callable[[Node], Node]] = {
    ":": lambda node: node,
    ">": Atomic,
    "=": lambda node: Lookaround(node, is_behind=False, is_positive=True),
    "!": lambda node: Lookaround(node, is_behind=False, is_positive=False),
    "<=": lambda node: Lookaround(node, is_behind=True, is_positive=True),
    "<!": lambda node: Lookaround(node, is_behind=True, is_positive=False),
}
"""The non-capturing groups, by the characters that follow `(?`."""


# --- translation to `re`


def to_re(node: Node) -> str:
    match node:
        case Chars():
            return class_to_re(node.ranges)
        case Anchor():
            return r"\A" if node.is_begin else r"\Z"
        case Concatenation():
            return "".join(map(to_re, node.nodes))
        case Alternation():
            return f"(?:{'|'.join(map(to_re, node.nodes))})"
        case Repeat():
            most = "" if node.max_count is None else node.max_count
            return f"(?:{to_re(node.node)}){{{node.min_count},{most}}}{node.mode}"
        case CapturingGroup():
            return f"({to_re(node.node)})"
        case Lookaround():
            return f"(?{'<' if node.is_behind else ''}{'=' if node.is_positive else '!'}{to_re(node.node)})"
        case Atomic():
            return f"(?>{to_re(node.node)})"
        case Backreference():
            return f"(?{node.case}:\\{node.number})"


def class_to_re(ranges: Ranges) -> str:
    if not ranges:
        return "(?!)"
    if len(ranges) == 1 and ranges[0][0] == ranges[0][1]:
        return re.escape(chr(ranges[0][0]))
    if ranges[-1][1] == sets.MAX_CODE_POINT:
        others = sets.complement(ranges)
        return f"[^{ranges_to_re(others)}]" if others else r"[\s\S]"
    return f"[{ranges_to_re(ranges)}]"


def ranges_to_re(ranges: Ranges) -> str:
    return "".join(f"\\U{low:08x}-\\U{high:08x}" for low, high in ranges)
