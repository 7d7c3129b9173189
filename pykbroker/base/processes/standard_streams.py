"""The operations on standard input and output that differ between platforms."""

from __future__ import annotations

import os
import select
import sys
from collections.abc import Callable

POLL_INTERVAL_S = 0.5

if sys.platform == "win32":
    from pykbroker.base.windows.streams import has_reader, inherited_fd, read_stdin, stdin_reader
else:

    def stdin_reader(on_idle: Callable[[], None]) -> Callable[[int], bytes]:
        """Return a function that reads from standard input, and calls `on_idle` periodically while it waits for data."""
        fd = sys.stdin.fileno()

        def read(max_bytes: int) -> bytes:
            while not select.select([fd], [], [], POLL_INTERVAL_S)[0]:
                on_idle()
            return os.read(fd, max_bytes)

        return read

    async def read_stdin() -> bytes:
        """Read what the user types. Return b"" at the end of the input, or immediately if standard input is a file."""
        import trio  # Imported late, because most commands do not need it.  # noqa: PLC0415

        try:
            await trio.lowlevel.wait_readable(sys.stdin.fileno())
        except OSError:  # epoll rejects files with EPERM, and kqueue rejects /dev/null with EINVAL.
            return b""
        return os.read(sys.stdin.fileno(), 4096)

    def inherited_fd(number: int) -> int:
        """Return the descriptor for a number that the parent process passed. On Windows, that number is a handle."""
        return number

    def has_reader(fd: int) -> bool:
        """Return whether a pipe still has a reader, without writing to it."""
        output = select.poll()
        output.register(fd, select.POLLOUT)  # macOS ignores a descriptor without events, and reports POLLHUP.
        return not any(event & (select.POLLERR | select.POLLHUP) for _, event in output.poll(0))


__all__ = ["has_reader", "inherited_fd", "read_stdin", "stdin_reader"]
