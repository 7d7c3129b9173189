"""The in-process metadata store of a cluster, which takes the place of a ZooKeeper ensemble or a KRaft quorum.

Brokers reach it through socket pairs inside this process. It has a TCP port only where a ZooKeeper service publishes one.
Otherwise no other program can reach the metadata, however weak or strong the brokers' controller security is.
"""

from __future__ import annotations

import errno
from collections.abc import Callable
from contextlib import suppress

import trio

from pykbroker.base.machine.clock import SystemClock
from pykbroker.base.machine.files import DiskFiles
from pykbroker.base.machine.network import ListeningSocket
from pykbroker.base.machine.world import World
from pykbroker.core.cluster.znodes import broker_path
from pykbroker.server.cluster.broker_stores import MAX_OPERATIONS, open_database, open_errors
from pykbroker.testing.broker import IN_MEMORY
from pykbroker.testing.clock import VirtualClock
from pykbroker.testing.hosting.loop import LoopThread
from pykbroker.testing.hosting.sockets import UnpatchedNetwork, socket_stream
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.threads import InlineThreads
from pykbroker.testing.unpatched import socket
from zk.operations import CloseSession
from zk.server import Limits, Server


class MetadataStore:
    """A ZooKeeper server in a thread, until `stop`. Call its methods from any other thread.

    Args:
        four_letter_words: The commands that its ports allow; None allows all.
        directory: Where it stores the metadata. By default, that is in memory.

    Raises:
        StartError: The directory cannot be opened.
    """

    def __init__(self, four_letter_words: frozenset[str] | None = None, directory: str | None = None) -> None:
        self._limits = Limits(
            max_connections_per_ip=0, max_operations=MAX_OPERATIONS, four_letter_words=four_letter_words
        )
        self._clock = VirtualClock(SystemClock().now_ms(), rate=1.0, jumps=False, seed=None)
        files = MemoryDisk(now_ms=self._clock.now_ms) if directory is None else DiskFiles()
        world = World(self._clock, files, UnpatchedNetwork(), InlineThreads())
        path = directory or IN_MEMORY.store_dir
        with open_errors(path, "Delete the data directory"):
            self._database = open_database(path, world, "background" if directory is None else "always")
            # The brokers of an earlier start ended with its process.
            self._database.close_stale_sessions(include_network_sessions=True)
        self._scope = trio.CancelScope()
        self.is_reachable = True
        self._loop = LoopThread(self._serve, self._clock)

    async def _serve(self, ready: Callable[[], None]) -> None:
        self._token = trio.lowlevel.current_trio_token()
        secret = self._database.storage.secret(self._clock.random_bytes)
        self._server = Server(self._database, secret, limits=self._limits)
        with self._scope:
            async with trio.open_nursery() as self._nursery:
                self._nursery.start_soon(self._database.run)
                self._nursery.start_soon(self._server.run)
                await trio.lowlevel.checkpoint()
                ready()
        await self._database.close()

    def connect(self) -> trio.abc.Stream:
        """Open a connection from another thread's event loop.

        Raises:
            OSError: The metadata store has stopped.
        """
        if self._loop.has_ended or not self.is_reachable:
            raise OSError(errno.ECONNREFUSED, "the metadata store has stopped")
        client, server = socket.socketpair()
        self._token.run_sync_soon(self._accept, server)
        return socket_stream(client)

    def _accept(self, sock: socket.socket) -> None:
        if self._scope.cancel_called:
            sock.close()
        else:
            self._nursery.start_soon(self._serve_socket, sock)

    async def _serve_socket(self, sock: socket.socket) -> None:
        stream = socket_stream(sock)
        async with stream:  # StapledStream hides the socket, which has no peer address.
            await self._server.serve(trio.StapledStream(stream, stream))

    def listen(self, port: ListeningSocket) -> Callable[[], None]:
        """Accept ZooKeeper clients at `port`. Return a function that disconnects them and closes the port."""
        scope = trio.CancelScope()
        closed = trio.Event()

        async def serve() -> None:
            with scope:
                await trio.serve_listeners(self._server.serve, [port])
            closed.set()

        async def end() -> None:
            scope.cancel()
            await closed.wait()

        def close() -> None:
            with suppress(trio.RunFinishedError):
                self._loop.call(end)

        self._token.run_sync_soon(self._nursery.start_soon, serve)
        return close

    def set_reachable(self, is_reachable: bool) -> None:
        """Close all connections and refuse those of brokers, or accept them again. The metadata stays."""
        self.is_reachable = is_reachable
        if not is_reachable:
            self._loop.call(self._disconnect)

    async def _disconnect(self) -> None:
        for connection in tuple(self._server.connections):
            connection.close()

    def expire_session(self, broker_id: int, chroot: str = "") -> None:
        """Expire a broker's session immediately, so that the other brokers need not wait for its timeout."""
        self._loop.call(self._expire_session, chroot + broker_path(broker_id))

    async def _expire_session(self, path: str) -> None:
        registration = self._database.tree.nodes.get(path)
        if registration is not None:
            self._database.submit(CloseSession(), registration.ephemeral_owner)

    def stop(self) -> None:
        self._loop.stop(self._scope.cancel)
