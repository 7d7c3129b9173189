"""Run a command as a shell runs a foreground job, and end all of its processes when this process ends.

On POSIX systems the command gets its own process group:

1. The group's leader is a watchdog (watchdog.py), which kills the group if this process is killed. A process that has
   left the group, such as a Gradle daemon, is left alone.
2. Signals that this process receives are forwarded to the group. The terminal signals only one of the two groups, so the
   command receives each Ctrl-C exactly once.
3. The group gets the terminal at once if this process is a job of its own. In a pipeline or under `make`, other programs
   share the terminal, so the group gets it only when it tries to read it. sudo does the same.
4. When the terminal stops the command (Ctrl-Z), this process stops too, so that the shell sees a stopped job.
5. When the command has ended, its other processes get a moment to finish, because one of them may be a `tee` that still
   holds the last output. Those that remain are killed.
6. A shell ends a script after Ctrl-C only if it received SIGINT itself and its child died of it. So this process passes on
   a Ctrl-C that only the command's group received, and `exit_by_interrupt` lets it die of SIGINT.
"""

from __future__ import annotations

import errno
import glob
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor  # noqa: TID251 - No broker runs this code.
from contextlib import contextmanager, suppress
from time import sleep
from typing import NamedTuple, NoReturn


class Outcome(NamedTuple):
    """How a command ended.

    Attributes:
        status: Its exit status, or 128 + N if signal N ended it.
        was_interrupted: It died of Ctrl-C, or of a SIGINT that this process received.
        left_processes: Some of its processes were still running afterwards, and were killed.
    """

    status: int
    was_interrupted: bool = False
    left_processes: bool = False


if sys.platform == "win32":
    from pykbroker.base.windows import foreground

    def run_in_foreground(
        command: Sequence[str], environ: Mapping[str, str], on_start: Callable[[], object]
    ) -> Outcome:
        return Outcome(foreground.run_in_foreground(command, environ, on_start))

    def exit_by_interrupt() -> NoReturn:
        raise KeyboardInterrupt
else:
    from pykbroker.base.processes.this_process import SIGNAL_CHECK_INTERVAL_S
    from pykbroker.base.processes.watchdog import blocked_signals, signal_group, watchdog

    LINGER_S = 3.0  # how long the processes that a command leaves behind may take to finish
    POLL_S = 0.05
    FORWARDED = (
        signal.SIGHUP,
        signal.SIGINT,
        signal.SIGQUIT,
        signal.SIGTERM,
        signal.SIGTSTP,
        signal.SIGUSR1,
        signal.SIGUSR2,
        signal.SIGWINCH,
    )

    def run_in_foreground(
        command: Sequence[str], environ: Mapping[str, str], on_start: Callable[[], object]
    ) -> Outcome:
        """Run a command until it ends. Call it in the main thread.

        Args:
            on_start: Called when the command runs, to change what it must not inherit.

        Raises:
            OSError: The command cannot be started.
        """
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # if it is ignored, the exit status is lost
        with (
            watchdog() as leader,
            _Terminal(group := leader.pid) as terminal,
            _forwarding_signals(group) as (start_forwarding, received),
        ):
            if os.getpgrp() == os.getpid() and os.isatty(0) and os.isatty(1):
                terminal.lend()
            process = _spawn(command, environ, group)
            start_forwarding()
            on_start()
            while os.WIFSTOPPED(status := _wait_for_status(process.pid)):
                terminal.handle_stop(os.WSTOPSIG(status))
            process.returncode = code = os.waitstatus_to_exitcode(status)
            if code == -signal.SIGINT and signal.SIGINT not in received and terminal.is_lent:
                os.killpg(0, signal.SIGINT)
                received.append(signal.SIGINT)
            was_interrupted = code == -signal.SIGINT and signal.SIGINT in received
            leader.kill()
            leader.wait()
            return Outcome(code if code >= 0 else 128 - code, was_interrupted, not _wait_until_empty(group))

    def exit_by_interrupt() -> NoReturn:
        """End this process by SIGINT, which a shell reports as status 130."""
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        signal.raise_signal(signal.SIGINT)
        raise KeyboardInterrupt  # PID 1 ignores a signal that it does not handle.

    def _spawn(command: Sequence[str], environ: Mapping[str, str], group: int) -> subprocess.Popen[bytes]:
        """Start the command in `group`. As in a shell, `sh` runs an executable text file that has no #! line."""
        try:
            # Python's own descriptors are not inheritable. The others, such as make's jobserver, are the command's.
            return subprocess.Popen(command, env=environ, process_group=group, close_fds=False)
        except OSError as error:
            path = shutil.which(command[0], path=environ.get("PATH"))
            if error.errno != errno.ENOEXEC or path is None:
                raise
            with open(path, "rb") as file:
                if b"\0" in file.readline(256):  # It is a program for another kind of machine.
                    raise
        return _spawn(["/bin/sh", path, *command[1:]], environ, group)

    def _wait_for_status(pid: int) -> int:
        """Wait until a child exits or stops. `waitpid` has no timeout, so it must not block the main thread."""
        with ThreadPoolExecutor(1) as executor:
            waiting = executor.submit(os.waitpid, pid, os.WUNTRACED)
            while True:
                with suppress(TimeoutError):
                    _pid, status = waiting.result(SIGNAL_CHECK_INTERVAL_S)
                    return status

    def _wait_until_empty(group: int) -> bool:
        """Wait up to `LINGER_S` for the processes of a group to exit, and return whether they did."""
        if _is_empty(group):
            return True
        with watchdog(group):  # It is outside the group, which could otherwise never become empty.
            for _ in range(int(LINGER_S / POLL_S)):
                sleep(POLL_S)
                if _is_empty(group):
                    return True
        return False

    def _is_empty(group: int) -> bool:
        """Return whether a group has no running process. Zombies stay in it if a container's PID 1 does not reap them."""
        if not signal_group(group, 0):
            return True
        for path in glob.iglob("/proc/[0-9]*/stat"):
            with suppress(OSError, ValueError), open(path, "rb") as file:
                state, _parent, its_group = file.read().rpartition(b")")[2].split()[:3]
                if state != b"Z" and int(its_group) == group:
                    return False
        return os.path.exists("/proc/self/stat")

    @contextmanager
    def _forwarding_signals(group: int) -> Iterator[tuple[Callable[[], None], list[int]]]:
        """Forward signals to the group. Yield a function that starts the forwarding, and the signals received so far."""
        received: list[int] = []
        has_started = False

        def forward(number: int, _frame: object = None) -> None:
            received.append(number)
            if has_started:
                signal_group(group, number)

        def start() -> None:
            nonlocal has_started
            has_started, early = True, received.copy()
            for number in early:
                signal_group(group, number)

        # A signal that nohup has set to be ignored stays ignored, also for the command.
        handled = [number for number in FORWARDED if signal.getsignal(number) != signal.SIG_IGN]
        before = {number: signal.signal(number, forward) for number in handled}
        try:
            yield start, received
        finally:
            for number, handler in before.items():
                signal.signal(number, handler)

    class _Terminal:
        """The controlling terminal, if there is one, and job control for the command's process group."""

        def __init__(self, group: int) -> None:
            self._group = group
            self._is_wanted = False
            try:
                self._fd: int | None = os.open("/dev/tty", os.O_RDWR)
            except OSError:
                self._fd = None

        def __enter__(self) -> _Terminal:
            return self

        def __exit__(self, *_: object) -> None:
            if self._fd is not None:
                self._transfer(self._group, os.getpgrp())
                os.close(self._fd)

        def _transfer(self, owner: int, new_owner: int) -> bool:
            """Pass the terminal on if `owner` has it. Return whether `new_owner` has it now."""
            if self._fd is not None:
                with suppress(OSError), blocked_signals([signal.SIGTTOU]):
                    if os.tcgetpgrp(self._fd) == owner:
                        os.tcsetpgrp(self._fd, new_owner)
                    return os.tcgetpgrp(self._fd) == new_owner
            return False

        @property
        def is_lent(self) -> bool:
            """Whether the command's group has the terminal, and is thus the only one that receives Ctrl-C."""
            with suppress(OSError):
                return self._fd is not None and os.tcgetpgrp(self._fd) == self._group
            return False

        def lend(self) -> bool:
            """Give the terminal to the command, unless this job is in the background."""
            self._is_wanted = True
            return self._transfer(os.getpgrp(), self._group)

        def handle_stop(self, number: int) -> None:
            """React to the signal that has stopped the command."""
            if self._fd is None or number == signal.SIGSTOP:
                return  # the sender, such as a debugger, will continue it
            if number == signal.SIGTSTP or not self.lend():
                self._transfer(self._group, os.getpgrp())
                handler = signal.signal(number, signal.SIG_DFL)
                os.killpg(os.getpgrp(), number)  # returns after the shell's `fg` or `bg`
                signal.signal(number, handler)
                if self._is_wanted:
                    self.lend()
            signal_group(self._group, signal.SIGCONT)
