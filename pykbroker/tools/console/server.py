"""The console's HTTP server, which serves the page's files and the JSON API.

Its defences against other web pages and other users:

- On a loopback address, it accepts only loopback host names, which prevents DNS rebinding (base/web/host_check.py).
- It rejects a foreign Origin, and a body that is not declared as JSON, which any page could send (CSRF).
- If it listens on another address or holds broker credentials, the API requires the token from the console's link.
- The Content Security Policy lets the page load files and run scripts from this server only.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from hmac import compare_digest
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, unquote

from pykbroker.base.program_log import get_logger
from pykbroker.base.web.host_check import HostCheck
from pykbroker.base.web.lazy_port import LazyPort
from pykbroker.base.web.web_server import HttpError, WebHandler, WebServer
from pykbroker.errors import StartError
from pykbroker.tools.console.routes import ConsoleApi, status_of

logger = get_logger(__name__)

PAGE_DIR = Path(__file__).with_name("page")
CONTENT_TYPES = {".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}
BROKER_PATH = re.compile(r"/brokers/([^/]+)(/.*)")
"""The prefix for the page and the API of an additional broker of `pykbroker dev`."""
SECURITY_HEADERS = {
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
    "Referrer-Policy": "no-referrer",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Cache-Control": "no-store",
}


class ConsoleServer(WebServer):
    def __init__(
        self, port: LazyPort, get_api: Callable[[], ConsoleApi], is_local: bool, token: str | None
    ) -> None:
        self.get_api = get_api
        self.host_check = HostCheck(is_local_only=True) if is_local else None
        self.token = token
        super().__init__(port, ConsoleHandler)


class ConsoleHandler(WebHandler):
    server: ConsoleServer

    def do_GET(self) -> None:
        self.close_connection = True  # A browser would keep six idle connections open.
        path = self.path.partition("?")[0]
        try:
            status, result = 200, self._route(path)
        except HttpError as error:
            kind = "locked" if error.status == 401 else "wrong"
            status, result = error.status, {"error": str(error), "kind": kind}
        except StartError as error:
            status, kind = status_of(error)
            result = {"error": str(error), "kind": kind}
        except Exception as error:
            logger.exception("Unexpected error in the console while handling %s %.200s", self.command, path)
            status, result = 500, {"error": f"internal error in the console: {error!r:.500}", "kind": "bug"}
        if isinstance(result, Path):
            self.send_data(status, f"{CONTENT_TYPES[result.suffix]}; charset=utf-8", result.read_bytes())
        else:
            self.send_json(status, result)

    do_POST = do_GET

    def _route(self, path: str) -> Any:
        """Return the path of a file to send, or a value to send as JSON."""
        self._check_host_and_origin()
        match = BROKER_PATH.fullmatch(path)
        broker, path = (unquote(match[1]), match[2]) if match else (None, path)
        return (
            self._call_api(broker, path.removeprefix("/api/"))
            if path.startswith("/api/")
            else self._file(path)
        )

    def _check_host_and_origin(self) -> None:
        self.check_host()
        origin = self.headers.get("Origin")
        if origin is not None and origin.partition("://")[2] != self.headers.get("Host", ""):
            raise HttpError(403, "cross-origin requests are not allowed")

    def _call_api(self, broker: str | None, name: str) -> Any:
        """Handle an API request. `broker` names an additional broker."""
        if self.headers.get("Sec-Fetch-Site", "same-origin") not in ("same-origin", "none"):
            raise HttpError(403, "cross-origin requests are not allowed")
        token = self.server.token
        if token is not None:
            authorization = self.headers.get("Authorization", "").encode("latin-1", "replace")
            if not compare_digest(authorization, f"Bearer {token}".encode()):
                raise HttpError(
                    401, "open the full link that the console printed; it ends with the access token"
                )
        body = self.json_body()
        values = body if self.command == "POST" else dict(parse_qsl(self.path.partition("?")[2], True))
        api = self.server.get_api()
        if broker is not None:
            return api.handle_for_broker(broker, self.command, name, values)
        return api.handle(self.command, name, values)

    def _file(self, path: str) -> Path:
        name = path.removeprefix("/") or "index.html"
        if self.command != "GET" or name not in {file.name for file in PAGE_DIR.iterdir()}:
            raise HttpError(404, "the console has no such page")
        return PAGE_DIR / name

    def end_headers(self) -> None:
        for name, value in SECURITY_HEADERS.items():
            self.send_header(name, value)
        super().end_headers()
