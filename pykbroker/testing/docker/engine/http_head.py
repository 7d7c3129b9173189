"""Read the head of an HTTP message with Docker's limit.

The standard library allows only 64 KiB in a line and 100 headers. A build can exceed that: its arguments are in the
request line, and the credentials of all registries are in one header.
"""

from __future__ import annotations

from email.parser import Parser
from http.client import HTTPMessage, LineTooLong
from io import BufferedIOBase

MAX_HEAD_BYTES = 1024 * 1024 + 4096  # the default of Go's HTTP server


def read_head(file: BufferedIOBase) -> list[bytes]:
    """Return the first line and the header lines, or nothing if the input ends before the empty line.

    Raises:
        LineTooLong: The head exceeds the limit.
    """
    lines: list[bytes] = []
    remaining = MAX_HEAD_BYTES
    while (line := file.readline(remaining)).endswith(b"\n"):
        remaining -= len(line)
        if line.strip():
            lines.append(line)
        elif lines:
            return lines
    if len(line) == remaining:
        raise LineTooLong("head")
    return []


def parse_headers(lines: list[bytes]) -> HTTPMessage:
    return Parser(HTTPMessage).parsestr(b"".join(lines).decode("latin-1"), headersonly=True)
