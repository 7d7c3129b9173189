"""The CI scripts continue after a failed step, and still fail at the end."""

import re
import subprocess

import pytest

from tests.support.paths import ROOT


def run_steps(script):
    command = ["bash", "-uc", f"source .ci/steps.sh\n{script}\nreport"]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, start_new_session=True)


@pytest.mark.parametrize("kind", ["step", "start"])
def test_step_fails_at_its_first_error_and_the_next_one_runs(kind):
    done = run_steps(f"broken() {{ echo reason; false; true; }}\n{kind} first broken\n{kind} second true")
    results = re.findall(r"^(passed|FAILED) +\d+:\d\d  (\w+)$", done.stdout, re.MULTILINE)
    assert results == [("FAILED", "first"), ("passed", "second")]
    assert "reason" in done.stdout
    assert done.returncode == 1


def test_run_passes_if_every_step_does():
    assert run_steps("start first true\nstep second true\nfinish first").returncode == 0


def test_killed_step_fails_the_run():
    assert run_steps("start killed kill -KILL 0").returncode == 1


def test_unknown_part_is_rejected_and_the_manual_lists_the_known_ones():
    done = subprocess.run([ROOT / ".ci/full", "wine"], capture_output=True, text=True)
    assert done.returncode == 2
    section = (ROOT / "docs/development/test-suite.md").read_text().partition("### The full run")[2]
    assert re.findall(r"^\| `(\w+)` \|", section, re.MULTILINE) == done.stderr.partition(": ")[2].split()
