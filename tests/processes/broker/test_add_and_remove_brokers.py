"""A fourth broker joins a cluster and another is decommissioned, while stock clients produce and consume."""

from __future__ import annotations

import contextlib
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from pykbroker_conformance.clients import drivers
from pykbroker_conformance.clients.traffic import PARTITIONS, Traffic, started, wait_for_progress
from pykbroker_conformance.frame import BrokerInfo, Kafka
from pykbroker_conformance.harness.cluster import PykbrokerCluster
from tests.support.waiting import eventually
from wire.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from wire.messages.metadata import MetadataRequest

LEAVING, JOINING = 0, 3
REPLICAS = 3


def replicas(kafka: Kafka) -> dict[tuple[str, int], Any]:
    """Return the Metadata row of each (topic, partition)."""
    topics = kafka.request(MetadataRequest(topics=None)).topics
    return {(topic.name, row.partition_index): row for topic in topics for row in topic.partitions}


def rebalance(kafka: Kafka, brokers: list[int]) -> Counter[int]:
    """Spread all replicas over these brokers, wait until they are in sync, and return the count per broker."""
    wanted = {
        partition: [brokers[(number + n) % len(brokers)] for n in range(REPLICAS)]
        for number, partition in enumerate(sorted(replicas(kafka)))
    }
    topics = [
        ReassignableTopic(
            name=topic, partitions=[ReassignablePartition(partition_index=index, replicas=chosen)]
        )
        for (topic, index), chosen in wanted.items()
    ]
    response = kafka.request(AlterPartitionReassignmentsRequest(topics=topics, timeout_ms=30_000))
    assert {row.error_code for topic in response.responses for row in topic.partitions} == {0}

    def is_reassigned() -> bool:
        current = replicas(kafka)
        return all(
            sorted(current[partition].isr_nodes) == sorted(chosen) for partition, chosen in wanted.items()
        )

    eventually(is_reassigned)
    return Counter(broker for row in replicas(kafka).values() for broker in row.replica_nodes)


@pytest.mark.slower
def test_clients_lose_nothing_when_brokers_are_added_and_removed(tmp_path: Path) -> None:
    settings = {"offsets.topic.num.partitions": "3", "group.initial.rebalance.delay.ms": "0"}
    with PykbrokerCluster(tmp_path, settings) as cluster, contextlib.ExitStack() as stack:
        broker_info = BrokerInfo(cluster.bootstrap)
        kafka = Kafka(broker_info)
        driver = stack.enter_context(contextlib.closing(drivers.make("confluent-kafka", cluster.bootstrap)))
        traffic = [Traffic(driver, kafka.topic(PARTITIONS, replicas=REPLICAS), kafka.group())]
        stack.enter_context(started(traffic))
        wait_for_progress(traffic)

        cluster.add()
        shares = rebalance(kafka, [LEAVING, 1, 2, JOINING])
        assert max(shares.values()) - min(shares.values()) <= 1
        wait_for_progress(traffic)

        assert LEAVING not in rebalance(kafka, [1, 2, JOINING])
        assert cluster.nodes[LEAVING].stop() == 0
        wait_for_progress(traffic)
        kafka.close()

        def is_removed() -> bool:
            broker_info.reset_after_restart(cluster.nodes[JOINING].bootstrap)
            return set(broker_info.nodes) == {1, 2, JOINING}

        eventually(is_removed)
        with contextlib.closing(Kafka(broker_info)) as kafka:
            for each in traffic:
                each.finish(kafka)
