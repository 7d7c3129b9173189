"""Split a `command` or `entrypoint` string into words, as Compose does.

Compose starts no shell, and its rules differ from a shell's. A backslash disappears even inside double quotes, and
everything after an unquoted operator such as `&&` is dropped.
"""

from __future__ import annotations

import re
from collections.abc import Callable

from pykbroker.errors import shorten

PART = re.compile(r"""'[^']*+'|"(?:\\.|[^"\\])*+"|\\.|`[^`]*+`|\$\([^)]*+\)|[^\s;&|<>()'"`\\]""", re.DOTALL)
TOKEN = re.compile(rf"\s+|#[^\n]*|(?P<operator>\d*>|[;&|<])|(?P<word>(?:{PART.pattern})++)", re.DOTALL)
ESCAPES = {"n": "\n", "t": "\t"}


def split_command(text: str, warn: Callable[[str], None]) -> list[str]:
    """Return the words of a command. `warn` is called where a shell would have read the text differently.

    Raises:
        ValueError: A quote is not closed, or a parenthesis is not quoted.
    """

    def unescape(found: re.Match[str]) -> str:
        if found[1] == "\n":
            warn("as in Docker Compose, a backslash does not continue the line; use single quotes or a list")
        return ESCAPES.get(found[1], found[1])

    def unquote(found: re.Match[str]) -> str:
        part = found[0]
        if part[0] == "'":
            return part[1:-1]
        return re.sub(r"\\(.)", unescape, part[1:-1] if part[0] == '"' else part, flags=re.DOTALL)

    words, position = [], 0
    while position < len(text):
        token = TOKEN.match(text, position)
        if token is None:
            raise ValueError(
                f"a quote is not closed, or a parenthesis is not quoted: {shorten(text[position:], 40)}"
            )
        if token["operator"]:
            if text[token.end() :].strip():
                warn(f"as in Docker Compose, the text from `{token[0]}` on is ignored; use sh -c '...'")
            break
        if token["word"]:
            words.append(PART.sub(unquote, token[0]))
        position = token.end()
    return words
