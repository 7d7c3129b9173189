"""Check Java regular expressions and translate them for the Rust engine of jsonschema-rs.

Confluent's registry compiles `pattern` and `patternProperties` with java.util.regex, which accepts more than the ECMA-262
dialect that JSON Schema prescribes: `[\\w-.]`, `\\Q...\\E`, `(?i)` and possessive quantifiers, for example. Registration
only scans a pattern, in linear time. Compiling thousands of them would hold the GIL for seconds.

The scan finds structural errors. It accepts the escapes of both dialects, and does not check the names of Unicode classes.
That is why it does not use base/text/java_patterns.py, which rejects ECMA-262's syntax and expands every Unicode class.
"""

from __future__ import annotations

import re

from pykbroker.base.text.character_sets import CONTROL_ESCAPES, POSIX, PREDEFINED_CLASSES, Ranges

ESCAPE = r"""\\Q.*?(?:\\E|\Z) | \\[pPxuN]\{[^{}\\]{0,99}\} | \\[pPc]. | \\x[0-9a-fA-F]{2} | \\0[0-7]{0,3} | \\k<\w{1,99}>
    | \\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2} | \\u[0-9a-fA-F]{4} | \\.?"""
TOKEN = re.compile(
    rf"""{ESCAPE} | (?P<quantifier>(?:[*+?]|\{{[0-9]{{1,10}}(?:,[0-9]{{0,10}})?\}})[?+]?)
    | \(\?(?:[=!>]|<[=!]|<[\w$]{{1,99}}>|[idmsuxU-]{{0,20}}[:)]) | \[\^? | .""",
    re.VERBOSE | re.DOTALL,
)
CLASS_TOKEN = re.compile(rf"{ESCAPE} | \[\^? | && | .", re.VERBOSE | re.DOTALL)
MAX_NESTED_CLASS_LENGTH = 200
"""How far to look for the end of an outer class after an inner one. The limit keeps the scan linear."""

ASSERTIONS = {"Z": r"(?=\n?\z)", "R": r"(?:\r\n|[\n-\r\x85\x{2028}\x{2029}])", "G": r"\A"}
UNCHANGED_ESCAPES = "AzbBkNX123456789"


def translate(pattern: str) -> str:
    """Return the pattern in Rust's syntax. Raise ValueError with the reason if it is malformed."""
    output: list[str] = []
    position = depth = 0
    can_repeat = has_comments = False
    while match := TOKEN.match(pattern, position):
        token, position = match[0], match.end()
        if match["quantifier"]:
            check_quantifier(token, can_repeat)
            token = token if can_repeat else ""  # Java lets {2} repeat the empty string.
        elif token[0] == "[":
            token, position = translate_class(pattern, position, token)
        elif token[0] == "\\":
            token = as_text(translate_escape(token))
        elif token[0] == "(":
            depth += not token.endswith(")")
            if token[:2] == "(?" and "<" not in token:  # Rust lacks three of Java's flags.
                has_comments |= "x" in token.partition("-")[0]
                token = re.sub("[duU]", "", token).replace("(?)", "")
        elif token == ")":
            depth -= 1
            if depth < 0:
                raise ValueError("a ) has no matching (")
        elif token == "#" and has_comments:
            position, token = pattern.find("\n", position) + 1 or len(pattern), ""
        elif token == "{":
            raise ValueError("a { does not start a repetition such as {2,5}; write \\{ for the character")
        elif token in "}]":
            token = as_text(ord(token))
        can_repeat = not match["quantifier"] and match[0][0] not in "(|"
        output.append(token)
    if depth:
        raise ValueError("a ( is not closed")
    return "".join(output)


def check_quantifier(token: str, can_repeat: bool) -> None:
    if token[0] != "{" and not can_repeat:
        raise ValueError(f"{token[0]} has nothing to repeat")
    counts = [int(count) for count in re.findall("[0-9]+", token)]
    if counts != sorted(counts):
        raise ValueError(f"the repetition {token} has its minimum above its maximum")


def translate_class(pattern: str, position: int, opening: str) -> tuple[str, int]:
    """Translate the character class whose content starts at `position`. Return it and the position after it."""
    output = [opening]
    depth = 1
    previous: int | None = None  # The previous character, if it can start a range.
    range_start: int | None = None
    ecma_result: tuple[str, int] | None = None
    while match := CLASS_TOKEN.match(pattern, position):
        if ecma_result is not None and position > ecma_result[1] + MAX_NESTED_CLASS_LENGTH:
            break
        token, position = match[0], match.end()
        item: int | str
        if token == "]" and output[-1] not in ("[", "[^"):
            depth -= 1
            if not depth:
                return "".join(output) + "]", position
            # In ECMA-262, classes do not nest: [ is an ordinary character, and the first ] ends the class.
            if ecma_result is None:
                content = ["\\x5B" + part[1:] if part in ("[", "[^") else part for part in output[1:]]
                ecma_result = opening + "".join(content) + "]", position
            item = token
        elif token == "-" and previous is not None and pattern[position : position + 1] not in ("]", "["):
            output.append("-")
            range_start, previous = previous, None
            continue
        elif token[0] == "[" or token == "&&":
            depth += token[0] == "["
            item = token
        else:
            item = translate_escape(token) if token[0] == "\\" else ord(token)
        if range_start is not None and not (isinstance(item, int) and item >= range_start):
            raise ValueError(f"the character range that ends with {token} is invalid")
        previous = item if isinstance(item, int) and range_start is None else None
        range_start = None
        output.append(as_text(item))
    if ecma_result is None:
        raise ValueError("a [ is not closed")
    return ecma_result


def translate_escape(token: str) -> int | str:
    """Return the code point of an escaped character, or the translation of any other escape."""
    letter, rest = token[1:2], token[2:]
    if not letter:
        raise ValueError("it ends with a backslash")
    if letter == "Q":
        return "".join([as_text(ord(character)) for character in rest.removesuffix("\\E")])
    if letter.lower() in PREDEFINED_CLASSES:  # Rust's \d, \w and \s are not limited to ASCII.
        return as_class(PREDEFINED_CLASSES[letter.lower()], letter.isupper())
    if letter in "pP" and rest:
        posix = POSIX.get(rest.strip("{}"))
        return token if posix is None else as_class(posix, letter.isupper())
    if letter == "u" and "\\u" in rest:
        return ord(bytes.fromhex(rest.replace("\\u", "")).decode("utf-16-be"))
    if letter in "xu" and re.fullmatch(r"\{?[0-9a-fA-F]+\}?", rest):
        return int(rest.strip("{}"), 16)
    if letter == "0":
        return int(rest or "0", 8)
    if letter == "c" and rest:
        return ord(rest) ^ 64
    if letter in CONTROL_ESCAPES:
        return ord(CONTROL_ESCAPES[letter])
    if letter in ASSERTIONS or letter in UNCHANGED_ESCAPES:
        return ASSERTIONS.get(letter, token)
    if letter.isascii() and letter.isalpha():
        raise ValueError(f"the escape {token} is invalid")
    return ord(letter)


def as_class(ranges: Ranges, is_negated: bool) -> str:
    return f"[{'^' * is_negated}{''.join(f'{as_text(low)}-{as_text(high)}' for low, high in ranges)}]"


def as_text(item: int | str) -> str:
    """Write a code point so that it means itself everywhere in a pattern."""
    if isinstance(item, str):
        return item
    # Rust has no surrogates, and valid text contains none, so a neighbouring code point serves as the end of a range.
    return f"\\x{{{0xD7FF if 0xD800 <= item <= 0xDFFF else item:X}}}"
