"""Child brokers on Windows; see pykbroker/base/processes/children.py.

A child exits when its standard input closes, so it never outlives this process.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence

import trio

from pykbroker.base.windows.stop_signals import ENDS_WITH_STDIN

assert sys.platform == "win32"

MAX_LINE_BYTES = 64 * 1024


class Spawned:
    """A child that runs in a new interpreter."""

    def __init__(self, process: trio.Process) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        assert process.stderr is not None
        self.stderr = process.stderr
        self.wait, self.kill = process.wait, process.kill
        self._process, self._stdin, self._stdout = process, process.stdin, process.stdout

    @property
    def returncode(self) -> int | None:
        return self._process.returncode

    async def ready(self) -> str:
        """Wait for the child's address, which follows its human-readable output. Return "" if it exits first."""
        output = b""
        while not (output.endswith(b"\n") and b" " not in output.splitlines()[-1]):
            data = await self._stdout.receive_some()
            if not data:
                return ""
            output = (output + data)[-MAX_LINE_BYTES:]
        return output.splitlines()[-1].decode()

    def terminate(self) -> None:
        self._stdin.close()  # type: ignore[attr-defined]  # A pipe's stream has close().


async def spawn(command: Sequence[str], environ: Mapping[str, str]) -> Spawned:
    """Start a command that reports its readiness through `--ready-fd`."""
    process = await trio.lowlevel.open_process(
        [*command, "--ready-fd=1"],
        env={**environ, ENDS_WITH_STDIN: "1"},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        # Only the parent receives Ctrl-C or a closed window, so that it can stop its children in order.
        creationflags=subprocess.CREATE_NO_WINDOW,
    )
    return Spawned(process)


def get_fork() -> Callable[[str, Callable[[int], int], Mapping[str, str]], Spawned] | None:
    """Return None, because Windows cannot fork."""
    return None
