"""The control port: an HTTP and JSON interface through which tests in any language control their broker.

routes.py defines the routes. The server has its own threads, limited in number and idle time, so it responds even while
the broker's event loop is blocked.

A web page in a browser on the same machine can reach a loopback port. So the server rejects requests that have an
Origin header or a foreign Host (base/web/host_check.py), and bodies that are not declared as JSON.
"""

from __future__ import annotations

from typing import Any, Self
from urllib.parse import parse_qsl, unquote, urlsplit

import trio

from pykbroker.base.machine.localhost import LOCALHOST
from pykbroker.base.program_log import get_logger
from pykbroker.base.text.addresses import is_loopback
from pykbroker.base.web.host_check import HostCheck
from pykbroker.base.web.lazy_port import LazyPort
from pykbroker.base.web.web_server import HttpError, WebHandler, WebServer
from pykbroker.errors import ApiError, ExitCode, StartError
from pykbroker.server.net.binding import explain_bind_error
from pykbroker.testing.broker import HOST, Broker
from pykbroker.testing.control_port.broker_pool import BrokerPool
from pykbroker.testing.control_port.routes import POOL_ROUTES, ROUTES, ROUTES_WITH_ID, ControlRequest
from wire.contents import json_default

logger = get_logger(__name__)


class ControlPort:
    """Opens the HTTP control port for a broker, for example for programs that a Python test starts.

    It serves until `close` is called or its `with` block ends. The port has no authentication, but rejects requests
    from web pages.

    Args:
        broker: The broker of the routes that name none. Only `pykbroker run --docker` passes None.
        port: The default picks a free one.
        host: With an address other than loopback, any host that reaches the port can control the broker.

    Attributes:
        url: The base URL of the routes.
        port: The port number.
    """

    def __init__(self, broker: Broker | None, port: int = 0, host: str = LOCALHOST) -> None:
        self.pool = BrokerPool()
        try:
            self._port = LazyPort(
                host,
                port,
                lambda port: ControlServer(broker, self.pool, port, host).serve(),
                "pykbroker control",
            )
        except OSError as error:
            raise StartError(
                f"--control {port}: {explain_bind_error(error, port)}", ExitCode.UNAVAILABLE
            ) from error
        self.port = self._port.number
        self.url = self._port.url
        if broker is not None and not is_loopback(self._port.host):
            self._warn_if_secured(broker)

    def _warn_if_secured(self, broker: Broker) -> None:
        if any(listener.protocol != "PLAINTEXT" for listener in broker.listeners):
            logger.warning(
                "The control port %s:%d has no authentication: any host that reaches it can read and write records,"
                " regardless of the listeners' security; --control 127.0.0.1:%d restricts it to this machine",
                self._port.host,
                self.port,
                self.port,
            )

    def close(self) -> None:
        """Close the port, and stop the brokers that were started through it."""
        self._port.close()
        for name in self.pool.all():
            self.pool.end(name)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class ControlServer(WebServer):
    """The server of a control port, which was opened on the address or name `host`."""

    def __init__(self, broker: Broker | None, pool: BrokerPool, port: LazyPort, host: str) -> None:
        self.broker = broker
        self.pool = pool
        self.number = port.number
        self.host_check = HostCheck([host], is_local_only=port.host == HOST)
        super().__init__(port, Handler)


class Handler(WebHandler):
    server: ControlServer

    def do_GET(self) -> None:
        status, result = self._status_and_result()
        self.send_json(status, result)

    do_POST = do_DELETE = do_GET

    def _status_and_result(self) -> tuple[int, Any]:
        try:
            return 200, self._dispatch()
        except HttpError as error:
            return error.status, {"error": str(error)}
        except ApiError as error:
            return 409, {"error": str(error)}
        except (ValueError, StartError) as error:
            return 400, {"error": str(error)}
        except TimeoutError as error:
            return 504, {"error": str(error)}
        except OSError as error:  # An injected disk fault.
            return 409, {"error": f"the broker's disk failed: {error.strerror}"}
        except trio.RunFinishedError:
            return 503, {"error": "the broker has stopped"}
        except Exception as error:
            logger.exception("The control port failed to handle %s %s", self.command, self.path)
            return 500, {"error": f"internal error: {error!r}"}

    def _dispatch(self) -> Any:
        """Check the request, call its route and return the result."""
        self.close_connection = True  # Until the entire request has been read.
        self.check_host()
        if "Origin" in self.headers:
            raise HttpError(403, "requests from web pages (with an Origin header) are not allowed")
        body = self.json_body()
        self.close_connection = self.headers.get("Connection", "").lower() == "close"
        url = urlsplit(self.path)
        segments = unquote(url.path).strip("/").split("/")
        broker = self.server.broker
        if segments[0] == "brokers" and len(segments) > 2:
            broker = self.server.pool.named(segments[1])
            del segments[:2]
        path = f"{self.command} /{segments[0]}"
        rest = segments[1:]
        if path == "POST /clock" and rest == ["advance"]:
            path = "POST /clock/advance"
            rest = []
        is_route = path in ROUTES or path in POOL_ROUTES
        max_ids = 1 if path in ROUTES_WITH_ID else 0
        if not is_route or len(rest) > max_ids:
            known = ", ".join([*ROUTES, *POOL_ROUTES])
            raise HttpError(404, f"there is no route {self.command} {url.path[:100]}; the routes are {known}")
        host = self.headers.get("Host", f"{HOST}:{self.server.number}")
        request = ControlRequest(host, tuple(rest), dict(parse_qsl(url.query)), body)
        if path in POOL_ROUTES:
            return POOL_ROUTES[path](self.server.pool, request)
        if broker is None:
            broker = self.server.pool.only_permanent()
        return ROUTES[path](broker, request)

    def json_default(self, value: Any) -> Any:
        return json_default(value)
