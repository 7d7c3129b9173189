"""A failing request and its response, formatted as `python -m wire decode` prints them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Any

from wire.catalog import apis
from wire.tool.decoding import Decoded, decode_request, decode_response
from wire.tool.table import error_lines, message_table

MAX_LINES = 80


@dataclass(frozen=True)
class WireText:
    """A message in hex, the options that `python -m wire decode` needs for it, and that command's output."""

    hex: str
    arguments: str
    text: str

    @property
    def command(self) -> str:
        return f"python -m wire decode {self.arguments}{self.hex}"


def find_full_exchange(exchanges: Iterable[dict[str, Any]]) -> dict[str, Any] | None:
    """Return the exchange whose full bytes the trace kept."""
    return next((exchange for exchange in exchanges if exchange.get("sent")), None)


def request_text(exchange: dict[str, Any]) -> WireText:
    data = bytes.fromhex(exchange["sent"])
    return WireText(exchange["sent"], "", "\n".join(format_decoded(decode_request(data, framed=True))))


def response_text(exchange: dict[str, Any]) -> WireText | None:
    """Return None if there is no response or the request's API key is unknown."""
    sent = bytes.fromhex(exchange["sent"])
    received = exchange.get("received")
    known = apis().get(int.from_bytes(sent[4:6], "big", signed=True))
    if not received or known is None:
        return None
    version = int.from_bytes(sent[6:8], "big", signed=True)
    response_type = known[1]
    decoded = decode_response(bytes.fromhex(received), response_type, version, framed=False)
    name = response_type.name.removesuffix("Response")
    return WireText(received, f"--response {name} --version {version} ", "\n".join(format_decoded(decoded)))


def format_decoded(decoded: Decoded) -> Iterator[str]:
    lines = message_table(decoded)
    yield from islice(lines, MAX_LINES)
    if next(lines, None) is not None:
        yield "..."
    if decoded.error:
        yield from error_lines(decoded.error, decoded.data, decoded.title)
