"""Two registries that both believe to be the one that writes, at the moments when that could give an id twice."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from pykbroker.client.settings import ClientSettings
from pykbroker.registry.following import FIRST_PRODUCER_ID, WRITER
from pykbroker.registry.registry import Place, Registry, Way
from pykbroker.registry.stored import NOOP, TOPIC, Key, written, written_key
from pykbroker.registry.writing import LAST_EPOCH
from pykbroker.testing import Broker
from tests.registry.asking import PATIENCE_S, ask, register
from tests.registry.history import record
from wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from wire.records.record import Record, build_batch


class Two:
    """first, second: on one cluster, and each alone as it thinks. Both have read the topic."""

    def __init__(self, broker: Broker, stack: ExitStack) -> None:
        self.broker = broker
        self.first, self.second = (
            stack.enter_context(
                Registry(
                    Way(broker.bootstrap_servers, ClientSettings({}), name),
                    Place("127.0.0.1", 0),
                    is_alone=True,
                )
            )
            for name in ("first", "second")
        )
        for registry in self.first, self.second:
            registry.ready(PATIENCE_S)


@pytest.fixture
def two(kafka_broker: Broker) -> Iterator[Two]:
    with ExitStack() as stack:
        yield Two(kafka_broker, stack)


def test_a_writer_that_was_paused_is_refused_by_the_log(two: Two) -> None:
    """It has chosen the id 2, and its record is on its way, when the other one gives that id."""
    assert register(two.first.url, "a", record("A")) == 1
    with ThreadPoolExecutor() as threads:
        with two.broker.faults.on(api="Produce", client_id="first").hold():
            late = threads.submit(register, two.first.url, "late", record("Late"))
            two.broker.requests.wait("Produce", client_id="first", count=3)
            assert register(two.second.url, "b", record("B")) == 2
        assert late.result() == 3
    refused = [request for request in two.broker.requests.of("Produce", client_id="first") if request.errors]
    assert [request.errors for request in refused] == [("INVALID_PRODUCER_EPOCH",)]


def test_two_terms_of_one_number(kafka_broker: Broker) -> None:
    """The second one does not see that the first has begun, and begins the same term."""
    with ExitStack() as stack, ThreadPoolExecutor() as threads:
        with kafka_broker.faults.on(api="Fetch", client_id="second").hold():
            two = Two(kafka_broker, stack)
            kafka_broker.requests.wait("Fetch", client_id="second")  # so it has asked where the topic ends
            assert register(two.first.url, "a", record("A")) == 1
            other = threads.submit(register, two.second.url, "b", record("B"))
            kafka_broker.requests.wait("Produce", client_id="second")
        assert other.result() == 2
    repeated, begun, stored = kafka_broker.requests.of("Produce", client_id="second")
    assert not any(request.errors for request in (repeated, begun, stored))


def test_a_write_whose_answer_is_lost_is_found_again(two: Two) -> None:
    register(two.first.url, "a", record("A"))
    two.broker.faults.on(api="Produce", client_id="first", times=1).cut_after()
    assert register(two.first.url, "b", record("B")) == 2
    two.broker.faults.on(api="Produce", client_id="first", times=1).cut_after()
    assert ask(two.first.url, "DELETE", "/subjects/b") == (200, [1])
    two.broker.faults.on(api="Produce", client_id="first", times=1).cut()
    assert ask(two.first.url, "DELETE", "/subjects/a") == (200, [1])


def test_epochs_that_are_used_up(two: Two) -> None:
    """The next term has another producer id, and the old one is closed."""
    data = written({WRITER: "somebody"})
    batch = build_batch(
        [Record(0, 0, written_key(Key(NOOP)), data)],
        producer_id=FIRST_PRODUCER_ID,
        producer_epoch=LAST_EPOCH - 1,
        base_sequence=0,
    )
    ask(two.first.url, "GET", "/subjects")
    topic = TopicProduceData(name=TOPIC, partition_data=[PartitionProduceData(records=batch)])
    with Way(two.broker.bootstrap_servers, ClientSettings({})).reach() as cluster:
        request = ProduceRequest(acks=-1, timeout_ms=1000, topic_data=[topic])
        answer = cluster.ask(request)
        assert answer.responses[0].partition_responses[0].error_code == 0
        assert register(two.first.url, "a", record("A")) == 1
        answer = cluster.ask(request)
        assert answer.responses[0].partition_responses[0].error_code == 47  # INVALID_PRODUCER_EPOCH
    assert register(two.second.url, "b", record("B")) == 2


def test_both_at_once_give_no_id_twice(two: Two) -> None:
    with ThreadPoolExecutor(16) as threads:
        registries = [two.first, two.second] * 30
        asked = [
            threads.submit(register, registry.url, f"s{number}", record(f"R{number}"))
            for number, registry in enumerate(registries)
        ]
        assert sorted(each.result() for each in asked) == [*range(1, 61)]
