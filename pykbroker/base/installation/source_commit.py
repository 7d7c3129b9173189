"""The Git commit that this copy of pykbroker comes from. The build hook (hatch_build.py) records it in each package."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

COMMIT_FILE = "pykbroker/COMMIT"
ROOT = Path(__file__).parents[3]


def source_commit(root: Path = ROOT) -> str | None:
    """Return the abbreviated commit of the source in `root`, or None if it is unknown.

    The suffix `-dirty` means that tracked files had uncommitted changes.
    """
    recorded = root / COMMIT_FILE
    if recorded.exists():
        return recorded.read_text(encoding="ascii").strip()
    # Without this check, Git would report a repository that merely contains the virtual environment.
    if not (root / ".git").exists():
        return None
    # A Git hook of another repository sets GIT_DIR for the commands that it runs.
    environment = {name: value for name, value in os.environ.items() if name != "GIT_DIR"}
    command = ["git", "-C", str(root), "describe", "--always", "--dirty", "--abbrev=8", "--exclude=*"]
    try:
        return subprocess.check_output(command, env=environment, stderr=subprocess.DEVNULL, text=True).strip()
    except (OSError, subprocess.CalledProcessError):
        return None
