"""Clusters of combined nodes with default timeouts and IDs from 0, and the options that choose their software."""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from clients import TIMEOUT_S
from confluent_kafka import ElectionType, KafkaException
from confluent_kafka.admin import AdminClient, NewTopic
from peers import add_baseline_option
from procfs import wait_until_idle

from pykbroker_conformance.harness.cluster import Cluster
from pykbroker_conformance.harness.process import BrokerProcess, free_port
from pykbroker_conformance.reference.cluster import KafkaCluster

# The conformance suite lowers these for its tests.
GROUP_DEFAULTS = {"offsets.topic.num.partitions": "50", "group.initial.rebalance.delay.ms": "3000"}
KAFKA_DEFAULTS = {"broker.session.timeout.ms": "9000", "broker.heartbeat.interval.ms": "2000"}
TOPICS_PER_REQUEST = 20


def argument_parser(description: str) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        description=description, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add_baseline_option(parser)
    parser.add_argument("--kafka", action="store_true", help="compare with Apache Kafka (Java 17, Maven)")
    return parser


def chosen_brokers(arguments: argparse.Namespace) -> list[str]:
    names = ["pykbroker"]
    if arguments.baseline:
        names.append(arguments.baseline)
    if arguments.kafka:
        names.append("kafka")
    return names


class Node(BrokerProcess):
    """A pykbroker with metrics enabled. It is also a voter if `voters` has an address for its ID."""

    name = "pykbroker"
    start_timeout_s = TIMEOUT_S

    def __init__(
        self, program: list[str], folder: Path, node_id: int, voters: list[str], settings: dict[str, str]
    ) -> None:
        super().__init__(folder / f"node-{node_id}")
        self.bootstrap = f"127.0.0.1:{free_port()}"
        self.metrics_address = f"127.0.0.1:{free_port()}"
        self._program = program
        self._voters = voters
        self._shared_settings = settings
        self._settings = settings | {
            "node.id": node_id,
            "process.roles": "broker",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(f"{number}@{voter}" for number, voter in enumerate(voters)),
            "listeners": f"PLAINTEXT://{self.bootstrap}",
            "log.dirs": self.work_dir / "data",
            "pykbroker.metrics.listen": self.metrics_address,
        }
        if node_id < len(voters):
            self._settings["process.roles"] = "broker,controller"
            self._settings["listeners"] = f"PLAINTEXT://{self.bootstrap},CONTROLLER://{voters[node_id]}"

    def sibling(self, node_id: int) -> Node:
        """Return another node of the same cluster."""
        return Node(self._program, self.work_dir.parent, node_id, self._voters, self._shared_settings)

    def command(self) -> list[str]:
        return [*self._program, "serve", *(f"--set={name}={value}" for name, value in self._settings.items())]


class SingleBroker(BrokerProcess):
    """A pykbroker without a cluster, with metrics enabled and no other setting."""

    name = "pykbroker"
    start_timeout_s = TIMEOUT_S

    def __init__(self, program: list[str], folder: Path) -> None:
        super().__init__(folder)
        self.bootstrap = f"127.0.0.1:{free_port()}"
        self.metrics_address = f"127.0.0.1:{free_port()}"
        self._program = program

    def command(self) -> list[str]:
        return [*self._program, "serve", f"--listen={self.bootstrap}", f"--metrics={self.metrics_address}"]


class RunningCluster:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.nodes = cluster.nodes
        self.bootstrap = cluster.bootstrap
        self.admin = AdminClient({"bootstrap.servers": self.bootstrap, "log_level": 0})

    @property
    def pids(self) -> tuple[int, ...]:
        return tuple(node.pid for node in self.nodes if node.running)

    def grow(self, size: int) -> None:
        """Start pykbroker nodes that are not voters, until the cluster has this size."""
        added = [self.nodes[0].sibling(node_id) for node_id in range(len(self.nodes), size)]
        self.nodes += added
        for node in added:
            node.launch()
        for node in added:
            node.wait_ready()
        self._cluster.wait_complete()

    def shrink(self, size: int) -> None:
        """Stop the last nodes and delete their data, until the cluster has this size."""
        while len(self.nodes) > size:
            self.nodes[-1].stop()
            shutil.rmtree(self.nodes.pop().work_dir)
        self._cluster.wait_complete()

    def create_topics(self, topics: list[NewTopic]) -> None:
        """Create the topics, and wait until the cluster has settled."""
        for first in range(0, len(topics), TOPICS_PER_REQUEST):
            batch = topics[first : first + TOPICS_PER_REQUEST]
            futures = self.admin.create_topics(batch, request_timeout=TIMEOUT_S, operation_timeout=TIMEOUT_S)
            for future in futures.values():
                future.result()
        self.settle()

    def under_replicated(self) -> int | None:
        """Count the partitions that lack a leader or a full ISR. Return None if no broker responds."""
        try:
            topics = self.admin.list_topics(timeout=10).topics.values()
        except KafkaException:
            return None
        partitions = [partition for topic in topics for partition in topic.partitions.values()]
        return sum(each.leader < 0 or len(each.isrs) < len(each.replicas) for each in partitions)

    def wait_in_sync(self, timeout_s: float) -> bool:
        """Return whether all replicas are in sync within this time."""
        deadline = time.monotonic() + timeout_s
        while self.under_replicated() != 0:
            if time.monotonic() > deadline:
                return False
            time.sleep(0.5)
        return True

    def elect_preferred_leaders(self) -> None:
        """Give a restarted node its partitions again, and wait until the cluster has settled."""
        self.admin.elect_leaders(ElectionType.PREFERRED).result()
        self.settle()

    def settle(self) -> None:
        assert self.wait_in_sync(TIMEOUT_S), f"the replicas were not in sync within {TIMEOUT_S:.0f} s"
        wait_until_idle(*self.pids)


@contextmanager
def running_cluster(name: str, count: int) -> Iterator[RunningCluster]:
    """Run `count` nodes of "pykbroker", of "kafka", or of the pykbroker executable at the path `name`."""
    settings = GROUP_DEFAULTS | {
        "min.insync.replicas": str(min(2, count)),
        "offsets.topic.replication.factor": str(min(3, count)),
    }
    with tempfile.TemporaryDirectory(prefix="nodes-") as directory:
        folder = Path(directory)
        if name == "kafka":
            cluster = KafkaCluster(
                folder, "4.4.0", settings | KAFKA_DEFAULTS, count=count, tuned_for_speed=True
            )
        else:
            program = [sys.executable, "-m", "pykbroker"] if name == "pykbroker" else [name]
            voters = [f"127.0.0.1:{free_port()}" for _ in range(count)]
            cluster = Cluster(
                name, [Node(program, folder, number, voters, settings) for number in range(count)]
            )
        with cluster:
            try:
                yield RunningCluster(cluster)
            finally:
                # A controlled shutdown would only delay the next measurement.
                for node in cluster.nodes:
                    node.kill9()
