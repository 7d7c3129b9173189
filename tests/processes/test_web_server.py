"""Tests of LazyPort on each kind of address, and of a WebServer that runs out of threads."""

from __future__ import annotations

import json
import os
import signal
import socket
from collections.abc import Iterator
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest

from pykbroker.base.web import web_server
from pykbroker.base.web.lazy_port import LazyPort
from pykbroker.base.web.web_server import WebHandler, WebServer
from tests.support.waiting import DEADLINE_S


class FewConnections(WebServer):
    max_connections = 2


class Echo(WebHandler):
    def do_GET(self) -> None:
        self.send_json(200, self.path)


def serve(port: LazyPort) -> None:
    FewConnections(port, Echo).serve()


@pytest.fixture
def port() -> Iterator[LazyPort]:
    opened = LazyPort("127.0.0.1", 0, serve, "test")
    yield opened
    if not opened.is_closed:
        opened.close()


def get(url: str, path: str = "/") -> str:
    connection = HTTPConnection(urlsplit(url).netloc, timeout=DEADLINE_S)
    try:
        connection.request("GET", path, headers={"Connection": "close"})
        found: str = json.loads(connection.getresponse().read())
        return found
    finally:
        connection.close()


def has_ipv6() -> bool:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


@pytest.mark.parametrize(
    ("host", "url"),
    [("localhost", "http://127.0.0.1:"), ("0.0.0.0", "http://127.0.0.1:")]
    + [("::1", "http://[::1]:"), ("::", "http://[::1]:")] * has_ipv6(),
)
def test_port_opens_on_any_address(host: str, url: str) -> None:
    port = LazyPort(host, 0, serve, "test")
    try:
        assert port.url.startswith(url)
        assert get(port.url) == "/"
    finally:
        port.close()


@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
@pytest.mark.skipif(not hasattr(os, "fork"), reason="no fork")
def test_forked_process_does_not_keep_the_port(port: LazyPort) -> None:
    """A test may leave a forked worker running."""
    assert get(port.url) == "/"
    child = os.fork()
    if not child:
        signal.pause()
    try:
        port.close()
        with pytest.raises(ConnectionRefusedError):
            get(port.url)
        LazyPort(port.host, port.number, serve, "test").close()
    finally:
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)


def test_unencoded_path_is_read_as_utf8(port: LazyPort) -> None:
    with socket.create_connection((port.host, port.number)) as stream:
        stream.sendall("GET /größe/你 HTTP/1.1\r\nConnection: close\r\n\r\n".encode())
        assert stream.makefile().read().endswith('"/gr%C3%B6%C3%9Fe/%E4%BD%A0"\n')


def test_connection_without_a_thread_frees_its_slot(port: LazyPort, monkeypatch: pytest.MonkeyPatch) -> None:
    assert get(port.url) == "/"

    class NoThread:
        def __init__(self, **_: object) -> None: ...

        def start(self) -> None:
            raise RuntimeError("can't start new thread")

    with monkeypatch.context() as patched:
        patched.setattr(web_server, "DaemonThread", NoThread)
        for _ in range(FewConnections.max_connections + 1):
            with pytest.raises(ConnectionError):
                get(port.url)
    assert get(port.url) == "/"
