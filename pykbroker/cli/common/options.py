"""Options and arguments, declared as the parameters of the function that receives their values.

    @topic.command("pykbroker topic create orders --partitions 3")
    def create(
        names: tuple[str, ...] = argument("NAME..."),
        partitions: int | None = option("N", "The number of partitions.", minimum=1),
        dry_run: bool = flag("Only validate the request."),
    ) -> None: ...

A parameter's name and type determine the option's name, whether it may be repeated, and whether it is required. Related
options can be the fields of a class, and `plan: Plan = options(Plan)` then receives an instance. They can also be the
parameters of a function, whose result is passed on.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from inspect import signature
from types import NoneType
from typing import Any, NamedTuple, TypeVar, cast, get_args, get_origin, get_type_hints

import click

from pykbroker.cli.common.script_option import ScriptOption

T = TypeVar("T")


class Declaration(NamedTuple):
    """An option or argument, as the default value of its parameter. `words` and `kwargs` are as in `option`."""

    is_argument: bool
    words: str
    kwargs: Mapping[str, Any]

    def to_parameter(self, name: str, annotation: object) -> click.Parameter:
        """Create the Click parameter for a value of the type `annotation`."""
        words, kwargs = self.words.split(), dict(self.kwargs)
        flags = [word for word in words if word.startswith("-")]
        kwargs.setdefault("metavar", " ".join(words[len(flags) :]) or None)
        is_repeated, is_flag = get_origin(annotation) in (tuple, dict), annotation is bool
        types = get_args(annotation) or (annotation,)
        minimum, maximum, choices = (kwargs.pop(each, None) for each in ("minimum", "maximum", "choices"))
        if choices is not None:
            kwargs["type"] = click.Choice(choices)
        elif (minimum, maximum) != (None, None):
            kwargs["type"] = integer_range(minimum, maximum)
        elif types[0] in (int, float):
            kwargs.setdefault("type", types[0])
        is_required = not (is_flag or NoneType in types or "default" in kwargs)
        if self.is_argument:
            kwargs.setdefault("nargs", -1 if is_repeated else 1)
            kwargs.setdefault("required", is_required and self.words[:1] != "[")
            return click.Argument([name], **kwargs)
        flags = flags or [f"--{name.strip('_').replace('_', '-')}"]
        kwargs |= {"is_flag": True} if is_flag else {"multiple": True} if is_repeated else {}
        kwargs.setdefault("required", is_required and not is_repeated)
        return ScriptOption([*flags, name], **kwargs)


def integer_range(minimum: int | None, maximum: int | None) -> click.IntRange:
    """Return Click's type for a bounded integer. Its own error for a word says "not a valid integer range"."""
    kind = click.IntRange(minimum, maximum)
    kind.name = "integer"
    return kind


class Options:
    """A group of related options, one for each field. Fields that are not given get their defaults."""

    def __init__(self, **given: Any) -> None:
        for name, kind, default in declarations(type(self)):
            empty = {bool: False, tuple: (), dict: {}}.get(get_origin(kind) or kind)
            setattr(self, name, given.get(name, getattr(default, "kwargs", {}).get("default", empty)))


def flag(help: str | None = None, words: str = "", **kwargs: Any) -> Any:
    """Declare an option without a value. `words` is its name, if that is not derived from the parameter."""
    return Declaration(False, words, {"help": help, **kwargs})


def option(
    words: str,
    help: str | None = None,
    *,
    shown_default: object = None,
    bare_value: str | None = None,
    **kwargs: Any,
) -> Any:
    """Declare an option with a value.

    Args:
        words: The metavar, such as `NAME`. Option names may precede it, as in `--topic NAME`.
        shown_default: The default value, which --help shows.
        bare_value: The value if the option is given without one.
        kwargs: `minimum` and `maximum` limit a number, and `choices` lists the choices. The rest
            is passed to `ScriptOption`.
    """
    kwargs |= {} if shown_default is None else {"default": shown_default, "show_default": True}
    kwargs |= {} if bare_value is None else {"is_flag": False, "flag_value": bare_value}
    return Declaration(False, words, {"help": help, **kwargs})


def argument(words: str = "", **kwargs: Any) -> Any:
    """Declare a positional argument. `words` is its metavar: `NAME...`, or `[NAME]...` if it is optional."""
    return Declaration(True, words, kwargs)


def one_of(*options: Any) -> Any:
    """Declare several flags for one parameter, each with its own `flag_value`."""
    return options


class OptionGroup(NamedTuple):
    """Several options whose values `factory` combines into the value of one parameter."""

    factory: Callable[..., Any]


def options(factory: Callable[..., T]) -> T:
    """Declare all options of an `Options` class or of a function. The parameter receives the result of calling it."""
    return cast(T, OptionGroup(factory))


def declarations(source: Callable[..., Any]) -> Iterator[tuple[str, Any, Any]]:
    """Yield the name, type and default of each parameter of a function, or of each field of an `Options` class."""
    types = get_type_hints(source)
    if isinstance(source, type):
        yield from ((name, kind, getattr(source, name, None)) for name, kind in types.items())
    else:
        yield from (
            (name, types.get(name), each.default) for name, each in signature(source).parameters.items()
        )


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
