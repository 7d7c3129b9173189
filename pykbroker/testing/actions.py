"""What a fault does with a request: functions that stand between the dispatcher and a handler.

    async def action(met: Met, request, go_on) -> the response, or None for no answer

`go_on(request)` has the request handled, maybe by the next fault. So faults can be combined, and each decides whether the
request is done before it fails. Errors are put into answers by the handlers' own `refuse`, in the fields and with the
peculiarities that Kafka has.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any, NoReturn

import trio

from pykbroker.api import error_codes
from pykbroker.api.bound_apis import Bound, framed, refused
from pykbroker.api.context import Context
from pykbroker.api.named_resources import (
    NO_ID,
    NamedPartition,
    Names,
    changed,
    index_of,
    merge,
    split,
    topic_of,
    topics_of,
)
from pykbroker.errors import ApiError
from pykbroker.machine.transport import BUFFERS
from pykbroker.server.net.connection import Disconnect
from pykbroker.testing.requests import Filter
from wire.errors import ErrorCode

GoOn = Callable[[Any], Awaitable[Any]]
Action = Callable[["Met", Any, GoOn], Awaitable[Any]]

PIECES = 20  # in which a slow answer is sent
FULL_PAUSE_S = 0.01  # when the peer takes no more at the moment
BATCH_LENGTH_AT, BATCH_LENGTH_END = 8, 12  # also of the messages before Kafka 0.11
OF_PARTITIONS = (
    ErrorCode.LEADER_NOT_AVAILABLE,
    ErrorCode.LISTENER_NOT_FOUND,
    ErrorCode.REPLICA_NOT_AVAILABLE,
)


@dataclass(slots=True)
class Met:
    """A request that met a fault. about: which of its partitions are meant. wait_over: returns when the fault is removed."""

    ctx: Context
    bound: Bound
    about: Filter
    wait_over: Callable[[], Awaitable[None]]

    @property
    def names(self) -> Names:
        return self.ctx.broker.metadata.image.topic_names

    def refused(self, request: Any, code: ErrorCode) -> Any:
        return refused(self.bound, self.ctx, request, ApiError(code))

    def split(self, request: Any) -> tuple[Any, Any | None]:
        return split(request, self.names, self.about.chooses) if self.about.has_place else (request, None)

    def close(self) -> NoReturn:
        """The connection ends, and with it all that the request has met."""
        self.ctx.connection.close()
        raise Disconnect("a fault has ended it")


def fail(code: ErrorCode, *, done: bool = False) -> Action:
    """An error for what is meant; done: after it was done. Whatever else the request asks for is answered as ever."""

    async def act(met: Met, request: Any, go_on: GoOn) -> Any:
        if met.bound.api.name == "Metadata":
            return mark(met, await go_on(request), told(code, request), has_ids(request))
        taken, rest = met.split(request)
        if done:
            await go_on(taken)
        refusal = met.refused(taken, told(code, taken))
        if rest is None or refusal is None:
            return refusal
        return merge(await go_on(rest), refusal)

    return act


def when(fits: Callable[[Any], bool], action: Action) -> Action:
    """For some requests only."""

    async def act(met: Met, request: Any, go_on: GoOn) -> Any:
        return await (action(met, request, go_on) if fits(request) else go_on(request))

    return act


def fail_by_api(codes: Mapping[str, ErrorCode]) -> Action:
    """One state of a cluster as each API tells it to clients of this version."""

    async def act(met: Met, request: Any, go_on: GoOn) -> Any:
        api = met.bound.api.name
        return await fail(error_codes.told(api, met.ctx.version, codes[api]))(met, request, go_on)

    return act


def told(code: ErrorCode, request: Any) -> ErrorCode:
    """A request that has ids instead of names hears that the id is unknown."""
    is_unknown = code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return ErrorCode.UNKNOWN_TOPIC_ID if is_unknown and has_ids(request) else code


def has_ids(request: Any) -> bool:
    return any(getattr(topic, "topic_id", NO_ID) != NO_ID for topic in topics_of(request))


def mark(met: Met, response: Any, code: ErrorCode, by_id: bool) -> Any:
    """Metadata with an error for the topics that are meant. The addresses of the brokers stay, as in Kafka: no client could
    do without them."""
    rows = []
    for topic in response.topics:
        name = topic_of(topic, met.names)
        chosen = [
            each for each in topic.partitions if met.about.chooses(NamedPartition(name, index_of(each)))
        ]
        if not met.about.chooses(NamedPartition(name, None)) and not chosen:
            rows.append(topic)
        elif code in OF_PARTITIONS and chosen:
            partitions = [without_leader(each, code) if each in chosen else each for each in topic.partitions]
            rows.append(changed(topic, "partitions", partitions))
        else:
            unknown = changed(topic, "name", None) if by_id else changed(topic, "topic_id", NO_ID)
            rows.append(changed(changed(unknown, "partitions", []), "error_code", int(code)))
    return changed(response, "topics", rows)


def without_leader(partition: Any, code: ErrorCode) -> Any:
    return changed(changed(partition, "error_code", int(code)), "leader_id", -1)


def delay(seconds: float, *, done: bool = False) -> Action:
    async def act(met: Met, request: Any, go_on: GoOn) -> Any:
        if not done:
            await trio.sleep(seconds)
            return await go_on(request)
        response = await go_on(request)
        await trio.sleep(seconds)
        return response

    return act


def cut(*, done: bool = False) -> Action:
    async def act(met: Met, request: Any, go_on: GoOn) -> Any:
        if done:
            await go_on(request)
        met.close()

    return act


def silence(*, done: bool = False) -> Action:
    """No answer, and nothing more is read from that client, until it gives up or the fault is removed."""

    async def act(met: Met, request: Any, go_on: GoOn) -> Any:
        if done:
            await go_on(request)
        async with trio.open_nursery() as nursery:
            met.ctx.connection.when_ended(nursery.cancel_scope.cancel)
            await met.wait_over()
            nursery.cancel_scope.cancel()
        met.close()

    return act


async def hold(met: Met, request: Any, go_on: GoOn) -> Any:
    await met.wait_over()
    return await go_on(request)


def throttle(milliseconds: int) -> Action:
    async def act(met: Met, request: Any, go_on: GoOn) -> Any:
        response = await go_on(request)
        if hasattr(response, "throttle_time_ms"):
            response.throttle_time_ms = milliseconds
        return response

    return act


async def corrupt(met: Met, request: Any, go_on: GoOn) -> Any:
    """One byte of the first batch of each partition that is meant is another: its checksum is wrong."""
    response = await go_on(request)
    for topic in getattr(response, "responses", ()):
        name = topic_of(topic, met.names)
        for row in getattr(topic, "partitions", ()):
            if row.records and met.about.chooses(NamedPartition(name, row.partition_index)):
                row.records = spoilt(as_bytes(row.records))
    return response


def spoilt(records: bytes) -> bytes:
    """With the last byte of the first batch changed, or the last of what is there of it."""
    length = int.from_bytes(records[BATCH_LENGTH_AT:BATCH_LENGTH_END], "big")
    at = min(BATCH_LENGTH_END + length, len(records)) - 1
    return records[:at] + bytes([records[at] ^ 0xFF]) + records[at + 1 :]


def as_bytes(part: Any) -> bytes:
    """Of an answer; what stands in a file is read."""
    return bytes(part) if isinstance(part, BUFFERS) else bytes(part.read(len(part)))


def truncate(count: int) -> Action:
    """Only the first bytes of the answer arrive, then the connection ends."""

    async def act(met: Met, request: Any, go_on: GoOn) -> Any:
        frame = frame_of(met, await go_on(request))
        await send(met, frame[: min(count, len(frame) - 1)])
        met.close()

    return act


def trickle(seconds: float) -> Action:
    """The answer comes in pieces, the last after so many seconds."""

    async def act(met: Met, request: Any, go_on: GoOn) -> Any:
        frame = frame_of(met, await go_on(request))
        size = -(-len(frame) // PIECES) or 1
        for start in range(0, len(frame), size):
            piece = frame[start : start + size]
            await trio.sleep(seconds * len(piece) / len(frame))
            await send(met, piece)

    return act


def frame_of(met: Met, response: Any) -> bytes:
    if response is None:
        return b""
    return b"".join(map(as_bytes, framed(met.bound, met.ctx.correlation_id, met.bound.build(response))))


async def send(met: Met, data: bytes) -> None:
    """Past the connection, which waits for the answer meanwhile: it sends only what was answered before."""
    connection = met.ctx.connection
    while data and not connection.closed:
        sent = 0 if connection._outgoing_bytes else send_now(met, data)
        data = data[sent:]
        if not sent:
            await trio.sleep(FULL_PAUSE_S)


def send_now(met: Met, data: bytes) -> int:
    try:
        return met.ctx.connection.transport.send([data], len(data))
    except OSError:
        met.close()
