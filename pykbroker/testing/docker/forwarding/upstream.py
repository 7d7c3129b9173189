"""A client of the Docker engine that runs the real containers."""

from __future__ import annotations

import json
import socket
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import IO, Any
from urllib.parse import quote, urlencode, urlsplit

from pykbroker.base.machine.unix_sockets import connect_to_file
from pykbroker.base.web.web_server import HttpError

TIMEOUT_S = 120.0
"""For pykbroker's own requests, so that a run can end although the engine hangs."""


class EngineUnavailable(HttpError):
    """The upstream engine did not respond."""

    def __init__(self, endpoint: str, error: Exception) -> None:
        is_http_error = isinstance(error, HTTPException | ValueError) and not isinstance(error, OSError)
        reason = "its response is not valid" if is_http_error else getattr(error, "strerror", None) or error
        super().__init__(502, f"pykbroker cannot reach the Docker engine at {endpoint}: {reason}")


class Upstream:
    """Sends each request on a new connection. Any thread may call its methods, which raise HttpError.

    Args:
        endpoint: unix://PATH or tcp://HOST:PORT.
        api_version: The version of the requests that `target` builds; empty for the engine's latest.
        timeout_s: How long the engine may stay silent.
    """

    def __init__(self, endpoint: str, api_version: str = "", timeout_s: float | None = TIMEOUT_S) -> None:
        self.endpoint, self.api_version, self.timeout_s = endpoint, api_version, timeout_s

    def without_timeout(self) -> Upstream:
        return Upstream(self.endpoint, self.api_version, None)

    def target(self, path: str, **query: object) -> str:
        """Return a request target. Parameters other than strings are encoded as JSON."""
        encoded = {name: each if isinstance(each, str) else json.dumps(each) for name, each in query.items()}
        return f"{self.api_version and f'/v{self.api_version}'}{quote(path)}?{urlencode(encoded)}"

    @contextmanager
    def translating_errors(self) -> Iterator[None]:
        try:
            yield
        except (OSError, HTTPException, ValueError) as error:
            raise EngineUnavailable(self.endpoint, error) from None

    def connect(self) -> socket.socket:
        with self.translating_errors():
            if self.endpoint.startswith("unix://"):
                return connect_to_file(self.endpoint.removeprefix("unix://"), self.timeout_s)
            url = urlsplit(self.endpoint)
            connection = socket.create_connection((url.hostname, url.port or 0), self.timeout_s)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return connection

    def open(
        self,
        connection: socket.socket,
        method: str,
        target: str,
        body: bytes | IO[bytes] | None = None,
        headers: Mapping[str, str] = {},
    ) -> HTTPResponse:
        """Send a request, and return the response with its body unread. An error status is raised."""
        client = HTTPConnection("docker")
        with self.translating_errors(), connection.dup() as client.sock:
            client.request(method, target, body, {"Content-Type": "application/json", **headers})
            response = client.getresponse()
            if response.status < 400:
                return response
            with response:
                text = response.read().decode(errors="replace")
        try:
            raise HttpError(response.status, str(json.loads(text)["message"]))
        except (ValueError, LookupError, TypeError):
            raise HttpError(response.status, f"{response.status} {response.reason}") from None

    def send(self, method: str, target: str, body: object = None) -> Any:
        """Send a request with a JSON body or none, and return the JSON of the response, or None if it is empty."""
        data = None if body is None else json.dumps(body).encode()
        with (
            self.connect() as connection,
            self.open(connection, method, target, data) as response,
            self.translating_errors(),
        ):
            return json.loads(response.read() or b"null")

    def call(self, method: str, path: str, body: object = None, **query: object) -> Any:
        return self.send(method, self.target(path, **query), body)

    def find(self, path: str) -> Any:
        """Return the description of an object, or None if it does not exist."""
        try:
            return self.call("GET", path)
        except HttpError as error:
            if error.status != 404:
                raise
            return None
