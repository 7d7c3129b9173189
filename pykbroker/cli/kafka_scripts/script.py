"""Option parsing and output helpers for the stand-ins for Kafka's scripts.

    @script("pykbroker kafka-topics --list", actions={"list": "List topics.", "create": "Create a topic."})

declares a command that parses options as Kafka's scripts do, and rejects those that do not apply to the chosen action.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from decimal import Decimal
from inspect import cleandoc
from math import isfinite
from typing import Any, TypeVar

import click
from click.core import ParameterSource

from pykbroker.base.text.files import read_text
from pykbroker.base.text.words import parse_bool
from pykbroker.cli.common.client_options import parse_pairs
from pykbroker.cli.common.command_tree import Command
from pykbroker.cli.common.script_option import ScriptOption
from pykbroker.cli.common.tables import print_lines
from pykbroker.config.properties import parse_properties_file
from pykbroker.errors import StartError
from pykbroker.tools.client.errors import CommandError, print_notice

F = TypeVar("F", bound=Callable[..., Any])
T = TypeVar("T", str, str | None)

MIN_COLUMN_WIDTH = 15


class Script(Command):
    """A stand-in for a Kafka script. Every failure exits with 1.

    `actions` maps action names to their help. Each becomes a flag. Exactly one must be given, and the function receives
    its name as `action`. A script without `actions` can have an `action` argument instead. An option lists the actions
    that it applies to in `only_for`.
    """

    def __init__(
        self,
        *args: Any,
        actions: Mapping[str, str] = {},
        **kwargs: Any,
    ) -> None:
        kwargs.setdefault("context_settings", {"help_option_names": ["--help", "-h"]})
        super().__init__(*args, **kwargs)
        self.actions = actions
        flags = [click.Option([f"--{name}"], is_flag=True, help=help) for name, help in actions.items()]
        self.params = [*flags, *self.params]
        click.version_option(
            package_name="pykbroker", message="pykbroker %(version)s", help="Show the version."
        )(self)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        try:
            rest = super().parse_args(ctx, self.normalize_args(ctx, args))
            self.check_action(ctx)
        except click.UsageError as error:
            error.exit_code = 1  # type: ignore[misc]  # Only this instance changes.
            raise
        return rest

    def normalize_args(self, ctx: click.Context, args: Sequence[str]) -> list[str]:
        """Expand long options that have one dash, and reject a single-valued option that is repeated."""
        options = [each for each in self.get_params(ctx) if isinstance(each, click.Option)]
        known = {name: option for option in options for name in option.opts}
        normalized: list[str] = []
        seen = set()
        rest = [*reversed(args)]
        while rest:
            name, equals, value = rest.pop().partition("=")
            if name not in known and f"-{name}" in known:
                name = f"-{name}"
            option = known.get(name)
            normalized.append(name + equals + value)
            if option is None or option.is_flag:
                continue
            has_optional_value = isinstance(option.flag_value, str)
            if rest and not equals and not (has_optional_value and rest[-1].startswith("-")):
                normalized.append(rest.pop())
            if option in seen and not option.multiple:
                raise click.UsageError(f"{name} can be given only once.", ctx)
            seen.add(option)
        return normalized

    def check_action(self, ctx: click.Context) -> None:
        chosen = [name for name in self.actions if ctx.params.pop(name.replace("-", "_"))]
        if self.actions:
            ctx.params["action"] = chosen[0] if len(chosen) == 1 else None
        action, dashes = ctx.params.get("action"), "--" if self.actions else ""
        if action is None:
            return  # `invoke` reports the missing action.
        for option in self.params:
            allowed = option.only_for if isinstance(option, ScriptOption) else []
            is_given = ctx.get_parameter_source(option.name or "") is ParameterSource.COMMANDLINE
            if is_given and allowed and action not in allowed:
                *named, other = (f"{dashes}{name}" for name in (*allowed, action))
                raise click.UsageError(
                    f"{option.opts[0]} applies only to {', '.join(named)}, not to {other}.", ctx
                )

    def invoke(self, ctx: click.Context) -> Any:
        try:
            if self.actions and ctx.params["action"] is None:
                known = ", ".join(f"--{name}" for name in self.actions)
                raise CommandError(f"Command must include exactly one action: {known}")
            return super().invoke(ctx)
        except StartError as error:
            error.exit_code = 1
            raise


def script(
    *examples: str, cls: type[Command] = Script, **more: Any
) -> Callable[[Callable[..., Any]], Command]:
    """Make a command from a function that has the script's name. Its docstring starts the help."""

    def decorate(task: Callable[..., Any]) -> Command:
        name = task.__name__.replace("_", "-")
        help = f"{cleandoc(task.__doc__ or '')}\n\nThis command is a stand-in for {name}.sh."
        return click.command(cls=cls, examples=examples, help=help, **more)(task)

    return decorate


class ScriptOutcome:
    """The exit code of a `print_failure` block."""

    exit_code = 0


@contextmanager
def print_failure(prefix: str) -> Iterator[ScriptOutcome]:
    """Catch `CommandError` and print it as Kafka's scripts do: on standard output, after `prefix`."""
    outcome = ScriptOutcome()
    try:
        yield outcome
    except CommandError as error:
        outcome.exit_code = 1
        print_lines(f"{prefix}{error}")


def reject_unsupported(action: str, reasons: Mapping[str, str]) -> None:
    """Fail if `action` is one of the unsupported actions in `reasons`."""
    if action in reasons:
        raise CommandError(f"{action}: {reasons[action]}")


def ignored_options(
    *names: str, flags: Sequence[str] = (), reason: str = "", is_rejected: bool = False
) -> Callable[[F], F]:
    """Declare hidden options that Kafka's script has and that have no effect here.

    Each entry of `names` and `flags` is an option with its aliases, separated by spaces. If the user gives one,
    `reason` is printed as a warning, or as an error if `is_rejected` is set.
    """

    def on_option(context: click.Context, option: click.Parameter, given: str | bool | None) -> None:
        if given and is_rejected:
            raise click.UsageError(f"{option.opts[0]}: {reason}", context)
        if given and reason:
            print_notice(f"{option.opts[0]} has no effect here: {reason}")

    def decorate(task: F) -> F:
        for name in (*names, *flags):
            task = click.option(
                *name.split(), is_flag=name in flags, hidden=True, expose_value=False, callback=on_option
            )(task)
        return task

    return decorate


def print_rows(headings: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
    """Print a table, with a dash in each empty cell."""
    lines = [[*headings], *([format_cell(cell) for cell in row] for row in rows)]
    widths = [max(MIN_COLUMN_WIDTH, *map(len, column)) for column in zip(*lines, strict=True)]
    print_lines("")
    for line in lines:
        print_lines(" ".join(cell.ljust(width) for cell, width in zip(line, widths, strict=True)))


def format_cell(value: object) -> str:
    return "-" if value in (None, "") else str(value)


def parse_principal(text: str) -> tuple[str, str]:
    """Split a principal such as User:alice into its type and name."""
    kind, colon, name = text.strip().partition(":")
    if not (kind and colon and name):
        raise CommandError(
            f"expected a string in format principalType:principalName but got {text}; use User:{text}"
        )
    return kind, name


def read_properties(option: str, path: str | None) -> Mapping[str, str]:
    """Read a properties file, if `path` is not None."""
    if path is None:
        return {}
    try:
        return parse_properties_file(read_text(path, option, errors="surrogateescape"))
    except ValueError as error:
        raise CommandError(f"{option} {path}: {error}") from None


def merge_properties(
    option: str, assignments: Sequence[str], file_option: str, path: str | None, defaults: Mapping[str, T]
) -> dict[str, T | str]:
    """Merge the defaults, the file and the command line, in rising precedence. Reject a property that has no default."""
    merged = dict(defaults)
    for source, given in (
        (file_option, read_properties(file_option, path)),
        (option, dict(parse_pairs(option, assignments))),
    ):
        if unknown := sorted(given.keys() - defaults.keys()):
            raise CommandError(
                f"{source} {unknown[0]}: not supported; the supported properties are {', '.join(defaults)}"
            )
        merged |= given
    return merged


def parse_bool_property(name: str, text: str | None) -> bool:
    try:
        return parse_bool(text or "")
    except ValueError as error:
        raise CommandError(f"{name}={text}: {error}", exit_code=2) from None


def java_text(text: str | None) -> str:
    return "null" if text is None else text


def java_number(number: float) -> str:
    """Format a number as Java does. For example, doubles are 1000.0 and 1.0E7."""
    if isinstance(number, int) or number == 0 or 1e-3 <= abs(number) < 1e7:
        return repr(number)
    if not isfinite(number):
        return "NaN" if number != number else "Infinity" if number > 0 else "-Infinity"
    sign, digits, exponent = Decimal(repr(number)).normalize().as_tuple()
    rest = "".join(map(str, digits[1:])) or "0"
    return f"{'-' if sign else ''}{digits[0]}.{rest}E{len(digits) - 1 + int(exponent)}"
