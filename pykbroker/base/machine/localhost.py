"""Binds a port of `localhost`, which has the addresses 127.0.0.1 and ::1.

Many hosts files list both, and some clients fail if the one that they try first refuses the connection. So such a port has
two sockets. A server treats the clients of both as 127.0.0.1. Otherwise the client's random choice would decide whether an
ACL, a quota or a connection limit for that host applies.
"""

from __future__ import annotations

import errno
import socket
import sys
from collections.abc import Callable
from contextlib import ExitStack

from pykbroker.base.machine import system
from pykbroker.base.program_log import get_logger

logger = get_logger(__name__)

LOCALHOST = "localhost"
IPV4_LOOPBACK = "127.0.0.1"
IPV6_LOOPBACK = "::1"
MAX_PORT_ATTEMPTS = 10

# Windows reports EACCES for a port that another program has bound exclusively.
PORT_IN_USE = (errno.EADDRINUSE, errno.EACCES) if sys.platform == "win32" else (errno.EADDRINUSE,)

Bind = Callable[[socket.AddressFamily, str, int], system.socket.socket]
"""Returns a new socket that is bound to an address and a port, or raises OSError."""


def is_localhost(host: str) -> bool:
    return host.lower() == LOCALHOST


def bind_localhost(bind: Bind, port: int, *, warns: bool = True) -> list[system.socket.socket]:
    """Return a socket for each loopback address of this machine, IPv4 first. Port 0 picks one that is free on both.

    Args:
        warns: Log a warning if another program has the port on ::1.

    Raises:
        OSError: The port cannot be bound on 127.0.0.1.
    """
    attempts_left = 1 if port else MAX_PORT_ATTEMPTS
    # A rejected port stays bound until the end, so that the system does not offer it again.
    with ExitStack() as rejected:
        while True:
            try:
                ipv4 = bind(socket.AF_INET, IPV4_LOOPBACK, port)
            except OSError as error:
                if error.errno not in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT):
                    raise
                return [bind(socket.AF_INET6, IPV6_LOOPBACK, port)]
            bound_port = ipv4.getsockname()[1]
            try:
                return [ipv4, bind(socket.AF_INET6, IPV6_LOOPBACK, bound_port)]
            except OSError as error:
                if error.errno not in PORT_IN_USE:
                    logger.debug("Not listening on [::1]:%d: %s", bound_port, error)
                    return [ipv4]
            attempts_left -= 1
            if not attempts_left:
                break
            rejected.enter_context(ipv4)
    if warns:
        logger.warning(
            "Another program uses port %d on [::1], so clients of localhost may reach that program;"
            " stop it, or connect to 127.0.0.1",
            bound_port,
        )
    return [ipv4]


def listen_on_localhost(port: int) -> list[system.socket.socket]:
    """Return blocking sockets that listen on a port of `localhost`. See `bind_localhost`."""

    def bind(family: socket.AddressFamily, address: str, port: int) -> system.socket.socket:
        return system.socket.create_server((address, port), family=family)

    return bind_localhost(bind, port)
