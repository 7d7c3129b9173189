"""Time-based retention in a quorum in which one node has had a wrong clock since its startup."""

from __future__ import annotations

import pytest
import trio

from pykbroker.testing.clock import VirtualClock
from tests.support.world.timestamps import produce_now
from tests.support.world.voters import VotingCluster, on_voting_cluster

HOUR_MS = 3_600_000
FREQUENT_CHECKS = {"log.retention.check.interval.ms": "5000", "log.initial.task.delay.ms": "0"}


async def start_with_wrong_clock(nodes: VotingCluster, node: int, ahead_ms: int, retention_ms: int) -> None:
    """Start the quorum, and write a record with a correct timestamp to a partition on the quorum leader."""
    for each in range(3):
        clock = nodes.host(each).world.clock
        assert isinstance(clock, VirtualClock)
        clock.set(clock.now_ms() + (ahead_ms if each == node else 0))
    await nodes.start(0, 1, 2)
    assert nodes.quorum_leader == 2
    await nodes.create_topic("t", replicas=1, settings={"retention.ms": str(retention_ms)})
    await nodes.reassign("t", 2)
    await nodes.wait_until(lambda: nodes.partition("t").replicas == (2,))
    await produce_now(nodes, b"a")


def log_start(nodes: VotingCluster) -> int:
    log = nodes.brokers[2].log_dirs.get("t", 0)
    assert log is not None
    return log.log_start_offset


@pytest.mark.parametrize("lost_voter", [None, 0])
@on_voting_cluster(FREQUENT_CHECKS, start=())
async def test_quorum_leader_with_a_fast_clock_deletes_nothing(
    nodes: VotingCluster, lost_voter: int | None, caplog: pytest.LogCaptureFixture
) -> None:
    await start_with_wrong_clock(nodes, 2, 2 * HOUR_MS, retention_ms=HOUR_MS)
    if lost_voter is not None:
        nodes.kill(lost_voter)
    await trio.sleep(30)
    assert log_start(nodes) == 0
    assert "minutes ahead of the metadata store's" in caplog.text


@on_voting_cluster(FREQUENT_CHECKS, start=())
async def test_one_slow_clock_does_not_stop_retention(nodes: VotingCluster) -> None:
    await start_with_wrong_clock(nodes, 0, -2 * HOUR_MS, retention_ms=10_000)
    await nodes.wait_until(lambda: log_start(nodes) == 1, 60)
