"""Measure how long writes stall after `kill -9` of one of three combined nodes.

    python bench/failover.py --kafka

The clusters have default timeouts and `min.insync.replicas=2`, and each node leads one of three partitions. A producer
with short backoffs writes to every partition with acks=all. The stall is the time from the kill until each partition has
acknowledged a record that was sent after it.
"""

from __future__ import annotations

import os
import random
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress

from confluent_kafka import ElectionType, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from nodes import RunningCluster, argument_parser, chosen_brokers, running_cluster
from procfs import wait_until_idle
from table import Results, Row, render

from pykbroker_conformance.frame import BrokerInfo, Kafka
from wire.messages.describe_quorum import DescribeQuorumRequest, RequestPartitionData, RequestTopicData

NODES = 3
TOPIC = "failover"
TIMEOUT_S = 120
PRODUCER = {
    "enable.idempotence": True,
    "linger.ms": 0,
    "retry.backoff.ms": 10,
    "retry.backoff.max.ms": 20,
    "reconnect.backoff.ms": 10,
    "reconnect.backoff.max.ms": 50,
    "topic.metadata.refresh.interval.ms": 100,
    "metadata.max.age.ms": 60_000,
    "enable.sparse.connections": False,
    "log_level": 0,
}
ORDINARY, IN_CHARGE = "a leader and follower", "the controller and quorum leader"
ROWS = [Row(role, "s", f"`kill -9` of {role}, s", False, 2) for role in (ORDINARY, IN_CHARGE)]


class Trial:
    """Kills the nodes of one running cluster."""

    def __init__(self, cluster: RunningCluster) -> None:
        self._nodes = dict(enumerate(cluster.nodes))
        self._bootstrap = cluster.bootstrap
        self._producer = Producer({"bootstrap.servers": cluster.bootstrap, **PRODUCER})
        ids = [*self._nodes]
        assignment = [ids[first:] + ids[:first] for first in range(NODES)]
        topic = NewTopic(TOPIC, NODES, replica_assignment=assignment, config={"min.insync.replicas": "2"})
        admin = self._admin()
        admin.create_topics([topic])[TOPIC].result()

    def _admin(self) -> AdminClient:
        return AdminClient({"bootstrap.servers": self._bootstrap, "log_level": 0})

    def stall_s(self, role: str) -> float:
        """Kill a node in this role, restart it, and return the stall."""
        while True:
            wait_until(self._is_balanced)
            controller, quorum_leader = self._leaders()
            if role == ORDINARY:
                return self._kill(min(self._nodes.keys() - {controller, quorum_leader}))
            if controller == quorum_leader:
                return self._kill(controller)
            self._kill(random.choice((controller, quorum_leader)))  # The next election may unite the roles.

    def _leaders(self) -> tuple[int, int]:
        """Return the controller and the quorum leader. On Kafka they are the same, and Metadata names a random broker."""
        request = DescribeQuorumRequest(
            topics=[
                RequestTopicData(
                    topic_name="__cluster_metadata", partitions=[RequestPartitionData(partition_index=0)]
                )
            ]
        )
        node = next(iter(self._nodes.values()))
        with closing(Kafka(BrokerInfo(node.bootstrap))) as client:
            quorum_leader = client.request(request).topics[0].partitions[0].leader_id
        if node.name.startswith("kafka"):
            return quorum_leader, quorum_leader
        return self._admin().list_topics(timeout=10).controller_id, quorum_leader

    def _is_balanced(self) -> bool:
        """Request preferred leaders, and return whether they lead with full ISRs."""
        admin = self._admin()
        partitions = [TopicPartition(TOPIC, index) for index in range(NODES)]
        admin.elect_leaders(ElectionType.PREFERRED, partitions).result()
        states = admin.list_topics(TOPIC, timeout=10).topics[TOPIC].partitions.values()
        return len(states) == NODES and all(
            len(each.isrs) == NODES and each.leader == each.replicas[0] for each in states
        )

    def _kill(self, node_id: int) -> float:
        wait_until_idle(*(each.pid for each in self._nodes.values()))
        self._write()
        begin = time.perf_counter()
        self._nodes[node_id].kill9()
        self._write()
        stall_s = time.perf_counter() - begin
        self._nodes[node_id].start()
        return stall_s

    def _write(self) -> None:
        """Write one record to each partition, and wait for the acknowledgements."""
        errors = []
        for index in range(NODES):
            self._producer.produce(
                TOPIC, b"v", partition=index, on_delivery=lambda error, _: errors.append(error)
            )
        if self._producer.flush(TIMEOUT_S) or any(errors):
            raise SystemExit(f"a write failed or timed out: {errors}")


def wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while time.monotonic() < deadline:
        with suppress(KafkaException):
            if condition():
                return
        time.sleep(0.5)
    raise SystemExit(f"the cluster did not recover within {TIMEOUT_S} s")


def measure(names: list[str], rounds: int) -> Results:
    results = Results(names)
    with ExitStack() as stack:
        trials = {name: Trial(stack.enter_context(running_cluster(name, NODES))) for name in names}
        for _ in range(rounds):
            for role in (ORDINARY, IN_CHARGE):
                for name, trial in trials.items():
                    results.add(role, name, {"s": trial.stall_s(role)})
    return results


def main() -> int:
    parser = argument_parser(__doc__)
    parser.add_argument("--rounds", type=int, default=9)
    arguments = parser.parse_args()
    results = measure(chosen_brokers(arguments), arguments.rounds)
    print(f"Load average: {os.getloadavg()[0]:.1f}\n")
    print(render(results, ROWS))
    return 0


if __name__ == "__main__":
    sys.exit(main())
