"""Extract and run the examples in the manual."""

from __future__ import annotations

import re
import shlex
import subprocess
from pathlib import Path

from tests.support.paths import ROOT
from tests.support.processes.process import ENVIRON
from tests.support.waiting import DEADLINE_S

DOCS = ROOT / "docs"


def blocks(text: str, language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)


def commands_in(text: str) -> list[list[str]]:
    """Return the arguments of each `pykbroker` command in the `sh` blocks."""
    lines = "".join(blocks(text, "sh")).splitlines()
    return [shlex.split(line.removeprefix("pykbroker ")) for line in lines]


def check_output(folder: Path, *command: str) -> str:
    """Run a command that must succeed, and return its output."""
    done = subprocess.run(
        command, cwd=folder, env=ENVIRON, capture_output=True, text=True, timeout=DEADLINE_S
    )
    assert done.returncode == 0, done.stderr[-2000:]
    return done.stdout
