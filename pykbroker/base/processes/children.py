"""Starts, monitors and stops child processes that run pykbroker.

A new interpreter spends most of its startup on importing the broker, which this process has already imported. So on
Linux the first children are forked, and three brokers are ready in two thirds of the time. Forking is possible only
before this process runs an event loop or a thread, so a child that is restarted later gets a new interpreter.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping
from typing import Protocol

import trio

if sys.platform == "win32":
    from pykbroker.base.windows.children import get_fork, spawn
else:
    from pykbroker.base.processes.unix_children import get_fork, spawn

__all__ = ["Child", "Fork", "get_fork", "spawn"]


class Child(Protocol):
    """A child process and its standard error."""

    @property
    def stderr(self) -> trio.abc.ReceiveStream: ...

    @property
    def returncode(self) -> int | None:
        """The exit code, or None while the child runs."""

    async def ready(self) -> str:
        """Wait for the child's address and return it, or "" if the child exits first. Call it only once."""

    async def wait(self) -> int:
        """Wait for the child to exit, and return its exit code."""

    def terminate(self) -> None:
        """Request a clean shutdown."""

    def kill(self) -> None:
        """Kill the child. This also works outside an event loop."""


Fork = Callable[[str, Callable[[int], int], Mapping[str, str]], Child]
"""fork(name, run, environ) starts a child that calls `run` with its --ready-fd descriptor and exits with the result."""
