"""The records of an earlier test are discarded if they certainly have leaked, and are reported otherwise."""

from collections.abc import Iterator
from itertools import count
from types import SimpleNamespace

import pytest
from confluent_kafka import Producer

from pykbroker.testing import Broker
from tests.support.waiting import DEADLINE_S


@pytest.fixture
def broker() -> Iterator[Broker]:
    with Broker({"pykbroker.create.topics": "orders:1:1", "log.retention.ms": -1}) as broker:
        broker._isolation._clock = SimpleNamespace(now_ms=count(1000, 1000).__next__)
        yield broker


def now_ms(broker: Broker) -> int:
    return broker._isolation._clock.now_ms()


def send(producer: Producer, value: str, timestamp_ms: int) -> None:
    errors = []
    producer.produce(
        "orders", value, timestamp=timestamp_ms, on_delivery=lambda error, _: errors.append(error)
    )
    producer.flush(DEADLINE_S)
    assert errors == [None]


def outcome(broker: Broker) -> tuple[list[bytes], str]:
    warnings = "\n".join(text for text, _ in broker._isolation.current.warnings)
    return [each.value for each in broker.records("orders")], warnings


@pytest.mark.slower
@pytest.mark.parametrize("is_idempotent", [False, True])
def test_leaked_records_are_discarded_and_the_producer_keeps_working(
    broker: Broker, is_idempotent: bool
) -> None:
    with broker.harness.testing("test_first"):
        producer = Producer(
            broker.client_settings() | {"client.id": "shop", "enable.idempotence": is_idempotent}
        )
        send(producer, "flushed", earlier_ms := now_ms(broker))
    with broker.harness.testing("test_second"):
        send(producer, "leaked", earlier_ms)
        send(producer, "new", now_ms(broker))
        values, warnings = outcome(broker)
    assert values == [b"new"]
    assert "test_first left the client shop unflushed" in warnings
    assert "test_first left the client shop running" in warnings


def test_shared_application_keeps_its_records_and_only_late_ones_are_reported(broker: Broker) -> None:
    producer = Producer(broker.client_settings())
    with broker.harness.testing("test_first"):
        send(producer, "flushed", earlier_ms := now_ms(broker))
    with broker.harness.testing("test_second"):
        send(producer, "new", now_ms(broker))
        assert outcome(broker) == ([b"new"], "")
        send(producer, "late", earlier_ms)
        values, warnings = outcome(broker)
    assert values == [b"new", b"late"]
    assert "timestamps from test_first" in warnings


@pytest.mark.parametrize("had_address", [False, True])
def test_new_connection_keeps_its_backdated_records(broker: Broker, had_address: bool) -> None:
    with broker.harness.testing("test_first"):
        if had_address:
            broker.client_settings()
        earlier_ms = now_ms(broker)
    with broker.harness.testing("test_second"):
        send(Producer(broker.client_settings()), "backdated", earlier_ms)
        values, warnings = outcome(broker)
    assert (values, "test_first" in warnings) == ([b"backdated"], had_address)


def test_reused_producer_keeps_its_backdated_records(broker: Broker) -> None:
    with broker.harness.testing("test_first"):
        reused, backdating = Producer(broker.client_settings()), Producer(broker.client_settings())
        send(reused, "flushed", earlier_ms := now_ms(broker))
        send(backdating, "flushed", 1)
    with broker.harness.testing("test_second"):
        send(reused, "new", now_ms(broker))
        send(reused, "reused", earlier_ms)
        send(backdating, "backdating", earlier_ms)
        assert outcome(broker)[0] == [b"new", b"reused", b"backdating"]


def test_clear_keeps_what_is_declared_as_it_was_first_found():
    with Broker() as broker:
        broker.share(topics=["orders"])
        broker.create_topic("orders", 3, {"retention.ms": -1})
        broker.produce("orders", "x")
        broker.produce("other", "x")
        broker.clear()
        found = broker.topics
        assert ([*found], broker.records("orders"), broker.produce("orders", "y")) == (["orders"], [], 1)
        broker.delete_topic("orders")
        broker.clear()
        assert broker.topics == found
        with pytest.raises(TypeError, match="topics must be a list of names"):
            broker.share(topics="orders")
        for name in ("a b", "__consumer_offsets"):
            with pytest.raises(ValueError, match="cannot share the topic"):
                broker.share(topics=[name])
