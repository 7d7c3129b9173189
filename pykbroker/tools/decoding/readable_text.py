"""Whether a key, a value or a header is text or binary."""

from __future__ import annotations

import codecs
import re

CONTROL_CHARACTER = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")


def readable_text(data: bytes, is_complete: bool) -> str | None:
    """Return printable UTF-8 as text, or else None. Unless `is_complete`, drop a partial character at the end."""
    try:
        text = codecs.getincrementaldecoder("utf-8")().decode(data, final=is_complete)
    except UnicodeDecodeError:
        return None
    return None if CONTROL_CHARACTER.search(text) else text
