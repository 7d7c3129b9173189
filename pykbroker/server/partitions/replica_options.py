"""The settings and resources that all partitions of a broker share."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from pykbroker.core.replication.rejected_batches import RejectedBatches
from pykbroker.server.partitions.cold_reads import ColdDataLoader
from pykbroker.server.partitions.damaged_replicas import DamagedReplicas
from pykbroker.server.partitions.directory_space import DirectorySpaces
from pykbroker.server.partitions.flush_backlog import FlushBacklogs
from pykbroker.server.partitions.log_flusher import LogFlusher


class ReplicaOptions(NamedTuple):
    lag_ms: int  # replica.lag.time.max.ms
    # Consumers may fetch from followers, which then need each new high watermark at once.
    allows_follower_reads: bool
    rejected_batches: RejectedBatches
    session_may_have_expired: Callable[[], bool]  # Whether this broker's ZooKeeper session may have expired.
    follower_timeout_ms: int  # A live follower fetches more often than this.
    flusher: LogFlusher
    backlogs: FlushBacklogs
    spaces: DirectorySpaces
    check_isr: Callable[[str, int], None]  # Schedules a check of a partition's ISR.
    damaged: DamagedReplicas
    cold_data: ColdDataLoader
    caps_min_isr: bool = True  # See `Behavior.caps_min_isr`.
    is_temporary: bool = False  # See `World.is_temporary`.
