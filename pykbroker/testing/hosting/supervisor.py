"""Runs successive brokers on the same ports and disk, so that a test can kill its broker and restart it.

A killed process stops instantly, but a cancelled task takes a moment to end. So a kill does three things at once: it
closes the broker's connections, makes its listeners reject new ones, and isolates its disk. The next broker gets a copy
of an in-memory disk; on a real disk, the killed broker's writes are discarded.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from typing import Any, TypeVar

import trio

from pykbroker.api.dispatching.bound_apis import HandlerWrapper
from pykbroker.assembly.broker import Broker as Server
from pykbroker.base.machine.clock import Clock
from pykbroker.base.machine.files import Files
from pykbroker.base.machine.network import Network, reserve_ports
from pykbroker.base.machine.world import World
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.paths import DataPaths
from pykbroker.errors import StartError
from pykbroker.testing.hosting.sockets import UnpatchedNetwork
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.failing_disk import DiskFaults, FailingFiles, SlowThreads

T = TypeVar("T")


class BrokerDownError(ValueError):
    """A method was called while the broker is down, or the broker was killed during the call. It is a ValueError."""

    def __init__(self) -> None:
        super().__init__("the broker is down until it is restarted or the fault that stopped it is removed")


class Supervisor:
    """Starts, kills and restarts a broker. The constructor and `run` raise StartError.

    Args:
        prepare: Called with each new broker before it runs.
        has_default_host: See `Ports`.

    Attributes:
        server: The broker that is running, or that ran last.
        disk_faults: The active faults of its disk, which outlast a restart.
    """

    def __init__(
        self,
        settings: Mapping[str, str],
        paths: DataPaths,
        files: Files,
        clock: Clock,
        *wrappers: HandlerWrapper,
        network: Network | None = None,
        prepare: Callable[[Server], None] = lambda _server: None,
        has_default_host: bool = False,
    ) -> None:
        self._has_default_host = has_default_host
        self._prepare = prepare
        self._settings = dict(settings)
        self._paths = paths
        self._disk = files
        self._clock = clock
        self._wrappers = wrappers
        self._network = network or UnpatchedNetwork()
        self.disk_faults = DiskFaults()
        self.is_up = False
        self._run_scope = trio.CancelScope()
        self._changed = trio.Event()  # Set when the broker goes up or down, or a start is requested.
        self._call_scopes: set[trio.CancelScope] = set()
        self._may_start = False
        self._stopping = False
        self._awaits_restart = False
        self._start_error: StartError | None = None  # Why the last start failed.
        self.server = self._create_server()
        self._settings["listeners"] = ",".join(  # A restart uses the same ports.
            f"{address.name}://{address.host}:{sock.port}" for address, sock in self.server.ports.sockets
        )

    @property
    def disk(self) -> Files:
        """The disk that the next broker would get."""
        return self._disk

    @property
    def has_failed_flush(self) -> bool:
        """Whether `flush_fails` has hit the running broker, so that a log may reject records until a restart."""
        return self.is_up and self.disk_faults.hits["fsync_fails"] > self._earlier_flush_failures

    def _create_server(self) -> Server:
        self._earlier_flush_failures = self.disk_faults.hits["fsync_fails"]
        self._files = FailingFiles(self._disk, self.disk_faults, self._paths.log_dirs)
        is_in_memory = isinstance(self._disk, MemoryDisk)
        threads = SlowThreads(self.disk_faults, has_real_disk=not is_in_memory)
        world = World(self._clock, self._files, self._network, threads, is_temporary=is_in_memory)
        server = Server(
            BrokerConfig(self._settings),
            self._paths,
            world,
            wrappers=self._wrappers,
            has_default_host=self._has_default_host,
        )
        self._prepare(server)
        return server

    async def run(self, on_ready: Callable[[], None]) -> None:
        """Run brokers until `stop`. `on_ready` is called whenever one becomes ready."""

        def ready() -> None:
            self._may_start = self._stopping
            self._set_up(True)
            on_ready()

        while True:
            with self._run_scope:
                await self.server.run(ready)
            self._set_up(False)
            if not self._awaits_restart or self._stopping:
                return
            self._awaits_restart = False
            with reserve_ports([sock.port for _, sock in self.server.ports.sockets]) as release_ports:
                while not await self._recreate_server(release_ports):
                    if self._stopping:
                        return

    async def _recreate_server(self, release_ports: Callable[[], None]) -> bool:
        """Wait for a start request and create the next broker. Return False if that fails or `stop` was called."""
        while not self._may_start:
            await self._changed.wait()
        if self._stopping:
            return False
        release_ports()
        try:
            self.server = self._create_server()
        except StartError as error:
            self._may_start = False
            self._start_error = error
            self._notify()
            return False
        self._run_scope = trio.CancelScope()
        return True

    async def call(self, work: Callable[..., Awaitable[T]], *arguments: Any) -> T:
        """Return `await work(server, *arguments)`, or raise `BrokerDownError` if the broker is down or gets killed."""
        if self.is_up and not self._run_scope.cancel_called:
            with trio.CancelScope() as scope:
                self._call_scopes.add(scope)
                try:
                    return await work(self.server, *arguments)
                finally:
                    self._call_scopes.remove(scope)
        raise BrokerDownError

    def stop(self) -> None:
        """Begin a clean shutdown, if the broker is up.

        Injected disk latency ends, so that it does not delay the shutdown.
        """
        self.disk_faults.delay_s = 0.0
        self._stopping = True
        self._may_start = True
        self.server.stop()
        self._notify()

    async def shut_down(self) -> None:
        """Shut the broker down cleanly. Its data stays, and the ports refuse connections until `start`."""
        if self.is_up:
            self._awaits_restart = True
            self.server.stop()
            await self._wait_down()
            for scope in self._call_scopes:
                scope.cancel()

    async def kill(self) -> None:
        """Kill the broker as `kill -9` would. Written data survives, and the ports refuse connections until `start`."""
        if self.is_up:
            if isinstance(self._disk, MemoryDisk):
                self._disk = self._disk.after_kill()
            self._abort_server()
            await self._wait_down()

    async def discard(self) -> None:
        """Kill the broker permanently. Unlike `kill`, this does not copy an in-memory disk for a next broker."""
        if self.is_up:
            self._abort_server()
            await self._wait_down()

    async def cut_power(self) -> None:
        """Kill the broker and discard all data that was not synced. This needs an in-memory disk."""
        if not isinstance(self._disk, MemoryDisk):
            raise ValueError("power_cut needs a broker with its data in memory; omit data_dir")
        if self.is_up:
            self._disk = self._disk.after_crash()
            self._abort_server()
            await self._wait_down()

    async def start(self) -> None:
        """Start the broker if it is down, and wait until it is ready. After a StartError, it stays down."""
        if not self.is_up:
            self._may_start = True
            self._start_error = None
            self._notify()
            while not self.is_up:
                await self._changed.wait()
                if self._start_error is not None:
                    raise self._start_error

    def _abort_server(self) -> None:
        # The next broker has its own copy of a MemoryDisk.
        if not isinstance(self._disk, MemoryDisk):
            self._files.kill()
        for listener in self.server.ports.listeners:
            listener.limits = replace(listener.limits, max_connections=0)
            for connection in list(listener.connections):
                connection.close()
        self._awaits_restart = True
        self._run_scope.cancel()
        for scope in self._call_scopes:  # These calls would never complete.
            scope.cancel()

    def _set_up(self, is_up: bool) -> None:
        self.is_up = is_up
        self._notify()

    def _notify(self) -> None:
        self._changed.set()
        self._changed = trio.Event()

    async def _wait_down(self) -> None:
        while self.is_up:
            await self._changed.wait()
