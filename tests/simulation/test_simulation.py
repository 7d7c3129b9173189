"""A few seeds in every run of the tests; `python -m tests.simulation --seeds 1-1000` goes through many."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from tests.simulation.__main__ import command_for, options
from tests.simulation.fault_kinds import KINDS
from tests.simulation.mutants import BUGS
from tests.simulation.mutants.bug import Bug, patched
from tests.simulation.plans import plan_of
from tests.simulation.simulation import CLIENTS
from tests.simulation.timeline import Story


def begun(*options: str, malloc: str = "default", hash_seed: str = "random") -> subprocess.Popen[str]:
    """In a process of its own, as people begin it, with what they may have exported."""
    return subprocess.Popen(
        [sys.executable, "-m", "tests.simulation", *options],
        cwd=Path(__file__).parents[2],
        env=os.environ | {"PYTHONMALLOC": malloc, "PYTHONHASHSEED": hash_seed},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


@pytest.mark.slow
def test_nothing_acknowledged_is_lost() -> None:
    with begun("--seeds", "1-3", "--jobs", "1") as process:
        out, err = process.communicate()
    assert process.returncode == 0, out + err


@pytest.mark.slow
def test_a_seed_repeats_exactly() -> None:
    """So that what it finds can be followed: also where objects lie in another order in memory, as sets have them, where
    strings have other hashes, and after other seeds. All brokers stop in it, and with them their connections.
    """
    given = ["--kind", "store restored", "--faults", "1", "--jobs", "1"]
    runs = []
    with (
        begun("--seeds", "5-6", *given) as first,
        begun("--seed", "6", *given, malloc="malloc", hash_seed="1") as second,
    ):
        for process in (first, second):
            out, err = process.communicate()
            assert process.returncode == 0, out + err
            runs.append(out.rpartition("run ")[2])
    assert runs[0] == runs[1]


def test_a_part_of_a_plan_is_left_out() -> None:
    """What is left of it stays as it was."""
    plan = next(
        plan
        for plan in (plan_of(seed, [*KINDS], [*CLIENTS]) for seed in range(100))
        if [each.number for each in plan.troubles] == [1, 2, 3] and len(plan.clients) == 2
    )
    first, _, third = plan.troubles
    kept, left_out = plan.clients
    assert plan.without("2", left_out) == replace(plan, troubles=(first, third), clients=(kept,))


def test_reproduction_command_keeps_the_options_that_affect_the_plan() -> None:
    given = options().parse_args(
        ["--seeds", "1-9", "--kind", "power cut", "--faults", "2", "--without", "admin"]
    )
    repeated = options().parse_args(shlex.split(command_for(7, given, ["2"]))[3:])
    assert (repeated.seed, repeated.kind, repeated.faults) == (7, ["power cut"], 2)
    assert repeated.without == ["admin", "2"]


def test_a_story_is_about_the_record_that_is_lost() -> None:
    story = Story()
    for number in range(20):
        story.tell(number, f"broker 0 acknowledged t-0: record {number} to {number} at offset {number}")
        story.tell(number, f"broker 0 acknowledged u-0: record {number} to {number} at offset {number}")
    story.tell(20, "it is quiet")
    story.tell(21, "it is quiet")
    told = [*story.about("t-0: record 7 is lost")]
    assert [line.split()[0] for line in told] == [
        "4.000",
        "5.000",
        "6.000",
        "7.000",
        "8.000",
        "9.000",
        "10.000",
        "20.000",
    ]
    assert told[-1].endswith("it is quiet (2 times)")
    assert not any("u-0" in line for line in told)


@pytest.mark.parametrize("bug", BUGS, ids=lambda bug: bug.name)
def test_a_planted_bug_applies(bug: Bug) -> None:
    """If not: the code that it edits has changed; let `find` follow it."""
    for file, text in patched(bug).items():
        compile(text, file, "exec")
