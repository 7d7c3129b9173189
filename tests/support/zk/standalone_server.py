"""A standalone ZooKeeper server and its clients in one process, connected by in-memory streams."""

from __future__ import annotations

import hashlib
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

import trio
import trio.testing

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.files import DiskFiles
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.network import MemoryNetwork
from zk.client import ClientStore
from zk.database import Database
from zk.server import Limits, Server

SECRET = b"secret"
is_polled = False  # Whether `standalone_server` uses a PolledNetwork. The `each_transport` fixture sets it.


def random_bytes(count: int) -> bytes:
    return hashlib.shake_128(b"seed").digest(count)


async def run_inline(work: Callable[[], None]) -> None:
    """Run a blocking job on the event loop, because virtual time would jump ahead while a thread runs it."""
    await trio.lowlevel.checkpoint()
    work()


class Network(trio.abc.Listener[trio.abc.Stream]):
    """A single address that accepts connections while `is_open` is true."""

    def __init__(self) -> None:
        self._arriving, self._arrived = trio.open_memory_channel[trio.abc.Stream](1000)
        self.is_open = True
        self.streams: list[Any] = []  # The clients' ends.

    async def connect(self, host: str = "", port: int = 0) -> trio.abc.Stream:
        await trio.lowlevel.checkpoint()
        if not self.is_open:
            raise OSError("connection refused")
        ours, theirs = trio.testing.memory_stream_pair()
        self.streams.append(ours)
        self._arriving.send_nowait(theirs)
        return ours

    async def accept(self) -> trio.abc.Stream:
        return await self._arrived.receive()

    async def aclose(self) -> None:
        self.is_open = False

    def cut(self) -> None:
        """Close every connection at both ends."""
        for stream in self.streams:
            stream.send_stream.close()
            stream.receive_stream.close()
        self.streams.clear()


class PolledNetwork:
    """A replacement for `Network` whose server watches its connections with a poller."""

    def __init__(self) -> None:
        host = MemoryNetwork().host("one")
        self.port = host.listen("127.0.0.1", 2181)
        self.poller = host.new_poller(SystemClock())
        self._connect = host.connect

    async def connect(self, host: str = "", port: int = 0) -> trio.abc.Stream:
        return await self._connect("127.0.0.1", 2181)


class StandaloneServer:
    """A running server, with its database and its network."""

    def __init__(self, database: Database, server: Server, network: Any, nursery: trio.Nursery) -> None:
        self.database, self.server, self.network, self._nursery = database, server, network, nursery

    def client(self, chroot: str = "", timeout_ms: int = 6000, **arguments: Any) -> ClientStore:
        store = ClientStore(
            f"one:1,two:2{chroot}",
            timeout_ms=timeout_ms,
            random_bytes=random_bytes,
            connect=self.network.connect,
            **arguments,
        )
        self._nursery.start_soon(store.run)
        return store


@asynccontextmanager
async def standalone_server(
    disk: MemoryDisk | None = None, directory: Path | None = None, **arguments: Any
) -> AsyncIterator[StandaloneServer]:
    """Run a server on `disk`, or in `directory` on the real disk. Other arguments are passed to `Server`."""
    if directory is None:
        files, run_blocking = disk or MemoryDisk(), run_inline
    else:
        files, run_blocking = DiskFiles(), None
    database = Database.open(
        str(directory or "/zk"), now_ms=lambda: 1_700_000_000_000, files=files, run_blocking=run_blocking
    )
    arguments.setdefault("limits", Limits(max_connections_per_ip=0))
    server = Server(database, SECRET, **arguments)
    network = PolledNetwork() if is_polled else Network()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(database.run)
        if isinstance(network, PolledNetwork):
            nursery.start_soon(network.poller.run)
            nursery.start_soon(partial(server.run, port=network.port, poller=network.poller))
        else:
            nursery.start_soon(server.run, [network])
        try:
            yield StandaloneServer(database, server, network, nursery)
        finally:
            with trio.CancelScope(shield=True):
                await database.close()
            nursery.cancel_scope.cancel()
