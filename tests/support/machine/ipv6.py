"""Whether this machine and its ports accept connections to ::1."""

import socket

import pytest

from pykbroker.base.machine.network import reaches_listener
from tests.support.waiting import DEADLINE_S

HAS_IPV6 = bool(reaches_listener("", "::1"))
needs_ipv6 = pytest.mark.skipif(not HAS_IPV6, reason="this machine has no IPv6 loopback")


def accepts_ipv6(port):
    try:
        socket.create_connection(("::1", port), DEADLINE_S).close()
    except OSError:
        return False
    return True
