"""Options and arguments, declared as the parameters of the function that receives their values.

    @topic.command("pykbroker topic create orders --partitions 3")
    def create(
        names: tuple[str, ...] = argument("NAME..."),
        partitions: int | None = option("N", "The number of partitions.", least=1),
        dry_run: bool = flag("Only validate the request."),
    ) -> None: ...

A parameter's name and type determine the option's name, whether it may be repeated, and whether it is required. Related
options can be the fields of a class, and `plan: Plan = options(Plan)` then receives an instance. They can also be the
parameters of a function, whose result is passed on.

This module does not import Click, so that `serve` can read its declarations without it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar, cast

if TYPE_CHECKING:
    import click

T = TypeVar("T")


class Declaration(NamedTuple):
    """An option or argument, as the default value of its parameter. `words` and `more` are as in `option`."""

    is_argument: bool
    words: str
    more: Mapping[str, Any]

    def to_parameter(self, name: str, annotation: str) -> click.Parameter:
        """Create the Click parameter. `annotation` is the source text of its type."""
        import click

        from pykbroker.cli.command_tree import ScriptOption

        words, more = self.words.split(), dict(self.more)
        flags = [word for word in words if word.startswith("-")]
        more.setdefault("metavar", " ".join(words[len(flags) :]) or None)
        is_repeated, is_flag = "[" in annotation, annotation == "bool"
        least, most, among = (more.pop(each, None) for each in ("least", "most", "among"))
        if among is not None:
            more["type"] = click.Choice(among)
        elif (least, most) != (None, None):
            more["type"] = click.IntRange(least, most)
        elif "int" in annotation or "float" in annotation:
            more.setdefault("type", int if "int" in annotation else float)
        is_required = not (is_flag or "None" in annotation or "default" in more)
        if self.is_argument:
            more.setdefault("nargs", -1 if is_repeated else 1)
            more.setdefault("required", is_required and self.words[:1] != "[")
            return click.Argument([name], **more)
        flags = flags or [f"--{name.strip('_').replace('_', '-')}"]
        more |= {"is_flag": True} if is_flag else {"multiple": True} if is_repeated else {}
        more.setdefault("required", is_required and not is_repeated)
        return ScriptOption([*flags, name], **more)


class Options:
    """A group of related options, one for each field. Fields that are not given get their defaults."""

    def __init__(self, **given: Any) -> None:
        for name, kind, default in declarations(type(self)):
            empty = {"bool": False, "tuple": (), "dict": {}}.get(kind.partition("[")[0])
            setattr(self, name, given.get(name, getattr(default, "more", {}).get("default", empty)))


def flag(help: str | None = None, words: str = "", **more: Any) -> Any:
    """Declare an option without a value. `words` is its name, if that is not derived from the parameter."""
    return Declaration(False, words, {"help": help, **more})


def option(
    words: str, help: str | None = None, *, usual: object = None, alone: str | None = None, **more: Any
) -> Any:
    """Declare an option with a value.

    Args:
        words: The metavar, such as `NAME`. Option names may precede it, as in `--topic NAME`.
        usual: The default value, which --help shows.
        alone: The value if the option is given without one.
        more: `least` and `most` limit a number, and `among` lists the choices. The rest is passed to `ScriptOption`.
    """
    more |= {} if usual is None else {"default": usual, "show_default": True}
    more |= {} if alone is None else {"is_flag": False, "flag_value": alone}
    return Declaration(False, words, {"help": help, **more})


def argument(words: str = "", **more: Any) -> Any:
    """Declare a positional argument. `words` is its metavar: `NAME...`, or `[NAME]...` if it is optional."""
    return Declaration(True, words, more)


def one_of(*options: Any) -> Any:
    """Declare several flags for one parameter, each with its own `flag_value`."""
    return options


class OptionGroup(NamedTuple):
    """Several options whose values `factory` combines into the value of one parameter."""

    factory: Callable[..., Any]


def options(factory: Callable[..., T]) -> T:
    """Declare all options of an `Options` class or of a function. The parameter receives the result of calling it."""
    return cast(T, OptionGroup(factory))


def declarations(source: Callable[..., Any]) -> Iterator[tuple[str, str, Any]]:
    """Yield the name, type and default of each parameter of a function, or of each field of an `Options` class."""
    if isinstance(source, type):
        for each in reversed(source.__mro__):
            own = getattr(each, "__annotations__", {})  # only the class's own
            yield from ((name, kind, vars(each).get(name)) for name, kind in own.items())
    else:
        from inspect import signature  # a slow import, which `serve` does not need

        for name, parameter in signature(source).parameters.items():
            yield name, str(parameter.annotation), parameter.default


def parameters_of(source: Callable[..., Any]) -> Iterator[click.Parameter]:
    """Yield the Click parameters that a function or an `Options` class declares."""
    for name, annotation, default in declarations(source):
        if isinstance(default, Declaration):
            yield default.to_parameter(name, annotation)
        elif type(default) is tuple:
            yield from (each.to_parameter(name, annotation) for each in default)
        elif isinstance(default, OptionGroup):
            yield from parameters_of(default.factory)


def factories_of(source: Callable[..., Any]) -> dict[str, Callable[..., Any]]:
    """Return the factory of each parameter that is declared with `options`."""
    return {
        name: default.factory for name, _, default in declarations(source) if isinstance(default, OptionGroup)
    }
