"""The releases that docs/development/stored-formats.md lists, and checkouts of earlier commits."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from tests.support.processes.doc_examples import DOCS, check_output

RELEASE_ROW = re.compile(r"^\| (\d+\.\d+\.\d+) \| ([0-9a-f]{8}) \|$", re.MULTILINE)
RELEASES = dict(RELEASE_ROW.findall((DOCS / "development/stored-formats.md").read_text()))
*EARLIER_RELEASES, LAST_RELEASE = RELEASES


def check_out(commit: str, parent: Path) -> Path:
    """Return a new clone of this repository at a commit. Skip the test if the Git history lacks the commit."""
    lookup = subprocess.run(["git", "cat-file", "-e", commit], cwd=DOCS, capture_output=True, check=False)
    if lookup.returncode:
        pytest.skip(f"needs the Git history with the commit {commit}")
    check_output(parent, "git", "clone", "--shared", "--no-checkout", str(DOCS.parent), "previous")
    check_output(parent / "previous", "git", "checkout", "--detach", commit)
    return parent / "previous"
