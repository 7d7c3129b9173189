"""The overhead of Produce and SyncGroup requests is measured without parsing them."""

from __future__ import annotations

import pytest

from pykbroker.api.dispatching.request_sizes import size_without_payloads
from tests.support.handlers.handler_client import versions_of
from wire.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from wire.messages.sync_group import SyncGroupRequest, SyncGroupRequestAssignment
from wire.schema import Array, Bytes, Field, Group, Int32, Message, Records, String, Uuid

NO_LIMIT = 1 << 30


def size_without_records(buffer, at, end, version, limit):
    return size_without_payloads(ProduceRequest, version, buffer, at, end, limit)


def size_without_assignments(buffer, at, end, version, limit):
    return size_without_payloads(SyncGroupRequest, version, buffer, at, end, limit)


def body(version: int, partitions: int, records: bytes | None) -> bytes:
    rows = [PartitionProduceData(index=index, records=records) for index in range(partitions)]
    topics = [
        TopicProduceData(name=name, topic_id=bytes(16), partition_data=rows) for name in ("t", "u" * 200)
    ]
    request = ProduceRequest(topic_data=topics, transactional_id="me", acks=1)
    return b"".join(ProduceRequest.build(version, request))


@pytest.mark.parametrize("version", versions_of("Produce"))
def test_everything_except_the_records_is_counted(version: int) -> None:
    data = b"before" + body(version, 3, bytes(1000))
    expected = len(data) - len(b"before") - 6 * 1000
    assert size_without_records(data, 6, len(data), version, NO_LIMIT) == expected
    assert size_without_records(memoryview(data), 6, len(data), version, NO_LIMIT) == expected
    without = body(version, 3, None)
    assert size_without_records(without, 0, len(without), version, NO_LIMIT) == len(without)


@pytest.mark.parametrize("version", versions_of("Produce"))
def test_counting_stops_at_the_limit_and_at_malformed_data(version: int) -> None:
    data = body(version, 1000, None)
    assert size_without_records(data, 0, len(data), version, 500) > 500
    for end in range(0, 300, 7):
        assert size_without_records(data[:end], 0, end, version, NO_LIMIT) <= end
    assert size_without_records(b"\xff" * 1000, 0, 1000, version, NO_LIMIT) <= 1000


def test_tagged_fields_are_counted() -> None:
    """The parser keeps every unknown tagged field in memory."""
    data = body(9, 1, bytes(1000))[:-1] + b"\xff\x7f" + b"".join(bytes([1, 0]) for _ in range(16383))
    assert size_without_records(data, 0, len(data), 9, NO_LIMIT) == len(data) - 2000
    assert size_without_records(data, 0, len(data), 9, 10_000) > 10_000


@pytest.mark.parametrize("version", versions_of("SyncGroup"))
def test_assignments_are_not_counted(version: int) -> None:
    rows = [SyncGroupRequestAssignment(member_id="m", assignment=bytes(size)) for size in (0, 5, 70_000)]
    data = b"".join(
        SyncGroupRequest.build(version, SyncGroupRequest(group_id="g", member_id="m", assignments=rows))
    )
    assert size_without_assignments(data, 0, len(data), version, 100) == len(data) - 70_005
    assert size_without_assignments(data, 0, len(data), version, 20) > 20


@pytest.mark.parametrize("version", [0, 1])
def test_scan_follows_the_declaration(version):
    """The message has every kind of field, before and between its payloads."""
    inner = Group("Inner", [Field("id", Uuid), Field("data", Bytes)])
    row = Group(
        "Row",
        [
            Field("numbers", Array(Int32)),
            Field("names", Array(String), nullable="0+"),
            Field("inner", inner, nullable="0+", default=None),
            Field("note", String, "1+", tag=0),
            Field("records", Records, nullable="0+"),
        ],
    )
    message = Message(
        "Future", key=None, kind="data", versions="0-1", flexible="1+", fields=[Field("rows", Array(row))]
    )
    rows = [
        row(numbers=[1, 2], names=["a", "bc"], inner=inner(data=bytes(300)), note="n", records=bytes(1000)),
        row(names=None, records=bytes(20_000)),
    ]
    data = b"".join(message.build(version, message(rows=rows)))
    assert size_without_payloads(message, version, data, 0, len(data), 200) == len(data) - 21_300
    assert size_without_payloads(message, version, data, 0, len(data), 20) > 20
