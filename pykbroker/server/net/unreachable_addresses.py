"""A warning for advertised addresses that clients cannot reach.

After bootstrapping, a client connects to `advertised.listeners`, and silently retries forever if nothing is there. That
happens when a compose file's settings, such as `kafka:9092`, are used outside its containers. The broker can detect two
cases: a name that does not resolve, and a loopback address where nothing listens. It does not check in a container,
whose ports and names are mapped from outside.
"""

from __future__ import annotations

import os
import socket
import threading
from collections.abc import Callable, Iterable
from ipaddress import ip_address

from pykbroker.base.program_log import get_logger
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.image_variables import is_running_in_container
from pykbroker.config.listeners import ListenerAddress, advertised_listeners

logger = get_logger(__name__)

CONNECT_TIMEOUT_S = 5.0


def check_in_background(config: BrokerConfig) -> None:
    """Check the advertised addresses in a daemon thread, because DNS can take seconds and must not delay shutdown."""
    advertised = advertised_listeners(config)
    if advertised and not is_running_in_container(os.environ):
        threading.Thread(target=warn_unreachable, args=(advertised, logger.warning), daemon=True).start()


def warn_unreachable(advertised: Iterable[ListenerAddress], warn: Callable[[str], object]) -> None:
    for listener in advertised:
        reason = unreachable_reason(listener) if listener.host else None
        if reason is not None:
            warn(
                f"The advertised address {str(listener).partition('://')[2]} is unreachable from this machine: "
                f"{reason}; set advertised.listeners"
            )


def unreachable_reason(advertised: ListenerAddress) -> str | None:
    """Return why local clients cannot reach the address, or None if they can or it cannot be determined."""
    try:
        *_, address = socket.getaddrinfo(advertised.host, advertised.port, type=socket.SOCK_STREAM)[0]
        # Port 0 stands for the port that the broker has bound.
        if advertised.port == 0 or not ip_address(address[0]).is_loopback:
            return None
        # A port forwarder counts too.
        socket.create_connection((advertised.host, advertised.port), CONNECT_TIMEOUT_S).close()
    except (OSError, UnicodeError) as error:
        return getattr(error, "strerror", None) or str(error)
    return None
