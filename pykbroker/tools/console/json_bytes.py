"""The JSON encoding of keys, values and headers: {"text": ...} for readable UTF-8, and {"hex": ...} for other bytes."""

from __future__ import annotations

import codecs
import re
from typing import Any

from pykbroker.base.web.web_server import HttpError

CONTROL_CHARACTER = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")


def bytes_to_json(data: bytes | None, max_bytes: int, start: int = 0) -> dict[str, Any] | None:
    """Encode up to `max_bytes` of `data`, from the character at position `start`. "size" is the full length."""
    if data is None:
        return None
    while start and data[start] & 0xC0 == 0x80:  # This is a UTF-8 continuation byte.
        start -= 1
    part = data[start : start + max_bytes]
    text = readable_text(part, len(data) <= start + max_bytes)
    encoded: dict[str, Any] = {"size": len(data)} | ({"hex": part.hex()} if text is None else {"text": text})
    return encoded | {"start": start} if start else encoded


def readable_text(data: bytes, is_complete: bool) -> str | None:
    """Return printable UTF-8 as text, or else None. Unless `is_complete`, drop a partial character at the end."""
    try:
        text = codecs.getincrementaldecoder("utf-8")().decode(data, final=is_complete)
    except UnicodeDecodeError:
        return None
    return None if CONTROL_CHARACTER.search(text) else text


def bytes_from_json(value: Any, name: str) -> bytes | None:
    """Decode a string, {"text": ...} or {"hex": ...}. `name` identifies the value in an error."""
    if value is None:
        return None
    encoded = value if isinstance(value, dict) else {"text": value}
    text, digits = encoded.get("text"), encoded.get("hex")
    if isinstance(text, str):
        return encode_utf8(text, name)
    if not isinstance(digits, str):
        raise HttpError(400, f"{name} must be text or hex")
    try:
        return bytes.fromhex(digits)
    except ValueError:
        raise HttpError(400, f"{name}: hex must be pairs of the digits 0-9 and a-f, such as 00 ff") from None


def encode_utf8(text: str, name: str, errors: str = "strict") -> bytes:
    """Encode text. Raise HTTP 400 for an unpaired surrogate, which a JSON string can contain."""
    try:
        return text.encode("utf-8", errors)
    except UnicodeEncodeError:
        raise HttpError(400, f"{name} is not valid Unicode: it has an unpaired surrogate") from None
