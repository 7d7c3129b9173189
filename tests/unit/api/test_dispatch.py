"""The dispatcher confines a failure to the request or connection that caused it."""

from __future__ import annotations

import struct
from collections.abc import Awaitable
from typing import Any

import pytest
import trio

from pykbroker.api.dispatch import Dispatcher
from pykbroker.api.dispatching.bound_apis import BoundApi
from pykbroker.api.dispatching.eager import eager
from pykbroker.errors import MAX_MESSAGE_CHARS, ApiError
from pykbroker.server.net.connection import ProtocolError
from tests.support.handlers.handler_client import (
    APIS_BY_NAME,
    FakeConnection,
    decode_response,
    encode_request,
    minimal_broker,
    new_request,
)
from wire.errors import ErrorCode
from wire.messages.find_coordinator import FindCoordinatorResponse

REQUEST = encode_request(0, new_request("FindCoordinator", key="g"))
TOO_LONG = "n" * 32_768


def response_with(host: str) -> Any:
    return FindCoordinatorResponse(error_code=0, node_id=0, host=host, port=1)


async def respond_later(host: str) -> Any:
    return response_with(host)


async def fail_later(error: Exception) -> Any:
    raise error


async def dispatch(handle: Any, error_response: Any = None) -> int:
    """Dispatch FindCoordinator v0 to a substitute handler, and return the response's error code."""
    dispatcher = Dispatcher(minimal_broker())
    bound = dispatcher._bound[10, 0] = BoundApi(APIS_BY_NAME["FindCoordinator"], 0)

    async def substitute(ctx: Any, _request: Any) -> Any:
        response = handle()
        return await ctx.run_in_task(lambda: response) if isinstance(response, Awaitable) else response

    bound.handle = substitute
    bound.error_response = error_response or bound.error_response
    result = dispatcher.serve(FakeConnection(), REQUEST, 0, len(REQUEST))
    buffers = result if isinstance(result, list) else await result
    return int(decode_response(bound.api, 0, buffers).error_code)


async def test_response_that_cannot_be_encoded_becomes_unknown_server_error(
    caplog: pytest.LogCaptureFixture,
) -> None:
    assert await dispatch(lambda: response_with("host")) == 0
    assert caplog.records == []
    for handle in (lambda: response_with(TOO_LONG), lambda: respond_later(TOO_LONG)):
        caplog.clear()
        assert await dispatch(handle) == ErrorCode.UNKNOWN_SERVER_ERROR
        (record,) = caplog.records
        assert record.getMessage() == "FindCoordinator v0 from 127.0.0.1:1 failed"


async def test_error_response_that_cannot_be_encoded_closes_the_connection() -> None:
    rejection = ApiError(ErrorCode.INVALID_REQUEST)
    for handle in (
        lambda: response_with(TOO_LONG),
        lambda: respond_later(TOO_LONG),
        lambda: fail_later(rejection),
    ):
        with pytest.raises(ProtocolError, match="FindCoordinator v0: no response is possible"):
            await dispatch(handle, error_response=lambda ctx, request, error: response_with(TOO_LONG))


def test_long_error_message_is_shortened_in_the_middle() -> None:
    error = ApiError(ErrorCode.INVALID_REQUEST, f"The topic '{TOO_LONG}' does not exist.")
    assert error.message is not None
    assert len(error.message) == MAX_MESSAGE_CHARS
    assert error.message.startswith("The topic 'nnn")
    assert error.message.endswith("nnn' does not exist.")


def test_handler_is_called_directly_without_wrappers() -> None:
    """Authorization and fault injection cost nothing while unused (docs/decisions/0012-authorization-and-quotas.md)."""
    handle, _ = APIS_BY_NAME["FindCoordinator"].handler()
    bound = Dispatcher(minimal_broker())._bind(10, 0)
    assert bound is not None
    assert bound.handle is handle


@pytest.mark.parametrize("invalid", [b"b\xfcro", b"\xff" * 32_767])
def test_invalid_utf_8_is_replaced_as_in_kafka(invalid: bytes) -> None:
    """A client in C may take its ID from a host name in Latin-1."""
    text, seen = len(invalid).to_bytes(2) + invalid, []

    def record(bound):
        @eager
        async def handle(ctx, request):
            seen.extend((ctx.client_id, request.groups_names[0]))

        return handle

    frame = struct.pack(">hhi", 42, 0, 1) + text + struct.pack(">i", 1) + text
    reply = Dispatcher(minimal_broker(), record).serve(FakeConnection(), frame, 0, len(frame))
    if reply is not None:  # a large request
        trio.run(lambda: reply)
    assert seen == [invalid.decode(errors="replace")[:10_922]] * 2
