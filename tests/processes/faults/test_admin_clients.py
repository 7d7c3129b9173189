"""The admin clients of librdkafka and kafka-python keep their connection to a former controller, and still work."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
import trio
from confluent_kafka.admin import NewTopic
from kafka.admin import KafkaAdminClient
from kafka.admin import NewTopic as KafkaPythonTopic

from tests.support.processes.cluster import ProcessCluster
from tests.support.processes.network_proxy import ZOOKEEPER
from tests.support.waiting import eventually
from zk.client import ClientStore


async def force_controller_election(zookeeper: str) -> None:
    """Delete /controller, as an administrator would."""
    store = ClientStore(zookeeper, timeout_ms=10_000, random_bytes=os.urandom)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(store.run)
        await store.delete("/controller")
        nursery.cancel_scope.cancel()


@pytest.mark.slower
def test_admin_clients_survive_controller_changes(tmp_path: Path) -> None:
    with ProcessCluster(tmp_path) as cluster:
        eventually(cluster.is_in_sync)
        other = KafkaAdminClient(bootstrap_servers=cluster.bootstrap.split(","))
        try:
            controllers = set()
            for number in range(6):
                controllers.add(cluster.controller())
                trio.run(force_controller_election, cluster.nodes[ZOOKEEPER].bootstrap)
                cluster.admin.create_topics([NewTopic(f"a{number}", 1, 3)])[f"a{number}"].result()
                other.create_topics([KafkaPythonTopic(f"b{number}", 1, 3)])
            assert len(controllers) > 1, "the controller never changed"
        finally:
            other.close()
