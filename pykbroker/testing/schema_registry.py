"""The schema registry of a test's broker, and what can be wrong with it."""

from __future__ import annotations

from collections.abc import Callable
from threading import Event, Lock
from typing import TYPE_CHECKING
from urllib.parse import quote

from pykbroker.client.settings import ClientSettings
from pykbroker.machine.web_server import HttpRefusal, ServerTls
from pykbroker.registry.registry import Place, Registry, Way
from pykbroker.testing.requests import ONLOOKER

if TYPE_CHECKING:
    from pykbroker.registry.http.logins import Logins
    from pykbroker.testing.logins import Protection

PATIENCE_S = 300.0


class Trouble:
    """method: of the requests that have it; None: of all. status: their answer; None: they wait until `end`."""

    def __init__(self, method: str | None, status: int | None, times: int | None) -> None:
        self._method = None if method is None else method.upper()
        self._status = status
        self._left = times
        self._over = Event()
        self._lock = Lock()

    def meet(self, method: str) -> None:
        """Raises: HttpRefusal."""
        if self._method not in (None, method):
            return
        with self._lock:
            if self._left == 0:
                return
            if self._left is not None:
                self._left -= 1
        if self._status is None:
            self._over.wait(PATIENCE_S)
        else:
            raise HttpRefusal(self._status, "a fault that the test has asked for")

    def end(self) -> None:
        self._over.set()


def registry_of(
    servers: str, protection: Protection, port: int, host: str, meet: Callable[[str], None]
) -> tuple[Registry, str]:
    """It wants the login and the TLS that the broker wants. The URL has the first user. Raises: StartError."""
    from pykbroker.testing.logins import certificates, client_settings

    settings = client_settings(servers, protection, "java", None)
    client = ClientSettings({name: str(value) for name, value in settings.items()})
    logins: Logins | None = None
    user = ""
    if protection.sasl is not None:
        from pykbroker.registry.http.logins import Logins

        logins = Logins(servers, client)
        name, password = next(iter(protection.users.items()))
        user = f"{quote(name, safe='')}:{quote(password, safe='')}@"
    place = Place(host, port)
    if protection.tls:
        import ssl

        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        context.load_cert_chain(certificates().broker)
        place = place._replace(tls=ServerTls(context))
    registry = Registry(
        Way(servers, client, ONLOOKER),
        place,
        is_alone=True,
        authenticator=logins,
        before_request=lambda method, _: meet(method),
    )
    return registry, registry.url.replace("://", f"://{user}", 1)
