"""KRaft nodes that are configured by the environment variables of other Kafka images, as processes."""

from __future__ import annotations

from pathlib import Path

from confluent_kafka.admin import AdminClient

from pykbroker_conformance.harness.process import free_port
from tests.support.processes.process import ServerProcess, start_together
from tests.support.waiting import DEADLINE_S, eventually


def test_voters_form_one_cluster_and_create_the_initial_topics(tmp_path: Path) -> None:
    ports = [free_port(), free_port()]
    voters = ",".join(f"{node}@127.0.0.1:{port}" for node, port in enumerate(ports))
    nodes = []
    for node, port in enumerate(ports):
        variables = {
            "KAFKA_NODE_ID": str(node),
            "KAFKA_PROCESS_ROLES": "broker,controller",
            "KAFKA_CONTROLLER_QUORUM_VOTERS": voters,
            "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
            "KAFKA_LISTENERS": f"PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{port}",
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "KAFKA_CREATE_TOPICS": "orders:3:2",
        }
        work_dir = tmp_path / str(node)
        nodes.append(
            ServerProcess(
                work_dir, "--data-dir", str(work_dir / "data"), environ=variables, default_options=False
            )
        )
    with nodes[0], nodes[1]:
        start_together(*nodes)
        admin = AdminClient({"bootstrap.servers": nodes[1].bootstrap})

        def complete_metadata():
            metadata = admin.list_topics(timeout=DEADLINE_S)
            is_complete = len(metadata.brokers) >= 2 and "orders" in metadata.topics
            return metadata if is_complete else None

        metadata = eventually(complete_metadata)
        assert [len(each.replicas) for each in metadata.topics["orders"].partitions.values()] == [2, 2, 2]
        assert [node.stop() for node in reversed(nodes)] == [0, 0]
