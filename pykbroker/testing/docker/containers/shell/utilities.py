"""Stand-ins for the standard programs that scripts use on text. An option that is not listed is Unsupported."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Sequence
from contextlib import ExitStack

from pykbroker.testing.docker.containers.shell.conditions import evaluate_test
from pykbroker.testing.docker.containers.shell.expansion import MAX_FIELDS
from pykbroker.testing.docker.containers.shell.file_utilities import FILE_UTILITIES
from pykbroker.testing.docker.containers.shell.processes import parse_duration
from pykbroker.testing.docker.containers.shell.system import (
    UNKNOWN,
    Blocks,
    Buffer,
    Call,
    MissingFile,
    Program,
    Unsupported,
    decode,
    discard,
    parse_options,
    quoted,
    require_known,
)
from pykbroker.testing.docker.containers.shell.translation import translate

ESCAPES = {
    "a": "\a",
    "b": "\b",
    "e": "\x1b",
    "E": "\x1b",
    "f": "\f",
    "n": "\n",
    "r": "\r",
    "t": "\t",
    "v": "\v",
    "\\": "\\",
}
ESCAPE = re.compile(r"\\(0[0-7]{0,3}|x[0-9a-fA-F]{1,2}|.)", re.DOTALL)
FORMAT = re.compile(r"(%(?:%|-?[0-9]{0,3}[sd]|.?))", re.DOTALL)


def _input(call: Call, names: Sequence[str]) -> str:
    """Return the text of the named files, or else standard input.

    Raises:
        OSError: A file cannot be read.
    """
    text = Buffer()
    for name in names or ["-"]:
        if name != "-" and call.system.files.is_open(call.path(name)):
            raise Unsupported(f"`{call.name}` reads {quoted(name)} while the output goes there")
        for piece in (
            iter(call.streams.stdin.readline, "") if name == "-" else [call.system.read(call.path(name))]
        ):
            text.write(piece)
    return text.text()


def _exact_input(call: Call, names: Sequence[str]) -> str:
    """Like `_input`, for a program that examines the text of one file."""
    files = call.system.files
    if len(names) > 1:
        raise call.unsupported()
    if any(files.kind(path) == "file" and not files.has_text(path) for path in map(call.path, names)):
        raise Unsupported(f"`{call.name}` reads a file inside the image, whose exact text is not known")
    require_known(call.name, [text := _input(call, names)])
    return text


def _lines(call: Call, names: Sequence[str]) -> list[str]:
    text = _exact_input(call, names)
    return text.removesuffix("\n").split("\n") if text else []


def _unescape(text: str, is_echo: bool = False) -> str:
    def replace(found: re.Match[str]) -> str:
        code = found[1]
        if code in "1234567cuU" or (len(code) == 4 and not is_echo):
            raise Unsupported(f"the escape sequence `\\{code}` is not supported")
        if code[0] == "0" or len(code) > 1:
            return decode(bytes([(int(code[1:], 16) if code[0] == "x" else int(code, 8)) % 256]))
        return code if code in "\"'?" and not is_echo else ESCAPES.get(code, found[0])

    return ESCAPE.sub(replace, text)


def _echo(call: Call) -> int:
    """Behaves like bash's echo, which interprets escape sequences only with -e."""
    words, flags = [*call.arguments], ""
    while words and re.fullmatch("-[neE]+", words[0]):
        flags += words.pop(0)
    text = " ".join(words)
    call.streams.stdout(
        (_unescape(text, is_echo=True) if flags.rfind("e") > flags.rfind("E") else text)
        + ("" if "n" in flags else "\n")
    )
    return 0


def _printf(call: Call) -> int:
    words = call.arguments[call.arguments[:1] == ["--"] :]
    if not words or (words == call.arguments and re.match("-.", words[0])):
        raise call.unsupported()
    pieces, values = FORMAT.split(words[0]), words[1:]
    while True:
        count = len(values)
        for index, piece in enumerate(pieces):
            if index % 2 == 0 or piece == "%%":
                call.streams.stdout("%" if index % 2 else _unescape(piece))
                continue
            value = values.pop(0) if values else ""
            if piece[-1] == "s" or UNKNOWN in value:
                call.streams.stdout(f"{piece[:-1]}s" % value)
            elif piece[-1] == "d" and re.fullmatch("|0|-?[1-9][0-9]{0,17}", value):
                call.streams.stdout(piece % int(value or 0))
            else:
                raise call.unsupported()
        if len(values) in (0, count):  # the format is used again while it consumes arguments
            return 0


def _cat(call: Call) -> int:
    status = 0
    for name in parse_options(call, "")[1] or ["-"]:
        try:
            call.streams.stdout(_input(call, [name]))
        except FileNotFoundError as error:
            status = call.fail(f"{name}: {error.strerror}")
        except MissingFile:
            if call.system.is_live:
                raise
            call.streams.stdout(UNKNOWN)  # this is an error only if the script uses the text
    return status


def _tee(call: Call) -> int:
    options, names = parse_options(call, "a")
    with ExitStack() as opened:
        standard = {
            "/dev/null": discard,
            "/dev/stdout": call.streams.stdout,
            "/dev/stderr": call.streams.stderr,
        }
        try:
            writers = [
                standard.get(name)
                or opened.enter_context(call.system.files.open(call.path(name), "a" in options))
                for name in names
            ]
        except OSError as error:
            raise Unsupported(f"`tee` cannot write to {error.filename}: {error.strerror}") from None
        text = _input(call, [])
        for write in (call.streams.stdout, *writers):
            write(text)
    return 0


def _grep(call: Call) -> int:
    options, operands = parse_options(call, "EFce:ioqsvwx")
    if "e" not in options and not operands:
        raise call.unsupported()
    source = options["e"] if "e" in options else operands.pop(0)
    expression = re.escape(source) if "F" in options else _regular_expression(source, "E" in options)
    edges = ("^", "$") if "x" in options else (r"(?<!\w)", r"(?!\w)") if "w" in options else ("", "")
    try:
        pattern = re.compile(f"{edges[0]}(?:{expression}){edges[1]}", re.IGNORECASE if "i" in options else 0)
    except re.error:
        raise call.unsupported() from None
    # With alternatives, POSIX takes the longest match and Python the first.
    if ("o" in options and "|" in source) or "\n" in source:
        raise call.unsupported()
    if len(operands) > 1 and any(call.system.kind(call.path(each)) != "file" for each in operands):
        raise call.unsupported()
    total = 0
    for name in operands or ["-"]:
        found = [line for line in _lines(call, [name]) if bool(pattern.search(line)) != ("v" in options)]
        total += len(found)
        if "c" in options:
            found = [str(len(found))]
        elif "o" in options:
            found = [each[0] for line in found for each in pattern.finditer(line) if each[0]]
        if "q" not in options:
            call.print(*(f"{name}:{line}" if len(operands) > 1 else line for line in found))
    return int(not total)


def _regular_expression(source: str, is_extended: bool) -> str:
    """Translate a POSIX regular expression. In a basic one, `\\|` is the operator and `|` is the character."""
    if re.search(r"\[[^\]]*[\[\\]|\\(?![wWsSbB])[\w<>`']|[(*+?}]\\?[?+]", source) or re.search(
        r"\)\\?[*+{]", source
    ):
        # A repeated group can take exponential time in Python.
        raise Unsupported(f"the regular expression {quoted(source)} is not supported")
    if is_extended:
        return source
    # Elsewhere than at the start and the end, ^ and $ are no anchors.
    source = re.sub(r"(?<=[^\\(|\[])\^|(?<!\\)\$(?!$|\\[)|])", r"\\\g<0>", source)
    return re.sub(
        r"\[[^\]]+\]|\\?[(){}|+?]|\\.",
        lambda found: found[0] if found[0][-1] not in "(){}|+?" else f"\\{found[0]}".removeprefix("\\\\"),
        source,
    )


def _head_or_tail(call: Call) -> int:
    arguments = [re.sub(r"^-(?=[0-9]+$)", "-n", each) for each in call.arguments]
    options, names = parse_options(call._replace(arguments=arguments), "n:fF")
    if options.keys() & {"f", "F"}:
        files = call.system.files
        has_output = any(files.has_text(path) and files.read(path) for path in map(call.path, names))
        if call.name == "head" or (call.system.is_live and has_output):
            raise call.unsupported()
        raise Blocks
    count = options.get("n", "10")
    if len(names) > 1 or not re.fullmatch(r"\+?[0-9]{1,9}", count):
        raise call.unsupported()
    lines = re.findall(r".*\n|.+", _exact_input(call, names))
    first = int(count) - 1 if count[0] == "+" else len(lines) - int(count)
    call.streams.stdout("".join(lines[: int(count)] if call.name == "head" else lines[max(first, 0) :]))
    return 0


def _wc(call: Call) -> int:
    if call.arguments not in (["-l"], ["-w"]):
        raise call.unsupported()
    require_known("wc", [text := _input(call, [])])
    call.print(str(text.count("\n") if call.arguments == ["-l"] else len(text.split())))
    return 0


def _sort(call: Call) -> int:
    options, names = parse_options(call, "u")
    lines = _lines(call, names)
    call.print(*sorted(set(lines) if "u" in options else lines))
    return 0


def _cut(call: Call) -> int:
    options, names = parse_options(call, "d:f:")
    delimiter, fields = options.get("d", "\t"), re.fullmatch(r"([1-9][0-9]{0,5})(-?)", options.get("f", ""))
    if fields is None or len(delimiter) != 1:
        raise call.unsupported()
    chosen = slice(int(fields[1]) - 1, None if fields[2] else int(fields[1]))
    for line in _lines(call, names):
        call.print(delimiter.join(line.split(delimiter)[chosen]) if delimiter in line else line)
    return 0


def _awk(call: Call) -> int:
    """Supports only the program that prints one column."""
    _, operands = parse_options(call, "")
    column = re.fullmatch(r"\s*\{\s*print \$([1-9])\s*;?\s*\}\s*", operands[0] if operands else "")
    if column is None:
        raise call.unsupported()
    call.print(
        *(
            "".join(re.findall("[^ \t]+", line)[int(column[1]) - 1 :][:1])
            for line in _lines(call, operands[1:])
        )
    )
    return 0


def _seq(call: Call) -> int:
    if not re.fullmatch(r"([0-9]{1,9} ([1-9][0-9]{0,8} )?)?[0-9]{1,9}", " ".join(call.arguments)):
        raise call.unsupported()
    *start, last = map(int, call.arguments)
    first, step = (*start, 1, 1)[:2]
    if len(numbers := range(first, last + 1, step)) > 100 * MAX_FIELDS:
        raise call.unsupported()
    call.print(*map(str, numbers))
    return 0


def _basename(call: Call) -> int:
    _, operands = parse_options(call, "")
    if (
        not 1 <= len(operands) <= (2 if call.name == "basename" else 1)
        or "--" in call.arguments[1:]
        or (operands[0] and not operands[0].strip("/"))
    ):
        raise call.unsupported()
    folder, name = posixpath.split(operands[0].rstrip("/"))
    call.print(folder or "." if call.name == "dirname" else name.removesuffix("".join(operands[1:])) or name)
    return 0


def _pwd(call: Call) -> int:
    parse_options(call, "LP")
    call.print(call.directory)
    return 0


def _sleep(call: Call) -> int:
    if not call.arguments:
        return call.fail("missing operand")
    if (seconds := sum(map(parse_duration, call.arguments))) == float("inf"):
        raise Blocks
    call.system.sleep(seconds)
    return 0


def _reporting_file_errors(program: Program) -> Program:
    def run(call: Call) -> int:
        try:
            return program(call)
        except OSError as error:
            if error.filename is None:  # a stream of the caller has failed
                raise
            return call.fail(
                f"{error.filename}: {error.strerror}", 2 if call.name in ("awk", "grep", "sort") else 1
            )

    return run


_PROGRAMS: dict[str, Program] = {
    **FILE_UTILITIES,
    **dict.fromkeys(("[", "test"), evaluate_test),
    **dict.fromkeys(("head", "tail"), _head_or_tail),
    **dict.fromkeys(("basename", "dirname"), _basename),
    "awk": _awk,
    "cat": _cat,
    "cut": _cut,
    "echo": _echo,
    "false": lambda call: 1,
    "grep": _grep,
    "printf": _printf,
    "pwd": _pwd,
    "seq": _seq,
    "sleep": _sleep,
    "sort": _sort,
    "tee": _tee,
    "tr": translate,
    "true": lambda call: 0,
    "wc": _wc,
}
UTILITIES = {name: _reporting_file_errors(program) for name, program in _PROGRAMS.items()}
