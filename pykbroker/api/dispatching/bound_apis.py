"""The steps of the request pipeline for one API version, and the hooks through which features take part in it."""

from __future__ import annotations

import os
import struct
from collections.abc import Callable, Coroutine, Sequence
from functools import cache
from inspect import iscoroutinefunction
from typing import Any, NamedTuple, ParamSpec, TypeVar

from pykbroker.api.context import Context, Handler, HandlerResult
from pykbroker.api.delayed.delayed_operations import DelayedOperation
from pykbroker.api.dispatching.eager import eager, is_eager
from pykbroker.api.served_versions import BY_KEY, Api
from pykbroker.base.machine.transport import Buffer
from pykbroker.base.program_log import get_logger
from pykbroker.errors import ApiError
from pykbroker.server.net.connection import ProtocolError, ResponseFrame
from wire.api_keys import API_VERSIONS, PRODUCE
from wire.codegen import make_lenient_parser
from wire.errors import ErrorCode, WireError
from wire.messages.api_versions import ApiVersion, ApiVersionsResponse
from wire.schema import WireStruct

logger = get_logger(__name__)

P = ParamSpec("P")
T = TypeVar("T")

# A larger request is parsed in a worker thread, because parsing takes up to a microsecond per byte.
LARGE_REQUEST_BYTES = 8 * 1024
# Records are not parsed, so Produce has a higher threshold. It covers the default request size limit of producers.
LARGE_PRODUCE_BYTES = 1024 * 1024 + 4096
RESPONSE_HEADER = struct.Struct(">ii")  # length, correlation ID
FLEXIBLE_RESPONSE_HEADER = struct.Struct(">iix")  # the same, followed by an empty tagged field section
LENGTH_BYTES = 4
PARSE_ERRORS = (WireError, UnicodeDecodeError, IndexError)
lenient_parser = cache(make_lenient_parser)


class Encoded:
    """A response that a cache has encoded, with what observers need to know about it.

    Attributes:
        errors: The names of the errors in it.
        fetched: For each topic of a Fetch, its name or ID, the number of partitions and the size of the records.
    """

    __slots__ = ("body", "errors", "fetched")

    def __init__(
        self,
        body: list[Buffer],
        errors: Sequence[str] = (),
        fetched: Sequence[tuple[str | bytes, int, int]] = (),
    ) -> None:
        self.body = body
        self.errors = errors
        self.fetched = fetched


Request = WireStruct | bytes
"""A request. It stays encoded if it was passed to a cache."""
ResponseBody = WireStruct | Encoded | None
"""None means that the client expects no response."""
CacheResult = ResponseBody | DelayedOperation[Any] | Coroutine[object, None, ResponseBody]
"""A response, or an operation or a coroutine that will have it. The coroutine needs a task."""


class Cache:
    """Responds to one connection's requests of one API version, without decoding each of them completely.

    A cache gets its rows from the handler's functions, and its permissions from the code that authorizes the handler's
    requests. So it knows no response field and no ACL.
    """

    max_request_bytes: int

    def __init__(self, bound: BoundApi) -> None:
        self.bound = bound

    def respond(self, ctx: Context, body: bytes) -> CacheResult:
        """Return None if the request needs the handler. Otherwise call either `on_cached` or `handle` of the API."""
        raise NotImplementedError


class Hooks(NamedTuple):
    """How a feature takes part in the requests of one API version. The API's cache stays on.

    Attributes:
        handle: Replaces `BoundApi.handle`, and usually calls it. It is written like a handler (eager.py), or is a plain
            function that returns the coroutine of the handler that it replaces, or of `Context.run_in_task`.
        diverts: Returns whether `handle` must see the current request, so that the cache may not respond to it.
        on_cached: Receives the encoded body of each request that the cache takes, instead of `handle`.
        on_response: Receives each request with its response, before the response is encoded.
        allows: Returns whether the client has every permission for a request, whose partitions may still be encoded.
    """

    handle: Handler | None = None
    diverts: Callable[[Context], bool] | None = None
    on_cached: Callable[[Context, bytes], None] | None = None
    on_response: Callable[[Context, Request, ResponseBody], None] | None = None
    allows: Callable[[Context, WireStruct], bool] | None = None


HandlerWrapper = Callable[["BoundApi"], Hooks | Handler]
"""A feature, such as authorization, metrics or fault injection. It is called once for each API version.

If it returns only a new handler, that handler sees every request, so the API's cache is off.
"""


class BoundApi:
    """Everything that the dispatcher needs for one (API key, version) pair, resolved once.

    Args:
        uses_construct: Decode and encode with construct instead of generated code, and use no cache.
        cache_type: The API's cache, if it has one.
    """

    __slots__ = (
        "allows",
        "api",
        "build",
        "cache_observers",
        "cache_type",
        "cls",
        "diversions",
        "error_response",
        "flexible_header",
        "handle",
        "header_bytes",
        "max_inline_bytes",
        "observers",
        "pack_header",
        "parse",
        "version",
    )

    def __init__(
        self, api: Api, version: int, uses_construct: bool = False, cache_type: type[Cache] | None = None
    ) -> None:
        request, response = api.messages()
        self.api = api
        self.version = version
        self.parse: Callable[[Buffer, int, int], tuple[WireStruct, int]]
        self.build: Callable[[WireStruct], list[Buffer]]
        if uses_construct:
            self.parse = lambda buffer, at, end: request.reference_parse(
                version, memoryview(buffer)[:end], at
            )
            self.build = lambda message: [*response.reference_build(version, message)]
        else:
            self.parse = request.parser(version)
            self.build = response.builder(version)
        if is_checked := os.environ.get("PYKBROKER_WIRE_CHECK") == "1":
            self.parse, self.build = close_on_mismatch(self.parse), close_on_mismatch(self.build)
        self.cls: Any = response.cls
        handle, self.error_response = api.handler()
        self.handle = with_task_unless_eager(handle)
        self.max_inline_bytes = LARGE_PRODUCE_BYTES if api.key == PRODUCE else LARGE_REQUEST_BYTES
        self.flexible_header: bool = request.flexible_version(version)
        is_flexible = response.flexible_version(version) and api.key != API_VERSIONS
        header = FLEXIBLE_RESPONSE_HEADER if is_flexible else RESPONSE_HEADER
        self.pack_header = header.pack
        self.header_bytes = header.size - LENGTH_BYTES
        self.diversions: list[Callable[[Context], bool]] = []
        self.cache_observers: list[Callable[[Context, bytes], None]] = []
        self.observers: list[Callable[[Context, Request, ResponseBody], None]] = []
        self.allows: Callable[[Context, WireStruct], bool] | None = None
        self.cache_type = None if uses_construct or is_checked else cache_type

    def wrap(self, wrapper: HandlerWrapper) -> None:
        """Add a feature, outside of the earlier ones."""
        hooks = wrapper(self)
        if not isinstance(hooks, Hooks):
            if hooks is not self.handle:
                self.handle = with_task_unless_eager(hooks)
                self.cache_type = None
            return
        if hooks.handle is not None:
            self.handle = with_task_unless_eager(hooks.handle)
        self.allows = hooks.allows or self.allows
        self.diversions += filter(None, [hooks.diverts])
        self.cache_observers += filter(None, [hooks.on_cached])
        self.observers += filter(None, [hooks.on_response])

    def is_diverted(self, ctx: Context) -> bool:
        for diverts in self.diversions:  # noqa: SIM110 - a generator would cost more than the checks
            if diverts(ctx):
                return True
        return False

    def on_cached(self, ctx: Context, body: bytes) -> None:
        for observe in self.cache_observers:
            observe(ctx, body)

    def decode(self, buffer: Buffer, at: int, end: int) -> Any:
        """Return the request in `buffer[at:end]`, or raise ProtocolError.

        As in Kafka, bytes after it are ignored, and invalid UTF-8 is replaced.
        """
        try:
            try:
                return self.parse(buffer, at, end)[0]
            except PARSE_ERRORS:
                return lenient_parser(self.api.messages()[0], self.version)(buffer, at, end)[0]
        except PARSE_ERRORS as error:
            raise ProtocolError(f"{self.api.name} v{self.version}: {error}") from None
        except MemoryError:
            name = f"{self.api.name} v{self.version}"
            raise ProtocolError(f"{name} of {end - at} bytes: out of memory while parsing it") from None


def with_task_unless_eager(handle: Handler) -> Handler:
    """Apply rule 1 of eager.py."""
    if is_eager(handle) or not iscoroutinefunction(handle):
        return handle

    def handle_in_task(ctx: Context, request: WireStruct) -> Coroutine[object, None, HandlerResult]:
        return ctx.run_in_task(handle, ctx, request)

    return handle_in_task


@eager
async def call_handler(handle: Handler, ctx: Context, request: WireStruct) -> Any:
    """Return the handler's response, waiting for its `DelayedOperation` if it returns one."""
    result = await handle(ctx, request)
    return await ctx.run_in_task(result.wait) if isinstance(result, DelayedOperation) else result


def build_error_response(bound: BoundApi, ctx: Context, request: WireStruct, error: ApiError) -> Any:
    """Return the response that reports `error` for the whole request, or raise ProtocolError if it has no error field."""
    if bound.error_response is not None:
        return bound.error_response(ctx, request, error)
    response = bound.cls()
    if not hasattr(response, "error_code"):
        raise ProtocolError(
            f"{bound.api.name} v{ctx.version} failed, and its response has no error field: {error}"
        )
    response.error_code = int(error.code)
    if hasattr(response, "error_message"):
        response.error_message = error.message or error.code.meaning
    return response


def close_on_mismatch(codec: Callable[P, T]) -> Callable[P, T]:
    """Wrap a codec so that a mismatch found by `wire.check` is logged and closes the connection."""
    from wire.check import CodecMismatchError  # noqa: PLC0415

    def checked(*arguments: P.args, **keywords: P.kwargs) -> T:
        try:
            return codec(*arguments, **keywords)
        except CodecMismatchError as error:
            logger.error("PYKBROKER_WIRE_CHECK: %s", error)
            raise ProtocolError(f"PYKBROKER_WIRE_CHECK found a bug in the broker: {error.where}") from None

    return checked


def frame_response(bound: BoundApi, correlation_id: int, buffers: Sequence[Buffer]) -> ResponseFrame:
    """Prefix a response body with its length and the response header."""
    size = bound.header_bytes
    for buffer in buffers:
        size += len(buffer)
    return [bound.pack_header(size, correlation_id), *buffers]


def unsupported_version_frame(correlation_id: int) -> ResponseFrame:
    """Return the response to an unsupported version of ApiVersions: a v0 frame with the range to retry with."""
    own = BY_KEY[API_VERSIONS]
    supported = ApiVersion(api_key=own.key, min_version=own.lowest, max_version=own.highest)
    response = ApiVersionsResponse(error_code=int(ErrorCode.UNSUPPORTED_VERSION), api_keys=[supported])
    body = b"".join(ApiVersionsResponse.build(0, response))
    size = RESPONSE_HEADER.size - LENGTH_BYTES + len(body)
    return [RESPONSE_HEADER.pack(size, correlation_id), body]
