"""Topic, cluster and member IDs: 16 bytes, written as 22 characters of URL-safe base64. Kafka counterpart: Uuid."""

from __future__ import annotations

from binascii import Error as Base64Error
from binascii import a2b_base64, b2a_base64

_TO_URL = bytes.maketrans(b"+/", b"-_")
_FROM_URL = bytes.maketrans(b"-_", b"+/")


def format_uuid(uuid: bytes) -> str:
    return b2a_base64(uuid, newline=False)[:22].translate(_TO_URL).decode("ascii")


def parse_uuid(text: str) -> bytes:
    """Parse an ID, or raise ValueError."""
    try:
        uuid = a2b_base64(text.encode("ascii").translate(_FROM_URL) + b"==")
    except (Base64Error, UnicodeEncodeError) as error:
        raise ValueError(f"{text!r} is not an ID of 22 characters in URL-safe base64") from error
    if len(uuid) != 16:
        raise ValueError(f"{text!r} decodes to {len(uuid)} bytes, but an ID has 16")
    return uuid
