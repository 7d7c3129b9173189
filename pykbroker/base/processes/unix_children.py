"""The POSIX implementation of children.py."""

from __future__ import annotations

import atexit
import gc
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import cache

import trio

from pykbroker.base.processes import watchdog
from pykbroker.errors import ExitCode

assert sys.platform != "win32"


_cleanup = ExitStack()
atexit.register(_cleanup.close)


@cache
def _children_group() -> int:
    """Return the process group of all children, which is killed when this process ends.

    It is not this process's own group, so Ctrl-C reaches only the parent, which stops its children in order.
    """
    return _cleanup.enter_context(watchdog.watchdog()).pid


async def read_ready_address(ready_fd: int) -> str:
    async with trio.lowlevel.FdStream(ready_fd) as ready:
        return bytes(await ready.receive_some()).decode().strip()


class SpawnedChild:
    """A child that runs a new interpreter."""

    def __init__(self, process: trio.Process, ready_fd: int) -> None:
        assert process.stderr is not None
        self.stderr = process.stderr
        self.wait, self.terminate, self.kill = process.wait, process.terminate, process.kill
        self._process, self._ready_fd = process, ready_fd

    @property
    def returncode(self) -> int | None:
        return self._process.returncode

    async def ready(self) -> str:
        return await read_ready_address(self._ready_fd)


async def spawn(command: Sequence[str], environ: Mapping[str, str]) -> SpawnedChild:
    """Start a command that reports its readiness through `--ready-fd`."""
    ready_fd, write_fd = os.pipe()
    try:
        process = await trio.lowlevel.open_process(
            [*command, f"--ready-fd={write_fd}"],
            env=environ,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            pass_fds=[write_fd],
            process_group=_children_group(),
        )
    finally:
        os.close(write_fd)
    return SpawnedChild(process, ready_fd)


class ForkedChild:
    """A forked child. It needs a pidfd, which only Linux has."""

    def __init__(self, pid: int, stderr_fd: int, ready_fd: int) -> None:
        self.stderr = trio.lowlevel.FdStream(stderr_fd)
        self.returncode: int | None = None
        self._pid, self._ready_fd = pid, ready_fd
        self._pidfd = os.pidfd_open(pid)  # Becomes readable when the process exits.
        self._waiting = trio.Lock()

    async def ready(self) -> str:
        return await read_ready_address(self._ready_fd)

    async def wait(self) -> int:
        async with self._waiting:
            if self.returncode is None:
                await trio.lowlevel.wait_readable(self._pidfd)
                self.returncode = os.waitstatus_to_exitcode(os.waitpid(self._pid, 0)[1])  # noqa: ASYNC222 - it has ended
                os.close(self._pidfd)
        assert self.returncode is not None
        return self.returncode

    def terminate(self) -> None:
        self._send(signal.SIGTERM)

    def kill(self) -> None:
        self._send(signal.SIGKILL)

    def _send(self, number: int) -> None:
        if self.returncode is None:  # It was not reaped, so the PID cannot have been reused.
            os.kill(self._pid, number)


def get_fork() -> Callable[[str, Callable[[int], int], Mapping[str, str]], ForkedChild] | None:
    """Return `fork` if it can be used, or None. It needs pidfds, the standard streams, and a SIGCHLD that is not ignored."""
    has_streams = None not in (sys.stdin, sys.stdout, sys.stderr)
    if sys.platform == "linux" and has_streams and signal.getsignal(signal.SIGCHLD) != signal.SIG_IGN:
        # A Python built for old kernels, such as conda-forge's, lacks it.
        with suppress(OSError, AttributeError):
            os.close(os.pidfd_open(os.getpid()))
            return fork
    return None


def fork(name: str, run: Callable[[int], int], environ: Mapping[str, str]) -> ForkedChild:
    """Fork a child that calls `run`, with no signals blocked. `name` appears in `ps -o comm` and has up to 15 characters."""
    group = _children_group()
    stderr_fd, stderr_end = os.pipe()
    ready_fd, ready_end = os.pipe()
    gc.freeze()  # The garbage collector would otherwise write to every shared page.
    pid = os.fork()
    if pid:
        os.close(stderr_end)
        os.close(ready_end)
        return ForkedChild(pid, stderr_fd, ready_fd)
    exit_code: int = ExitCode.SOFTWARE
    try:
        os.setpgid(0, group)
        _prepare_child(name, environ, stderr_end, ready_end)
        exit_code = run(ready_end)
    except BaseException:
        sys.excepthook(*sys.exc_info())
    finally:
        os._exit(exit_code)  # The cleanup code of the inherited stack belongs to the parent.


def _prepare_child(name: str, environ: Mapping[str, str], stderr_fd: int, ready_fd: int) -> None:
    """Give the child only what `spawn` would.

    Inherited file objects must not be used afterwards: their descriptors are free.
    """
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    null = os.open(os.devnull, os.O_RDWR)
    for number, source in enumerate((null, null, stderr_fd)):
        os.dup2(source, number)
    # The descriptor limit can be a billion, so do not count up to it.
    for number in map(int, os.listdir("/proc/self/fd")):
        if number > 2 and number != ready_fd:
            with suppress(OSError):  # The listing's own descriptor is already closed.
                os.close(number)
    os.environ.clear()
    os.environ.update(environ)
    with suppress(OSError), open("/proc/self/comm", "w") as comm:
        comm.write(name)
