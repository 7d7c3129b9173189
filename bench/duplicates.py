"""Count the records that a producer writes twice after `kill -9` of one of three combined nodes.

    python bench/duplicates.py --kafka
    python bench/duplicates.py --idempotent          this must find none

One librdkafka producer writes numbered records with acks=all to 12 partitions with three replicas, one record per request.
It keeps a backlog, so it sends as fast as the cluster accepts. A round fails if a record is missing. A record is *overtaken*
if its first copy follows a later record of its partition, which the retries of such a producer can cause on any broker.
"""

from __future__ import annotations

import sys
import time
from contextlib import closing
from itertools import accumulate

from clients import TIMEOUT_S, Figures, client_config, fresh_topic
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from nodes import RunningCluster, argument_parser, chosen_brokers, running_cluster
from peers import Target
from table import Results, Row, render

NODES = 3
PARTITIONS = 12
BACKLOG = 1000
LOAD_S = 2.0
MEASURE = "kill -9"
ROWS = [
    Row(MEASURE, "duplicates", "duplicated records", False),
    Row(MEASURE, "overtaken", "overtaken records", False),
]


def write_and_kill(cluster: RunningCluster, producer: Producer, topic: str, node_id: int) -> int:
    """Write for LOAD_S, kill a node, and wait for the remaining acknowledgements. Return the number of records."""
    count = 0
    end = time.monotonic() + LOAD_S
    while time.monotonic() < end:
        for _ in range(BACKLOG - len(producer)):
            producer.produce(topic, b"%d" % count, partition=count % PARTITIONS)
            count += 1
        producer.poll(0.001)
    cluster.nodes[node_id].kill9()
    assert not producer.flush(TIMEOUT_S), "records were not acknowledged"
    return count


def read_numbers(target: Target, topic: str) -> list[list[int]]:
    """Return the numbers in each partition."""
    config = client_config(target) | {"group.id": topic, "enable.auto.commit": False}
    numbers: list[list[int]] = [[] for _ in range(PARTITIONS)]
    unfinished = set(range(PARTITIONS))
    deadline = time.monotonic() + TIMEOUT_S
    with closing(Consumer(config | {"enable.partition.eof": True})) as consumer:
        consumer.assign([TopicPartition(topic, index, 0) for index in unfinished])
        while unfinished:
            assert time.monotonic() < deadline, f"{len(unfinished)} partitions were not read to their end"
            for message in consumer.consume(10_000, 0.1):
                if message.error() is None:
                    numbers[message.partition()].append(int(message.value()))
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    unfinished.discard(message.partition())
    return numbers


def run_round(cluster: RunningCluster, node_id: int, is_idempotent: bool) -> Figures:
    target = Target("cluster", cluster.bootstrap)
    config = client_config(target) | {"acks": "all", "enable.idempotence": is_idempotent}
    with fresh_topic(target, PARTITIONS, NODES) as topic:
        producer = Producer(config | {"batch.num.messages": 1, "linger.ms": 0})
        producer.list_topics(topic, timeout=TIMEOUT_S)
        count = write_and_kill(cluster, producer, topic, node_id)
        cluster.nodes[node_id].start()
        cluster.settle()
        numbers = read_numbers(target, topic)

    missing = set(range(count)).difference(*numbers)
    assert not missing, f"{len(missing)} of {count} acknowledged records are missing"
    return {
        "duplicates": sum(map(len, numbers)) - count,
        "overtaken": sum(map(count_overtaken, numbers)),
    }


def count_overtaken(numbers: list[int]) -> int:
    first_copies = list(dict.fromkeys(numbers))
    highest_so_far = accumulate(first_copies, max)
    return sum(number < highest for number, highest in zip(first_copies, highest_so_far, strict=True))


def main() -> int:
    parser = argument_parser(__doc__)
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--idempotent", action="store_true", help="enable the producer's idempotence")
    arguments = parser.parse_args()
    results = Results(chosen_brokers(arguments))
    for name in results.brokers:
        with running_cluster(name, NODES) as cluster:
            for number in range(arguments.rounds):
                results.add(MEASURE, name, run_round(cluster, number % NODES, arguments.idempotent))
    print(render(results, ROWS))
    return 0


if __name__ == "__main__":
    sys.exit(main())
