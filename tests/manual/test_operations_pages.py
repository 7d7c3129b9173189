"""The pages for operators show only commands and options that exist."""

import re
import shlex
from pathlib import Path

import click
import pytest

from pykbroker.cli.commands import commands
from pykbroker.cli.installation.manual import find_page

PAGES = [
    "cluster",
    "operations",
    "failures",
    "damaged-replicas",
    "migration",
    "durability",
    "troubleshooting",
    "zookeeper",
]


@pytest.mark.parametrize("page", PAGES)
def test_documented_commands_parse(page: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("server.properties", "zoo.cfg"):
        (tmp_path / name).touch()
    text = find_page(page).read_text(encoding="utf-8")
    text = re.sub(r"found=\$\((.*)\) && .*", r"\1", text)
    lines = re.findall(r"^(?: {4,}| *\[[a-z,]+\]\$ )pykbroker ([^|\n]*)", text, re.MULTILINE)
    assert lines
    context = click.Context(commands, info_name="pykbroker")
    for line in lines:
        words = shlex.split(re.sub(r"\$\(.*?\)", "orders", line), comments=True)
        command: click.Command | None = commands
        while isinstance(command, click.Group):
            command = command.get_command(context, words.pop(0))
        assert command is not None, line
        command.make_context(command.name, words)
