"""Carries the notifications of elections between the servers. (QuorumCnxManager)

Any two servers have one connection, which the one with the higher number makes: who is called by a lower number hangs up and
calls back. Of the notifications for a server only the latest matters, so only that one is kept; a new connection begins with
it. What is lost is told again by the election itself (zk/ensemble/election.py).
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Mapping
from typing import NamedTuple

import trio

from zk.ensemble import packets
from zk.ensemble.packets import Notification, ProtocolError
from zk.jute import INT

logger = logging.getLogger(__name__)

CONNECT_S = 5.0
GREETING_S = 5.0
MOST_TOLD_BYTES = 300  # of an address

Connect = Callable[[str, int], Awaitable[trio.abc.Stream]]


class Address(NamedTuple):
    """A line `server.N=host:peers:votes`. peers: the port that followers come to when it leads; votes: for elections.
    name: by which people know that server, if not by its number.
    """

    host: str
    peers: int
    votes: int
    name: str = ""


class _Line:
    """A connection with one server."""

    def __init__(self, stream: trio.abc.Stream) -> None:
        self.stream = stream
        self.scope = trio.CancelScope()
        self.wakes = trio.Event()


class Votes:
    """The connections of one server with all others. heard: is called with what comes."""

    def __init__(
        self,
        number: int,
        members: Mapping[int, Address],
        connect: Connect,
        heard: Callable[[int, Notification], None],
    ) -> None:
        self._number, self._members = number, members
        self._connect, self._heard = connect, heard
        self._latest: dict[int, bytes] = {}
        self._lines: dict[int, _Line] = {}
        self._calling: set[int] = set()
        self._nursery: trio.Nursery

    async def run(
        self,
        listener: trio.abc.Listener[trio.abc.Stream],
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Until it is cancelled."""
        async with trio.open_nursery() as self._nursery:
            task_status.started()
            await trio.serve_listeners(self._answer, [listener])

    @property
    def missing(self) -> list[str]:
        """HOST:PORT of the servers that there is no connection with."""
        others = self._members.keys() - self._lines.keys() - {self._number}
        return [f"{self._members[each].host}:{self._members[each].votes}" for each in sorted(others)]

    def tell(self, to: int, notification: Notification) -> None:
        self._latest[to] = packets.pack_notification(notification)
        line = self._lines.get(to)
        if line is not None:
            line.wakes.set()
        else:
            self._call(to)

    def _call(self, number: int) -> None:
        if number not in self._calling:
            self._calling.add(number)
            self._nursery.start_soon(self._call_now, number)

    async def _call_now(self, number: int) -> None:
        own, other = self._members[self._number], self._members[number]
        stream = None
        try:
            with trio.move_on_after(CONNECT_S):
                stream = await self._connect(other.host, other.votes)
                await stream.send_all(packets.pack_greeting(self._number, f"{own.host}:{own.votes}"))
        except (OSError, trio.BrokenResourceError) as error:
            logger.debug("server %d cannot be reached for an election: %s", number, error)
        finally:
            self._calling.discard(number)
        if stream is None:
            return
        if number > self._number:  # it calls back
            await trio.aclose_forcefully(stream)
        else:
            await self._talk(number, stream)

    async def _answer(self, stream: trio.abc.Stream) -> None:
        """A server has called."""
        try:
            with trio.fail_after(GREETING_S):
                number, length = packets.greeting_length(await _exactly(stream, packets.GREETING_HEAD_BYTES))
                address = (await _exactly(stream, length))[:MOST_TOLD_BYTES].decode(errors="replace")
        except (ProtocolError, trio.TooSlowError, trio.BrokenResourceError) as error:
            logger.warning("a connection to the port for elections ends: %s", error or "it was silent")
            return
        if number not in self._members or number == self._number:
            logger.warning(
                "the server at %r asks for an election, and is no other member of this ensemble: do all have the same"
                " list of servers?",
                address,
            )
        elif number < self._number:
            await trio.aclose_forcefully(stream)
            line = self._lines.pop(number, None)
            if line is not None:
                line.scope.cancel()
            self._call(number)
        else:
            await self._talk(number, stream)

    async def _talk(self, number: int, stream: trio.abc.Stream) -> None:
        former = self._lines.get(number)
        line = self._lines[number] = _Line(stream)
        if former is not None:
            former.scope.cancel()
        try:
            with line.scope:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._write, number, line)
                    while True:
                        (length,) = INT.unpack(await _exactly(stream, INT.size))
                        if not 0 < length <= packets.MAX_NOTIFICATION_BYTES:
                            raise ProtocolError(f"a notification of {length} bytes")
                        self._heard(number, packets.parse_notification(await _exactly(stream, length)))
        except* (ProtocolError, trio.BrokenResourceError, trio.ClosedResourceError) as group:
            logger.debug("the connection with server %d ends: %s", number, group.exceptions[0])
        finally:
            if self._lines.get(number) is line:
                del self._lines[number]
            await trio.aclose_forcefully(stream)

    async def _write(self, number: int, line: _Line) -> None:
        while True:
            latest = self._latest.get(number)
            if latest is not None:
                await line.stream.send_all(latest)
            await line.wakes.wait()
            line.wakes = trio.Event()


async def _exactly(stream: trio.abc.Stream, count: int) -> bytes:
    """Raises: BrokenResourceError at the end of the stream."""
    data = bytearray()
    while len(data) < count:
        piece = await stream.receive_some(count - len(data))
        if not piece:
            raise trio.BrokenResourceError("the other server hung up")
        data += piece
    return bytes(data)
