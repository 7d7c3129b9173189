"""The tool decodes any bytes without a traceback, and allocates nothing for a declared size."""

from __future__ import annotations

from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.cost_counters import peak_bytes
from tests.support.seeds import seeded_random
from tests.support.wire.malformed_messages import HUGE_DECLARED_SIZES, corrupt
from tests.support.wire.message_samples import MESSAGES, random_object, versions
from wire.framing import frame
from wire.headers import build_request_header, build_response_header
from wire.tool.decoding import Decoded, collect_errors, decode_body, decode_request, decode_response
from wire.tool.json_format import to_bytes, to_json
from wire.tool.streams import ResponseIndex, exchanges, frames
from wire.tool.table import error_lines, message_table

APIS = [message for message in MESSAGES if message.kind in ("request", "response")]
many = settings(max_examples=150)


def check_all_outputs(decoded: Decoded, data: bytes) -> None:
    """Check that the tables, the error display and the JSON round trip all work for a decoded message."""
    assert decoded.data == data
    assert list(message_table(decoded))
    assert list(message_table(decoded, paths=True))
    if decoded.error:
        assert decoded.error.position is not None
        assert 0 <= decoded.error.start <= decoded.error.position <= len(data)
        assert sum("^" in line for line in error_lines(decoded.error, data, decoded.title)) > 0
    for fault, inside in collect_errors(decoded):
        assert list(error_lines(fault, inside))
    assert to_bytes(to_json(decoded)) == data


@given(st.integers(0, 2**32 - 1))
@many
def test_corrupted_messages_are_decoded_as_far_as_possible(seed: int) -> None:
    random = seeded_random(seed)
    message = random.choice(APIS)
    version = random.choice(versions(message))
    assert message.key is not None
    body = b"".join(
        message.build(version, random_object(message, version, message.flexible_version(version), random))
    )
    header = build_request_header(message.key, version, 7, "me")
    if message.kind == "response":
        header = build_response_header(message.key, version, 7)
    whole = frame([header, body])
    data = corrupt(whole, random) if random.random() < 0.8 else whole
    if message.kind == "response":
        check_all_outputs(decode_response(data, message, version), data)
    else:
        check_all_outputs(decode_request(data), data)


@given(st.binary(max_size=120))
@many
def test_any_bytes_are_decoded_as_far_as_possible(data: bytes) -> None:
    check_all_outputs(decode_request(data), data)
    check_all_outputs(decode_request(data, True), data)
    assert b"".join(frame.data for frame in frames(data)) == data
    for found in exchanges(data, ResponseIndex(data)):
        check_all_outputs(found.request, found.request.data)


def test_huge_declared_size_allocates_nothing() -> None:
    for message, version, data in HUGE_DECLARED_SIZES:
        assert decode_body(data, message, version).error
        assert peak_bytes(decode_body, data, message, version) < 100_000
