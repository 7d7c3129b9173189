"""Tests of reading lines from a stream: text is converted to UTF-8, and binary data is unchanged."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest

from pykbroker.base.text.lines import InputLines


def chunked_reader(data: bytes, piece: int) -> Callable[[int], bytes]:
    """Return a read function that yields `piece` bytes per call, like a pipe."""
    pieces: Iterator[bytes] = iter([data[at : at + piece] for at in range(0, len(data), piece)])
    return lambda size: next(pieces, b"")


def lines_of(data: bytes, piece: int = 1 << 20) -> list[bytes]:
    lines = InputLines(chunked_reader(data, piece))
    found = []
    while not lines.is_at_end:
        found += lines.read_lines()
    assert lines.count == len(found)
    return found


@pytest.mark.parametrize("piece", [1, 2, 3, 7, 1000])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
def test_text_is_converted_to_utf8(encoding: str, end: str, piece: int) -> None:
    data = f"a book{end}{end}für 5 €{end}a pen".encode(encoding)
    assert lines_of(data, piece) == [b"a book", b"", "für 5 €".encode(), b"a pen"]
    assert lines_of(data + end.encode(encoding.removesuffix("-sig") if "8" in encoding else f"{encoding}-le"), piece) == [
        b"a book", b"", "für 5 €".encode(), b"a pen",
    ]  # fmt: skip


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
def test_utf16_is_detected_without_a_bom(encoding: str) -> None:
    assert lines_of("a book\r\na pen\r\n".encode(encoding)) == [b"a book", b"a pen"]


@pytest.mark.parametrize(
    "data",
    [
        b"\0\1\2\3",
        b"a\0b\0c",
        b"key\0value",
        b"\0\1\0\0\0\0\0\r\0\2",
        b"\0\0\0\0\7avro",
        b"ab\0",
        bytes(range(11, 256)),
        "Größe".encode("latin-1"),
        b"\0\r\1",
        b"a\xef\xbb\xbf",
    ],
)
def test_binary_input_is_unchanged(data: bytes) -> None:
    assert lines_of(data) == [data]
    assert lines_of(data + b"\n" + data + b"\n") == [data, data]


def test_concatenated_files_lose_each_bom() -> None:
    assert lines_of("a\n".encode("utf-8-sig") + "b\n".encode("utf-8-sig")) == [b"a", b"b"]


def test_typed_line_is_returned_immediately() -> None:
    lines = InputLines(chunked_reader(b"a\nb\n", 2))
    assert lines.read_lines() == [b"a"]
    assert not lines.is_at_end
    assert lines.read_lines() == [b"b"]


def test_line_length_is_limited() -> None:
    lines = InputLines(lambda size: b"a" * size, max_line_bytes=1 << 20)
    with pytest.raises(ValueError, match="line 1 is longer than 1048576 bytes"):  # noqa: PT012
        while True:
            lines.read_lines()


def test_utf16_followed_by_another_encoding_is_rejected() -> None:
    lines = InputLines(chunked_reader("a\n".encode("utf-16") + b"abc", 6))
    assert lines.read_lines() == [b"a"]
    with pytest.raises(ValueError, match="line 2: the input starts in UTF-16 but does not continue in it"):  # noqa: PT012
        while not lines.is_at_end:
            lines.read_lines()
