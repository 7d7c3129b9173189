"""Announces that a server is ready: with a line on standard output, with its address on --ready-fd, and to systemd."""

from __future__ import annotations

import errno
import os
import sys

from pykbroker.base.processes.service import notify_systemd
from pykbroker.base.processes.standard_streams import inherited_fd
from pykbroker.base.program_log import get_logger, print_line
from pykbroker.base.text.addresses import bracket_host
from pykbroker.errors import ExitCode, StartError

logger = get_logger(__name__)

STDERR = 2

# How long a busy worker thread may hold the GIL while the event loop waits. Next to such a thread, the median request
# took 7 to 12 ms with Python's default of 5 ms, and 0.8 ms with this value (two shared cores). It costs nothing
# otherwise.
SWITCH_INTERVAL_S = 0.0005


def connect_address(host: str, port: int) -> str:
    """Return the HOST:PORT at which this machine reaches a listener on `host`, which may be a wildcard address."""
    return f"{bracket_host({'': '127.0.0.1', '0.0.0.0': '127.0.0.1', '::': '::1'}.get(host, host))}:{port}"


def print_status(line: str) -> None:
    """Print a line to standard output. If that is closed or full, log the line instead and keep serving."""
    if not print_line(sys.stdout, line) and sys.stdout is not None:
        logger.warning("Cannot write this line to standard output: %s", line)


def report_ready(ready_fd: int | None, address: str) -> None:
    """Write the address to --ready-fd and close it, and notify systemd.

    Raises:
        StartError: The descriptor is not open for writing.
    """
    notify_systemd()
    if ready_fd is None:
        return
    try:
        ready_fd = inherited_fd(ready_fd)
        os.write(ready_fd, f"{address}\n".encode())
    except OSError as error:
        if error.errno == errno.EBADF:
            raise StartError(
                f"--ready-fd {ready_fd}: {error.strerror}; give a descriptor that is open for writing",
                ExitCode.USAGE,
            ) from error
        logger.warning("Cannot report readiness on --ready-fd %d: %s", ready_fd, error.strerror)
    if ready_fd > STDERR:
        os.close(ready_fd)
