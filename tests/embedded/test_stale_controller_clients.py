"""An admin client that was given a former controller is disconnected, so that it refreshes its metadata."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing

from pykbroker.api.controller.waiting_admin_clients import WaitingAdminClients
from tests.support.waiting import DEADLINE_S


class IdleConnection:
    """An idle connection whose last request was Metadata."""

    closed = waiting = False

    def __init__(self, close: Callable[[], object]) -> None:
        self.context = SimpleNamespace(correlation_id=7)
        self.close = close


@pytest.mark.parametrize("in_a_thread", [False, True])
async def test_client_is_disconnected_when_the_controller_changes(in_a_thread: bool) -> None:
    """A large response is built in a worker thread, which then records the client."""
    controller = 1
    clients = WaitingAdminClients(lambda: controller)
    closed = trio.Event()
    client: Any = IdleConnection(closed.set)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(clients.run)
        await trio.testing.wait_all_tasks_blocked()
        if in_a_thread:
            await trio.to_thread.run_sync(clients.record, client, 7, 1)
        else:
            clients.record(client, 7, 1)
        controller = 2
        with trio.fail_after(DEADLINE_S):
            await closed.wait()
        nursery.cancel_scope.cancel()
