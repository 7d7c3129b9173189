"""What happens to one process of a cluster: a kind of trouble is a function that begins it, yields while it lasts, and ends
it.

The victim is a broker or the znodes; every kind makes sense for both. The docstring is what a table of them says.
"""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass

from tests.faults.processes.cluster import BROKERS, ProcessCluster
from tests.faults.processes.faulty_disk_main import FSYNC_FAILS, FULL, UNREADABLE
from tests.faults.processes.links import CUT, ZNODES, Way

A_MOMENT_S = 2.0  # a third of a session
OUTLASTS_SESSION_S = 9.0
SLOW = Way(delay_s=0.15)


@dataclass
class Victim:
    """name: of the process, as links and disks call it. get_on: returns when clients have written to all partitions.
    lasts_s: how long a pause or a cut lasts at least.
    """

    cluster: ProcessCluster
    name: str
    get_on: Callable[[], object]
    lasts_s: float = OUTLASTS_SESSION_S

    def __post_init__(self) -> None:
        self.process, self.disk = self.cluster.nodes[self.name], self.cluster.disks[self.name]
        self._began = time.monotonic()

    def signal(self, number: int) -> None:
        os.kill(self.process.pid, number)

    def last(self) -> None:
        """Clients may get on at once. What brokers do when their sessions with the znodes are over, they do later."""
        time.sleep(max(0.0, self._began + self.lasts_s - time.monotonic()))

    def cut(self, *others: str) -> None:
        for other in others:
            self.cluster.links.set(self.name, other, CUT)
            self.cluster.links.set(other, self.name, CUT)


Kind = Callable[[Victim], AbstractContextManager[None]]
KINDS: dict[str, Kind] = {}


def kind(function: Callable[[Victim], Iterator[None]]) -> Callable[[Victim], Iterator[None]]:
    KINDS[function.__name__] = contextmanager(function)
    return function


@kind
def killed(victim: Victim) -> Iterator[None]:
    """kill -9, and started again once others have taken over"""
    victim.process.kill9()
    yield
    victim.process.start()


@kind
def stopped(victim: Victim) -> Iterator[None]:
    """SIGTERM, and started again"""
    assert victim.process.stop() == 0
    yield
    victim.process.start()


@kind
def paused_shortly(victim: Victim) -> Iterator[None]:
    """SIGSTOP for a third of a session, and SIGCONT"""
    victim.signal(signal.SIGSTOP)
    time.sleep(A_MOMENT_S)
    victim.signal(signal.SIGCONT)
    yield


@kind
def paused(victim: Victim) -> Iterator[None]:
    """SIGSTOP for longer than a session, and SIGCONT"""
    victim.signal(signal.SIGSTOP)
    yield
    victim.last()
    victim.signal(signal.SIGCONT)


@kind
def cut_from_peers(victim: Victim) -> Iterator[None]:
    """no link to the other brokers, but to clients and znodes; for the znodes: no link to the controller"""
    if victim.name == ZNODES:
        victim.cut(str(victim.cluster.controller()))
    else:
        victim.cut(*(each for each in BROKERS if each != victim.name))
    yield
    victim.last()
    victim.cluster.links.mend()


@kind
def cut_off(victim: Victim) -> Iterator[None]:
    """no link to anybody"""
    victim.cut(*victim.cluster.others(victim.name))
    yield
    victim.last()
    victim.cluster.links.mend()


@kind
def unheard(victim: Victim) -> Iterator[None]:
    """a link that is cut one way: nothing that it sends arrives, but it hears everybody"""
    for other in victim.cluster.others(victim.name):
        victim.cluster.links.set(victim.name, other, CUT)
    yield
    victim.last()
    victim.cluster.links.mend()


@kind
def far_away(victim: Victim) -> Iterator[None]:
    """a slow link: each piece of up to 64 KiB takes 0.15 s more, there and back"""
    for other in victim.cluster.others(victim.name):
        victim.cluster.links.set(victim.name, other, SLOW)
        victim.cluster.links.set(other, victim.name, SLOW)
    yield
    victim.cluster.links.mend()


@kind
def disk_full(victim: Victim) -> Iterator[None]:
    """nothing more can be written, until there is room again"""
    victim.disk.spoil(FULL)
    yield
    victim.disk.mend()
    if victim.name == ZNODES and not victim.process.running:  # it has given up; a broker never does
        victim.process.start()


@kind
def disk_failing(victim: Victim) -> Iterator[None]:
    """reads and fsync fail; the disk is mended, and the process started again"""
    victim.disk.spoil(FSYNC_FAILS, UNREADABLE)
    yield
    victim.process.stop()
    victim.disk.mend()
    victim.process.start()


@kind
def directory_lost(victim: Victim) -> Iterator[None]:
    """killed, and started again with an empty directory"""
    victim.process.kill9()
    yield
    victim.disk.lose()
    victim.process.start()


@kind
def directory_of_yesterday(victim: Victim) -> Iterator[None]:
    """killed, and started again with a copy of its directory that was taken some time before"""
    victim.signal(signal.SIGSTOP)  # as volumes are copied: all at one moment
    victim.disk.copy()
    victim.signal(signal.SIGCONT)
    victim.get_on()
    victim.process.kill9()
    yield
    victim.disk.put_copy_back()
    victim.process.start()
