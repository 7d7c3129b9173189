"""What a handler answers that has one question to a coordinator."""

from __future__ import annotations

from collections.abc import Awaitable
from typing import Any

import pytest
import trio

from pykbroker.api.context import Context
from pykbroker.api.group_heartbeats import MAX_INLINE_TOPICS, has_many_topics
from pykbroker.core.groups.commands import GroupHeartbeatResult


class Later:
    """A coordinator that decides in its own time."""

    is_done = False

    def __init__(self, result: GroupHeartbeatResult) -> None:
        self._result = result

    def post(self, _key: str, _command: object) -> Later:
        return self

    async def wait(self) -> GroupHeartbeatResult:
        await trio.lowlevel.checkpoint()
        return self._result


@pytest.mark.parametrize("count", [1, MAX_INLINE_TOPICS, MAX_INLINE_TOPICS + 1])
async def test_the_answer_with_many_topics_is_made_beside_the_loop(count: int) -> None:
    def answer(result: GroupHeartbeatResult) -> tuple[int, bool]:
        return len(result.assignment or ()), trio.lowlevel.in_trio_run()

    some: Any = None
    coordinator: Any = Later(
        GroupHeartbeatResult(assignment={bytes([*divmod(i, 256)]): [0] for i in range(count)})
    )
    answered = Context(some, some).call_coordinator(coordinator, "g", some, answer, has_many_topics)
    assert isinstance(answered, Awaitable)
    assert await answered == (count, count <= MAX_INLINE_TOPICS)
