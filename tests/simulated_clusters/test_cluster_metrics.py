"""The metrics of several brokers, added up."""

from __future__ import annotations

import trio

from pykbroker.testing.simulated.client import Client
from tests.support.scraping import PORT, scrape
from tests.support.world.cluster import Cluster
from tests.support.world.decorators import on_cluster
from wire.messages.create_topics import CreatableReplicaAssignment, CreatableTopic
from wire.messages.delete_records import DeleteRecordsPartition, DeleteRecordsTopic
from wire.messages.offset_commit import OffsetCommitRequestPartition, OffsetCommitRequestTopic


async def find_coordinator(cluster: Cluster, group: str) -> int:
    while True:
        found = await cluster.request(0, "FindCoordinator", 3, key=group, key_type=0)
        if not found.error_code:
            return found.node_id
        await trio.sleep(0.1)


async def commit(client: Client, group: str, topic: str, offset: int, partition: int = 0) -> None:
    """Commit an offset for a group without members."""
    row = OffsetCommitRequestPartition(partition_index=partition, committed_offset=offset)
    asked = [OffsetCommitRequestTopic(name=topic, partitions=[row])]
    response = await client.request("OffsetCommit", 8, group_id=group, topics=asked)
    assert [each.error_code for each in response.topics[0].partitions] == [0]


@on_cluster({"pykbroker.metrics.listen": f"b{{id}}:{PORT}"})
async def test_metrics_summed_over_all_brokers_count_nothing_twice(cluster: Cluster) -> None:
    """Each partition has one replica, so the group's coordinator has to query other brokers for the end offsets."""
    for leader in cluster.brokers:
        assignment = [CreatableReplicaAssignment(partition_index=0, broker_ids=[leader])]
        topic = CreatableTopic(
            name=f"t{leader}", num_partitions=-1, replication_factor=-1, assignments=assignment
        )
        response = await cluster.request(
            cluster.controller, "CreateTopics", topics=[topic], timeout_ms=10_000
        )
        assert response.topics[0].error_code == 0
        await cluster.produce(f"t{leader}", b"one", b"two", b"three")
    async with await cluster.connect(await find_coordinator(cluster, "readers")) as client:
        for leader in cluster.brokers:
            await commit(client, "readers", f"t{leader}", 1)
    pages = [await scrape(cluster.network, f"b{each}") for each in cluster.brokers]
    lags = [value for page in pages for value in page.samples.get("kafka_consumergroup_lag", {}).values()]
    assert lags == [2, 2, 2]

    def total(name: str) -> float:
        return sum(value for page in pages for value in page.samples[name].values())

    internal = len(cluster.brokers[0].metadata.image.topics["__consumer_offsets"].partitions)
    assert total("kafka_topic_partitions") == 3 + internal
    assert total("kafka_server_replicamanager_leadercount") == 3 + internal
    assert total("kafka_controller_kafkacontroller_activecontrollercount") == 1
    assert [page.value("kafka_brokers") for page in pages] == [3, 3, 3]
    for direction in ("in", "out"):  # The offset commits are replicated.
        assert total(f"kafka_server_brokertopicmetrics_replicationbytes{direction}_total") > 0


@on_cluster({"pykbroker.metrics.listen": f"b{{id}}:{PORT}"})
async def test_lag_counts_partitions_without_a_commit_and_has_no_partial_sum(cluster: Cluster) -> None:
    """Another broker than the coordinator has the only replica of partition 0, in which the group has not committed."""
    coordinator = await find_coordinator(cluster, "readers")
    other = cluster.others(coordinator)[0]
    assignments = [
        CreatableReplicaAssignment(partition_index=index, broker_ids=[leader])
        for index, leader in enumerate((other, coordinator))
    ]
    topic = CreatableTopic(name="orders", num_partitions=-1, replication_factor=-1, assignments=assignments)
    await cluster.request(cluster.controller, "CreateTopics", topics=[topic], timeout_ms=10_000)
    await cluster.produce("orders", b"one", b"two", b"three")
    deleted = DeleteRecordsTopic(
        name="orders", partitions=[DeleteRecordsPartition(partition_index=0, offset=1)]
    )
    await cluster.request(other, "DeleteRecords", topics=[deleted], timeout_ms=10_000)
    async with await cluster.connect(coordinator) as client:
        await commit(client, "readers", "orders", 0, partition=1)
    page = await scrape(cluster.network, f"b{coordinator}")
    uncommitted = "pykbroker_consumergroup_uncommitted_partition_records"
    assert page.value(uncommitted, consumergroup="readers", topic="orders", partition="0") == 2
    assert page.label_values("kafka_consumergroup_lag", "partition") == {"1"}
    assert page.value("kafka_consumergroup_lag_sum", consumergroup="readers", topic="orders") == 0
    assert page.label_values("kafka_consumergroup_current_offset", "partition") == {"1"}

    async with await cluster.connect(coordinator) as client:
        await commit(client, "readers", "orders", 1, partition=0)
    cluster.kill(other)
    page = await scrape(cluster.network, f"b{coordinator}")
    assert page.label_values("kafka_consumergroup_lag", "partition") == {"1"}
    assert not page.samples.get("kafka_consumergroup_lag_sum")
