"""Measure how long other clients and a restarted follower wait while 250 producers saturate one node of three.

    python bench/busy_leader.py

Each wait is given in seconds, and in the round trips that a busy producer made meanwhile. "inf" means that it did not end
within --timeout. Kafka is not warmed up, unless you raise --warm-up to two minutes.
"""

from __future__ import annotations

import argparse
import math
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial

from busy_producers import busy_producers
from clients import write_one
from confluent_kafka import Producer
from confluent_kafka.admin import NewTopic
from nodes import RunningCluster, argument_parser, chosen_brokers, running_cluster
from table import Results, Row, render

from pykbroker_conformance.harness import rawwire

BUSY_PARTITIONS = 12
NEW_CLIENTS = 100
# Node 0 is the busy one. It leads one partition of the topic "other", and follows node 1 in the second.
LED = 0
FOLLOWED = 1
TOPICS = [
    NewTopic("busy", BUSY_PARTITIONS, replica_assignment=[[0, 1, 2]] * BUSY_PARTITIONS),
    NewTopic("other", 2, replica_assignment=[[0, 1, 2], [1, 0, 2]]),
]


def connect_together(address: str, timeout_s: float) -> bool:
    """Return whether all new clients get their first response in time."""
    deadline = time.monotonic() + timeout_s
    with ExitStack() as stack:
        try:
            socks = [stack.enter_context(rawwire.connect(address, timeout_s)) for _ in range(NEW_CLIENTS)]
            for sock in socks:
                sock.sendall(rawwire.request(rawwire.API_VERSIONS, 0, 0, b""))
            for sock in socks:
                sock.settimeout(max(0.001, deadline - time.monotonic()))
                rawwire.read_frame(sock)
        except TimeoutError:
            return False
    return True


def measure(cluster: RunningCluster, name: str, results: Results, arguments: argparse.Namespace) -> None:
    cluster.create_topics(TOPICS)
    address = cluster.nodes[0].bootstrap
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    write = partial(write_one, producer, "other")
    for partition in (LED, FOLLOWED):
        assert write(partition), "a write to the idle cluster timed out"

    with busy_producers(address, "busy", BUSY_PARTITIONS, arguments.producers) as round_trips:

        def time_wait(title: str, wait: Callable[..., bool]) -> None:
            begin = time.monotonic()
            trips_before = round_trips.value
            if wait(timeout_s=arguments.timeout):
                figures = {"s": time.monotonic() - begin, "round trips": round_trips.value - trips_before}
            else:
                figures = {"s": math.inf, "round trips": math.inf}
            results.add(title, name, figures)

        time.sleep(arguments.warm_up)
        for size in (1, 900_000):
            time_wait(f"acks=all, {size:,} B, led by the busy node", partial(write, LED, size))
            time_wait(f"acks=all, {size:,} B, followed by it", partial(write, FOLLOWED, size))
        cluster.nodes[1].kill9()
        time_wait("a failover to it", partial(write, FOLLOWED))
        cluster.nodes[1].start()
        time_wait("a restarted follower rejoins", cluster.wait_in_sync)
        time_wait(f"{NEW_CLIENTS} new clients get a response", partial(connect_together, address))


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--producers", type=int, default=250)
    parser.add_argument("--warm-up", type=float, default=8, help="seconds of load before the first wait")
    parser.add_argument("--timeout", type=float, default=40, help="the limit of each wait, in seconds")
    arguments = parser.parse_args()
    results = Results(chosen_brokers(arguments))
    for name in results.brokers:
        with running_cluster(name, 3) as cluster:
            measure(cluster, name, results, arguments)
    rows = [Row(title, unit, f"{title}: {unit}", False, 2) for title, unit in results.figures]
    print(render(results, rows))


if __name__ == "__main__":
    main()
