"""Limits on the number of connections, on their rate, and on their idle time."""

from __future__ import annotations

import time
from contextlib import ExitStack
from functools import partial

import pytest

from pykbroker_conformance.frame import (
    Brokers,
    Closed,
    Connection,
    Exclusive,
    Kafka,
    Listener,
    NoResponse,
    Setting,
    case,
    eventually,
)
from pykbroker_conformance.frame.admin import BROKER, CONFIG_APIS, overridden
from pykbroker_conformance.frame.quotas import IP, QUOTA_APIS, quota
from pykbroker_conformance.harness.rawwire import parse_address
from wire.messages.api_versions import ApiVersionsRequest

LOOPBACK = "127.0.0.1"  # The address of a broker that the suite starts, and thus of its clients.
ALONE = (Exclusive(), Brokers(at_most=1))
SECURED = Listener("SASL_PLAINTEXT")  # Kafka exempts its inter-broker listener from the broker-wide limits.
WINDOWS = (Setting("quota.window.num", at_most=11), Setting("quota.window.size.seconds", at_most=1))

limit_case = partial(case, ApiVersionsRequest, versions="latest", feature="connection limits", slow=True)


def count_accepted(kafka: Kafka, at_most: int, timeout_s: float | None = None) -> int:
    """Open connections until the broker closes one or does not respond within `timeout_s`, and then close them all."""
    with ExitStack() as connections:
        for count in range(at_most):
            try:
                connections.enter_context(kafka.connection()).request(
                    ApiVersionsRequest(), 0, timeout_s=timeout_s
                )
            except (Closed, ConnectionError):
                return count
            except NoResponse:
                if timeout_s is None:
                    raise
                return count
    return at_most


@pytest.mark.parametrize("address", [LOOPBACK, None], ids=["ip", "default"])
@limit_case(why="KIP-612; ConnectionQuotas", also=QUOTA_APIS, needs=(*ALONE, *WINDOWS))
def test_connection_rate_quota(kafka: Kafka, address: str | None) -> None:
    """The broker closes new connections from an address above its connection_creation_rate, and keeps the open ones."""
    with quota(kafka, {IP: address}, connection_creation_rate=1):
        eventually(lambda: count_accepted(kafka, 30) < 30)
        assert kafka.request(ApiVersionsRequest(), 0).error_code == 0
    eventually(lambda: count_accepted(kafka, 30) == 30)


@limit_case(
    why="KIP-612; ConnectionQuotas", also=CONFIG_APIS, needs=(*ALONE, *WINDOWS, SECURED), profile="expiry"
)
def test_broker_connection_rate(kafka: Kafka) -> None:
    """Above max.connection.creation.rate, the broker delays new connections, but accepts them all."""
    secured = kafka.login("SASL_PLAINTEXT")
    with overridden(kafka, BROKER, "", "max.connection.creation.rate", 1):
        started_s = time.monotonic()
        assert count_accepted(secured, 14) == 14  # The windows allow 11 at once.
        assert time.monotonic() - started_s > 0.9


@limit_case(
    why="KIP-402", also=CONFIG_APIS, needs=(*ALONE, SECURED), profile="expiry", differs="connection-limit"
)
def test_max_connections(kafka: Kafka) -> None:
    """A new connection waits at max.connections, as in Kafka, or is closed. It succeeds once others have been closed."""
    secured = kafka.login("SASL_PLAINTEXT")
    with overridden(kafka, BROKER, "", "max.connections", 20):
        for _ in range(2):
            eventually(lambda: 5 <= count_accepted(secured, 30, timeout_s=1) <= 21)


@limit_case(
    why="KIP-308", needs=(*ALONE, Setting("max.connections.per.ip", at_most=100)), profile="restricted"
)
def test_connections_per_address(kafka: Kafka) -> None:
    """The broker closes a connection above the address's limit, and accepts new ones after others have been closed."""
    check_address_limit(kafka)


@limit_case(why="KIP-308", needs=(*ALONE, Setting("max.connections.per.ip.overrides")), profile="connections")
def test_connections_per_address_override(kafka: Kafka) -> None:
    """An entry of max.connections.per.ip.overrides replaces max.connections.per.ip for its address."""
    check_address_limit(kafka)


def check_address_limit(kafka: Kafka) -> None:
    entries = filter(None, (kafka.broker_info.setting("max.connections.per.ip.overrides") or "").split(","))
    limit = dict(map(parse_address, entries)).get(LOOPBACK) or kafka.broker_info.number(
        "max.connections.per.ip"
    )
    for _ in range(2):  # The broker itself may have a few connections.
        eventually(lambda: limit - 10 <= count_accepted(kafka, limit + 1) <= limit)
    # The broker counts a closed connection until it notices, and would reject those of the next case meanwhile.
    eventually(lambda: count_accepted(kafka, limit // 2) == limit // 2)


def accepted_connection(kafka: Kafka) -> Connection:
    """Return a connection on which the broker has responded, retrying while the address is at its limit."""

    def connect() -> Connection:
        connection = kafka.connection()
        connection.request(ApiVersionsRequest(), 0)
        return connection

    return eventually(connect)


@limit_case(
    why="Selector.maybeCloseOldestConnection",
    needs=(Setting("connections.max.idle.ms", at_least=1000, at_most=10_000),),
    profile="connections",
)
def test_idle_connection_is_closed(kafka: Kafka) -> None:
    """The broker closes a connection that was idle for connections.max.idle.ms, but not an older one that is in use."""
    limit_s, started_s = kafka.broker_info.number("connections.max.idle.ms") / 1000, time.monotonic()
    active, idle = accepted_connection(kafka), accepted_connection(kafka)
    while not idle.wait_closed(0.2):
        assert time.monotonic() - started_s < limit_s + 15, "the idle connection is still open"
        active.request(ApiVersionsRequest(), 0)
    assert time.monotonic() - started_s > 0.9 * limit_s
    assert active.request(ApiVersionsRequest(), 0).error_code == 0
