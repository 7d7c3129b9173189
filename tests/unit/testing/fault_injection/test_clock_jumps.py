"""Running clients are unaffected when a test advances the broker's clock by days, and dead ones expire."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator

import confluent_kafka
import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from confluent_kafka import Consumer, KafkaException, Producer
from kafka import KafkaConsumer, KafkaProducer

from pykbroker.testing import Broker
from pykbroker_conformance.clients.drivers.asyncio_runner import run_program
from tests.support.faults.clients import stored_values
from tests.support.waiting import DEADLINE_S

GROUP = {"group.id": "g", "auto.offset.reset": "earliest", "enable.auto.commit": False}


@pytest.fixture
def broker() -> Iterator[Broker]:
    with Broker({"group.initial.rebalance.delay.ms": 0, "group.share.assignment.interval.ms": 0}) as running:
        running.produce("t", "one")
        yield running


def advance_days(broker: Broker) -> None:
    """Advance the clock past the retention time and all client timeouts, then write another record."""
    for days in (30, 1, 8):
        broker.clock.advance(days=days)
    assert stored_values(broker) == []
    broker.produce("t", "two")


@pytest.mark.slower
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_librdkafka_consumer_keeps_its_partitions(broker: Broker, protocol: str) -> None:
    lost: list[object] = []
    consumer = Consumer(GROUP | {"bootstrap.servers": broker.bootstrap_servers, "group.protocol": protocol})
    consumer.subscribe(["t"], on_revoke=lambda _, partitions: lost.append(partitions))
    [first] = consumer.consume(1, DEADLINE_S)
    consumer.commit(message=first, asynchronous=False)
    advance_days(broker)
    assert broker.groups["g"].state == "Stable"
    [second] = consumer.consume(1, DEADLINE_S)
    consumer.commit(message=second, asynchronous=False)
    assert (second.value(), lost) == (b"two", [])
    consumer.close()
    broker.wait_consumed("t", "g", timeout=DEADLINE_S)


@pytest.mark.slower
def test_kafka_python_consumer_continues(broker: Broker) -> None:
    consumer = KafkaConsumer(
        "t",
        bootstrap_servers=broker.bootstrap_servers,
        group_id="g",
        auto_offset_reset="earliest",
        enable_auto_commit=False,
    )
    assert next(consumer).value == b"one"
    consumer.commit()
    advance_days(broker)
    assert next(consumer).value == b"two"
    consumer.commit()
    consumer.close()
    broker.wait_consumed("t", "g", timeout=DEADLINE_S)


def test_aiokafka_consumer_and_open_transaction_continue(broker: Broker) -> None:
    async def main() -> None:
        settings = {"bootstrap_servers": broker.bootstrap_servers}
        consumer = AIOKafkaConsumer(
            "t", **settings, group_id="g", auto_offset_reset="earliest", enable_auto_commit=False
        )
        producer = AIOKafkaProducer(**settings, transactional_id="shop")
        async with consumer, producer:
            assert (await consumer.getone()).value == b"one"
            await consumer.commit()
            async with producer.transaction():
                await producer.send_and_wait("bills", b"one")
                await asyncio.to_thread(advance_days, broker)
                await producer.send_and_wait("bills", b"two")
            assert (await consumer.getone()).value == b"two"
            await consumer.commit()
            async with producer.transaction():
                await producer.send_and_wait("bills", b"three")

    run_program(main())
    broker.wait_consumed("t", "g", timeout=DEADLINE_S)
    assert [record.value for record in broker.records("bills")] == [b"two", b"three"]


@pytest.mark.slower
def test_producers_keep_their_transactions_and_sequences(broker: Broker) -> None:
    """An open transaction, a transactional ID that is idle for a month, and sequence numbers all survive."""
    settings = {"bootstrap.servers": broker.bootstrap_servers}
    shop = Producer(settings | {"transactional.id": "shop"})
    idle = Producer(settings | {"transactional.id": "idle"})
    for producer in shop, idle:
        producer.init_transactions(DEADLINE_S)
        producer.begin_transaction()
        producer.produce("bills", "one")
    idle.commit_transaction(DEADLINE_S)
    idempotent = Producer(settings | {"enable.idempotence": True})
    kafka_python = KafkaProducer(bootstrap_servers=broker.bootstrap_servers, acks="all")
    for number in range(2):
        idempotent.produce("sums", f"{number}")
        idempotent.flush(DEADLINE_S)
        kafka_python.send("sums", b"%d" % number).get(DEADLINE_S)
        advance_days(broker)
    idle.begin_transaction()
    idle.produce("bills", "two")
    idle.commit_transaction(DEADLINE_S)
    shop.produce("bills", "two")
    shop.commit_transaction(DEADLINE_S)
    idempotent.produce("sums", "2")
    kafka_python.send("sums", b"2").get(DEADLINE_S)
    kafka_python.close()
    assert idempotent.flush(DEADLINE_S) == 0
    assert [record.value for record in broker.records("bills")][-2:] == [b"two", b"two"]


@pytest.mark.skipif(
    not hasattr(confluent_kafka, "ShareConsumer"), reason="this version of the client has no share groups"
)
def test_share_consumer_keeps_its_acquired_records(broker: Broker) -> None:
    member = confluent_kafka.ShareConsumer({"group.id": "s", "bootstrap.servers": broker.bootstrap_servers})
    member.subscribe(["t"])
    found: list[bytes | None] = []
    while not found:
        broker.produce("t", "taken")
        found += [message.value() for message in member.poll(0.1)]
    broker.clock.advance(minutes=10)
    member.commit_sync()
    member.close()
    assert set(found) == {b"taken"}


@pytest.mark.slower
def test_sasl_session_does_not_expire() -> None:
    with Broker({"connections.max.reauth.ms": 60_000}, sasl="SCRAM-SHA-256") as broker:
        broker.produce("t", "one")
        consumer = Consumer(GROUP | broker.client_settings())
        consumer.subscribe(["t"])
        assert len(consumer.consume(1, DEADLINE_S)) == 1
        advance_days(broker)
        [second] = consumer.consume(1, DEADLINE_S)
        consumer.commit(message=second, asynchronous=False)
        consumer.close()


def test_consumer_survives_a_clock_jump_right_after_a_restart(broker: Broker) -> None:
    """The client has not reconnected yet when the clock jumps."""
    consumer = Consumer(GROUP | {"bootstrap.servers": broker.bootstrap_servers})
    consumer.subscribe(["t"])
    [first] = consumer.consume(1, DEADLINE_S)
    broker.faults.restart()
    broker.clock.advance(days=1)
    consumer.commit(message=first, asynchronous=False)
    consumer.close()


def expire(broker: Broker) -> None:
    broker.faults.expire_transaction("shop")


def test_abort_times_out_if_it_cannot_be_written(broker: Broker, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pykbroker.testing.fault_injection.broker_faults.ABORT_TIMEOUT_S", 0.1)
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "transactional.id": "shop"})
    producer.init_transactions(DEADLINE_S)
    producer.begin_transaction()
    producer.produce("bills", "never")
    producer.flush(DEADLINE_S)
    with broker.faults.disk_full(), pytest.raises(TimeoutError, match=r"shop has not ended after 0\.1 s"):
        expire(broker)


@pytest.mark.slower
@pytest.mark.parametrize("end", [expire, lambda broker: broker.faults.fence_producer("shop")])
def test_expire_transaction_and_fence_producer_abort_the_open_transaction(
    broker: Broker, end: Callable[[Broker], None]
) -> None:
    with pytest.raises(ValueError, match="no producer with the transactional ID shop"):
        end(broker)
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "transactional.id": "shop"})
    producer.init_transactions(DEADLINE_S)
    if end is expire:
        with pytest.raises(ValueError, match="shop has no open transaction"):
            end(broker)
    producer.begin_transaction()
    producer.produce("bills", "never")
    producer.flush(DEADLINE_S)
    end(broker)
    broker.produce("bills", "next")
    assert [record.value for record in broker.records("bills")] == [b"next"]
    with pytest.raises(KafkaException):
        producer.commit_transaction(DEADLINE_S)
