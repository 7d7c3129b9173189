"""Tests of the simulation's command, plans and timeline, and a run of its first seeds."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from dataclasses import replace

import pytest

from tests.programs.simulation.__main__ import command_for, options
from tests.programs.simulation.fault_kinds import KINDS
from tests.programs.simulation.plans import plan_of
from tests.programs.simulation.simulation import CLIENTS
from tests.programs.simulation.timeline import Timeline
from tests.support.paths import ROOT


def start_simulation(
    *options: str, malloc: str = "default", hash_seed: str = "random"
) -> subprocess.Popen[str]:
    """Start the simulation's command with the given allocator and hash seed in its environment."""
    return subprocess.Popen(
        [sys.executable, "-m", "tests.programs.simulation", *options],
        cwd=ROOT,
        env=os.environ | {"PYTHONMALLOC": malloc, "PYTHONHASHSEED": hash_seed},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


@pytest.mark.slower
def test_first_seeds_pass() -> None:
    with start_simulation("--seeds", "1-3", "--jobs", "1") as process:
        out, err = process.communicate()
    assert process.returncode == 0, out + err


@pytest.mark.slower
def test_seed_is_deterministic() -> None:
    """A run depends neither on memory addresses, nor on string hashes, nor on the seeds that ran before it.

    The chosen fault stops all brokers, which closes their connections in the iteration order of sets.
    """
    given = ["--kind", "store restored", "--faults", "1", "--jobs", "1"]
    runs = []
    with (
        start_simulation("--seeds", "5-6", *given) as first,
        start_simulation("--seed", "6", *given, malloc="malloc", hash_seed="1") as second,
    ):
        for process in (first, second):
            out, err = process.communicate()
            assert process.returncode == 0, out + err
            runs.append(out.rpartition("run ")[2])
    assert runs[0] == runs[1]


def test_removing_a_fault_and_a_client_keeps_the_rest_of_the_plan() -> None:
    plan = next(
        plan
        for plan in (plan_of(seed, [*KINDS], [*CLIENTS]) for seed in range(100))
        if [each.number for each in plan.faults] == [1, 2, 3] and len(plan.clients) == 2
    )
    first, _, third = plan.faults
    kept, removed = plan.clients
    assert plan.without("2", removed) == replace(plan, faults=(first, third), clients=(kept,))


def test_reproduction_command_keeps_the_options_that_affect_the_plan() -> None:
    given = options().parse_args(
        ["--seeds", "1-9", "--kind", "power cut", "--faults", "2", "--without", "admin"]
    )
    repeated = options().parse_args(shlex.split(command_for(7, given, ["2"]))[3:])
    assert (repeated.seed, repeated.kind, repeated.faults) == (7, ["power cut"], 2)
    assert repeated.without == ["admin", "2"]


def test_timeline_shows_only_acknowledgements_near_the_lost_record() -> None:
    timeline = Timeline()
    for number in range(20):
        timeline.add(number, f"broker 0 acknowledged t-0: record {number} to {number} at offset {number}")
        timeline.add(number, f"broker 0 acknowledged u-0: record {number} to {number} at offset {number}")
    timeline.add(20, "it is quiet")
    timeline.add(21, "it is quiet")
    lines = [*timeline.relevant_to("t-0: record 7 is lost")]
    assert [line.split()[0] for line in lines] == [
        "4.000",
        "5.000",
        "6.000",
        "7.000",
        "8.000",
        "9.000",
        "10.000",
        "20.000",
    ]
    assert lines[-1].endswith("it is quiet (2 times)")
    assert not any("u-0" in line for line in lines)
