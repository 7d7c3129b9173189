"""Compare subscription patterns with RE2/J from Kafka's jars: which are valid, and which texts they match."""

from __future__ import annotations

import json
import shutil
import subprocess
from itertools import product
from random import Random

import pytest

from pykbroker.api.dispatching.long_requests import run_inline
from pykbroker.base.text.re2_classes import POSIX_CLASSES, RARE_CASE_VARIANTS, UNICODE_CLASSES
from pykbroker.core.patterns import compile_pattern
from pykbroker_conformance.harness.fetched import Unavailable
from pykbroker_conformance.reference.kafka import QUICK_START, jars
from tests.support.seeds import seeded_random
from tests.support.wire.kafka_classes import JAVA_DIRECTORY
from tests.support.wire.kafka_definitions import CURRENT

ROUNDS = 2000
ATOMS = r"""
a a b b A k - \. . _ 1 é \n ^ $ \A \z \b \B \d \D \w \W \s \S \pL \PL \p{Lu} \p{^Lu} \P{^Latin} \x61 \x{212a} \141 \Qa.\E
[ab] [^a] [a-k] [^A-Z_] []a] [a-] [\d-a] [^\W1] [[:upper:]] [[:^alpha:]b] [\P{Lu}A] (?i) (?s) (?m) (?-i) (?U) ()
"""
REPETITIONS = ["", "", "", "", "*", "+", "?", "*?", "{0}", "{2}", "{0,2}", "{1,3}?", "{2,}", "{0,}"]
GROUPS = ["(", "(?:", "(?i:", "(?ms-i:"]
FRAGMENTS = r"""
( ( ) ) [ [ ] ] [^ { } , | * + ? \ \ - - ^ $ . : [: :] alpha (? (?P< (?< (?P<n> (?<n> > = ! i s U x p P Q E L Z C e h v a b
0 1 7 8 {1} {01} {1,0} {,1} {1000} {1001} {99999999999} \Q \E \p \p{ \x \x{ 110000 Greek Alpha Cn \0 \1 é _
"""
SHORT_TEXTS = ["".join(each) for size in range(3) for each in product("abA-\n", repeat=size)]
ALPHABET = "aaabbAkK-._1 \néÉ\u212a"
ASCII = [chr(code) for code in range(128)]
LETTERS_OF_SCRIPTS = list("éßЖωאبकกあカ漢한\u0301€☃")


def results_of_re2j(jobs: list[list[str]]) -> list[list[bool] | None]:
    if shutil.which("javac") is None:
        pytest.skip("there is no JDK")
    try:
        folder = jars(f"kafka-{CURRENT}")
    except Unavailable as reason:
        pytest.skip(str(reason))
    command = ["java", *QUICK_START, "-cp", f"{folder}/*", str(JAVA_DIRECTORY / "MatchPatterns.java")]
    done = subprocess.run(command, input=json.dumps(jobs), capture_output=True, text=True, timeout=200)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def our_result(expression: str, texts: list[str]) -> list[bool] | None:
    try:
        pattern = run_inline(compile_pattern(expression))
    except ValueError:
        return None
    return [run_inline(pattern.matches(text)) for text in texts]


def compare(jobs: list[list[str]]) -> list[list[bool] | None]:
    """Assert that each job, an expression followed by its texts, has RE2/J's result. Return the results."""
    results = results_of_re2j(jobs)
    differences = []
    for (expression, *texts), theirs in zip(jobs, results, strict=True):
        ours = our_result(expression, texts)
        if ours is None or theirs is None:
            if ours != theirs:
                differences.append(f"{expression!r} is valid only {'there' if ours is None else 'here'}")
            continue
        for text, our_match, their_match in zip(texts, ours, theirs, strict=True):
            if our_match != their_match:
                differences.append(f"{expression!r} matches {text!r} only {'here' if our_match else 'there'}")
                break
    assert not differences, "\n".join(sorted(differences, key=len)[:20])
    return results


def random_expression(random: Random, depth: int) -> str:
    alternatives = []
    for _ in range(random.choice([1, 1, 2, 3])):
        alternative = ""
        for _ in range(random.randrange(4)):
            if depth and random.random() < 0.3:
                alternative += random.choice(GROUPS) + random_expression(random, depth - 1) + ")"
            else:
                alternative += random.choice(ATOMS.split())
            alternative += random.choice(REPETITIONS)
        alternatives.append(alternative)
    return "|".join(alternatives)


def random_texts(random: Random) -> list[str]:
    return ["".join(random.choices(ALPHABET, k=random.randint(1, 5))) for _ in range(20)]


@pytest.mark.slower
def test_generated_expressions_match_the_same_texts() -> None:
    random = seeded_random(1)
    jobs = [[random_expression(random, 2), *SHORT_TEXTS, *random_texts(random)] for _ in range(ROUNDS)]
    results = compare(jobs)
    selective = [each for each in results if each and any(each) and not all(each)]
    assert len(selective) > ROUNDS / 2


@pytest.mark.slower
def test_random_syntax_is_valid_in_the_same_cases() -> None:
    random = seeded_random(2)
    jobs = []
    for _ in range(10 * ROUNDS):
        fragments = random.choices(FRAGMENTS.split(), k=random.randint(1, 6))
        expression = "".join(fragments)
        jobs.append([expression, expression, expression.replace("\\", ""), "", *fragments])
    results = compare(jobs)
    assert len(jobs) / 5 < results.count(None) < len(jobs) * 4 / 5


@pytest.mark.slower
def test_named_classes_have_the_same_members() -> None:
    classes = [rf"\p{{{name}}}" for name in sorted(UNICODE_CLASSES)]
    classes += [f"[{name}]" for name in POSIX_CLASSES]
    classes += [r"\d", r"\s", r"\w", r"\D", r"\S", r"\W"]
    jobs = [[each, *ASCII, *LETTERS_OF_SCRIPTS] for each in classes]
    # With `(?i)`, RE2/J omits some upper-case letters from `\p{Ll}`, which docs/reference/all-differences.md lists.
    jobs += [[f"(?i){each}", *ASCII] for each in classes if each != r"\p{Ll}"]
    assert None not in compare(jobs)


@pytest.mark.slower
def test_the_same_letters_differ_only_in_case() -> None:
    letters = {*RARE_CASE_VARIANTS, *"aiIıİéǄǅǆ"}  # noqa: RUF001
    letters |= {variant for each in letters for variant in each.casefold() + each.casefold().upper()}
    compare([[f"(?i)[{letter}]", *sorted(letters)] for letter in sorted(letters)])


@pytest.mark.slower
def test_large_expressions_are_valid() -> None:
    names = ["eu.shop.orders", "orders.t0499.eu", "orders.t9999.eu"]
    expressions = [
        r"([a-z]{1,63}\.){1,20}orders",
        r"[\p{L}\p{N}._-]{1,249}",
        "(.{0,100}){100}",
        "|".join(rf"(^orders\.t{number:04}\..*)" for number in range(1200)),
    ]
    assert None not in compare([[expression, *names] for expression in expressions])
