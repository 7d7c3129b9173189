"""The test API warns about a test that checks nothing, and explains why a group has not consumed a topic."""

import socket
from collections.abc import Callable
from contextlib import closing

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from pykbroker.errors import ApiError
from pykbroker.testing import Broker, KafkaTestWarning
from pykbroker.testing.filter_fields import filterable_fields
from pykbroker.testing.requests import APIS
from tests.support.waiting import DEADLINE_S


def send(broker: Broker) -> None:
    producer = Producer(broker.client_settings() | {"acks": 1})
    producer.produce("orders", "x")
    assert producer.flush(DEADLINE_S) == 0


MISTAKES: dict[str, Callable[[Broker], object]] = {
    "no Heartbeat request names a topic": lambda broker: broker.requests.of("Heartbeat", topic="orders"),
    "no Fetch request names a group": lambda broker: broker.faults.on(group="billing").corrupt(),
    "only selects requests": lambda broker: broker.faults.on("Produce"),
    "applies only to Fetch": lambda broker: broker.faults.on("Produce").corrupt(),
    "no request of a client matched": lambda broker: broker.faults.on(topic="typo").hold().remove(),
    "none of the 1 matching": lambda broker: (broker.faults.on("Produce", nth=2).hold(), send(broker)),
    "had acks=all": lambda broker: (broker.faults.on().not_enough_replicas(), send(broker)),
    "no client with the ID typo": lambda broker: broker.faults.disconnect("typo"),
    "no client opened a connection": lambda broker: broker.faults.refuse_connections(),
    "registry_fails had no effect": lambda broker: broker.faults.registry_fails(),
    "flush_fails had no effect": lambda broker: broker.faults.flush_fails().remove(),
    "typo, which does not exist": lambda broker: broker.records("typo"),
}


@pytest.mark.parametrize("message", MISTAKES)
def test_mistake_warns_at_the_line_of_the_test(message: str) -> None:
    with pytest.warns(KafkaTestWarning, match=message) as caught, Broker() as broker:
        MISTAKES[message](broker)
    assert [each.filename for each in caught] == [__file__]


def test_correct_test_has_no_mistakes(kafka_broker: Broker) -> None:
    assert kafka_broker.records("orders") == []
    kafka_broker.faults.on("Produce", topic="orders").delay(0)
    send(kafka_broker)
    with kafka_broker.faults.disk_full(), pytest.raises((OSError, ApiError)):
        kafka_broker.produce("orders", "x")
    assert kafka_broker.find_mistakes() == []


OPTIONAL_FAULTS = {
    "hold": lambda faults: faults.on("Produce").hold(),
    "disk_full": lambda faults: faults.disk_full(),
    "refuse_connections": lambda faults: faults.refuse_connections(),
    "registry_fails": lambda faults: faults.registry_fails(),
}


@pytest.mark.parametrize("kind", OPTIONAL_FAULTS)
def test_optional_exempts_only_its_own_fault(kafka_broker: Broker, kind: str) -> None:
    add_fault = OPTIONAL_FAULTS[kind]
    with add_fault(kafka_broker.faults).optional():
        pass
    add_fault(kafka_broker.faults).remove()
    kafka_broker.records("typo")
    (of_fault, _), (of_topic, _) = kafka_broker.find_mistakes()
    assert (kind in of_fault, ".optional()" in of_fault, "typo" in of_topic) == (True, True, True)


def test_fault_whose_hits_were_read_as_zero_is_exempt(kafka_broker: Broker) -> None:
    assert kafka_broker.faults.on("OffsetCommit").hold().hits == 0
    without_effect = kafka_broker.faults.on("Produce").not_enough_replicas()
    assert without_effect.hits == 0
    send(kafka_broker)
    assert without_effect.hits == 1
    [(message, _)] = kafka_broker.find_mistakes()
    assert "had acks=all" in message


def send_key(broker: Broker, topic: str, key: str, partition: int) -> None:
    producer = Producer(broker.client_settings() | {"compression.type": "gzip"})
    producer.produce(topic, "x" * 100, key, partition)
    assert producer.flush(DEADLINE_S) == 0


def test_default_partition_warns_only_if_a_client_writes_the_key_elsewhere(kafka_broker: Broker) -> None:
    for topic in "orders", "refunds":
        kafka_broker.create_topic(topic, 2)
    kafka_broker.produce("orders", "a", key="k")
    kafka_broker.produce("orders", "a", key="placed", partition=0)
    send_key(kafka_broker, "orders", "k", 0)
    send_key(kafka_broker, "orders", "placed", 1)
    send_key(kafka_broker, "refunds", "k", 1)
    assert kafka_broker.find_likely_mistakes() == []

    kafka_broker.produce("orders", "a", key="k")
    send_key(kafka_broker, "orders", "k", 1)
    with pytest.warns(KafkaTestWarning, match='to partition 1; .*partitioner="crc32"') as caught:
        kafka_broker.warn_of_mistakes()
    assert [each.filename for each in caught] == [__file__]


def test_filterable_fields_are_known_for_every_api() -> None:
    fields = {api: filterable_fields(api) for api in APIS}
    assert fields["FindCoordinator"] == {"group", "transactional_id"}
    assert fields["DescribeConfigs"] == fields["Fetch"] == {"topic", "partition"}
    assert fields["ApiVersions"] == set()


def test_wait_for_an_empty_topic_and_a_missing_group_is_a_mistake(
    kafka_broker: Broker, kafka_topic: str
) -> None:
    kafka_broker.wait_consumed(kafka_topic, "typo")
    [(message, _)] = kafka_broker.find_mistakes()
    assert "there is no such group" in message


@pytest.mark.parametrize(("reset", "cause"), [("latest", "reset=latest"), ("earliest", "never committed")])
def test_wait_consumed_names_the_cause(kafka_broker: Broker, reset: str, cause: str) -> None:
    kafka_broker.produce("orders", "x")
    settings = {"group.id": "billing", "auto.offset.reset": reset, "enable.auto.commit": False}
    with closing(Consumer(kafka_broker.client_settings() | settings)) as consumer:
        consumer.assign([TopicPartition("orders", 0)])
        kafka_broker.requests.wait("Fetch", timeout=DEADLINE_S)
        with pytest.raises(TimeoutError, match=cause):
            kafka_broker.wait_consumed("orders", "billing", timeout=0)
        consumer.commit(offsets=[TopicPartition("orders", 0, 1)], asynchronous=False)
    kafka_broker.wait_consumed("orders", "billing", timeout=DEADLINE_S)
    assert len(kafka_broker.find_mistakes()) == (reset == "latest")


def test_refused_connection_is_an_effect(kafka_broker: Broker) -> None:
    address = "127.0.0.1", kafka_broker.listeners[0].port
    with (
        kafka_broker.faults.refuse_connections(),
        socket.create_connection(address, DEADLINE_S) as connection,
    ):
        assert connection.recv(1) == b""
    assert kafka_broker.find_mistakes() == []


@pytest.mark.kafka
def test_timeouts_name_the_missing_step_of_a_client(kafka_broker: Broker, kafka_topic: str) -> None:
    with pytest.raises(TimeoutError, match="check that the producer flushes"):
        kafka_broker.records(kafka_topic, count=1, timeout=0)
    kafka_broker.produce(kafka_topic, "x")
    with pytest.raises(TimeoutError, match="no consumer uses this group"):
        kafka_broker.wait_consumed(kafka_topic, "billing", timeout=0)
    with closing(Consumer(kafka_broker.client_settings() | {"group.id": "billing"})) as consumer:
        consumer.subscribe(["missing"])
        kafka_broker.requests.wait("FindCoordinator", timeout=DEADLINE_S)
        with pytest.raises(TimeoutError, match="check that its topics exist"):
            kafka_broker.wait_assigned("billing", timeout=0)
