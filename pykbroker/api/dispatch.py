"""Turn a request frame into a response frame: read the header, parse the body, call the handler, encode the response.

Kafka's counterpart is KafkaApis. The parser, handler and encoder of an (API key, version) pair are bound at its first
request. A request is parsed in the receive buffer, which may hold further requests, so the parser is given the end of the
frame. As in Kafka, bytes after a complete body are ignored.

An unsupported API key or version, or a body that cannot be parsed, closes the connection with one log line (ProtocolError),
because such a client could not read any response. The exception is an ApiVersions request that is too new (KIP-511): its
body is not parsed, and it gets a version 0 response with UNSUPPORTED_VERSION and the supported range of ApiVersions.

Three kinds of repeated request have a fast path: a Produce like the connection's previous one (repeated_produce.py), a
Fetch without a session (cached_fetch.py), and a Metadata request whose response is cached
(server/cluster/response_cache.py). They are off while a `HandlerWrapper` must see every request.

An ApiError for the whole request becomes the response that the handler module's `error_response(ctx, request, error)`
returns, or else the response's `error_code`. The code is mapped to one that clients of that version know (error_codes.py).
Any other exception, including one from encoding the response, is a bug: it is logged with its traceback and reported as
UNKNOWN_SERVER_ERROR. If no response is possible at all, the connection is closed. No failure affects another connection.
"""

from __future__ import annotations

import struct
from collections.abc import Awaitable, Callable, Hashable
from copy import copy
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, NamedTuple

import trio

from pykbroker.api.bound_apis import (
    API_VERSIONS,
    LARGE_REQUEST_BYTES,
    PRODUCE,
    BoundApi,
    HandlerWrapper,
    build_error_response,
    frame_response,
    unsupported_version_frame,
)
from pykbroker.api.context import Context
from pykbroker.api.delayed_operations import DelayedOperation, DelayedResponder
from pykbroker.api.error_codes import client_error
from pykbroker.api.long_requests import RequestThreads, free, maybe_await
from pykbroker.api.repeated_produce import MAX_MISSES, RepeatedProduce, make_template
from pykbroker.api.served_versions import BY_KEY, DESCRIBE_QUORUM
from pykbroker.errors import ApiError
from pykbroker.machine.transport import Buffer
from pykbroker.program_log import RepetitionCounter, get_logger
from pykbroker.server.cluster.response_cache import ResponseCache
from pykbroker.server.net.connection import DELAYED, Answer, Connection, ProtocolError
from wire.errors import ErrorCode, WireError

if TYPE_CHECKING:
    from pykbroker.api.services import Services
    from wire.messages.metadata import MetadataResponse

logger = get_logger(__name__)

FETCH, METADATA = 1, 3
UNCACHED_FETCHES = 8  # After a Fetch that needed the handler, so many more go there directly.
CONTROLLER_APIS = (
    "CreateTopics",
    "DeleteTopics",
    "CreatePartitions",
    "ElectLeaders",
    "AlterPartitionReassignments",
    "ListPartitionReassignments",
)
"""The client requests that only the controller can handle."""
MAX_BYTES_WITHOUT_RECORDS = 4 * 1024 * 1024
SLOW_TO_FREE_BYTES = 256 * 1024  # the objects of a larger request take more than a millisecond to free
# Past these counts, only the 10th, 100th ... warning is logged.
WARNINGS_PER_REASON = 3  # for one host and one reason
WARNINGS_PER_HOST = 100
REQUEST_HEADER = struct.Struct(">hhih")  # API key, version, correlation ID, length of the client ID
PARSE_ERRORS = (WireError, UnicodeDecodeError, IndexError)

Serve = Callable[[Connection, Buffer, int, int], Any]
"""The signature of `server.net.connection.Service.serve`."""


class MetadataCacheMiss(NamedTuple):
    """A Metadata request whose response is not cached yet, and the cache of the cluster image at its arrival."""

    cache: ResponseCache
    key: Hashable
    request_bytes: int
    controller_id: int

    def is_cacheable(self, response: MetadataResponse) -> bool:
        """Return whether the response is right for every client that sends the same request to this image.

        It is not if a topic is missing, because the request may create the topic or report it to the controller. Nor is it
        if the controller changed while the response was being built.
        """
        return (
            bool(response.topics)
            and response.controller_id == self.controller_id
            and not any(topic.error_code for topic in response.topics)
        )

    def store(self, body: list[Buffer]) -> None:
        self.cache.put(self.key, body, self.request_bytes + sum(map(len, body)))


class ClientContext(Context):
    """A connection's context, with the state of the fast paths.

    Attributes:
        last_produce: The template of the previous Produce request, if the next one may match it.
        produce_misses: The number of consecutive Produce requests that did not match a template.
        uncached_fetches: The number of Fetch requests until the fast path is tried again.
    """

    __slots__ = ("last_produce", "produce_misses", "responder", "uncached_fetches")

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.last_produce: RepeatedProduce | None = None
        self.produce_misses = self.uncached_fetches = 0
        self.responder: DelayedResponder | None = None

    def respond_when_complete(
        self, operation: DelayedOperation[Any], encode: Callable[..., Any], encode_later: Callable[..., Any]
    ) -> object:
        """See `DelayedResponder.start`."""
        if self.responder is None:
            self.responder = DelayedResponder(self.connection)
        self.responder.start(operation, encode, encode_later)
        return DELAYED


class Dispatcher:
    """Route the requests of all connections of one broker to their handlers."""

    def __init__(self, broker: Services, *around: HandlerWrapper) -> None:
        """`around` are the handler wrappers, innermost first."""
        self._broker = broker
        self.serve: Serve = self.dispatch
        self._wrappers = around
        self._bound: dict[tuple[int, int], BoundApi] = {}
        self._threads = RequestThreads(broker.world.threads)
        self._warnings_by_reason = RepetitionCounter(
            broker.clock.monotonic_ms, always_log=WARNINGS_PER_REASON
        )
        self._warnings_by_host = RepetitionCounter(broker.clock.monotonic_ms, always_log=WARNINGS_PER_HOST)

    def set_wrappers(
        self, *around: HandlerWrapper, meter: Callable[[Dispatcher], Serve] | None = None
    ) -> None:
        """Replace the handler wrappers, from the next request on. `meter` creates a wrapper for `dispatch` itself."""
        self._wrappers = around
        self._bound.clear()
        self.serve = self.dispatch if meter is None else meter(self)

    def create_context(self, connection: Connection) -> ClientContext:
        ctx = connection.context = ClientContext(
            self._broker, connection, self._threads, self.warn_about_client
        )
        return ctx

    def dispatch(self, connection: Connection, buffer: Buffer, start: int, end: int) -> Any:
        """Process the request in `buffer[start:end]`, as `server.net.connection.Service.serve` specifies."""
        ctx = connection.context
        if ctx is None:
            ctx = self.create_context(connection)
        template = ctx.last_produce
        if (
            template is not None
            and not self._wrappers
            and (correlation_id := template.match(buffer, start, end)) is not None
        ):
            ctx.version, ctx.client_id, ctx.produce_misses = template.bound.version, template.client_id, 0
            answer = self._respond(template.bound, ctx, correlation_id, template.request, None, template)
            if ctx.last_produce is not None:  # the request is not waiting, so release its view of the buffer
                template.partition_data.records = None
            return answer
        at = start + REQUEST_HEADER.size
        if at > end:
            raise ProtocolError(f"a request of {end - start} bytes is too short for a header")
        key, version, correlation_id, length = REQUEST_HEADER.unpack_from(buffer, start)
        bound = self._bound.get((key, version)) or self._bind(key, version)
        miss: MetadataCacheMiss | None = None
        try:
            if length > 0:
                ctx.client_id = str(buffer[at : at + length], "utf-8")
                at += length
                if at > end:
                    raise WireError(f"a client ID of {length} bytes extends past the end of the request")
            else:
                ctx.client_id = None if length < 0 else ""
            if bound is None:  # an unsupported version of ApiVersions
                return unsupported_version_frame(correlation_id)
            if bound.flexible_header:
                at = at + 1 if at < end and not buffer[at] else skip_header_tags(buffer, at, end)
            ctx.version = version
            if key == FETCH and ctx.quota_usage is None:
                if ctx.uncached_fetches:
                    ctx.uncached_fetches -= 1
                else:
                    ctx.correlation_id = correlation_id
                    if answer := self._try_fetch(bound, ctx, buffer, at, end, self._await_response):
                        return (
                            answer
                            if answer.__class__ is list
                            else ctx.respond_when_complete(answer, list, maybe_await)
                        )
                    ctx.uncached_fetches = UNCACHED_FETCHES
            if end - start > bound.max_inline_bytes:
                ctx.correlation_id = correlation_id
                return self._respond_to_large(bound, ctx, buffer, at, end)
            if key == METADATA and not self._wrappers and ctx.quota_usage is None:
                cache, controller_id = self._broker.metadata.responses, ctx.controller_id
                address = connection.listener, connection.local_host, connection.local_port
                cache_key = bytes(buffer[at:end]), version, address, controller_id
                cached = cache.get(cache_key)
                if cached is not None:
                    return frame_response(bound, correlation_id, cached)
                miss = MetadataCacheMiss(cache, cache_key, end - at, controller_id)
                in_progress = cache.in_progress.get(cache_key)
                if in_progress is not None:
                    ctx.correlation_id = correlation_id
                    return self._respond_when_cached(in_progress, miss, bound, ctx, buffer, at, end)
            request, _ = bound.parse(buffer, at, end)
            if key == PRODUCE and ctx.produce_misses < MAX_MISSES and not self._wrappers:
                ctx.produce_misses += 1
                ctx.last_produce = make_template(bound, ctx.client_id, buffer, start, at, end)
        except PARSE_ERRORS as error:
            raise ProtocolError(f"{bound.api.name if bound else 'ApiVersions'} v{version}: {error}") from None
        return self._respond(bound, ctx, correlation_id, request, miss, None)

    def _respond(
        self,
        bound: BoundApi,
        ctx: ClientContext,
        correlation_id: int,
        request: Any,
        miss: MetadataCacheMiss | None,
        template: RepeatedProduce | None,
    ) -> Any:
        """Call the handler for a parsed request, and return what `dispatch` returns.

        Args:
            miss: Where to cache the response, for a Metadata request.
            template: The template that the request matched, for a Produce request.
        """
        ctx.correlation_id = correlation_id
        try:
            if template is not None and (
                ctx.quota_usage is None or not ctx.quota_usage.settle(PRODUCE, request)
            ):
                answer = template.try_append(ctx)
                if answer is not None:
                    return answer
            response = bound.handle(ctx, request)
            if ctx.quota_usage is not None and (response is None or response.__class__ is bound.cls):
                throttle_ms = ctx.quota_usage.settle(bound.api.key, request)
                if throttle_ms:
                    response, template = with_throttle_time(response, throttle_ms), None
            if response.__class__ is bound.cls:
                if template is not None and (answer := template.try_encode(correlation_id, response)):
                    return answer
                body = bound.build(response)
                if miss is not None and miss.is_cacheable(response):
                    miss.store(body)
                answer = frame_response(bound, correlation_id, body)
                if template is not None:
                    template.learn_response(response, answer)
                return answer
        except ProtocolError:
            raise
        except Exception as error:
            return self._error_frame(bound, ctx, request, error)
        if response is None:
            return None
        ctx.last_produce = None  # the waiting handler keeps the request object
        if ctx.quota_usage is None and isinstance(response, DelayedOperation):
            return ctx.respond_when_complete(
                response,
                partial(encode_frame, bound, correlation_id),
                partial(self._await_response, bound, ctx, request),
            )
        if miss is not None:
            miss.cache.in_progress[miss.key] = trio.Event()
        return self._await_response(bound, ctx, request, response, miss)

    @cached_property
    def _try_fetch(self) -> Callable[..., Any]:
        # Like a handler, the module is imported at its first request.
        from pykbroker.api.cached_fetch import try_fetch

        return try_fetch

    async def _respond_when_cached(
        self,
        in_progress: trio.Event,
        miss: MetadataCacheMiss,
        bound: BoundApi,
        ctx: ClientContext,
        buffer: Buffer,
        at: int,
        end: int,
    ) -> Any:
        """Wait for another connection's identical Metadata request, and reuse its response if that was cached."""
        await in_progress.wait()
        cached = miss.cache.get(miss.key)
        if cached is None:
            return await self._respond_to_large(bound, ctx, buffer, at, end)
        return frame_response(bound, ctx.correlation_id, cached)

    def closed(self, connection: Connection, reason: str | None) -> None:
        """Log a warning if the peer violated the protocol, and a debug line for a normal disconnect."""
        if connection.context is not None and connection.context.responder is not None:
            connection.context.responder.connection_closed()
        if reason is None:
            logger.debug("%s disconnected", connection.peer)
        else:
            self.warn_about_client(connection, f"closed the connection of {connection.peer}", reason)

    def warn_about_client(self, connection: Connection, what: str, reason: str) -> None:
        """Log a warning about a client, less and less often if its host keeps causing it."""
        times = self._warnings_by_reason.count((connection.peer_host, connection.listener, reason))
        if times and self._warnings_by_host.count(connection.peer_host):
            again = f" (for the {times}th time)" if times > WARNINGS_PER_REASON else ""
            logger.warning("%s: %s%s", what, reason, again)

    async def _respond_to_large(
        self, bound: BoundApi, ctx: ClientContext, buffer: Buffer, at: int, end: int
    ) -> Any:
        """Process a request whose parsing, encoding and freeing need worker threads. Raises only ProtocolError."""
        name = f"{bound.api.name} v{ctx.version}"
        size, limit = end - at, MAX_BYTES_WITHOUT_RECORDS
        if size > limit and bound.api.key == PRODUCE:
            from pykbroker.api.produce_sizes import size_without_records

            size = await self._threads.run(size_without_records, buffer, at, end, ctx.version, limit)
        if size > limit:
            raise ProtocolError(
                f"{name} of {end - at} bytes: a request may have {limit} bytes, not counting records"
            )
        try:
            request, _ = await self._threads.run(bound.parse, buffer, at, end)
        except PARSE_ERRORS as error:
            raise ProtocolError(f"{name}: {error}") from None
        except MemoryError:
            raise ProtocolError(f"{name} of {end - at} bytes: out of memory while parsing it") from None
        ctx.is_large = True
        try:
            return await self._await_response(bound, ctx, request, call_handler(bound, ctx, request))
        finally:
            if size > SLOW_TO_FREE_BYTES:
                only_reference = [request]
                del request
                await self._threads.free(only_reference)

    async def _await_response(
        self,
        bound: BoundApi,
        ctx: ClientContext,
        request: Any,
        pending: Awaitable[Any],
        miss: MetadataCacheMiss | None = None,
    ) -> Any:
        """Wait for a handler and encode its response. Raises only ProtocolError, since it runs in the listener's nursery."""
        try:
            response = await pending
            if ctx.quota_usage is not None and (
                throttle_ms := ctx.quota_usage.settle(bound.api.key, request)
            ):
                response = with_throttle_time(response, throttle_ms)
            if response is None:
                return None
            is_cacheable = miss is not None and miss.is_cacheable(response)
            if ctx.is_large:
                only_reference = [response]
                del response
                body = await self._threads.run(encode_and_free, bound, only_reference)
            else:
                body = bound.build(response)
            if miss is not None and is_cacheable:
                miss.store(body)
            return frame_response(bound, ctx.correlation_id, body)
        except ProtocolError:
            raise
        except Exception as error:
            return await ctx.maybe_offload(self._error_frame, bound, ctx, request, error)
        finally:
            ctx.is_large = False
            if miss is not None:
                miss.cache.in_progress.pop(miss.key).set()

    def _bind(self, key: int, version: int) -> BoundApi | None:
        """Bind an API version at its first request. Return None for an unsupported version of ApiVersions."""
        api = BY_KEY.get(key)
        if key == DESCRIBE_QUORUM.key and self._broker.metadata_store.quorum is not None:
            api = DESCRIBE_QUORUM
        if api is None:
            raise ProtocolError(f"it sent a request with the unknown API key {key} (version {version})")
        if not api.lowest <= version <= api.highest:
            if key == API_VERSIONS:
                return None
            raise ProtocolError(
                f"it sent {api.name} v{version}; the supported versions are {api.lowest} to {api.highest}"
            )
        bound = BoundApi(api, version)
        if api.name in CONTROLLER_APIS:
            bound.handle = partial(handle_on_controller, bound, bound.handle)
        for around in self._wrappers:
            bound.handle = around(bound)
        self._bound[key, version] = bound
        return bound

    def _error_frame(self, bound: BoundApi, ctx: Context, request: Any, error: Exception) -> Answer:
        """Encode the response to a request that failed as a whole. Raises ProtocolError if that is impossible."""
        try:
            body = bound.build(error_response(bound, ctx, request, error))
            return frame_response(bound, ctx.correlation_id, body)
        except ProtocolError:
            raise
        except Exception as second:
            raise ProtocolError(f"{bound.api.name} v{ctx.version} cannot be answered: {second!r}") from second


def error_response(bound: BoundApi, ctx: Context, request: Any, error: Exception) -> Any:
    """Return the response that reports `error`, and log the error unless it is an ApiError."""
    if isinstance(error, OSError):
        logger.error("%s v%d failed: %s", bound.api.name, ctx.version, error)
        reported = ApiError(ErrorCode.KAFKA_STORAGE_ERROR, str(error))
    elif isinstance(error, ApiError):
        reported = error
    else:
        logger.error(
            "%s v%d from %s failed", bound.api.name, ctx.version, ctx.connection.peer, exc_info=error
        )
        reported = ApiError(ErrorCode.UNKNOWN_SERVER_ERROR, "a bug in the broker; see the broker's log")
    return build_error_response(bound, ctx, request, client_error(bound.api.name, ctx.version, reported))


def with_throttle_time(response: Any, throttle_ms: int) -> Any:
    """Return a copy of the response with `throttle_time_ms` set, or the response itself if it has no such field."""
    if hasattr(response, "throttle_time_ms"):
        response = copy(response)  # a handler may return a shared object
        response.throttle_time_ms = throttle_ms
    return response


async def call_handler(bound: BoundApi, ctx: Context, request: Any) -> Any:
    """Return the handler's response, waiting for it if necessary."""
    response = bound.handle(ctx, request)
    return response if response is None or response.__class__ is bound.cls else await response


def handle_on_controller(bound: BoundApi, handle: Callable[..., Any], ctx: Context, request: Any) -> Any:
    """Call the handler if this broker is the controller, and forward the request to the controller otherwise."""
    if not ctx.broker.metadata_store.is_shared:  # a standalone broker is always the controller
        return handle(ctx, request)
    from pykbroker.api.forwarding import handle_or_forward  # a standalone broker need not import it

    return handle_or_forward(bound, handle, ctx, request)


def encode_frame(bound: BoundApi, correlation_id: int, response: Any) -> Answer:
    return frame_response(bound, correlation_id, bound.build(response))


def encode_and_free(bound: BoundApi, only_reference: list[Any]) -> list[Buffer]:
    """Encode a large response, the list's only element, and free it piece by piece."""
    try:
        return bound.build(only_reference[0])
    finally:
        free(only_reference)


def skip_header_tags(buffer: Buffer, at: int, end: int) -> int:
    """Return the position after a request header's tagged fields. None is defined so far, so their size is limited."""
    from wire.headers import skip_tagged_fields

    return skip_tagged_fields(buffer, at, min(end, at + LARGE_REQUEST_BYTES))
