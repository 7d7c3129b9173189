"""The TCP options that detect dead connections and limit the kernel's memory (docs/decisions/0018-dead-connections.md).

They only tune a connection that works without them, so an option that the system lacks or rejects is skipped.
"""

from __future__ import annotations

import socket
import sys
from contextlib import suppress
from typing import Protocol

KEEPALIVE_IDLE_S = 60  # Firewalls commonly forget an idle connection after four minutes or more.
DEAD_PEER_S = 5  # A host that acknowledges nothing for this long is unreachable.
PROBE_INTERVAL_S = 1
MAX_UNSENT_BYTES = 128 * 1024
IDLE_OPTION = "TCP_KEEPALIVE" if sys.platform == "darwin" else "TCP_KEEPIDLE"
# A Python that was built for an old glibc, such as conda-forge's, lacks socket.TCP_NOTSENT_LOWAT.
LINUX_TCP_NOTSENT_LOWAT = 25


class HasOptions(Protocol):
    """A socket, or a Trio stream over one."""

    def setsockopt(self, level: int, option: int, value: int, /) -> None: ...


def enable_keepalive(sock: HasOptions) -> None:
    """Keep an idle connection known to firewalls, and close it some minutes after its peer has vanished."""
    with suppress(OSError):
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    _set_tcp_option(sock, IDLE_OPTION, KEEPALIVE_IDLE_S)


def detect_dead_peer(sock: HasOptions) -> None:
    """Make a connection fail when the peer's host has acknowledged nothing for `DEAD_PEER_S`.

    The peer's kernel acknowledges requests and probes, so a response may take any time. But the connection also fails if a
    request exceeds the peer's receive buffer, and the peer reads none of it for that long.
    """
    enable_keepalive(sock)
    _set_tcp_option(sock, IDLE_OPTION, PROBE_INTERVAL_S)
    _set_tcp_option(sock, "TCP_KEEPINTVL", PROBE_INTERVAL_S)
    _set_tcp_option(sock, "TCP_KEEPCNT", DEAD_PEER_S // PROBE_INTERVAL_S - 1)
    # TCP sends no probes while data is unacknowledged. Only Linux has this option for that case.
    _set_tcp_option(sock, "TCP_USER_TIMEOUT", DEAD_PEER_S * 1000)


def limit_unsent_bytes(sock: HasOptions) -> None:
    """Let Linux grow the send buffer only for bytes in flight. A peer that stops reading would otherwise hold 4 MiB."""
    if sys.platform == "linux":
        with suppress(OSError):
            sock.setsockopt(socket.IPPROTO_TCP, LINUX_TCP_NOTSENT_LOWAT, MAX_UNSENT_BYTES)


def _set_tcp_option(sock: HasOptions, name: str, value: int) -> None:
    option = getattr(socket, name, None)
    if option is not None:
        with suppress(OSError):
            sock.setsockopt(socket.IPPROTO_TCP, option, value)
