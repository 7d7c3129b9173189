"""HOST:PORT and lists of them, as people paste them."""

from __future__ import annotations

import pytest

from pykbroker.text.addresses import address_of, addresses_of

TWO = [("a", 9092), ("b", 9093)]


@pytest.mark.parametrize(
    "text", ["a:9092,b:9093", "a:9092, b:9093,", "a:9092 b:9093", "a:9092;b:9093", "['a:9092', 'b:9093']"]
)
def test_address_lists_are_parsed(text: str) -> None:
    assert addresses_of(text) == TWO


def test_single_addresses_are_parsed() -> None:
    assert address_of("[::1]:9092") == ("::1", 9092)
    assert address_of("PLAINTEXT://a:9092") == address_of("kafka://a:9092/") == ("a", 9092)
    assert address_of("SSL://a:9092", "SSL") == ("a", 9092)
    assert address_of("a", port=9092) == ("a", 9092)
    assert address_of("9092", host="::1") == ("::1", 9092)


@pytest.mark.parametrize(
    ("text", "said"),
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
def test_invalid_addresses_are_rejected(text: str, said: str) -> None:
    with pytest.raises(ValueError, match=said):
        addresses_of(text)
