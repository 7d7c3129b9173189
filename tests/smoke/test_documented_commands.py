"""The commands of the README and of commands.md print what those pages show."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest

from tests.support.cli.fixtures import Run
from tests.support.paths import ROOT


@pytest.mark.parametrize("page", ["README.md", "docs/tools/commands.md"])
def test_documented_output_matches(
    page: str, run: Run, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The commands run in order, on one empty broker."""
    monkeypatch.chdir(tmp_path)
    shown = re.findall(r"^    \$ (.*)\n((?:    (?!\$).*\n)*)", (ROOT / page).read_text(), re.MULTILINE)
    assert shown
    for line, output in shown:
        before, _, command = line.rpartition(" | ")
        stdin = " ".join(shlex.split(before)[1:]) + "\n" if before else ""
        done = run(*shlex.split(command)[1:], stdin=stdin.encode())
        assert done.code == 0, line
        expected = re.sub("^    ", "", output, flags=re.MULTILINE)
        assert without_ages(done.out + done.err) == without_ages(expected), line


def without_ages(output: str) -> str:
    """Mask the last column of `pykbroker lag`, which depends on the time."""
    return re.sub(r"  (\d+m)?\d+s$", "  AGE", output, flags=re.MULTILINE)
