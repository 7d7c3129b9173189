"""Tests of parsing HOST:PORT addresses and lists of them."""

from __future__ import annotations

import pytest

from pykbroker.base.text.addresses import parse_addresses, parse_host_port

TWO = [("a", 9092), ("b", 9093)]


@pytest.mark.parametrize(
    "text", ["a:9092,b:9093", "a:9092, b:9093,", "a:9092 b:9093", "a:9092;b:9093", "['a:9092', 'b:9093']"]
)
def test_address_lists_are_parsed(text: str) -> None:
    assert parse_addresses(text) == TWO


def test_single_addresses_are_parsed() -> None:
    assert parse_host_port("[::1]:9092") == ("::1", 9092)
    assert parse_host_port("PLAINTEXT://a:9092") == parse_host_port("kafka://a:9092/") == ("a", 9092)
    assert parse_host_port("SSL://a:9092", "SSL") == ("a", 9092)
    assert parse_host_port("a", port=9092) == ("a", 9092)
    assert parse_host_port("9092", host="::1") == ("::1", 9092)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "no address"),
        (",", "no address"),
        ("a", "not HOST:PORT; give for example"),
        ("::1:9092", "put an IPv6 address in brackets"),
        ("a:99999", "the highest port is 65535"),
        ("SSL://a:9092", "leave out SSL://; --command-config FILE"),
        ("alice@a:9092", "not HOST:PORT"),
        ("a:1,b", "'b' is not HOST:PORT"),
    ],
)
def test_invalid_addresses_are_rejected(text: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        parse_addresses(text)
