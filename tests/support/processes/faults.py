"""The faults that a test injects into one process of a `ProcessCluster`.

Each fault is a generator that injects it, yields while it lasts, and then repairs it. The victim is a broker or the
ZooKeeper server, and every fault applies to both.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass

from tests.support.processes.cluster import BROKERS, ProcessCluster
from tests.support.processes.faulty_disk_main import FSYNC_FAILS, FULL, UNREADABLE
from tests.support.processes.network_proxy import BLOCKED, ZOOKEEPER, Link

SHORT_PAUSE_S = 2.0  # A third of the session timeout.
LONGER_THAN_SESSION_S = 9.0
SLOW = Link(delay_s=0.15)


@dataclass
class Victim:
    """The process that a fault affects.

    Attributes:
        name: Its name in the cluster.
        wait_for_progress: Returns when clients have written to all partitions.
        duration_s: The minimum duration of a pause or a network partition.
    """

    cluster: ProcessCluster
    name: str
    wait_for_progress: Callable[[], object]
    duration_s: float = LONGER_THAN_SESSION_S

    def __post_init__(self) -> None:
        self.process, self.disk = self.cluster.nodes[self.name], self.cluster.disks[self.name]
        self._started = time.monotonic()

    def wait_out_duration(self) -> None:
        """Keep the fault in place. Clients may recover at once, but brokers react only when a session expires."""
        time.sleep(max(0.0, self._started + self.duration_s - time.monotonic()))

    def disconnect_from(self, *others: str) -> None:
        for other in others:
            self.cluster.network.set_link(self.name, other, BLOCKED)
            self.cluster.network.set_link(other, self.name, BLOCKED)


FAULTS: dict[str, Callable[[Victim], AbstractContextManager[None]]] = {}


def fault(function: Callable[[Victim], Iterator[None]]) -> Callable[[Victim], Iterator[None]]:
    """Register a fault in FAULTS under the name of its function."""
    FAULTS[function.__name__] = contextmanager(function)
    return function


@fault
def killed(victim: Victim) -> Iterator[None]:
    """Send SIGKILL, and restart the process after the others have taken over."""
    victim.process.kill()
    yield
    victim.process.start()


@fault
def stopped(victim: Victim) -> Iterator[None]:
    """Send SIGTERM, and restart the process."""
    assert victim.process.stop() == 0
    yield
    victim.process.start()


@fault
def paused_briefly(victim: Victim) -> Iterator[None]:
    """Pause the process for a third of the session timeout."""
    victim.process.pause()
    time.sleep(SHORT_PAUSE_S)
    victim.process.resume()
    yield


@fault
def paused(victim: Victim) -> Iterator[None]:
    """Pause the process for longer than the session timeout."""
    victim.process.pause()
    yield
    victim.wait_out_duration()
    victim.process.resume()


@fault
def partitioned_from_peers(victim: Victim) -> Iterator[None]:
    """Disconnect a broker from the other brokers only, or ZooKeeper from the controller only."""
    if victim.name == ZOOKEEPER:
        victim.disconnect_from(str(victim.cluster.controller()))
    else:
        victim.disconnect_from(*(each for each in BROKERS if each != victim.name))
    yield
    victim.wait_out_duration()
    victim.cluster.network.heal()


@fault
def isolated(victim: Victim) -> Iterator[None]:
    """Disconnect the process from all others, including clients."""
    victim.disconnect_from(*victim.cluster.other_endpoints(victim.name))
    yield
    victim.wait_out_duration()
    victim.cluster.network.heal()


@fault
def outbound_blocked(victim: Victim) -> Iterator[None]:
    """Block everything that the process sends, while it still receives."""
    for other in victim.cluster.other_endpoints(victim.name):
        victim.cluster.network.set_link(victim.name, other, BLOCKED)
    yield
    victim.wait_out_duration()
    victim.cluster.network.heal()


@fault
def slow_network(victim: Victim) -> Iterator[None]:
    """Delay each chunk of up to 64 KiB by 0.15 s, in both directions."""
    for other in victim.cluster.other_endpoints(victim.name):
        victim.cluster.network.set_link(victim.name, other, SLOW)
        victim.cluster.network.set_link(other, victim.name, SLOW)
    yield
    victim.cluster.network.heal()


@fault
def disk_full(victim: Victim) -> Iterator[None]:
    """Fail all writes, and then free the space."""
    victim.disk.inject(FULL)
    yield
    victim.disk.repair()
    # ZooKeeper may exit, but a broker must not.
    if victim.name == ZOOKEEPER and not victim.process.is_running:
        victim.process.start()


@fault
def disk_failing(victim: Victim) -> Iterator[None]:
    """Fail reads and fsync, then repair the disk and restart the process."""
    victim.disk.inject(FSYNC_FAILS, UNREADABLE)
    yield
    victim.process.stop()
    victim.disk.repair()
    victim.process.start()


@fault
def directory_lost(victim: Victim) -> Iterator[None]:
    """Kill the process, and restart it with an empty data directory."""
    victim.process.kill()
    yield
    victim.disk.erase()
    victim.process.start()


@fault
def stale_backup_restored(victim: Victim) -> Iterator[None]:
    """Kill the process, and restart it with an earlier copy of its data directory."""
    victim.process.pause()  # The copy must be atomic, like a volume snapshot.
    victim.disk.back_up()
    victim.process.resume()
    victim.wait_for_progress()
    victim.process.kill()
    yield
    victim.disk.restore_backup()
    victim.process.start()
