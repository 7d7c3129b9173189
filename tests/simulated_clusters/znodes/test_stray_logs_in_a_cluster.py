"""`pykbroker recover` restores the stray logs of all brokers, and the most complete log leads."""

from __future__ import annotations

import pytest
import trio

from pykbroker.cli.storage.recover import recover_topics
from pykbroker.config.broker import BrokerConfig
from pykbroker.testing.simulated.disk import MemoryDisk
from tests.support.world.admin import create_topic_on
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import on_cluster
from wire.messages.elect_leaders import TopicPartitions


async def start_as_new_cluster(cluster: Cluster, runs_for_s: float = 10) -> None:
    """Write two records, of which broker 0 has only one. Then have all brokers rename their logs."""
    await cluster.create_topic("t")
    await cluster.produce("t", b"1")
    await trio.sleep(3)  # The brokers write their copies of the metadata.
    await cluster.stop(0)
    await cluster.produce("t", b"2")
    await cluster.stop_all()
    cluster.kill_store(MemoryDisk())
    for each in range(3):
        cluster.host(each).disk.unlink(f"{cluster.paths.log_dirs[0]}/meta.properties")
    await cluster.start_store()
    await cluster.start(0, 1, 2)
    await trio.sleep(runs_for_s)


async def run_recover(cluster: Cluster, broker_id: int) -> str:
    """Return the report of the command. A running broker is stopped meanwhile."""
    if was_running := broker_id in cluster.brokers:
        await cluster.stop(broker_id)
    report = await recover_topics(
        cluster.paths, cluster.host(broker_id).world, BrokerConfig(cluster.settings)
    )
    if was_running:
        await cluster.start(broker_id)
        await trio.sleep(1)
    return "\n".join(report)


def assignments(cluster: Cluster) -> dict[str, list[set[int]]]:
    topics = cluster.brokers[cluster.controller].metadata.image.topics
    return {name: [{*each.replicas} for each in topic.partitions] for name, topic in topics.items()}


@pytest.mark.slower(keep=["order0-True", "order2-False"])
@pytest.mark.parametrize(
    ("order", "is_rolling"), [((0, 0, 1, 2), True), ((2, 1, 0), True), ((1, 0, 2), False)]
)
@on_cluster()
async def test_all_records_and_replicas_return(
    cluster: Cluster, order: tuple[int, ...], is_rolling: bool
) -> None:
    await cluster.create_topic("spread", partitions=3, replicas=1)
    await create_topic_on(cluster, "single", 2)
    before = assignments(cluster) | {"t": [{0, 1, 2}]}
    await start_as_new_cluster(cluster)
    if not is_rolling:
        await cluster.stop_all()
    for each in order[:-1]:
        assert "stays offline until you run this command" in await run_recover(cluster, each)
    assert not is_rolling or cluster.partition("t").leader == -1
    report = await run_recover(cluster, order[-1])
    assert "offline" not in report
    assert report.endswith("its replication factor is 3")
    if not is_rolling:
        await cluster.start(0, 1, 2)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"1", b"2"]
    assert assignments(cluster) == before
    for topic, partitions in before.items():
        for index, replicas in enumerate(partitions):
            assert await cluster.leader(topic, index) in replicas


@on_cluster({"min.insync.replicas": "1"})
async def test_log_that_comes_after_an_unclean_election_is_named_and_kept(cluster: Cluster) -> None:
    await start_as_new_cluster(cluster)
    assert (await run_recover(cluster, 0)).endswith("longer logs: 1, 2")
    await trio.sleep(60)
    assert cluster.partition("t").leader == -1
    topics = [TopicPartitions(topic="t", partitions=[0])]
    await cluster.request_controller("ElectLeaders", election_type=1, topic_partitions=topics)
    await cluster.produce("t", b"new")
    for _ in range(2):
        assert "-stray, which ends at offset 2: its partition is already in use" in await run_recover(
            cluster, 1
        )
    assert await cluster.consume("t") == [b"1", b"new"]


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("killed", [(0,), (0, 1, 2)])
@on_cluster()
async def test_longest_log_leads_if_a_metadata_recovery_is_in_progress(
    cluster: Cluster, killed: tuple[int, ...]
) -> None:
    """The killed brokers still have the old cluster's metadata copy, so they find the new metadata outdated."""
    await start_as_new_cluster(cluster, runs_for_s=0.3)
    for each in killed:
        cluster.kill(each)
    await trio.sleep(10)
    assert (await run_recover(cluster, 0)).endswith("longer logs: 1, 2")
    await cluster.start(*killed)
    for each in 1, 2:
        await run_recover(cluster, each)
    await cluster.wait_until_in_sync("t")
    assert await cluster.consume("t") == [b"1", b"2"]
