"""What a script runs on: its files, its programs, and the ways in which it can stop."""

from __future__ import annotations

import errno
import getopt
import os
import posixpath
import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Literal, NamedTuple, Protocol

from pykbroker.errors import shorten

UNKNOWN = "\ud800"
"""Stands for text that cannot be known, such as the output of an unknown program. No decoded input contains it."""
MAX_TEXT = 16 << 20
"""The limit, in characters, for the data in a pipe and for all files that a script writes."""


class Unsupported(Exception):
    """A command is outside the subset, or its effect cannot be known. The message says which and why.

    Attributes:
        script: The path of the script file that was running, if any.
        skipped: The simple commands that do not run because of it, such as those in the body of a loop.
    """

    script: str | None = None
    skipped: Sequence[str] = ()


class UnknownValue(Unsupported):
    """A command depends on text that contains UNKNOWN."""

    def __init__(self, what: str) -> None:
        super().__init__(f"{quoted(what)} depends on the output of a command that pykbroker cannot reproduce")


class UnknownProgram(Unsupported):
    def __init__(self, name: str, arguments: Sequence[str] = ()) -> None:
        super().__init__(f"pykbroker executes nothing, and cannot reproduce the effect of {quoted(name)}")
        self.skipped = [" ".join([name, *arguments])]


class MissingProgram(UnknownProgram):
    """A volume maps the program's path to a file of this machine that does not exist."""

    def __init__(self, path: str, source: str) -> None:
        Unsupported.__init__(self, f"{quoted(path)} is mounted from {source}, which was not found")


class MissingFile(Unsupported):
    """A file is not known here, but the image or another container may provide it."""

    def __init__(self, path: str) -> None:
        super().__init__(f"the script reads {quoted(path)}, but no volume mounts a file there")


class UnknownPath(MissingFile):
    """A path may be inside the image."""

    def __init__(self, path: str) -> None:
        Unsupported.__init__(self, f"pykbroker does not know what the image has at {quoted(path)}")


class Abort(Exception):
    """The whole script must end, because it has exceeded a limit or its container has stopped.

    Attributes:
        skipped: The simple commands that might still have run.
    """

    skipped: Sequence[str] = ()


class Leave(Exception):
    """A script skips the rest of a loop's body, a function or a shell.

    Attributes:
        is_assumed: A skipped command has decided that, as a condition.
    """

    is_assumed = False


class Exit(Leave):
    """The current shell exits. `is_given` is False for `exit` without a number."""

    def __init__(self, status: int, is_given: bool = True) -> None:
        self.status = status
        self.is_given = is_given


class Blocks(Exception):
    """The current job never continues: it runs a server in the foreground, or it sleeps forever."""


class Reader(Protocol):
    def readline(self) -> str: ...


Writer = Callable[[str], object]


class Streams(NamedTuple):
    stdin: Reader
    stdout: Writer
    stderr: Writer


class Call(NamedTuple):
    """One invocation of a program.

    Attributes:
        command: The program as the script names it, which may be a path.
        environment: The exported variables.
        directory: The working directory.
    """

    command: str
    arguments: list[str]
    environment: Mapping[str, str]
    directory: str
    streams: Streams
    system: System

    @property
    def name(self) -> str:
        return program_name(self.command)

    def path(self, name: str) -> str:
        return self.system.resolve(self.directory, name)

    def print(self, *lines: str) -> None:
        self.streams.stdout("".join(f"{line}\n" for line in lines))

    def fail(self, message: str, status: int = 1) -> int:
        """Write an error message, and return `status`."""
        self.streams.stderr(f"{self.name}: {message}\n")
        return status

    def unsupported(self) -> Unsupported:
        return Unsupported(
            f"this use of `{self.name}` is not supported: {quoted(' '.join([self.name, *self.arguments]))}"
        )


Program = Callable[[Call], int]


PathKind = Literal["file", "directory", "missing"]


class Files(Protocol):
    """The files of a container, by absolute path. `version` changes whenever a script changes a file."""

    version: int

    def kind(self, path: str) -> PathKind | None:
        """Return what is at a path, or None if that is not known."""

    def has_text(self, path: str) -> bool:
        """Return whether a file exists and its text is available, unlike that of the files inside an image."""

    def is_listed(self, folder: str) -> bool:
        """Return whether `names` has all entries of a directory."""

    def is_executable(self, path: str) -> bool | None: ...

    def can_run(self, path: str) -> bool: ...

    def set_executable(self, path: str, is_executable: bool | None) -> None: ...

    def open(self, path: str, appends: bool) -> AbstractContextManager[Writer]:
        """Open a file for a redirection.

        Raises:
            OSError: The file cannot be opened.
            Unsupported: The effect of writing to it cannot be known.
            Abort: The script exceeded a limit.
        """

    def is_open(self, path: str) -> bool: ...

    def names(self, folder: str) -> Collection[str]: ...

    def read(self, path: str) -> str:
        """Return a file's text, or raise OSError or Unsupported."""

    def write(self, path: str, text: str, appends: bool = False) -> None:
        """Write or append to a file, or raise OSError, Unsupported or Abort."""

    def make_dir(self, path: str) -> None: ...

    def remove(self, path: str) -> None: ...


class System(ABC):
    """The surroundings of a script. Subclasses decide what programs, waiting and errors mean.

    Attributes:
        is_live: Whether the script runs in real time. Otherwise it does not sleep, and loops that wait are cut short.
        steps: The number of commands since the script last slept in real time.
        sources: The text of each script that was parsed.
        is_polling: Whether the condition of a loop is running. There, a missing file is one that is awaited.
        has_killed: Whether the script has run `kill`.
        assumed_count: How often the script has got or read the exit status of a command that was skipped.
    """

    is_live = False

    def __init__(self, files: Files) -> None:
        self.files = files
        self.steps = 0
        self.assumed_count = 0
        self.sources: list[str] = []
        self.is_polling = self.has_killed = False

    @contextmanager
    def polling(self) -> Iterator[None]:
        was_polling, self.is_polling = self.is_polling, True
        try:
            yield
        finally:
            self.is_polling = was_polling

    @abstractmethod
    def find_program(self, command: str) -> Program | None:
        """Return the program with this name or path. A script file of the same path takes precedence."""

    @abstractmethod
    def on_unsupported(self, error: Unsupported, streams: Streams) -> int:
        """Report a command that was not interpreted, and return the exit status to continue with."""

    def on_assumed_branch(self, choice: str, skipped: Sequence[str]) -> None:  # noqa: B027
        """Handle a condition that has depended on a skipped command.

        Args:
            choice: What the script did then.
            skipped: The simple commands of the branch that did not run.
        """

    def on_unknown_output(self, error: Unsupported) -> None:  # noqa: B027
        """Handle a command substitution whose value became UNKNOWN."""

    def on_endless_wait(self, loop: str, reason: Unsupported | None) -> None:
        """Handle a loop that would repeat forever, or whose condition raised `reason`. It is left unless this raises."""
        raise Blocks

    def time_limit(self, seconds: float) -> AbstractContextManager[object]:
        """Return a context manager that ends its block after a time, if the script runs in real time."""
        return nullcontext()

    def can_connect(self, host: str, port: str) -> bool:
        """Return whether /dev/tcp/HOST/PORT can be opened."""
        return False

    def path_of(self, name: str) -> str:
        """Return where a program is installed."""
        return f"/usr/bin/{name}"

    def assume(self, assumption: str) -> None:
        """Report a likely fact about the image that a command depends on, or raise Unsupported."""
        raise Unsupported(f"pykbroker does not know whether {assumption}")

    def resolve(self, directory: str, name: str) -> str:
        """Return an absolute path.

        Raises:
            Unsupported: The path is empty, or normalizing it would hide an error.
        """
        for found in re.finditer(r"/\.{0,2}$|/\.\.?(?=/)", name):
            kind = self.files.kind(absolute_path(directory, name[: found.start() + 1]))
            if kind == "file" or (kind == "missing" and ".." in found[0]):
                raise Unsupported(f"{quoted(name)} leads through something that is not a directory")
        if not name:
            raise Unsupported("a path is empty")
        return absolute_path(directory, name)

    def kind(self, path: str) -> PathKind:
        """Return what is at a path.

        Raises:
            UnknownPath: The path may be inside the image.
        """
        if (kind := self.files.kind(path)) is None and not self.is_polling:
            raise UnknownPath(path)
        return kind or "missing"

    def read(self, path: str) -> str:
        """Return the text of a file.

        Raises:
            OSError: The file cannot be read.
            Unsupported: Its content cannot be known.
        """
        try:
            return "" if path == "/dev/null" else self.files.read(path)
        except UnknownPath:
            if self.is_polling:
                raise file_error(errno.ENOENT, path) from None
            raise
        except FileNotFoundError:
            if self.is_live or self.is_polling:
                raise
            raise MissingFile(path) from None

    def sleep(self, seconds: float) -> None:  # noqa: B027  # By default, no time passes.
        """Wait, if the script runs in real time."""


def parse_options(call: Call, letters: str) -> tuple[dict[str, str], list[str]]:
    """Return the options by letter, and the operands.

    Args:
        letters: The known options, as for getopt.

    Raises:
        Unsupported: An option is unknown or repeated.
    """
    require_known(" ".join([call.name, *call.arguments]), call.arguments)
    try:
        options, operands = getopt.gnu_getopt(call.arguments, letters)
    except getopt.GetoptError as error:
        raise Unsupported(f"the option {quoted(error.opt)} of `{call.name}` is not supported") from None
    if len(dict(options)) < len(options):
        raise Unsupported(f"a repeated option of `{call.name}` is not supported")
    return {name[1]: value for name, value in options}, operands


def file_error(code: int, path: str) -> OSError:
    return OSError(code, os.strerror(code), path)


def absolute_path(directory: str, name: str) -> str:
    return "/" + posixpath.normpath(posixpath.join(directory, name)).lstrip("/")


def program_name(command: str) -> str:
    """Return a command without its directory and without `.sh`, which only some images add to Kafka's scripts."""
    return posixpath.basename(command).removesuffix(".sh")


def quoted(text: str) -> str:
    """Format a piece of a script for a message."""
    return f"`{shorten(' '.join(text.replace(UNKNOWN, '$(...)').split()), 80)}`"


def require_known(what: str, texts: Iterable[str]) -> None:
    """Raise UnknownValue if any of the texts contains an unknown value."""
    if any(UNKNOWN in text for text in texts):
        raise UnknownValue(what)


def decode(data: bytes) -> str:
    """Decode bytes so that `encode` restores them, even if they are not UTF-8."""
    return data.decode(errors="surrogateescape")


def encode(text: str) -> bytes:
    return text.replace(UNKNOWN, "?").encode(errors="surrogateescape")


class Buffer:
    """Collects the output of a command, up to MAX_TEXT characters."""

    def __init__(self) -> None:
        self._pieces: list[str] = []
        self._size = 0

    def write(self, text: str) -> None:
        self._size += len(text)
        if self._size > MAX_TEXT:
            raise Abort(f"a command writes more than {MAX_TEXT} characters")
        self._pieces.append(text)

    def text(self) -> str:
        return "".join(self._pieces)


def discard(text: str) -> None:
    """A writer that acts as /dev/null."""
