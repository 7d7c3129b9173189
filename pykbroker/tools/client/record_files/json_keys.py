"""Keeps the text of keys that are JSON objects or arrays.

Kafka compares and hashes keys as bytes, so {"id":42} and {"id": 42} are different keys. The JSON parser drops that
difference, so the key is looked up again in the text of its document. A key that spans lines was formatted for a reader, and
its indentation is no part of it. It is written on one line, like a value.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any

from pykbroker.tools.client.record_files.foreign_records import (
    JsonArray,
    JsonObject,
    canonical_field,
    is_nested_json,
)

MEMBER_NAME = re.compile(r'\s*[{,]\s*("(?:[^"\\]|\\.)*+")\s*:\s*')
DECODER = json.JSONDecoder()


def keep_key_text(document: Any, text: str) -> None:
    """Give a nested key of a parsed document the text that it has in `text`, from which the document was parsed."""
    if not isinstance(document, dict):
        return
    name = next((name for name in document if canonical_field(name) == "key"), None)
    if name is None or not is_nested_json(document[name]):
        return

    key_text = dict(member_texts(text)).get(name)
    if key_text is not None and "\n" not in key_text:
        key = JsonObject(document[name]) if isinstance(document[name], dict) else JsonArray(document[name])
        key.text = key_text
        document[name] = key


def member_texts(text: str) -> Iterator[tuple[str, str]]:
    """Yield the name of each member of a JSON object, and the text of its value."""
    end = 0
    while member := MEMBER_NAME.match(text, end):
        _, end = DECODER.raw_decode(text, member.end())
        yield json.loads(member[1]), text[member.end() : end]
