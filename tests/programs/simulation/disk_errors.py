"""Make some or all calls to one disk fail for a while, including while its process stops and starts."""

from __future__ import annotations

import random
from collections.abc import Sequence

import trio

from pykbroker.testing.simulated.disk import failure
from tests.support.world.cluster import Cluster, host_name
from tests.support.world.pausing import PROCESS

NEED_A_DESCRIPTOR = ("open", "open directory")
# This excludes fsync, after whose failure the disk's content is unknown.
CAN_BE_REPEATED = ("open", "read", "write", "name")
SHARES = (0.03, 0.1, 0.3, 1.0)  # of the calls that fail
DURATIONS_S = (2, 10, 30)
FEW_FILES, HAS_FEW_FILES = 2, 0.7


async def fail_disk_calls(
    cluster: Cluster, process: int | str, error: int, kinds: Sequence[str], rng: random.Random
) -> None:
    """Make calls of these `kinds` (see `MemoryDisk.before`) fail with `error`. The checkers' calls never fail."""
    host, share, error_rng = host_name(process), rng.choice(SHARES), random.Random(rng.random())
    until = cluster.disks_fail_until[host] = trio.current_time() + rng.choice(DURATIONS_S)

    def before(kind: str) -> None:
        is_affected = PROCESS.get() == host and kind in kinds and trio.current_time() < until
        if is_affected and error_rng.random() < share:
            raise failure(error)

    cluster.world.host(host).disk.before = before
    if isinstance(process, int) and process in cluster.brokers and rng.random() < HAS_FEW_FILES:
        # From now on the broker keeps reopening its files, as it would with thousands of other logs.
        pool = cluster.brokers[process].log_dirs.pool
        pool.limit, pool.max_index_bytes = FEW_FILES, 0
    await trio.sleep_until(until)
