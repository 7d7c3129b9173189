"""Run a company's services as hundreds of franz-go clients, from idle to overload. It needs Go.

    python bench/fleet.py
    python bench/fleet.py --instances 10 --phases 0:30                 500 waiting consumers
    python bench/fleet.py --nodes 3 --phases 200:60 --events 20:stop:0 40:start:0

Each instance writes to its service's topic, and reads the next service's topic in a consumer group. Every 5 s, a line
shows the records per second, the delay from producer to consumer, and the CPU share and memory of all nodes. Kafka's JIT
compiler needs two minutes of load and some rest, so begin its phases with 3000:120,0:30.
"""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Iterator
from typing import NamedTuple

from clients import Figures
from confluent_kafka.admin import NewTopic
from nodes import RunningCluster, argument_parser, chosen_brokers, running_cluster
from procfs import cpu_s, resident_mb
from throughput import franz_go_command

COLUMNS = (
    "second",
    "offered",
    "acked",
    "p50_ms",
    "p99_ms",
    "unread",
    "failed",
    "duplicates",
    "assigned",
    "lost_sessions",
    "cpu_percent",
    "memory_mb",
    "under_replicated",
)


class Event(NamedTuple):
    second: int
    action: str
    node_id: int

    def apply(self, cluster: RunningCluster) -> None:
        print(f"{self.action} node {self.node_id}", flush=True)
        node = cluster.nodes[self.node_id]
        if self.action == "kill":
            node.kill9()
        elif self.action == "stop":
            node.terminate()
        else:
            node.stop()  # Its shutdown may still be in progress.
            node.launch()


def parse_event(text: str) -> Event:
    second, action, node_id = text.split(":")
    if action not in ("kill", "stop", "start"):
        raise ValueError(action)
    return Event(int(second), action, int(node_id))


def run_fleet(
    cluster: RunningCluster, services: int, instances: int, partitions: int, phases: str
) -> Iterator[Figures]:
    """Create the services' topics, run their clients, and yield the figures of each interval."""
    command = franz_go_command(
        "fleet", brokers=cluster.bootstrap, services=services, instances=instances, phases=phases
    )
    replicas = min(3, len(cluster.nodes))
    cluster.create_topics([NewTopic(f"s{number}", partitions, replicas) for number in range(services)])
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as clients:
        begin = time.monotonic()
        cpu_before = {pid: cpu_s(pid) for pid in cluster.pids}
        for line in clients.stdout:
            now = time.monotonic()
            cpu_now = {pid: cpu_s(pid) for pid in cluster.pids}
            used_s = sum(cpu_now[pid] - cpu_before.get(pid, 0) for pid in cpu_now)
            figures = json.loads(line)
            figures["cpu_percent"] = 100 * used_s / (now - begin)
            figures["memory_mb"] = resident_mb(*cluster.pids)
            yield figures
            begin = now
            cpu_before = cpu_now
    if clients.returncode:
        raise SystemExit(f"the clients exited with code {clients.returncode}")


def print_interval(figures: Figures) -> None:
    for column in COLUMNS:
        text = "-" if figures.get(column) is None else f"{figures[column]:.0f}"
        print(text.rjust(len(column)), end=" ")
    print(flush=True)


def print_warnings(cluster: RunningCluster) -> None:
    for node_id, node in enumerate(cluster.nodes):
        lines = node.log_path.read_text().splitlines()
        warnings = [line for line in lines if " WARN" in line or " ERROR " in line]
        print(f"node {node_id} logged {len(warnings)} warnings and errors", *warnings[:6], sep="\n  ")


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--services", type=int, default=50)
    parser.add_argument("--instances", type=int, default=6, help="clients per service")
    parser.add_argument("--partitions", type=int, default=12, help="partitions per service")
    parser.add_argument(
        "--phases",
        default="0:15,200:10,1000:10,3000:10,10000:10",
        metavar="RATE:SECONDS,...",
        help="total records per second, each for a multiple of 5 s",
    )
    parser.add_argument(
        "--events",
        type=parse_event,
        nargs="+",
        default=[],
        metavar="SECOND:ACTION:NODE",
        help="kill, stop or start a node, at the end of that interval",
    )
    arguments = parser.parse_args()
    for name in chosen_brokers(arguments):
        print(f"\n{name}")
        print(*COLUMNS, flush=True)
        events = sorted(arguments.events, key=lambda event: event.second)
        with running_cluster(name, arguments.nodes) as cluster:
            intervals = run_fleet(
                cluster, arguments.services, arguments.instances, arguments.partitions, arguments.phases
            )
            for figures in intervals:
                if arguments.nodes > 1:
                    figures["under_replicated"] = cluster.under_replicated()
                print_interval(figures)
                while events and events[0].second <= figures["second"]:
                    events.pop(0).apply(cluster)
            print_warnings(cluster)


if __name__ == "__main__":
    main()
