"""Requests that are large but ordinary, and that Kafka accepts with its default settings."""

from __future__ import annotations

import os
from functools import partial

import pytest

from pykbroker_conformance.frame import (
    EARLIEST,
    LATEST,
    Codec,
    Kafka,
    Record,
    batch,
    case,
    eventually,
    make,
    now_ms,
    records_in,
)
from pykbroker_conformance.frame.admin import TOPIC, create, new_topic
from pykbroker_conformance.frame.groups import Member, commit, fetched, stable, subscription
from pykbroker_conformance.frame.partitions import (
    deletion_of,
    fetch_of,
    fetch_partition,
    offsets_of,
    parts,
    produce_to,
    temporary_topic,
)
from pykbroker_conformance.frame.transactions import READ_COMMITTED, TRANSACTION_APIS, transactional
from wire.messages.create_topics import CreateTopicsRequest
from wire.messages.delete_records import DeleteRecordsRequest
from wire.messages.delete_topics import DeleteTopicsRequest
from wire.messages.describe_configs import DescribeConfigsRequest
from wire.messages.describe_groups import DescribeGroupsRequest
from wire.messages.end_txn import EndTxnRequest
from wire.messages.fetch import FetchRequest
from wire.messages.join_group import JoinGroupRequest
from wire.messages.list_offsets import ListOffsetsRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.messages.produce import ProduceRequest
from wire.messages.sync_group import SyncGroupRequest

MEGABYTE = 1_000_000
PARTITIONS = range(300)

large_case = partial(
    case, feature="large requests", versions="latest", why="socket.request.max.bytes is 100 MB"
)


@large_case(
    ProduceRequest, also=(FetchRequest,), why="socket.request.max.bytes; Azure/azure-event-hubs-for-kafka#255"
)
def test_twenty_megabytes(kafka: Kafka) -> None:
    """A Produce of 20 MB in 25 batches is appended, and one Fetch returns them all."""
    noise = os.urandom(800_000)
    values = [b"%d" % index + noise for index in range(25)]
    with temporary_topic(kafka, len(values)) as topic:
        response = kafka.request(
            produce_to(*((topic, index, batch(value)) for index, value in enumerate(values)))
        )
        assert sorted((index, row.error_code) for _, index, row in parts(response)) == [
            (i, 0) for i in range(25)
        ]
        request = fetch_of(*((topic, fetch_partition(index)) for index in range(25)), max_bytes=50 * MEGABYTE)
        found = {index: records_in(row.records) for _, index, row in parts(kafka.request(request))}
        assert [
            index for index, value in enumerate(values) if [each.value for each in found[index]] != [value]
        ] == []


@large_case(ProduceRequest, also=(FetchRequest,), why="max.message.bytes; KIP-74")
def test_large_record(kafka: Kafka) -> None:
    """A topic's max.message.bytes can exceed the broker's default, so that it can hold a record of 10 MB."""
    value = os.urandom(MEGABYTE) * 10
    with temporary_topic(kafka, max_message_bytes=11 * MEGABYTE) as topic:
        assert kafka.produce(topic, value).error_code == 0
        assert [each.value == value for each in kafka.records(topic)] == [True]


@pytest.mark.parametrize(
    "codec", [Codec.GZIP, Codec.SNAPPY, Codec.LZ4, Codec.ZSTD], ids=lambda codec: codec.name.lower()
)
@large_case(
    ProduceRequest,
    also=(FetchRequest, ListOffsetsRequest),
    why="max.message.bytes limits the compressed size",
)
def test_large_batch_that_compresses_well(kafka: Kafka, codec: Codec) -> None:
    """A batch within max.message.bytes is accepted and can be searched, although its records have 6 MB."""
    topic, now = kafka.topic(), now_ms()
    records = [Record(0, now + index, None, bytes(2 * MEGABYTE)) for index in range(3)]
    assert kafka.produce(topic, *records, codec=codec).error_code == 0
    assert [len(each.value or b"") for each in kafka.records(topic)] == [2 * MEGABYTE] * 3
    assert kafka.offset(topic, now + 2) == 2


@pytest.mark.parametrize("compression", ["producer", "gzip"])
@large_case(ProduceRequest, also=(FetchRequest,), why="KIP-82")
def test_many_headers(kafka: Kafka, compression: str) -> None:
    """A record keeps 2,000 headers in their order, a header of 200 kB, names that are not ASCII, and a key of 100 kB."""
    topic = kafka.topic(compression_type=compression)
    headers = [(f"trace-{index % 1500}", b"%d" % index) for index in range(2000)]
    headers += [
        ("stack-trace", os.urandom(200_000)),
        ("größe-大小-📦", b""),
        ("", None),
        ("n" * 40_000, b"\xff"),
    ]
    sent = Record(0, now_ms(), os.urandom(100_000), b"value", tuple(headers))
    assert kafka.produce(topic, sent).error_code == 0
    (found,) = kafka.records(topic)
    assert (found.key == sent.key, found.value, list(found.headers) == headers) == (True, b"value", True)


@large_case(
    ProduceRequest, also=(FetchRequest,), why="DefaultRecord: the offset delta is a varint of 32 bits"
)
def test_many_records_in_a_batch(kafka: Kafka) -> None:
    """A batch of 70,000 tiny records, more than 16 bits can count, gets consecutive offsets."""
    topic = kafka.topic()
    assert kafka.produce(topic, *[b""] * 70_000).base_offset == 0
    assert kafka.produce(topic, b"next").base_offset == 70_000
    assert [each.value for each in kafka.records(topic, 70_000)] == [b"next"]


@large_case(
    ProduceRequest,
    also=(FetchRequest, ListOffsetsRequest, DeleteRecordsRequest, OffsetCommitRequest, OffsetFetchRequest),
)
def test_many_partitions(kafka: Kafka) -> None:
    """Produce, Fetch, ListOffsets, OffsetCommit, OffsetFetch and DeleteRecords each handle 300 partitions at once."""

    def results(request: object, *fields: str) -> dict[int, list[object]]:
        return {
            index: [getattr(row, name) for name in fields] for _, index, row in parts(kafka.request(request))
        }

    with temporary_topic(kafka, len(PARTITIONS)) as topic:
        values = {index: [b"%d" % index] * (1 + index % 3) for index in PARTITIONS}
        ends = {index: [0, len(each)] for index, each in values.items()}
        request = produce_to(*((topic, index, batch(*each)) for index, each in values.items()))
        assert results(request, "error_code", "base_offset") == {index: [0, 0] for index in PARTITIONS}
        found = results(fetch_of(*((topic, fetch_partition(index)) for index in PARTITIONS)), "records")
        assert {
            index: [each.value for each in records_in(data)] for index, (data,) in found.items()
        } == values
        assert (
            results(offsets_of(*((topic, index, LATEST) for index in PARTITIONS)), "error_code", "offset")
            == ends
        )

        group = kafka.group()
        rows = [
            {"partition_index": i, "committed_offset": i, "committed_metadata": "m" * 100} for i in PARTITIONS
        ]
        fields = {
            "group_id": group,
            "topics": [{"name": topic.name, "topic_id": topic.id, "partitions": rows}],
        }
        assert results(make(OffsetCommitRequest, fields), "error_code") == {
            index: [0] for index in PARTITIONS
        }
        _, (offsets,) = fetched(kafka, group, {topic: [*PARTITIONS]})
        assert {row.partition_index: row.committed_offset for row in offsets.partitions} == {
            i: i for i in PARTITIONS
        }

        assert (
            results(deletion_of(*((topic, index, -1) for index in PARTITIONS)), "error_code", "low_watermark")
            == ends
        )
        assert (
            results(offsets_of(*((topic, index, EARLIEST) for index in PARTITIONS)), "error_code", "offset")
            == ends
        )


@large_case(EndTxnRequest, also=TRANSACTION_APIS, slow=True)
def test_many_partitions_in_a_transaction(kafka: Kafka) -> None:
    """A transaction can add 300 partitions in one request, write to them in one request, and commit."""
    with temporary_topic(kafka, len(PARTITIONS)) as topic:
        producer = transactional(kafka)
        producer.add(topic, *PARTITIONS)
        request = produce_to(*((topic, index, producer.batch(b"x")) for index in PARTITIONS))
        request.transactional_id = producer.transactional_id
        eventually(lambda: {row.error_code for _, _, row in parts(kafka.request(request))} == {0})
        producer.commit()
        request = fetch_of(
            *((topic, fetch_partition(index)) for index in PARTITIONS), isolation_level=READ_COMMITTED
        )
        assert [row.last_stable_offset for _, _, row in parts(kafka.request(request))] == [2] * len(
            PARTITIONS
        )


@large_case(CreateTopicsRequest, also=(DescribeConfigsRequest, DeleteTopicsRequest))
def test_many_topics(kafka: Kafka) -> None:
    """CreateTopics, DescribeConfigs and DeleteTopics each handle 130 topics, more than one varint byte can count."""
    names = sorted(kafka.name("topic") for _ in range(130))
    expected = [(name, 0) for name in names]
    created = create(kafka, *map(new_topic, names), timeout_ms=60_000)  # Kafka is slow with ZooKeeper.
    assert sorted((row.name, row.error_code) for row in created) == expected
    resources = [
        {"resource_type": TOPIC, "resource_name": name, "configuration_keys": None} for name in names
    ]
    request = make(DescribeConfigsRequest, {"resources": resources})
    eventually(
        lambda: (
            sorted((row.resource_name, row.error_code) for row in kafka.request(request).results) == expected
        )
    )
    fields = {"topic_names": names, "topics": [{"name": name} for name in names], "timeout_ms": 60_000}
    deleted = kafka.request(make(DeleteTopicsRequest, fields), timeout_s=65).responses
    assert sorted((row.name, row.error_code) for row in deleted) == expected


@large_case(DescribeGroupsRequest, also=(OffsetCommitRequest,))
def test_many_groups(kafka: Kafka) -> None:
    """DescribeGroups returns a result for each of 500 groups, as lag monitors request them."""
    group = kafka.group()
    assert commit(kafka, group, kafka.topic()) == 0
    names = [group, *(f"{group}-{index}" for index in range(499))]
    rows = kafka.request(DescribeGroupsRequest(groups=names)).groups
    assert sorted(row.group_id for row in rows) == sorted(names)
    assert [row.group_state for row in rows if row.group_id == group] == ["Empty"]


@large_case(JoinGroupRequest, also=(SyncGroupRequest,))
def test_many_subscribed_topics(kafka: Kafka) -> None:
    """A member can subscribe to 2,000 topics under each of several assignors, as a pattern subscription does."""
    metadata = subscription(*(f"service.events.region-{index}" for index in range(2000)))
    protocols = dict.fromkeys(("range", "roundrobin", "sticky", "cooperative-sticky"), metadata)
    leader: Member = stable(kafka, 2, protocols=protocols)[0]
    assert [bytes(each.metadata) == metadata for each in leader.joined.members] == [True, True]
