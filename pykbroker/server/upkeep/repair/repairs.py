"""The task that repairs this broker's marked replicas, one at a time, and retries with exponential backoff.

One attempt can take a compacted log's gaps from only one broker, whose log may have damage that it has not noticed yet. So
the possible gap sources take turns: the next one is used after each attempt that could not obtain a batch. Other logs
have gaps only after a restore, so their first attempt has no gap source, and takes most batches from the local log.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from weakref import WeakKeyDictionary

import trio

from pykbroker.base.machine.threads import Threads
from pykbroker.base.program_log import get_logger
from pykbroker.config.broker import BrokerConfig
from pykbroker.core.cluster.image import ClusterImage
from pykbroker.log.directories.log_manager import LogManager
from pykbroker.log.segments.quarantine import list_quarantine
from pykbroker.server.partitions.partition import Partition
from pykbroker.server.partitions.replica_manager import ReplicaManager
from pykbroker.server.peers.connections import Peers
from pykbroker.server.upkeep.log_moves import LogMoves
from pykbroker.server.upkeep.repair.batch_reader import UnobtainableBatch
from pykbroker.server.upkeep.repair.log_repair import LogRepair, RepairBlocked
from pykbroker.server.upkeep.repair.sources import ReplicaSources

logger = get_logger(__name__)

CHECK_INTERVAL_S = 1.0  # while a marker exists
MIN_BACKOFF_S = 2.0
MAX_BACKOFF_S = 3600.0
# A disk that damages each new copy of a compacted log would otherwise fill up with the old ones.
MAX_KEPT_COPIES = 3


@dataclass(slots=True)
class Backoff:
    """When to try a repair next. It starts again when the `circumstances` change."""

    circumstances: object
    due_at: float
    delay_s: float = MIN_BACKOFF_S
    failed_offset: int | None = None
    turn: int = 0  # of the gap sources


class Repairs:
    """Runs the repairs. `config` and `image` return the current broker config and metadata image."""

    def __init__(
        self,
        replicas: ReplicaManager,
        log_dirs: LogManager,
        moves: LogMoves,
        peers: Peers,
        config: Callable[[], BrokerConfig],
        image: Callable[[], ClusterImage],
        threads: Threads,
    ) -> None:
        self._replicas = replicas
        self._log_dirs = log_dirs
        self._moves = moves
        self._peers = peers
        self._config = config
        self._image = image
        self._threads = threads
        self._kept_copies: WeakKeyDictionary[Partition, int] = WeakKeyDictionary()

    async def run(self) -> None:
        """Run until cancelled."""
        damaged = self._replicas.damaged
        backoffs: dict[Partition, Backoff] = {}
        while True:
            await damaged.wait_for_marker()
            for partition in damaged.partitions():
                await trio.lowlevel.checkpoint()
                backoff = backoffs.get(partition)
                circumstances = self._circumstances(partition)
                if backoff is None or backoff.circumstances != circumstances:
                    # The first attempt waits for one round, in which a leader hands over.
                    backoffs[partition] = Backoff(circumstances, trio.current_time())
                elif backoff.due_at <= trio.current_time():
                    await self._attempt(partition, backoff)
            await trio.sleep(CHECK_INTERVAL_S)
            backoffs = {each: backoffs[each] for each in damaged.partitions() if each in backoffs}

    def _is_enabled(self) -> bool:
        return self._config().boolean("pykbroker.log.repair.enable")

    def _circumstances(self, partition: Partition) -> object:
        """Return the facts whose change can make a failed repair possible."""
        image = self._image()
        running = [each for each in partition.replicas if each in image.brokers]
        marked = image.damaged_replicas(partition.topic, partition.index) - {partition.broker_id}
        return self._is_enabled(), partition.log, partition.leader, running, marked

    def _check_kept_copies(self, partition: Partition) -> None:
        """Raise RepairBlocked if this run has put too many copies of the log into quarantine."""
        log = partition.log
        if not list_quarantine(log.files, log.path):
            self._kept_copies.pop(partition, None)
        if self._kept_copies.get(partition, 0) >= MAX_KEPT_COPIES:
            raise RepairBlocked(
                f"{MAX_KEPT_COPIES} earlier repairs have each kept a copy of the log."
                f" Check the disk, and move the .cut files out of {log.path}"
            )

    async def _attempt(self, partition: Partition, backoff: Backoff) -> None:
        damaged = self._replicas.damaged
        sources = ReplicaSources(partition, self._peers, self._image, self._threads)
        try:
            async with self._moves.lock, sources:
                self._check_kept_copies(partition)
                may_have_gaps = partition.settings.is_compacted or backoff.turn > 0
                gap_sources = sources.gap_sources() if may_have_gaps else []
                gap_source = gap_sources[backoff.turn % len(gap_sources)] if gap_sources else None
                repair = LogRepair(sources, self._log_dirs, self._moves, self._is_enabled, gap_source)
                has_kept_copy = await repair.run(backoff.failed_offset)
                if has_kept_copy:
                    self._kept_copies[partition] = self._kept_copies.get(partition, 0) + 1
        except UnobtainableBatch as error:
            backoff.failed_offset = error.offset
            backoff.turn += 1
            damaged.on_repair_failed(partition, str(error))
        except (RepairBlocked, OSError) as error:
            damaged.on_repair_failed(partition, str(error))
        except Exception as error:  # Damaged files can contain anything, and must not stop the broker.
            logger.exception("The repair of %s failed because of a bug", partition)
            damaged.on_repair_failed(partition, repr(error))
        self._replicas.logs.has_deleted.set()
        backoff.due_at = trio.current_time() + backoff.delay_s
        backoff.delay_s = min(2 * backoff.delay_s, MAX_BACKOFF_S)
