"""`pykbroker kafka-console-consumer` as a member of a group, and how it prints records."""

from __future__ import annotations

import queue
import struct
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Consumer

from pykbroker.cli.kafka_scripts.console_formatter import DEFAULT_PROPERTIES, MessageFormatter
from pykbroker.testing import Broker
from pykbroker.tools.client.errors import CommandError
from pykbroker.tools.client.record_receiver import ConsumedRecord
from tests.support.cli.fixtures import Run
from tests.support.waiting import DEADLINE_S


@contextmanager
def other_member(broker: Broker) -> Iterator[queue.Queue[int]]:
    """Run a stock consumer in the group `readers` that commits nothing. Yield a queue of its assignment sizes."""
    settings = {
        "group.id": "readers",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "heartbeat.interval.ms": 50,
        "log_level": 0,
    }
    consumer = Consumer(broker.client_settings() | settings)
    counts: queue.Queue[int] = queue.Queue()
    consumer.subscribe(["orders"], on_assign=lambda _, partitions: counts.put(len(partitions)))
    stopped = threading.Event()

    def poll() -> None:
        while not stopped.is_set():
            consumer.poll(0.05)

    thread = threading.Thread(target=poll)
    thread.start()
    try:
        yield counts
    finally:
        stopped.set()
        thread.join()
        consumer.close()


def test_consumer_shares_partitions_with_other_members(run: Run, broker: Broker) -> None:
    """The other member gets all partitions back when the command exits."""
    broker.create_topic("orders", 4)
    for number in range(4):
        broker.produce("orders", str(number), partition=number)
    consume = ["kafka-console-consumer", "--topic", "orders", "--group", "readers", "--from-beginning"]
    with other_member(broker) as counts:
        assert counts.get(timeout=DEADLINE_S) == 4
        own = {int(value) for value in run(*consume, "--max-messages", "2").out.split()}
        assert own in ({0, 1}, {2, 3})
        assert [counts.get(timeout=DEADLINE_S) for _ in range(2)] == [2, 4]
    assert broker.groups["readers"].offsets == {("orders", number): 1 for number in own}
    left = {0, 1, 2, 3} - own
    assert {int(value) for value in run(*consume, "--max-messages", "2").out.split()} == left


def test_consumer_commits_only_what_it_printed(run: Run, broker: Broker, tmp_path: Path) -> None:
    broker.produce("orders", "a", "b", "c")
    (tmp_path / "consumer.properties").write_text("group.id=readers\nauto.offset.reset=earliest\n")
    consume = [
        "kafka-console-consumer",
        "--topic",
        "orders",
        "--consumer.config",
        str(tmp_path / "consumer.properties"),
    ]
    assert run(*consume, "--max-messages", "1").out == "a\n"
    assert (
        run(*consume, "--max-messages", "1", "--consumer-property", "enable.auto.commit=false").out == "b\n"
    )
    done = run(*consume, "--max-messages", "2", "--consumer-property", "max.poll.records=1")
    assert done.out == "b\nc\n"
    assert "max.poll.records has no effect in this command" in done.err
    assert "Processed a total of 2 messages" in done.err


def test_include_consumes_all_matching_topics(run: Run, broker: Broker) -> None:
    for topic in ("orders", "order-lines", "other"):
        broker.produce(topic, topic)
    done = run("kafka-console-consumer", "--include", "order.*", "--from-beginning", "--max-messages", "2")
    assert sorted(done.out.split()) == ["order-lines", "orders"]


@pytest.mark.parametrize(
    ("name", "data", "shown"),
    [
        ("org.apache.kafka.common.serialization.LongDeserializer", struct.pack(">q", -7), b"-7"),
        ("IntegerDeserializer", struct.pack(">i", 7), b"7"),
        ("DoubleDeserializer", struct.pack(">d", 1e7), b"1.0E7"),
        ("DoubleDeserializer", struct.pack(">d", float("nan")), b"NaN"),
        ("FloatDeserializer", struct.pack(">f", 1.1), b"1.1"),
        ("BooleanDeserializer", b"\x01", b"true"),
        ("StringDeserializer", b"\xff", b"\xff"),
    ],
)
def test_deserializers_format_values(name: str, data: bytes, shown: bytes) -> None:
    formatter = MessageFormatter(DEFAULT_PROPERTIES | {"value.deserializer": name}, to_terminal=False)
    assert formatter.format(ConsumedRecord("orders", 0, 0, None, data, None)) == shown + b"\n"


def test_unsupported_or_mismatched_deserializer_is_reported(run: Run, broker: Broker) -> None:
    with pytest.raises(CommandError, match="ListDeserializer: not supported; use one of StringDeserializer,"):
        MessageFormatter(DEFAULT_PROPERTIES | {"key.deserializer": "ListDeserializer"}, to_terminal=False)
    broker.produce("orders", "text", struct.pack(">q", 8))
    consume = ["kafka-console-consumer", "--topic", "orders", "--from-beginning", "--max-messages", "2"]
    consume += ["--value-deserializer", "LongDeserializer"]
    assert "cannot deserialize b'text'" in run(*consume).err
    assert run(*consume, "--skip-message-on-error").out == "8\n"
