"""Runs several brokers in one process on a shared virtual clock and network, reproducibly from a seed.

    world = MemoryWorld(seed=7)

    async def main() -> None:
        broker = Broker(config, DataPaths(("/data/log",), "/data/zk"), world.host("b0").world)
        ...

    world.run(main)

Each host has its own disk and random sequence. `Host.kill` simulates kill -9 and `Host.crash` a power failure. After
either, the next broker must use the host's new `world`. The previous broker may take its time to stop, because it can
no longer affect the disk or the network.
"""

from __future__ import annotations

import random
import threading
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import count
from typing import Any, TypeVar, TypeVarTuple

import trio
from trio._core import _run

from pykbroker.base.machine.world import World
from pykbroker.testing.clock import VirtualClock
from pykbroker.testing.simulated.disk import MemoryDisk
from pykbroker.testing.simulated.network import MemoryNetwork
from pykbroker.testing.simulated.threads import InlineThreads

scheduler: Any = _run  # A private module of Trio, without type information for these names.
T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")


class MemoryWorld:
    """A simulated set of hosts.

    Args:
        delay: Returns the latency in seconds from one host to another, as in `MemoryNetwork`.
        work_s: Returns how long a host's next blocking job takes. By default, jobs take no time.
    """

    def __init__(
        self,
        seed: int = 0,
        delay: Callable[[str, str], float] | None = None,
        work_s: Callable[[str], float] | None = None,
    ) -> None:
        self.seed = seed
        self.work_s = work_s
        self.clock = VirtualClock(seed=f"{seed}", io=False)
        self.network = MemoryNetwork(delay)
        self.file_numbers = count()
        self._hosts: dict[str, Host] = {}

    def host(self, name: str) -> Host:
        """Return the host with this name, creating it at first use."""
        if name not in self._hosts:
            self._hosts[name] = Host(self, name)
        return self._hosts[name]

    def run(self, main: Callable[[*Arguments], Awaitable[T]], *arguments: *Arguments) -> T:
        """Call `trio.run` on the virtual clock, with a task order that the seed determines."""
        with seeded_scheduler(self.seed), without_sockets():
            return trio.run(main, *arguments, clock=self.clock.for_trio)


class Host:
    """One machine of a `MemoryWorld`. `world` is for the next broker that starts on it, and `disk` is its current disk."""

    def __init__(self, owner: MemoryWorld, name: str) -> None:
        self.name = name
        self.owner = owner
        self._starts = 0
        self._crashes = 0
        disk = MemoryDisk(now_ms=owner.clock.now_ms)
        disk.file_numbers = owner.file_numbers
        self._boot(disk)

    def _boot(self, disk: MemoryDisk) -> None:
        self._starts += 1
        self.disk = disk
        disk.boot_id = f"{self.name} {self._crashes}"
        clock = self.owner.clock.with_seed(f"{self.owner.seed} {self.name} {self._starts}")
        takes_s = None if self.owner.work_s is None else partial(self.owner.work_s, self.name)
        self.world = World(clock, disk, self.owner.network.host(self.name), InlineThreads(takes_s))

    def kill(self, disk: MemoryDisk | None = None) -> None:
        """Kill the host's processes. All written data survives.

        `disk` replaces the host's disk, for example with an empty one or with an older copy from `MemoryDisk.after_kill`.
        """
        self.owner.network.host(self.name).crash()
        self._boot(self.disk.after_kill() if disk is None else disk.after_kill())

    def crash(self, rng: random.Random | None = None) -> None:
        """Simulate a power failure and a reboot. Without `rng`, only synced data survives."""
        self._crashes += 1
        self.owner.network.host(self.name).crash()
        self._boot(self.disk.after_crash(rng))


class ThreadRandom(threading.local):
    """The `random.Random` methods that Trio calls, with a separate sequence for each thread.

    Trio has one generator for all of its loops. A broker in another thread would otherwise consume part of a world's
    sequence, at moments that depend on the real time.
    """

    def __init__(self, seed: int) -> None:
        rng = random.Random(seed)
        self.shuffle = rng.shuffle
        self.random = rng.random
        self.uniform = rng.uniform


@contextmanager
def seeded_scheduler(seed: int) -> Iterator[None]:
    """Make the order in which Trio runs ready tasks reproducible, using the hooks that Trio has for its own tests."""
    before = scheduler._ALLOW_DETERMINISTIC_SCHEDULING, scheduler._r
    scheduler._ALLOW_DETERMINISTIC_SCHEDULING = True
    scheduler._r = ThreadRandom(seed)
    try:
        yield
    finally:
        scheduler._ALLOW_DETERMINISTIC_SCHEDULING, scheduler._r = before


class IdleOnlyIOManager(scheduler.TheIOManager):  # type: ignore[misc]
    """An I/O manager that polls real sockets only when the simulation has nothing else to do."""

    __slots__ = ()

    def get_events(self, timeout: float) -> Any:
        return super().get_events(timeout) if timeout else None

    def process_events(self, events: Any) -> None:
        if events:
            super().process_events(events)


class FastInstruments(dict[str, Any]):
    """A faster replacement for Trio's Instruments, whose lookup at each task step is written in Python."""

    data = property(lambda self: self)
    add_instrument = scheduler.Instruments.add_instrument
    remove_instrument = scheduler.Instruments.remove_instrument
    call = scheduler.Instruments.call

    def __init__(self, incoming: Sequence[trio.abc.Instrument]) -> None:
        super().__init__({"_all": {}})
        for instrument in incoming:
            self.add_instrument(instrument)


@contextmanager
def without_sockets() -> Iterator[None]:
    before = scheduler.TheIOManager, scheduler.Instruments
    scheduler.TheIOManager = IdleOnlyIOManager
    scheduler.Instruments = FastInstruments
    try:
        yield
    finally:
        scheduler.TheIOManager, scheduler.Instruments = before
