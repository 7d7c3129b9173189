"""One broker after another on the same port and the same disk, so that a test can kill it and start it again.

A process that is killed does nothing more. Here it is a task, which takes a moment to end; so at the same instant its
connections are closed, its listeners take no others, and the next one has a copy of the disk, or if that is no memory
disk, its files stop writing.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from typing import Any, TypeVar

import trio

from pykbroker.api.bound_apis import Around
from pykbroker.broker import Broker as Server
from pykbroker.config.broker import BrokerConfig
from pykbroker.config.paths import DataPaths
from pykbroker.errors import StartError
from pykbroker.machine.clock import Clock
from pykbroker.machine.files import Files
from pykbroker.machine.network import Network, SocketNetwork, held
from pykbroker.machine.world import World
from pykbroker.testing.disk import MemoryDisk
from pykbroker.testing.failing_disk import FailingFiles, SlowThreads, Trouble

T = TypeVar("T")


class IsDown(ValueError):
    """What is asked of a broker that was killed, or is killed before it has answered."""

    def __init__(self) -> None:
        super().__init__(
            "the broker is down, until it is restarted or the fault is removed that took it down"
        )


class Lives:
    """server: the broker that runs, or ran last. trouble: with its disk. Raises: StartError, as later `run`."""

    def __init__(
        self,
        settings: Mapping[str, str],
        paths: DataPaths,
        files: Files,
        clock: Clock,
        *around: Around,
        network: Network | None = None,
    ) -> None:
        self._settings = dict(settings)
        self._paths = paths
        self._disk = files
        self._clock = clock
        self._around = around
        self._network = network or SocketNetwork()
        self.trouble = Trouble()
        self.is_up = False
        self._life = trio.CancelScope()
        self._changed = trio.Event()  # the broker has come up, gone down, or is to come up
        self._asked: set[trio.CancelScope] = set()
        self._may_start = self._stopping = False
        self._refusal: StartError | None = None  # of the last start
        self.server = self._make()
        self._settings["listeners"] = ",".join(  # the same ports the next time
            f"{address.name}://{address.host}:{sock.port}" for address, sock in self.server.ports.sockets
        )

    def _make(self) -> Server:
        self._files = FailingFiles(self._disk, self.trouble, self._paths.log_dirs)
        world = World(self._clock, self._files, self._network, SlowThreads(self.trouble))
        return Server(BrokerConfig(self._settings), self._paths, world, around=self._around)

    async def run(self, on_ready: Callable[[], None]) -> None:
        """Until `stop`. on_ready: called at the first start."""

        def ready() -> None:
            self._may_start = self._stopping
            self._set_up(True)
            on_ready()

        while True:
            with self._life:
                await self.server.run(ready)
            self._set_up(False)
            if not self._life.cancel_called or self._stopping:
                return
            with held([sock.port for _, sock in self.server.ports.sockets]) as let_go:
                while not await self._made_anew(let_go):
                    if self._stopping:
                        return

    async def _made_anew(self, let_go: Callable[[], None]) -> bool:
        """When it is wanted. let_go: of its ports. False: it cannot start, as on a full disk, or is to stop."""
        while not self._may_start:
            await self._changed.wait()
        if self._stopping:
            return False
        let_go()
        try:
            self.server = self._make()
        except StartError as error:
            self._may_start, self._refusal = False, error
            self._tell()
            return False
        self._life = trio.CancelScope()
        return True

    async def ask(self, work: Callable[..., Awaitable[T]], *arguments: Any) -> T:
        """What `work` gives for the broker that runs, and these arguments. Raises: IsDown."""
        if self.is_up and not self._life.cancel_called:
            with trio.CancelScope() as scope:
                self._asked.add(scope)
                try:
                    return await work(self.server, *arguments)
                finally:
                    self._asked.remove(scope)
        raise IsDown

    def stop(self) -> None:
        """A clean stop, or none at all if the broker is down. A slow disk is none any more."""
        self.trouble.delay_s = 0.0
        self._stopping = self._may_start = True
        self.server.stop()
        self._tell()

    async def kill(self) -> None:
        """As kill -9: what was written stays. The port refuses connections until `start`."""
        if self.is_up:
            if isinstance(self._disk, MemoryDisk):
                self._disk = self._disk.after_kill()
            self._die()
            await self._wait_down()

    async def cut_power(self) -> None:
        """Only what was synced stays. Raises: ValueError for a disk that is not in memory."""
        if not isinstance(self._disk, MemoryDisk):
            raise ValueError("only data in memory can be lost in a power cut; leave out data_dir")
        if self.is_up:
            self._disk = self._disk.after_crash()
            self._die()
            await self._wait_down()

    async def start(self) -> None:
        """Returns when the broker is ready again, at once if it is. Raises: StartError; it is down then."""
        if not self.is_up:
            self._may_start, self._refusal = True, None
            self._tell()
            while not self.is_up:
                await self._changed.wait()
                if self._refusal is not None:
                    raise self._refusal

    def _die(self) -> None:
        self._files.is_dead = not isinstance(self._disk, MemoryDisk)  # which the next one has a copy of
        for listener in self.server.ports.listeners:
            listener.limits = replace(listener.limits, max_connections=0)
            for connection in list(listener.connections):
                connection.close()
        self._life.cancel()
        for scope in self._asked:  # nobody will answer
            scope.cancel()

    def _set_up(self, is_up: bool) -> None:
        self.is_up = is_up
        self._tell()

    def _tell(self) -> None:
        self._changed.set()
        self._changed = trio.Event()

    async def _wait_down(self) -> None:
        while self.is_up:
            await self._changed.wait()
