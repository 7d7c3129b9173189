"""Tests of both matchers for Java regular expressions, against Java's results in java_patterns.tsv."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import pytest

from pykbroker.base.text.bounded_match import BoundedPattern, MatchLimitError
from pykbroker.base.text.java_patterns import compile_pattern, parse
from pykbroker.core.security.certificate_names import parse_rules

UNSUPPORTED = {
    r"(?U)\w": "(?U",
    r"(?U)\d": "(?U",
    r"\Ga": r"\G",
    r"\X": r"\X",
    r"\p{IsAlphabetic}+": r"\p{IsAlphabetic}",
    r"\p{IsWhite_Space}+": r"\p{IsWhite_Space}",
    r"\p{IsHex_Digit}+": r"\p{IsHex_Digit}",
    r"\p{IsLatin}+": r"\p{IsLatin}",
    r"\p{IsCyrillic}+": r"\p{IsCyrillic}",
    r"\p{InGreek}+": r"\p{InGreek}",
    r"\p{script=Latin}+": r"\p{script=Latin}",
    r"\p{IsIdeographic}+": r"\p{IsIdeographic}",
    r"\p{javaWhitespace}+": r"\p{javaWhitespace}",
    r"\p{javaJavaIdentifierStart}+": r"\p{javaJavaIdentifierStart}",
    "[a&&&b]+": "&&&",
    r"(a)\2": r"\2 does not refer to an earlier group",
    r"\1(a)": r"\1 does not refer to an earlier group",
    r"(a\1)": r"\1 does not refer to an earlier group",
    "a{2}{3}": "{ follows another quantifier",
    "a*{2}": "{ follows another quantifier",
}
"""Patterns that Java accepts and pykbroker rejects, with the text that the error must contain."""


class Case(NamedTuple):
    pattern: str
    text: str
    replacement: str
    expected: str


def cases() -> Iterator[Case]:
    for line in (Path(__file__).parent / "java_patterns.tsv").read_text("utf-8").splitlines():
        if not line.startswith("#"):
            pattern, text, replacement, expected = line.split("\t")
            yield Case(pattern, unescaped(text), replacement, unescaped(expected))


def unescaped(text: str) -> str:
    found = re.sub(r"\\(?:u([0-9a-f]{4})|(.))", lambda each: each[2] or chr(int(each[1], 16)), text)
    return found.encode("utf-16", "surrogatepass").decode("utf-16")


ALL = list(cases())


@pytest.mark.parametrize("case", ALL, ids=lambda case: f"{case.pattern}-{case.text}")
def test_patterns_match_as_in_java(case: Case) -> None:
    if case.pattern in UNSUPPORTED or case.expected == "refused":
        if case.replacement == "x":
            with pytest.raises(ValueError, match=re.escape(UNSUPPORTED.get(case.pattern, "")) or "."):
                parse(case.pattern)
        return
    replaced = BoundedPattern(parse(case.pattern)).replace_all(case.text, lambda _text, _found: "x")
    assert (replaced is not None) is case.expected.startswith("fits")
    if case.replacement == "x" and replaced is not None:
        assert f"fits {replaced}" == case.expected
    if "(?<=a" not in case.pattern and "(?<!a{" not in case.pattern:
        assert (compile_pattern(case.pattern).fullmatch(case.text) is not None) is (replaced is not None)


@pytest.mark.parametrize(
    "case",
    [each for each in ALL if each.replacement != "x"],
    ids=lambda case: case.pattern + case.replacement,
)
def test_replacements_match_java(case: Case) -> None:
    rule = f"RULE:{case.pattern}/{case.replacement.replace('/', chr(92) + '/')}/"
    # Kafka leaves a reference to a missing group as literal text.
    if case.replacement == "$3" and "(c)" not in case.pattern:
        assert parse_rules(rule)(case.text) == "$3"
    elif case.expected == "refused":
        with pytest.raises(ValueError, match=r"RULE|refers to no group"):
            parse_rules(rule)
    else:
        name = parse_rules(rule)(case.text)
        assert ("does not fit" if name is None else f"fits {name}") == case.expected


def test_variable_length_lookbehind_needs_the_bounded_matcher() -> None:
    with pytest.raises(ValueError, match="look-behind"):
        compile_pattern("(?<=a+)b")


@pytest.mark.parametrize(
    ("pattern", "text"),
    [
        ("(a+)+b", "a" * 5000),
        ("(a|a)*b", "a" * 5000),
        ("(.*)*,(.*)*x", "a," * 500),
        ("(?:a?){200}a{200}", "a" * 199),
        ("(?:(?:){2000000000}){2000000000}", "a"),
    ],
)
def test_matching_work_is_bounded(pattern: str, text: str) -> None:
    """Each of these would make `re` run practically forever."""
    with suppress(MatchLimitError):
        assert BoundedPattern(parse(pattern)).replace_all(text, lambda _text, _found: "") is None


def test_backreferences_stop_at_the_step_limit() -> None:
    with pytest.raises(MatchLimitError):
        BoundedPattern(parse(r"(a*)(a*)(a*)(a*)\1\2\3\4b")).replace_all("a" * 200, lambda _text, _found: "")


def test_too_many_repetitions_are_rejected() -> None:
    with pytest.raises(ValueError, match="too long"):
        BoundedPattern(parse("((a{100}){100}){100}"))
    with pytest.raises(ValueError, match="nested too deeply"):
        parse("(" * 100_000)
