"""Parsing of listeners (NAME://HOST:PORT), addresses and the security protocol map."""

from __future__ import annotations

import pytest

from pykbroker.base.text.addresses import split_address
from pykbroker.config.listeners import (
    ListenerAddress,
    parse_listeners,
    parse_protocol_map,
    security_protocol,
)
from pykbroker.errors import ConfigError


@pytest.mark.parametrize(
    ("address", "parsed"),
    [
        ("127.0.0.1:9092", ("127.0.0.1", 9092)),
        (":9092", ("", 9092)),
        ("[::1]:0", ("::1", 0)),
        ("broker-1.example.com:65535", ("broker-1.example.com", 65535)),
        ("::1:9092", None),
        ("localhost", None),
        ("localhost:", None),
        ("localhost:65536", None),
        ("localhost:99999999999999999999", None),
        ("localhost:-1", None),
        ("localhost:x", None),
        ("a b:1", None),
        ("http://x:1", None),
    ],
)
def test_address_is_split_into_host_and_port(address: str, parsed: tuple[str, int] | None) -> None:
    assert split_address(address) == parsed


def test_listener_list_is_parsed() -> None:
    found = parse_listeners("listeners", "PLAINTEXT://:9092, external://[::1]:19092")
    assert found == (ListenerAddress("PLAINTEXT", "", 9092), ListenerAddress("EXTERNAL", "::1", 19092))
    assert [str(listener) for listener in found] == ["PLAINTEXT://:9092", "EXTERNAL://[::1]:19092"]


@pytest.mark.parametrize(
    "text", ["", ",", "9092", "PLAINTEXT:9092", "://:1", "A://x", "A://:1,A://:2", "A://:1,a://:2"]
)
def test_malformed_listeners_are_rejected(text: str) -> None:
    with pytest.raises(ConfigError) as caught:
        parse_listeners("listeners", text)
    assert caught.value.setting == "listeners"
    assert caught.value.exit_code == 78


def test_protocol_map_is_parsed_and_looked_up() -> None:
    protocols = parse_protocol_map("m", "CONTROLLER:PLAINTEXT, ext:sasl_ssl,")
    assert protocols == {"CONTROLLER": "PLAINTEXT", "EXT": "SASL_SSL"}
    assert security_protocol("EXT", protocols) == "SASL_SSL"
    assert security_protocol("SSL", protocols) == "SSL"  # The name is itself a protocol.
    assert security_protocol("OTHER", protocols) is None
    for text in ("A", "A:", ":SSL", "A:HTTPS"):
        with pytest.raises(ConfigError):
            parse_protocol_map("m", text)
