"""Stock clients receive throttle times for their quotas, and keep working."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from confluent_kafka import Consumer, Producer, ThrottleEvent

from pykbroker.testing import Broker
from tests.support.handlers.quota_requests import quota_entry
from tests.support.processes.socket_client import SocketClient
from tests.support.waiting import DEADLINE_S

RATE = 100_000.0  # Bytes per second.
VALUE = b"x" * 150_000
SETTINGS = {"quota.window.num": "2", "quota.window.size.seconds": "1"}
"""With these windows one record exceeds the quota, and its producer is throttled for half a second."""


@pytest.fixture
def broker() -> Iterator[Broker]:
    with Broker(SETTINGS) as running:
        host, _, port = running.bootstrap_servers.rpartition(":")
        with SocketClient((host, int(port))) as client:
            wanted = quota_entry({"client-id": None}, producer_byte_rate=RATE, consumer_byte_rate=RATE)
            response = client.call("AlterClientQuotas", 1, entries=[wanted])
            assert response.entries[0].error_code == 0
        yield running


def max_throttle_ms(client: Any) -> float:
    """Return the highest throttle time in the metrics of a kafka-python client."""
    return max(
        float(metrics["throttle-time-max"])
        for metrics in client.metrics().values()
        if "throttle-time-max" in metrics
    )


@pytest.mark.filterwarnings("ignore::DeprecationWarning")  # From importing kafka-python.
def test_kafka_python_is_throttled(broker: Broker) -> None:
    from kafka import KafkaConsumer, KafkaProducer

    producer = KafkaProducer(bootstrap_servers=broker.bootstrap_servers)
    for _ in range(3):
        producer.send("t", VALUE).get(timeout=DEADLINE_S)
    assert max_throttle_ms(producer) >= 400
    producer.close()
    consumer = KafkaConsumer(
        "t", group_id="kafka-python", bootstrap_servers=broker.bootstrap_servers, auto_offset_reset="earliest"
    )
    assert [len(next(consumer).value) for _ in range(3)] == [len(VALUE)] * 3
    assert max_throttle_ms(consumer) >= 400
    consumer.close()


def test_librdkafka_is_throttled(broker: Broker) -> None:
    events: list[ThrottleEvent] = []
    common = {"bootstrap.servers": broker.bootstrap_servers, "throttle_cb": events.append}
    producer = Producer(common)
    for _ in range(3):
        producer.produce("t", VALUE)
        assert producer.flush(DEADLINE_S) == 0
    assert max(event.throttle_time for event in events) >= 0.4
    events.clear()
    consumer = Consumer({**common, "group.id": "g", "auto.offset.reset": "earliest"})
    consumer.subscribe(["t"])
    for _ in range(3):
        message = consumer.poll(DEADLINE_S)
        assert message is not None
        assert message.value() == VALUE
    consumer.close()
    assert max(event.throttle_time for event in events) >= 0.4
