"""`ClientProtocol` encodes requests and matches responses to them, however the stream is split."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from wire.client_protocol import MAX_CORRELATION_ID, ClientProtocol
from wire.errors import FrameError, WireError
from wire.framing import LENGTH_BYTES, frame
from wire.headers import build_response_header, parse_request_header
from wire.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse

VERSION = 3
REQUEST = FindCoordinatorRequest(key="readers")


def response_frame(number: int, host: str = "there") -> bytes:
    body = FindCoordinatorResponse.build(VERSION, FindCoordinatorResponse(host=host))
    return frame([build_response_header(10, VERSION, number), *body])


def protocol_after_requests(times: int) -> ClientProtocol:
    protocol = ClientProtocol("me", 1000)
    for _ in range(times):
        protocol.encode_request(FindCoordinatorRequest, VERSION, REQUEST)
    return protocol


def test_request_has_correlation_id_and_client_id() -> None:
    protocol = protocol_after_requests(1)
    data = protocol.encode_request(FindCoordinatorRequest, VERSION, REQUEST)
    assert int.from_bytes(data[:LENGTH_BYTES], "big") == len(data) - LENGTH_BYTES
    header, start = parse_request_header(data[LENGTH_BYTES:])
    assert header == (10, VERSION, 2, "me")
    assert FindCoordinatorRequest.parse(VERSION, data, LENGTH_BYTES + start)[0].key == "readers"


@pytest.mark.slower
@given(st.lists(st.text(max_size=40), max_size=6), st.lists(st.integers(0, 90), max_size=30))
@settings(max_examples=200)
def test_responses_survive_any_split(hosts: list[str], cuts: list[int]) -> None:
    protocol = protocol_after_requests(len(hosts))
    stream = b"".join(response_frame(number, host) for number, host in enumerate(hosts, 1))
    found = []
    at = 0
    for cut in [*cuts, len(stream) + 1]:
        data = stream[at : at + cut]
        at += cut
        while (response := protocol.receive_response(data, FindCoordinatorResponse, VERSION)) is not None:
            found.append(response.host)
            data = b""
    assert found == hosts


def test_response_may_be_skipped_but_must_match_a_request() -> None:
    protocol = protocol_after_requests(3)
    assert protocol.receive_response(response_frame(2), FindCoordinatorResponse, VERSION) is not None
    for number in (2, 4):
        with pytest.raises(WireError, match=f"correlation ID {number}; the last request had 3"):
            protocol.receive_response(response_frame(number), FindCoordinatorResponse, VERSION)


def test_correlation_id_wraps_around() -> None:
    protocol = protocol_after_requests(0)
    protocol.last_correlation_id = protocol._last_response_id = MAX_CORRELATION_ID
    protocol.encode_request(FindCoordinatorRequest, VERSION, REQUEST)
    assert protocol.receive_response(response_frame(0), FindCoordinatorResponse, VERSION) is not None


def test_oversized_response_is_rejected_at_once() -> None:
    with pytest.raises(FrameError, match="1001 is above the limit of 1000"):
        protocol_after_requests(1).receive_response(
            (1001).to_bytes(4, "big"), FindCoordinatorResponse, VERSION
        )


def test_response_cannot_extend_into_the_next_frame() -> None:
    short = response_frame(1)[LENGTH_BYTES:-1]
    with pytest.raises(WireError):
        protocol_after_requests(2).receive_response(
            frame([short]) + response_frame(2), FindCoordinatorResponse, VERSION
        )
