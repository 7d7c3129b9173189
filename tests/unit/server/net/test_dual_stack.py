"""A listener on all addresses accepts IPv4 and IPv6, as in Kafka."""

import socket

import pytest
from confluent_kafka import Producer

from pykbroker.testing import Broker
from tests.support.machine.ipv6 import needs_ipv6
from tests.support.waiting import DEADLINE_S


def produce_from(broker: Broker, host: str) -> str:
    """Produce a record, and return the client's address as the broker sees it."""
    producer = Producer({"bootstrap.servers": f"{host}:{broker.listeners[0].port}"})
    producer.produce("orders", "x")
    assert producer.flush(DEADLINE_S) == 0
    return broker.requests.of("Produce")[-1].peer.rpartition(":")[0]


@needs_ipv6
@pytest.mark.parametrize("host", ["", "0.0.0.0"])
def test_wildcard_listener_accepts_both_families(host: str) -> None:
    with Broker({"listeners": f"PLAINTEXT://{host}:0"}) as broker:
        assert [produce_from(broker, each) for each in ("127.0.0.1", "[::1]")] == ["127.0.0.1", "::1"]


@needs_ipv6
def test_ipv6_listener_can_share_the_port_of_an_ipv4_wildcard() -> None:
    with socket.create_server(("::", 0), family=socket.AF_INET6, dualstack_ipv6=True) as free:
        port = free.getsockname()[1]
    settings = {
        "listeners": f"PLAINTEXT://0.0.0.0:{port},SIX://[::1]:{port}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SIX:PLAINTEXT",
    }
    with Broker(settings) as broker:
        assert produce_from(broker, "[::1]") == "::1"


def test_machine_without_ipv6_listens_on_ipv4(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(socket, "has_dualstack_ipv6", lambda: False)
    with Broker({"listeners": "PLAINTEXT://:0"}) as broker:
        assert produce_from(broker, "127.0.0.1") == "127.0.0.1"
