"""The clock, randomness, files, network and threads that are injected into a broker.

A `Broker` uses only its `World`, so several brokers can run in one process: in a test next to the user's code, or in a
deterministic simulation. `real_world` is the default, and pykbroker.testing has an in-memory one. Only `Broker` sees
the entire value; each service receives the parts that it needs.

Deadlines and sleeps are Trio's, so code that controls time must run Trio on the same clock (`trio.run(...,
clock=...)`). `Clock.monotonic_ms` and `trio.current_time` then advance together, although their origins may differ.
"""

from __future__ import annotations

from dataclasses import dataclass

from pykbroker.base.machine.clock import Clock, SystemClock
from pykbroker.base.machine.files import DiskFiles, Files
from pykbroker.base.machine.network import Network, SocketNetwork
from pykbroker.base.machine.threads import Threads, WorkerThreads


@dataclass(frozen=True, slots=True)
class World:
    """A broker's view of its host. `clock` also provides randomness, and `threads` runs blocking work."""

    clock: Clock
    files: Files
    network: Network
    threads: Threads
    # Set if the broker has its own process, and may start children (base/installation/package_stamp.py).
    package_stamp: str | None = None
    # The files disappear with the process, so only the flushes that a setting requires are worth a wait.
    is_temporary: bool = False


def real_world(package_stamp: str | None = None) -> World:
    """Return the `World` of this machine."""
    return World(SystemClock(), DiskFiles(), SocketNetwork(), WorkerThreads(), package_stamp)
