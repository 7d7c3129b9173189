"""An Apache Kafka cluster: 4.x with combined KRaft nodes, or 3.9.2 with one ZooKeeper."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from pykbroker_conformance.harness.cluster import REPLICATED, SHARE_STATE, Cluster, node_settings
from pykbroker_conformance.harness.process import free_port
from pykbroker_conformance.reference.kafka import (
    VERSIONS,
    ApacheKafka,
    ApacheKafkaWithZooKeeper,
    ZooKeeperServer,
)


class KafkaCluster(Cluster):
    nodes: list[ApacheKafka]

    def __init__(
        self,
        work_dir: Path,
        version: str,
        settings: Mapping[str, str] | None = None,
        is_observable: bool = False,
        count: int = 3,
        tuned_for_speed: bool = False,
        protocols: Sequence[str] = (),
    ) -> None:
        kind = VERSIONS[version]
        own = {**REPLICATED, "zookeeper.session.timeout.ms": "6000", **(settings or {})}
        folders = [work_dir / f"node-{number}" for number in range(count)]
        if issubclass(kind, ApacheKafkaWithZooKeeper):
            zookeeper = ZooKeeperServer(work_dir / "zookeeper")
            nodes: list[ApacheKafka] = [
                kind(
                    folder,
                    node_settings(own, number) | {"broker.id": str(number)},
                    tuned_for_speed,
                    is_observable,
                    zookeeper=zookeeper,
                    protocols=protocols,
                )
                for number, folder in enumerate(folders)
            ]
            super().__init__(kind.name, nodes, zookeeper)
            return
        controllers = {number: f"127.0.0.1:{free_port()}" for number in range(count)}
        nodes = [
            kind(
                folder,
                SHARE_STATE | node_settings(own, number),
                tuned_for_speed,
                is_observable,
                number,
                controllers,
                protocols,
            )
            for number, folder in enumerate(folders)
        ]
        super().__init__(kind.name, nodes)

    @property
    def listeners(self) -> dict[str, str]:
        return self.nodes[0].listeners

    @property
    def ca_file(self) -> Path | None:
        return self.nodes[0].ca_file
