"""The settings and resources that all partitions of a broker share."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

import trio

from pykbroker.core.replication.refused_batches import Pipelines


class ReplicaRules(NamedTuple):
    lag_ms: int  # replica.lag.time.max.ms
    reads_nearest: (
        bool  # Consumers may fetch from followers, which then need each new high watermark at once.
    )
    pipelines: Pipelines
    others_may_lead: Callable[[], bool]  # Whether this broker's ZooKeeper session may have expired.
    silence_ms: int  # A live follower fetches more often than this.
    flushes: trio.Semaphore  # Limits concurrent flushes, because each one holds files open.
