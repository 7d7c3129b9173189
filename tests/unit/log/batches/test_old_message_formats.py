"""Tests of appending and reading message formats v0 and v1."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pykbroker.errors import ApiError
from pykbroker.log.batches import old_message_formats
from pykbroker.log.batches.old_message_formats import convert_down
from pykbroker.log.log import Log
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.log.log_contents import MAX_OFFSET, key_values
from wire.errors import ErrorCode
from wire.records.batch import Codec
from wire.records.legacy import build_wrapper, decompress_wrapper, read_messages, write_message
from wire.records.record import Record, build_batch


def message_set(*values: bytes, magic: int = 1) -> bytes:
    out = bytearray()
    for offset, value in enumerate(values):
        write_message(out, magic, offset, 1000, b"k", value)
    return bytes(out)


@pytest.mark.parametrize("magic", [0, 1])
def test_message_sets_round_trip_through_the_log(
    disk: MemoryDisk, open_log: Callable[..., Log], magic: int
) -> None:
    log = open_log(disk)
    log.append(message_set(b"a", b"b", magic=magic), 0, 1000)
    log.append(build_wrapper(message_set(b"c", b"d", magic=magic), Codec.GZIP, magic, 1, 1000), 0, 1000)
    expected = [(offset, b"k", value) for offset, value in enumerate((b"a", b"b", b"c", b"d"))]
    assert key_values(log) == expected
    for start in range(4):  # A compressed batch is converted whole.
        pieces, next_offset = convert_down(log.read(0, 10_000, MAX_OFFSET), magic, start, 10_000)
        messages = [
            inner
            for outer in read_messages(b"".join(pieces))
            for inner in (decompress_wrapper(outer) if outer.codec else [outer])
        ]
        assert [(each.offset, each.key, each.value) for each in messages] == expected[min(start, 2) :]
        assert next_offset == 4


@pytest.mark.parametrize(
    ("records", "code"),
    [
        (message_set(b"a", bytes(200))[:-1] + b"?", ErrorCode.MESSAGE_TOO_LARGE),
        (message_set(b"a", b"b")[:-1] + b"?", ErrorCode.CORRUPT_MESSAGE),
        (message_set(b"a") + message_set(b"b", magic=0), ErrorCode.INVALID_RECORD),
    ],
    ids=["too large and corrupt", "corrupt", "mixed formats"],
)
def test_invalid_message_set_is_rejected(
    disk: MemoryDisk, open_log: Callable[..., Log], records: bytes, code: ErrorCode
) -> None:
    log = open_log(disk, max_message_bytes=200)
    with pytest.raises(ApiError) as caught:
        log.append(records, 0, 1000)
    assert (caught.value.code, log.log_end_offset) == (code, 0)


def test_down_conversion_stops_at_its_limits_and_before_a_zstd_batch(monkeypatch: pytest.MonkeyPatch) -> None:
    batches = [
        build_batch([Record(0, 1000, b"k", b"v")], base_offset=offset, codec=codec)
        for offset, codec in enumerate((Codec.NONE, Codec.NONE, Codec.NONE, Codec.ZSTD))
    ]
    records, size = b"".join(batches), len(message_set(b"v"))
    assert [convert_down(records, 1, 0, budget)[1] for budget in (size, size + 1, 10_000)] == [1, 2, 3]
    monkeypatch.setattr(old_message_formats, "MAX_CONVERTED_RECORDS", 2)
    assert convert_down(records, 1, 0, 10_000)[1] == 2
    for batch, code in (
        (batches[3], ErrorCode.UNSUPPORTED_COMPRESSION_TYPE),
        (build_batch([Record(0, 1000, b"k", b"v")], attributes=Codec.GZIP), ErrorCode.CORRUPT_MESSAGE),
    ):
        with pytest.raises(ApiError) as caught:
            convert_down(batch, 1, 0, 10_000)
        assert caught.value.code is code
