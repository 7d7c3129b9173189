"""Pipelined requests, slow and half-closed clients, many connections and large requests."""

from __future__ import annotations

import time

from pykbroker_conformance.cases.hostile.bytes import framed, still_serves
from pykbroker_conformance.frame import Kafka, batch, case, fetch_request, frame, produce_request
from wire.messages.api_versions import ApiVersionsRequest
from wire.messages.fetch import FetchRequest
from wire.messages.metadata import MetadataRequest, MetadataRequestTopic
from wire.messages.produce import ProduceRequest

LONG_POLL_MS = 400


@case(MetadataRequest, feature="pipelines", why="SocketServer mutes a channel until its response is sent")
def test_a_hundred_requests_at_once(kafka: Kafka, version: int) -> None:
    """100 pipelined requests get their responses in request order."""
    # In version 0, an empty list requests all topics, of which the broker may have thousands.
    topics = [MetadataRequestTopic(name=kafka.topic().name)] if version == 0 else []
    request = MetadataRequest(topics=topics)
    connection = kafka.connection()
    connection.send_raw(b"".join(frame(request, version, number) for number in range(100)))
    correlation_ids = [int.from_bytes(connection.receive_frame()[:4], "big") for _ in range(100)]
    assert correlation_ids == list(range(100))


@case(
    ProduceRequest, versions="3+", feature="pipelines", why="KIP-98: five batches in flight keep their order"
)
def test_produced_in_order(kafka: Kafka, version: int) -> None:
    """Pipelined Produce requests are appended in the order sent."""
    topic = kafka.topic()
    connection = kafka.connection(about=produce_request(topic, b""))
    for number in range(20):
        connection.send(produce_request(topic, batch(b"%d" % number)), version)
    offsets = [connection.receive().responses[0].partition_responses[0].base_offset for _ in range(20)]
    assert offsets == list(range(20))
    assert [record.value for record in kafka.records(topic)] == [b"%d" % number for number in range(20)]


@case(
    FetchRequest,
    versions="4+",
    feature="pipelines",
    why="SocketServer mutes a channel until its response is sent",
)
def test_request_after_a_long_poll(kafka: Kafka, version: int) -> None:
    """A request that follows a waiting fetch on the same connection gets its response only after the fetch completes."""
    topic = kafka.topic()
    waiting = fetch_request(topic, max_wait_ms=LONG_POLL_MS)
    connection = kafka.connection(about=waiting)
    begun = time.monotonic()
    connection.send(waiting, version)
    connection.send(MetadataRequest(topics=[]))
    first = connection.receive()
    assert time.monotonic() - begun >= LONG_POLL_MS / 1000 * 0.9
    assert first.responses == [] or not first.responses[0].partitions[0].records
    assert connection.receive().brokers


@case(MetadataRequest, versions="latest", feature="pipelines", why="SocketServer.processCompletedReceives")
def test_garbage_after_a_request(kafka: Kafka, version: int) -> None:
    """A valid request that precedes a malformed frame gets its response before the broker closes the connection."""
    connection = kafka.connection()
    good = MetadataRequest(topics=[])
    connection.send(good, version)
    connection.send_raw(framed(b"\xff\xff\0\0\0\0\0\0\xff\xff"))
    assert connection.receive().brokers
    assert connection.wait_closed()
    assert still_serves(kafka)


@case(MetadataRequest, versions="latest", feature="half-open peers", why="KafkaChannel; Selector")
def test_half_closed_connection(kafka: Kafka, version: int) -> None:
    """A client that shuts down its sending side after a request gets the response, and then the connection is closed."""
    connection = kafka.connection()
    connection.send(MetadataRequest(topics=[]), version)
    connection.half_close()
    assert connection.receive().brokers
    assert connection.wait_closed()


@case(FetchRequest, versions="latest", feature="half-open peers", why="DelayedFetch; SocketServer")
def test_a_peer_that_goes_while_it_waits(kafka: Kafka, version: int) -> None:
    """Clients that reset their connections during a waiting fetch do not affect later Produce and Fetch requests."""
    topic = kafka.topic()
    for _ in range(10):
        waiting = fetch_request(topic, max_wait_ms=5_000)
        connection = kafka.connection(about=waiting)
        connection.send(waiting, version, expects_response=False)
        connection.reset()
    assert kafka.produce(topic, b"x").base_offset == 0
    assert kafka.fetch(topic).high_watermark == 1


@case(
    FetchRequest,
    versions="latest",
    feature="slow peers",
    why="SocketServer: a slow channel does not block other channels",
    also=(ProduceRequest,),
)
def test_a_peer_that_does_not_read(kafka: Kafka, version: int) -> None:
    """20 MB of unread responses do not block other clients, and arrive complete and in order when the client reads them."""
    topic = kafka.topic(max_message_bytes=2 << 20)
    assert kafka.produce(topic, b"x" * (1 << 20)).error_code == 0
    request = fetch_request(topic, max_bytes=4 << 20, partition_max_bytes=4 << 20)
    connection = kafka.connection(about=request)
    for _ in range(20):
        connection.send(request, version)
    for _ in range(20):
        assert still_serves(kafka)
    for _ in range(20):
        assert len(connection.receive().responses[0].partitions[0].records) > 1 << 20


@case(ApiVersionsRequest, versions="latest", feature="crowds", why="SocketServer; max.connections")
def test_many_idle_connections(kafka: Kafka, version: int) -> None:
    """200 idle connections do not block other clients, and each gets a response when it sends a request."""
    request = ApiVersionsRequest(client_software_name="crowd", client_software_version="1")
    crowd = [kafka.connection() for _ in range(200)]
    assert still_serves(kafka)
    assert all(connection.request(request, version).api_keys for connection in crowd)


@case(MetadataRequest, versions="latest", feature="crowds", why="SocketServer")
def test_connections_that_come_and_go(kafka: Kafka) -> None:
    """The broker keeps serving after 200 connections are opened and immediately reset."""
    for _ in range(200):
        kafka.connection().reset()
    assert still_serves(kafka)


@case(MetadataRequest, versions="4+", feature="large requests", why="socket.request.max.bytes")
def test_a_large_request(kafka: Kafka, version: int) -> None:
    """A Metadata request of about 250 kB, with 3,000 topic names, gets a complete response."""
    names = [f"{'n' * 80}-{number}" for number in range(3000)]
    request = MetadataRequest(
        topics=[MetadataRequestTopic(name=name) for name in names], allow_auto_topic_creation=False
    )
    assert {row.name for row in kafka.request(request, version).topics} == set(names)
