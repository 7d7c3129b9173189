"""The runner reports a mutant as detected only if the mutant made a test fail."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.paths import ROOT

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="the runner forks")

ORIGINAL = "def double(value):\n    return value * 2\n"
FILES = {
    "pytest.ini": "[pytest]\n",
    "subject.py": ORIGINAL,
    "test_first.py": """
import subject
def test_always_fails(): assert False
def test_two(): assert subject.double(2) == 4
""",
    "test_second.py": "import subject\ndef test_three(): assert subject.double(3) == 6\n",
}
PROGRAM = """
import sys
from tests.programs.mutation import runner
from tests.programs.mutation.results import Mutant
tests = ["test_first.py::test_always_fails", "test_first.py::test_two", "test_second.py::test_three"]
failure = runner.find_detecting_test(Mutant("", "subject.py", 2, "", "", sys.argv[1]), tests, {})
print(failure and failure.test)
"""


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize(
    ("mutated", "detected_by"), [("value + 2", "test_second.py::test_three"), ("2 * value", "None")]
)
def test_only_a_failure_that_the_mutant_causes_counts(tmp_path: Path, mutated: str, detected_by: str) -> None:
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    program = f"import sys; sys.path.append({str(ROOT)!r})\n{PROGRAM}"
    command = [sys.executable, "-c", program, ORIGINAL.replace("value * 2", mutated)]
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True).stdout
    assert output.splitlines() == [
        "Ignoring an unreliable failure of test_first.py::test_always_fails: assert False",
        detected_by,
    ]
    assert (tmp_path / "subject.py").read_text() == ORIGINAL
