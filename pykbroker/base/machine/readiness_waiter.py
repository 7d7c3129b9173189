"""Lets a task wait for a socket that a poller watches."""

from __future__ import annotations

import trio

from pykbroker.base.machine.poller import Poller


class ReadinessWaiter:
    """Registers a socket with the poller until `close`, and waits for its events.

    The socket must not be registered already.
    """

    def __init__(self, poller: Poller, fd: int) -> None:
        self._poller, self._fd = poller, fd
        self._event = trio.Event()
        poller.add(fd, self._on_ready)

    def _on_ready(self, _ended: bool) -> bool:
        self._event.set()
        return False

    async def wait(self) -> None:
        """Wait for an event, or return at once if one occurred since the last call. Check the socket before and after."""
        await self._event.wait()
        self._event = trio.Event()

    def close(self) -> None:
        self._poller.remove(self._fd)
