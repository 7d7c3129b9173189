"""Parse YAML into dicts, lists, strings and None.

PyYAML only turns the text into events here; none of its constructors runs. So no tag can create an object, and scalars
follow Compose's rules, not those of YAML 1.1, which would turn `yes` into True and the port mapping `22:22` into 1342.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from decimal import Decimal
from typing import Any, NamedTuple

from yaml import (
    AliasEvent,
    CollectionEndEvent,
    DocumentStartEvent,
    MappingStartEvent,
    MarkedYAMLError,
    ScalarEvent,
    YAMLError,
    parse,
)

from pykbroker.base.program_log import get_logger
from pykbroker.base.text.files import read_text
from pykbroker.errors import ExitCode, StartError, shorten

try:  # Compose's parser is a port of libyaml. Unlike the Python one, it accepts a tab after a value.
    from yaml import CBaseLoader as BaseLoader
except ImportError:
    from yaml import BaseLoader  # type: ignore[assignment]

logger = get_logger(__package__)

MAX_NODES = 200_000  # with aliases expanded
MAX_DEPTH = 100
NULLS = ("", "~", "null", "Null", "NULL")
BOOLEANS = ("true", "True", "TRUE", "false", "False", "FALSE")
INTEGER = re.compile(r"[-+]?(0[xX][0-9a-fA-F]{1,16}|0[oO][0-7]{1,22}|0[bB][01]{1,64}|[1-9][0-9]{0,18})")
OCTAL = re.compile(r"[-+]?0[0-7]{1,21}")
FLOAT = re.compile(r"[-+]?(\.[0-9]{1,99}|[0-9]{1,99}(\.[0-9]{0,99})?)([eE][-+]?[0-9]{1,2})?")


class Replacement(NamedTuple):
    """A value with the tag `!override`, or None for `!reset`. It replaces an earlier file's value without merging."""

    value: Any


RESET = Replacement(None)


def read_yaml(path: str, named_by: str) -> list[Any]:
    """Return the documents of a file.

    Raises:
        StartError: The file cannot be read, or is not valid YAML.
    """
    return parse_yaml(read_text(path, named_by), f"{named_by} {path}")


def parse_yaml(text: str, source: str) -> list[Any]:
    """Return the documents of a text. An alias shares the object of its anchor.

    Args:
        source: Names the text in messages.

    Raises:
        StartError: The text is not valid YAML.
    """
    try:
        return _Builder(parse(text, BaseLoader), source).documents()
    except MarkedYAMLError as error:
        line = f"line {error.problem_mark.line + 1}: " if error.problem_mark else ""
        reason = f"{line}{error.problem}"
    except (YAMLError, ValueError) as error:
        reason = str(error).partition("\n")[0]
    raise StartError(f"{source}: invalid YAML: {reason}", ExitCode.CONFIG)


def as_list(value: Any) -> list[Any]:
    """Return the items of a key that takes either one value or a list."""
    return [] if value is None else value if isinstance(value, list) else [value]


@contextmanager
def checking_syntax(key: str) -> Iterator[None]:
    """Report a value of an unexpected shape, such as a list in place of a mapping, as an error of its key."""
    try:
        yield
    except ValueError as error:
        raise StartError(f"{key}: {error}", ExitCode.CONFIG) from None
    except (TypeError, AttributeError, KeyError):
        raise StartError(
            f"{key}: not valid Compose syntax; check it with `docker compose config`", ExitCode.CONFIG
        ) from None


class _Anchor(NamedTuple):
    value: Any
    nodes: int
    height: int


class _Builder:
    def __init__(self, events: Iterator[Any], source: str) -> None:
        self._events, self._source = events, source
        self._anchors: dict[str, _Anchor] = {}
        self._nodes = 0
        self._deepest = 0

    def documents(self) -> list[Any]:
        starts = (event for event in self._events if isinstance(event, DocumentStartEvent))
        return [self._value(next(self._events), 0) for _ in starts]

    def _count(self, nodes: int, depth: int) -> None:
        self._nodes += nodes
        self._deepest = max(self._deepest, depth)
        if self._nodes > MAX_NODES:
            raise ValueError(f"it expands to more than {MAX_NODES} values")
        if depth > MAX_DEPTH:
            raise ValueError("it is nested too deeply")

    def _value(self, event: Any, depth: int) -> Any:
        """Return the value that begins with an event."""
        if isinstance(event, AliasEvent):
            if (anchor := self._anchors.get(event.anchor or "")) is None:
                raise ValueError(
                    f"{_line(event)}: *{event.anchor} is not defined, or the alias refers to itself"
                )
            self._count(anchor.nodes, depth + anchor.height)
            return anchor.value
        nodes_before, deepest_before, self._deepest = self._nodes, self._deepest, depth
        self._count(1, depth)
        value: Any
        if isinstance(event, ScalarEvent):
            value = (
                event.value if event.style or event.tag not in (None, "!override") else _plain(event.value)
            )
        elif isinstance(event, MappingStartEvent):
            value = self._mapping(depth + 1)
        else:
            items = [self._value(each, depth + 1) for each in self._children()]
            value = [each for each in items if each is not RESET]
        if event.tag in ("!reset", "!override"):
            value = RESET if event.tag == "!reset" else Replacement(value)
        if event.anchor:
            self._anchors[event.anchor] = _Anchor(value, self._nodes - nodes_before, self._deepest - depth)
        self._deepest = max(self._deepest, deepest_before)
        return value

    def _children(self) -> Iterator[Any]:
        while not isinstance(event := next(self._events), CollectionEndEvent):
            yield event

    def _mapping(self, depth: int) -> dict[str, Any]:
        inherited: dict[str, Any] = {}
        own: dict[str, Any] = {}
        for event in self._children():
            key = self._value(event, depth)
            key = event.value if isinstance(event, ScalarEvent) else key
            value = self._value(next(self._events), depth)
            if not isinstance(key, str):
                raise ValueError(f"{_line(event)}: a key must be text")
            if key == "<<":
                for source in value if isinstance(value, list) else [value]:
                    if not isinstance(source, dict):
                        raise ValueError(f"{_line(event)}: << takes a mapping or a list of mappings")
                    inherited = source | inherited
                continue
            if key in own and own[key] != value:  # Compose 1 accepted this, and many files are that old
                logger.warning(
                    "%s, %s: %s is repeated; the last one counts", self._source, _line(event), shorten(key)
                )
            own[key] = value
        return inherited | own


def _line(event: Any) -> str:
    return f"line {event.start_mark.line + 1}"


def _plain(text: str) -> str | None:
    """Return an unquoted scalar as Compose passes it on: `True` is "true", `010` is "8" and `1.10` is "1.1"."""
    if text in NULLS:
        return None
    if text in BOOLEANS:
        return text.lower()
    digits = text if text.startswith("_") else text.replace("_", "")
    if OCTAL.fullmatch(digits):
        return str(int(digits, 8))
    if INTEGER.fullmatch(digits):
        return str(int(digits, 0))
    if FLOAT.fullmatch(digits):
        number = Decimal(repr(float(digits))).normalize()
        mantissa, _, exponent = f"{number:e}".partition("e")
        return f"{number:f}" if -4 <= int(exponent) < 6 else f"{mantissa}e{int(exponent):+03d}"
    return text
