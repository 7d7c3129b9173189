"""Writes resume within the session timeout and two seconds after one node's links have failed in one direction."""

from __future__ import annotations

import pytest
import trio

from tests.support.world.client import batch_of
from tests.support.world.voters import VotingCluster, on_voting_cluster
from wire.errors import ErrorCode

RESUME_S = 11
IDS = (0, 1, 2)


async def write_through(nodes: VotingCluster, healthy: list[int], topic: str) -> None:
    """Retry an acks=all write on the healthy nodes until one accepts it, as a client with current metadata does."""
    while True:
        for node in healthy:
            partition = await nodes.send_batch(node, topic, batch_of(b"value"), timeout_ms=100)
            if partition.error_code == ErrorCode.NONE:
                return
        await trio.sleep(0.1)


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("faulty", IDS)
@pytest.mark.parametrize("direction", ["send", "receive"])
@on_voting_cluster()
async def test_writes_resume_after_a_one_way_link_failure(
    nodes: VotingCluster, direction: str, faulty: int
) -> None:
    topics, healthy = ("a", "b", "c"), nodes.others(faulty)
    for topic in topics:
        await nodes.create_topic(topic)
        await nodes.produce(topic, b"before")
    for other in healthy:
        nodes.block_link(*((faulty, other) if direction == "send" else (other, faulty)), one_way=True)
    started_at = trio.current_time()
    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            for topic in topics:
                nursery.start_soon(write_through, nodes, healthy, topic)
    print(f"Writes resumed after {trio.current_time() - started_at:.1f} s")
    assert trio.current_time() - started_at <= RESUME_S
    nodes.heal()
    await nodes.wait_until_in_sync(*topics)
