"""The control port: what a test in any language can ask of its broker, as HTTP with JSON.

    GET    /health                                    it answers when the broker is ready
    GET    /client_settings?library=java              what a client needs to connect and to log in
    POST   /faults          {"kind": "fail", "error": "NOT_LEADER_OR_FOLLOWER", "api": "Produce", "nth": 3}
    GET    /faults          DELETE /faults            DELETE /faults/7
    GET    /requests?api=Produce&topic=orders         what clients have asked; with count=2&timeout=10 it waits for so many
    DELETE /requests
    POST   /clock/advance   {"days": 7}               GET /clock
    GET    /topics          POST /topics              {"name": "orders", "partitions": 3, "config": {}}
    DELETE /topics          DELETE /topics/orders
    POST   /records         {"topic": "orders", "key": "42", "value": "a book"}
    GET    /records?topic=orders&count=2              waits for so many
    GET    /groups          GET /consumed?group=billing&topic=orders     answers when the group has committed all
    POST   /reset                                     as after the start: Broker.clear
    POST   /brokers         {"name": "shop", "settings": {"num.partitions": 3}, "sasl": "PLAIN"}     starts a further broker
    GET    /brokers         DELETE /brokers           DELETE /brokers/shop

A further broker is asked in the same way, as POST /brokers/shop/faults.

An answer is a JSON value; an error has {"error": ...} and says what to change. It listens on the loopback only. A page in a
browser on the same machine could reach it there, so it takes no request that has an Origin or another Host, and no body
that is not declared as JSON.

It has threads of its own, few and with a time limit: it answers while the broker stands still. routes.py has what it
can be asked.
"""

from __future__ import annotations

from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

import trio

from pykbroker.errors import ApiError, ExitCode, StartError
from pykbroker.machine.open_port import OpenPort
from pykbroker.machine.web_server import HttpRefusal, WebHandler, WebServer
from pykbroker.program_log import get_logger
from pykbroker.server.net.binding import why_not
from pykbroker.testing.broker import HOST, Broker
from pykbroker.testing.further_brokers import FurtherBrokers
from pykbroker.testing.routes import ROUTES, ROUTES_OF_BROKERS, WITH_NAME, ControlRequest
from pykbroker.text.addresses import is_loopback
from wire.schema import WireStruct

logger = get_logger(__name__)


class Control:
    """Serves until `close`. port: 0 picks one. host: another one than the loopback lets everybody in who reaches it.

    further: the brokers that were asked for here. Raises: StartError.
    """

    def __init__(self, broker: Broker, port: int = 0, host: str = HOST) -> None:
        self.further = FurtherBrokers()
        try:
            self._port = OpenPort(
                host,
                port,
                lambda port: ControlServer(broker, self.further, port).answer_all(),
                "pykbroker control",
            )
        except OSError as error:
            raise StartError(f"--control {port}: {why_not(error, port)}", ExitCode.UNAVAILABLE) from error
        self.port = self._port.number
        self.url = self._port.url
        if not is_loopback(self._port.host) and any(
            each.protocol != "PLAINTEXT" for each in broker.listeners
        ):
            logger.warning(
                "The control port %s:%d has no authentication: any host that reaches it can read and write records,"
                " regardless of the listeners' security; --control 127.0.0.1:%d restricts it to this machine",
                self._port.host,
                self.port,
                self.port,
            )

    def close(self) -> None:
        """Ends the brokers that were asked for here, too."""
        self._port.close()
        for name in self.further.all():
            self.further.end(name)

    def __enter__(self) -> Control:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class ControlServer(WebServer):
    """hosts: by which names it may be called; None: any."""

    def __init__(self, broker: Broker, further: FurtherBrokers, port: OpenPort) -> None:
        self.broker = broker
        self.further = further
        self.number = port.number
        self.hosts = {f"{name}:{port.number}" for name in (HOST, "localhost")} if port.host == HOST else None
        super().__init__(port, Handler)


class Handler(WebHandler):
    server: ControlServer

    def do_GET(self) -> None:
        try:
            status, result = 200, self._answer()
        except HttpRefusal as error:
            status, result = error.status, {"error": str(error)}
        except ApiError as error:
            status, result = 409, {"error": str(error)}
        except (ValueError, StartError) as error:
            status, result = 400, {"error": str(error)}
        except TimeoutError as error:
            status, result = 504, {"error": str(error)}
        except OSError as error:  # a fault of the disk
            status, result = 409, {"error": f"the broker's disk: {error.strerror}"}
        except trio.RunFinishedError:
            status, result = 503, {"error": "the broker has stopped"}
        except Exception as error:
            logger.exception("%s %s failed", self.command, self.path)
            status, result = 500, {"error": f"a bug: {error!r}"}
        self.send_json(status, result)

    do_POST = do_DELETE = do_GET

    def _answer(self) -> Any:
        """Raises: HttpRefusal, and what the routes raise."""
        self.close_connection = True  # unless all of the request was read
        hosts = self.server.hosts
        is_known = hosts is None or self.headers.get("Host") in hosts
        if not is_known or "Origin" in self.headers:
            raise HttpRefusal(
                403, f"only programs on this machine are served, as {HOST}:{self.server.number}"
            )
        body = self.json_body()
        self.close_connection = self.headers.get("Connection", "").lower() == "close"
        url = urlsplit(self.path)
        place = unquote(url.path).strip("/").split("/")
        broker = self.server.broker
        if place[0] == "brokers" and len(place) > 2:
            broker = self.server.further.named(place[1])
            del place[:2]
        path, rest = f"{self.command} /{place[0]}", place[1:]
        if path == "POST /clock" and rest == ["advance"]:
            path, rest = "POST /clock/advance", []
        if len(rest) > (path in WITH_NAME) or not (path in ROUTES or path in ROUTES_OF_BROKERS):
            known = ", ".join([*ROUTES, *ROUTES_OF_BROKERS])
            raise HttpRefusal(404, f"there is no {self.command} {url.path[:100]}; there are {known}")
        host = self.headers.get("Host", f"{HOST}:{self.server.number}")
        asked = ControlRequest(host, tuple(rest), dict(parse_qsl(url.query)), body)
        if path in ROUTES_OF_BROKERS:
            return ROUTES_OF_BROKERS[path](self.server.further, asked)
        return ROUTES[path](broker, asked)

    def plain(self, value: Any) -> Any:
        return plain(value)


def plain(value: Any) -> Any:
    """What JSON does not know: structs of the protocol as objects, records as their length, other bytes in hex digits."""
    if isinstance(value, WireStruct):
        return {name: getattr(value, name) for name in value._group.slots if name != "unknown_tags"}
    if isinstance(value, memoryview):
        return f"{len(value)} bytes"
    return value.hex() if isinstance(value, bytes) else str(value)
