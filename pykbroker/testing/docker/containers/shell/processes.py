"""The programs that start another shell or program."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import TYPE_CHECKING

from pykbroker.testing.docker.containers.shell.system import (
    Call,
    UnknownProgram,
    Unsupported,
    program_name,
    quoted,
)

if TYPE_CHECKING:
    from pykbroker.testing.docker.containers.shell.interpreter import Shell

SHELLS = ("sh", "bash", "ash", "dash")
LONG_OPTIONS = {"allexport": "a", "errexit": "e", "nounset": "u", "pipefail": "pipefail"}
IGNORED_OPTIONS = {*"mvxE", "errtrace", "monitor", "verbose", "xtrace"}
"""They affect only tracing, job control and traps."""


def apply_options(shell: Shell, words: list[str], further: str = "") -> list[str]:
    """Apply the leading options of `set` or `sh`, and return the other words."""
    words = [*words]
    while words and re.fullmatch(r"[-+][a-zA-Z]+", words[0]):
        sign, *letters = list(words.pop(0))
        for letter in letters:
            name = words.pop(0) if letter == "o" and words else letter
            option = LONG_OPTIONS.get(name, name)
            if option not in (*LONG_OPTIONS.values(), *IGNORED_OPTIONS, *further) or (
                letter == "o" and len(name) == 1
            ):
                raise Unsupported(f"the shell option {quoted(name)} is not supported")
            (shell.options.add if sign == "-" else shell.options.discard)(option)
    if words and words[0] != "--" and words[0].startswith(("-", "+")):
        raise Unsupported(f"the shell option {quoted(words[0])} is not supported")
    return words


def _wrapper(shell: Shell, call: Call) -> int:
    """Run the command that follows `nohup` or a similar program."""
    if not (words := call.arguments[call.arguments[:1] == ["--"] :]):
        raise call.unsupported()
    return shell.run_program(words, call.streams)


def _timeout(shell: Shell, call: Call) -> int:
    if len(call.arguments) < 2:
        return call.fail("expected a duration and a command", 125)
    with shell.system.time_limit(parse_duration(call.arguments[0])):
        return shell.run_program(call.arguments[1:], call.streams)
    return 124


def _env(shell: Shell, call: Call) -> int:
    environment, words = dict(call.environment), [*call.arguments]
    while words and ("=" in words[0] or (words[0] == "-u" and len(words) > 1)):
        name, equals, value = words.pop(0).partition("=")
        if equals:
            environment[name] = value
        else:
            environment.pop(words.pop(0), None)
    if words:
        return shell.child(environment).run_program(words, call.streams)
    call.print(*(f"{name}={value}" for name, value in environment.items()))
    return 0


def _shell(shell: Shell, call: Call) -> int:
    child = shell.child(call.environment)
    child.is_bash = call.name == "bash"
    words = apply_options(child, call.arguments, further="cil")
    words = words[words[:1] == ["--"] :]
    if "c" in child.options:
        if not words:
            return call.fail("-c requires an argument", 2)
        script, child.arguments = words[0], words[1:] or [call.command]
    elif not words:
        script = "".join(iter(call.streams.stdin.readline, ""))
    elif shell.system.files.has_text(call.path(words[0])):
        script, child.arguments = script_text(call, call.path(words[0])), words
    else:
        return child.run_program(words, call.streams)  # perhaps a script of the image
    return _run_to_exit(child, script, call)


def run_script_file(shell: Shell, path: str, call: Call) -> int:
    """Run a script in a new shell, with the options of its `#!` line."""
    if not call.system.files.can_run(path):
        return call.fail("Permission denied", 126)
    child, script = shell.child(call.environment), script_text(call, path)
    child.arguments = [call.command if "/" in call.command else path, *call.arguments]
    if script.startswith("#!"):
        words = [each for each in script[2:].partition("\n")[0].split() if program_name(each) != "env"]
        if not words or program_name(words[0]) not in SHELLS:
            raise UnknownProgram(call.command)
        child.is_bash = program_name(words[0]) == "bash"
        apply_options(child, words[1:])
    return _run_to_exit(child, script, call)


def script_text(call: Call, path: str) -> str:
    try:
        text = call.system.files.read(path).removeprefix("\ufeff")
    except OSError as error:
        raise Unsupported(f"cannot read {quoted(path)}: {error.strerror}") from None
    if "\0" in text:
        raise UnknownProgram(path)
    return text


def _run_to_exit(child: Shell, script: str, call: Call) -> int:
    if "BASH_ENV" in call.environment:
        raise Unsupported("BASH_ENV is not supported")
    if not child.is_bash or "c" in child.options:
        child.expansion_error_status = 127 if child.is_bash else 2
    return child.run_to_exit(lambda: child.run_text(script, call.streams), call.streams)


def parse_duration(text: str) -> float:
    """Parse an argument of `sleep` or `timeout` into seconds.

    Raises:
        Unsupported: The text is not a duration.
    """
    found = re.fullmatch(r"(inf(?:inity)?|[0-9]+\.?[0-9]*|\.[0-9]+)([smhd]?)", text)
    if found is None:
        raise Unsupported(f"{quoted(text)} is not a duration")
    return float(found[1]) * {"m": 60, "h": 3600, "d": 86400}.get(found[2], 1)


PROGRAMS: dict[str, Callable[[Shell, Call], int]] = {
    **dict.fromkeys(SHELLS, _shell),
    **dict.fromkeys(("dumb-init", "nohup", "tini"), _wrapper),
    "env": _env,
    "timeout": _timeout,
}
