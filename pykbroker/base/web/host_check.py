"""The check of the Host header, which keeps web pages away from HTTP ports that have no authentication.

A page can point its own host name to 127.0.0.1, or to any address in its visitor's network (DNS rebinding). The browser
then regards that port as the page's own server: it lets the page read the responses, and sends no Origin header with a GET.
But the Host header still has the page's name. So a port serves a browser only under a name that no stranger can register:

- an IP address;
- a name without a dot, such as a service of Docker Compose, or one in a private domain, such as host.docker.internal;
- a name in the port's settings, or in PYKBROKER_ALLOWED_HOSTS.

Other programs may use any name. They reach the port directly anyway, and their names, such as an alias of a load balancer,
are rarely in the node's settings. `is_from_browser` explains why a page cannot pass as one of them.

A port with TLS needs no check, because its certificate does not match the page's name. Neither does a port with
authentication, because a browser has no credentials for that name.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from ipaddress import ip_address
from typing import Protocol

from pykbroker.base.text.addresses import is_loopback
from pykbroker.base.text.words import parse_list

VARIABLE = "PYKBROKER_ALLOWED_HOSTS"
ANY_HOST = "*"
PRIVATE_DOMAINS = (".localhost", ".internal", ".svc", ".cluster.local")
MAX_QUOTED_CHARS = 253  # the longest host name


class Headers(Protocol):
    """The headers of a request, which are looked up by their names in lower case."""

    def get(self, name: str, /) -> str | None: ...


class HostCheck:
    """The host names under which one port may be used.

    Args:
        own_names: The names in the port's settings.
        is_local_only: The port is meant for this machine. It accepts only loopback names and those in
            PYKBROKER_ALLOWED_HOSTS, from any client.
    """

    def __init__(self, own_names: Iterable[str] = (), is_local_only: bool = False) -> None:
        allowed = parse_list(os.environ.get(VARIABLE, ""))
        self._names = {host_name(each) for each in (*own_names, *allowed)}
        self._is_local_only = is_local_only

    def rejection(self, headers: Headers) -> str | None:
        """Return why a request is forbidden, or None if it may be served."""
        name = host_name(headers.get("host") or "")
        if ANY_HOST in self._names or name in self._names or is_loopback_name(name):
            return None
        if not self._is_local_only and (is_private(name) or not is_from_browser(headers)):
            return None
        return (
            f"the host name {name[:MAX_QUOTED_CHARS]!r} is not allowed, because a web page could point it to this port;"
            f" use the port's address, or add that name to the server's environment variable {VARIABLE}"
        )


def host_name(host: str) -> str:
    """Return HOST[:PORT] without the port or brackets, in lower case."""
    host = host.strip().lower()
    if host.startswith("["):
        return host[1:].partition("]")[0]
    return host if is_address(host) else host.partition(":")[0]


def is_address(name: str) -> bool:
    try:
        ip_address(name)
    except ValueError:
        return False
    return True


def is_loopback_name(name: str) -> bool:
    return is_loopback(name) and (name == "localhost" or is_address(name))


def is_private(name: str) -> bool:
    """Return whether the name cannot be registered in the public DNS."""
    return "." not in name or name.endswith(PRIVATE_DOMAINS) or is_address(name)


def is_from_browser(headers: Headers) -> bool:
    """Return whether a browser may have sent the request.

    Some browsers let a page replace the User-Agent header. But they always send Accept-Language, and over plain HTTP to a
    foreign name they never send Sec-Fetch-Mode. The `fetch` of Node.js sends both, and that of Deno only the first.
    PowerShell sends neither, but its User-Agent starts like that of a browser.
    """
    user_agent = headers.get("user-agent") or ""
    if user_agent.startswith("Mozilla/") and "PowerShell/" not in user_agent:
        return True
    return headers.get("accept-language") is not None and headers.get("sec-fetch-mode") is None
