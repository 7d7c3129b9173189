"""Click classes for all commands. They add examples in --help, command aliases, and suggestions for typos.

A group imports a command only when it is used, so that no command pays for the imports of the others.
"""

from __future__ import annotations

import ast
import sys
from collections.abc import Callable, Mapping, Sequence
from difflib import get_close_matches
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from pykbroker.base.installation.collector import paused_collector
from pykbroker.base.text.paths import parse_path
from pykbroker.cli.common import suggestions
from pykbroker.cli.common.options import factories_of, parameters_of

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

PATH_METAVARS = "FILE", "DIR", "FILE|DIR"
"""The metavars of parameters that take a path."""
SYNONYMS = {
    "add": "create",
    "alter": "set",
    "create": "add",
    "cat": "describe",
    "del": "delete",
    "delete": "remove",
    "dump": "export",
    "forbid": "deny",
    "get": "describe",
    "grant": "allow",
    "info": "describe",
    "load": "import",
    "ls": "list",
    "make": "create",
    "metrics": "serve --metrics",
    "new": "create",
    "publish": "produce",
    "read": "consume",
    "remove": "delete",
    "restore": "import",
    "rm": "delete",
    "send": "produce",
    "show": "describe",
    "start": "serve",
    "write": "produce",
    "zookeeper-server-start": "zookeeper --config FILE",
}
"""Maps command names of other tools to the command to suggest."""


class ExpandedPath(click.ParamType):  # type: ignore[type-arg]  # not generic in older Click releases
    """A path with `~` expanded, which shells do not do in --to=~/orders.jsonl. `kind` validates it further."""

    name = "path"

    def __init__(self, kind: click.ParamType[Any]) -> None:
        self._kind = kind

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        try:
            return self._kind.convert(parse_path(value), param, ctx)
        except ValueError as error:
            self.fail(f"{value}: {error}", param, ctx)

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        return self._kind.shell_complete(ctx, param, incomplete)


class WithExamples(click.Command):
    """A command whose --help ends with example command lines."""

    def __init__(self, *args: Any, examples: Sequence[str] = (), **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.examples = examples

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        if self.examples:
            with formatter.section("Examples"):
                formatter.write("".join(f"  {example}\n" for example in self.examples))
        super().format_epilog(ctx, formatter)


class Command(WithExamples):
    """A command whose parameters are declared by its function's signature (options.py)."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        function: Callable[..., Any] = self.callback or print
        self.params = [*parameters_of(function), *self.params]
        self.factories = factories_of(function)
        for each in self.params:
            if isinstance(each, click.Option | click.Argument) and each.metavar in PATH_METAVARS:
                each.type = ExpandedPath(each.type)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the arguments, and add a suggestion to usage errors."""
        option_names = {name for parameter in self.params for name in parameter.opts}
        end = args.index("--") if "--" in args else len(args)  # Arguments after `--` stay unchanged.
        args = [*(suggestions.restore_hyphens(word, option_names) for word in args[:end]), *args[end:]]
        try:
            return super().parse_args(ctx, args)
        except click.NoSuchOption as error:
            arguments = [each.human_readable_name for each in self.params if isinstance(each, click.Argument)]
            message = error.message
            parent = "" if ctx.parent is None else ctx.parent.command.name or ""
            hint = suggestions.option_hint(error.option_name, option_names, arguments, parent)
            if not hint:
                raise
        except click.UsageError as error:
            message, hint = (
                error.message,
                suggestions.argument_hint(error.message, self.name or "", option_names),
            )
            if not hint:
                raise
        raise click.UsageError(f"{message.rstrip('.')}. {hint}", ctx)

    def invoke(self, ctx: click.Context) -> Any:
        for name, factory in self.factories.items():
            declared = {each.name or "" for each in parameters_of(factory)}
            ctx.params[name] = factory(**{each: ctx.params.pop(each) for each in declared})
        return super().invoke(ctx)


class CommandGroup(WithExamples, click.Group):
    """A group of commands.

    Attributes:
        modules: The module of each lazily imported command. The command's function has the module's name.
        aliases: Maps other names to commands.
        default_command: The command that runs if none is named.
        sections: The commands that --help lists, by heading. By default, it lists all of them.
    """

    command_class = Command

    def __init__(
        self,
        *args: Any,
        modules: Mapping[str, str] | None = None,
        aliases: Mapping[str, str] | None = None,
        default_command: str | None = None,
        sections: Mapping[str, Sequence[str]] | None = None,
        **kwargs: Any,
    ) -> None:
        super().__init__(*args, **kwargs)
        self.modules = modules or {}
        self.aliases = aliases or {}
        self.default_command = default_command
        self.sections = sections

    def command(self, *examples: str, **kwargs: Any) -> Callable[[Callable[..., Any]], click.Command]:  # type: ignore[override]
        """Return a decorator that adds a function as a command with these examples."""
        return super().command(examples=examples, **kwargs)

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted({*self.commands, *self.modules})

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        name = self.aliases.get(cmd_name, cmd_name.removesuffix(".sh"))
        if name in self.modules and name not in self.commands:
            self.add_command(import_command(self.modules[name]), name)
        return super().get_command(ctx, name)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        if args:
            args = [suggestions.restore_hyphens(args[0]), *args[1:]]
        if args and args[0].startswith("-") and not ctx.resilient_parsing:
            args = self.move_command_first(ctx, args)
        if args[:1] == ["help"] and self.get_command(ctx, "help") is None:
            args = [*args[1:], "--help"]
        lacks_command = not args or (args[0].startswith("-") and args[0] not in ctx.help_option_names)
        # `resilient_parsing` is set during shell completion.
        if self.default_command is not None and lacks_command and not ctx.resilient_parsing:
            args = [self.default_command, *args]
        try:
            return super().parse_args(ctx, args)
        except click.NoSuchOption as error:
            example = self.examples[-1] if self.examples else ctx.command_path
            advice = f"Options go after the command, as in `{example} {error.option_name} ...`"
            raise click.UsageError(f"{error.message} {advice}", ctx) from None

    def move_command_first(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Move the command name before any of its options that precede it."""
        option_names = {name for parameter in self.get_params(ctx) for name in parameter.opts}
        if args[0].partition("=")[0] in option_names:
            return args
        for at, word in enumerate(args):
            command = None if word.startswith("-") else self.get_command(ctx, word)
            if command is not None and not takes_value(command, args[at - 1]):
                return [word, *args[:at], *args[at + 1 :]]
        return args

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Look up a command. For an unknown one, raise a UsageError that suggests the closest."""
        if args and not args[0].startswith("-") and self.get_command(ctx, args[0]) is None:
            closest = self.suggest_command(ctx, args)
            suggestion = f" Did you mean '{ctx.command_path} {closest}'?" if closest else ""
            raise click.UsageError(f"No such command {args[0]!r}.{suggestion}", ctx)
        return super().resolve_command(ctx, args)

    def suggest_command(self, ctx: click.Context, args: Sequence[str]) -> str | None:
        name = args[0].removesuffix(".sh")
        known = self.list_commands(ctx)
        other = self.get_command(ctx, args[1]) if len(args) > 1 else None
        if isinstance(other, CommandGroup) and other.get_command(ctx, name) is not None:
            return f"{other.name} {name}"  # as in `pykbroker list topics`
        if SYNONYMS.get(name, "").partition(" ")[0] in known:
            return SYNONYMS[name]
        closest = get_close_matches(name.lower(), [*known, *self.aliases], 1)
        if closest:
            return self.aliases.get(closest[0], closest[0])
        # as in `pykbroker topic orders`
        return f"describe {name}" if "describe" in known and len(args) == 1 else None

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        for heading, names in (self.sections or {"Commands": self.list_commands(ctx)}).items():
            self.format_section(formatter, heading, names)

    def format_section(self, formatter: click.HelpFormatter, heading: str, names: Sequence[str]) -> None:
        """List commands with their summaries. The formatter wraps a long one."""
        rows = [(name, self.outline(name).get_short_help_str(limit=sys.maxsize)) for name in names]
        with formatter.section(heading):
            formatter.write_dl(rows)

    def outline(self, name: str) -> click.Command:
        """Return a command that has at least its help text. To import all commands for --help would take a second."""
        return self.commands.get(name) or click.Command(name, help=read_help(self.modules[name]))


def import_command(module: str) -> click.Command:
    with paused_collector():
        found: click.Command = getattr(import_module(module), module.rpartition(".")[2])
    return found


def read_help(module: str) -> str | None:
    """Return the docstring of a command's function, or of its module if the command has no function."""
    _, *path = module.split(".")
    tree = ast.parse(Path(__file__).parents[2].joinpath(*path).with_suffix(".py").read_bytes())
    functions = (each for each in tree.body if isinstance(each, ast.FunctionDef) and each.name == path[-1])
    return ast.get_docstring(next(functions, tree))


def command(*examples: str, **kwargs: Any) -> Callable[[Callable[..., Any]], Command]:
    """Return a decorator that turns a function into a top-level command with these examples."""
    return click.command(cls=Command, examples=examples, **kwargs)


def command_group(*examples: str, **kwargs: Any) -> Callable[[Callable[..., Any]], CommandGroup]:
    """Return a decorator that turns a function into a `CommandGroup` with these examples."""
    return click.group(cls=CommandGroup, examples=examples, **kwargs)


def takes_value(command: click.Command, option: str) -> bool:
    """Return whether the word after this option is its value."""
    matches = [each for each in command.params if isinstance(each, click.Option) and option in each.opts]
    return bool(matches) and not matches[0].is_flag and not matches[0].count
