"""What all commands have in common: examples in --help, other names for a command, and the right one behind a typo.

A group imports a command when it is asked for, so that each command pays for itself alone.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from importlib import import_module
from typing import TYPE_CHECKING, Any

import click

from pykbroker.cli import typing_mistakes
from pykbroker.cli.options import made_of, parameters_of
from pykbroker.text.paths import path_of

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

PAIR = "NAME=VALUE"
PATHS = "FILE", "DIR", "FILE|DIR"
"""What help says where a path is to stand."""
KAFKAS = "In place of Kafka's scripts"
SAME = {
    "add": "create",
    "backup": "export",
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
}
"""What people type -> what it may be called here."""


class Path(click.ParamType):  # type: ignore[type-arg]  # older ones of click take none
    """Shells replace `~` only where a word begins with it, and not in --to=~/orders.jsonl. kind: what else it has to be."""

    name = "path"

    def __init__(self, kind: click.ParamType[Any]) -> None:
        self._kind = kind

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        try:
            return self._kind.convert(path_of(value), param, ctx)
        except ValueError as error:
            self.fail(f"{value}: {error}", param, ctx)

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        return self._kind.shell_complete(ctx, param, incomplete)


class ScriptOption(click.Option):
    """only_for: what its command has to do for it to have a meaning, with blanks between several; "": anything."""

    def __init__(self, *args: Any, only_for: str = "", **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.only_for = only_for.split()


class WithExamples(click.Command):
    """examples: whole command lines for --help."""

    def __init__(self, *args: Any, examples: Sequence[str] = (), **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.examples = examples

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        if self.examples:
            with formatter.section("Examples"):
                formatter.write("".join(f"  {example}\n" for example in self.examples))
        super().format_epilog(ctx, formatter)


class Command(WithExamples):
    """Its parameters are declared by its function (options.py)."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        task: Callable[..., Any] = self.callback or print
        self.params = [*parameters_of(task), *self.params]
        self.made = made_of(task)
        for each in self.params:
            if isinstance(each, click.Option | click.Argument) and each.metavar in PATHS:
                each.type = Path(each.type)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Raises: UsageError, which tells what may have been meant."""
        own = {name for parameter in self.params for name in parameter.opts}
        end = args.index("--") if "--" in args else len(args)  # what follows is passed on as it is
        args = [*(typing_mistakes.with_hyphens(word, own) for word in args[:end]), *args[end:]]
        try:
            return super().parse_args(ctx, args)
        except click.NoSuchOption as error:
            takes_pairs = any(
                isinstance(each, click.Argument) and PAIR in (each.metavar or "") for each in self.params
            )
            said, helps = error.message, typing_mistakes.of_option(error.option_name, own, takes_pairs)
            if not helps:
                raise
        except click.UsageError as error:
            said, helps = error.message, typing_mistakes.of_argument(error.message, self.name or "", own)
            if not helps:
                raise
        raise click.UsageError(f"{said.rstrip('.')}. {helps}", ctx)

    def invoke(self, ctx: click.Context) -> Any:
        for name, make in self.made.items():
            declared = {each.name or "" for each in parameters_of(make)}
            ctx.params[name] = make(**{each: ctx.params.pop(each) for each in declared})
        return super().invoke(ctx)


class Commands(WithExamples, click.Group):
    """A group of commands.

    modules: command -> the module that has it as a function of the module's name, imported when it is asked for.
    same: other name -> command.
    usual: the command that is meant where none is named; the group's own options stay the group's.
    """

    command_class = Command

    def __init__(
        self,
        *args: Any,
        modules: Mapping[str, str] | None = None,
        same: Mapping[str, str] | None = None,
        usual: str | None = None,
        **kwargs: Any,
    ) -> None:
        super().__init__(*args, **kwargs)
        self.modules = modules or {}
        self.same = same or {}
        self.usual = usual

    def command(self, *examples: str, **more: Any) -> Callable[[Callable[..., Any]], click.Command]:  # type: ignore[override]
        """Makes a command of a function. more: as Command takes it."""
        return super().command(examples=examples, **more)

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted({*self.commands, *self.modules})

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        name = self.same.get(cmd_name, cmd_name.removesuffix(".sh"))
        if name in self.modules and name not in self.commands:
            attribute = self.modules[name].rpartition(".")[2]
            self.add_command(getattr(import_module(self.modules[name]), attribute), name)
        return super().get_command(ctx, name)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        if args:
            args = [typing_mistakes.with_hyphens(args[0]), *args[1:]]
        if args and args[0].startswith("-") and not ctx.resilient_parsing:
            args = self.command_first(ctx, args)
        if args[:1] == ["help"] and self.get_command(ctx, "help") is None:
            args = [*args[1:], "--help"]
        names_none = not args or (args[0].startswith("-") and args[0] not in ctx.help_option_names)
        # A shell asks what could follow.
        if self.usual is not None and names_none and not ctx.resilient_parsing:
            args = [self.usual, *args]
        try:
            return super().parse_args(ctx, args)
        except click.NoSuchOption as error:
            example = self.examples[-1] if self.examples else ctx.command_path
            where = f"Options stand behind a command, as in `{example} {error.option_name} ...`"
            raise click.UsageError(f"{error.message} {where}", ctx) from None

    def command_first(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Options of a command may stand before its name, too."""
        own = {name for parameter in self.get_params(ctx) for name in parameter.opts}
        if args[0].partition("=")[0] in own:
            return args
        for at, word in enumerate(args):
            command = None if word.startswith("-") else self.get_command(ctx, word)
            if command is not None and not takes_value(command, args[at - 1]):
                return [word, *args[:at], *args[at + 1 :]]
        return args

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Raises: UsageError, which names the nearest command."""
        if args and not args[0].startswith("-") and self.get_command(ctx, args[0]) is None:
            near = self.nearest(ctx, args)
            meant = f" Did you mean '{ctx.command_path} {near}'?" if near else ""
            raise click.UsageError(f"No such command {args[0]!r}.{meant}", ctx)
        return super().resolve_command(ctx, args)

    def nearest(self, ctx: click.Context, args: Sequence[str]) -> str | None:
        name, known = args[0], self.list_commands(ctx)
        other = self.get_command(ctx, args[1]) if len(args) > 1 else None
        if isinstance(other, Commands) and other.get_command(ctx, name) is not None:
            return f"{other.name} {name}"  # list topics
        if SAME.get(name, "").partition(" ")[0] in known:
            return SAME[name]
        from difflib import get_close_matches

        near = get_close_matches(name.lower(), [*known, *self.same], 1)
        if near:
            return self.same.get(near[0], near[0])
        return f"describe {name}" if "describe" in known and len(args) == 1 else None  # topic orders

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Those with the names of Kafka's scripts stand by themselves."""
        names = self.list_commands(ctx)
        kafkas = [name for name in names if name.startswith("kafka-")]
        for head, listed in (("Commands", [name for name in names if name not in kafkas]), (KAFKAS, kafkas)):
            commands = [(name, self.get_command(ctx, name)) for name in listed]
            widest = max(map(len, listed), default=0)
            shown = formatter.width - 6 - widest
            rows = [(name, each.get_short_help_str(shown)) for name, each in commands if each is not None]
            if rows:
                with formatter.section(head):
                    formatter.write_dl(rows)


def command(*examples: str, **more: Any) -> Callable[[Callable[..., Any]], Command]:
    """The same for one that belongs to no group."""
    return click.command(cls=Command, examples=examples, **more)


def command_group(*examples: str, **more: Any) -> Callable[[Callable[..., Any]], Commands]:
    """more: as Commands takes it."""
    return click.group(cls=Commands, examples=examples, **more)


def takes_value(command: click.Command, option: str) -> bool:
    """Whether a word behind the option is its value."""
    found = [each for each in command.params if isinstance(each, click.Option) and option in each.opts]
    return bool(found) and not found[0].is_flag and not found[0].count
