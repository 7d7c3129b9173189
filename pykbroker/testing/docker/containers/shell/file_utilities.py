"""Stand-ins for the standard programs that change files. An option that is not listed is Unsupported."""

from __future__ import annotations

import errno
import posixpath
import re
from collections.abc import Callable, Sequence

from pykbroker.testing.docker.containers.files import lineage
from pykbroker.testing.docker.containers.shell.system import (
    UNKNOWN,
    Call,
    Program,
    Unsupported,
    file_error,
    parse_options,
    quoted,
)


def _for_each(call: Call, names: Sequence[str], action: Callable[[str], None]) -> int:
    """Apply an action to the path of each name, even after one has failed."""
    status = 0 if names else call.fail("missing operand")
    for name in names:
        try:
            action(call.path(name))
        except OSError as error:
            status = call.fail(f"{name}: {error.strerror}")
    return status


def _options(call: Call, letters: str) -> tuple[dict[str, str], list[str]]:
    """Parse the options and -v, whose output is not reproduced."""
    options, names = parse_options(call, letters if call.system.is_live else f"{letters}v")
    if "v" in options:
        call.streams.stdout(UNKNOWN)
    return options, names


def _cp(call: Call) -> int:
    options, names = _options(call, "fp")
    if len(names) < 2:
        raise call.unsupported()
    files, target = call.system.files, call.path(names[-1])
    needs_directory, kind = names[-1].endswith(("/", "/.")) or len(names) > 2, files.kind(target)
    if needs_directory and kind in ("missing", "file"):
        return call.fail(f"{names[-1]}: Not a directory")
    if kind is None and not needs_directory and not re.search(r"\.[a-z]\w+$", target):
        raise Unsupported(
            f"`cp` does not know whether the image has a directory {quoted(target)}; if so, add a final /"
        )

    def copy(source: str) -> None:
        path = (
            posixpath.join(target, posixpath.basename(source))
            if needs_directory or kind == "directory"
            else target
        )
        if path == source:
            raise file_error(errno.EEXIST, path)
        keeps_mode = files.kind(path) == "file" and "p" not in options
        files.write(path, call.system.read(source))
        if not keeps_mode:
            files.set_executable(path, files.is_executable(source))

    return _for_each(call, names[:-1], copy)


def _mkdir(call: Call) -> int:
    options, names = _options(call, "m:p")
    files = call.system.files
    if not re.fullmatch("[0-7]?7[0-7]{2}", options.get("m", "755")):
        raise call.unsupported()

    def create(path: str) -> None:
        for each in reversed([*lineage(path)]) if "p" in options else [path]:
            kind = files.kind(each)
            if kind == "file" or (kind == "directory" and "p" not in options):
                raise file_error(errno.EEXIST, each)
            if files.kind(posixpath.dirname(each)) in ("missing", "file"):
                raise file_error(errno.ENOENT, each)
            if kind is None and "p" not in options:
                call.system.assume(f"the image has no {quoted(each)}")
            if kind != "directory":
                files.make_dir(each)

    return _for_each(call, names, create)


def _rm(call: Call) -> int:
    options, names = _options(call, "Rfr")

    def remove(path: str) -> None:
        kind = call.system.files.kind(path)
        if path in ("/", *lineage(call.directory)):
            raise call.unsupported()
        if kind == "directory" and options.keys().isdisjoint("rR"):
            raise file_error(errno.EISDIR, path)
        if "f" not in options:
            if kind == "missing":
                raise file_error(errno.ENOENT, path)
            if kind is None:
                call.system.assume(f"the image has {quoted(path)}")
        if kind != "missing":
            call.system.files.remove(path)

    return _for_each(call, names, remove) if names or "f" not in options else 0


def _touch(call: Call) -> int:
    files, names = call.system.files, parse_options(call, "")[1]
    if any(name.endswith("/") for name in names):
        raise call.unsupported()
    return _for_each(
        call, names, lambda path: None if files.kind(path) in ("file", "directory") else files.write(path, "")
    )


def _change_attribute(call: Call) -> int:
    """`chmod` and `chown`. Of a file's attributes, only its owner's permission to execute it is modelled."""
    if call.name == "chown" and any(UNKNOWN in each for each in call.arguments):
        return 0  # The owner is often $(id -u).
    options, operands = parse_options(call, "Rf")
    value, *names = operands or [""]
    files, is_executable = call.system.files, None
    if call.name == "chmod":
        if re.fullmatch("[0-7]{3,4}", value):
            is_executable = bool(int(value, 8) & 0o100)
        else:
            for clause in value.split(","):
                found = re.fullmatch(r"([ugoa]*)([-+=])([rwxX]*)|[go]+[-+=](?:u|[rwxXst]*)", clause)
                if found is None:
                    raise call.unsupported()
                if (
                    found[2]
                    and {*(found[1] or "a")} & {*"ua"}
                    and ("x" in found[3] or (found[2] == "=" and "X" not in found[3]))
                ):
                    is_executable = found[2] != "-" and "x" in found[3]

    def change(path: str) -> None:
        if (kind := files.kind(path)) == "missing":
            raise file_error(errno.ENOENT, path)
        if is_executable is not None:
            files.set_executable(path, is_executable)
            for name in files.names(path) if kind == "directory" and "R" in options else ():
                change(posixpath.join(path, name))

    return _for_each(call, names, change)


FILE_UTILITIES: dict[str, Program] = {
    **dict.fromkeys(("chmod", "chown"), _change_attribute),
    "cp": _cp,
    "mkdir": _mkdir,
    "rm": _rm,
    "touch": _touch,
}
