"""Reuse the decoded request and the encoded response around the one partition of a Produce request.

Most producers send one partition per request, with the same acks, timeout and topic each time. If the bytes around the
partition's entry equal those of the connection's template, only that entry is decoded and only its row is encoded. The
handler's own steps append the batch, and complete the response if it has an error or has to wait.

For a request with one record, this saves 6 to 12 % of the broker's CPU time with the default flush, and 12 to 17 % without
a flush (`produce_one` of bench/small_requests.py, with and without this cache).
"""

from __future__ import annotations

from contextlib import suppress

from pykbroker.api.context import Context
from pykbroker.api.dispatching.bound_apis import LARGE_REQUEST_BYTES, BoundApi, Cache, CacheResult, Encoded
from pykbroker.api.partitions.recovering_logs import is_unopened
from pykbroker.api.producing.acks import delay_response
from pykbroker.api.producing.appender import Appender, HeldBatch, SlowBatch
from pykbroker.api.producing.backpressure import respond_after_backlog
from pykbroker.api.producing.responses import build_response
from pykbroker.log.batches.validate import header_of
from wire.encoded_elements import element_of, with_encoded
from wire.errors import WireError
from wire.messages.produce import (
    PartitionProduceData,
    PartitionProduceResponse,
    ProduceRequest,
    ProduceResponse,
)

UNCACHED_PRODUCES = 16  # After so many requests that did not match, the next one becomes the template.
MAX_NAME_CHARS = 249  # This bounds the memory of a template.
NOT_APPENDED = (SlowBatch, HeldBatch)


class Template:
    """A request without its partition, the bytes around that partition, and those around its row in the response."""

    __slots__ = ("appender", "head", "response_head", "response_tail", "tail", "topic")

    def __init__(self, ctx: Context, request: ProduceRequest) -> None:
        self.appender = Appender(ctx, request)
        (self.topic,) = request.topic_data
        self.topic.partition_data = [b""]  # type: ignore[list-item]
        self.head, _, *tail = with_encoded(ProduceRequest, PartitionProduceData).build(ctx.version, request)
        empty = Appender(ctx, request)
        empty.add_topic(self.topic, [b""])  # type: ignore[list-item]
        self.response_head, _, *response_tail = with_encoded(ProduceResponse, PartitionProduceResponse).build(
            ctx.version, build_response(empty)
        )
        self.tail = b"".join(tail)
        self.response_tail = b"".join(response_tail)


class CachedProduces(Cache):
    max_request_bytes = LARGE_REQUEST_BYTES  # A larger one gains little, and could take long to decode.

    def __init__(self, bound: BoundApi) -> None:
        super().__init__(bound)
        self._parse_entry = element_of(ProduceRequest, PartitionProduceData).parser(bound.version)
        self._build_row = element_of(ProduceResponse, PartitionProduceResponse).builder(bound.version)
        self._template: Template | None = None
        self._misses_left = 0

    def respond(self, ctx: Context, body: bytes) -> CacheResult:
        template = self._template
        bound = self.bound
        if template is None or not body.startswith(template.head):
            self._miss(ctx, body)
            return None
        try:
            data, end = self._parse_entry(body, len(template.head))
        except WireError:
            return None
        topic = template.topic
        appender = template.appender
        appender.ctx = ctx  # A pipelined request has kept the previous one.
        if body[end:] != template.tail or not (bound.allows is None or bound.allows(ctx, appender.request)):
            return None
        if is_unopened(ctx, topic.name or topic.topic_id, data.index):
            return None
        row = appender.append(topic, data.index, data.records, header_of(data.records))
        if isinstance(row, NOT_APPENDED):
            return None
        if bound.cache_observers:
            bound.on_cached(ctx, body)
        if not (appender.pending or appender.failures or appender.backlogged):
            return Encoded(
                [b"".join([template.response_head, *self._build_row(row), template.response_tail])]
            )
        template.appender = Appender(ctx, appender.request)
        appender.add_topic(topic, [row])
        appender.record_bytes = len(data.records or b"")
        if appender.backlogged:
            return respond_after_backlog(appender)
        return delay_response(appender) if appender.pending else build_response(appender)

    def _miss(self, ctx: Context, body: bytes) -> None:
        """Now and then, make a request the template for the next ones. The handler gets this one."""
        if self._misses_left:
            self._misses_left -= 1
            return
        self._misses_left = UNCACHED_PRODUCES
        with suppress(WireError):
            request, _ = ProduceRequest.parse(ctx.version, body)
            if (
                request.transactional_id is None
                and request.acks
                and [len(topic.partition_data) for topic in request.topic_data] == [1]
                and len(request.topic_data[0].name) <= MAX_NAME_CHARS
                and not (request.unknown_tags or request.topic_data[0].unknown_tags)
            ):
                self._template = Template(ctx, request)
