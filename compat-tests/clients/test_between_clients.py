"""Interoperability between client libraries, with every compression codec."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from random import Random

import pytest

from pykbroker_conformance.clients import drivers
from pykbroker_conformance.clients.drivers.base import Cannot, Driver, Message
from pykbroker_conformance.clients.topics import MakeTopic
from pykbroker_conformance.harness.process import BrokerProcess, ExternalBroker


@pytest.mark.parametrize("codec", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_clients_read_records_of_other_clients(
    driver: Driver,
    broker: BrokerProcess | ExternalBroker,
    make_topic: MakeTopic,
    client_names: Sequence[str],
    codec: str,
) -> None:
    """Every client library reads the keys, values, headers and timestamps that another library produced."""
    # retention would delete these old timestamps
    topic = make_topic("between", configs={"retention.ms": "-1"})
    sent = [
        Message(b"value %d " % i * 20, b"key %d" % i, 0, 1_700_000_000_000 + i, (("n", b"%d" % i),))
        for i in range(50)
    ]
    driver.produce(topic, sent, codec=codec)
    expected = [(m.key, m.value, m.timestamp_ms, m.headers) for m in sent]
    for name in client_names:
        with contextlib.suppress(Cannot), contextlib.closing(drivers.make(name, broker.bootstrap)) as reader:
            reader.needs(f"codec {codec}", f"{codec} of others")
            got = reader.read(topic, {0: 0}, len(sent))
            assert [(r.key, r.value, r.timestamp_ms, r.headers) for r in got] == expected, name


def test_client_reads_lz4_that_the_broker_compressed(driver: Driver, make_topic: MakeTopic) -> None:
    """A client reads the broker's own LZ4 frames, also those with several blocks and with uncompressed ones."""
    driver.needs("codec lz4", "lz4 of others")
    topic = make_topic("recompressed", configs={"compression.type": "lz4"})
    values = [b"small", b"text " * 30_000, Random(0).randbytes(150_000)]
    driver.produce(topic, [Message(value, b"key", 0) for value in values])
    assert [record.value for record in driver.read(topic, {0: 0}, len(values))] == values
