"""The reference pages list every command, exit code and environment variable."""

from __future__ import annotations

import re

from pykbroker.errors import ExitCode
from tests.programs.command_reference import page
from tests.support.paths import ROOT

ENVIRONMENT_PAGE = (ROOT / "docs/tools/environment.md").read_text(encoding="utf-8")
# pykbroker sets these for its own child processes.
INTERNAL_VARIABLES = {"PYKBROKER_ENDS_WITH_STDIN", "PYKBROKER_ENTRY_POINT", "PYKBROKER_KEEPS_DATA"}


def test_generated_page_is_up_to_date():
    stored = (ROOT / "docs/generated/command-reference.md").read_text(encoding="utf-8")
    assert stored == page(), (
        "run python -m tests.programs.command_reference > docs/generated/command-reference.md"
    )


def test_every_exit_code_is_listed():
    codes = {code for name, code in vars(ExitCode).items() if name.isupper()}
    assert codes <= set(map(int, re.findall(r"(?m)^\| (\d+) \|", ENVIRONMENT_PAGE)))


def test_every_environment_variable_is_listed():
    sources = [file for top in ("pykbroker", "wire", "zk") for file in (ROOT / top).rglob("*.py")]
    used = {
        name
        for file in sources
        for name in re.findall(r"\bPYKBROKER_[A-Z_]+", file.read_text(encoding="utf-8"))
    }
    assert len(used) > 5
    assert used - INTERNAL_VARIABLES <= set(re.findall(r"`(PYKBROKER_[A-Z_]+)`", ENVIRONMENT_PAGE))
