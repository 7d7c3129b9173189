"""A client's requests and the answers to them, however the stream was cut."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from wire.client_side import LAST_ID, ClientSide
from wire.errors import FrameError, WireError
from wire.framing import LENGTH_BYTES, frame
from wire.headers import build_response_header, parse_request_header
from wire.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse

VERSION = 3
REQUEST = FindCoordinatorRequest(key="readers")


def answer(number: int, host: str = "there") -> bytes:
    body = FindCoordinatorResponse.build(VERSION, FindCoordinatorResponse(host=host))
    return frame([build_response_header(10, VERSION, number), *body])


def asked(times: int) -> ClientSide:
    side = ClientSide("me", 1000)
    for _ in range(times):
        side.ask(FindCoordinatorRequest, VERSION, REQUEST)
    return side


def test_a_request_has_its_number_and_says_who_asks() -> None:
    side = asked(1)
    data = side.ask(FindCoordinatorRequest, VERSION, REQUEST)
    assert int.from_bytes(data[:LENGTH_BYTES], "big") == len(data) - LENGTH_BYTES
    header, start = parse_request_header(data[LENGTH_BYTES:])
    assert header == (10, VERSION, 2, "me")
    assert FindCoordinatorRequest.parse(VERSION, data, LENGTH_BYTES + start)[0].key == "readers"


@given(st.lists(st.text(max_size=40), max_size=6), st.lists(st.integers(0, 90), max_size=30))
@settings(max_examples=200, database=None)
def test_answers_survive_any_split(hosts: list[str], cuts: list[int]) -> None:
    side = asked(len(hosts))
    stream = b"".join(answer(number, host) for number, host in enumerate(hosts, 1))
    found = []
    at = 0
    for cut in [*cuts, len(stream) + 1]:
        data = stream[at : at + cut]
        at += cut
        while (response := side.hear(data, FindCoordinatorResponse, VERSION)) is not None:
            found.append(response.host)
            data = b""
    assert found == hosts


def test_a_request_may_have_no_answer_and_an_answer_has_its_request() -> None:
    side = asked(3)
    assert side.hear(answer(2), FindCoordinatorResponse, VERSION) is not None
    for number, said in ((2, "answer 2 to request 3"), (4, "answer 4 to request 3")):
        with pytest.raises(WireError, match=said):
            side.hear(answer(number), FindCoordinatorResponse, VERSION)


def test_numbers_begin_anew_behind_the_last_one() -> None:
    side = asked(0)
    side.asked = side._answered = LAST_ID
    side.ask(FindCoordinatorRequest, VERSION, REQUEST)
    assert side.hear(answer(0), FindCoordinatorResponse, VERSION) is not None


def test_an_answer_that_is_too_large_is_not_waited_for() -> None:
    with pytest.raises(FrameError, match="1001 is above the limit of 1000"):
        asked(1).hear((1001).to_bytes(4, "big"), FindCoordinatorResponse, VERSION)


def test_an_answer_does_not_go_on_in_the_next_one() -> None:
    short = answer(1)[LENGTH_BYTES:-1]
    with pytest.raises(WireError):
        asked(2).hear(frame([short]) + answer(2), FindCoordinatorResponse, VERSION)
