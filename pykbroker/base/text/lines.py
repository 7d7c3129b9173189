r"""Reading of lines, as bytes, from a file or an endless pipe.

The first bytes decide the encoding. Input with a byte order mark, or in UTF-16 without one, is converted to UTF-8. Any
other input is left unchanged, because a record can hold arbitrary bytes. Lines end with \n or \r\n, or with \r in text
that has no \n.
"""

from __future__ import annotations

import codecs
import json
from collections.abc import Callable, Iterable, Iterator

from wire.text_encoding import has_bom

READ_BYTES = 256 * 1024
MAX_LINE_BYTES = 128 << 20
ENCODING_BYTES = 4  # What `json.detect_encoding` looks at.
MIN_UTF16_BYTES = 8  # The minimum needed to detect UTF-16 without a byte order mark.
LINE_END_DETECTION_BYTES = 64 * 1024  # After this many bytes without \n, a \r can end a line.

CONTROLS = bytes({*range(32), 127} - {*b"\t\n\r\f\x1b"})
"""Control characters that do not occur in text."""


def decode_lines(lines: Iterable[tuple[int, bytes]]) -> Iterator[str]:
    """Decode numbered lines and append a newline to each, or raise a ValueError that begins with the line number."""
    for number, line in lines:
        try:
            yield line.decode() + "\n"
        except UnicodeDecodeError:
            raise ValueError(f"line {number}: invalid UTF-8; save the file as UTF-8") from None


def is_certainly_utf16(data: bytes, encoding: str) -> bool:
    """Return whether data without a byte order mark is certainly text in `encoding`, which is a form of UTF-16.

    Binary records can start with the same zero bytes, so nearly all characters must be Latin, none may be a control
    character, and there must be a line ending.
    """
    text = data.decode(encoding, "replace").encode()
    is_latin = data.count(0) > 3 / 4 * len(data) / 2
    has_line_end = b"\n" in text or b"\r" in text
    return len(data) >= MIN_UTF16_BYTES and is_latin and has_line_end and not has_controls(text)


def has_controls(data: bytes) -> bool:
    return len(data.translate(None, CONTROLS)) < len(data)


class InputLines:
    """A reader that returns lines without their endings. `count` is the number of lines returned so far."""

    def __init__(self, read: Callable[[int], bytes], max_line_bytes: int = MAX_LINE_BYTES) -> None:
        """`read` behaves like a file's `read1`: it blocks only if nothing is available, and returns b"" at the end."""
        self.count = 0
        self.is_at_end = False
        self._read = read
        self._max_line_bytes = max_line_bytes
        self._decoder: codecs.IncrementalDecoder | None = None
        self._has_started = self._has_bom = False
        self._line_end: bytes | None = None  # None until the first line ending arrives.
        self._rest: list[bytes] = []  # The pieces of an incomplete line.
        self._rest_bytes = 0

    def read_lines(self) -> list[bytes]:
        """Read once, and return the complete lines: possibly none, one typed line, or thousands from a file.

        Raises:
            ValueError: A line is too long or wrongly encoded. The message names the line.
        """
        if self._has_started:
            data = self._read(READ_BYTES)
            self.is_at_end = not data
        else:
            data = self._read_start()
        data = self._to_utf8(data)
        if self._line_end is None:
            data = self._detect_line_end(data)
        if self._line_end == b"\r":
            data = data.replace(b"\r", b"\n")
        *lines, rest = data.split(b"\n")
        if lines:
            lines[0] = b"".join([*self._rest, lines[0]])
            self._rest, self._rest_bytes = [], 0
        self._rest.append(rest)
        self._rest_bytes += len(rest)
        if self._rest_bytes > self._max_line_bytes:
            raise ValueError(
                f"line {self.count + len(lines) + 1} is longer than {self._max_line_bytes} bytes"
            )
        if self.is_at_end and self._rest_bytes:
            lines.append(b"".join(self._rest))
            self._rest = []
        self.count += len(lines)
        # The first line may have begun in earlier data.
        if lines and (b"\r" in data or lines[0].endswith(b"\r")):
            lines = [line.removesuffix(b"\r") for line in lines]
        # Concatenated files have one byte order mark each.
        return [line.removeprefix(codecs.BOM_UTF8) for line in lines] if self._has_bom else lines

    def _read_start(self) -> bytes:
        """Read enough to detect the encoding, without waiting for more than a line, and return those bytes."""
        self._has_started = True
        data = piece = self._read(READ_BYTES)
        while piece and len(data) < ENCODING_BYTES and b"\n" not in data:
            piece = self._read(READ_BYTES)
            data += piece
        self.is_at_end = not piece

        encoding = json.detect_encoding(data)
        self._has_bom = has_bom(data)
        if encoding == "utf-8-sig":
            return data.removeprefix(codecs.BOM_UTF8)
        if self._has_bom or (encoding.startswith("utf-16") and is_certainly_utf16(data, encoding)):
            self._decoder = codecs.getincrementaldecoder(encoding)()
        return data

    def _to_utf8(self, data: bytes) -> bytes:
        if self._decoder is None:
            return data
        try:
            return self._decoder.decode(data, self.is_at_end).encode()
        except UnicodeError:
            cause = "the input starts in UTF-16 but does not continue in it; save all of it as UTF-8"
            raise ValueError(f"line {self.count + 1}: {cause}") from None

    def _detect_line_end(self, data: bytes) -> bytes:
        r"""Detect the line ending, and return the data to split, including buffered data that may now contain lines.

        The result must not depend on how the input was chunked, so a \r counts only at the end of the
        input or after LINE_END_DETECTION_BYTES.
        """
        if b"\n" in data:
            self._line_end = b"\n"
        elif self.is_at_end or self._rest_bytes + len(data) >= LINE_END_DETECTION_BYTES:
            data = b"".join([*self._rest, data])
            self._rest, self._rest_bytes = [], 0
            self._line_end = b"\r" if b"\r" in data and not has_controls(data) else b"\n"
        return data
