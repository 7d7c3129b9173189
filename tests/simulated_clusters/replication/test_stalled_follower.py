"""A follower logs when replication stalls, and when it resumes."""

from __future__ import annotations

import logging

import pytest
import trio

from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.world.cluster import UNLIMITED_RETENTION, Cluster
from tests.support.world.decorators import on_cluster


@on_cluster(UNLIMITED_RETENTION, brokers=2)  # A third, healthy replica would take over.
async def test_follower_logs_a_stall_on_a_corrupt_batch(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)

    def logged(text: str) -> list[str]:
        return [each.getMessage() for each in caplog.records if text in each.getMessage()]

    await cluster.create_topic("t", replicas=2)
    await cluster.produce("t", b"one")
    # Corrupt one byte of the leader's log.
    leader = await cluster.leader("t")
    log = cluster.brokers[leader].replicas.partition("t", 0).log
    file = cluster.host(leader).world.files.open(log.segments[0].handle.path)
    intact = file.pread(log.size_bytes, 0)
    file.pwritev([b"?"], 1, log.size_bytes - 2)
    # A follower with an empty disk cannot replicate that batch.
    new = (leader + 1) % 2
    cluster.kill(new, disk=MemoryDisk())
    await cluster.wait_until(lambda: new not in cluster.isr("t"))
    await cluster.start(new)
    await trio.sleep(5)
    # It logs the stall after a delay.
    assert not logged("Cannot replicate")
    await trio.sleep(60)
    (line,) = logged("Cannot replicate")
    assert line.startswith(f"Cannot replicate t-0 from leader {leader} for 1")
    assert "CORRUPT_MESSAGE" in line
    # Repair the leader's log.
    file.pwritev([intact], len(intact), 0)
    await cluster.wait_until_in_sync("t")
    assert logged(f"Replicating t-0 from leader {leader} again")
