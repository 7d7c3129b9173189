"""The schema registry of a test broker, and its faults."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from threading import Event, Lock
from urllib.parse import quote

from pykbroker.base.web.web_server import HttpError, ServerTls
from pykbroker.server.peers.client_ids import OBSERVER_CLIENT_ID
from pykbroker.testing.security import Security, certificates, client_settings
from pykbroker.tools.client.settings import ClientSettings
from pykbroker.tools.registry.http.basic_auth import BrokerAuthenticator
from pykbroker.tools.registry.registry import ClusterAccess, HttpListener, Registry

MAX_HOLD_S = 300.0


class RegistryFault:
    """Fails requests with `status`, or holds them until `end` if that is None. A `method` of None selects all requests."""

    def __init__(self, method: str | None, status: int | None, times: int | None) -> None:
        self._method = None if method is None else method.upper()
        self._status = status
        self._remaining = times
        self.is_hit = False
        self._ended = Event()
        self._lock = Lock()

    def apply(self, method: str) -> None:
        """Apply the fault to a request. This may block or raise `HttpError`."""
        if self._method not in (None, method):
            return
        with self._lock:
            if self._remaining == 0:
                return
            if self._remaining is not None:
                self._remaining -= 1
        self.is_hit = True
        if self._status is None:
            self._ended.wait(MAX_HOLD_S)
        else:
            raise HttpError(self._status, "injected fault")

    def end(self) -> None:
        self._ended.set()


def create_registry(
    servers: str, security: Security, port: int, host: str, before_request: Callable[[str], None]
) -> tuple[Registry, str]:
    """Create a registry with the broker's authentication and TLS, and return it with its URL.

    The URL contains the first user's password, except with Kerberos and OAUTHBEARER, where the registry needs no
    authentication. `before_request` is called with each request's HTTP method.
    """
    settings = client_settings(servers, security, "java", None)
    client = ClientSettings({name: str(value) for name, value in settings.items()})
    logins: BrokerAuthenticator | None = None
    user = ""
    if security.sasl not in (None, "GSSAPI", "OAUTHBEARER"):
        logins = BrokerAuthenticator(servers, client)
        name, password = next(iter(security.users.items()))
        user = f"{quote(name, safe='')}:{quote(password, safe='')}@"
    listener = HttpListener(host, port)
    if security.tls:
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        context.load_cert_chain(certificates().broker)
        listener = listener._replace(tls=ServerTls(context))
    registry = Registry(
        ClusterAccess(servers, client, OBSERVER_CLIENT_ID),
        listener,
        is_alone=True,
        authenticator=logins,
        before_request=lambda method, _: before_request(method),
    )
    return registry, registry.url.replace("://", f"://{user}", 1)
