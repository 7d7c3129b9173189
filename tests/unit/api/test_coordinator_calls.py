"""`Context.call_coordinator`, which submits a handler's command to a coordinator and builds the response."""

from __future__ import annotations

from collections.abc import Awaitable
from typing import Any
from unittest.mock import Mock

import pytest
import trio

from pykbroker.api.context import Context
from pykbroker.api.group_heartbeats import MAX_INLINE_TOPICS, has_many_topics
from pykbroker.core.groups.commands import GroupHeartbeatResult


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
async def test_response_with_many_topics_is_built_in_a_worker_thread(count: int) -> None:
    def respond(result: GroupHeartbeatResult) -> tuple[int, bool]:
        return len(result.assignment or ()), trio.lowlevel.in_trio_run()

    unused: Any = None
    coordinator: Any = DeferredCoordinator(
        GroupHeartbeatResult(assignment={bytes([*divmod(i, 256)]): [0] for i in range(count)})
    )
    pending = Context(unused, Mock()).call_coordinator(coordinator, "g", unused, respond, has_many_topics)
    assert isinstance(pending, Awaitable)
    assert await pending == (count, count <= MAX_INLINE_TOPICS)
