"""Find the calls that flush a file or a directory, and make one of them ineffective on the simulated disk."""

from __future__ import annotations

import ast
import sys
from collections import Counter
from collections.abc import Callable
from functools import cache
from traceback import walk_stack
from typing import Any

from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.paths import ROOT

# The code that stores a server's data. The simulated disk replaces everything else in base/machine/files.py.
SOURCES = "pykbroker/log/**/*.py", "pykbroker/server/**/*.py", "pykbroker/base/machine/files.py", "zk/**/*.py"
FLUSHING_METHODS = "fsync", "sync_directory", "atomic_write"


@cache
def flush_calls() -> dict[tuple[str, int], str]:
    """Return a name for the call at each file and line: FILE:FUNCTION:METHOD, with a number if that repeats."""
    found, counts = {}, Counter()
    for path in sorted(path for pattern in SOURCES for path in ROOT.glob(pattern)):
        source = path.read_text(encoding="utf-8")
        if not any(f".{method}(" in source for method in FLUSHING_METHODS):
            continue
        for function in ast.walk(ast.parse(source)):
            if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
                calls: list[Any] = [node for node in ast.walk(function) if _is_flush(node)]
                for call in sorted(calls, key=lambda each: each.lineno):
                    name = f"{path.relative_to(ROOT).as_posix()}:{function.name}:{call.func.attr}"
                    counts[name] += 1
                    found[str(path), call.lineno] = name if counts[name] == 1 else f"{name}:{counts[name]}"
    return found


def _is_flush(node: Any) -> bool:
    match node:
        case ast.Call(ast.Attribute(receiver, method)) if method in FLUSHING_METHODS:
            return ast.unparse(receiver) not in ("os", "system") and "durable=False" not in ast.unparse(node)
    return False


class FlushOmittingDisk(MemoryDisk):
    """A disk that ignores the flushes inside the call named `omitted`.

    Attributes:
        synced_entries: The paths that existed when their own directory was last flushed. Only these are durable
            on a file system that does not keep the order of changes to different directories.
    """

    omitted = ""
    synced_entries: frozenset[str] = frozenset()

    def _is_omitted(self) -> bool:
        calls = flush_calls()
        return any(
            calls.get((frame.f_code.co_filename, line)) == self.omitted
            for frame, line in walk_stack(sys._getframe())
        )

    def open(self, path: str, **options: Any) -> Any:
        return _File(super().open(path, **options), self._is_omitted)

    def sync_directory(self, path: str) -> None:
        if not self._is_omitted():
            super().sync_directory(path)
            self.synced_entries |= {f"{path.rstrip('/')}/{name}" for name, _ in self.listdir(path)}

    def after_crash_with_all_names(self) -> MemoryDisk:
        """Return the disk after a power cut that keeps every directory change, but only the flushed data."""
        disk = self.after_kill()
        disk.sync_directory("/")
        return disk.after_crash()


class _File:
    def __init__(self, file: Any, is_omitted: Callable[[], bool]) -> None:
        self._file, self._is_omitted = file, is_omitted

    def __getattr__(self, name: str) -> Any:
        return getattr(self._file, name)

    def fsync(self) -> None:
        if not self._is_omitted():
            self._file.fsync()
