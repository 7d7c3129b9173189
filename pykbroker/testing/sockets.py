"""The sockets of the memory network: transports, streams over them, and ports that are listened on.

A `WatchedSocket` has a number instead of a descriptor; a poller watches it by that, a task waits for its next change.
"""

from __future__ import annotations

import errno
import os
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from operator import index
from typing import TYPE_CHECKING, TypeVar

import trio

from pykbroker.machine.network import ListeningSocket
from pykbroker.machine.transport import Buffer, Stored

if TYPE_CHECKING:
    from pykbroker.testing.network import MemoryHost, MemoryPoller, Road

LOOPBACK = ("127.0.0.1", "localhost", "::1")
WINDOW_BYTES = 256 * 1024  # unread or under way to one transport

T = TypeVar("T")


def os_error(number: int) -> OSError:
    return OSError(number, os.strerror(number))


class WatchedSocket:
    """A socket as pollers and waiting tasks see it."""

    def __init__(self, host: MemoryHost) -> None:
        self.owner = host
        self._network = host.network
        self._number = host.network.add(self)
        self._changed = trio.Event()
        self.poller: MemoryPoller | None = None

    def fileno(self) -> int:
        return self._number

    def tell(self, ended: bool = False) -> None:
        """Something has happened here."""
        self._changed.set()
        if self.poller is not None:
            self.poller.tell(self._number, ended)

    async def wait_change(self) -> None:
        self._changed = trio.Event() if self._changed.is_set() else self._changed
        await self._changed.wait()

    def crash(self) -> None:
        """The process that has it is gone."""
        self.close()

    def close(self) -> None:
        raise NotImplementedError

    def _leave(self) -> None:
        del self._network.sources[self._number]
        self._number = -1
        self.poller = None
        self._changed.set()


class MemoryTransport(WatchedSocket):
    """One end of a connection, as a `Transport`; `MemoryStream` makes a Trio stream of it."""

    def __init__(self, host: MemoryHost, road: Road, local: tuple[str, int], peer: tuple[str, int]) -> None:
        super().__init__(host)
        self.local_host, self.local_port = local
        self.peer_host, self.peer_port = peer
        self.far: MemoryTransport | None = None  # the other end, once the connection has arrived there
        self._road = road  # to it
        self._arrived = bytearray()
        self._ended = False  # the other end sends no more
        self._reset = False
        self._room = WINDOW_BYTES  # what the other end takes now
        self._short = False  # a send found no room; it is told when there is some

    @property
    def is_open(self) -> bool:
        return self._number >= 0

    @property
    def _far_end(self) -> MemoryTransport:
        assert self.far is not None, "nobody has a connection that has not come about"
        return self.far

    def receive(self, limit: int) -> bytes | None:
        if not self._look():
            return b"" if self._ended else None
        data = bytes(self._arrived[:limit])
        self._took(len(data))
        return data

    def receive_into(self, target: memoryview) -> int | None:
        if not self._look():
            return 0 if self._ended else None
        count = min(len(target), len(self._arrived))
        target[:count] = self._arrived[:count]
        self._took(count)
        return count

    def _look(self) -> bool:
        """Is there something to read? Raises: OSError."""
        if not self.is_open:
            raise os_error(errno.EBADF)
        if self._reset:
            raise os_error(errno.ECONNRESET)
        return bool(self._arrived)

    def _took(self, count: int) -> None:
        del self._arrived[:count]
        self._far_end.give_room(count)

    def give_room(self, count: int) -> None:
        self._room += count
        if self._short:
            self._short = False
            self.tell()

    def send(self, buffers: Sequence[Buffer], size: int) -> int:
        if not self.is_open:
            raise os_error(errno.EBADF)
        if self._reset:
            raise os_error(errno.EPIPE)
        count = min(size, self._room)
        self._short = count < size
        if count:
            self._room -= count
            data = b"".join(buffers)[:count]
            if self._network.tap is not None:
                self._network.tap(self, data)
            self._network.send(self._road, partial(self._far_end.arrive, data))
        return count

    def send_stored(self, stored: Stored, count: int) -> int:
        return self.send([stored.read(count)], count)

    def hold_up(self, seconds: float) -> None:
        """What is sent from now on arrives after that time, while other connections go on: as when a packet is lost again
        and again, or one of several ways between two hosts is broken.
        """
        self._network.put(self._road, seconds, lambda: None)

    def break_off_far_end(self) -> None:
        """The other end finds the connection reset, in place of what is sent from now on."""
        self._network.send(self._road, self._far_end.break_off)

    def wants_room(self) -> bool:
        """Does nothing fit now? Then this end is told when something does."""
        self._short = self._room == 0 and not self._reset
        return self._short

    def close(self) -> None:
        if not self.is_open:
            return
        self._leave()
        if self.far is not None and not self._reset:  # else nobody there knows of it, or not any more
            self._network.send(self._road, self.far.break_off if self._arrived else self.far.end)
        self._arrived.clear()

    # what comes from the other end

    def arrive(self, data: bytes) -> None:
        if self.is_open:
            self._arrived += data
            self.tell(self._ended)
        else:
            self._network.send(self._road, self._far_end.break_off)

    def end(self) -> None:
        self._ended = True
        self.tell(ended=True)

    def break_off(self) -> None:
        """The connection is reset; what was not read is lost."""
        self._reset = self._ended = True
        self._arrived.clear()
        self.tell(ended=True)


class MemoryStream(trio.abc.Stream):
    """A transport for who may wait."""

    def __init__(self, transport: MemoryTransport) -> None:
        self.transport = transport
        self._sending = self._receiving = False

    async def send_all(self, data: Buffer) -> None:
        if self._sending:
            raise trio.BusyResourceError("another task is sending")
        self._sending = True
        try:
            await trio.lowlevel.checkpoint()
            left = memoryview(data)
            self._check_open()
            while left:
                count = self._attempt(partial(self.transport.send, [left], len(left)))
                left = left[count:]
                if left:
                    await self.transport.wait_change()
        finally:
            self._sending = False

    async def wait_send_all_might_not_block(self) -> None:
        if self._sending:
            raise trio.BusyResourceError("another task is sending")
        self._sending = True
        try:
            await trio.lowlevel.checkpoint()
            self._check_open()
            while self.transport.wants_room():
                await self.transport.wait_change()
                self._check_open()
        finally:
            self._sending = False

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        limit = WINDOW_BYTES if max_bytes is None else index(max_bytes)
        if limit < 1:
            raise ValueError("max_bytes must be at least 1")
        if self._receiving:
            raise trio.BusyResourceError("another task is receiving")
        self._receiving = True
        try:
            await trio.lowlevel.checkpoint_if_cancelled()
            receive = partial(self.transport.receive, limit)
            data = self._attempt(receive)
            if data is not None:  # it is the caller's, who must not be cancelled now
                await trio.lowlevel.cancel_shielded_checkpoint()
            while data is None:
                await self.transport.wait_change()
                data = self._attempt(receive)
            return data
        finally:
            self._receiving = False

    def _check_open(self) -> None:
        if not self.transport.is_open:
            raise trio.ClosedResourceError

    def _attempt(self, step: Callable[[], T]) -> T:
        self._check_open()
        try:
            return step()
        except OSError as error:
            raise trio.BrokenResourceError(str(error)) from error

    async def aclose(self) -> None:
        self.transport.close()
        await trio.lowlevel.checkpoint()


class MemoryListeningSocket(WatchedSocket, ListeningSocket):
    """A port of a host. Its queue is not bounded."""

    def __init__(self, owner: MemoryHost, host: str, port: int) -> None:
        super().__init__(owner)
        self.host, self.port = host, port
        self._queue: deque[MemoryTransport] = deque()

    def takes(self, from_host: str) -> bool:
        """Do clients of that host get through to this address?"""
        return self.host not in LOOPBACK or from_host == self.owner.host_name

    def offer(self, transport: MemoryTransport) -> None:
        self._queue.append(transport)
        self.tell()

    def accept_nowait(self) -> MemoryTransport | None:
        if self._number < 0:
            raise os_error(errno.EBADF)
        return self._queue.popleft() if self._queue else None

    async def accept(self) -> trio.abc.Stream:
        await trio.lowlevel.checkpoint()
        while True:
            if self._number < 0:
                raise trio.ClosedResourceError
            if self._queue:
                return MemoryStream(self._queue.popleft())
            await self.wait_change()

    def close(self) -> None:
        if self._number < 0:
            return
        self._leave()
        del self.owner.ports[self.port]
        for transport in self._queue:
            transport.close()
        self._queue.clear()
