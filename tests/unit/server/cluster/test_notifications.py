"""Handling a change notification costs no more when thousands of older ones exist."""

from __future__ import annotations

from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

import trio

from pykbroker.base.machine.clock import SystemClock
from pykbroker.server.cluster.notifications import PURGE_BATCH_SIZE, Notifications

PREFIX = "/config/changes/config_change_"


class RecordingNotifications(Notifications):
    """Notifications that record each name that they examine."""

    examined: list[str] = []

    def is_notification(self, name: str) -> bool:
        self.examined.append(name)
        return super().is_notification(name)


class LargeStore:
    def __init__(self) -> None:
        self.names = [f"config_change_{number:010}" for number in range(5_000)]
        self.on_change: Any = None

    async def children(self, path: str, on_change: Any = None) -> tuple[list[str], None]:
        self.on_change = on_change or self.on_change
        return self.names, None

    async def exists(self, path: str) -> Any:
        return SimpleNamespace(ctime=int(path[-10:]), num_children=0)


async def test_new_notification_does_not_rescan_the_old_ones(autojump_clock: Any) -> None:
    store: Any = LargeStore()
    notifications = RecordingNotifications(store, PREFIX, SystemClock())
    applied: list[str] = []

    async def apply(paths: Sequence[str]) -> None:
        applied.extend(paths)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(notifications.watch, apply)
        await trio.sleep(1)
        assert len(applied) == 5_000
        applied.clear()
        notifications.examined.clear()
        assert await notifications.expired_deletes() == []
        store.names.append("config_change_0000005000")
        store.on_change(None)
        await trio.sleep(1)
        nursery.cancel_scope.cancel()
    assert applied == [f"{PREFIX}0000005000"]
    assert len(notifications.examined) <= PURGE_BATCH_SIZE + 2
