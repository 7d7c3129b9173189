"""The actions of request faults: functions that run between the dispatcher and a handler.

    async def action(hit: FaultHit, request, call_next) -> the response, or None to send none

`call_next(request)` passes the request to the next fault or to the handler. So faults compose, and each decides whether the
request is processed before it fails. The handlers build the error responses, which therefore have Kafka's fields and quirks.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any, NoReturn

import trio

from pykbroker.api import error_codes
from pykbroker.api.context import Context
from pykbroker.api.dispatching.bound_apis import BoundApi, build_error_response, frame_response
from pykbroker.api.security.named_resources import (
    NO_ID,
    NamedPartition,
    TopicNames,
    index_of,
    merge,
    split,
    topic_of,
    topics_of,
    with_field,
)
from pykbroker.base.machine.transport import BUFFERS
from pykbroker.errors import ApiError
from pykbroker.server.net.connection import Disconnect
from pykbroker.testing.requests import Filter
from wire.errors import ErrorCode

CallNext = Callable[[Any], Awaitable[Any]]
Action = Callable[["FaultHit", Any, CallNext], Awaitable[Any]]
TRICKLE_PIECES = 20
FULL_PAUSE_S = 0.01  # While the peer's buffer is full.
# The legacy formats have the same layout.
BATCH_LENGTH_AT = 8
BATCH_LENGTH_END = 12
PARTITION_ERRORS = (
    ErrorCode.LEADER_NOT_AVAILABLE,
    ErrorCode.LISTENER_NOT_FOUND,
    ErrorCode.REPLICA_NOT_AVAILABLE,
)


@dataclass(slots=True)
class FaultHit:
    """The context of a request that a fault affects. `filter` selects its partitions."""

    ctx: Context
    bound: BoundApi
    filter: Filter
    wait_removed: Callable[[], Awaitable[None]]
    has_effect: bool = True

    @property
    def names(self) -> TopicNames:
        return self.ctx.broker.metadata.image.topic_names

    def error_response(self, request: Any, code: ErrorCode) -> Any:
        return build_error_response(self.bound, self.ctx, request, ApiError(code))

    def split(self, request: Any) -> tuple[Any, Any | None]:
        """Return the selected part of a request, and the rest if there is any."""
        if not self.filter.has_topic_or_partition:
            return request, None
        return split(request, self.names, self.filter.matches_partition)

    def close(self) -> NoReturn:
        """Close the connection, which aborts the request and its remaining faults."""
        self.ctx.connection.close()
        raise Disconnect("an injected fault closed it")


def fail(code: ErrorCode, *, after: bool = False) -> Action:
    """Fail the selected partitions, after processing them if `after` is set. The rest of the request is handled normally."""

    async def act(hit: FaultHit, request: Any, call_next: CallNext) -> Any:
        if hit.bound.api.name == "Metadata":
            response = await call_next(request)
            return fail_metadata(hit, response, error_for_request(code, request), uses_topic_ids(request))
        selected, rest = hit.split(request)
        if after:
            await call_next(selected)
        error_response = hit.error_response(selected, error_for_request(code, selected))
        if rest is None or error_response is None:
            return error_response
        return merge(await call_next(rest), error_response)

    return act


def when(predicate: Callable[[Any], bool], action: Action) -> Action:
    """Apply `action` only to requests that satisfy `predicate`."""

    async def act(hit: FaultHit, request: Any, call_next: CallNext) -> Any:
        hit.has_effect = predicate(request)
        if hit.has_effect:
            return await action(hit, request, call_next)
        return await call_next(request)

    return act


def fail_by_api(codes: Mapping[str, ErrorCode]) -> Action:
    """Fail each API with its own error code, translated for the request's version."""

    async def act(hit: FaultHit, request: Any, call_next: CallNext) -> Any:
        api = hit.bound.api.name
        code = error_codes.client_code(api, hit.ctx.version, codes[api])
        action = fail(code)
        return await action(hit, request, call_next)

    return act


def error_for_request(code: ErrorCode, request: Any) -> ErrorCode:
    """Return UNKNOWN_TOPIC_ID in place of UNKNOWN_TOPIC_OR_PARTITION if the request names topics by ID."""
    is_unknown = code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return ErrorCode.UNKNOWN_TOPIC_ID if is_unknown and uses_topic_ids(request) else code


def uses_topic_ids(request: Any) -> bool:
    return any(getattr(topic, "topic_id", NO_ID) != NO_ID for topic in topics_of(request))


def fail_metadata(hit: FaultHit, response: Any, code: ErrorCode, by_id: bool) -> Any:
    """Put an error into the selected topics of a Metadata response. As in Kafka, the broker addresses stay."""
    rows = []
    for topic in response.topics:
        name = topic_of(topic, hit.names)
        chosen = [
            each
            for each in topic.partitions
            if hit.filter.matches_partition(NamedPartition(name, index_of(each)))
        ]
        is_topic_selected = hit.filter.matches_partition(NamedPartition(name, None))
        if not is_topic_selected and not chosen:
            rows.append(topic)
        elif code in PARTITION_ERRORS and chosen:
            partitions = [without_leader(each, code) if each in chosen else each for each in topic.partitions]
            rows.append(with_field(topic, "partitions", partitions))
        else:
            unknown = with_field(topic, "name", None) if by_id else with_field(topic, "topic_id", NO_ID)
            unknown = with_field(unknown, "partitions", [])
            rows.append(with_field(unknown, "error_code", int(code)))
    return with_field(response, "topics", rows)


def without_leader(partition: Any, code: ErrorCode) -> Any:
    return with_field(with_field(partition, "error_code", int(code)), "leader_id", -1)


def delay(seconds: float, *, after: bool = False) -> Action:
    async def act(hit: FaultHit, request: Any, call_next: CallNext) -> Any:
        if not after:
            await trio.sleep(seconds)
            return await call_next(request)
        response = await call_next(request)
        await trio.sleep(seconds)
        return response

    return act


def close_connection(*, after: bool = False) -> Action:
    async def act(hit: FaultHit, request: Any, call_next: CallNext) -> Any:
        if after:
            await call_next(request)
        hit.close()

    return act


def blackhole(*, after: bool = False) -> Action:
    """Neither respond nor read until the client disconnects or the fault is removed. Then close the connection."""

    async def act(hit: FaultHit, request: Any, call_next: CallNext) -> Any:
        if after:
            await call_next(request)
        async with trio.open_nursery() as nursery:
            hit.ctx.connection.when_ended(nursery.cancel_scope.cancel)
            await hit.wait_removed()
            nursery.cancel_scope.cancel()
        hit.close()

    return act


async def hold(hit: FaultHit, request: Any, call_next: CallNext) -> Any:
    await hit.wait_removed()
    return await call_next(request)


def throttle(milliseconds: int) -> Action:
    async def act(hit: FaultHit, request: Any, call_next: CallNext) -> Any:
        response = await call_next(request)
        hit.has_effect = hasattr(response, "throttle_time_ms")
        if hit.has_effect:
            response.throttle_time_ms = milliseconds
        return response

    return act


async def corrupt(hit: FaultHit, request: Any, call_next: CallNext) -> Any:
    """Change one byte in the first batch of each selected partition, which invalidates its CRC."""
    hit.has_effect = False
    response = await call_next(request)
    for topic in getattr(response, "responses", ()):
        name = topic_of(topic, hit.names)
        for row in getattr(topic, "partitions", ()):
            if row.records and hit.filter.matches_partition(NamedPartition(name, row.partition_index)):
                hit.has_effect = True
                row.records = corrupt_first_batch(as_bytes(row.records))
    return response


def corrupt_first_batch(records: bytes) -> bytes:
    """Invert the last byte of the first batch, or of its available part if it is incomplete."""
    length = int.from_bytes(records[BATCH_LENGTH_AT:BATCH_LENGTH_END], "big")
    at = min(BATCH_LENGTH_END + length, len(records)) - 1
    return records[:at] + bytes([records[at] ^ 0xFF]) + records[at + 1 :]


def as_bytes(part: Any) -> bytes:
    """Return a part of a response as bytes, reading it from its file if necessary."""
    return bytes(part) if isinstance(part, BUFFERS) else bytes(part.read(len(part)))


def truncate_response(count: int) -> Action:
    """Send at most `count` bytes of the response, never all of it, and then close the connection."""

    async def act(hit: FaultHit, request: Any, call_next: CallNext) -> Any:
        frame = encode_frame(hit, await call_next(request))
        await send(hit, frame[: min(count, len(frame) - 1)])
        hit.close()

    return act


def trickle(seconds: float) -> Action:
    """Send the response in pieces, spread over `seconds`."""

    async def act(hit: FaultHit, request: Any, call_next: CallNext) -> Any:
        frame = encode_frame(hit, await call_next(request))
        size = max(math.ceil(len(frame) / TRICKLE_PIECES), 1)
        for start in range(0, len(frame), size):
            piece = frame[start : start + size]
            await trio.sleep(seconds * len(piece) / len(frame))
            await send(hit, piece)

    return act


def encode_frame(hit: FaultHit, response: Any) -> bytes:
    if response is None:
        return b""
    parts = frame_response(hit.bound, hit.ctx.correlation_id, hit.bound.build(response))
    return b"".join(map(as_bytes, parts))


async def send(hit: FaultHit, data: bytes) -> None:
    """Write directly to the transport, after the connection has sent its earlier responses."""
    connection = hit.ctx.connection
    while data and not connection.closed:
        sent = 0 if connection.owes_responses else send_now(hit, data)
        data = data[sent:]
        if not sent:
            await trio.sleep(FULL_PAUSE_S)


def send_now(hit: FaultHit, data: bytes) -> int:
    try:
        return hit.ctx.connection.transport.send([data], len(data))
    except OSError:
        hit.close()
