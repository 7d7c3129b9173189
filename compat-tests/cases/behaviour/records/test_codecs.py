"""Batches that the broker compresses itself, and the encodings that each client library produces.

Every response passes the strict reader (frame/strict), which checks the framing and the headers of each codec.
"""

from __future__ import annotations

import gzip
import os
import sys
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import cramjam
import pytest

from pykbroker_conformance.frame import (
    Codec,
    Kafka,
    NotSupported,
    Record,
    batch,
    batches_in,
    case,
    now_ms,
    records_in,
)
from pykbroker_conformance.frame.logs import CLEANER, FILLER, CompactedLog
from pykbroker_conformance.frame.records import changed, prose
from wire.messages.fetch import FetchRequest
from wire.messages.list_offsets import ListOffsetsRequest
from wire.messages.produce import ProduceRequest
from wire.records import compression
from wire.records.legacy import repair_lz4, write_message
from wire.records.lz4_frames import END_MARK, KAFKA_HEADER, MAGIC

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

TOPIC_CODECS = {
    "uncompressed": Codec.NONE,
    "gzip": Codec.GZIP,
    "snappy": Codec.SNAPPY,
    "lz4": Codec.LZ4,
    "zstd": Codec.ZSTD,
}
OLD_CODECS = ("uncompressed", "gzip", "snappy", "lz4")
LENGTH_AT, ATTRIBUTES_AT, RECORDS_AT = 8, 21, 61
TEXT, NOISE = prose(70_000), os.urandom(70_000)  # Each is more than a block of snappy or LZ4.

codec_case = partial(case, feature="compression", versions="latest", also=(ProduceRequest, FetchRequest))


def sample() -> list[Record]:
    now = now_ms()
    return [
        Record(0, now, b"text", TEXT, (("header", b"value"), ("null", None))),
        Record(0, now + 2, b"noise", NOISE),
        Record(0, now + 1, b"", b""),
        Record(0, now + 3, b"tombstone", None),
    ]


def contents(records: Sequence[Record]) -> list[tuple[Any, ...]]:
    return [(each.timestamp, each.key, each.value, list(each.headers or ())) for each in records]


@pytest.mark.parametrize("name", TOPIC_CODECS)
@codec_case(FetchRequest, why="LogValidator.buildRecordsAndAssignOffsets; redpanda-data/redpanda#25091")
def test_recompression(kafka: Kafka, name: str) -> None:
    """A batch in any codec is stored in the topic's codec with the same records, in a form that all clients can read."""
    topic, records = kafka.topic(compression_type=name), sample()
    for index, codec in enumerate(TOPIC_CODECS.values()):
        offset = index * len(records)
        assert kafka.produce(topic, *records, codec=codec).base_offset == offset
        data = kafka.fetch(topic, offset).records
        assert [(each.codec, each.max_timestamp) for each in batches_in(data)] == [
            (TOPIC_CODECS[name], records[-1].timestamp)
        ]
        assert [each.offset for each in records_in(data)] == [*range(offset, offset + len(records))]
        assert contents(records_in(data)) == contents(records)


@pytest.mark.parametrize("name", TOPIC_CODECS)
@codec_case(FetchRequest, why="MemoryRecords.filterTo", needs=CLEANER)
def test_compaction_rewrites_each_codec(kafka: Kafka, name: str) -> None:
    """When compaction removes records from a batch, the rest are unchanged and in a form that all clients can read."""
    log = CompactedLog(kafka)
    records = [
        log.record(b"text", b"old"),
        *(log.record(each.key, each.value)._replace(headers=each.headers) for each in sample()),
    ]
    log.append(*records, codec=TOPIC_CODECS[name])
    log.compact()
    kept = [each for each in kafka.records(log.topic) if each.key != FILLER]
    assert [each.offset for each in kept] == [1, 2, 3, 4]
    assert contents(kept) == contents(records[1:])


def zstd_stream(data: bytes) -> bytes:
    compressor = zstd.ZstdCompressor()
    return bytes(compressor.compress(data) + compressor.flush())


def snappy_with_one_block(data: bytes) -> bytes:
    block = bytes(cramjam.snappy.compress_raw(data))
    return b"\x82SNAPPY\0\0\0\0\1\0\0\0\1" + len(block).to_bytes(4, "big") + block


def lz4_with_content_size(data: bytes) -> bytes:
    blocks = compression.compress(Codec.LZ4, data).removeprefix(KAFKA_HEADER)
    return repair_lz4(MAGIC + b"\x68\x40" + len(data).to_bytes(8, "little") + b"\0" + blocks)


def lz4_with_checksums(data: bytes) -> bytes:
    """Return a frame with a content checksum, and with the block checksums that cramjam always writes."""
    compressor = cramjam.lz4.Compressor(content_checksum=True, block_linked=False)
    compressor.compress(data)
    return bytes(compressor.finish())


def lz4_with_one_block(data: bytes) -> bytes:
    """Return a frame that allows blocks of 4 MiB."""
    block = bytes(cramjam.lz4.compress_block(data, store_size=False))
    return repair_lz4(MAGIC + b"\x60\x70\0" + len(block).to_bytes(4, "little") + block + END_MARK)


ENCODINGS: dict[str, tuple[Codec, Callable[[bytes], bytes]]] = {
    "gzip-with-a-time": (Codec.GZIP, partial(gzip.compress, mtime=1_000_000_000)),
    "snappy-raw": (Codec.SNAPPY, lambda data: bytes(cramjam.snappy.compress_raw(data))),
    "snappy-large-block": (Codec.SNAPPY, snappy_with_one_block),
    "lz4-content-size": (Codec.LZ4, lz4_with_content_size),
    "lz4-checksums": (Codec.LZ4, lz4_with_checksums),
    "lz4-large-blocks": (Codec.LZ4, lz4_with_one_block),
    "zstd-stream": (Codec.ZSTD, zstd_stream),
    "zstd-checksum": (
        Codec.ZSTD,
        partial(zstd.compress, options={zstd.CompressionParameter.checksum_flag: 1}),
    ),
}


@pytest.mark.parametrize("encoding", ENCODINGS)
@codec_case(
    ProduceRequest,
    why="Compression.wrapForInput; Lz4BlockInputStream",
    also=(FetchRequest, ListOffsetsRequest),
)
def test_compression_of_other_clients(kafka: Kafka, encoding: str) -> None:
    """The broker accepts and can look into every form of a codec that clients produce, not only Java's."""
    (codec, compress), records = ENCODINGS[encoding], sample()
    plain = batch(*records)
    data = plain[:RECORDS_AT] + compress(plain[RECORDS_AT:])
    data = changed(changed(data, LENGTH_AT, ">i", len(data) - 12), ATTRIBUTES_AT, ">h", codec)
    for topic in kafka.topic(), kafka.topic(compression_type="uncompressed"):
        assert kafka.produce(topic, records=data).error_code == 0
        assert contents(kafka.records(topic)) == contents(records)
        assert kafka.offset(topic, records[1].timestamp) == 1


@pytest.mark.parametrize("name", OLD_CODECS)
@codec_case(FetchRequest, versions="0-3", why="KIP-31; KIP-57; RecordsUtil.downConvert")
def test_down_conversion_of_each_codec(kafka: Kafka, version: int, name: str) -> None:
    """Before v4, Fetch returns a message set with the records' offsets, keys and values, and from v2 their timestamps."""
    topic, records = kafka.topic(), sample()
    kafka.produce(topic, b"earlier")
    kafka.produce(topic, *records, codec=TOPIC_CODECS[name])
    found = records_in(kafka.fetch(topic, 1).records)
    assert [(each.offset, each.key, each.value) for each in found] == [
        (offset, each.key, each.value) for offset, each in enumerate(records, 1)
    ]
    assert version < 2 or [each.timestamp for each in found] == [each.timestamp for each in records]


@pytest.mark.parametrize("name", ["uncompressed", "gzip", "gzip with offset 0"])
@codec_case(
    ProduceRequest,
    versions="0-2",
    why="KIP-31; KIP-32; LogValidator; streamnative/kop#1992",
    guards_data=True,
)
def test_up_conversion(kafka: Kafka, version: int, name: str) -> None:
    """The message set of an old producer gets consecutive offsets, and a current consumer can read it."""
    if not kafka.announces(FetchRequest, 3):
        raise NotSupported("the broker has no message sets, and advertises Produce v0-2 only as Kafka 4 does")
    topic, magic, now, data = kafka.topic(), int(version == 2), now_ms(), bytearray()
    for offset, value in enumerate((b"a", None, b"c")):
        write_message(data, magic, offset, now, b"key", value)
    if name != "uncompressed":
        data, inner = bytearray(), data
        write_message(data, magic, 2 if name == "gzip" else 0, now, None, gzip.compress(inner), Codec.GZIP)
    assert [kafka.produce(topic, records=bytes(data)).base_offset for _ in range(2)] == [0, 3]
    found = [(each.offset, each.timestamp, each.key, each.value) for each in kafka.records(topic, 3)]
    assert found == [
        (offset, now if magic else -1, b"key", value) for offset, value in enumerate((b"a", None, b"c"), 3)
    ]
