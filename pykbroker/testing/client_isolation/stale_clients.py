"""Keeps clients that outlive a test from carrying its state into the next one.

Clearing a broker removes topics and groups while clients stay connected. To them, this must look like a topic that was
deleted and recreated on Kafka: they notice it and start over. Three cases need help:

- A member of a deleted group finds out at its next heartbeat. Some clients (aiokafka) then commit their old position
  once more, without a member ID, before they rejoin. The new, empty group would accept that commit, and the client
  would skip records of the new topic. So such a commit is rejected until its connection has rejoined.
- Members of the consumer protocol treat GROUP_ID_NOT_FOUND as fatal. They get UNKNOWN_MEMBER_ID instead, and rejoin.
- Producers keep their transactional IDs. An open transaction is aborted, which fences its producer. librdkafka would retry a
  partition that it remembers for minutes before it refreshes its metadata, so that topic is recreated.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from pykbroker.api.context import Context
from pykbroker.api.dispatching.bound_apis import BoundApi, call_handler
from pykbroker.errors import ApiError
from pykbroker.server.net.connection import Connection
from wire.errors import ErrorCode

Membership = tuple[Connection, str]  # A connection and a group ID.
Handle = Callable[[Context, Any], Any]


class StaleClients:
    """The group memberships and topics of the previous test, which clients may still remember."""

    def __init__(self) -> None:
        self._members: set[Membership] = set()
        self._former: set[Membership] = set()
        self._topics: frozenset[str] = frozenset()

    def on_clear(self, topics: Iterable[str]) -> None:
        """Record that the broker was cleared, and which topics it had."""
        known = self._former | self._members  # A client may be idle during an entire test.
        self._former = {(connection, group) for connection, group in known if not connection.closed}
        self._members = set()
        self._topics = frozenset(topics)

    def wrap_handler(self, bound: BoundApi) -> Handle:
        """Return the API's handler, wrapped if it is one of the three cases."""
        wrappers = {
            "SyncGroup": self._wrap_sync_group,
            "OffsetCommit": self._wrap_offset_commit,
            "ConsumerGroupHeartbeat": self._wrap_heartbeat,
            "AddPartitionsToTxn": self._wrap_add_partitions,
        }
        wrap = wrappers.get(bound.api.name)
        return bound.handle if wrap is None else wrap(bound)

    def _wrap_sync_group(self, bound: BoundApi) -> Handle:
        handle = bound.handle

        def track_member(ctx: Context, request: Any) -> Any:
            membership = ctx.connection, request.group_id
            self._members.add(membership)
            self._former.discard(membership)
            return handle(ctx, request)

        return track_member

    def _wrap_offset_commit(self, bound: BoundApi) -> Handle:
        handle = bound.handle

        def reject_stale_commit(ctx: Context, request: Any) -> Any:
            is_standalone = request.generation_id_or_member_epoch < 0
            if is_standalone and (ctx.connection, request.group_id) in self._former:
                raise ApiError(
                    ErrorCode.UNKNOWN_MEMBER_ID, "the member's group was deleted when the broker was cleared"
                )
            return handle(ctx, request)

        return reject_stale_commit

    def _wrap_heartbeat(self, bound: BoundApi) -> Handle:
        handle = bound.handle

        async def replace_error(ctx: Context, request: Any) -> Any:
            response = await call_handler(handle, ctx, request)
            if request.member_epoch > 0 and response.error_code == ErrorCode.GROUP_ID_NOT_FOUND:
                response.error_code = ErrorCode.UNKNOWN_MEMBER_ID
            return response

        return replace_error

    def _wrap_add_partitions(self, bound: BoundApi) -> Handle:
        handle = bound.handle

        async def recreate_topics(ctx: Context, request: Any) -> Any:
            known = ctx.broker.metadata.image.topics
            for topic in request.v3_and_below_topics:
                if topic.name in self._topics and topic.name not in known:
                    await ctx.broker.controller.topic_auto_creation.ensure(topic.name)
            return await call_handler(handle, ctx, request)

        return recreate_topics
