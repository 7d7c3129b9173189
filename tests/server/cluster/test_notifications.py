"""Notifications that thousands of changes have left: the next one costs no more for them."""

from __future__ import annotations

from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

import trio
import trio.testing

from pykbroker.machine.clock import SystemClock
from pykbroker.server.cluster.notifications import PURGE_BATCH_SIZE, Notifications

PREFIX = "/config/changes/config_change_"


class Counted(Notifications):
    """looks: names that were looked at."""

    looks: list[str] = []

    def is_notification(self, name: str) -> bool:
        self.looks.append(name)
        return super().is_notification(name)


class StoreOfThousands:
    def __init__(self) -> None:
        self.names = [f"config_change_{number:010}" for number in range(5_000)]
        self.on_change: Any = None

    async def children(self, path: str, on_change: Any = None) -> tuple[list[str], None]:
        self.on_change = on_change or self.on_change
        return self.names, None

    async def exists(self, path: str) -> Any:
        return SimpleNamespace(ctime=int(path[-10:]), num_children=0)


async def test_a_change_costs_no_more_after_thousands_of_others() -> None:
    store: Any = StoreOfThousands()
    notifications = Counted(store, PREFIX, SystemClock())
    taken: list[str] = []

    async def take_in(paths: Sequence[str]) -> None:
        taken.extend(paths)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(notifications.watch, take_in)
        await trio.testing.wait_all_tasks_blocked()
        assert len(taken) == 5_000
        taken.clear()
        notifications.looks.clear()
        assert await notifications.expired_deletes() == []
        store.names.append("config_change_0000005000")
        store.on_change(None)
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    assert taken == [f"{PREFIX}0000005000"]
    assert len(notifications.looks) <= PURGE_BATCH_SIZE + 2
