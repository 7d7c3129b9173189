"""Requests whose lengths, counts, strings or tagged fields are invalid."""

from __future__ import annotations

import struct

import pytest

from pykbroker_conformance.cases.hostile.bytes import closes, framed, raw_request, still_serves
from pykbroker_conformance.frame import Closed, Kafka, batch, case, produce_request
from wire.errors import ErrorCode
from wire.messages.create_topics import CreateTopicsRequest
from wire.messages.delete_topics import DeleteTopicsRequest
from wire.messages.describe_groups import DescribeGroupsRequest
from wire.messages.fetch import FetchRequest
from wire.messages.find_coordinator import FindCoordinatorRequest
from wire.messages.heartbeat import HeartbeatRequest
from wire.messages.join_group import JoinGroupRequest
from wire.messages.list_offsets import ListOffsetsRequest
from wire.messages.metadata import MetadataRequest
from wire.messages.offset_commit import OffsetCommitRequest
from wire.messages.offset_fetch import OffsetFetchRequest
from wire.messages.produce import ProduceRequest
from wire.records.batch import crc32c
from wire.schema import Message

# For each API, a non-flexible version and the bytes of the body that precede its first array.
BEFORE_ARRAY: dict[Message, tuple[int, bytes]] = {
    ProduceRequest: (3, b"\xff\xff" + b"\xff\xff" + b"\0\0\x10\0"),
    FetchRequest: (4, b"\xff\xff\xff\xff" + bytes(8) + b"\0\x10\0\0" + b"\0"),
    ListOffsetsRequest: (1, b"\xff\xff\xff\xff"),
    MetadataRequest: (1, b""),
    OffsetCommitRequest: (2, b"\0\1g" + b"\xff\xff\xff\xff" + b"\0\0" + b"\xff" * 8),
    OffsetFetchRequest: (1, b"\0\1g"),
    DescribeGroupsRequest: (0, b""),
    CreateTopicsRequest: (2, b""),
    DeleteTopicsRequest: (1, b""),
    JoinGroupRequest: (1, b"\0\1g" + b"\0\0\x27\x10" * 2 + b"\0\0" + b"\0\1t"),
}
# The same for a flexible version, where the array length is a varint.
BEFORE_COMPACT_ARRAY: dict[Message, tuple[int, bytes]] = {
    ProduceRequest: (9, b"\0" + b"\xff\xff" + b"\0\0\x10\0"),
    MetadataRequest: (9, b""),
    OffsetFetchRequest: (6, b"\2g"),
    DescribeGroupsRequest: (5, b""),
    CreateTopicsRequest: (5, b""),
    DeleteTopicsRequest: (4, b""),
    FindCoordinatorRequest: (4, b"\0"),
}
# For each API, a version and the bytes of the body that precede its first non-nullable string.
BEFORE_STRING: dict[Message, tuple[int, bytes]] = {
    FindCoordinatorRequest: (1, b""),
    HeartbeatRequest: (0, b""),
    JoinGroupRequest: (1, b""),
    OffsetCommitRequest: (2, b""),
    MetadataRequest: (1, b"\0\0\0\1"),
    DeleteTopicsRequest: (1, b"\0\0\0\1"),
    ListOffsetsRequest: (1, b"\xff\xff\xff\xff" + b"\0\0\0\1"),
}


@pytest.mark.parametrize("count", [2**31 - 1, 1 << 20])
@case(
    *BEFORE_ARRAY,
    versions="latest",
    feature="counts and lengths",
    why="The read() methods of Kafka's generated message classes",
)
def test_an_array_count_beyond_the_frame(kafka: Kafka, api: Message, count: int) -> None:
    """The broker closes the connection if an array length exceeds the number of bytes left in the frame."""
    version, before = BEFORE_ARRAY[api]
    assert closes(kafka, kafka.connection(), raw_request(api, version, before + struct.pack(">i", count)))


@case(
    *BEFORE_ARRAY,
    versions="latest",
    feature="counts and lengths",
    why="The read() methods of Kafka's generated message classes",
)
def test_a_negative_array_count(kafka: Kafka, api: Message) -> None:
    """The broker closes the connection on length -1 for a non-nullable array, and keeps serving after a length below -1."""
    version, before = BEFORE_ARRAY[api]
    if api not in (MetadataRequest, OffsetFetchRequest):
        assert closes(kafka, kafka.connection(), raw_request(api, version, before + struct.pack(">i", -1)))
    connection = kafka.connection()
    connection.send_raw(raw_request(api, version, before + struct.pack(">i", -2) + bytes(64)))
    connection.wait_closed(0.2)
    assert still_serves(kafka)


@case(
    *BEFORE_COMPACT_ARRAY,
    versions="latest",
    feature="counts and lengths",
    why="KIP-482; the read() methods of Kafka's generated message classes",
)
def test_a_compact_array_count_beyond_the_frame(kafka: Kafka, api: Message) -> None:
    """The broker closes the connection if a compact array length exceeds the number of bytes left in the frame."""
    version, before = BEFORE_COMPACT_ARRAY[api]
    assert closes(kafka, kafka.connection(), raw_request(api, version, before + b"\xff\xff\xff\xff\x07"))


@case(
    *BEFORE_COMPACT_ARRAY, versions="latest", feature="counts and lengths", why="ByteUtils.readUnsignedVarint"
)
def test_a_varint_without_end(kafka: Kafka, api: Message) -> None:
    """The broker closes the connection on a varint that is longer than five bytes."""
    version, before = BEFORE_COMPACT_ARRAY[api]
    assert closes(kafka, kafka.connection(), raw_request(api, version, before + b"\x80" * 16))


@pytest.mark.parametrize("length", [32767, 1000, -1])
@case(
    *BEFORE_STRING,
    versions="latest",
    feature="counts and lengths",
    why="The read() methods of Kafka's generated message classes",
)
def test_a_string_length_that_is_wrong(kafka: Kafka, api: Message, length: int) -> None:
    """The broker closes the connection on a string that extends past the frame, or on null for a non-nullable string."""
    version, before = BEFORE_STRING[api]
    assert closes(
        kafka, kafka.connection(), raw_request(api, version, before + struct.pack(">h", length) + b"abc")
    )


@case(feature="counts and lengths", why="RequestHeader.parse")
def test_a_client_id_beyond_the_frame(kafka: Kafka) -> None:
    """The broker closes the connection if the client ID extends past the end of the frame."""
    assert closes(kafka, kafka.connection(), framed(struct.pack(">hhih", 3, 1, 1, 1000) + b"short"))


@case(
    *BEFORE_STRING,
    versions="latest",
    feature="text",
    why="ByteBufferAccessor.readString decodes with replacement",
)
def test_invalid_utf_8(kafka: Kafka, api: Message) -> None:
    """A string with invalid UTF-8 gets a response, as in Kafka, or the broker closes the connection and keeps serving."""
    version, before = BEFORE_STRING[api]
    connection = kafka.connection()
    connection.send_raw(raw_request(api, version, before + b"\0\4\xff\xfe\xc3\x28" + bytes(64)))
    try:
        assert struct.unpack_from(">i", connection.receive_frame()) == (1,)
    except Closed:
        assert kafka.line is None
    assert still_serves(kafka)


@case(MetadataRequest, versions="9+", feature="tagged fields", why="KIP-482", differs="tagged-field-order")
def test_the_same_unknown_tag_twice(kafka: Kafka, version: int) -> None:
    """A duplicate unknown tag in the header is ignored, as in Kafka, or closes only that connection."""
    connection = kafka.connection()
    connection.send(MetadataRequest(topics=[]), version, header_tags=b"\x02\x01\x00\x01\x00")
    try:
        assert connection.receive().brokers
    except Closed:
        assert kafka.line is None
    assert still_serves(kafka)


BAD_TAGS = {
    "a field longer than the frame": b"\x01\x01\x7f",
    "more fields than the frame holds": b"\xff\xff\xff\xff\x07",
    "a field of negative length": b"\x01\x01\xff\xff\xff\xff\x0f",
}


@pytest.mark.parametrize("what", BAD_TAGS)
@case(MetadataRequest, versions="9+", feature="tagged fields", why="KIP-482; RawTaggedField")
def test_tagged_fields_beyond_the_frame(kafka: Kafka, version: int, what: str) -> None:
    """The broker closes the connection if the header's tagged fields extend past the frame or have a negative size."""
    connection = kafka.connection()
    connection.send(MetadataRequest(topics=[]), version, header_tags=BAD_TAGS[what], expects_response=False)
    assert connection.wait_closed()
    assert still_serves(kafka)


@case(ProduceRequest, versions="3+", feature="records", why="DefaultRecordBatch; LogValidator")
def test_a_batch_that_announces_too_many_records(kafka: Kafka) -> None:
    """A batch that declares 2^31 - 1 records returns INVALID_RECORD, and the partition accepts later batches."""
    topic = kafka.topic()
    lie = bytearray(batch(b"x"))
    struct.pack_into(">i", lie, 57, 2**31 - 1)
    struct.pack_into(">i", lie, 23, 2**31 - 2)  # last offset delta
    struct.pack_into(">I", lie, 17, crc32c(bytes(lie[21:])))
    assert kafka.produce(topic, records=bytes(lie)).error_code == ErrorCode.INVALID_RECORD
    assert kafka.produce(topic, b"y").base_offset == 0


@case(ProduceRequest, versions="3+", feature="records", why="MemoryRecords; LogValidator")
def test_garbage_instead_of_records(kafka: Kafka) -> None:
    """Garbage in place of a record batch returns an error or closes the connection, and the partition stays writable."""
    topic = kafka.topic()
    for garbage in (b"\xff" * 80, bytes(80), b"short"):
        connection = kafka.connection(about=produce_request(topic, b""))
        connection.send(produce_request(topic, garbage), kafka.version(ProduceRequest))
        try:
            (row,) = connection.receive().responses
            assert row.partition_responses[0].error_code != 0 or garbage == b"short"
        except Closed:
            connection.close()
    assert kafka.produce(topic, b"y").error_code == 0
