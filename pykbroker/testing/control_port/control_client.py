"""The client of the control port that `pykbroker fault` uses."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping, Sequence
from http.client import HTTPConnection, HTTPException
from typing import Any, NamedTuple
from urllib.parse import quote

from pykbroker.base.text.addresses import bracket_host, parse_host_port
from pykbroker.errors import ConfigError

REQUEST_TIMEOUT_S = 30.0


def parse_pairs(pairs: Sequence[str]) -> dict[str, str]:
    """Parse NAME=VALUE arguments, or raise ValueError."""
    for pair in pairs:
        if "=" not in pair:
            raise ValueError(f"{pair} is not NAME=VALUE")
    return dict(pair.split("=", 1) for pair in pairs)


class ControlTarget(NamedTuple):
    """`control` is the control port's HOST:PORT.

    `broker` names one of its additional brokers, or is None for the main one.
    """

    control: str
    broker: str | None


def call_control_port(
    target: ControlTarget, method: str, path: str, body: Mapping[str, Any] | None = None, if_none: str = ""
) -> int:
    """Send one request, print the response, and return the exit code. `if_none` is printed in place of an empty list."""
    connection = HTTPConnection(target.control, timeout=REQUEST_TIMEOUT_S)
    try:
        data = None if body is None else json.dumps(body)
        if target.broker is not None:
            path = f"/brokers/{quote(target.broker, safe='')}{path}"
        connection.request(method, path, data, {"Content-Type": "application/json"})
        response = connection.getresponse()
        result = json.loads(response.read())
    except (OSError, HTTPException, ValueError) as error:
        print(
            f"pykbroker: cannot reach the control port at {target.control}: {cause(error)};"
            " start `pykbroker dev --control PORT`",
            file=sys.stderr,
        )
        return 1
    finally:
        connection.close()
    if response.status >= 400:
        print(f"pykbroker: {result['error']}", file=sys.stderr)
        return 1
    if result == [] and if_none:
        print(if_none, file=sys.stderr)
    lines = result if isinstance(result, list) else [result]
    for line in lines:
        print(" ".join(f"{name}={value}" for name, value in line.items()))
    return 0


def cause(error: Exception) -> str:
    return getattr(error, "strerror", None) or str(error)


def address(text: str) -> str:
    """Return HOST:PORT for an address, a port, or the URL that `pykbroker dev` prints. Raise ConfigError otherwise."""
    try:
        host, port = parse_host_port(text, host="127.0.0.1")
    except ValueError as error:
        raise ConfigError("--control", text, str(error)) from None
    return f"{bracket_host(host)}:{port}"
