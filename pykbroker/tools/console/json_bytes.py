"""The JSON encoding of keys, values and headers: {"text": ...} for readable UTF-8, and {"hex": ...} for other bytes."""

from __future__ import annotations

from typing import Any

from pykbroker.base.web.web_server import HttpError
from pykbroker.tools.decoding.readable_text import readable_text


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
