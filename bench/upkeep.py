"""Measure a broker's work on large data, and its effect on a client that produces one record at a time.

    python bench/upkeep.py --kafka
    python bench/upkeep.py --scale 0.01 --reps 1       a quick run

retention    Retention deletes 1,000 segments. The time runs until their files are gone.
share        One share consumer reads and accepts a million records of 100 bytes.
replica      A new replica copies 2 GB. The other client writes to the leader's broker.
size         The CPU time of an append and of a read at a random offset, in a log of 200 MB and then of 2 GB.
coordinator  A restarted broker loads a million offsets of 10,000 groups. The time runs from when it accepts records.

Each broker has a second one in its cluster only for `replica`. Kafka's first round is discarded, for its JIT compiler,
except for `coordinator`, which restarts it.
"""

from __future__ import annotations

import argparse
import multiprocessing
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from multiprocessing.synchronize import Event
from pathlib import Path
from random import Random

from attacks import Client, small_batch
from clients import TIMEOUT_S, Figures, client_config, configure, fresh_topic, produce
from confluent_kafka import ShareConsumer
from light_client import baseline_rate, produce_until
from peers import Target, make
from procfs import CpuMeter, wait_until_idle
from replicated import KAFKA_VERSION
from table import Results, Row, render

from pykbroker_conformance.harness import rawwire
from pykbroker_conformance.harness.cluster import PykbrokerCluster
from pykbroker_conformance.reference.cluster import KafkaCluster
from wire.messages.alter_partition_reassignments import ReassignablePartition, ReassignableTopic
from wire.messages.fetch import FetchPartition, FetchTopic
from wire.messages.offset_commit import OffsetCommitRequestPartition, OffsetCommitRequestTopic
from wire.messages.offset_fetch import OffsetFetchRequestTopic

SETTINGS = {
    "log.retention.check.interval.ms": "100",
    "log.initial.task.delay.ms": "0",
    "log.segment.delete.delay.ms": "0",
    "offsets.topic.num.partitions": "50",
}
MAX_TASK_S = 600
LARGE_RECORD_BYTES = 10_000
OFFSETS_PER_GROUP = 100
SAMPLED_GROUPS = 500  # enough to include every partition of __consumer_offsets
OPERATIONS = 3000


def observe(target: Target, other: str, is_done: Callable[[], bool]) -> Figures:
    """Produce to the topic `other` until the work is done, and compare the rate with the one afterwards."""
    begin = time.monotonic()

    def is_done_in_time() -> bool:
        assert time.monotonic() < begin + MAX_TASK_S, "the work did not finish"
        return is_done()

    rate, longest_s = produce_until(target, other, is_done_in_time)
    seconds = time.monotonic() - begin
    return {"seconds": seconds, "rate": 100 * rate / baseline_rate(target, other), "wait": 1000 * longest_s}


def wait_for(is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not is_done():
        assert time.monotonic() < deadline, "the preparation did not finish"
        time.sleep(0.01)


def delete_segments(target: Target, other: str, scale: float) -> Figures:
    assert target.process is not None
    with fresh_topic(target, config={"segment.bytes": str(1 << 20)}) as topic:
        produce(target, topic, round(1000 * scale), 600_000)
        directory = next(target.process.work_dir.rglob(f"{topic}-0"))
        wait_until_idle(*target.pids)
        configure(target, topic, "retention.ms", "1")
        return observe(target, other, lambda: len(list(directory.glob("*.log*"))) <= 1)


def consume_shared(config: dict[str, object], topic: str, count: int, started: Event, done: Event) -> None:
    consumer = ShareConsumer(config | {"group.id": topic})
    consumer.subscribe([topic])
    while count > 0:
        if records := consumer.poll(0.1):
            started.set()
            count -= len(records)
    consumer.commit_sync()
    done.set()
    consumer.close()


def read_in_share_group(target: Target, other: str, scale: float) -> Figures:
    count = round(1_000_000 * scale)
    with fresh_topic(target) as topic:
        produce(target, topic, count, 100)
        configure(target, topic, "share.auto.offset.reset", "earliest", kind="group")
        context = multiprocessing.get_context("spawn")
        started = context.Event()
        done = context.Event()
        arguments = client_config(target), topic, count, started, done
        consumer = context.Process(target=consume_shared, args=arguments, daemon=True)
        consumer.start()
        wait_for(started.is_set)
        figures = observe(target, other, done.is_set)
        consumer.join()
        return figures


def copy_to_new_replica(target: Target, other: str, scale: float) -> Figures:
    with fresh_topic(target) as topic, closing(Client(target.bootstrap)) as client:
        metadata = client.metadata(other)
        addresses = {each.node_id: f"{each.host}:{each.port}" for each in metadata.brokers}
        leader = metadata.topics[0].partitions[0].leader_id

        def reassign(replicas: list[int]) -> None:
            partition = ReassignablePartition(partition_index=0, replicas=replicas)
            topics = [ReassignableTopic(name=topic, partitions=[partition])]
            with closing(Client(addresses[metadata.controller_id])) as controller:
                response = controller.call("AlterPartitionReassignments", 0, timeout_ms=30_000, topics=topics)
            assert not response.responses[0].partitions[0].error_code, response

        def isr() -> list[int]:
            return list(client.metadata(topic).topics[0].partitions[0].isr_nodes)

        reassign([leader])
        wait_for(lambda: isr() == [leader])
        produce(target, topic, round(200_000 * scale), LARGE_RECORD_BYTES)
        wait_until_idle(*target.pids)
        reassign([leader, *(addresses.keys() - {leader})])
        return observe(replace(target, bootstrap=addresses[leader]), other, lambda: len(isr()) == 2)


def append_and_read_us(target: Target, topic: str, records: int) -> tuple[float, float]:
    """Return the CPU time of an append, and of a read at a random offset below `records`."""
    wait_until_idle(*target.pids)
    rng = Random(1)
    with closing(Client(target.bootstrap)) as client:
        meter = CpuMeter(*target.pids)
        for _ in range(OPERATIONS):
            assert not client.produce(topic, small_batch()).error_code
        append_us = meter.us_per(OPERATIONS)
        meter = CpuMeter(*target.pids)
        for _ in range(OPERATIONS):
            partition = FetchPartition(
                partition=0, fetch_offset=rng.randrange(records), partition_max_bytes=1
            )
            response = client.call("Fetch", 11, topics=[FetchTopic(topic=topic, partitions=[partition])])
            assert response.responses[0].partitions[0].records
        read_us = meter.us_per(OPERATIONS)
    assert append_us is not None
    assert read_us is not None
    return append_us, read_us


def compare_log_sizes(target: Target, other: str, scale: float) -> Figures:
    records = round(20_000 * scale)
    with fresh_topic(target, config={"segment.bytes": str(16 << 20)}) as topic:
        produce(target, topic, records, LARGE_RECORD_BYTES)
        small_append_us, small_read_us = append_and_read_us(target, topic, records)
        produce(target, topic, 9 * records, LARGE_RECORD_BYTES)
        append_us, read_us = append_and_read_us(target, topic, 10 * records)
    return {"append": append_us / small_append_us, "read": read_us / small_read_us}


def commit_offsets(target: Target, topic: str, groups: list[str]) -> None:
    partitions = [
        OffsetCommitRequestPartition(partition_index=index, committed_offset=1)
        for index in range(OFFSETS_PER_GROUP)
    ]
    topics = [OffsetCommitRequestTopic(name=topic, partitions=partitions)]
    with closing(Client(target.bootstrap)) as client:
        wait_for(lambda: not client.call("FindCoordinator", 2, key=groups[0]).error_code)
        for group in groups:

            def commit(group: str = group) -> bool:
                response = client.call("OffsetCommit", 7, group_id=group, topics=topics)
                return not any(each.error_code for each in response.topics[0].partitions)

            wait_for(commit)


def load_offsets(target: Target, other: str, scale: float) -> Figures:
    process = target.process
    assert process is not None
    groups = [f"group-{number}" for number in range(round(10_000 * scale))]
    with closing(Client(target.bootstrap)) as client:
        is_first_round = not client.create_topic("committed", OFFSETS_PER_GROUP)
    if is_first_round:
        commit_offsets(target, "committed", groups)
    process.restart()
    target.pids = (process.pid,)
    wait_for(lambda: rawwire.partition_errors(target.bootstrap, other, 1) == {0})
    unloaded = groups[-SAMPLED_GROUPS:]
    topics = [OffsetFetchRequestTopic(name="committed", partition_indexes=[0])]
    with closing(Client(target.bootstrap)) as client:

        def is_loaded() -> bool:
            while unloaded:
                response = client.call("OffsetFetch", 5, group_id=unloaded[-1], topics=topics)
                if response.error_code:
                    return False
                assert response.topics[0].partitions[0].committed_offset == 1, response
                unloaded.pop()
            return True

        return observe(target, other, is_loaded)


TASKS = {
    "retention": delete_segments,
    "share": read_in_share_group,
    "replica": copy_to_new_replica,
    "size": compare_log_sizes,
    "coordinator": load_offsets,
}


@contextmanager
def running(broker: str, task: str) -> Iterator[Target]:
    if task != "replica":
        with make(broker, settings=SETTINGS) as process:
            yield Target(broker, process.bootstrap, process, (process.pid,))
        return
    with tempfile.TemporaryDirectory(prefix="upkeep-") as folder:
        if broker == "kafka":
            cluster = KafkaCluster(Path(folder), KAFKA_VERSION, SETTINGS, count=2, tuned_for_speed=True)
        else:
            cluster = PykbrokerCluster(Path(folder), SETTINGS, count=2)
        with cluster:
            yield Target(broker, cluster.nodes[0].bootstrap, None, tuple(node.pid for node in cluster.nodes))


def measure(task: str, results: Results, scale: float, reps: int) -> None:
    with ExitStack() as stack:
        targets = [stack.enter_context(running(broker, task)) for broker in results.brokers]
        others = [stack.enter_context(fresh_topic(target)) for target in targets]
        if targets[-1].name == "kafka" and task != "coordinator":
            TASKS[task](targets[-1], others[-1], scale)
        for _ in range(reps):
            for target, other in zip(targets, others, strict=True):
                results.add(task, target.name, TASKS[task](target, other, scale))


def rows_of(task: str) -> list[Row]:
    if task == "size":
        return [
            Row(
                task,
                name,
                f"size: CPU time of one {name}, large log to small",
                more_is_better=False,
                digits=2,
            )
            for name in ("append", "read")
        ]
    return [
        Row(task, "seconds", f"{task}: s", more_is_better=False, digits=1),
        Row(task, "rate", f"{task}: other client's rate, % of afterwards", more_is_better=True),
        Row(task, "wait", f"{task}: other client's longest wait, ms", more_is_better=False),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--kafka", action="store_true", help="compare with Apache Kafka")
    parser.add_argument("--only", nargs="+", choices=TASKS, default=list(TASKS), help="run only these tasks")
    parser.add_argument("--scale", type=float, default=1.0, help="multiply the amounts of data")
    parser.add_argument("--reps", type=int, default=3, help="rounds (default 3)")
    arguments = parser.parse_args()
    results = Results(["pykbroker", "kafka"] if arguments.kafka else ["pykbroker"])
    for task in arguments.only:
        measure(task, results, arguments.scale, arguments.reps)
    print(render(results, [row for task in arguments.only for row in rows_of(task)]))


if __name__ == "__main__":
    main()
