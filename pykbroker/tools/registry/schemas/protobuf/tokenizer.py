"""Split .proto text into tokens.

A word may contain dots and hyphens, as in the parser that Confluent uses (Square's Wire). So a dotted name or a negative
number is usually one token, and names such as `my-package` are accepted.

The cost is linear in the length of the text. Every position matches some alternative of the pattern, so the scan never
restarts. An unterminated string or comment is scanned once, because tokens are produced on demand and parsing stops there.
"""

from __future__ import annotations

import re
from typing import NoReturn

from pykbroker.errors import shorten
from pykbroker.tools.registry.schemas.protobuf.elements import MAX_FULL_NAME
from pykbroker.tools.registry.schemas.protobuf.literals import parse_integer, unescape
from pykbroker.tools.registry.schemas.schema import InvalidSchema

TOKEN = re.compile(
    r"""\s+|//[^\n]*|/\*.*?\*/
    |(?P<word>-?[\d.]+[eE]\+\d+[fF]?|[\w.-]+)
    |(?P<string>"[^"\\]*(?:\\.[^"\\]*)*"|'[^'\\]*(?:\\.[^'\\]*)*')
    |(?P<symbol>/\*|.)""",
    re.VERBOSE | re.DOTALL | re.ASCII,
)
WORD = re.compile(r"[\w.-]+", re.ASCII)
IDENTIFIER = re.compile(rf"[A-Za-z_][\w-]{{0,{MAX_FULL_NAME - 1}}}", re.ASCII)
UNTERMINATED = {"/*": "an unterminated comment", '"': "an unterminated string", "'": "an unterminated string"}
MAX_QUOTED_TOKEN = 40


class Tokenizer:
    """A cursor over the tokens of a text. Each `read_*` method raises InvalidSchema at an unexpected token.

    Attributes:
        kind: The kind of the current token: `word`, `string`, `symbol` or `end`.
        current: Its text. A string includes its quotes.
    """

    def __init__(self, text: str) -> None:
        self._text = text.removeprefix("\N{BYTE ORDER MARK}")
        self._matches = TOKEN.finditer(self._text)
        self._offset = 0
        self.kind = self.current = ""
        self.advance()

    def advance(self) -> str:
        """Return the current token and move to the next one."""
        token = self.current
        for match in self._matches:
            if kind := match.lastgroup:
                self.kind, self.current, self._offset = kind, match[0], match.start()
                return token
        self.kind, self.current, self._offset = "end", "", len(self._text)
        return token

    def fail(self, reason: str) -> NoReturn:
        line = self._text.count("\n", 0, self._offset) + 1
        raise InvalidSchema(f"line {line}: {reason}")

    def fail_expecting(self, expected: str) -> NoReturn:
        found = UNTERMINATED.get(self.current) or repr(shorten(self.current, MAX_QUOTED_TOKEN))
        self.fail(f"expected {expected} but found {'the end of the file' if self.kind == 'end' else found}")

    def accept(self, token: str) -> bool:
        """Consume the current token if it equals `token`, and return whether it did."""
        if self.current != token:
            return False
        self.advance()
        return True

    def accept_keyword(self, keyword: str) -> bool:
        """Like `accept`, but also split the keyword from an absolute type name, as in `repeated.a.B`."""
        if self.current.startswith(f"{keyword}."):
            self.current = self.current.removeprefix(keyword)
            return True
        return self.accept(keyword)

    def expect(self, token: str) -> None:
        if not self.accept(token):
            self.fail_expecting(repr(token))

    def read_word(self, expected: str) -> str:
        if self.kind != "word":
            self.fail_expecting(expected)
        # Java clients cannot parse the plus sign of an exponent.
        return self.advance().replace("+", "")

    def read_signed_word(self, expected: str) -> str:
        sign = "-" if self.accept("-") else ""
        return sign + self.read_word(expected)

    def read_identifier(self) -> str:
        if not IDENTIFIER.fullmatch(self.current):
            is_too_long = len(self.current) > MAX_FULL_NAME
            self.fail_expecting(f"a name of at most {MAX_FULL_NAME} characters" if is_too_long else "a name")
        return self.advance()

    def read_dotted_name(self) -> str:
        """Read a name such as `.a.b.C`, which may have whitespace around its dots."""
        pieces = [self.read_word("a name")]
        while pieces[-1].endswith(".") or self.current.startswith("."):
            pieces.append(self.read_word("a name"))
        return "".join(pieces)

    def read_integer(self, minimum: int, maximum: int) -> int:
        sign = "-" if self.accept("-") else ""
        value = parse_integer(sign + self.current)
        if value is None or not minimum <= value <= maximum:
            self.fail_expecting(f"an integer from {minimum} to {maximum}")
        self.advance()
        return value

    def read_string(self) -> str:
        """Read a string literal. Adjacent literals are concatenated."""
        if self.kind != "string":
            self.fail_expecting("a quoted string")
        pieces = []
        while self.kind == "string":
            try:
                pieces.append(unescape(self.current[1:-1]))
            except ValueError:
                self.fail_expecting("a string with valid escapes")
            self.advance()
        return "".join(pieces)
