"""Batch validation for random batches and topic settings, compared with a direct statement of the rules.

Every limit is tried at its value and on both sides of it.
"""

from __future__ import annotations

from collections import Counter
from random import Random
from typing import Any, NamedTuple

import pytest

from pykbroker.config.topic_settings import NEVER, TopicSettings
from pykbroker.errors import ApiError
from pykbroker.log.batches import validate
from pykbroker.log.batches.validate import (
    CLIENT,
    CODECS,
    MAX_TRUSTED_SKEW_MS,
    SlowValidation,
    ValidationRules,
    header_of,
    validate_batch,
)
from tests.support.batches import records_in
from tests.support.seeds import seeded_random
from wire.errors import ErrorCode
from wire.records import batch as batches
from wire.records import bounded
from wire.records.batch import (
    CONTROL_BIT,
    DELETE_HORIZON_BIT,
    HEADER_SIZE,
    PREFIX,
    TIMESTAMP_TYPE_BIT,
    TRANSACTIONAL_BIT,
    BatchHeader,
    Codec,
)
from wire.records.compression import compress
from wire.records.convert import batch_to_messages
from wire.records.record import Record, build_batch, decompress_records, write_record

NOW_MS = 10 * MAX_TRUSTED_SKEW_MS
BEFORE_MS, AFTER_MS = 50, 70
TIMESTAMP_DELTAS = (0, 0, 0, 1, -BEFORE_MS, -BEFORE_MS - 1, AFTER_MS, AFTER_MS + 1, -MAX_TRUSTED_SKEW_MS - 1)


class Case(NamedTuple):
    records: list[Record]
    header: BatchHeader
    data: bytes
    settings: TopicSettings


def rarely(rng: Random, usual: Any, *others: Any) -> Any:
    return rng.choice(others) if rng.random() < 0.08 else usual


def random_case(rng: Random) -> Case:
    records = [
        Record(
            offset, NOW_MS + rng.choice(TIMESTAMP_DELTAS), rarely(rng, b"k", None), b"v" * rng.randint(0, 30)
        )
        for offset in range(rng.randint(1, 3))
    ]
    data = build_batch(records, codec=rng.choice((Codec.NONE, Codec.NONE, Codec.GZIP, Codec.LZ4)))
    header = batches.read_header(data)
    producer_id, sequence = rarely(rng, rng.choice(((-1, -1), (0, 0), (7, 1))), (0, -1), (7, -1))
    header = header._replace(
        base_offset=rarely(rng, 0, 1, -1),
        attributes=header.attributes
        | rarely(rng, 0, CONTROL_BIT, TRANSACTIONAL_BIT, TIMESTAMP_TYPE_BIT, DELETE_HORIZON_BIT),
        last_offset_delta=header.last_offset_delta + rarely(rng, 0, -1, 1),
        max_timestamp=rarely(rng, header.max_timestamp, -1, NOW_MS + MAX_TRUSTED_SKEW_MS + 1),
        producer_id=producer_id,
        base_sequence=sequence,
    )
    data = bytes(batches.pack_header(header, [data[HEADER_SIZE:]])) + data[HEADER_SIZE:]
    settings = TopicSettings(
        max_message_bytes=rarely(rng, 10_000, len(data), len(data) - 1),
        segment_bytes=rarely(rng, 10_000, len(data), len(data) - 1),
        compression_type=rng.choice(("producer", "producer", "producer", "uncompressed", "gzip")),
        cleanup_policy=rng.choice((("delete",), ("delete",), ("compact",))),
        message_timestamp_type=rng.choice(("CreateTime", "CreateTime", "CreateTime", "LogAppendTime")),
        message_timestamp_before_max_ms=rng.choice((NEVER, NEVER, BEFORE_MS)),
        message_timestamp_after_max_ms=rng.choice((NEVER, AFTER_MS)),
    )
    return Case(records, batches.read_header(data), data, settings)


def expected_error(case: Case) -> ErrorCode | None:
    """Return the error of the first rule that the batch breaks, apart from the limits on its stored size."""
    records, header, data, settings = case
    if header.base_offset != 0:
        return ErrorCode.INVALID_RECORD
    if len(data) > settings.max_message_bytes:
        return ErrorCode.MESSAGE_TOO_LARGE
    if header.last_offset_delta != len(records) - 1 or header.is_control:
        return ErrorCode.INVALID_RECORD
    if header.producer_id >= 0 and header.base_sequence < 0:
        return ErrorCode.INVALID_RECORD
    keyed = [each for each in records if each.key is not None or not settings.is_compacted]
    earliest = NOW_MS - settings.message_timestamp_before_max_ms
    latest = NOW_MS + settings.message_timestamp_after_max_ms
    timestamps = [header.max_timestamp if header.is_log_append_time else each.timestamp for each in keyed]
    if settings.is_log_append_time:
        if keyed and header.is_log_append_time:
            return ErrorCode.INVALID_TIMESTAMP
    elif any(each != -1 and not earliest <= each <= latest for each in timestamps):
        return ErrorCode.INVALID_TIMESTAMP
    return ErrorCode.INVALID_RECORD if len(keyed) < len(records) else None


def possible_outcomes(case: Case) -> set[ErrorCode | None]:
    _, header, data, settings = case
    if error := expected_error(case):
        return {error}
    is_recompressed = CODECS.get(settings.compression_type, header.codec) != header.codec
    if is_recompressed and min(settings.max_message_bytes, settings.segment_bytes) <= len(data):
        return {None, ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE}
    return {ErrorCode.RECORD_LIST_TOO_LARGE if len(data) > settings.segment_bytes else None}


def try_to_validate(case: Case) -> tuple[ErrorCode | None, bytes]:
    """Return the error code, or None and the batch as the log would store it."""
    rules = ValidationRules(case.settings)
    try:
        header, _, tail = validate_batch(case.data, header_of(case.data), rules, CLIENT, NOW_MS)
    except ApiError as error:
        return error.code, b""
    return None, b"".join([PREFIX.pack(0, header.batch_length, 0), *tail])


def check_stored_batch(case: Case, stored: bytes) -> None:
    records, header, _, settings = case
    found = batches.read_header(stored)
    batches.verify_crc(stored, found, 0)
    assert found.size == len(stored) <= min(settings.max_message_bytes, settings.segment_bytes)
    assert found.codec == CODECS.get(settings.compression_type, header.codec)
    assert found.is_log_append_time == settings.is_log_append_time
    assert (found.producer_id, found.base_sequence) == (header.producer_id, header.base_sequence)
    assert found.is_transactional == header.is_transactional
    assert not found.attributes & DELETE_HORIZON_BIT
    if settings.is_log_append_time:
        records = [each._replace(timestamp=NOW_MS) for each in records]
    assert [each[:4] for each in records_in(stored)] == [each[:4] for each in records]
    assert found.max_timestamp == max(each.timestamp for each in records)


@pytest.mark.slower
def test_batches_are_rejected_or_stored_as_the_rules_say() -> None:
    rng, outcomes = seeded_random(1), Counter[ErrorCode | None]()
    for _ in range(3_000):
        case = random_case(rng)
        if case.header.is_log_append_time and not case.settings.is_log_append_time:
            continue  # test_batch_validation.py covers how such a header is corrected.
        code, stored = try_to_validate(case)
        assert code in possible_outcomes(case), case
        outcomes[code] += 1
        if code is None:
            check_stored_batch(case, stored)
    assert len(outcomes) == 5
    assert min(outcomes.values()) >= 20, outcomes


def is_slow(data: bytes, settings: TopicSettings) -> bool:
    try:
        validate_batch(data, header_of(data), ValidationRules(settings), CLIENT, NOW_MS, is_inline=True)
    except SlowValidation:
        return True
    return False


@pytest.mark.slower
def test_batch_is_slow_to_validate_exactly_if_the_work_exceeds_a_limit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    rng = seeded_random(2)
    for _ in range(1_500):
        case = random_case(rng)
        header = case.header
        if try_to_validate(case)[0]:
            continue
        decompressed_size = len(decompress_records(case.data, header))
        topic_codec = ValidationRules(case.settings).codec
        is_compressed = topic_codec not in (None, Codec.NONE, header.codec)
        module, name, amount, applies = rng.choice(
            [
                (bounded, "MAX_BYTES", decompressed_size, header.codec == Codec.GZIP),
                (bounded, "MAX_BLOCKS", 1, header.codec == Codec.LZ4),
                (validate, "SLOW_COMPRESSION_BYTES", decompressed_size, is_compressed),
                (validate, "SLOW_RECORD_COUNT", header.count, True),
                (validate, "SLOW_CHECKSUM_BYTES", len(case.data), True),
            ]
        )
        is_exceeded = rng.random() < 0.5
        with monkeypatch.context() as patch:
            patch.setattr(module, name, amount - is_exceeded)
            assert is_slow(case.data, case.settings) == (applies and is_exceeded), (name, case)


def test_batch_is_slow_to_validate_if_many_records_are_listed_in_an_error() -> None:
    compacted = TopicSettings(cleanup_policy=("compact",))
    keyless = [Record(0, NOW_MS, None, b"")] * validate.SLOW_PYTHON_RECORD_COUNT
    with pytest.raises(ApiError, match="needs a key"):
        is_slow(build_batch(keyless), compacted)
    assert is_slow(build_batch([*keyless, keyless[0]]), compacted)


@pytest.mark.parametrize(
    ("codec", "count", "expected"),
    [(Codec.NONE, 1000, False), (Codec.NONE, 1001, True), (Codec.GZIP, 2, True)],
)
def test_renumbering_is_slow_for_many_or_compressed_records(codec: Codec, count: int, expected: bool) -> None:
    records = bytearray()
    for _ in range(count):
        write_record(records, 0, 0, None, None)
    body = compress(codec, records)
    header = batches.read_header(build_batch([Record(0, NOW_MS, None, None)] * count, codec=codec))
    header = header._replace(batch_length=HEADER_SIZE - batches.LOG_OVERHEAD + len(body))
    assert is_slow(batches.pack_header(header, [body]) + body, TopicSettings()) == expected


@pytest.mark.parametrize("magic", [0, 1])
@pytest.mark.parametrize("codec", [Codec.NONE, Codec.GZIP])
def test_message_set_is_slow_to_validate_if_it_is_compressed_or_large(
    monkeypatch: pytest.MonkeyPatch, magic: int, codec: Codec
) -> None:
    data = build_batch([Record(0, NOW_MS, b"k", b"v" * 100)], codec=codec)
    messages = batch_to_messages(data, batches.read_header(data), 0, magic, 0)
    is_compressed = bool(messages[batches.MAGIC_OFFSET + 1] & batches.CODEC_MASK)
    assert header_of(messages) is None
    for excess in (0, 1):
        monkeypatch.setattr(validate, "SLOW_MESSAGE_SET_BYTES", len(messages) - excess)
        assert is_slow(messages, TopicSettings()) == (is_compressed or excess > 0)


def test_every_prefix_of_a_batch_is_rejected_with_an_error_code() -> None:
    data, rules = build_batch([Record(0, NOW_MS, b"k", b"v")]), ValidationRules(TopicSettings())
    assert header_of(None) is None
    for size in range(len(data)):
        header = header_of(data[:size])
        assert (header is None) == (size < HEADER_SIZE)
        with pytest.raises(ApiError, match=r"INVALID_RECORD|CORRUPT_MESSAGE"):
            validate_batch(data[:size], header, rules, CLIENT, NOW_MS, is_inline=True)
