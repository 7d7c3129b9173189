"""The compiled walks (hatch_build.py) are used where they are, and find what their text finds as plain Python.

Without compiled modules both sides of the comparison are plain Python; `make test-compiled` makes them first.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import wire.records
from wire.records import walk
from wire.records.batch import InvalidRecord, read_header
from wire.records.record import Record, build_batch

BATCH = build_batch([Record(0, 5000 + i, b"k" * i, b"v" * 40 * i, (("h", b"x" * i),)) for i in range(4)])


PLAIN = wire.records.plain("walk")


def outcome(check: Callable[..., object], *arguments: object) -> object:
    """What it finds, or what it says is wrong."""
    try:
        return check(*arguments)
    except InvalidRecord as error:
        return str(error)


@settings(max_examples=500)
@given(
    st.lists(st.tuples(st.integers(0, len(BATCH) - 62), st.binary(min_size=1, max_size=11)), max_size=3),
    st.integers(0, 6),
)
def test_both_find_the_same(changes: list[tuple[int, bytes]], count: int) -> None:
    data = bytearray(BATCH[61:])
    for at, what in changes:
        data[at : at + len(what)] = what
    header = read_header(BATCH)._replace(count=count)
    for buffer in (bytes(data), data, memoryview(data)):
        assert outcome(lambda b=buffer: walk.check_records(b, count)) == outcome(
            lambda b=buffer: PLAIN.check_records(b, count)
        )
    found, expected = (
        outcome(lambda m=module: m.walk_records(bytes(data), header)) for module in (walk, PLAIN)
    )
    assert found == expected


@pytest.mark.parametrize("huge", [b"\xfe\xff\xff\xff\x7f", b"\xfe" + b"\xff" * 8 + b"\x01", b"\xff" * 12])
@pytest.mark.parametrize("field", range(6))
def test_numbers_beyond_every_position_are_told_alike(huge: bytes, field: int) -> None:
    """In place of a record's length, the deltas, the key's length, the value's, the number of headers."""
    fields = [b"\x0e", b"\0\0", b"\0", b"\0", b"\0", b"\0"]
    fields[field] = b"\0" * (field == 1) + huge
    data = b"".join(fields) + bytes(20)
    found = [outcome(module.check_records, data, 1) for module in (walk, PLAIN)]
    walked = [outcome(module.walk_records, data, read_header(BATCH)) for module in (walk, PLAIN)]
    assert found[0] == found[1]
    assert walked[0] == walked[1]
    assert isinstance(found[0], str)
    assert isinstance(walked[0], str)


def test_records_larger_than_a_window_are_looked_at_where_they_are() -> None:
    sizes = (5, walk.WINDOW - 20, walk.WINDOW, 3 * walk.WINDOW, 5, 2 * walk.WINDOW)
    records = [Record(0, 5000 + i, b"k", b"v" * size, (("h", b"x"),)) for i, size in enumerate(sizes)]
    data = build_batch(records)[61:]
    assert walk.check_records(memoryview(data), len(sizes)) == len(sizes) - 1
    longer = data[: walk.WINDOW * 2] + b"v" + data[walk.WINDOW * 2 :]
    for damaged in (data[:-1], data + b"x", data[: len(data) // 2], longer, bytes(data[0]) + data[1:]):
        found = [outcome(module.check_records, memoryview(damaged), len(sizes)) for module in (walk, PLAIN)]
        assert found[0] == found[1]
        assert isinstance(found[0], str)


def test_compiled_ones_are_used_where_they_are_and_can_be_left_aside() -> None:
    there = Path(wire.records.compiled_folder(str(Path(wire.records.__file__).parent))).exists()
    ask = "from wire.records import walk; print(walk.IS_COMPILED)"
    for plain, expected in (("", there), ("1", False)):
        environ = os.environ | {"PYKBROKER_PLAIN": plain}
        done = subprocess.run(
            [sys.executable, "-c", ask], env=environ, capture_output=True, text=True, timeout=50
        )
        assert done.stdout == f"{expected}\n", done.stderr
