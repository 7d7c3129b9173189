"""The C extension is used where it exists, and behaves like its source run as plain Python.

Without the extension, these tests cover plain Python alone. `make test-compiled` insists on the extension.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

import pytest

from tests.programs.fuzzing.extension import INSTALLED, fuzz
from wire.records import parsing
from wire.records.batch import HEADER_SIZE, BatchHeader, InvalidRecord, read_header
from wire.records.record import Record, build_batch

ONE_RECORD = read_header(build_batch([Record(0, 0, None, None)]))


@pytest.mark.slower
def test_extension_and_plain_python_agree_on_hostile_records() -> None:
    assert 300 < fuzz(INSTALLED, seed=1, cases=1500) < 1200


@pytest.mark.parametrize("huge", [b"\xfe\xff\xff\xff\x7f", b"\xfe" + b"\xff" * 8 + b"\x01", b"\xff" * 12])
@pytest.mark.parametrize("field", range(6))
def test_huge_varint_is_rejected_in_every_field(huge: bytes, field: int) -> None:
    """The fields are the record's length, the two deltas, the key's length, the value's length and the header count."""
    fields = [b"\x0c", b"\0\0", b"\0", b"\0", b"\0", b"\0"]
    assert parsing.validate_records(b"".join(fields), 1) == 0
    fields[field] = b"\0" * (field == 1) + huge
    with pytest.raises(InvalidRecord):
        parsing.validate_records(b"".join(fields), 1)
    with pytest.raises(InvalidRecord):
        parsing.summarize_records(b"".join(fields), ONE_RECORD)


@pytest.mark.parametrize(
    ("varlong", "delta"),
    [
        (b"\xfe" + b"\xff" * 8 + b"\x01", 2**63 - 1),
        (b"\xff" * 9 + b"\x01", -(2**63)),
        (b"\x86" + b"\x80" * 8 + b"\x7e", 3),  # The bits above 64 are dropped, as in Kafka.
    ],
)
def test_timestamp_delta_has_64_bits(varlong: bytes, delta: int) -> None:
    data = b"\x1e\0" + varlong + b"\0\x01\x01\0"
    assert parsing.summarize_records(data, ONE_RECORD).max_timestamp == delta


@pytest.mark.parametrize("count", [1, 2])
def test_validation_releases_the_receive_buffer(count: int) -> None:
    """A connection reuses a buffer only if nothing has a view of it."""
    buffer = bytearray(build_batch([Record(0, 0, b"k", b"v" * 9000, (("h", b"x"),))])[HEADER_SIZE:])
    with suppress(InvalidRecord):
        parsing.validate_records(buffer, count)
    buffer.clear()  # This raises BufferError if a view still exists.


@pytest.mark.parametrize(
    "records",
    [[Record(0, 0, None, b"v" * 90)] * 3000, [Record(0, 0, None, None, (("h", b"v" * 95),) * 3000)]],
)
@pytest.mark.parametrize(
    ("parse", "passes"),
    [
        (lambda data, header: parsing.validate_records(data, header.count), 1),
        (parsing.summarize_records, 1),
        (lambda data, header: parsing.decode_records(data, header, [].append), 2),
    ],
)
def test_long_loops_yield_the_gil(
    records: list[Record],
    parse: Callable[[bytes, BatchHeader], object],
    passes: int,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    calls = []
    monkeypatch.setattr(parsing, "yield_gil", lambda: calls.append(1))
    batch = build_batch(records)
    parse(batch[HEADER_SIZE:], read_header(batch))
    assert len(calls) >= 8 * (passes if records[0].headers else 1)
