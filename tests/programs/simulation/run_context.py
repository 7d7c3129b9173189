"""The state and the constants that all clients and faults of one run share."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Protocol

import trio

from pykbroker.core.cluster.image import EMPTY_MAP
from tests.programs.simulation.latencies import Latencies
from tests.support.world.cluster import Cluster

TOPIC = "t"  # Every run writes to this topic.
SINGLE_REPLICA_TOPIC, UNCLEAN_TOPIC = "alone", "unclean"
MOVING_TOPIC = "moving"
LOSSY_TOPICS = (SINGLE_REPLICA_TOPIC, UNCLEAN_TOPIC, MOVING_TOPIC)  # These may lose committed records.

BROKERS = range(3)
START_S = 120.0  # the time within which a broker must start, even after faults
BUSY_S, CALM_S = 0.05, 2.0  # the pauses between two requests
CREATE_TIMEOUT_S = 120.0
QUIET_S = 20.0  # after which the last fault has no more effects


class InvariantViolation(AssertionError):
    """The cluster has violated one of the invariants in docs/development/simulation.md."""


class Pace:
    """Keeps the clients busy during a fault, and slows them down afterwards, when their requests reveal little."""

    def __init__(self) -> None:
        self._latest = 0.0

    def speed_up(self) -> None:
        self._latest = trio.current_time()

    @property
    def is_quiet(self) -> bool:
        return trio.current_time() - self._latest > QUIET_S

    async def rest(self, share: float = 1.0) -> None:
        """Sleep for `share` times the current pause."""
        calm_s = (trio.current_time() - self._latest) / 5
        await trio.sleep(share * min(max(calm_s, BUSY_S), CALM_S))


@dataclass
class RunContext:
    """What the clients and the faults of a run share.

    Attributes:
        log: Adds a line to the timeline.
        replication_factor: The default for new topics.
        has_destroyed_data: A fault may have destroyed the only flushed copy of a record, or restored older metadata.
        restored_backup: A disk or the metadata store was restored from a backup.
        deleted_upto: The offset of the last acknowledged DeleteRecords request, by topic ID.
        removed_logs: How often a fault has removed a replica with its log directory, by the name of the log.
    """

    cluster: Cluster
    seed: int
    log: Callable[[str], None]
    latencies: Latencies
    replication_factor: int = len(BROKERS)
    pace: Pace = field(default_factory=Pace)
    has_destroyed_data: bool = False
    restored_backup: bool = False
    deleted_upto: dict[bytes, int] = field(default_factory=dict)
    removed_logs: Counter[str] = field(default_factory=Counter)

    async def create(
        self,
        topic: str,
        partitions: int = 1,
        replicas: int | None = None,
        settings: Mapping[str, str] = EMPTY_MAP,
    ) -> None:
        """Create a topic and wait until all brokers know it. Responses can be lost even before the first fault."""
        replicas = replicas or self.replication_factor
        with trio.fail_after(CREATE_TIMEOUT_S):
            while not self.cluster.isr(topic):
                with suppress(AssertionError, OSError, trio.BrokenResourceError):
                    await self.cluster.create_topic(topic, partitions, replicas, settings)
                with suppress(trio.TooSlowError):
                    await self.cluster.wait_until(lambda: bool(self.cluster.isr(topic)), QUIET_S)


class Client(Protocol):
    """A workload. `run` works until shortly after the event is set, and `finish` makes the final checks.

    Both raise AssertionError if the cluster has violated an invariant.
    """

    async def run(self, until: trio.Event) -> None: ...

    async def finish(self) -> None: ...
