"""Waiting in a task for a socket that a poller watches."""

from __future__ import annotations

import trio

from pykbroker.machine.poller import Poller


class Readiness:
    """Waits until something has happened on a socket that nobody else watches. `leave` ends that."""

    def __init__(self, poller: Poller, number: int) -> None:
        self._poller, self._number = poller, number
        self._news = trio.Event()
        poller.add(number, self._hear)

    def _hear(self, _ended: bool) -> bool:
        self._news.set()
        return False

    async def wait(self) -> None:
        """Returns at once if something has happened since the last time. Whoever waits looks first, and again afterwards."""
        await self._news.wait()
        self._news = trio.Event()

    def leave(self) -> None:
        self._poller.remove(self._number)
