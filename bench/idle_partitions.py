"""Measure what partitions without traffic cost, on three nodes with three replicas.

    python bench/idle_partitions.py --idle 0 500 5000

A producer with short backoffs writes one record at a time with acks=all, to a topic of three partitions. Then the
controller is stopped and restarted, and the next controller is killed. Kafka's Metadata names a random node as the
controller, and Kafka is not warmed up.
"""

from __future__ import annotations

import time
from statistics import median

from clients import TIMEOUT_S, Figures, write_one
from confluent_kafka import Producer
from confluent_kafka.admin import NewTopic
from nodes import RunningCluster, argument_parser, chosen_brokers, running_cluster
from procfs import CpuMeter, resident_mb
from table import Results, Row, render

from pykbroker_conformance.harness.process import BrokerProcess

NODES = 3
IDLE_COUNTS = 0, 500, 5000
PARTITIONS_PER_TOPIC = 50
RECORDS = 600
SETTLING_RECORDS = 30
IDLE_S = 5
PRODUCER = {
    "linger.ms": 0,
    "retry.backoff.ms": 10,
    "retry.backoff.max.ms": 50,
    "reconnect.backoff.max.ms": 200,
    "log_level": 0,
}
MEASURE = "idle partitions"
ROWS = [
    Row(MEASURE, "mb", "memory per node, MB", False),
    Row(MEASURE, "idle_percent", "CPU per node without traffic, % of a core", False, 1),
    Row(MEASURE, "cpu_ms", "CPU time of all nodes per record, ms", False, 1),
    Row(MEASURE, "median_ms", "median write, ms", False, 1),
    Row(MEASURE, "stop_s", "longest write during a controlled shutdown, s", False, 2),
    Row(MEASURE, "kill_s", "longest write after `kill -9`, s", False, 2),
]


def write_s(producer: Producer, number: int) -> float:
    begin = time.monotonic()
    assert write_one(producer, "busy", number % NODES), "a write timed out"
    return time.monotonic() - begin


def longest_write_s(producer: Producer, stopping: BrokerProcess) -> float:
    """Write until the node has exited, and a little longer."""
    deadline = time.monotonic() + TIMEOUT_S
    delays: list[float] = []
    remaining = SETTLING_RECORDS
    while remaining:
        if stopping.running:
            assert time.monotonic() < deadline, "the node did not exit"
        else:
            remaining -= 1
        delays.append(write_s(producer, len(delays)))
        time.sleep(0.02)
    return max(delays)


def node_to_stop(cluster: RunningCluster, spares_controller: bool) -> BrokerProcess:
    node_id = cluster.admin.list_topics("busy", timeout=TIMEOUT_S).controller_id
    assert node_id >= 0, "the cluster has no controller"
    if spares_controller:
        node_id = (node_id + 1) % NODES
    return cluster.nodes[node_id]


def measure(name: str, idle: int, spares_controller: bool = False) -> Figures:
    topics = [
        NewTopic(f"idle-{first}", min(PARTITIONS_PER_TOPIC, idle - first), NODES)
        for first in range(0, idle, PARTITIONS_PER_TOPIC)
    ]
    with running_cluster(name, NODES) as cluster:
        cluster.create_topics([*topics, NewTopic("busy", NODES, NODES)])
        producer = Producer({"bootstrap.servers": cluster.bootstrap, **PRODUCER})
        for number in range(SETTLING_RECORDS):
            write_s(producer, number)
        cluster.settle()

        figures: Figures = {"mb": resident_mb(*cluster.pids) / NODES}
        meter = CpuMeter(*cluster.pids)
        time.sleep(IDLE_S)
        figures["idle_percent"] = 100 * meter.us_per(NODES) / (IDLE_S * 1e6)

        meter = CpuMeter(*cluster.pids)
        figures["median_ms"] = 1000 * median(write_s(producer, number) for number in range(RECORDS))
        figures["cpu_ms"] = meter.us_per(RECORDS) / 1000

        node = node_to_stop(cluster, spares_controller)
        node.terminate()
        figures["stop_s"] = longest_write_s(producer, node)
        node.start()
        cluster.settle()
        cluster.elect_preferred_leaders()

        node = node_to_stop(cluster, spares_controller)
        node.kill9()
        figures["kill_s"] = longest_write_s(producer, node)
        return figures


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--idle", type=int, nargs="+", default=IDLE_COUNTS, metavar="PARTITIONS")
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--spare-controller", action="store_true", help="stop and kill another node")
    arguments = parser.parse_args()
    for idle in arguments.idle:
        results = Results(chosen_brokers(arguments))
        for _ in range(arguments.rounds):
            for name in results.brokers:
                results.add(MEASURE, name, measure(name, idle, arguments.spare_controller))
        print(f"\n{idle:,} idle partitions\n\n{render(results, ROWS)}", flush=True)


if __name__ == "__main__":
    main()
