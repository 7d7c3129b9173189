"""Stock clients work just below each limit of docs/reference/all-limits.md, and get a clear refusal above it."""

from __future__ import annotations

import asyncio
from contextlib import closing

import pytest
from aiokafka import AIOKafkaProducer
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)
from kafka import KafkaAdminClient, KafkaConsumer
from kafka.coordinator.assignors.range import RangePartitionAssignor
from kafka.errors import InvalidRequestError, KafkaConnectionError

from pykbroker.server.net import pending_connections
from pykbroker.testing import Broker
from tests.support.seeds import seeded_random
from tests.support.waiting import DEADLINE_MS, DEADLINE_S, eventually

MIB = 1 << 20
FAST_HEARTBEATS = {
    "group.consumer.heartbeat.interval.ms": 100,
    "group.consumer.min.heartbeat.interval.ms": 100,
}
AUTHORIZER = {
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:ANONYMOUS",
}


@pytest.fixture(scope="module")
def broker():
    with Broker({"message.max.bytes": 20 * MIB, **FAST_HEARTBEATS, **AUTHORIZER}) as broker:
        broker.create_topic("orders.t0299.eu")
        broker.create_topic("books")
        broker.produce("books", b"a book")
        yield broker


@pytest.fixture
def admin(broker):
    return AdminClient(broker.client_settings())


def send(producer, topic, *values):
    """Return the error of each record."""
    errors = []
    for value in values:
        producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(DEADLINE_S) == 0
    return errors


def error_of(futures):
    """Return the code and the message of the first failure, or None."""
    try:
        for each in futures.values():
            each.result()
    except KafkaException as error:
        return error.args[0].code(), error.args[0].str()
    return None


def test_producers_at_several_times_the_memory_limit_write_each_record_once(caplog):
    limits = {
        "queued.max.request.bytes": 5 * MIB,
        "socket.request.max.bytes": 5 * MIB,
        "message.max.bytes": 5 * MIB,
    }
    with Broker(limits) as broker:
        broker.create_topic("t")
        settings = broker.client_settings() | {"message.max.bytes": 5 * MIB, "retries": 0}
        producers = [Producer(settings) for _ in range(12)]
        value = seeded_random().randbytes(4 * MIB)
        errors = []
        for producer in producers * 2:
            producer.produce("t", value, on_delivery=lambda error, _: errors.append(error))
        assert [producer.flush(DEADLINE_S) for producer in producers] == [0] * 12
        assert (errors, len(broker.records("t"))) == ([None] * 24, 24)
    assert "closed the connection" not in caplog.text


def test_more_tls_clients_than_handshake_slots_start_together(monkeypatch):
    """Their client IDs make the first request as large as a stock client can."""
    monkeypatch.setattr(pending_connections, "MAX_SLOTS", 4)

    async def main(settings):
        producers = [AIOKafkaProducer(**settings, client_id="c" * 32_000) for _ in range(20)]
        try:
            await asyncio.gather(*(each.start() for each in producers))
            return [await each.partitions_for("t") for each in producers]
        finally:
            await asyncio.gather(*(each.stop() for each in producers))

    with Broker(tls=True, sasl="PLAIN", users={"alice": "secret"}) as broker:
        broker.create_topic("t")
        assert asyncio.run(main(broker.client_settings("aiokafka"))) == [{0}] * 20


def test_request_size_without_records(broker, caplog):
    names = [f"{number:0249}" for number in range(16_800)]
    with closing(
        KafkaAdminClient(**broker.client_settings("kafka-python"), receive_message_max_bytes=10 * MIB)
    ) as admin:
        assert len(admin.describe_topics(names[:15_000])) == 15_000
        with pytest.raises(KafkaConnectionError):
            admin.describe_topics(names)
    # The broker's thread logs the reason after it has closed the socket.
    eventually(lambda: "a request may have 4194304 bytes" in caplog.text)


def test_decompressed_size_of_a_record_but_not_of_a_batch(broker):
    broker.create_topic("constant")
    sizes = {"message.max.bytes": 200 * MIB, "batch.size": 200 * MIB, "linger.ms": 60_000}
    producer = Producer(broker.client_settings() | sizes | {"compression.type": "zstd"})
    producer.list_topics("constant", 60)
    assert send(producer, "constant", bytes(99 * MIB), bytes(2 * MIB)) == [None, None]
    [error] = send(producer, "constant", bytes(101 * MIB))
    assert error.code() == KafkaError.INVALID_RECORD


@pytest.mark.parametrize(
    ("subscription", "error"),
    [
        ([rf"^orders\.t{number:04}\..*" for number in range(1300)], None),
        (["^orders[.][[:alnum:]]+[.]eu"], None),
        (["orders.t0299.eu", *(f"missing-{number}" for number in range(10_000))], None),
        (["^" + "x{0,1000}" * 7 + "orders.*"], None),
        (["^" + "x{1000}" * 501], "instructions"),
    ],
    ids=["patterns", "POSIX class", "topics", "optional parts", "too many instructions"],
)
def test_subscription_size(broker, subscription, error, request, caplog):
    settings = {"group.id": request.node.name, "group.protocol": "consumer", "log_level": 0}
    consumer, errors = Consumer(broker.client_settings() | settings), []

    def has_result():
        messages = consumer.consume(1000, 0.1)
        errors.extend(
            each.error().str() for each in messages if each.error().code() != KafkaError.UNKNOWN_TOPIC_OR_PART
        )
        return errors or consumer.assignment()

    with closing(consumer):
        consumer.subscribe(subscription)
        eventually(has_result)
    assert ["regular expression is not valid" in each for each in errors[:1]] == [True] * bool(error)
    assert (error or "") in caplog.text


def join(broker, group, assignors):
    settings = {
        "group_id": group,
        "partition_assignment_strategy": assignors,
        "receive_message_max_bytes": 10 * MIB,
    }
    with closing(
        KafkaConsumer(
            "books", auto_offset_reset="earliest", **broker.client_settings("kafka-python"), **settings
        )
    ) as consumer:
        assert consumer.poll(DEADLINE_MS)


def test_assignments_do_not_count_towards_the_request_size(broker):
    class Large(RangePartitionAssignor):
        def assign(self, *arguments):
            assignments = super().assign(*arguments)
            for each in assignments.values():
                each.user_data = bytes(6 * MIB)
            return assignments

    join(broker, "large", [Large])


def test_protocols_of_a_member(broker):
    assignors = [
        type("Named", (RangePartitionAssignor,), {"name": f"range-{number}"}) for number in range(1001)
    ]
    join(broker, "protocols", assignors[:1000])
    with pytest.raises(InvalidRequestError):
        join(broker, "protocols", assignors)


def test_new_partitions_of_a_request(admin):
    assert error_of(admin.create_topics([NewTopic("wide", 10_000, 1)], validate_only=True)) is None
    _, message = error_of(admin.create_topics([NewTopic("wide", 10_001, 1)], validate_only=True))
    assert "at most 10000" in message


@pytest.mark.parametrize(
    ("count", "length", "message"),
    [
        (10_000, 1, None),
        (10_001, 1, "the limit is 10000"),
        (19, 10_000, None),
        (21, 10_000, "200000 characters"),
    ],
)
def test_size_of_a_configuration(admin, count, length, message):
    entries = [
        ConfigEntry(f"x{n}", "v" * length, incremental_operation=AlterConfigOpType.SET) for n in range(count)
    ]
    resource = ConfigResource("broker", "0", incremental_configs=entries)
    error = error_of(admin.incremental_alter_configs([resource], validate_only=True))
    assert message in error[1] if message else error is None


def test_acls_of_one_resource(admin):
    def allow(users):
        resource = ResourceType.TOPIC, "shared", ResourcePatternType.LITERAL
        rights = "*", AclOperation.WRITE, AclPermissionType.ALLOW
        return error_of(
            admin.create_acls([AclBinding(*resource, f"User:device-{each}", *rights) for each in users])
        )

    assert allow(range(10_000)) is None
    code, message = allow(range(10_000, 13_000))
    assert (code, "must fit into a 1 MB znode" in message) == (KafkaError.INVALID_REQUEST, True)
