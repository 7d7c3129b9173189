"""Unix domain sockets, which Python does not have on Windows."""

# ruff: noqa: TID251  # These sockets exist only on the real system.
from __future__ import annotations

import os
import socket
import sys
import time

if sys.platform == "linux":
    import fcntl
    import termios

HAS_UNIX_SOCKETS = sys.platform != "win32"
READ_TIMEOUT_S = 1.0
READ_PAUSE_S = 0.05  # where the system does not tell what the peer has read


def listen_privately(path: str, backlog: int) -> socket.socket:
    """Create a socket file to which only this user can connect.

    Raises:
        OSError: The socket cannot be created, as on Windows.
    """
    if sys.platform == "win32":
        raise OSError("Windows has no Unix domain sockets")
    else:
        listener = socket.socket(socket.AF_UNIX)
        try:
            listener.bind(path)
            os.chmod(path, 0o600)  # Until `listen`, every connection is refused.
            listener.listen(backlog)
        except OSError:
            listener.close()
            raise
        return listener


def connect_to_file(path: str, timeout_s: float | None) -> socket.socket:
    """Connect to a socket file.

    Raises:
        OSError: The connection failed.
    """
    if sys.platform == "win32":
        raise OSError("Windows has no Unix domain sockets")
    else:
        connection = socket.socket(socket.AF_UNIX)
        try:
            connection.settimeout(timeout_s)
            connection.connect(path)
        except OSError:
            connection.close()
            raise
        return connection


def wait_until_read(connection: socket.socket) -> None:
    """Give the peer a moment to read what was sent, so that it receives the next data separately."""
    if sys.platform == "linux":
        deadline = time.monotonic() + READ_TIMEOUT_S
        while any(fcntl.ioctl(connection, termios.TIOCOUTQ, bytes(4))) and time.monotonic() < deadline:
            time.sleep(0.001)
    else:
        time.sleep(READ_PAUSE_S)
