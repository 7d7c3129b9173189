"""A directory that only this user can enter, and that disappears even if this process is killed."""

from __future__ import annotations

import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

JANITOR = """\
import os, shutil, signal, sys
for each in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
    signal.signal(each, signal.SIG_IGN)
files = sys.stdin.buffer.read().split(b"\\0")[:-1]
shutil.rmtree(sys.argv[1], ignore_errors=True)
for each in filter(os.path.lexists, files):
    os.unlink(each)
"""
"""A program that cleans up when its standard input closes, which happens however this process ends."""


class PrivateDirectory(NamedTuple):
    path: str
    janitor: subprocess.Popen[bytes]

    def also_remove(self, file: str) -> None:
        """Remove a file elsewhere together with the directory."""
        assert self.janitor.stdin is not None
        self.janitor.stdin.write(file.encode(sys.getfilesystemencoding(), "surrogateescape") + b"\0")
        self.janitor.stdin.flush()


@contextmanager
def private_directory() -> Iterator[PrivateDirectory]:
    path = tempfile.mkdtemp(prefix="pykbroker-")
    try:
        # In a session of its own, the janitor survives a signal to this process's group.
        with subprocess.Popen(
            [sys.executable, "-ISc", JANITOR, path],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        ) as janitor:
            yield PrivateDirectory(path, janitor)
    finally:
        shutil.rmtree(path, ignore_errors=True)
