"""A seeded sample of generated pytest suites agrees with the model of the reset, and the check notices a broken reset."""

import subprocess
import sys

import pytest

from tests.programs.fixture_suites.suites import ADDRESS, BROKER, FUNCTION, Action, Case, Code, Fixture, Suite
from tests.support.paths import ROOT

PROGRAM = """
from unittest.mock import patch

from tests.programs.fixture_suites.run import Run
from tests.programs.fixture_suites.suites import *

def print_findings():
    run = Run({suite!r})
    run.execute()
    print(sorted({{each.kind for each in run.findings}}))

print_findings()
with patch("pykbroker.testing.{function}", return_value=()):
    print_findings()
"""


def python(*arguments):
    return subprocess.run([sys.executable, *arguments], cwd=ROOT, capture_output=True, text=True)


@pytest.mark.slower
def test_generated_suites_see_what_the_model_says():
    done = python("-m", "tests.programs.fixture_suites", "--suites", "100", "--seed", "1")
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.splitlines()[-1].startswith("100 suites")


@pytest.mark.slower
@pytest.mark.parametrize(
    ("scope", "kind", "thread", "function", "finding"),
    [
        ("function", "produce", None, "plugin_resets.uses_our_fixture", "a difference without a cause"),
        (
            "function",
            "forget consumer",
            None,
            "broker.ResetReport.add_consumers",
            "no warning for a forgotten",
        ),
        ("session", "create", "late", "broker.describe_removal", "a silent difference after late setup"),
    ],
    ids=["late reset", "silent guess", "silent deletion"],
)
def test_broken_reset_is_found(scope, kind, thread, function, finding):
    code = Code("orders", ADDRESS, (Action(kind, "orders", 3, False),), thread)
    tests = tuple(
        Case(Code(f"test_{each}", BROKER, ()), 0, FUNCTION, ("orders", BROKER), False) for each in "ab"
    )
    suite = Suite((Fixture(code, scope, False, (ADDRESS,)),), tests, (), always_resets=False, exports=False)
    done = python("-c", PROGRAM.format(suite=suite, function=function))
    assert done.returncode == 0, done.stderr
    intact, broken = done.stdout.splitlines()
    assert (intact, finding in broken) == ("[]", True)


def test_silent_loss_in_a_test_without_a_reset_is_found():
    code = Code("orders", ADDRESS, (Action("produce", "orders", 1, False),))
    tests = (
        Case(Code("test_reset", BROKER, ()), 0, FUNCTION, ("orders", BROKER), False),
        Case(Code("test_reader", ADDRESS, ()), 0, FUNCTION, ("orders", ADDRESS), False),
    )
    suite = Suite(
        (Fixture(code, "session", False, (ADDRESS,)),), tests, (), always_resets=False, exports=False
    )
    done = python("-c", PROGRAM.format(suite=suite, function="broker.ResetReport.add_lost"))
    assert done.stdout.splitlines() == ["[]", "['a silent loss in a test without a reset']"], done.stderr
