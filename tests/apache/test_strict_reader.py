"""The rules of the conformance suite's strict reader are those of real clients.

Every client reads the samples that the reader accepts, and the client that a rejected sample names does not.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from pykbroker_conformance.brokers import LibrdkafkaMock
from pykbroker_conformance.clients.old_libraries import SIX, SNAPPY
from pykbroker_conformance.frame import BrokerInfo, Kafka
from pykbroker_conformance.harness.fetched import Unavailable, install_wheels
from pykbroker_conformance.reference.kafka import QUICK_START, jars
from tests.support.wire.batch_samples import CLIENTS, JAVA, KAFKA_PYTHON, LIBRDKAFKA, SAMPLES, VALUES

EXPECTED = " ".join(f"{offset}:{len(value)}" for offset, value in enumerate(VALUES))

READ_WITH_KAFKA_PYTHON = """
import sys, six, six.moves
sys.modules["kafka.vendor.six"], sys.modules["kafka.vendor.six.moves"] = six, six.moves
from kafka.record import MemoryRecords
for line in sys.stdin:
    try:
        found, records = [], MemoryRecords(bytes.fromhex(line))
        while batch := records.next_batch():
            found += [f"{record.offset}:{len(record.value)}" for record in batch]
        print(*found)
    except Exception as error:
        print(type(error))
"""


def read_with(command: list[str], samples: list[bytes], **environment: str) -> list[str]:
    lines = "".join(f"{data.hex()}\n" for data in samples)
    env = os.environ | environment
    return subprocess.run(
        command, input=lines, env=env, capture_output=True, text=True, check=True
    ).stdout.splitlines()


def java(samples: list[bytes]) -> list[str]:
    program = Path(__file__).with_name("java") / "ReadBatches.java"
    return read_with(["java", *QUICK_START, "-cp", f"{jars('kafka-3.9.2')}/*", str(program)], samples)


def kafka_python(samples: list[bytes]) -> list[str]:
    library = install_wheels("kafka-python==2.0.2", SIX, SNAPPY)
    return read_with([sys.executable, "-c", READ_WITH_KAFKA_PYTHON], samples, PYTHONPATH=str(library))


def librdkafka(samples: list[bytes]) -> list[str]:
    """Read the samples from librdkafka's mock broker, which stores any batch of format v2 unchanged."""
    with LibrdkafkaMock() as mock, closing(Kafka(BrokerInfo(mock.bootstrap))) as kafka:
        topics = [kafka.topic() for _ in samples]
        for topic, data in zip(topics, samples, strict=True):
            assert kafka.produce(topic, records=data).error_code == 0
        settings = {"group.id": "g", "enable.partition.eof": True, "check.crcs": True, "log_level": 0}
        with closing(
            Consumer({"bootstrap.servers": mock.bootstrap, "enable.auto.commit": False} | settings)
        ) as consumer:
            consumer.assign([TopicPartition(topic.name, 0, 0) for topic in topics])
            found: dict[str, list[str]] = {topic.name: [] for topic in topics}
            unfinished = set(found)
            # librdkafka takes some malformed batches for truncated ones, and fetches them again without reporting it.
            while unfinished and (message := consumer.poll(3 if any(found.values()) else 60)) is not None:
                if message.error():
                    unfinished.discard(message.topic())
                elif message.topic() in unfinished:
                    found[message.topic()].append(f"{message.offset()}:{len(message.value() or b'')}")
    return [" ".join(each) for each in found.values()]


READERS: dict[str, Callable[[list[bytes]], list[str]]] = {
    JAVA: java,
    LIBRDKAFKA: librdkafka,
    KAFKA_PYTHON: kafka_python,
}


@pytest.mark.slower
@pytest.mark.parametrize("client", CLIENTS)
def test_client_agrees_with_the_strict_reader(client: str) -> None:
    samples = {name: each for name, each in SAMPLES.items() if each.failing_client in (None, client)}
    if client == LIBRDKAFKA:  # Its mock stores no message sets.
        samples = {name: each for name, each in samples.items() if each.data[16] == 2}
    try:
        results = READERS[client]([each.data for each in samples.values()])
    except Unavailable as error:
        pytest.skip(str(error))
    is_read = {name: result == EXPECTED for name, result in zip(samples, results, strict=True)}
    assert is_read == {name: each.failing_client is None for name, each in samples.items()}
