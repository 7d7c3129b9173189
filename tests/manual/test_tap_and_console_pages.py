"""The examples in docs/tools/tap.md and docs/tools/console.md agree with the commands."""

from __future__ import annotations

import re
import shlex
from io import BytesIO

import click
import pytest

from pykbroker.cli.commands import commands
from pykbroker.cli.installation.manual import find_page
from pykbroker.tools.traffic.recording import encode_event, encode_header, read_events
from tests.support.paths import ROOT

DOCS = ROOT / "docs"


@pytest.mark.parametrize("page", ["tap", "console"])
def test_command_lines_and_options_parse(page: str) -> None:
    text = find_page(page).read_text(encoding="utf-8")
    lines = re.findall(r"^    (?:\$ |.* \| )?pykbroker (.*)", text, re.MULTILINE)
    options = re.findall(r"^\| `(--[^`]*)`", text, re.MULTILINE)
    assert lines
    assert options
    for line in [*lines, *(f"{page} {option}".replace(" N", " 0") for option in options)]:
        name, *arguments = shlex.split(line)
        command = commands.get_command(click.Context(commands), name)
        assert command is not None, line
        command.make_context(name, arguments)


def test_recording_example_has_the_recorded_format() -> None:
    lines = re.findall(r"^    (\{.*\n)", (DOCS / "tools/tap.md").read_text(encoding="utf-8"), re.MULTILINE)
    example = re.sub(r"\w+\.\.\.", "AAAA", "".join(lines)).encode()
    parsed = list(read_events(BytesIO(example)))
    assert encode_header(parsed[0].began_ms) + b"".join(map(encode_event, parsed)) == example
