"""Run a command as a shell runs a foreground job, and end all of its processes when this process ends.

On POSIX systems the command gets its own process group:

1. The group's leader is a watchdog that reads a pipe from this process. If this process is killed, the pipe closes and the
   watchdog kills the group. A process that has left the group, such as a Gradle daemon, is left alone.
2. Signals that this process receives are forwarded to the group. The terminal signals only one of the two groups, so the
   command receives each Ctrl-C exactly once.
3. The group gets the terminal at once if this process is a job of its own. In a pipeline or under `make`, other programs
   share the terminal, so the group gets it only when it tries to read it. sudo does the same.
4. When the terminal stops the command (Ctrl-Z), this process stops too, so that the shell sees a stopped job.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress

if sys.platform == "win32":
    from pykbroker.windows.foreground import run_in_foreground
else:
    WATCHDOG = "import os; os.read(0, 1); os.killpg(0, 9)"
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
    ) -> int:
        """Run a command and return its exit status, or 128 + N if signal N ended it. Call it in the main thread.

        on_start: called when the command runs, to change what it must not inherit.

        Raises: OSError if the command cannot be started.
        """
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # if it is ignored, the exit status is lost
        with (
            _process_group() as group,
            _Terminal(group) as terminal,
            _forwarding_signals(group) as start_forwarding,
        ):
            if os.getpgrp() == os.getpid() and os.isatty(0) and os.isatty(1):
                terminal.lend()
            # Python's own descriptors are not inheritable. The others, such as make's jobserver, are the command's.
            process = subprocess.Popen(command, env=environ, process_group=group, close_fds=False)
            start_forwarding()
            on_start()
            while os.WIFSTOPPED(status := os.waitpid(process.pid, os.WUNTRACED)[1]):
                terminal.handle_stop(os.WSTOPSIG(status))
            process.returncode = code = os.waitstatus_to_exitcode(status)
            return code if code >= 0 else 128 - code

    @contextmanager
    def _blocked(signals: Sequence[int]) -> Iterator[None]:
        before = signal.pthread_sigmask(signal.SIG_BLOCK, signals)
        try:
            yield
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, before)

    @contextmanager
    def _process_group() -> Iterator[int]:
        """Create a process group that is killed when the block or this process ends."""
        with _blocked([*signal.valid_signals()]):  # the watchdog inherits the mask, so only SIGKILL ends it
            watchdog = subprocess.Popen(
                [sys.executable, "-ISc", WATCHDOG],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                process_group=0,
            )
        with watchdog:
            try:
                yield watchdog.pid
            finally:
                _signal_group(watchdog.pid, signal.SIGKILL)

    def _signal_group(group: int, number: int) -> None:
        with suppress(ProcessLookupError, PermissionError):  # macOS reports EPERM for a group of zombies
            os.killpg(group, number)

    @contextmanager
    def _forwarding_signals(group: int) -> Iterator[Callable[[], None]]:
        """Forward signals to the group. Those that arrive before the yielded function is called wait until then."""
        pending: list[int] | None = []

        def forward(number: int, _frame: object = None) -> None:
            if pending is None:
                _signal_group(group, number)
            else:
                pending.append(number)

        def start() -> None:
            nonlocal pending
            early, pending = pending or [], None
            for number in early:
                forward(number)

        # A signal that nohup has set to be ignored stays ignored, also for the command.
        handled = [number for number in FORWARDED if signal.getsignal(number) != signal.SIG_IGN]
        before = {number: signal.signal(number, forward) for number in handled}
        try:
            yield start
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
                with suppress(OSError), _blocked([signal.SIGTTOU]):
                    if os.tcgetpgrp(self._fd) == owner:
                        os.tcsetpgrp(self._fd, new_owner)
                    return os.tcgetpgrp(self._fd) == new_owner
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
            _signal_group(self._group, signal.SIGCONT)


__all__ = ["run_in_foreground"]
