"""The request pipeline, which turns a request frame into a response frame. Kafka counterpart: KafkaApis.

    header -> decode -> authorize -> handle -> account -> encode
              '-------- or a cache --------'

Every request takes these steps in `Dispatcher.serve`. Authorization, metrics and fault injection add their hooks to
the steps of an API version at its first request (api/dispatching/bound_apis.py). `account` charges the quotas, sets the
throttle time and notifies the observers. The handler starts without a task (api/dispatching/eager.py). If it has to wait,
the last two steps run when it has finished.

An unsupported API key or version, or a body that cannot be parsed, closes the connection with one log line (ProtocolError),
because such a client could not read any response. The exception is an ApiVersions request that is too new (KIP-511): its
body is not parsed, and it gets a version 0 response with UNSUPPORTED_VERSION and the supported range of ApiVersions.

An ApiError for the whole request becomes the response that the handler module's `error_response(ctx, request, error)`
returns, or else the response's `error_code`. The code is mapped to one that clients of that version know (error_codes.py).
Any other exception, including one from encoding the response, is a bug: it is logged with its traceback and reported as
UNKNOWN_SERVER_ERROR. If no response is possible at all, the connection is closed. No failure affects another connection.
"""

from __future__ import annotations

import struct
from collections import defaultdict
from collections.abc import Awaitable
from copy import copy
from functools import partial
from typing import TYPE_CHECKING, Any, cast

from pykbroker.api.context import ClientState, Context
from pykbroker.api.controller.forwarding import handle_on_controller
from pykbroker.api.delayed.delayed_operations import DelayedOperation
from pykbroker.api.delayed.purgatory import DelayedRequest, Purgatory
from pykbroker.api.dispatching.bound_apis import (
    LARGE_REQUEST_BYTES,
    PARSE_ERRORS,
    BoundApi,
    Cache,
    Encoded,
    HandlerWrapper,
    Request,
    ResponseBody,
    build_error_response,
    call_handler,
    frame_response,
    unsupported_version_frame,
)
from pykbroker.api.dispatching.eager import start as start_eagerly
from pykbroker.api.dispatching.long_requests import RequestThreads, use_and_free
from pykbroker.api.dispatching.request_sizes import APIS_WITH_PAYLOADS, size_without_payloads
from pykbroker.api.error_codes import client_error
from pykbroker.api.metadata.cached_metadata import CachedMetadata
from pykbroker.api.partitions.recovering_logs import TIMEOUT_FIELDS, handle_after_recovery
from pykbroker.api.producing.produce_pipeline import ProducePipeline
from pykbroker.api.quotas.request_costs import RequestCost, TimedAwaitable
from pykbroker.api.served_versions import BY_KEY, DESCRIBE_QUORUM, Api
from pykbroker.base.machine.transport import Buffer
from pykbroker.base.program_log import RepetitionCounter, get_logger
from pykbroker.errors import ApiError
from pykbroker.server.net.connection import DELAYED, Connection, ProtocolError, ResponseFrame, ServeResult
from wire.api_keys import API_VERSIONS
from wire.encoded_elements import with_number
from wire.errors import ErrorCode, WireError
from wire.headers import skip_tagged_fields
from wire.parsing import lenient_text
from wire.schema import WireStruct

if TYPE_CHECKING:
    from pykbroker.api.producing.acks import DelayedProduce
    from pykbroker.api.quotas.request_quotas import QuotaMeter, QuotaUsage
    from pykbroker.api.services import Services

logger = get_logger(__name__)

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
REQUEST_HEADER_BYTES = REQUEST_HEADER.size
unpack_header = REQUEST_HEADER.unpack_from


class DispatchState(ClientState):
    """A connection's state, with what only the dispatcher needs.

    Attributes:
        caches: The last cache of each API key.
        quota_usage: The quota accounting of the latest request, which the next one reuses.
    """

    __slots__ = ("caches", "pipeline", "quota_usage")

    def __init__(self, connection: Connection) -> None:
        super().__init__(connection)
        self.caches: dict[int, Cache] = {}
        self.pipeline: ProducePipeline | None = None
        self.quota_usage: QuotaUsage | None = None


class DispatchContext(Context):
    """A context that the dispatcher has created. This class only narrows two types."""

    __slots__ = ()
    client: DispatchState
    quota_usage: QuotaUsage | None


class Dispatcher:
    """The request pipeline of one broker.

    Attributes:
        costs: While this is set, requests add their time to it, by the name of their API.
    """

    def __init__(self, broker: Services, *wrappers: HandlerWrapper, uses_construct: bool = False) -> None:
        """`wrappers` are the features, innermost first. `uses_construct` is as in `BoundApi`."""
        self.costs: defaultdict[str, RequestCost] | None = None
        self._broker = broker
        self._wrappers = wrappers
        self._uses_construct = uses_construct
        self._meter: QuotaMeter | None = None
        self._bound: dict[tuple[int, int], BoundApi] = {}
        self._purgatory = Purgatory()
        self._pipeline_purgatory = Purgatory()
        self._threads = RequestThreads(broker.world.threads)
        self._warnings_by_reason = RepetitionCounter(
            broker.clock.monotonic_ms, always_log=WARNINGS_PER_REASON
        )
        self._warnings_by_host = RepetitionCounter(broker.clock.monotonic_ms, always_log=WARNINGS_PER_HOST)

    def set_wrappers(self, *wrappers: HandlerWrapper, meter: QuotaMeter | None = None) -> None:
        """Replace the features and the quota meter, from the next request on."""
        self._wrappers = wrappers
        self._meter = meter
        self._bound.clear()

    def serve(self, connection: Connection, buffer: Buffer, start: int, end: int) -> ServeResult:
        """Process the request in `buffer[start:end]`, as `server.net.connection.Service` specifies."""
        ctx: DispatchContext | None = connection.context
        if ctx is None or ctx.is_pipelined:
            ctx = self._create_context(connection)
        bound, at = self._read_header(ctx, buffer, start, end)
        if bound is None:
            return unsupported_version_frame(ctx.correlation_id)
        ctx.request_bytes = end - start
        if bound.observers:
            ctx.began_ns = self._broker.clock.work_ns()
        process = self._process if self.costs is None else self._process_timed
        if self._meter is None:
            ctx.quota_usage = None
            return process(bound, ctx, buffer, at, end)
        usage = self._meter.begin(ctx, ctx.client.quota_usage)
        ctx.quota_usage = ctx.client.quota_usage = usage
        result = process(bound, ctx, buffer, at, end)
        return usage.end(result) if usage.is_timed or connection.pause else result

    def _read_header(self, ctx: Context, buffer: Buffer, start: int, end: int) -> tuple[BoundApi | None, int]:
        """Fill `ctx`, and return the API and the position of the body. None is an unsupported version of ApiVersions."""
        at = start + REQUEST_HEADER_BYTES
        if at > end:
            raise ProtocolError(f"a request of {end - start} bytes is too short for a header")
        key, version, ctx.correlation_id, length = unpack_header(buffer, start)
        bound = self._bound.get((key, version)) or self._bind(key, version)
        ctx.version = version
        try:
            if length > 0:
                client_id = buffer[at : at + length]
                at += length
                try:
                    ctx.client_id = str(client_id, "utf-8")
                except UnicodeDecodeError:
                    ctx.client_id = lenient_text(client_id)
                if at > end:
                    raise WireError(f"a client ID of {length} bytes extends past the end of the request")
            else:
                ctx.client_id = None if length < 0 else ""
            if bound is not None and bound.flexible_header:
                has_no_tags = at < end and buffer[at] == 0
                at = at + 1 if has_no_tags else skip_header_tags(buffer, at, end)
        except PARSE_ERRORS as error:
            raise ProtocolError(f"{bound.api.name if bound else 'ApiVersions'} v{version}: {error}") from None
        return bound, at

    def _process(
        self, bound: BoundApi, ctx: DispatchContext, buffer: Buffer, at: int, end: int
    ) -> ServeResult:
        """Take the steps after the header."""
        request: Request = b""
        result: Any = None
        try:
            if bound.cache_type is not None and not (bound.diversions and bound.is_diverted(ctx)):
                cache = ctx.client.caches.get(bound.api.key)
                if cache is None or cache.bound is not bound:
                    cache = ctx.client.caches[bound.api.key] = bound.cache_type(bound)
                if end - at < cache.max_request_bytes:
                    request = bytes(buffer[at:end])
                    result = cache.respond(ctx, request)
            if result is None:
                if ctx.request_bytes > bound.max_inline_bytes:
                    return self._process_large(bound, ctx, buffer, at, end)
                request = bound.decode(buffer, at, end)
                result = start_eagerly(ctx, bound.handle(ctx, request))
        except Exception as error:
            result = error_response(bound, ctx, request, error)
        if type(result) is Encoded or type(result) is bound.cls or result is None:
            return respond(bound, ctx, request, result)
        if isinstance(result, DelayedOperation):
            return self._delay(bound, ctx, request, result)
        return respond_later(bound, ctx, request, result)

    def _delay(
        self, bound: BoundApi, ctx: DispatchContext, request: Request, operation: DelayedOperation[Any]
    ) -> ServeResult:
        """Let a request wait, if possible without a task."""
        connection = ctx.connection
        usage = ctx.quota_usage
        cost = None if self.costs is None else self.costs[bound.api.name]

        if operation.is_produce:
            # A request is charged before it is pipelined, because a throttled connection must not start another.
            is_throttled = usage is not None and usage.settle(bound.api.key, request)
            if not is_throttled and self._try_pipeline(bound, ctx, cast("DelayedProduce", operation), cost):
                return None

        # A task is needed to measure the time of a waiting request, for a request quota.
        if usage is not None and usage.is_timed:
            return respond_later(bound, ctx, request, operation.wait())
        encode_now = partial(respond, bound, ctx, request)
        encode_later = partial(respond_later, bound, ctx, request)
        self._purgatory.add(
            DelayedRequest(connection, operation, encode_now, encode_later, connection.complete, cost)
        )
        return DELAYED

    def _try_pipeline(
        self, bound: BoundApi, ctx: DispatchContext, operation: DelayedProduce, cost: RequestCost | None
    ) -> bool:
        """Let the connection's next Produce request start while this one waits. Return False if a limit forbids it."""
        client = ctx.client
        if client.pipeline is None:
            client.pipeline = ProducePipeline(ctx.connection, self._pipeline_purgatory)
        # The decoded request has no records any more, unlike the bytes that a cache was given.
        encode_now = partial(respond, bound, ctx, operation.appender.request)
        if not client.pipeline.try_add(operation, encode_now, cost):
            return False

        ctx.is_pipelined = True
        ctx.quota_usage = None  # The quotas are settled, and the next request reuses the accounting.
        return True

    def _process_timed(
        self, bound: BoundApi, ctx: DispatchContext, buffer: Buffer, at: int, end: int
    ) -> ServeResult:
        assert self.costs is not None
        cost = self.costs[bound.api.name]
        cost.count += 1
        cost.resume()
        result = self._process(bound, ctx, buffer, at, end)
        cost.suspend()
        return TimedAwaitable(result, cost) if isinstance(result, Awaitable) else result

    async def _process_large(
        self, bound: BoundApi, ctx: DispatchContext, buffer: Buffer, at: int, end: int
    ) -> ResponseFrame | None:
        """Take the same steps for a request whose decoding, encoding and freeing need worker threads."""
        size = end - at
        limit = MAX_BYTES_WITHOUT_RECORDS
        if size > limit and bound.api.name in APIS_WITH_PAYLOADS:
            message, _ = bound.api.messages()
            size = await self._threads.run(
                size_without_payloads, message, ctx.version, buffer, at, end, limit
            )
        if size > limit:
            name = f"{bound.api.name} v{ctx.version}"
            raise ProtocolError(
                f"{name} of {end - at} bytes: a request may have {limit} bytes, not counting records and assignments"
            )
        request = await ctx.run_in_thread(bound.decode, buffer, at, end)
        del buffer  # A waiting Produce request frees it (`Connection.release_buffer`).
        try:
            return await respond_later(bound, ctx, request, call_handler(bound.handle, ctx, request))
        finally:
            if size > SLOW_TO_FREE_BYTES:
                only_reference = [request]
                del request
                await self._threads.free(only_reference)

    def _create_context(self, connection: Connection) -> DispatchContext:
        """Create the context for a connection's first request, or for one that follows a pipelined request."""
        if connection.context is None:
            client = DispatchState(connection)
            client.skips_idle_partitions = not self._uses_construct
        else:
            client = connection.context.client
        ctx = DispatchContext(self._broker, connection, client, self._threads, self.warn_about_client)
        connection.attach_context(ctx)
        return ctx

    def closed(self, connection: Connection, reason: str | None) -> None:
        """Log a warning if the peer violated the protocol, and a debug line for a normal disconnect."""
        if connection.context is not None:
            client: DispatchState = connection.context.client
            if client.fetch_waiter is not None:
                client.fetch_waiter.close_if_suspended()
            if client.pipeline is not None:
                client.pipeline.discard()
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
        return self._bind_api(api, version)

    def _bind_api(self, api: Api, version: int) -> BoundApi:
        bound = BoundApi(api, version, self._uses_construct, cache_type_of(api))
        if api.name in CONTROLLER_APIS:
            bound.handle = partial(handle_on_controller, bound, bound.handle)
        if api.name in TIMEOUT_FIELDS:
            bound.handle = partial(handle_after_recovery, bound.handle, api.name)
        for wrapper in self._wrappers:
            bound.wrap(wrapper)
        self._bound[api.key, version] = bound
        return bound


def cache_type_of(api: Api) -> type[Cache] | None:
    """Return the API's cache, if it has one. Like the handler, it is imported at the first request."""
    if api.name == "Produce":
        from pykbroker.api.producing.cached import CachedProduces  # noqa: PLC0415

        return CachedProduces
    if api.name == "Fetch":
        from pykbroker.api.fetching.cached import CachedFetches  # noqa: PLC0415

        return CachedFetches
    return CachedMetadata if api.name == "Metadata" else None


def respond(
    bound: BoundApi, ctx: DispatchContext, request: Request, response: ResponseBody
) -> ResponseFrame | None:
    """Take the last two steps."""
    if ctx.quota_usage is not None or bound.observers:
        response = account(bound, ctx, request, response)
    return encode(bound, ctx, request, response)


async def respond_later(
    bound: BoundApi, ctx: DispatchContext, request: Request, pending: Awaitable[ResponseBody]
) -> ResponseFrame | None:
    """Wait for a handler, and take the last two steps. Raise only ProtocolError."""
    try:
        try:
            response = await pending
        except Exception as error:
            response = await ctx.maybe_offload(error_response, bound, ctx, request, error)
        if not ctx.is_large or type(response) is not bound.cls:
            return respond(bound, ctx, request, response)
        only_reference = [account(bound, ctx, request, response)]
        del response
        return await ctx.run_in_thread(use_and_free, partial(encode, bound, ctx, request), only_reference)
    finally:
        ctx.is_large = False


def account(bound: BoundApi, ctx: DispatchContext, request: Request, response: ResponseBody) -> ResponseBody:
    """Charge the quotas and notify the observers. Return the response with its throttle time."""
    if ctx.quota_usage is not None and (throttle_ms := ctx.quota_usage.settle(bound.api.key, request)):
        if isinstance(response, Encoded):
            body = with_number(
                bound.api.messages()[1], bound.version, response.body, "throttle_time_ms", throttle_ms
            )
            response = Encoded(body, response.errors, response.fetched)
        elif response is not None and hasattr(response, "throttle_time_ms"):
            response = copy(response)  # a handler may return a shared object
            response.throttle_time_ms = throttle_ms
    for observe in bound.observers:
        observe(ctx, request, response)
    return response


def encode(bound: BoundApi, ctx: Context, request: Request, response: ResponseBody) -> ResponseFrame | None:
    """Return the response's frame, or that of an error response if it cannot be encoded. Raise only ProtocolError."""
    if response is None:
        return None
    try:
        body = response.body if isinstance(response, Encoded) else bound.build(response)
    except Exception as error:
        failure = error_response(bound, ctx, request, error)
        try:
            body = bound.build(failure)
        except WireError as second:
            raise cannot_respond(bound, second) from second
    return frame_response(bound, ctx.correlation_id, body)


def error_response(bound: BoundApi, ctx: Context, request: Request, error: Exception) -> WireStruct:
    """Return the response that reports `error`, and log the error unless it is an ApiError. Raise only ProtocolError."""
    if isinstance(error, ProtocolError):
        raise error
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
    try:
        decoded = bound.decode(request, 0, len(request)) if isinstance(request, bytes) else request
        failure: WireStruct = build_error_response(
            bound, ctx, decoded, client_error(bound.api.name, ctx.version, reported)
        )
        return failure
    except ProtocolError:
        raise
    except Exception as second:
        raise cannot_respond(bound, second) from second


def cannot_respond(bound: BoundApi, error: Exception) -> ProtocolError:
    return ProtocolError(f"{bound.api.name} v{bound.version}: no response is possible: {error!r}")


def skip_header_tags(buffer: Buffer, at: int, end: int) -> int:
    """Return the position after a request header's tagged fields. None is defined so far, so their size is limited."""
    return skip_tagged_fields(buffer, at, min(end, at + LARGE_REQUEST_BYTES))
