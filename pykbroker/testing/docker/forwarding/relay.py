"""Copy a request to the upstream engine, and its response back, in constant memory.

Both get `Connection: close`, unless they switch protocols. So the relay needs to know neither where a body ends nor
whether the connection has become a program's input and output. It logs nothing, because headers carry credentials.
"""

from __future__ import annotations

import socket
import threading
from contextlib import suppress
from http.client import BadStatusLine
from io import BufferedReader

from pykbroker.base.machine.daemon_thread import DaemonThread
from pykbroker.base.machine.unix_sockets import wait_until_read
from pykbroker.testing.docker.engine.http_head import read_head
from pykbroker.testing.docker.engine.server import DISCONNECT_POLL_S, Request
from pykbroker.testing.docker.forwarding.upstream import Upstream

BUFFER_BYTES = 256 * 1024


def relay(request: Request, upstream: Upstream) -> None:
    """Relay a request whose body has not been read.

    Raises:
        HttpError: The engine sent no response.
    """
    request.close_connection = True
    has_ended = threading.Event()
    with upstream.without_timeout().connect() as connection, connection.makefile("rb") as response:
        upload = DaemonThread(target=_upload, args=(request, connection, has_ended), name="docker relay")
        upload.start()
        try:
            with upstream.translating_errors():
                head = _response_head(response)
            with suppress(OSError):
                request.connection.sendall(head)
                # Docker's Python client loses output that comes with the headers.
                wait_until_read(request.connection)
                while data := response.read1(BUFFER_BYTES):
                    request.connection.sendall(data)
        finally:
            has_ended.set()
            shut_down(connection)
            shut_down(request.connection, socket.SHUT_RD)
            upload.join()


def shut_down(connection: socket.socket, how: int = socket.SHUT_RDWR) -> None:
    """End a connection, which also wakes a thread that waits on it."""
    with suppress(OSError):
        connection.shutdown(how)


def _upload(request: Request, connection: socket.socket, has_ended: threading.Event) -> None:
    lines = [
        f"{request.command} {request.path} {request.request_version}",
        *(
            f"{name}: {each}"
            for name, each in request.headers.items()
            if name.lower() not in ("connection", "expect")
        ),
        f"Connection: {request.headers.get('Connection', 'Upgrade') if 'Upgrade' in request.headers else 'close'}",
    ]
    with suppress(OSError):
        connection.sendall("\r\n".join([*lines, "", ""]).encode("latin-1"))
        while data := request.rfile.read1(BUFFER_BYTES):
            connection.sendall(data)
    shut_down(connection, socket.SHUT_WR)
    while not has_ended.wait(DISCONNECT_POLL_S):  # A client that has only ended its input still reads.
        if request.is_abandoned():
            shut_down(connection)


def _response_head(response: BufferedReader) -> bytes:
    """Read the status line and the headers, and return them as the client gets them."""
    if not (lines := read_head(response)):
        raise ConnectionError("it closed the connection")
    if not lines[0].startswith(b"HTTP/"):
        raise BadStatusLine("")
    if lines[0].split()[1:2] != [b"101"]:
        lines = [each for each in lines if not each.lower().startswith(b"connection:")]
        lines.append(b"Connection: close\r\n")
    return b"".join([*lines, b"\r\n"])
