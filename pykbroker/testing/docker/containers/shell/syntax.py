"""The syntax tree of a shell script."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import takewhile
from typing import NamedTuple, TypeAlias


class Text(NamedTuple):
    text: str
    is_quoted: bool = False


class Parameter(NamedTuple):
    """`$name`, `${name[index]}` or `${name<operator><operand>}`. `${#name}` has the operator "length"."""

    name: str
    is_quoted: bool
    operator: str = ""
    operand: Word = ()
    subscript: Word | None = None


class Substitution(NamedTuple):
    """`$(body)`."""

    body: Command
    is_quoted: bool


class Arithmetic(NamedTuple):
    """`$((expression))`."""

    expression: Word
    is_quoted: bool


Part: TypeAlias = Text | Parameter | Substitution | Arithmetic
Word: TypeAlias = tuple[Part, ...]


class Assignment(NamedTuple):
    """`name=value`, or with `items` the array assignment `name=(items)`."""

    name: str
    value: Word
    appends: bool = False
    items: list[Word] | None = None


@dataclass
class Redirect:
    """A redirection. For a here-document, `target` is its body, which the parser fills in at the end of the line."""

    descriptor: int
    operator: str
    target: Word


class Simple(NamedTuple):
    assignments: list[Assignment]
    words: list[Word]
    redirects: list[Redirect]


class Redirected(NamedTuple):
    """A compound command with redirections."""

    body: Command
    redirects: list[Redirect]


class Pipeline(NamedTuple):
    commands: list[Command]


class Not(NamedTuple):
    body: Command


class AndOr(NamedTuple):
    """`first && a || b`; `rest` has each operator with the command after it."""

    first: Command
    rest: list[tuple[str, Command]]


class Block(NamedTuple):
    commands: list[Command]


class Subshell(NamedTuple):
    body: Command


class Background(NamedTuple):
    body: Command


class If(NamedTuple):
    condition: Command
    then: Command
    otherwise: Command


class While(NamedTuple):
    """A `while` loop. `until A` is represented as `while ! A`. `source` is the condition's text, for messages."""

    condition: Command
    body: Command
    source: str


class For(NamedTuple):
    name: str
    words: list[Word]
    body: Command


class Case(NamedTuple):
    word: Word
    branches: list[tuple[list[Word], Command]]


class Function(NamedTuple):
    name: str
    body: Command


class Conditional(NamedTuple):
    """One test inside `[[ ]]`. The parser turns `&&`, `||` and `!` between tests into `AndOr` and `Not`."""

    words: list[Word]


class Test(NamedTuple):
    """A whole `[[ ]]`."""

    body: Command


Command: TypeAlias = (
    Simple
    | Redirected
    | Pipeline
    | Not
    | AndOr
    | Block
    | Subshell
    | Background
    | If
    | While
    | For
    | Case
    | Function
    | Conditional
    | Test
)


def literal(word: Word) -> str | None:
    """Return the text of a word that has no quotes and no expansions, and None for any other word."""
    return word[0].text if len(word) == 1 and isinstance(word[0], Text) and not word[0].is_quoted else None


def command_names(node: object) -> Iterator[str | None]:
    """Yield the name of every simple command in a tree. A name that needs expansion is None, and an assignment is "="."""
    if isinstance(node, Simple):
        yield literal(node.words[0]) if node.words else "="
    if isinstance(node, tuple | list):
        for child in node:
            yield from command_names(child)


def _without_expansions(word: Word) -> str:
    return "".join(part.text for part in word if isinstance(part, Text))


def command_lines(node: object, value_of: Callable[[str], str]) -> Iterator[str]:
    """Yield the words of every simple command in a tree, and its here-documents, without their expansions.

    A variable in a command's name often holds options too, so the line begins with its value, which `value_of` returns.
    """
    if isinstance(node, Simple):
        name = node.words[0] if node.words else ()
        values = [value_of(part.name) for part in name if isinstance(part, Parameter)]
        yield " ".join([*values, *map(_without_expansions, node.words)])
        for redirect in node.redirects:
            if redirect.operator.startswith("<<"):
                yield from _without_expansions(redirect.target).replace("\\\n", " ").splitlines()
    if isinstance(node, tuple | list):
        for child in node:
            yield from command_lines(child, value_of)


def first_words(node: object) -> str:
    """Return up to three words of the first simple command in a tree, to name it in a message. Options may be secret."""
    if isinstance(node, Simple):
        words = takewhile(lambda word: word and not word.startswith("-"), map(literal, node.words[:3]))
        return " ".join(filter(None, words))
    children = node if isinstance(node, tuple | list) else ()
    return next(filter(None, map(first_words, children)), "")
