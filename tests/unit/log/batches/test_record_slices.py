"""Validation, searches and compaction give the same results whether a batch is read whole or in slices."""

from __future__ import annotations

import lz4.frame
import pytest

from pykbroker.config.topic_settings import TopicSettings
from pykbroker.errors import ApiError
from pykbroker.log.batches.validate import CLIENT, ValidationRules, header_of, validate_batch
from pykbroker.log.compaction.decisions import BatchFilter, OffsetMap
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode
from wire.records import batch as batches
from wire.records import compression, lz4_frames, slices
from wire.records.batch import Codec
from wire.records.record import Record, build_batch, read_records, write_record

NOW_MS = 1_000_000


def with_body(body, count, codec):
    header = batches.read_header(build_batch([Record(0, NOW_MS, None, None)], codec=codec))
    header = header._replace(batch_length=49 + len(body), count=count, last_offset_delta=count - 1)
    return batches.pack_header(header, [body]) + body


def random_batch(rng):
    """Return a compressed batch that may have gaps in its offsets, null keys, or a wrong count or length."""
    count, body = rng.randint(1, 40), bytearray()
    gap_at, null_key_at = rng.randrange(4 * count), rng.randrange(4 * count)
    for index in range(count):
        key = None if index == null_key_at else bytes([rng.randrange(20)])
        value = rng.choice([None, b"", rng.randbytes(rng.choice([3, 70, 900]))])
        write_record(body, index + (index >= gap_at), rng.randrange(1000), key, value)
    damage, codec = rng.randrange(12), rng.choice([each for each in Codec if each != Codec.NONE])
    body = {0: body[:-1], 1: body + bytes(rng.choice([1, 30]))}.get(damage, body)
    return with_body(compression.compress(codec, body), max(1, count + {2: 1, 3: -1}.get(damage, 0)), codec)


def described(batch):
    header = batches.read_header(batch)
    batches.verify_crc(batch, header)
    return header._replace(crc=0, batch_length=0), read_records(batch)


def outcome(batch, settings, search):
    try:
        _, _, parts = validate_batch(batch, header_of(batch), ValidationRules(settings), CLIENT, NOW_MS)
    except ApiError as error:
        return error.code, getattr(error, "records", None)
    body = b"".join(parts)
    stored = batch[:8] + (len(body) + 4).to_bytes(4) + batch[12:16] + body
    header, keys = batches.read_header(stored), OffsetMap(0, 1 << 30)
    keys.add_batch(stored, header)
    compacted = BatchFilter(keys.keys, keys.end_offset, {}, {}, NOW_MS, 5, True).retain(stored, header)
    return described(stored), compacted and described(compacted), search(stored)


@pytest.mark.parametrize("seed", range(4))
def test_slices_change_no_result(seed, monkeypatch, disk, open_log) -> None:
    rng = seeded_random(seed)
    log = open_log(disk)

    def search(stored):
        start = log.log_end_offset
        log.append(stored, 0, NOW_MS)
        log.log_start_offset = start
        searches = log.search_timestamp(NOW_MS + 900), log.search_max_timestamp()
        return [
            found and (found.timestamp, found.offset - start)
            for found in (each.finish() for each in searches)
        ]

    for _ in range(25):
        batch = random_batch(rng)
        settings = TopicSettings(
            validate_all_records=True,
            cleanup_policy=rng.choice([("delete",), ("compact",)]),
            compression_type=rng.choice(["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]),
        )
        whole = outcome(batch, settings, search)
        with monkeypatch.context() as patch:
            patch.setattr(slices, "SLICE_BYTES", rng.choice([12, 100, 2000]))
            patch.setattr("pykbroker.log.batches.validate.decompress_bounded", lambda *_: None)
            patch.setattr(compression, "MAX_CHUNK_BYTES", rng.choice([7, 500]))
            assert outcome(batch, settings, search) == whole


@pytest.mark.parametrize("validates_all", [False, True])
def test_lz4_with_dependent_blocks_is_rejected(validates_all) -> None:
    body, rules = bytearray(), ValidationRules(TopicSettings(validate_all_records=validates_all))
    write_record(body, 0, 0, None, bytes(200_000))
    independent, linked = (
        with_body(lz4.frame.compress(body, block_linked=each), 1, Codec.LZ4) for each in (0, 1)
    )
    validate_batch(independent, header_of(independent), rules, CLIENT, NOW_MS)
    with pytest.raises(ApiError, match="dependent blocks") as raised:
        validate_batch(linked, header_of(linked), rules, CLIENT, NOW_MS)
    assert raised.value.code == ErrorCode.INVALID_RECORD


@pytest.mark.parametrize("limit", [None, 1 << 23])
@pytest.mark.parametrize("shape", ["split", "empty second", "skippable first", "dictionary"])
def test_lz4_other_than_one_plain_frame_is_rejected(shape, limit) -> None:
    records = bytearray()
    write_record(records, 0, 0, None, bytes(100))
    frame = compression.compress(Codec.LZ4, records)
    descriptor = b"\x61\x40" + bytes(4)
    dictionary_header = lz4_frames.MAGIC + descriptor + lz4_frames.header_checksum(descriptor).to_bytes()
    body = {
        "split": compression.compress(Codec.LZ4, records[:9]) + compression.compress(Codec.LZ4, records[9:]),
        "empty second": frame + compression.compress(Codec.LZ4, b""),
        "skippable first": b"\x50\x2a\x4d\x18" + bytes(4) + frame,
        "dictionary": dictionary_header + frame[len(lz4_frames.KAFKA_HEADER) :],
    }[shape]
    batch = with_body(body, 1, Codec.LZ4)
    with pytest.raises(ApiError, match="not one LZ4 frame") as raised:
        validate_batch(batch, header_of(batch), ValidationRules(TopicSettings()), CLIENT, NOW_MS, limit)
    assert raised.value.code == ErrorCode.INVALID_RECORD


@pytest.mark.parametrize("codec", [Codec.GZIP, Codec.ZSTD, Codec.SNAPPY])
def test_framing_that_some_consumers_cannot_read_is_replaced(codec) -> None:
    records = bytearray()
    write_record(records, 0, 0, None, bytes(100))
    usual = compression.compress(codec, records)
    if codec == Codec.SNAPPY:
        body = usual[:11] + b"\2" + usual[12:]  # the format version
    else:
        body = compression.compress(codec, records[:9]) + compression.compress(codec, records[9:])
    batch = with_body(body, 1, codec)
    _, _, parts = validate_batch(batch, header_of(batch), ValidationRules(TopicSettings()), CLIENT, NOW_MS)
    assert b"".join(parts) == with_body(usual, 1, codec)[batches.PREFIX_SIZE :]
