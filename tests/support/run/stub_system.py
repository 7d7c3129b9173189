"""A system for the shell interpreter whose programs only record their calls."""

from __future__ import annotations

from io import StringIO
from typing import NamedTuple

from pykbroker.testing.docker.containers.files import ContainerFiles
from pykbroker.testing.docker.containers.images.paths import image_paths
from pykbroker.testing.docker.containers.programs.script_files import ScriptFiles
from pykbroker.testing.docker.containers.shell.interpreter import Shell
from pykbroker.testing.docker.containers.shell.system import (
    Abort,
    Buffer,
    Call,
    Program,
    Streams,
    System,
    Unsupported,
    discard,
)
from pykbroker.testing.docker.containers.shell.utilities import UTILITIES

STUB = """#!/bin/sh
name=${0##*/}
{
    printf '%s in %s with A=%s B=%s:' "$name" "$PWD" "${A-unset}" "${B-unset}"
    for each; do printf ' <%s>' "$each"; done
    if [ "$name" = sink ]; then printf ' reads <'; cat; printf '>'; fi
    printf '\\n'
} >> "$CALLS"
[ "$name" != fail ]
"""
"""The same programs for a real shell."""
STUB_NAMES = ("pass", "fail", "sink")


class Result(NamedTuple):
    status: int
    output: str
    calls: str


class StubSystem(System):
    is_live = True

    def __init__(self, directory: str) -> None:
        files = ContainerFiles()
        files.mount(directory, None)
        super().__init__(ScriptFiles(files, image_paths(None, directory, ()), list))
        self.calls = ""

    def find_program(self, command: str) -> Program | None:
        return self._stub if command in STUB_NAMES else UTILITIES.get(command)

    def on_unsupported(self, error: Unsupported, streams: Streams) -> int:
        raise Abort(str(error))

    def _stub(self, call: Call) -> int:
        a, b = (call.environment.get(name, "unset") for name in "AB")
        self.calls += f"{call.name} in {call.directory} with A={a} B={b}:"
        self.calls += "".join(f" <{each}>" for each in call.arguments)
        if call.name == "sink":
            self.calls += f" reads <{''.join(iter(call.streams.stdin.readline, ''))}>"
        self.calls += "\n"
        return int(call.name == "fail")


def interpreted(script: str, directory: str = "/work", program: str = "sh") -> Result:
    """Run a script in the interpreter. A script outside the supported subset raises Abort."""
    system, output = StubSystem(directory), Buffer()
    shell = Shell(system, {"ROOT": directory}, directory)
    status = shell.start(
        [program, "-c", script, "name", "one", "two words"], Streams(StringIO(), output.write, discard)
    )
    return Result(status, output.text(), system.calls)
