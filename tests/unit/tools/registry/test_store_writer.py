"""Fencing: two registries both believe that they are the leader, at the moments when an ID could be assigned twice."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from pykbroker.testing import Broker
from pykbroker.tools.client.settings import ClientSettings
from pykbroker.tools.registry.records import NOOP, TOPIC, Key, serialize_key, serialize_value
from pykbroker.tools.registry.registry import ClusterAccess, HttpListener, Registry
from pykbroker.tools.registry.store_reader import FIRST_PRODUCER_ID, WRITER
from pykbroker.tools.registry.store_writer import LAST_EPOCH
from tests.support.registry.history import record
from tests.support.registry.rest_client import register, send
from tests.support.waiting import DEADLINE_MS, DEADLINE_S
from wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from wire.records.record import Record, build_batch


class TwoLeaders:
    """Two registries on one cluster, without a leader election. Both have loaded the topic."""

    def __init__(self, broker: Broker, stack: ExitStack) -> None:
        self.broker = broker
        # A registry is ready before it has created a missing topic.
        broker.create_topic(TOPIC, 1, config={"cleanup.policy": "compact"})
        self.first, self.second = (
            stack.enter_context(
                Registry(
                    ClusterAccess(broker.bootstrap_servers, ClientSettings({}), name),
                    HttpListener("127.0.0.1", 0),
                    is_alone=True,
                )
            )
            for name in ("first", "second")
        )
        for registry in self.first, self.second:
            registry.ready(DEADLINE_S)


@pytest.fixture
def two(kafka_broker: Broker) -> Iterator[TwoLeaders]:
    with ExitStack() as stack:
        yield TwoLeaders(kafka_broker, stack)


@pytest.mark.slower
def test_paused_writer_is_fenced(two: TwoLeaders) -> None:
    """The first registry's record with ID 2 is in flight when the second registry assigns that ID."""
    assert register(two.first.url, "a", record("A")) == 1
    with ThreadPoolExecutor() as threads:
        with two.broker.faults.on(api="Produce", client_id="first").hold():
            late = threads.submit(register, two.first.url, "late", record("Late"))
            two.broker.requests.wait("Produce", client_id="first", count=3, timeout=DEADLINE_S)
            assert register(two.second.url, "b", record("B")) == 2
        assert late.result() == 3
    rejected = [request for request in two.broker.requests.of("Produce", client_id="first") if request.errors]
    assert [request.errors for request in rejected] == [("INVALID_PRODUCER_EPOCH",)]


@pytest.mark.slower
def test_second_writer_of_an_epoch_moves_to_the_next(kafka_broker: Broker) -> None:
    """The second registry has not read the first one's NOOP, and begins the same term."""
    with ExitStack() as stack, ThreadPoolExecutor() as threads:
        with kafka_broker.faults.on(api="Fetch", client_id="second").hold():
            two = TwoLeaders(kafka_broker, stack)
            # The second registry has fetched the end offset.
            kafka_broker.requests.wait("Fetch", client_id="second", timeout=DEADLINE_S)
            assert register(two.first.url, "a", record("A")) == 1
            other = threads.submit(register, two.second.url, "b", record("B"))
            kafka_broker.requests.wait("Produce", client_id="second", timeout=DEADLINE_S)
        assert other.result() == 2
    repeated, begun, stored = kafka_broker.requests.of("Produce", client_id="second")
    assert not any(request.errors for request in (repeated, begun, stored))


@pytest.mark.slower
def test_write_with_lost_response_is_not_repeated(two: TwoLeaders) -> None:
    register(two.first.url, "a", record("A"))
    two.broker.faults.on(api="Produce", client_id="first", times=1).close_connection_after()
    assert register(two.first.url, "b", record("B")) == 2
    two.broker.faults.on(api="Produce", client_id="first", times=1).close_connection_after()
    assert send(two.first.url, "DELETE", "/subjects/b") == (200, [1])
    two.broker.faults.on(api="Produce", client_id="first", times=1).close_connection()
    assert send(two.first.url, "DELETE", "/subjects/a") == (200, [1])


def test_last_epoch_switches_to_the_next_producer_id(two: TwoLeaders) -> None:
    """The next term has another producer ID, and the old ID is fenced."""
    data = serialize_value({WRITER: "other"})
    batch = build_batch(
        [Record(0, 0, serialize_key(Key(NOOP)), data)],
        producer_id=FIRST_PRODUCER_ID,
        producer_epoch=LAST_EPOCH - 1,
        base_sequence=0,
    )
    topic = TopicProduceData(name=TOPIC, partition_data=[PartitionProduceData(records=batch)])
    with ClusterAccess(two.broker.bootstrap_servers, ClientSettings({})).connect() as cluster:
        request = ProduceRequest(acks=-1, timeout_ms=DEADLINE_MS, topic_data=[topic])
        response = cluster.send(request)
        assert response.responses[0].partition_responses[0].error_code == 0
        assert register(two.first.url, "a", record("A")) == 1
        response = cluster.send(request)
        assert response.responses[0].partition_responses[0].error_code == 47  # INVALID_PRODUCER_EPOCH
    assert register(two.second.url, "b", record("B")) == 2


@pytest.mark.slower
def test_concurrent_leaders_assign_no_id_twice(two: TwoLeaders) -> None:
    with ThreadPoolExecutor(16) as threads:
        registries = [two.first, two.second] * 30
        futures = [
            threads.submit(register, registry.url, f"s{number}", record(f"R{number}"))
            for number, registry in enumerate(registries)
        ]
        assert sorted(each.result() for each in futures) == [*range(1, 61)]
