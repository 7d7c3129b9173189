"""List the public interface of this checkout, one name per line.

    python tests/repository/public_api/record.py > build/names.txt

It prints the names that promised.txt lacks, without hidden options and members marked `:meta private:`.
"""

from __future__ import annotations

import ast
import inspect
import textwrap
from collections.abc import Iterator
from contextlib import suppress
from enum import Enum
from importlib import import_module
from pathlib import Path
from typing import Any

import click

# Otherwise private names count too, because a promised name may be one.
IS_RECORDING = __name__ == "__main__"
HERE = Path(__file__).parent
OWN_PACKAGES = ("pykbroker", "pykbroker_conformance", "wire", "zk")
DOCUMENTED = ("zk.client.ClientStore", "wire.errors.ErrorCode", "wire.schema.Message")
"""The classes of `wire` and `zk` that the manual shows. The fields of messages are Kafka's, and are not listed."""


def command_lines(command: Any, path: str) -> Iterator[str]:
    yield f"command {path}"
    default = getattr(command, "default_command", None)  # A group passes its arguments on to this subcommand.
    inherited = command.get_command(click.Context(command), default).params if default else []
    for parameter in [*command.params, *inherited]:
        if isinstance(parameter, click.Option) and not (IS_RECORDING and parameter.hidden):
            yield from (f"option {path} {name}" for name in (*parameter.opts, *parameter.secondary_opts))
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from command_lines(command.get_command(context, name), f"{path} {name}")


def python_lines(value: Any, path: str) -> Iterator[str]:
    yield f"name {path}"
    if inspect.isclass(value):
        if issubclass(value, Enum):
            yield from (f"name {path}.{name}" for name in value.__members__)
            return
        yield from parameter_lines(value, path)
        for owner in value.__mro__:
            if owner.__module__.partition(".")[0] in OWN_PACKAGES:
                yield from member_lines(value, owner, path)
    elif inspect.isfunction(value):
        yield from parameter_lines(value, path)


def member_lines(cls: type, owner: type, path: str) -> Iterator[str]:
    for name in {*vars(owner), *vars(owner).get("__annotations__", ()), *assigned_attributes(owner)}:
        member = getattr(cls, name, None)
        is_routine = inspect.isfunction(member) or isinstance(member, property)
        if not name.startswith("_") and not (
            IS_RECORDING and is_routine and ":meta private:" in (member.__doc__ or "")
        ):
            yield f"name {path}.{name}"
            if inspect.isfunction(member):
                yield from parameter_lines(member, f"{path}.{name}")


def assigned_attributes(cls: type) -> Iterator[str]:
    with suppress(OSError, TypeError):
        for node in ast.walk(ast.parse(textwrap.dedent(inspect.getsource(cls)))):
            if (
                isinstance(node, ast.Attribute)
                and isinstance(node.ctx, ast.Store)
                and ast.unparse(node.value) == "self"
            ):
                yield node.attr


def parameter_lines(function: Any, path: str) -> Iterator[str]:
    """Yield the keywords that a function accepts, and the number of positional arguments."""
    with suppress(ValueError):  # Built-in types have no signature.
        parameters = [each for each in inspect.signature(function).parameters.values() if each.name != "self"]
        keywords = [
            each.name for each in parameters if each.kind in (each.POSITIONAL_OR_KEYWORD, each.KEYWORD_ONLY)
        ]
        for name in keywords:
            yield f"keyword {path}({name}=)"
        for number, each in enumerate(parameters, 1):
            if each.kind in (each.POSITIONAL_ONLY, each.POSITIONAL_OR_KEYWORD):
                yield f"position {path}({number})"


def public_names() -> set[str]:
    lines = {*command_lines(import_module("pykbroker.cli.commands").commands, "pykbroker")}
    lines |= {f"setting {name}" for name in import_module("pykbroker.config.broker").BROKER}
    lines |= {f"topic-setting {name}" for name in import_module("pykbroker.config.topic").TOPIC}
    plugin = vars(import_module("pykbroker.testing.plugin"))
    lines |= {
        f"fixture {name}"
        for name, each in plugin.items()
        if "Fixture" in type(each).__name__ and name[0] != "_"
    }
    testing = import_module("pykbroker.testing")
    frame = import_module("pykbroker_conformance.frame")
    for module, path in ((testing, "pykbroker.testing"), (frame, "pykbroker_conformance.frame")):
        for name in module.__all__:
            lines |= {*python_lines(getattr(module, name), f"{path}.{name}")}
    for path in DOCUMENTED:
        module_name, _, name = path.rpartition(".")
        lines |= {*python_lines(getattr(import_module(module_name), name), path)}
    return lines


def promised_names() -> set[str]:
    return set((HERE / "promised.txt").read_text().splitlines())


if IS_RECORDING:
    print("\n".join(sorted(public_names() - promised_names())))
