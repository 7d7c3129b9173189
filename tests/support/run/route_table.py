"""Read the table of requests in docs/reference/forwarded-requests.md, and send them."""

import re
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection, HTTPResponse
from typing import NamedTuple

from pykbroker.testing.docker.forwarding.upstream import Upstream
from tests.support.paths import ROOT


class Route(NamedTuple):
    """A documented request. Its target has the placeholders NAME, ID and IMAGE."""

    method: str
    target: str
    handling: str

    def __str__(self) -> str:
        return f"{self.method} {self.target}"

    def filled(self, name: str, image: str) -> str:
        return re.sub("NAME|ID", name, self.target).replace("IMAGE", image)


def documented_routes() -> Iterator[Route]:
    page = (ROOT / "docs/reference/forwarded-requests.md").read_text(encoding="utf-8")
    for requests, handling in re.findall(r"(?m)^\| (`[A-Z]+ /.*?) \| (.*?) \|", page):
        for method, before, choices, after in re.findall(
            r"`([A-Z]+) ([^`{]*)(?:\{(.*?)\})?([^`]*)`", requests
        ):
            yield from (Route(method, before + each + after, handling) for each in choices.split(","))


def send(
    endpoint: str, method: str, target: str, body: str | None = None, headers: dict[str, str] | None = None
) -> tuple[HTTPResponse, bytes]:
    """Return the response, whatever its status, and its body."""
    with closing(HTTPConnection("docker")) as client:
        client.sock = Upstream(endpoint).without_timeout().connect()
        client.request(method, target, body, {"Content-Type": "application/json", **(headers or {})})
        with client.getresponse() as response:
            return response, response.read()
