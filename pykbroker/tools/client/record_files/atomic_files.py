"""Atomic creation of files and directories, so that an interrupted command leaves nothing that looks complete."""

from __future__ import annotations

import os
import shutil
import stat
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress

from pykbroker.base.machine.files import DiskFiles
from pykbroker.tools.client.errors import CommandError


@contextmanager
def atomic_paths(*paths: str) -> Iterator[list[str]]:
    """Yield temporary paths for files or directories, and rename them to `paths` on success. Remove them on failure.

    An existing file is replaced only by the rename, and its replacement gets its owner and its mode.
    An OSError becomes a CommandError.
    """
    if len(paths) == 1 and is_stream(paths[0]):
        with reporting_file_errors(paths[0]):
            yield [*paths]
        return
    targets = [os.path.realpath(path) for path in paths]  # Write through symbolic links.
    temporary = [temporary_path(path, number) for number, path in enumerate(targets)]
    renamed: list[str] = []
    try:
        with reporting_file_errors(paths[0]):
            replaced = {
                part: os.stat(path)
                for part, path in zip(temporary, targets, strict=True)
                if os.path.isfile(path)
            }
            for part in replaced:
                remove_paths([part])  # A killed process with the same ID may have left it.
                os.close(os.open(part, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600))
            yield temporary
            for part in temporary:
                sync(part)
            for part, original in replaced.items():
                copy_permissions(original, part)
            for part, path in zip(temporary, targets, strict=True):
                DiskFiles().rename(part, path)
                renamed.append(path)
            for directory in {os.path.dirname(path) for path in targets}:
                DiskFiles().sync_directory(directory)
    except BaseException:
        remove_paths(temporary if len(renamed) == len(targets) else [*temporary, *renamed])
        raise


def copy_permissions(original: os.stat_result, path: str) -> None:
    """Give a file the owner, the group and the mode of another one, but never grant access to a different group."""
    mode = stat.S_IMODE(original.st_mode)
    current = os.stat(path)
    if current.st_gid != original.st_gid:
        try:
            shutil.chown(path, group=original.st_gid)
        except OSError:
            mode &= ~stat.S_IRWXG
    os.chmod(path, mode)
    if current.st_uid != original.st_uid:
        # Only root can give a file away. The user who has written it knows its content anyway.
        with suppress(OSError):
            shutil.chown(path, user=original.st_uid)


def is_stream(path: str) -> bool:
    """Return whether a path is a pipe or a device, such as /dev/stdout, which must be written directly."""
    return os.path.exists(path) and not os.path.isfile(path) and not os.path.isdir(path)


def temporary_path(path: str, number: int) -> str:
    """Return a temporary name that `*` does not match, that no broker takes for a partition, and that is never too long."""
    return os.path.join(os.path.dirname(path), f".pykbroker-{os.getpid()}-{number}.part")


@contextmanager
def reporting_file_errors(path: str) -> Iterator[None]:
    """Convert an OSError to a CommandError. `path` is used if the error names no file."""
    try:
        yield
    except OSError as error:
        raise CommandError(f"{error.filename or path}: {error.strerror}") from error


def remove_paths(paths: Iterable[str]) -> None:
    for path in paths:
        if os.path.isdir(path):
            shutil.rmtree(path, ignore_errors=True)
        elif os.path.exists(path):
            os.unlink(path)


def sync(path: str) -> None:
    """Flush a file, or a directory with all its content."""
    files = DiskFiles()
    if not os.path.isdir(path):
        file = files.open(path)
        try:
            file.fsync()
        finally:
            file.close()
        return
    for name, _ in files.listdir(path):
        sync(os.path.join(path, name))
    files.sync_directory(path)
