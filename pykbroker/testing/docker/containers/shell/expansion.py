"""Expand words: parameters, command substitutions, arithmetic, field splitting and file name patterns."""

from __future__ import annotations

import ast
import operator
import posixpath
import re
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, NamedTuple

from pykbroker.base.text.variables import MAX_VALUE
from pykbroker.testing.docker.containers.shell.syntax import (
    Arithmetic,
    Parameter,
    Substitution,
    Text,
    Word,
    literal,
)
from pykbroker.testing.docker.containers.shell.system import (
    UNKNOWN,
    Abort,
    Exit,
    Streams,
    Unsupported,
    absolute_path,
    quoted,
    require_known,
)
from pykbroker.testing.docker.containers.shell.variables import DEFAULT_IFS

if TYPE_CHECKING:
    from pykbroker.testing.docker.containers.shell.interpreter import Shell

MAX_FIELDS = 10_000
MAX_PATTERN_SUBJECT = 4096
RANGE = re.compile(r"\{(0|[1-9][0-9]{0,8})\.\.(0|[1-9][0-9]{0,8})\}")
BRACES = re.compile(r"\{[^{}]*(,|\.\.)[^{}]*\}")
PATTERN_PART = re.compile(r"\\.|\[[!^]?\]?(?:\\.|[^\]\\])*\]|\*+|.", re.DOTALL)
NOT_ARITHMETIC = re.compile(r"[^\w\s()*/%+-]|\b[0-9]+[a-zA-Z_]|[0-9]{19}|--\s*[a-zA-Z_]|[a-zA-Z_]\w*\s*--")
"""Matches what Python's parser would accept with another meaning."""
OPERATORS: dict[type, Callable[..., Any]] = {
    ast.Add: operator.add,
    ast.Sub: operator.sub,
    ast.Mult: operator.mul,
    ast.Div: lambda a, b: abs(a) // abs(b) * (1 if (a < 0) == (b < 0) else -1),  # C rounds towards zero
    ast.Mod: lambda a, b: abs(a) % abs(b) * (1 if a >= 0 else -1),
    ast.USub: operator.neg,
}


class Piece(NamedTuple):
    """A part of an expanded word.

    Attributes:
        is_split: Whether it comes from an unquoted expansion, so that IFS divides it.
    """

    text: str
    is_quoted: bool
    is_split: bool = False


NEXT_FIELD = Piece(" ", is_quoted=True)
"""Separates the values of `$@`. It is recognized by identity, and is a space where fields are not split."""


class Expander:
    """Expands words with the variables of a shell. All methods raise Unsupported, Exit and Abort."""

    def __init__(self, shell: Shell, streams: Streams) -> None:
        self._shell = shell
        self._streams = streams

    def text(self, word: Word) -> str:
        """Expand a word to one string, as in an assignment."""
        return "".join(piece.text for piece in self._pieces(word))

    def pattern(self, word: Word) -> re.Pattern[str]:
        return _compile_pattern(self._pieces(word))

    def fields(self, words: Iterable[Word]) -> list[str]:
        """Expand words to arguments."""
        fields: list[str] = []
        for word in words:
            if numbers := RANGE.fullmatch(literal(word) or ""):
                first, last = int(numbers[1]), int(numbers[2])
                step = 1 if first <= last else -1
                fields += map(str, range(first, last + step, step)[: MAX_FIELDS + 1])
            elif BRACES.search(
                "".join(p.text if isinstance(p, Text) and not p.is_quoted else "_" for p in word)
            ):
                raise Unsupported("of brace expansions, only a whole word such as `{1..5}` is supported")
            else:
                for field in self._split(self._pieces(word)):
                    fields += self._matching_files(field) or ["".join(piece.text for piece in field)]
            if len(fields) > MAX_FIELDS or sum(map(len, fields)) > 4 * MAX_VALUE:
                raise Abort(f"a command has more than {MAX_FIELDS} arguments or {4 * MAX_VALUE} characters")
        return fields

    def _pieces(self, word: Word) -> list[Piece]:
        pieces: list[Piece] = []
        for part in word:
            match part:
                case Text():
                    if not part.is_quoted and re.search("[:=]~" if pieces else "(^|[:=])~", part.text):
                        raise Unsupported("`~` is not supported, because the home directory is not known")
                    pieces.append(Piece(part.text, part.is_quoted))
                case Parameter():
                    pieces += self._parameter(part)
                case Substitution():
                    output = self._shell.substitute(part.body, self._streams)
                    pieces.append(Piece(output, part.is_quoted, not part.is_quoted))
                case Arithmetic():
                    number = self.calculate(self.text(part.expression))
                    pieces.append(Piece(str(number), part.is_quoted, not part.is_quoted))
            if sum(len(piece.text) for piece in pieces) > MAX_VALUE:
                raise Abort(f"a word has more than {MAX_VALUE} characters")
        return pieces

    def _parameter(self, parameter: Parameter) -> list[Piece]:
        name, is_quoted, action, operand, _ = parameter
        values, kind = self._values(parameter)
        ifs = self._shell.variables.text("IFS", " ")
        if (
            not (values or kind)
            and "u" in self._shell.options
            and action.lstrip(":") not in ("-", "+", "=", "?")
        ):
            if action == "length" and parameter.subscript:
                raise Unsupported(f"the length of a missing element of {name} is not supported with `set -u`")
            self._fail(f"{name}: parameter not set")
        if action.endswith("=") and (parameter.subscript or not name.isidentifier()):
            raise Unsupported(f"`${{{name}{action}...}}` is supported only for a plain variable")
        if kind and action == "length":
            values, action = [str(len(values))], ""
        elif (
            kind
            and not is_quoted
            and ifs[:1] != " "
            and ((len(values) > 1 and not all(values)) or kind == "*")
        ):
            raise Unsupported(f"an unquoted `${kind}` is not supported with this IFS")
        if action[:1] in ("#", "%"):
            require_known(f"${{{name}}}", values)
            pattern = self.pattern(operand) if any(values) else re.compile("")
            values, action = [_trim(value, pattern, action) for value in values], ""
        if kind == "*" and is_quoted and (values or not action):
            values = [ifs[:1].join(values)]
        if action:
            require_known(f"${{{name}}}", values if action in ("+", ":+", "length") else [])
            is_missing = not values or (action[0] == ":" and values == [""])
            if action[-1] == ("-" if is_missing else "+"):
                return [Piece("", is_quoted)] + [
                    each if each is NEXT_FIELD else each._replace(is_split=not each.is_quoted)
                    for each in self._pieces(operand)
                ]
            values = self._apply(parameter, values, is_missing)
        pieces = [each for value in values for each in (NEXT_FIELD, Piece(value, is_quoted, not is_quoted))]
        return pieces[1:] if values or kind else [Piece("", is_quoted)]

    def _values(self, parameter: Parameter) -> tuple[list[str], str]:
        """Return the values, which are none if the parameter is unset, and "@" or "*" if the whole list is meant."""
        shell, name = self._shell, parameter.name
        if name in ("@", "*"):
            return shell.arguments[1:], name
        if name.isdecimal():
            return shell.arguments[int(name) : int(name) + 1], ""
        if name == "?" and shell.is_status_assumed:
            shell.system.assumed_count += 1
        special = {"#": str(len(shell.arguments) - 1), "?": str(shell.status), "$": "1", "!": shell.last_job}
        values = [*filter(None, [special[name]])] if name in special else self._variable(name)
        subscript = "0" if parameter.subscript is None else self.text(parameter.subscript)
        if subscript in ("@", "*"):
            return values, subscript
        if (index := self.calculate(subscript)) < 0 and (
            -index > len(values) or not shell.variables[name].is_array
        ):
            raise Unsupported(f"the index {index} is outside the array {name}")
        return values[index:][:1], ""

    def _variable(self, name: str) -> list[str]:
        if not self._shell.variables.is_unknown(name):
            return [*self._shell.variables[name].values]
        if self._shell.system.is_live:
            raise Unsupported(f"the value of `${name}` is not known")
        return [UNKNOWN]

    def _apply(self, parameter: Parameter, values: list[str], is_missing: bool) -> list[str]:
        action = parameter.operator
        if action == "length":
            return [str(len("".join(values)))]
        if is_missing and action[-1] == "=":
            self._shell.assign(parameter.name, value := self.text(parameter.operand))
            return [value]
        if is_missing and action[-1] == "?":
            self._fail(f"{parameter.name}: {self.text(parameter.operand) or 'parameter not set'}")
        return [""] if action[-1] == "+" and values else values

    def _fail(self, message: str) -> None:
        self._streams.stderr(f"sh: {message}\n")
        raise Exit(
            1 if self._shell.is_bash and "e" in self._shell.options else self._shell.expansion_error_status
        )

    def calculate(self, expression: str) -> int:
        def evaluate(node: ast.expr) -> int:
            match node:
                case ast.Constant(value=int(number)) if not isinstance(number, bool):
                    return number
                case ast.Name(id=name):
                    if not (values := self._variable(name)) and "u" in self._shell.options:
                        self._fail(f"{name}: parameter not set")
                    require_known(name, [value := "".join(values[:1]) or "0"])
                    if value == str(int(value)):  # a leading zero would mean octal
                        return int(value)
                case ast.UnaryOp(op=op, operand=operand) if not isinstance(operand, ast.UnaryOp):
                    return int(OPERATORS[type(op)](evaluate(operand)))
                case ast.BinOp(op=op, left=left, right=right):
                    if abs(result := OPERATORS[type(op)](evaluate(left), evaluate(right))) < 1 << 63:
                        return int(result)
            raise ValueError

        require_known(expression, [expression])
        try:
            if len(expression) >= 200 or NOT_ARITHMETIC.search(expression):
                raise ValueError
            return evaluate(ast.parse(" ".join(expression.split()) or "0", mode="eval").body)
        except (SyntaxError, ValueError, KeyError, ZeroDivisionError):
            raise Unsupported(
                f"cannot calculate {quoted(expression)}; only + - * / % are supported"
            ) from None

    def _split(self, pieces: list[Piece]) -> Iterator[list[Piece]]:
        separator = field_separator(self._shell.variables.text("IFS", DEFAULT_IFS))
        field: list[Piece] = []
        for piece in pieces:
            # Texts are at even indexes, and the separators between them at odd ones.
            texts = (
                ["", " "]
                if piece is NEXT_FIELD
                else separator.split(piece.text)
                if piece.is_split
                else [piece.text]
            )
            for index, text in enumerate(texts):
                if index % 2 and (field or text.strip(DEFAULT_IFS)):
                    yield field
                    field = []
                elif not index % 2 and (text or (piece.is_quoted and piece is not NEXT_FIELD)):
                    field.append(Piece(text, piece.is_quoted))
        if field:
            yield field

    def _matching_files(self, field: list[Piece]) -> list[str]:
        """Return the files that match a pattern in the last component of a path."""
        wildcards = [each for each in field if not each.is_quoted and re.search(r"[*?\[]", each.text)]
        text = "".join(each.text for each in field)
        if not wildcards or UNKNOWN in text:
            return []
        folder = text[: text.rfind("/") + 1]
        system, directory = self._shell.system, self._shell.directory
        unquoted = "".join("_" * len(each.text) if each.is_quoted else each.text for each in field)
        if re.search(r"[*?]|\[[^/]*\]", unquoted[: len(folder)]) and "://" not in folder:
            raise Unsupported(f"{quoted(text)}: a wildcard is supported only in the last component of a path")
        pattern, path = _compile_pattern(field), absolute_path(directory, folder)
        # Words such as User:* are patterns too, but no image has a file with such a name.
        if "*" in unquoted and re.fullmatch(r"[\w./*?-]+", text) and not system.files.is_listed(path):
            system.assume(f"no file inside the image matches {quoted(text)}")
        names = system.files.names(path)
        shows_hidden = posixpath.basename(text).startswith(".")
        return sorted(
            folder + name
            for name in names
            if pattern.fullmatch(folder + name) and (shows_hidden or name[0] != ".")
        )


def field_separator(ifs: str) -> re.Pattern[str]:
    """Return a pattern with one group that matches what separates two fields."""
    spaces = re.escape("".join(each for each in ifs if each in DEFAULT_IFS))
    others = re.escape("".join(each for each in ifs if each not in DEFAULT_IFS))
    padding = f"[{spaces}]*+" if spaces else ""
    choices = [f"{padding}[{others}]{padding}" if others else "", f"[{spaces}]+" if spaces else ""]
    return re.compile(f"({'|'.join(filter(None, choices)) or '(?!)'})")


def _compile_pattern(pieces: Iterable[Piece]) -> re.Pattern[str]:
    """Translate a shell pattern. Its quoted pieces match literally."""
    source = "".join(re.sub(r"(\W)", r"\\\1", each.text) if each.is_quoted else each.text for each in pieces)
    require_known(source, [source])
    if re.search(r"\[[^\]]*\[[:=.]|(?<!\\)[@!+*?]\(", source):
        raise Unsupported(f"{quoted(source)}: character classes and extended patterns are not supported")
    segments = [""]  # the expressions between the asterisks
    for part in PATTERN_PART.findall(source):
        if part[0] == "*":
            segments.append("")
        elif part[0] == "[" and len(part) > 2:
            members = re.sub(
                r"\\?([^-])", lambda found: re.escape(found[1]), part[1 + (part[1] in "!^") : -1]
            )
            segments[-1] += f"[{'^' if part[1] in '!^' else ''}{members}]"
        else:
            segments[-1] += "." if part == "?" else re.escape(part[-1])
    # Atomic groups keep the time for several asterisks from growing exponentially.
    first, *rest = segments
    expression = first + "".join(f"(?>.*?{each})" for each in rest[:-1]) + (f".*{rest[-1]}" if rest else "")
    try:
        return re.compile(expression, re.DOTALL)
    except re.error:
        raise Unsupported(f"{quoted(source)} is not a valid pattern") from None


def _trim(value: str, pattern: re.Pattern[str], action: str) -> str:
    """Remove the shortest or longest prefix (#, ##) or suffix (%, %%) that matches."""
    if len(value) > MAX_PATTERN_SUBJECT:
        raise Unsupported(
            f"`{action}` is supported only for values of up to {MAX_PATTERN_SUBJECT} characters"
        )
    cuts = range(len(value) + 1)
    for cut in cuts if action in ("#", "%%") else reversed(cuts):
        removed, kept = (value[:cut], value[cut:]) if action[0] == "#" else (value[cut:], value[:cut])
        if pattern.fullmatch(removed):
            return kept
    return value
