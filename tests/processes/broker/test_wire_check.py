"""PYKBROKER_WIRE_CHECK=1 makes a broker compare the generated codecs with the reference ones for every message."""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import closing
from itertools import islice
from pathlib import Path
from typing import Any

import pytest

from pykbroker.api.dispatching.bound_apis import BoundApi, close_on_mismatch
from pykbroker.api.served_versions import BY_KEY
from pykbroker.server.net.connection import ProtocolError
from tests.support.processes.process import ServerProcess
from tests.support.processes.socket_client import SocketClient, batch, fetch_fields
from tests.support.waiting import DEADLINE_S
from wire import check
from wire.errors import WireError
from wire.schema import Field, Int32, Message


def sample_requests(client: SocketClient) -> None:
    """The requests of a producer, a consumer and an admin client, in an old and in the newest version of each API."""
    assert client.is_responsive()
    for version in (0, 3, 4):
        assert client.call(
            "ApiVersions", version, client_software_name="a", client_software_version="1"
        ).api_keys
    assert client.create_topic("said", 2) == 0
    for version in (1, 8, 9, 12):
        assert client.call("Metadata", version, topics=None).topics
    assert client.produce("said", batch(b"one", b"two")).error_code == 0
    for version in (4, 11, 12):
        answer = client.call("Fetch", version, **fetch_fields("said", 0, 0))
        assert len(answer.responses[0].partitions[0].records) > 60
    for version in (0, 4, 6):
        found = client.call("FindCoordinator", version, key="g", coordinator_keys=["g"])
        assert found.port or found.coordinators
    assert client.call("InitProducerId", 4, transactional_id=None).producer_id >= 0
    assert client.call("Fetch", 12, **fetch_fields("unheard", 0, 0)).responses


def test_scripted_requests_match_the_reference(tmp_path: Path) -> None:
    broker = ServerProcess(tmp_path, environ={"PYKBROKER_WIRE_CHECK": "1"})
    try:
        with SocketClient(broker.start().address) as client:
            sample_requests(client)
        assert broker.stop() == 0
    finally:
        broker.kill()
    assert broker.warnings_and_errors() == []


# In kafka-python, on Python 3.11.
@pytest.mark.filterwarnings("ignore:(read|open)_text is deprecated:DeprecationWarning")
def test_stock_clients_match_the_reference(tmp_path: Path) -> None:
    """librdkafka and kafka-python each create a topic, produce, and consume in a group."""
    broker = ServerProcess(
        tmp_path,
        settings={"group.initial.rebalance.delay.ms": "0"},
        environ={"PYKBROKER_WIRE_CHECK": "1"},
    )
    try:
        bootstrap = broker.start().bootstrap
        use_librdkafka(bootstrap)
        use_kafka_python(bootstrap)
        assert broker.stop() == 0
    finally:
        broker.kill()
    assert broker.warnings_and_errors() == []


def use_librdkafka(bootstrap: str) -> None:
    from confluent_kafka import Consumer, Producer

    producer = Producer(
        {"bootstrap.servers": bootstrap, "enable.idempotence": True, "compression.type": "lz4"}
    )
    for number in range(10):
        producer.produce("librdkafka", value=b"%d" % number)
    assert producer.flush(DEADLINE_S) == 0
    consumer = Consumer(
        {"bootstrap.servers": bootstrap, "group.id": "librdkafka", "auto.offset.reset": "earliest"}
    )
    try:
        consumer.subscribe(["librdkafka"])
        found = consumer.consume(10, timeout=DEADLINE_S)
        assert [each.value() for each in found] == [b"%d" % number for number in range(10)]
        consumer.commit(asynchronous=False)
    finally:
        consumer.close()


def use_kafka_python(bootstrap: str) -> None:
    from kafka import KafkaConsumer, KafkaProducer

    with closing(KafkaProducer(bootstrap_servers=bootstrap)) as producer:
        for number in range(10):
            producer.send("kafka-python", b"%d" % number)
        producer.flush(DEADLINE_S)
    consumer = KafkaConsumer(
        "kafka-python", bootstrap_servers=bootstrap, group_id="kafka-python", auto_offset_reset="earliest"
    )
    with closing(consumer):
        values = [each.value for each in islice(consumer, 10)]
        assert values == [b"%d" % number for number in range(10)]
        consumer.commit()


def checked(message: Message, wrong: Callable[..., Any]) -> Callable[..., Any]:
    return close_on_mismatch(check.checked_parser(message, 0, wrong))


def test_mismatch_logs_one_line_and_closes_the_connection(caplog: pytest.LogCaptureFixture) -> None:
    message = Message(
        "Said", key=None, kind="data", versions="0", flexible="none", fields=[Field("n", Int32)]
    )
    liar = checked(message, lambda buf, pos, end: (message(n=8), 4))
    with caplog.at_level(logging.ERROR), pytest.raises(ProtocolError, match=r"Said v0\.n"):
        liar(b"\0\0\0\x07", 0, 4)
    (record,) = caplog.records
    text = record.getMessage()
    assert "Said v0.n: generated code returned 8, construct returned 7; input: 4 bytes 00000007" in text
    assert "\n" not in text
    with pytest.raises(WireError):
        checked(message, message.parser(0))(b"\0\0", 0, 2)


def test_check_costs_nothing_when_disabled(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each version is bound directly to its generated functions."""
    monkeypatch.delenv("PYKBROKER_WIRE_CHECK", raising=False)
    bound = BoundApi(BY_KEY[18], 3)
    request, response = bound.api.messages()
    assert bound.parse is request.parser(3)
    assert bound.build is response.builder(3)
    monkeypatch.setenv("PYKBROKER_WIRE_CHECK", "1")
    other = BoundApi(BY_KEY[18], 3)
    assert other.parse is not request.parser(3)
