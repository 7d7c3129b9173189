"""The sockets of the in-memory network: transports, Trio streams over them, and listening ports.

Each socket has a number in place of a file descriptor. A poller watches it by that number, or a task waits
for its next change.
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

from pykbroker.base.machine.network import ListeningSocket
from pykbroker.base.machine.tcp_options import DEAD_PEER_S
from pykbroker.base.machine.transport import Buffer, FileRegion

if TYPE_CHECKING:
    from pykbroker.testing.simulated.network import Channel, MemoryHost, MemoryPoller

LOOPBACK = ("127.0.0.1", "localhost", "::1")
WINDOW_BYTES = 256 * 1024  # The limit of unread and in-flight data per direction.

T = TypeVar("T")


def os_error(number: int) -> OSError:
    return OSError(number, os.strerror(number))


class WatchedSocket:
    """The base class of sockets that a poller or a task can wait for."""

    def __init__(self, host: MemoryHost) -> None:
        self.owner = host
        self._network = host.network
        self._number = host.network.add(self)
        self._changed = trio.Event()
        self.poller: MemoryPoller | None = None

    def fileno(self) -> int:
        return self._number

    def notify(self, ended: bool = False) -> None:
        """Wake the socket's poller and waiting tasks."""
        self._changed.set()
        if self.poller is not None:
            self.poller.notify(self._number, ended)

    async def wait_change(self) -> None:
        if self._changed.is_set():
            self._changed = trio.Event()
        await self._changed.wait()

    def crash(self) -> None:
        """Close the socket because its process has died."""
        self.close()

    def close(self) -> None:
        raise NotImplementedError

    def _unregister(self) -> None:
        del self._network.sources[self._number]
        self._number = -1
        self.poller = None
        self._changed.set()


class MemoryTransport(WatchedSocket):
    """One end of a connection, as a `Transport`. `MemoryStream` wraps it as a Trio stream."""

    def __init__(
        self, host: MemoryHost, channel: Channel, local: tuple[str, int], peer: tuple[str, int]
    ) -> None:
        super().__init__(host)
        self.local_host, self.local_port = local
        self.peer_host, self.peer_port = peer
        self.far: MemoryTransport | None = None  # The other end, once the connection has reached it.
        self.detects_dead_peer = False
        self._channel = channel  # To the other end.
        self._arrived = bytearray()
        self._ended = False  # The other end sends no more.
        self._reset = False
        self._has_timed_out = False
        self._window = WINDOW_BYTES  # How many bytes the other end accepts now.
        self._is_send_blocked = False  # A send did not fit, so this end is notified when the window opens.

    @property
    def is_open(self) -> bool:
        return self._number >= 0

    @property
    def has_ended(self) -> bool:
        return self._ended

    @property
    def _far_end(self) -> MemoryTransport:
        assert self.far is not None, "the connection is not established"
        return self.far

    def receive(self, limit: int) -> bytes | None:
        if not self._has_data():
            return b"" if self._ended else None
        data = bytes(self._arrived[:limit])
        self._consume(len(data))
        return data

    def receive_into(self, target: memoryview) -> int | None:
        if not self._has_data():
            return 0 if self._ended else None
        count = min(len(target), len(self._arrived))
        target[:count] = self._arrived[:count]
        self._consume(count)
        return count

    def _has_data(self) -> bool:
        """Return whether data is available. Raise OSError if the socket is closed or was reset."""
        if not self.is_open:
            raise os_error(errno.EBADF)
        if self._reset:
            raise os_error(errno.ECONNRESET)
        return bool(self._arrived)

    def _consume(self, count: int) -> None:
        del self._arrived[:count]
        self._far_end.open_window(count)

    def open_window(self, count: int) -> None:
        self._window += count
        if self._is_send_blocked:
            self._is_send_blocked = False
            self.notify()

    def send(self, buffers: Sequence[Buffer], size: int) -> int:
        if not self.is_open:
            raise os_error(errno.EBADF)
        if self._reset:
            raise os_error(errno.EPIPE)
        count = min(size, self._window)
        self._is_send_blocked = count < size
        if count:
            self._window -= count
            data = b"".join(buffers)[:count]
            if self._network.tap is not None:
                self._network.tap(self, data)
            self._network.send(self._channel, partial(self._far_end.arrive, data))
        return count

    def send_stored(self, stored: FileRegion, count: int) -> int:
        return self.send([stored.read(count)], count)

    def stall(self, seconds: float) -> None:
        """Delay all later data by `seconds` on this connection only, as repeated packet loss or one broken route would."""
        self._network.put(self._channel, seconds, lambda: None)

    def forget(self) -> None:
        """Drop all later packets of this connection, as a firewall does that has forgotten it. Neither end is notified."""
        for end in (self, self._far_end):
            end._channel.is_forgotten = True
            if end.detects_dead_peer:
                self._network.call_later(DEAD_PEER_S, end.time_out)

    def time_out(self) -> None:
        """Fail this end, as the kernel does when the peer is unreachable. The peer learns of it when it sends."""
        self._has_timed_out = True
        self.reset()

    def reset_far_end(self) -> None:
        """Reset the connection at the other end, which then receives no later data."""
        self._network.send(self._channel, self._far_end.reset)

    def is_window_full(self) -> bool:
        """Return whether the send window is full. If so, this end is notified when it opens."""
        self._is_send_blocked = self._window == 0 and not self._reset
        return self._is_send_blocked

    def close(self) -> None:
        if not self.is_open:
            return
        self._unregister()
        if self.far is not None and not self._reset:  # Otherwise the other end does not exist, or no longer.
            has_unread_data = bool(self._arrived)
            self._network.send(self._channel, self.far.reset if has_unread_data else self.far.end)
        self._arrived.clear()

    # The remaining methods are the events from the other end.

    def arrive(self, data: bytes) -> None:
        if self.is_open and not self._has_timed_out:
            self._arrived += data
            self.notify(self._ended)
        else:
            self._network.send(self._channel, self._far_end.reset)

    def end(self) -> None:
        self._ended = True
        self.notify(ended=True)

    def reset(self) -> None:
        """Reset the connection and discard unread data."""
        self._reset = True
        self._ended = True
        self._arrived.clear()
        self.notify(ended=True)


class MemoryStream(trio.abc.Stream):
    """A Trio stream over a `MemoryTransport`."""

    def __init__(self, transport: MemoryTransport) -> None:
        self.transport = transport
        self._sending = False
        self._receiving = False

    @property
    def has_ended(self) -> bool:
        return self.transport.has_ended

    async def send_all(self, data: Buffer) -> None:
        if self._sending:
            raise trio.BusyResourceError("another task is sending")
        self._sending = True
        try:
            await trio.lowlevel.checkpoint()
            unsent = memoryview(data)
            self._check_open()
            while unsent:
                count = self._attempt(partial(self.transport.send, [unsent], len(unsent)))
                unsent = unsent[count:]
                if unsent:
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
            while self.transport.is_window_full():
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
            if data is not None:  # Data was consumed, so the caller must not be cancelled now.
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
    """A listening port with an unlimited backlog."""

    def __init__(self, owner: MemoryHost, host: str, port: int) -> None:
        super().__init__(owner)
        self.host = host
        self.port = port
        self._queue: deque[MemoryTransport] = deque()

    def accepts_from(self, from_host: str) -> bool:
        """Return whether clients on that host can reach this port."""
        return self.host not in LOOPBACK or from_host == self.owner.host_name

    def offer(self, transport: MemoryTransport) -> None:
        self._queue.append(transport)
        self.notify()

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
        self._unregister()
        del self.owner.ports[self.port]
        for transport in self._queue:
            transport.close()
        self._queue.clear()
