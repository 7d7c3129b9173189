"""Subscription patterns have RE2/J's syntax, and need bounded memory and no long step."""

from __future__ import annotations

from itertools import product

import pytest

from pykbroker.api.dispatching.long_requests import run_inline
from pykbroker.core import patterns
from pykbroker.core.patterns import INSTRUCTIONS_PER_YIELD, compile_pattern
from tests.support.cost_counters import peak_bytes


def compiled(expression):
    return run_inline(compile_pattern(expression))


def matches(expression, text):
    return run_inline(compiled(expression).matches(text))


def count_yields(steps):
    return sum(1 for _ in steps)


def test_whole_text_must_match_in_re2_syntax() -> None:
    assert matches(r"\p{Lu}\Q.*\E(?i:b)\z", "\u00c9.*B")
    assert matches(r"(?P<name>[[:alnum:]]+)\b{", "orders1{")
    assert matches(r"\p{Latin}+\p{Greek}", "id\u03c9")
    assert matches(r"(?i)\p{Ll}+", "Ab")
    assert matches("", "")
    assert not matches("order", "orders")
    assert not matches("orders", "order")
    assert not matches(r"\w", "\u00e9")


def test_pathological_patterns_do_not_backtrack() -> None:
    """`re` would need years for these patterns."""
    assert not matches("(a+)+b", "a" * 200)
    assert not matches("(a|a)*b", "a" * 200)
    assert matches("(.*)*(.*)*", "a" * 200)
    assert not matches("(((){1000}){1000}){1000}", "a")


@pytest.mark.parametrize(
    "expression",
    [
        "|".join(rf"(^orders\.t{number:04}\..*)" for number in range(1500)),
        "|".join(rf"(^orders\.t{number:04}\.[a-z0-9_]{{1,64}})" for number in range(500)),
        r"orders\.t(?:" + "|".join(f"{number:04}" for number in range(5900)) + r")\..*",
        r"([a-z0-9]{1,63}\.){1,20}(eu|us)\b" + r"|[\p{L}\p{N}._-]{1,249}x",
        "(" * 5000 + r".*0499\.eu" + ")" * 5000,
        ".*eu|(" + "ab" * 175 + "){1000}",
    ],
    ids=["as librdkafka joins them", "with repetitions", "alternatives", "nested counts", "deep", "long"],
)
def test_large_patterns_are_accepted(expression) -> None:
    pattern = compiled(expression)
    assert run_inline(pattern.matches("orders.t0499.eu"))
    assert not run_inline(pattern.matches("orders.t9999.asia"))


@pytest.mark.parametrize(
    ("expression", "reason"),
    [
        ("(", r"missing closing \)"),
        ("a)", r"unexpected \)"),
        ("[a", "missing closing ]"),
        ("*", "missing argument"),
        ("a*+", "nested repetition"),
        ("a{1001}", "invalid repeat count"),
        ("a{" + "9" * 5000 + "}", "invalid repeat count"),
        (r"(a)\1", "invalid escape"),
        ("(?=a)a", "unsupported group"),
        (r"\p{Alpha}", "invalid character class"),
        ("((a{1000}){1000}){1000}", "more than 500,000 instructions"),
        ("(a{1000}" * 501 + ")" * 501, "more than 500,000 instructions"),
    ],
    ids=range(12),
)
def test_invalid_pattern_is_rejected(expression, reason) -> None:
    with pytest.raises(ValueError, match=reason):
        compiled(expression)


@pytest.mark.parametrize("template", ["%s", "[%s]", r"\Q%s\E"])
def test_compilation_yields_for_each_character(template) -> None:
    assert count_yields(compile_pattern(template % ("a" * 1000))) >= 1000


def test_one_transition_of_a_large_pattern_yields_often() -> None:
    pattern = compiled("((a?){100}){100}")
    assert count_yields(pattern.matches("")) >= 20_000 // INSTRUCTIONS_PER_YIELD


def test_similar_names_use_cached_transitions() -> None:
    pattern = compiled(r"orders\.[a-z]+")
    assert count_yields(pattern.matches("orders.abab")) > 10
    assert count_yields(pattern.matches("orders.aababab")) <= 2


def test_cached_names_share_their_yields() -> None:
    """While several groups match, each yield costs an iteration of the event loop."""
    pattern = compiled(".*")
    assert 10 <= sum(count_yields(pattern.matches("a" * 40)) for _ in range(1000)) <= 50


@pytest.mark.slower
def test_cache_is_bounded_in_memory(monkeypatch) -> None:
    """The texts reach 2 ** 10 different states."""
    monkeypatch.setattr(patterns, "MAX_CACHE_BYTES", 20_000)
    texts = ["".join(each) for each in product("ab", repeat=10)]

    def match_all():
        pattern = compiled("[ab]*a[ab]{9}")
        for text in texts:
            assert run_inline(pattern.matches(text)) is text.startswith("a")

    assert peak_bytes(match_all) < 150_000
