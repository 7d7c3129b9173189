"""A confluent-kafka client recovers from every non-fatal kind of fault, as it would with Kafka."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from confluent_kafka import Consumer

from pykbroker.testing import Broker
from pykbroker.testing.control_port.json_faults import add
from pykbroker.testing.fault_injection.broker_faults import BROKER_FAULTS
from pykbroker.testing.fault_injection.request_faults import REQUEST_FAULTS
from tests.support.faults.clients import FAULT_ARGUMENTS, send
from tests.support.waiting import DEADLINE_S

# A client cannot recover from these faults without losing something.
FATAL = {
    "expire_transaction",
    "fence_producer",
    "lose_records",
    "power_cut",
    "topic_unauthorized",
}
LASTING = {
    "hold",
    "blackhole",
    "blackhole_after",
    "disk_full",
    "disk_unreadable",
    "flush_fails",
    "down",
    "refuse_connections",
}


@pytest.fixture(scope="module")
def shared_broker() -> Iterator[Broker]:
    with Broker({"group.initial.rebalance.delay.ms": "0"}) as running:
        yield running


def consumer(broker: Broker) -> Consumer:
    settings = {
        "bootstrap.servers": broker.bootstrap_servers,
        "group.id": "g",
        "auto.offset.reset": "earliest",
        "check.crcs": True,
        "reconnect.backoff.max.ms": 100,
        "heartbeat.interval.ms": 100,
    }
    subscribed = Consumer(settings)
    subscribed.subscribe(["t"])
    return subscribed


def next_value(reader: Consumer) -> bytes | None:
    while True:
        message = reader.poll(DEADLINE_S)
        assert message is not None
        if message.error() is None:
            return message.value()


@pytest.mark.parametrize("kind", sorted((REQUEST_FAULTS.keys() | BROKER_FAULTS.keys()) - FATAL))
def test_records_arrive_after_a_fault(shared_broker: Broker, kind: str) -> None:
    shared_broker.clear()
    shared_broker.create_topic("t")
    shared_broker.produce("t", "first")
    reader = consumer(shared_broker)
    try:
        if kind in ("expire_session", "rebalance"):
            assert next_value(reader) == b"first"
        given = FAULT_ARGUMENTS.get(kind, {}) | ({"times": 3} if kind in REQUEST_FAULTS else {})
        shared_broker.requests.clear()
        fault = add(shared_broker.faults, kind, given)
        if fault is not None and kind in LASTING:
            if kind in REQUEST_FAULTS:
                # Wait until a request of the consumer has hit the fault.
                shared_broker.requests.wait(timeout=DEADLINE_S)
            fault.remove()
        assert send(shared_broker, b"second", **{"reconnect.backoff.max.ms": 100}) is None
        values = {next_value(reader)}
        while b"second" not in values:
            values.add(next_value(reader))
    finally:
        reader.close()
