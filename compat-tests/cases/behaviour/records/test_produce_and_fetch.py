"""Basic Produce and Fetch round trips."""

from __future__ import annotations

from pykbroker_conformance.frame import Codec, Kafka, batch, case, produce_request, records_in
from wire.messages.fetch import FetchRequest
from wire.messages.produce import ProduceRequest


@case(
    ProduceRequest,
    versions="3+",
    feature="produce",
    why="KIP-98; ReplicaManager.appendToLocalLog",
    guards_data=True,
)
def test_offsets_are_consecutive(kafka: Kafka) -> None:
    """The first batch gets base offset 0, and the next batch gets the offset after the last record."""
    topic = kafka.topic()
    first = kafka.produce(topic, b"a", b"b", b"c")
    second = kafka.produce(topic, b"d")
    assert (first.error_code, first.base_offset) == (0, 0)
    assert (second.error_code, second.base_offset) == (0, 3)


@case(
    ProduceRequest,
    versions="3+",
    feature="produce",
    why="KafkaApis.handleProduceRequest",
    also=(FetchRequest,),
)
def test_acks_0_gets_no_response(kafka: Kafka, version: int) -> None:
    """With acks=0, the broker appends the records, sends no response and keeps the connection open."""
    topic = kafka.topic()
    request = produce_request(topic, batch(b"silent"), acks=0)
    connection = kafka.connection(about=request)
    connection.send(request, version, expects_response=False)
    response = connection.request(produce_request(topic, batch(b"loud")), version)
    assert response.responses[0].partition_responses[0].base_offset == 1
    assert [record.value for record in kafka.records(topic)] == [b"silent", b"loud"]


@case(
    ProduceRequest,
    versions="latest",
    feature="produce",
    why="UnifiedLog.append assigns offsets under the log's lock",
    also=(FetchRequest,),
    guards_data=True,
)
def test_several_producers_at_once(kafka: Kafka) -> None:
    """Concurrent producers each get the base offset at which their own batch is stored."""
    topic = kafka.topic()
    count = 1_200  # records per batch, enough for the requests to overlap
    requests = [
        produce_request(topic, batch(*[b"%d-%d" % (n, i) for i in range(count)], codec=Codec.GZIP))
        for n in range(8)
    ]
    producers = [kafka.connection(about=request) for request in requests]
    for producer, request in zip(producers, requests, strict=True):
        producer.send(request)
    offsets = [each.receive().responses[0].partition_responses[0].base_offset for each in producers]
    assert sorted(offsets) == [count * n for n in range(8)]
    stored = kafka.records(topic)
    assert [stored[offset].value for offset in offsets] == [b"%d-0" % n for n in range(8)]


@case(
    FetchRequest,
    versions="4+",
    feature="fetch",
    why="ReplicaManager.readFromLog",
    also=(ProduceRequest,),
    guards_data=True,
)
def test_whole_batches_are_read(kafka: Kafka) -> None:
    """A fetch at an offset inside a batch returns the entire batch and the high watermark."""
    topic = kafka.topic()
    kafka.produce(topic, b"a", b"b", b"c")
    response = kafka.fetch(topic, 1)
    assert (response.error_code, response.high_watermark) == (0, 3)
    assert [record.value for record in records_in(response.records)] == [b"a", b"b", b"c"]
