"""The generated parser of every message reads any buffer, and rejects the same input as the reference parser."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from tests.support.wire.malformed_messages import corrupt
from tests.support.wire.message_samples import MESSAGES, random_object, versions
from wire.errors import WireError
from wire.schema import Message

every_message = pytest.mark.parametrize("message", MESSAGES, ids=lambda message: message.name)


def outcome(parse: Any, version: int, data: Any) -> Any:
    try:
        return parse(version, data)
    except WireError:
        return WireError


@pytest.mark.slower(keep=130)
@every_message
def test_generated_and_reference_parsers_agree_on_truncated_and_corrupted_input(
    message: Message, random: Random
) -> None:
    for version in 2 * [*versions(message)]:
        instance = random_object(message, version, message.flexible_version(version), random)
        data = b"".join(message.build(version, instance))
        for _ in range(2):
            bad = corrupt(data, random)
            expected = outcome(message.reference_parse, version, bad)
            assert outcome(message.parse, version, bad) == expected
            assert outcome(message.parse, version, bytearray(bad)) == expected


@pytest.mark.slower(
    keep=[
        "FetchRequest",
        "FetchResponse",
        "JoinGroupRequest",
        "MetadataResponse",
        "OffsetCommitRequest",
        "ProduceRequest",
    ]
)
@every_message
def test_message_is_parsed_at_any_position_in_any_buffer_type(message: Message, random: Random) -> None:
    """Bytes after a complete body are ignored, as in Kafka. The parser returns the end position."""
    for version in versions(message):
        instance = random_object(message, version, message.flexible_version(version), random)
        data = b"".join(message.build(version, instance))
        padded = b"before" + data + b"behind"
        end = 6 + len(data)
        for buffer in (padded, bytearray(padded), memoryview(padded), memoryview(bytearray(padded))):
            assert message.parse(version, buffer, 6) == (instance, end)
            assert message.parser(version)(buffer, 6, end) == (instance, end)
            assert message.reference_parse(version, buffer, 6) == (instance, end)
        if data:
            with pytest.raises(WireError):
                message.parser(version)(padded, 6, end - 1)
