"""No check in the operations pages prints its all-clear when the command that it depends on fails."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from pykbroker.cli.installation.manual import find_page
from tests.support.processes.procedures import matches, section, steps_of

FAILING = "".join(f"{name}() {{ return 1; }}\n" for name in ("pykbroker", "curl", "runuser", "tar"))


@pytest.mark.skipif(not shutil.which("bash"), reason="needs bash")
@pytest.mark.parametrize(
    "page",
    [
        "operations.md",
        "failures.md",
        "damaged-replicas.md",
        "quorum.md",
        "backup.md",
        "copy-a-node.md",
        "upgrading.md",
        "changelog",
    ],
)
def test_failed_command_does_not_print_the_expected_output(page: str, tmp_path: Path) -> None:
    titles = re.findall(r"(?m)^#+ (.*)", find_page(page).read_text(encoding="utf-8"))
    procedures = [steps_of(page, title) for title in titles if "```console" in section(page, title)]
    checks = {step.command: step.expected for steps in procedures for step in steps if step.expected}
    assert checks
    for command, expected in checks.items():
        script = FAILING + re.sub(r"/var/lib/pykbroker|/backup", ".", command)
        result = subprocess.run(
            ["bash", "-c", script], cwd=tmp_path, capture_output=True, text=True, check=False
        )
        assert not matches(expected, result.stdout), command
