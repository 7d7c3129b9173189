"""Send a request to an HTTP server that responds with JSON."""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import closing
from http.client import HTTPConnection
from typing import Any
from urllib.parse import urlsplit

from pykbroker.tools.console.listener import ConsoleListener
from tests.support.waiting import DEADLINE_S


def request_json(
    url: str, method: str, path: str, data: str | None, headers: Mapping[str, str]
) -> tuple[int, Any]:
    """Return the status and the parsed body of the response."""
    with closing(HTTPConnection(urlsplit(url).netloc, timeout=DEADLINE_S)) as connection:
        connection.request(method, path, data, {"Content-Type": "application/json", **headers})
        response = connection.getresponse()
        return response.status, json.loads(response.read() or b"null")


def call_api(console: ConsoleListener, path: str, body: Any = None, /, **headers: str) -> tuple[int, Any]:
    """Send a GET to the console, or a POST if there is a body. Return the status and the parsed JSON."""
    method, data = ("GET", None) if body is None else ("POST", json.dumps(body))
    given = {name.replace("_", "-"): value for name, value in headers.items()}
    return request_json(f"http://127.0.0.1:{console.port.number}", method, path, data, given)


def apply_api(console: ConsoleListener, path: str, body: Any) -> tuple[int, Any]:
    """Preview a change and apply it. Return the first error, or else the status 200 and the preview."""
    status, preview = call_api(console, path, body)
    if status != 200:
        return status, preview
    status, result = call_api(console, "/api/apply", {"change": preview["change"]})
    return status, preview if status == 200 else result
