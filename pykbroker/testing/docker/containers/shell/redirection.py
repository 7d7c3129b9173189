"""Apply the redirections of a command."""

from __future__ import annotations

import errno
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from io import StringIO
from typing import TYPE_CHECKING

from pykbroker.testing.docker.containers.shell.expansion import Expander
from pykbroker.testing.docker.containers.shell.syntax import Redirect
from pykbroker.testing.docker.containers.shell.system import (
    Streams,
    System,
    Unsupported,
    discard,
    file_error,
    quoted,
    require_known,
)

if TYPE_CHECKING:
    from pykbroker.testing.docker.containers.shell.interpreter import Shell

STANDARD_FILES = {"/dev/stdout": "1", "/dev/stderr": "2", "/proc/1/fd/1": "1", "/proc/1/fd/2": "2"}


def redirected(
    shell: Shell, redirects: Sequence[Redirect], streams: Streams, command: Callable[[Streams], int]
) -> int | None:
    """Call `command` with the redirected streams. Return None without calling it if a file cannot be opened."""
    with ExitStack() as opened:
        for redirect in redirects:
            try:
                streams = _apply(shell, redirect, streams, opened)
            except OSError as error:
                streams.stderr(f"sh: {error.filename}: {error.strerror}\n")
                return None
        return command(streams)


def _apply(shell: Shell, redirect: Redirect, streams: Streams, opened: ExitStack) -> Streams:
    system, expander = shell.system, Expander(shell, streams)
    operator, descriptor = redirect.operator, redirect.descriptor
    if operator.startswith("<<") and descriptor == 0:
        return streams._replace(stdin=StringIO(expander.text(redirect.target) + "\n" * (operator == "<<<")))
    words = expander.fields([redirect.target])
    target = " ".join(words)
    require_known(f"{operator} {target}", words)
    unsupported = Unsupported(f"the redirection {quoted(f'{descriptor}{operator}{target}')} is not supported")
    if len(words) != 1 or target.endswith("/"):
        raise unsupported
    path = system.resolve(shell.directory, target)
    if path.startswith("/dev/tcp/"):
        host, _, port = path.removeprefix("/dev/tcp/").partition("/")
        if not system.can_connect(host, port):
            raise file_error(errno.ECONNREFUSED, target)
        path = "/dev/null"
    if operator == "<" and descriptor == 0:
        return streams._replace(stdin=_FileInput(system, path))
    writers = {"1": streams.stdout, "2": streams.stderr}
    if descriptor == 2:
        writers["-"] = discard
    if descriptor not in (1, 2) or operator[0] == "<" or (operator == ">&" and target not in writers):
        raise unsupported
    if operator == ">&" or path in STANDARD_FILES:
        writer = writers[STANDARD_FILES.get(path, target)]
    else:
        writer = (
            discard
            if path == "/dev/null"
            else opened.enter_context(system.files.open(path, operator == ">>"))
        )
    return streams._replace(stdout=writer) if descriptor == 1 else streams._replace(stderr=writer)


class _FileInput(StringIO):
    """The text that a file had when it was opened, which must not change while it is read."""

    def __init__(self, system: System, path: str) -> None:
        super().__init__(system.read(path))
        self._system, self._path, self._version = system, path, system.files.version

    def readline(self, size: int = -1, /) -> str:  # type: ignore[override]
        files, path = self._system.files, self._path
        has_changed = (
            files.version != self._version and files.has_text(path) and files.read(path) != self.getvalue()
        )
        if has_changed or files.is_open(path):
            raise Unsupported(f"the script changes {quoted(path)} while it reads it")
        self._version = files.version
        return super().readline(size)
