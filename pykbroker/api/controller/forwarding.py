"""Forwarding of admin requests to the controller.

Clients keep their connection to the broker that used to be the controller. After an election, librdkafka admin clients
keep sending requests there for minutes, and pass NOT_CONTROLLER on to the application. So a broker forwards these
requests, as Kafka does in KRaft mode (KIP-590). While there is no controller, the request waits.

The forwarding broker authorizes the client, and the controller sees only the broker's principal. The client receives
NOT_CONTROLLER, as from Kafka in ZooKeeper mode, in three cases:

- It has a controller mutation quota, which the controller could not apply to a forwarded request.
- The controller denies the request to the forwarding broker's principal.
- No controller is found in time.

Kafka counterpart: ForwardingManager.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import trio

from pykbroker.api.context import Context, Handler, HandlerResult
from pykbroker.api.dispatching.bound_apis import BoundApi, call_handler
from pykbroker.api.dispatching.eager import eager
from pykbroker.base.machine.transport import Buffer
from pykbroker.errors import ApiError
from pykbroker.server.peers.client_ids import purpose_of
from pykbroker.server.peers.control_requests import API_VERSIONS
from pykbroker.server.peers.peer import PeerRequest
from wire.errors import ErrorCode
from wire.messages.api_versions import ApiVersionsRequest
from wire.schema import WireStruct, has_error

FORWARD_TIMEOUT_S = 25.0  # to find a controller; clients wait at least 30 s for a response
PROBE_TIMEOUT_S = 2.0  # for the liveness probe
RETRY_S = 0.2
PURPOSE = "forwarding"
AUTHORIZATION_ERRORS = (ErrorCode.CLUSTER_AUTHORIZATION_FAILED, ErrorCode.TOPIC_AUTHORIZATION_FAILED)


class RawMessage:
    """A message declaration that passes bytes through, so that a worker thread can encode and parse a large message."""

    def __init__(self, key: int) -> None:
        self.key = key

    def build(self, _version: int, body: list[Buffer]) -> list[Buffer]:
        return body

    def parser(self, _version: int) -> Callable[[Buffer, int, int], tuple[Buffer, int]]:
        return lambda data, start, end: (data[start:end], end)


@eager
async def handle_on_controller(
    bound: BoundApi, handle: Handler, ctx: Context, request: WireStruct
) -> HandlerResult:
    """Call the handler if this broker is the controller, and forward the request to the controller otherwise."""
    # A standalone broker is always the controller.
    if ctx.broker.metadata_store.is_shared and not (is_forwarded(ctx) or has_mutation_quota(ctx)):
        response = await ctx.run_in_task(get_controller_response, bound, handle, ctx, request)
        if response is not None:
            return response
    return await handle(ctx, request)


async def get_controller_response(
    bound: BoundApi, handle: Handler, ctx: Context, request: WireStruct
) -> WireStruct | None:
    """Return the controller's response, or None if there is no controller in time. This broker can become the controller."""
    deadline = trio.current_time() + FORWARD_TIMEOUT_S
    while trio.current_time() < deadline:
        if ctx.broker.controller.active:
            response = await handle_locally(handle, ctx, request)
        else:
            response = await forward(bound, ctx, request)
        if response is not None:
            return response
        await trio.sleep(RETRY_S)
    return None


def is_forwarded(ctx: Context) -> bool:
    """Return whether another broker forwarded the request. Forwarding it again could create a loop."""
    return purpose_of(ctx.client_id) == PURPOSE


def has_mutation_quota(ctx: Context) -> bool:
    return ctx.quota_usage is not None and ctx.quota_usage.has_mutation_quota


async def handle_locally(handle: Handler, ctx: Context, request: WireStruct) -> WireStruct | None:
    """Handle the request locally. Return None if it turns out that this broker is no longer the controller."""
    try:
        response: WireStruct | None = await call_handler(handle, ctx, request)
    except ApiError as error:
        if error.code is ErrorCode.NOT_CONTROLLER:
            return None
        raise
    return None if await ctx.maybe_offload(has_error, response, ErrorCode.NOT_CONTROLLER) else response


async def forward(bound: BoundApi, ctx: Context, request: WireStruct) -> WireStruct | None:
    """Forward the request, and return the response or None if no other controller is available.

    Raises:
        ApiError: NOT_CONTROLLER, if the client must send the request to the controller itself.
    """
    broker = ctx.broker
    raw = RawMessage(bound.api.key)
    controller = broker.metadata.image.brokers.get(broker.controller_id)
    if controller is None:
        return None
    request_type, response_type = bound.api.messages()
    body = await ctx.run_in_thread(request_type.build, bound.version, request)
    async with broker.peers.new_peer(controller, PURPOSE) as peer:
        try:
            await peer.request(API_VERSIONS, ApiVersionsRequest(), PROBE_TIMEOUT_S)
        except OSError:
            return None
        try:
            data = await peer.request(PeerRequest[Any, Any](raw, raw, bound.version), body)  # type: ignore[arg-type]
        except OSError as error:  # the controller may have executed the request
            raise ApiError(
                ErrorCode.NOT_CONTROLLER, f"The controller did not respond to the forwarded request: {error}"
            ) from error

    def parse_response() -> WireStruct | None:
        response, _ = response_type.parse(bound.version, data)
        if any(has_error(response, code) for code in AUTHORIZATION_ERRORS):
            raise ApiError(
                ErrorCode.NOT_CONTROLLER,
                "This broker is not authorized to forward the request. Send it to the controller.",
            )
        return None if has_error(response, ErrorCode.NOT_CONTROLLER) else response

    return await ctx.run_in_thread(parse_response)
