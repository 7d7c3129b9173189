"""Reuse the encoded response to an identical Metadata request (server/cluster/response_cache.py)."""

from __future__ import annotations

from collections.abc import Hashable
from typing import cast

import trio

from pykbroker.api.context import Context
from pykbroker.api.dispatching.bound_apis import (
    LARGE_REQUEST_BYTES,
    BoundApi,
    Cache,
    CacheResult,
    Encoded,
    ResponseBody,
)
from pykbroker.api.dispatching.eager import eager, start
from pykbroker.api.dispatching.long_requests import use_and_free
from pykbroker.server.cluster.response_cache import ResponseCache
from wire.contents import errors_in
from wire.messages.metadata import MetadataResponse


class CachedMetadata(Cache):
    max_request_bytes = LARGE_REQUEST_BYTES

    def respond(self, ctx: Context, body: bytes) -> CacheResult:
        if ctx.client.rejected_by is not None:
            return None  # The handler may close the connection.
        broker = ctx.broker
        client = ctx.connection
        responses = broker.metadata.responses
        authorizer = broker.client_authorizer
        controller_id = broker.controller_id
        permissions = None if authorizer is None else authorizer.identify_permissions(client)
        key = (
            body,
            ctx.version,
            client.listener,
            client.local_host,
            client.local_port,
            controller_id,
            permissions,
        )
        cached: Encoded | None = responses.get(key)
        if cached is None:
            return start(ctx, Miss(self.bound, ctx, body, responses, key, controller_id).respond())
        if self.bound.cache_observers:
            self.bound.on_cached(ctx, body)
        return cached


class Miss:
    """A request whose response is not cached yet, with the cache of the cluster image at its arrival."""

    def __init__(
        self,
        bound: BoundApi,
        ctx: Context,
        body: bytes,
        responses: ResponseCache,
        key: Hashable,
        controller_id: int,
    ) -> None:
        self._bound = bound
        self._ctx = ctx
        self._body = body
        self._responses = responses
        self._key = key
        self._controller_id = controller_id

    @eager
    async def respond(self) -> ResponseBody:
        ctx = self._ctx
        in_progress = self._responses.in_progress.get(self._key)
        if in_progress is not None:
            # Another connection has sent an identical request, whose response may get cached.
            await ctx.run_in_task(in_progress.wait)
            cached: Encoded | None = self._responses.get(self._key)
            if cached is None:
                return await self._call_handler()
            self._bound.on_cached(ctx, self._body)
            return cached

        self._responses.in_progress[self._key] = trio.Event()
        try:
            only_reference = [await self._call_handler()]
            if not self._is_cacheable(only_reference[0]):
                return only_reference.pop()
            if ctx.is_large:
                return self._store(await ctx.run_in_thread(use_and_free, self._encode, only_reference))
            return self._store(self._encode(only_reference[0]))
        finally:
            self._responses.in_progress.pop(self._key).set()

    @eager
    async def _call_handler(self) -> MetadataResponse:
        request = self._bound.decode(self._body, 0, len(self._body))
        return cast("MetadataResponse", await self._bound.handle(self._ctx, request))

    def _is_cacheable(self, response: MetadataResponse) -> bool:
        """Return whether the response is right for every such request to this image.

        It is not if a topic is missing or denied, because the request may create the topic, report it to the controller, or
        log the denial. Nor is it if the controller changed while the response was being built.
        """
        return (
            bool(response.topics)
            and response.controller_id == self._controller_id
            and not any(topic.error_code for topic in response.topics)
        )

    def _encode(self, response: MetadataResponse) -> Encoded:
        return Encoded(self._bound.build(response), [*dict.fromkeys(errors_in(response))])

    def _store(self, encoded: Encoded) -> Encoded:
        self._responses.put(self._key, encoded, len(self._body) + sum(map(len, encoded.body)))
        return encoded
