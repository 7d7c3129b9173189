"""Call a request handler without a socket: encode the request, run the handler, decode the response.

Both messages pass through their wire format, so a test sees only the fields that a client of that version would see. The
handler runs against one of these partial brokers:

- `ControllerBroker` (controller_broker.py) for admin requests;
- `StorageBroker` (storage_broker.py) for requests that read or write logs;
- `GroupBroker` (group_broker.py) for group requests.

Tests of the dispatcher and of SASL pass whole frames instead, and use only `encode_request` and `decode_response`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from functools import cached_property
from types import SimpleNamespace
from typing import Any, Generic, TypeVar

from pykbroker.api.context import Context
from pykbroker.api.delayed.delayed_operations import DelayedOperation
from pykbroker.api.dispatch import error_response
from pykbroker.api.dispatching.bound_apis import BoundApi, Cache, Encoded, call_handler, frame_response
from pykbroker.api.dispatching.eager import start
from pykbroker.api.served_versions import APIS, Api
from pykbroker.base.machine.network import SocketNetwork
from pykbroker.base.machine.threads import WorkerThreads
from pykbroker.core.security.principals import ANONYMOUS, Principal
from pykbroker.errors import ApiError
from pykbroker.server.net.memory_budget import MemoryAccount, MemoryBudget
from tests.support.clocks import CountingClock
from wire.headers import build_request_header, parse_request_header, parse_response_header

APIS_BY_NAME = {api.name: api for api in APIS}
CORRELATION_ID = 5

Broker = TypeVar("Broker")


def versions_of(name: str, since: int = 0) -> range:
    """Return the supported versions of an API from `since` on, so that a test also covers future ones."""
    api = APIS_BY_NAME[name]
    return range(max(since, api.lowest), api.highest + 1)


def api_of(request: Any) -> Api:
    return APIS_BY_NAME[request._group.name.removesuffix("Request")]


def new_request(api: str, /, **fields: Any) -> Any:
    """Return a request of the named API, such as "Metadata", with these fields."""
    return APIS_BY_NAME[api].messages()[0](**fields)


def encode_request(
    version: int, request: Any, correlation_id: int = CORRELATION_ID, client_id: str | None = "client"
) -> bytes:
    """Return the request's header and body, without the length prefix."""
    api = api_of(request)
    header = build_request_header(api.key, version, correlation_id, client_id)
    return header + b"".join(map(bytes, api.messages()[0].build(version, request)))


def decode_response(api: Api, version: int, buffers: Iterable[Any]) -> Any:
    """Decode one response frame, after checking its length prefix and that it has the default correlation ID."""
    frame = b"".join(map(bytes, buffers))
    correlation_id, start = parse_response_header(api.key, version, frame, 4)
    assert (int.from_bytes(frame[:4]), correlation_id) == (len(frame) - 4, CORRELATION_ID)
    response, end = api.messages()[1].parse(version, frame, start)
    assert end == len(frame)
    return response


@dataclass(eq=False)
class FakeConnection:
    """The attributes of a client connection that the dispatcher and the handlers use."""

    local_host: str = "127.0.0.7"
    local_port: int = 19092
    listener: str = "PLAINTEXT"
    peer_host: str = "127.0.0.1"
    principal: Principal = ANONYMOUS
    context: Any = None
    pause: Any = None
    last_active_ms: int = 0
    ended: bool = False
    sends_files: bool = False
    on_ended: Callable[[], object] | None = None
    on_expire: Callable[[], object] | None = None
    closed: bool = False

    @cached_property
    def memory(self) -> MemoryAccount:
        clock = CountingClock()
        return MemoryAccount(self, MemoryBudget(-1, clock), clock)

    @property
    def peer(self) -> str:
        return f"{self.peer_host}:1"

    def when_ended(self, callback: Callable[[], object]) -> None:
        self.on_ended = callback

    def when_evicted(self, callback: Callable[[], object]) -> None:
        self.on_expire = callback

    def attach_context(self, context: Any) -> None:
        self.context = context

    def allow_file_parts(self) -> None:
        self.sends_files = True

    def pause_after_response(self, pause: Any) -> None:
        self.pause = pause

    def record_replicated(self, byte_count: int) -> None:
        pass

    def release_request(self) -> None:
        pass

    def release_buffer(self, kept_bytes: int) -> None:
        pass


def minimal_broker(**attributes: Any) -> Any:
    """Return a broker that has only what the dispatcher itself needs, plus the given attributes."""
    return SimpleNamespace(
        clock=CountingClock(),
        world=SimpleNamespace(network=SocketNetwork(), threads=WorkerThreads()),
        **attributes,
    )


async def response_of(sent: Any) -> Any:
    """Return the response for a result of `HandlerClient.send`, waiting for it if necessary."""
    return await sent if isinstance(sent, Awaitable) else sent


class HandlerClient(Generic[Broker]):
    """A client that sends its requests directly to the handlers of `broker`.

    Attributes:
        cache_type: If a test sets it, `send` offers each request to this cache first, as the dispatcher does.
        cached_count: The number of requests that the cache has taken.
    """

    cache_type: type[Cache] | None = None
    cached_count = 0

    def __init__(
        self, broker: Broker, connection: FakeConnection | None = None, client_id: str | None = "client"
    ) -> None:
        self.broker = broker
        self.connection = connection or FakeConnection()
        self.client_id = client_id

    async def call(self, api: str, version: int, /, **fields: Any) -> Any:
        """Send a request with these fields and wait for the response.

        An ApiError from the handler becomes an error response, as it does in the dispatcher.
        """
        bound, context, request = self._receive(version, new_request(api, **fields))
        try:
            response = await call_handler(bound.handle, context, request)
        except ApiError as error:
            response = error_response(bound, context, request, error)
        return self._respond(bound, response)

    def send(self, version: int, request: Any) -> Any:
        """Send a request and run its handler at once, so that a test can see whether the handler has to wait.

        Returns:
            The response, a coroutine that returns it, or None if the request has no response.

        Raises:
            ApiError: The handler rejected the whole request.
        """
        bound, context, parsed = self._receive(version, request)
        response = self._offer_to_cache(bound, context, request)
        if response is None:
            response = start(context, bound.handle(context, parsed))
        if isinstance(response, Awaitable | DelayedOperation):
            return self._respond_later(bound, response)
        return self._respond(bound, response)

    def context(self, version: int) -> Context:
        """Return the context that a handler receives with a request of this client."""
        context = Context(self.broker, self.connection)
        context.version, context.client_id = version, self.client_id
        return context

    def _receive(self, version: int, request: Any) -> tuple[BoundApi, Context, Any]:
        bound = BoundApi(api_of(request), version)
        frame = encode_request(version, request, client_id=self.client_id)
        parsed, end = bound.parse(frame, parse_request_header(frame)[1], len(frame))
        assert end == len(frame)
        return bound, self.context(version), parsed

    def _offer_to_cache(self, bound: BoundApi, context: Context, request: Any) -> Any:
        if self.cache_type is None:
            return None
        cache = self.cache_type(bound)
        body = b"".join(map(bytes, bound.api.messages()[0].build(bound.version, request)))
        response = cache.respond(context, body) if len(body) < cache.max_request_bytes else None
        self.cached_count += response is not None
        return response

    def _respond(self, bound: BoundApi, response: Any) -> Any:
        if response is None:
            return None
        body = response.body if isinstance(response, Encoded) else bound.build(response)
        return decode_response(bound.api, bound.version, frame_response(bound, CORRELATION_ID, body))

    async def _respond_later(self, bound: BoundApi, pending: Awaitable[Any] | DelayedOperation[Any]) -> Any:
        return self._respond(
            bound, await (pending.wait() if isinstance(pending, DelayedOperation) else pending)
        )
