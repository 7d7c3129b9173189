"""The character classes of Java's regular expressions, as sorted tuples of disjoint code point ranges."""

from __future__ import annotations

import re
import unicodedata
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable
from functools import lru_cache
from string import ascii_letters

Ranges = tuple[tuple[int, int], ...]
"""The first and last code point of each range."""

MAX_CODE_POINT = 0x10FFFF
LAST_SCRIPT_CODE_POINT = 0x323AF
HIGH_CATEGORIES = (
    ((0x323B0, 0xE0000), "Cn"),
    ((0xE0001, 0xE0001), "Cf"),
    ((0xE0002, 0xE001F), "Cn"),
    ((0xE0020, 0xE007F), "Cf"),
    ((0xE0080, 0xE00FF), "Cn"),
    ((0xE0100, 0xE01EF), "Mn"),
    ((0xE01F0, 0xEFFFF), "Cn"),
    ((0xF0000, 0xFFFFD), "Co"),
    ((0xFFFFE, 0xFFFFF), "Cn"),
    ((0x100000, 0x10FFFD), "Co"),
    ((0x10FFFE, 0x10FFFF), "Cn"),
)
"""The categories after LAST_SCRIPT_CODE_POINT. Looking up a million code points would take a second."""


def union(*sets: Iterable[tuple[int, int]]) -> Ranges:
    found: list[tuple[int, int]] = []
    for low, high in sorted(each for ranges in sets for each in ranges):
        if found and low <= found[-1][1] + 1:
            found[-1] = found[-1][0], max(high, found[-1][1])
        else:
            found.append((low, high))
    return tuple(found)


def complement(ranges: Ranges) -> Ranges:
    found, at = [], 0
    for low, high in ranges:
        if low > at:
            found.append((at, low - 1))
        at = high + 1
    return (*found, (at, MAX_CODE_POINT)) if at <= MAX_CODE_POINT else tuple(found)


def intersection(one: Ranges, other: Ranges) -> Ranges:
    return complement(union(complement(one), complement(other)))


def contains(ranges: Ranges, code: int) -> bool:
    index = bisect_right(ranges, (code, MAX_CODE_POINT))
    return index > 0 and code <= ranges[index - 1][1]


def chars(text: str) -> Ranges:
    return union((ord(char), ord(char)) for char in text)


def span(low: str, high: str) -> Ranges:
    return ((ord(low), ord(high)),)


DIGIT, LOWER, UPPER = span("0", "9"), span("a", "z"), span("A", "Z")
ALPHA = union(LOWER, UPPER)
ALNUM = union(ALPHA, DIGIT)
PUNCT = union(span("!", "/"), span(":", "@"), span("[", "`"), span("{", "~"))
SPACE = chars(" \t\n\x0b\f\r")
LINE_ENDS = chars("\n\r\x85\u2028\u2029")
VERTICAL = union(LINE_ENDS, chars("\x0b\f"))
HORIZONTAL = union(chars(" \t\xa0\u1680\u180e\u202f\u205f\u3000"), span("\u2000", "\u200a"))
PREDEFINED_CLASSES = {"d": DIGIT, "w": union(ALNUM, chars("_")), "s": SPACE, "h": HORIZONTAL, "v": VERTICAL}
CONTROL_ESCAPES = {"t": "\t", "n": "\n", "r": "\r", "f": "\f", "a": "\a", "e": "\x1b"}

POSIX = {
    "Lower": LOWER,
    "Upper": UPPER,
    "ASCII": ((0, 0x7F),),
    "Alpha": ALPHA,
    "Digit": DIGIT,
    "Alnum": ALNUM,
    "Punct": PUNCT,
    "Graph": span("!", "~"),
    "Print": span(" ", "~"),
    "Blank": chars(" \t"),
    "Cntrl": union(span("\0", "\x1f"), chars("\x7f")),
    "XDigit": union(DIGIT, span("a", "f"), span("A", "F")),
    "Space": SPACE,
    "L1": ((0, 0xFF),),
}
SUBCATEGORIES = {"C": "cfnos", "L": "lmotu", "M": "cen", "N": "dlo", "P": "cdefios", "S": "ckmo", "Z": "lps"}
CATEGORIES = tuple(f"{kind}{letter}" for kind, letters in SUBCATEGORIES.items() for letter in letters)
CATEGORY_ALIASES = {"LC": "Lu Ll Lt", "LD": "L Nd"}
PROPERTIES: dict[str, str | Callable[[str], bool]] = {
    "letter": "L",
    "digit": "Nd",
    "punctuation": "P",
    "control": "Cc",
    "titlecase": "Lt",
    "uppercase": str.isupper,
    "lowercase": str.islower,
}
"""The names that can follow `Is`, in any case. Each maps to a general category or a predicate."""
JAVA_PROPERTIES = {"javaLowerCase": str.islower, "javaUpperCase": str.isupper, "javaLetterOrDigit": "L Nd"}


def named_class(name: str) -> Ranges:
    r"""Return the class `\p{name}`, or raise ValueError if it is unknown or unsupported."""
    if name in POSIX:
        return POSIX[name]
    begin, _, value = name.rpartition("=")
    if begin in ("gc", "general_category"):
        name = value
    categories = name.removeprefix("Is")
    if categories in CATEGORY_ALIASES or any(each.startswith(categories) for each in CATEGORIES):
        return category_ranges(CATEGORY_ALIASES.get(categories, categories))
    definition = JAVA_PROPERTIES.get(name) or (
        PROPERTIES.get(categories.lower()) if name.startswith("Is") else None
    )
    if definition is None:
        raise ValueError(
            f"\\p{{{name}}} is not supported; use a Unicode category such as \\p{{L}}, or \\p{{Alnum}}"
        )
    return category_ranges(definition) if isinstance(definition, str) else matching_ranges(definition)


@lru_cache(maxsize=1)
def category_table() -> tuple[str, dict[str, str]]:
    """Return a string with one letter per code point for its general category, and the letter of each category."""
    symbols = dict(zip(CATEGORIES, ascii_letters, strict=False))
    codes = map(unicodedata.category, map(chr, range(LAST_SCRIPT_CODE_POINT + 1)))
    return "".join(map(symbols.__getitem__, codes)), symbols


@lru_cache(maxsize=100)
def category_ranges(categories: str) -> Ranges:
    """Return the characters in some general categories, given by name or prefix, such as `Lu Ll` or `L`."""
    table, symbols = category_table()
    selected = "".join(
        symbol for category, symbol in symbols.items() if category.startswith(tuple(categories.split()))
    )
    found = [(each.start(), each.end() - 1) for each in re.finditer(f"[{selected}]+", table)]
    beyond = (
        low_high for low_high, category in HIGH_CATEGORIES if category.startswith(tuple(categories.split()))
    )
    return union(found, beyond)


@lru_cache(maxsize=4)
def matching_ranges(is_in: Callable[[str], bool]) -> Ranges:
    return union((code, code) for code in range(LAST_SCRIPT_CODE_POINT + 1) if is_in(chr(code)))


@lru_cache(maxsize=100)
def fold_case(ranges: Ranges, is_unicode: bool) -> Ranges:
    """Add the other case of each letter: of all letters if `is_unicode`, and otherwise of A to Z."""
    if is_unicode:
        letters, variants = case_variants()
        found = (letters[bisect_left(letters, low) : bisect_right(letters, high)] for low, high in ranges)
        return union(ranges, ((each, each) for codes in found for code in codes for each in variants[code]))
    upper_ranges = ((low - 32, high - 32) for low, high in intersection(ranges, LOWER))
    return union(ranges, upper_ranges, ((low + 32, high + 32) for low, high in intersection(ranges, UPPER)))


@lru_cache(maxsize=1)
def case_variants() -> tuple[list[int], dict[int, list[int]]]:
    """Return the cased letters in order, and a map from each to all of its case variants, including itself."""
    variants: dict[int, list[int]] = {}
    for code in range(LAST_SCRIPT_CODE_POINT + 1):
        upper = chr(code).upper()
        lower = upper.lower() if len(upper) == 1 else chr(code)
        if len(lower) == 1 and lower != chr(code):
            variants.setdefault(ord(lower), [ord(lower)]).append(code)
            variants[code] = variants[ord(lower)]
    return sorted(variants), variants
