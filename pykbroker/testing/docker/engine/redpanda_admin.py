"""Redpanda's admin port, as far as Testcontainers uses it, and its HTTP proxy's port, which rejects every request.

Testcontainers for Go waits for both ports, and the modules create their SASL users through the first.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from pykbroker.base.machine.localhost import LOCALHOST
from pykbroker.base.web.host_check import HostCheck
from pykbroker.base.web.lazy_port import LazyPort
from pykbroker.base.web.web_server import HttpError, ServerTls, WebHandler, WebServer
from pykbroker.core.security.scram import HASHES
from pykbroker.errors import ExitCode, StartError
from pykbroker.server.net.binding import explain_bind_error
from pykbroker.testing.docker.containers.planning.redpanda_ports import HttpPort
from pykbroker.testing.docker.containers.spec import ScramCredential
from pykbroker.testing.docker.engine.config import member
from pykbroker.testing.docker.stack.broker import StackBroker
from pykbroker.testing.docker.stack.scram_users import ScramUsers

READY, USERS = "/v1/status/ready", "/v1/security/users"


class AdminServer(WebServer):
    """Serves the admin API, or with no `broker` the proxy's port. `report` receives each unsupported request."""

    def __init__(
        self,
        broker: StackBroker | None,
        users: ScramUsers | None,
        tls: ServerTls | None,
        report: Callable[[str], object],
        port: LazyPort,
    ) -> None:
        super().__init__(port, AdminHandler)
        self.broker, self.users, self.tls, self.report = broker, users, tls, report
        self.host_check = HostCheck()


class AdminHandler(WebHandler):
    server: AdminServer

    def handle_request(self) -> None:
        try:
            self.send_json(200, self._result())
        except HttpError as error:
            if error.status in (404, 501) and self.path != "/":  # Clients probe the port with that path.
                self.server.report(f"{self.command} {self.path.partition('?')[0]}: {error}")
            self.close_connection = True
            self.send_json(error.status, {"message": str(error), "code": error.status})

    do_GET = do_POST = do_PUT = do_DELETE = handle_request

    def _result(self) -> object:
        self.check_host()
        request, broker = (self.command, self.path.partition("?")[0]), self.server.broker
        if broker is None:
            raise HttpError(501, "pykbroker does not have Redpanda's HTTP proxy")
        if request not in (("GET", READY), ("POST", USERS)):
            raise HttpError(
                404, f"Not found: of Redpanda's admin API, pykbroker has only GET {READY} and POST {USERS}"
            )
        body = self.json_body()
        if request[1] == READY:
            return {"status": "ready"}
        if self.server.users is not None:
            self.server.users.check(self.headers.get("Authorization"))
        credential = ScramCredential(
            *(member(body, name, str) for name in ("username", "algorithm", "password"))
        )
        if not all(credential) or credential.mechanism not in HASHES:
            raise HttpError(400, f"send a username, a password and the algorithm {' or '.join(HASHES)}")
        exists = any(map(broker.user_config(credential.user).get, HASHES))
        if exists and not ScramUsers(broker).is_valid(credential.user, credential.password):
            raise HttpError(400, f"User already exists: {credential.user}")
        broker.add_scram_credential(credential)
        return {}


def open_port(
    port: int, spec: HttpPort, broker: StackBroker | None, report: Callable[[str], object]
) -> LazyPort:
    """Open the admin port, or with no `broker` the proxy's.

    Raises:
        StartError: The port cannot be bound.
    """
    users = ScramUsers(broker, spec.allowed_users) if broker and spec.requires_password else None
    server = partial(AdminServer, broker, users, spec.tls and spec.tls.for_http(), report)
    try:
        return LazyPort(LOCALHOST, port, lambda opened: server(opened).serve(), "pykbroker admin")
    except OSError as error:
        raise StartError(f"port {port}: {explain_bind_error(error, port)}", ExitCode.UNAVAILABLE) from None
