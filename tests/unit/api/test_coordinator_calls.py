"""`Context.call_coordinator`, through a heartbeat handler whose coordinator has no result at once."""

from __future__ import annotations

from collections.abc import Awaitable
from unittest.mock import Mock

import pytest
import trio

from pykbroker.api.context import Context
from pykbroker.api.dispatching.eager import start
from pykbroker.api.groups.group_heartbeats import MAX_INLINE_TOPICS
from pykbroker.api.handlers import consumer_group_heartbeat
from pykbroker.core.groups.commands import GroupHeartbeatResult
from wire.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest


class DeferredCoordinator:
    """A coordinator that is also its own pending result, and never completes at once."""

    is_done = False

    def __init__(self, result: GroupHeartbeatResult) -> None:
        self._result = result

    def post(self, _key: str, _command: object) -> DeferredCoordinator:
        return self

    async def wait(self) -> GroupHeartbeatResult:
        await trio.lowlevel.checkpoint()
        return self._result


@pytest.mark.parametrize("count", [1, MAX_INLINE_TOPICS, MAX_INLINE_TOPICS + 1])
async def test_response_with_many_topics_is_built_in_a_worker_thread(count: int, monkeypatch) -> None:
    def respond(result: GroupHeartbeatResult) -> tuple[int, bool]:
        return len(result.assignment or ()), trio.lowlevel.in_trio_run()

    monkeypatch.setattr(consumer_group_heartbeat, "build_response", respond)
    monkeypatch.setattr(consumer_group_heartbeat, "check_consumer_protocol", Mock())
    result = GroupHeartbeatResult(assignment={bytes([*divmod(i, 256)]): [0] for i in range(count)})
    ctx = Context(Mock(groups=DeferredCoordinator(result)), Mock(peer_host="127.0.0.1"))
    pending = start(ctx, consumer_group_heartbeat.handle(ctx, ConsumerGroupHeartbeatRequest(member_id="m")))
    assert isinstance(pending, Awaitable)
    assert await pending == (count, count <= MAX_INLINE_TOPICS)
