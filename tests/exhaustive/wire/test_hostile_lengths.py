"""A huge length or count in a message costs neither memory nor time."""

from __future__ import annotations

import struct
from collections.abc import Callable

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.cost_counters import at_most_lines, peak_bytes
from tests.support.seeds import seeded_random
from tests.support.wire.malformed_messages import HUGE_DECLARED_SIZES
from tests.support.wire.message_samples import MESSAGES, versions
from wire.errors import WireError
from wire.messages.metadata import MetadataRequest


@pytest.mark.parametrize(("message", "version", "data"), HUGE_DECLARED_SIZES)
def test_huge_declared_size_is_rejected_without_allocating(
    message: object, version: int, data: bytes
) -> None:
    parser = message.parser(version)
    for buffer in (data, bytearray(data)):
        # Each buffer type has its own parser, which is generated at its first use.
        assert is_rejected(parser, buffer)
        assert peak_bytes(is_rejected, parser, buffer) < 100_000
        with at_most_lines(5_000):
            assert is_rejected(parser, buffer)


def is_rejected(parser: Callable[..., object], buffer: bytes | bytearray) -> bool:
    """Return whether parsing fails. This avoids pytest.raises, whose memory would be counted."""
    try:
        parser(buffer)
    except WireError:
        return True
    return False


def test_large_malformed_message_is_not_reparsed_for_an_explanation(monkeypatch: pytest.MonkeyPatch) -> None:
    """The reference parser would need many seconds of CPU time to explain the error."""
    data = struct.pack(">i", 300_000) + b"\x00\x01t" * 299_999 + b"\x00\x09t"
    monkeypatch.setattr("wire.reference.reference_parse", None)
    with pytest.raises(WireError, match="MetadataRequest v1"):
        MetadataRequest.parse(1, data)


@given(st.binary(max_size=200), st.integers(0, 2**32 - 1))
@settings(max_examples=150)
def test_any_bytes_parse_or_raise_wire_error(data: bytes, seed: int) -> None:
    random = seeded_random(seed)
    for _ in range(10):
        message = random.choice(MESSAGES)
        try:
            _, end = message.parse(random.choice(versions(message)), data)
        except WireError:
            continue
        assert end <= len(data)
