"""The metrics port: its metrics, formats, probes, TLS and limits."""

from __future__ import annotations

import gzip
import ssl
from contextlib import suppress
from datetime import UTC, datetime
from importlib import metadata
from typing import Any

import pytest
import trio
import trustme

from pykbroker.core.cluster.image import ClusterImage, PartitionImage, TopicImage
from pykbroker.errors import ConfigError
from pykbroker.metrics.changes import PartitionChanges
from pykbroker.metrics.exposition import CLOCK_CHECK_LINES, MAX_LABEL_CHARS, Family, encode_chunks
from pykbroker.metrics.http import MAX_CONNECTIONS, MAX_HEADER_BYTES, SEND_TIMEOUT_S, accepts_gzip
from pykbroker.testing.simulated.client import Client
from pykbroker.testing.simulated.world import MemoryWorld
from tests.support.certificates import IS_CA, issue
from tests.support.scraping import PORT, Metrics, Page, get, parse_page, read_to_end, scrape
from tests.support.seeds import seeded_world
from tests.support.world.broker import broker_client, create_broker, running_broker
from tests.support.world.client import connect, create_topic, produce
from tests.support.world.decorators import in_world
from wire.messages.create_topics import CreatableTopic
from wire.messages.fetch import FetchPartition, FetchTopic
from wire.messages.incremental_alter_configs import AlterableConfig, AlterConfigsResource
from wire.messages.offset_commit import OffsetCommitRequestPartition, OffsetCommitRequestTopic
from wire.messages.share_acknowledge import AcknowledgementBatch, AcknowledgePartition, AcknowledgeTopic
from wire.messages.share_fetch import FetchPartition as SharedPartition
from wire.messages.share_fetch import FetchTopic as SharedTopic

METRICS_PORT = {"pykbroker.metrics.listen": f"b0:{PORT}"}


async def commit(client: Client, group: str, topic: str, offset: int) -> None:
    """Commit an offset of partition 0 for a group without members."""
    row = OffsetCommitRequestPartition(partition_index=0, committed_offset=offset)
    asked = [OffsetCommitRequestTopic(name=topic, partitions=[row])]
    response = await client.request("OffsetCommit", 8, group_id=group, topics=asked)
    assert [each.error_code for each in response.topics[0].partitions] == [0]


@in_world()
async def test_produce_and_fetch_traffic_is_counted(world: MemoryWorld) -> None:
    async with broker_client(world.host("b0"), METRICS_PORT) as client:
        await create_topic(client, "orders")
        await produce(client, "orders", b"one", b"two")
        await produce(client, "orders", b"three")
        for version in (12, 13):  # Version 12 uses the topic's name, and version 13 its ID.
            (topic_id,) = topic_ids(await client.request("Metadata", 12, topics=None))
            requested = FetchPartition(partition=0, partition_max_bytes=1 << 20)
            asked = [FetchTopic(topic="orders", topic_id=topic_id, partitions=[requested])]
            await client.request("Fetch", version, max_wait_ms=0, max_bytes=1 << 20, topics=asked)
        network = world.host("client").world.network
        metrics = await scrape(network, "b0")
        await client.request("DeleteTopics", 5, topic_names=["orders"], timeout_ms=10_000)
        later = await scrape(network, "b0")

    def count(name: str) -> float:
        total = metrics.value(f"kafka_server_brokertopicmetrics_{name}_total")
        assert total == metrics.value(f"kafka_server_brokertopicmetrics_{name}_total", topic="orders")
        return total

    assert count("messagesin") == 3
    assert later.samples["kafka_server_brokertopicmetrics_messagesin_total"] == {frozenset(): 3}
    assert (count("totalproducerequests"), count("totalfetchrequests")) == (2, 2)
    assert count("bytesout") == 2 * count("bytesin") > 0
    requests = "kafka_network_requestmetrics_requests_total"
    assert [metrics.value(requests, request=name) for name in ("Produce", "Fetch", "FetchConsumer")] == [
        2,
        2,
        2,
    ]
    assert metrics.value("kafka_network_requestmetrics_totaltimems", request="Produce", quantile="0.99") >= 0


def topic_ids(metadata: Any) -> list[bytes]:
    return [topic.topic_id for topic in metadata.topics]


@pytest.mark.parametrize("address", ["here", "b0", "99999", "b0:"])
def test_invalid_listen_address_is_rejected(address: str) -> None:
    with pytest.raises(ConfigError, match="give for example 9308"):
        create_broker(seeded_world().host("b0"), {"pykbroker.metrics.listen": address})


def test_page_is_encoded_in_short_time_slices() -> None:
    """The fake clock advances by a millisecond at each reading."""
    now_ms = iter(range(1_000_000)).__next__
    families = [Family("a", "gauge", "", [("", 1)] * 10_000)]
    longest = max(piece.count(b"\n") for piece in encode_chunks(families, now_ms))
    assert longest <= CLOCK_CHECK_LINES + 1  # The header has two lines.


def test_unclean_elections_and_isr_changes_are_counted() -> None:
    """Broker 0 leads all partitions, whose ISR and leader recovery state change."""

    def image(*partitions: tuple[tuple[int, ...], int]) -> ClusterImage:
        rows = tuple(
            PartitionImage(index, 0, 0, isr, (0, 1), leader_recovery_state=state)
            for index, (isr, state) in enumerate(partitions)
        )
        return ClusterImage(controller_id=1).with_topics([TopicImage("t", bytes(16), rows)])

    before = image(((0, 1), 0), ((0, 1), 0), ((0,), 1))
    after = image(((0,), 1), ((0, 1), 0), ((0, 1), 0), ((0,), 1))
    for broker_id, expected in ((0, (0, 1, 1)), (1, (1, 0, 0))):
        counted = PartitionChanges(broker_id)
        for old, new in ((ClusterImage(), before), (before, after), (after, after)):
            counted.record(old, new)
        assert (counted.unclean_elections, counted.isr_shrinks, counted.isr_expands) == expected


@in_world()
async def test_openmetrics_format_is_used_on_request(world: MemoryWorld) -> None:
    async with broker_client(world.host("b0"), METRICS_PORT) as client:
        await create_topic(client, "orders")
        accept = "Accept: application/openmetrics-text;version=1.0.0\r\n"
        page = await get(world.host("client").world.network, "b0", "/metrics", accept)
    assert "application/openmetrics-text" in page.head
    assert page.text.endswith("\n# EOF\n")
    kinds = Metrics(page.text).kinds
    assert kinds["kafka_server_brokertopicmetrics_messagesin"] == "counter"
    assert not [name for name in kinds if name.endswith("_total")]


@pytest.mark.parametrize(
    ("accepted", "expected"),
    [
        ("gzip", True),
        ("deflate, GZIP;q=0.5", True),
        ("*", True),
        ("", False),
        ("br", False),
        ("gzip;q=0.0", False),
    ],
)
def test_accepts_gzip_parses_accept_encoding(accepted: str, expected: bool) -> None:
    assert accepts_gzip(accepted) is expected


@in_world()
async def test_scrape_is_compressed_on_request(world: MemoryWorld) -> None:
    async with (
        running_broker(world.host("b0"), METRICS_PORT),
        await world.host("client").world.network.connect("b0", PORT) as stream,
    ):
        await stream.send_all(b"GET /metrics HTTP/1.0\r\nAccept-Encoding: gzip\r\n\r\n")
        head, _, body = (await read_to_end(stream)).partition(b"\r\n\r\n")
    assert b"\r\nContent-Encoding: gzip" in head
    text = gzip.decompress(body)
    assert len(text) > 4 * len(body)
    assert Metrics(text.decode()).value("kafka_brokers") == 1


@in_world()
async def test_tls_port_requires_a_client_certificate(world: MemoryWorld) -> None:
    authority = trustme.CA(key_type=trustme.KeyType.ECDSA)
    internal, client_certificate = (
        authority.issue_cert(name, key_type=trustme.KeyType.ECDSA) for name in ("b0", "prometheus")
    )
    settings = {
        "pykbroker.metrics.listen": f"SSL://b0:{PORT}",
        "ssl.keystore.key": internal.private_key_and_cert_chain_pem.bytes().decode(),
        "listener.name.metrics.ssl.truststore.certificates": authority.cert_pem.bytes().decode(),
        "listener.name.metrics.ssl.client.auth": "required",
    }
    context = ssl.create_default_context()
    authority.configure_trust(context)
    async with running_broker(world.host("b0"), settings):

        async def scraped() -> bytes:
            stream = await world.host("client").world.network.connect("b0", PORT)
            async with trio.SSLStream(
                stream, context, server_hostname="b0", https_compatible=True
            ) as secured:
                await secured.send_all(b"GET /metrics HTTP/1.0\r\n\r\n")
                return await read_to_end(secured)

        with pytest.raises(trio.BrokenResourceError):
            await scraped()
        client_certificate.configure_cert(context)
        assert Metrics(parse_page(await scraped()).text).value("kafka_brokers") == 1


@in_world()
async def test_expiry_of_each_listeners_certificate_and_ca_is_reported(world: MemoryWorld) -> None:
    ca = issue("CA", extensions=[IS_CA], years=(2001, 2150))
    settings = {
        "listeners": "PLAINTEXT://b0:9092,SSL://b0:9093",
        "ssl.keystore.key": issue("b0", ca, years=(2001, 2100)).with_key,
        "ssl.truststore.certificates": ca.pem,
    }
    async with running_broker(world.host("b0"), METRICS_PORT | settings):
        metrics = await scrape(world.host("client").world.network, "b0")
    for role, year in (("own", 2100), ("ca", 2150)):
        expiry = metrics.value(
            "pykbroker_certificate_expiry_timestamp_seconds", listener="SSL", certificate=role
        )
        assert expiry == datetime(year, 1, 1, tzinfo=UTC).timestamp()


@in_world()
async def test_starting_broker_is_live_but_not_ready(world: MemoryWorld) -> None:
    network = world.host("client").world.network
    broker = create_broker(world.host("b0"), METRICS_PORT | {"zookeeper.connect": "nowhere:2181"})
    async with trio.open_nursery() as nursery:
        nursery.start_soon(broker.run, lambda: None)
        await trio.sleep(1)
        ready, live, metrics = [await get(network, "b0", path) for path in ("/ready", "/live", "/metrics")]
        nursery.cancel_scope.cancel()
    assert (ready.status, ready.text) == (503, "the broker is joining its cluster\n")
    assert (live.status, metrics.status) == (200, 503)


@in_world()
async def test_running_broker_is_ready_until_it_shuts_down(world: MemoryWorld) -> None:
    async with running_broker(world.host("b0"), METRICS_PORT) as broker:
        ready = await get(world.host("client").world.network, "b0", "/ready")
        assert broker.unready() is None
    assert ready.status == 200
    assert broker.unready() == "the broker is shutting down"


@in_world()
async def test_unwritable_log_dir_is_counted_as_offline(world: MemoryWorld) -> None:
    host, network = world.host("b0"), world.host("client").world.network
    async with (
        running_broker(host, METRICS_PORT) as broker,
        await connect(world, "b0") as client,
    ):
        await create_topic(client, "orders")
        name = "kafka_log_logmanager_offlinelogdirectorycount"
        before = await scrape(network, "b0")
        broker.replicas.partition("orders", 0).faults.write_failed = True  # Simulate a failed write.
        after = await scrape(network, "b0")
    assert (before.value(name), after.value(name)) == (0, 1)


@in_world()
async def test_browser_is_served_only_under_a_name_of_the_broker(world):
    network = world.host("client").world.network
    settings = METRICS_PORT | {"advertised.listeners": "PLAINTEXT://kafka.example.com:9092"}
    async with running_broker(world.host("b0"), settings):
        for host, status in ("kafka.example.com", 200), ("b0", 200), ("page.example.com", 403):
            async with await network.connect("b0", PORT) as stream:
                await stream.send_all(
                    f"GET /live HTTP/1.0\r\nHost: {host}\r\nUser-Agent: Mozilla/5.0\r\n\r\n".encode()
                )
                assert parse_page(await read_to_end(stream)).status == status


INVALID_REQUESTS = {
    "unknown path": (b"GET /kafka HTTP/1.1\r\nHost: b0\r\n\r\n", 404),
    "unsupported method": (b"DELETE /metrics HTTP/1.1\r\nHost: b0\r\n\r\n", 405),
    "a body": (b"GET /live HTTP/1.1\r\nHost: b0\r\nContent-Length: 9999999999\r\n\r\n", 413),
    "a Kafka request": (b"\0\0\0\x12\0\x12\0\x03\0\0\0\0\0\x04test\0\x02a\x02b\0\r\n\r\n", 400),
    "oversized headers": (b"GET /live HTTP/1.1\r\n" + b"a: b\r\n" * MAX_HEADER_BYTES, 431),
}


LARGE_REQUEST_BYTES = 1000


@in_world()
async def test_invalid_http_requests_are_rejected(world: MemoryWorld) -> None:
    network = world.host("client").world.network
    async with running_broker(world.host("b0"), METRICS_PORT):
        for name, (request, status) in INVALID_REQUESTS.items():
            async with await network.connect("b0", PORT) as stream:
                await stream.send_all(request)
                try:
                    assert (await read_headers(stream)).status == status, name
                except trio.BrokenResourceError:
                    # The port closes the connection with unread data, and the reset can overtake the response.
                    assert len(request) > LARGE_REQUEST_BYTES, name
        assert (await get(network, "b0", "/live")).status == 200


async def read_headers(stream: trio.abc.Stream) -> Page:
    data = b""
    while b"\r\n\r\n" not in data:
        received = await stream.receive_some()
        assert received, data
        data += received
    return parse_page(data)


@in_world()
async def test_probe_succeeds_at_the_connection_limit(world: MemoryWorld) -> None:
    network = world.host("client").world.network
    async with running_broker(world.host("b0"), METRICS_PORT):
        streams = [await network.connect("b0", PORT) for _ in range(MAX_CONNECTIONS)]
        for stream in streams * 2:
            await stream.send_all(b"HEAD /ready HTTP/1.1\r\nHost: b0\r\n\r\n")
            assert (await read_headers(stream))[::2] == (200, "")
        assert (await get(network, "b0", "/live")).status == 200
        with suppress(trio.BrokenResourceError):
            assert await read_to_end(streams.pop(0)) == b""  # The longest idle connection was evicted.
        for stream in streams:
            await stream.send_all(b"HEAD /ready HTTP/1.1\r\nHost: b0\r\n\r\n")
            assert (await read_headers(stream)).status == 200
            await stream.aclose()


@pytest.mark.slower
@in_world()
async def test_client_that_does_not_read_is_disconnected(world: MemoryWorld) -> None:
    network = world.host("client").world.network
    async with (
        running_broker(world.host("b0"), METRICS_PORT) as broker,
        await connect(world, "b0") as client,
    ):
        wide = CreatableTopic(name="wide", num_partitions=1000, replication_factor=1)
        await client.request("CreateTopics", topics=[wide], timeout_ms=10_000)
        async with await network.connect("b0", PORT) as stream:
            await stream.send_all(b"GET /metrics HTTP/1.1\r\nHost: b0\r\n\r\n")
            await trio.sleep(SEND_TIMEOUT_S + 1)
            # These bytes end a complete chunked response.
            assert not (await read_to_end(stream)).endswith(b"0\r\n\r\n")
        assert broker.unready() is None


@in_world()
async def test_group_names_are_escaped_and_shortened_in_labels(world: MemoryWorld) -> None:
    names = ['a"} 1\nkafka_brokers 7', "back\\slash\\", "x" * 5000, "x" * 4999 + "y", "\u2028Ж"]
    async with broker_client(world.host("b0"), METRICS_PORT) as client:
        await create_topic(client, "orders")
        await client.request("FindCoordinator", 3, key="any", key_type=0)
        for name in names:
            await commit(client, name, "orders", 0)
        metrics = await scrape(world.host("client").world.network, "b0")
    labels = metrics.label_values("kafka_consumergroup_lag", "consumergroup")
    assert labels > {name for name in names if len(name) < MAX_LABEL_CHARS}
    assert len(labels) == len(names)
    assert max(map(len, labels)) <= MAX_LABEL_CHARS
    assert metrics.value("kafka_brokers") == 1


@in_world()
async def test_members_of_consumer_and_share_groups_are_counted(world: MemoryWorld) -> None:
    async with broker_client(world.host("b0"), METRICS_PORT) as client:
        await create_topic(client, "orders")
        await client.request("FindCoordinator", 3, key="any", key_type=0)
        asked = {"member_id": "A" * 22, "subscribed_topic_names": ["orders"]}
        join_fields = {"rebalance_timeout_ms": 60_000, "topic_partitions": []}
        consumer = await client.request(
            "ConsumerGroupHeartbeat", 1, group_id="consumers", **asked, **join_fields
        )
        sharer = await client.request("ShareGroupHeartbeat", 1, group_id="sharers", **asked)
        assert (consumer.error_code, sharer.error_code) == (0, 0)
        metrics = await scrape(world.host("client").world.network, "b0")
    for group in ("consumers", "sharers"):
        assert metrics.value("kafka_consumergroup_members", consumergroup=group) == 1
    assert metrics.value("kafka_coordinator_group_groupmetadatamanager_numgroups") == 2


@in_world()
async def test_group_that_has_never_committed_lags_by_the_whole_log(world: MemoryWorld) -> None:
    async with broker_client(world.host("b0"), METRICS_PORT) as client:
        for topic in ("orders", "unread"):
            await create_topic(client, topic)
            await produce(client, topic, b"one", b"two")
        await client.request("FindCoordinator", 3, key="any", key_type=0)
        member = {"member_id": "A" * 22, "rebalance_timeout_ms": 60_000, "topic_partitions": []}
        await client.request(
            "ConsumerGroupHeartbeat",
            1,
            group_id="readers",
            subscribed_topic_names=["orders", "missing"],
            **member,
        )
        metrics = await scrape(world.host("client").world.network, "b0")
    name = "pykbroker_consumergroup_uncommitted_partition_records"
    assert metrics.label_values(name, "topic") == {"orders"}
    assert metrics.value(name, consumergroup="readers", topic="orders", partition="0") == 2
    assert not metrics.samples.get("kafka_consumergroup_lag_sum")


@in_world()
async def test_version_is_reported(world: MemoryWorld) -> None:
    async with broker_client(world.host("b0"), METRICS_PORT):
        metrics = await scrape(world.host("client").world.network, "b0")
    assert metrics.value("pykbroker_build_info", version=metadata.version("pykbroker")) == 1


@in_world()
async def test_share_group_lag_counts_the_unaccepted_records(world: MemoryWorld) -> None:
    """The group accepts the first and the third of four records."""
    member = {"group_id": "sharers", "member_id": "A" * 22}
    async with broker_client(world.host("b0"), METRICS_PORT) as client:
        await create_topic(client, "orders")
        await produce(client, "orders", *(b"%d" % number for number in range(4)))
        (topic_id,) = topic_ids(await client.request("Metadata", 12, topics=None))
        earliest = AlterableConfig(name="share.auto.offset.reset", value="earliest")
        group = AlterConfigsResource(resource_type=32, resource_name="sharers", configs=[earliest])
        await client.request("IncrementalAlterConfigs", resources=[group])
        await client.request("FindCoordinator", 3, key="any", key_type=0)
        heartbeat = member | {"member_epoch": 0, "subscribed_topic_names": ["orders"]}
        joined = await client.request("ShareGroupHeartbeat", 1, **heartbeat)
        assert joined.assignment.topic_partitions
        requested = {"max_wait_ms": 500, "min_bytes": 1, "max_records": 100, "batch_size": 100}
        topics: list[Any] = [SharedTopic(topic_id=topic_id, partitions=[SharedPartition(partition_index=0)])]
        fetched = await client.request(
            "ShareFetch", 2, share_session_epoch=0, topics=topics, **requested, **member
        )
        assert fetched.responses[0].partitions[0].acquired_records
        accepted = [
            AcknowledgementBatch(first_offset=each, last_offset=each, acknowledge_types=[1])
            for each in (0, 2)
        ]
        rows = [AcknowledgePartition(partition_index=0, acknowledgement_batches=accepted)]
        topics = [AcknowledgeTopic(topic_id=topic_id, partitions=rows)]
        response = await client.request("ShareAcknowledge", 2, share_session_epoch=1, topics=topics, **member)
        assert response.responses[0].partitions[0].error_code == 0
        metrics = await scrape(world.host("client").world.network, "b0")
    partition_labels = {"consumergroup": "sharers", "topic": "orders", "partition": "0"}
    assert metrics.value("kafka_consumergroup_lag", **partition_labels) == 2
    assert metrics.value("kafka_consumergroup_lag_sum", consumergroup="sharers", topic="orders") == 2
