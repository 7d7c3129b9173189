"""Several brokers in one process, on one time and one network: a whole cluster that repeats from a seed.

    world = MemoryWorld(seed=7)

    async def main() -> None:
        broker = Broker(config, DataPaths(("/data/log",), "/data/zk"), world.host("b0").world)
        ...

    world.run(main)

Each host has a disk and randomness of its own. `kill` is what kill -9 does, `crash` what a power cut does; the next
broker on that host takes its `world` anew. Whoever ran there before may still stop in its own time: nothing of it gets
out any more.
"""

from __future__ import annotations

import random
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import count
from typing import Any, TypeVar, TypeVarTuple

import trio
from trio._core import _run

from pykbroker.machine.world import World
from pykbroker.testing.clock import VirtualClock
from pykbroker.testing.disk import MemoryDisk
from pykbroker.testing.network import MemoryNetwork
from pykbroker.testing.threads import InlineThreads

scheduler: Any = _run  # it has no promises for others, and its types name none
T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")


class MemoryWorld:
    """Hosts by their names.

    delay: seconds from one host to another, as in `MemoryNetwork`. work_s: how long a host is busy with its disk, or with
    other work that blocks, each time; None: it takes no time.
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
        """The host of that name, made when it is first asked for."""
        return self._hosts.get(name) or self._hosts.setdefault(name, Host(self, name))

    def run(self, main: Callable[[*Arguments], Awaitable[T]], *arguments: *Arguments) -> T:
        """`trio.run` on this time, with the order of tasks decided by the seed."""
        with seeded_scheduler(self.seed), without_sockets():
            return trio.run(main, *arguments, clock=self.clock.for_trio)


class Host:
    """One machine of the memory world `owner`. world: for a broker that is started on it now. disk: what it has now."""

    def __init__(self, owner: MemoryWorld, name: str) -> None:
        self.name = name
        self.owner = owner
        self._starts = self._crashes = 0
        disk = MemoryDisk(now_ms=owner.clock.now_ms)
        disk.file_numbers = owner.file_numbers
        self._boot(disk)

    def _boot(self, disk: MemoryDisk) -> None:
        self._starts += 1
        self.disk = disk
        disk.boot_id = f"{self.name} {self._crashes}"
        clock = self.owner.clock.with_dice(f"{self.owner.seed} {self.name} {self._starts}")
        takes_s = None if self.owner.work_s is None else partial(self.owner.work_s, self.name)
        self.world = World(clock, disk, self.owner.network.host(self.name), InlineThreads(takes_s))

    def kill(self, disk: MemoryDisk | None = None) -> None:
        """Its processes are gone. The disk has all that was written. disk: one that takes its place, such as an empty one
        or an older copy (`MemoryDisk.after_kill`).
        """
        self.owner.network.host(self.name).crash()
        self._boot(self.disk.after_kill() if disk is None else disk.after_kill())

    def crash(self, dice: random.Random | None = None) -> None:
        """The machine stops and starts again. Without dice the disk has only what was synced, else maybe more."""
        self._crashes += 1
        self.owner.network.host(self.name).crash()
        self._boot(self.disk.after_crash(dice))


@contextmanager
def seeded_scheduler(seed: int) -> Iterator[None]:
    """Trio shuffles the tasks that can run; here in an order that repeats. (trio._core._run has these two for tests.)"""
    before = scheduler._ALLOW_DETERMINISTIC_SCHEDULING, scheduler._r
    scheduler._ALLOW_DETERMINISTIC_SCHEDULING, scheduler._r = True, random.Random(seed)
    try:
        yield
    finally:
        scheduler._ALLOW_DETERMINISTIC_SCHEDULING, scheduler._r = before


class NoSockets(scheduler.TheIOManager):  # type: ignore[misc]
    """The machine's sockets are asked for news only when nothing can happen in the memory world any more."""

    __slots__ = ()

    def get_events(self, timeout: float) -> Any:
        return super().get_events(timeout) if timeout else None

    def process_events(self, events: Any) -> None:
        if events:
            super().process_events(events)


class QuickInstruments(dict[str, Any]):
    """Trio asks at each step of each task whether an instrument wants to hear of it, and its own class answers in Python."""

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
    scheduler.TheIOManager, scheduler.Instruments = NoSockets, QuickInstruments
    try:
        yield
    finally:
        scheduler.TheIOManager, scheduler.Instruments = before
