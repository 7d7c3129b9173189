"""The broker warns about advertised addresses that it can tell are unreachable."""

from __future__ import annotations

import socket

import pytest

from pykbroker.config.listeners import ListenerAddress
from pykbroker.server.net.unreachable_addresses import warn_unreachable


def warnings_for(host: str, port: int) -> list[str]:
    lines: list[str] = []
    warn_unreachable([ListenerAddress("PLAINTEXT", host, port)], lines.append)
    return lines


def test_closed_loopback_port_is_reported() -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))  # and does not listen
        port = taken.getsockname()[1]
        (line,) = warnings_for("127.0.0.1", port)
        assert f"advertised address 127.0.0.1:{port} is unreachable" in line
        assert "set advertised.listeners" in line
        taken.listen()
        assert warnings_for("127.0.0.1", port) == []


def test_port_zero_is_not_reported() -> None:
    """It stands for the bound port, and the brokers of `pykbroker cluster` have it by default."""
    assert warnings_for("127.0.0.1", 0) == []


def test_unresolvable_name_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    def unknown(*_: object, **__: object) -> None:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(socket, "getaddrinfo", unknown)
    (line,) = warnings_for("kafka", 9092)
    assert "kafka:9092" in line
    assert "Name or service not known" in line


def test_remote_addresses_are_not_probed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        socket, "getaddrinfo", lambda *_, **__: [(socket.AF_INET, 1, 6, "", ("192.0.2.1", 9092))]
    )
    monkeypatch.setattr(socket, "create_connection", lambda *_: pytest.fail("a remote address was probed"))
    assert warnings_for("broker.example", 9092) == []
