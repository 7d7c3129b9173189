"""Print the reference of all commands: python -m tests.programs.command_reference > docs/generated/command-reference.md."""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterator

import click

from pykbroker.cli.commands import KAFKA_SCRIPTS, commands

INTRODUCTION = """# Command reference

This page is generated from the commands' `--help`. [Command-line tools](../tools/commands.md) explains the common
tasks, and another page lists the [exit codes and environment variables](../tools/environment.md). A default is in brackets.
"""


def escape(text: str) -> str:
    """Escape the characters that Markdown would interpret outside of code."""
    parts = re.split(r"(`[^`]*`)", text)
    return "".join(part if part.startswith("`") else re.sub(r"[<*_\\]", r"\\\g<0>", part) for part in parts)


def section(command: click.Command, context: click.Context, level: int) -> Iterator[str]:
    yield f"{'#' * level} {context.command_path}\n"
    yield f"    {' '.join([context.command_path, *command.collect_usage_pieces(context)])}\n"
    for paragraph in inspect.cleandoc(command.help or "").split("\n\n"):
        if paragraph.startswith("\b"):  # Click prints it without wrapping.
            yield "```text" + paragraph[1:] + "\n```\n"
        else:
            yield escape(" ".join(paragraph.split())) + "\n"
    options = [each for each in command.params if isinstance(each, click.Option)]
    records = [record for option in options if (record := option.get_help_record(context))]
    if records:
        yield "".join(f"- `{names}`: {escape(' '.join(text.split()))}\n" for names, text in records)
    if examples := getattr(command, "examples", ()):
        yield "Examples:\n"
        yield "".join(f"    {example}\n" for example in examples)
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            yield from section_of(command, context, name, level + 1)


def section_of(group: click.Group, parent: click.Context, name: str, level: int) -> Iterator[str]:
    command = group.get_command(parent, name)
    assert command is not None
    if not command.hidden:
        yield from section(command, click.Context(command, parent, name), level)


def page() -> str:
    root = click.Context(commands, info_name="pykbroker")
    names = sorted(commands.list_commands(root), key=lambda name: name in KAFKA_SCRIPTS)
    parts = [INTRODUCTION]
    for name in names:
        parts += section_of(commands, root, name, 2)
    return "\n".join(parts)


if __name__ == "__main__":
    print(page(), end="")
