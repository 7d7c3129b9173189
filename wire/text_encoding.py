"""Decoding of the text files that users write.

Windows editors may add a byte order mark (BOM) to UTF-8, and PowerShell's `>` writes UTF-16. `json.detect_encoding` tells
these apart by the first four bytes, in any text and not only in JSON. A legacy code page is never guessed.
"""

from __future__ import annotations

import json
import re

NOT_TEXT = re.compile("[\0\u0a0d]")
"""What valid Unicode has after `>>` has mixed two encodings: UTF-16 read as UTF-8, or a single-byte CRLF read as UTF-16."""


def decode_text(data: bytes, errors: str = "strict") -> str:
    """Decode UTF-8, UTF-16 or UTF-32, or raise a ValueError that names the line. `errors` is as in `bytes.decode`."""
    try:
        text = data.decode(json.detect_encoding(data), errors)
    except UnicodeDecodeError as error:
        line = error.object[: error.start].decode(error.encoding, "replace").count("\n") + 1
        raise ValueError(
            f"line {line} is not valid {error.encoding.upper()}; save the file as UTF-8"
        ) from None

    if found := NOT_TEXT.search(text):
        line = text.count("\n", 0, found.start()) + 1
        raise ValueError(
            f"line {line} is binary, or only a part of the file is UTF-16; save the file as UTF-8"
        )
    return text


def has_bom(data: bytes) -> bool:
    """Return whether `data` starts with a byte order mark."""
    return json.detect_encoding(data) in ("utf-8-sig", "utf-16", "utf-32")
