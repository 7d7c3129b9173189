"""Detect the encoding of user-written text files.

Windows editors may add a byte order mark (BOM) to UTF-8, and PowerShell's `>` writes UTF-16. A legacy code page cannot
be detected, so the caller has to name it.
"""

from __future__ import annotations

import codecs
import re

BOMS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # Must precede UTF-16, whose BOM is a prefix of it.
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)

BINARY_CHARACTERS = re.compile("[\0-\x08\x0e-\x1a\x1c-\x1f\x7f\ufffd-\uffff]")
"""Characters that indicate binary data. ESC is allowed for terminal colours."""

UNDECODED = re.compile("[\udc80-\udcff]+")

MIXED_ENCODING_ERROR = "it is only partly UTF-16; save the whole file as UTF-8"


def decode_text(data: bytes, code_page: str | None = None) -> str:
    """Decode a file, using `code_page` for bytes that are not Unicode. Raises ValueError with the cause and fix."""
    bom, encoding = detect_encoding(data)
    if encoding is None and b"\0" in data:
        is_mixed = data.count(0) * 4 > len(data) and b"\n" in data
        raise ValueError(MIXED_ENCODING_ERROR if is_mixed else "it is not a text file")
    try:
        text = data[len(bom) :].decode(encoding or "utf-8")
    except UnicodeDecodeError as error:
        if encoding not in (None, "utf-8"):
            raise ValueError(MIXED_ENCODING_ERROR) from None
        if code_page is None or bom:
            line = data.count(b"\n", 0, error.start + len(bom)) + 1
            raise ValueError(f"line {line} is not valid UTF-8; save the file as UTF-8") from None
        # Use the code page only for the invalid parts, because the other lines may be UTF-8.
        text = data.decode("utf-8", "surrogateescape")
        return UNDECODED.sub(lambda part: part[0].encode("utf-8", "surrogateescape").decode(code_page), text)
    if "\u0a0d" in text:  # A single-byte CRLF that was decoded as UTF-16.
        raise ValueError(MIXED_ENCODING_ERROR)
    return text


def detect_encoding(data: bytes) -> tuple[bytes, str | None]:
    """Return the BOM, which may be empty, and the encoding. None means UTF-8, a code page or binary data."""
    for bom, encoding in BOMS:
        if data.startswith(bom):
            return bom, encoding
    return b"", detect_utf16(data) if b"\0" in data else None


def detect_utf16(data: bytes) -> str | None:
    """Detect UTF-16 without a BOM, which some Windows programs write to pipes. Half of the text must be Latin."""
    even = data[::2].count(0)
    odd = data[1::2].count(0)
    if 2 * max(even, odd) < len(data) // 2 or len(data) % 2:
        return None
    encoding = "utf-16-be" if even > odd else "utf-16-le"
    text = data.decode(encoding, "replace")
    if BINARY_CHARACTERS.search(text) or text.count("\n") != data.count(b"\n"):
        return None
    return encoding


def decode_if_bom(data: bytes) -> str | None:
    """Decode `data` if it starts with a BOM, and return None otherwise."""
    return decode_text(data) if detect_encoding(data)[0] else None
