"""The commands that read or change the state of the shell."""

from __future__ import annotations

import getopt
import re
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from pykbroker.testing.docker.containers.shell.expansion import field_separator
from pykbroker.testing.docker.containers.shell.parser import NAME
from pykbroker.testing.docker.containers.shell.processes import PROGRAMS, apply_options, script_text
from pykbroker.testing.docker.containers.shell.system import (
    Blocks,
    Call,
    Exit,
    Leave,
    UnknownProgram,
    Unsupported,
    quoted,
    require_known,
)
from pykbroker.testing.docker.containers.shell.variables import DEFAULT_IFS, Variable

if TYPE_CHECKING:
    from pykbroker.testing.docker.containers.shell.interpreter import Shell

SPECIAL_BUILTINS = {":", ".", "eval", "export", "readonly", "set", "shift", "unset"}
"""In `sh`, an assignment before one of these stays in effect."""
SIGNAL = re.compile(r"(SIG)?(HUP|INT|QUIT|ABRT|KILL|USR[12]|PIPE|ALRM|TERM)|[1-9]|1[0-5]")
"""No script receives one of these, so a trap for them never runs."""


class Return(Leave):
    def __init__(self, status: int) -> None:
        self.status = status


class Jump(Leave):
    """`break` or `continue`."""

    def __init__(self, continues: bool, levels: int) -> None:
        self.continues = continues
        self.levels = levels


def _number(call: Call, default: int) -> int:
    if call.arguments and not re.fullmatch(r"-?[0-9]{1,9}", " ".join(call.arguments)):
        raise call.unsupported()
    return int(call.arguments[0]) if call.arguments else default


def _exit(shell: Shell, call: Call) -> int:
    raise Exit(_number(call, shell.status) % 256, is_given=bool(call.arguments))


def _return(shell: Shell, call: Call) -> int:
    if not shell.can_return:
        raise Unsupported("`return` is supported only in a function or a sourced file")
    raise Return(_number(call, shell.status) % 256)


def _jump(shell: Shell, call: Call) -> int:
    if not 1 <= (levels := _number(call, 1)) <= shell.loop_depth:
        raise Unsupported(f"`{call.name}` is supported only directly in the body of its loop")
    raise Jump(call.name == "continue", levels)


def _cd(shell: Shell, call: Call) -> int:
    require_known("cd", call.arguments)
    if len(call.arguments) != 1 or call.arguments[0].startswith("-"):
        raise Unsupported("`cd` is supported only with one path")
    path = call.path(call.arguments[0])
    if (kind := shell.system.files.kind(path)) is None:
        shell.system.assume(f"the image has the directory {quoted(path)}")
    elif kind != "directory":
        return call.fail(f"{call.arguments[0]}: No such directory")
    shell.assign("OLDPWD", shell.variables.text("PWD"))
    shell.assign("PWD", path)
    shell.directory = path
    return 0


def _declare(shell: Shell, call: Call) -> int:
    variables = shell.variables
    for argument in call.arguments or [""]:
        name, equals, value = argument.partition("=")
        if (
            not re.fullmatch(NAME, name)
            or (call.name == "local" and not shell.shadowed)
            or variables[name].is_temporary
        ):
            raise Unsupported(f"{quoted(f'{call.name} {name}')} is not supported here")
        if call.name == "local" and name not in shell.shadowed[-1]:
            shell.shadowed[-1][name] = variables.writable(name)
            variables[name] = Variable(is_exported=variables[name].is_exported)
        if equals:
            shell.assign(name, value)
        if call.name == "export":
            variables[name] = variables[name]._replace(is_exported=True)
        if call.name == "readonly":
            variables[name] = variables[name]._replace(is_readonly=True)
    return 0


def _unset(shell: Shell, call: Call) -> int:
    for name in call.arguments[call.arguments[:1] == ["-v"] :]:
        reveals_other = shell.variables.writable(name).is_temporary or any(
            name in each for each in shell.shadowed[:-1]
        )
        if not re.fullmatch(NAME, name) or name in shell.functions or reveals_other:
            raise call.unsupported()
        shell.variables.pop(name, None)
    return 0


def _set(shell: Shell, call: Call) -> int:
    if not call.arguments:
        raise call.unsupported()
    if words := apply_options(shell, call.arguments):
        shell.arguments[1:] = words[words[0] == "--" :]
    return 0


def _shift(shell: Shell, call: Call) -> int:
    if not 0 <= (count := _number(call, 1)) < len(shell.arguments):
        return 1
    del shell.arguments[1 : count + 1]
    return 0


def _read(shell: Shell, call: Call) -> int:
    is_raw, array, names = _read_arguments(call)
    line = call.streams.stdin.readline()
    require_known("read", [line])
    if "\\" in line and not is_raw:
        raise Unsupported("`read` needs the option -r for input with backslashes")
    shell.lines_read += bool(line)
    ifs = shell.variables.text("IFS", DEFAULT_IFS) if names or array else ""
    separator = field_separator(ifs)
    rest = line.removesuffix("\n").strip("".join(set(ifs) & set(DEFAULT_IFS)))
    if array:
        if shell.variables[array].is_temporary:
            raise call.unsupported()
        fields = separator.split(rest)[::2]
        shell.variables.assign(array, fields if fields[-1] else fields[:-1], is_array=True)
    else:
        for number, name in enumerate(names or ["REPLY"], 1):
            value, _, after = (*separator.split(rest, maxsplit=1), "", "")[:3]
            shell.assign(name, rest if number == len(names) and after else value)
            rest = after
    return int(not line.endswith("\n"))


def _read_arguments(call: Call) -> tuple[bool, str, list[str]]:
    """Return whether -r is given, the array of -a, and the other names."""
    require_known("read", call.arguments)
    with suppress(getopt.GetoptError):
        pairs, names = getopt.getopt(call.arguments, "ra:")
        options = dict(pairs)
        given = [options["-a"]] if "-a" in options else names
        if all(re.fullmatch(NAME, name) for name in given) and not ("-a" in options and names):
            return "-r" in options, options.get("-a", ""), names
    raise Unsupported("`read` supports only the option -r, and either `-a NAME` or names of variables")


def _wait(shell: Shell, call: Call) -> int:
    waits_for_any = call.arguments[:1] == ["-n"]
    named = call.arguments[waits_for_any:]
    if not shell.jobs.keys() >= {*named}:
        raise call.unsupported()
    statuses = [shell.jobs[each] for each in named or shell.jobs]
    if waits_for_any and {*statuses} != {None}:
        raise Unsupported("`wait -n` is supported only for servers")
    if None in statuses and not (named and shell.system.has_killed):
        raise Blocks
    if not named:
        shell.jobs.clear()
    return (statuses[-1] or 0) if named else 0


def _trap(shell: Shell, call: Call) -> int:
    action, *conditions = call.arguments[call.arguments[:1] == ["--"] :] or [""]
    if not conditions or re.match("-.", action):
        raise call.unsupported()
    for condition in ("EXIT" if each == "0" else each.upper() for each in conditions):
        if condition not in ("EXIT", "ERR") and not SIGNAL.fullmatch(condition):
            raise Unsupported(f"a trap for {quoted(condition)} is not supported")
        shell.traps[condition] = action
        if action in ("-", ""):
            del shell.traps[condition]
    return 0


def _limit(shell: Shell, call: Call) -> int:
    """Accept a new `umask` or `ulimit`, neither of which affects a server here."""
    if not re.fullmatch(
        r"umask [0-7]{1,4}|ulimit( -[HS]?[clnsu] ([0-9]{3,}|0|unlimited))+",
        " ".join([call.name, *call.arguments]),
    ):
        raise call.unsupported()
    return 0


def _eval(shell: Shell, call: Call) -> int:
    return shell.run_text(" ".join(call.arguments), call.streams)


def _source(shell: Shell, call: Call) -> int:
    if not call.arguments:
        raise call.unsupported()
    name, *given = call.arguments
    path = call.path(shell.find_script(name) or name if "/" not in name else name)
    if not shell.system.files.has_text(path):
        return shell.run_program(call.arguments, call.streams)  # perhaps a script of the image
    arguments = shell.arguments
    if given:
        shell.arguments = [arguments[0], *given]
    try:
        with shell.scope(0, can_return=True):
            return shell.run_text(script_text(call, path), call.streams)
    except Return as end:
        return end.status
    finally:
        shell.arguments = arguments


def _exec(shell: Shell, call: Call) -> int:
    if call.arguments:
        shell.traps.clear()
        raise Exit(shell.run_program(call.arguments, call.streams))
    return 0


def _command(shell: Shell, call: Call) -> int:
    match call.arguments:
        case ["-v", name] if name in (*BUILTINS, *shell.functions, *STATELESS_BUILTINS):
            call.print(name)
        case ["-v", name] if path := shell.find_script(name):
            call.print(name if "/" in name else path)
        case ["-v", name] if name in PROGRAMS or shell.system.find_program(name):
            call.print(name if "/" in name else shell.system.path_of(name))
        case ["-v", name]:
            raise UnknownProgram(name)  # the image may have it
        case [_, *_]:
            return shell.run_command(call.arguments, call.streams, skips_functions=True)
    return 0


STATELESS_BUILTINS = ("[", "echo", "false", "printf", "pwd", "test", "true")
"""utilities.py has these."""
BUILTINS: dict[str, Callable[[Shell, Call], int]] = {
    **dict.fromkeys(("break", "continue"), _jump),
    **dict.fromkeys(("export", "local", "readonly"), _declare),
    **dict.fromkeys((".", "source"), _source),
    **dict.fromkeys(("ulimit", "umask"), _limit),
    ":": lambda shell, call: 0,
    "cd": _cd,
    "command": _command,
    "eval": _eval,
    "exec": _exec,
    "exit": _exit,
    "read": _read,
    "return": _return,
    "set": _set,
    "shift": _shift,
    "trap": _trap,
    "unset": _unset,
    "wait": _wait,
}
