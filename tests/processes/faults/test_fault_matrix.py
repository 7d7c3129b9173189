"""Inject each fault into each role, with real processes and stock clients. `make test-all` runs only two cases.

    make faults
    make faults ARGS="-k 'leader and killed'"

No acknowledged record may be lost, duplicated or reordered. All partitions must become writable while the fault lasts.
Afterwards all replicas must be in sync and byte for byte identical.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import count
from pathlib import Path

import pytest
from confluent_kafka.admin import NewTopic

from tests.support.faults.history_check import MAX_REPORTED
from tests.support.processes.cluster import BROKERS, ProcessCluster
from tests.support.processes.faults import FAULTS, Victim
from tests.support.processes.network_proxy import ZOOKEEPER
from tests.support.processes.workload import RecordingConsumer, RecordingProducer, read_partitions, violations
from tests.support.waiting import eventually

MESSAGES = int(os.environ.get("FAULT_MESSAGES", "0"))
DEFAULT_MESSAGES = 400
DEFAULT_CASES = [("leader", "disk_failing"), (ZOOKEEPER, "killed")]
"""Neither case waits for a session to expire."""
VICTIMS = "leader", "follower", "controller", ZOOKEEPER
ALL = [(victim, name) for name in FAULTS for victim in VICTIMS]

PARTITIONS = 4
TRAFFIC_S = 12  # The time that writing MESSAGES records takes without a fault.
MIN_RECORDS_PER_SECOND = 300

topics = count(1)


class SharedCluster:
    """A cluster that the cases share. After a case has failed, the next one gets a new cluster."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._numbers = count(1)
        self._cluster: ProcessCluster | None = None
        self._stack = ExitStack()

    def get(self) -> ProcessCluster:
        if self._cluster is None:
            self._cluster = self._stack.enter_context(ProcessCluster(self._folder / f"{next(self._numbers)}"))
        return self._cluster

    def discard(self) -> None:
        self._cluster = None
        self._stack.close()


@pytest.fixture(scope="module")
def shared_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SharedCluster]:
    created = SharedCluster(tmp_path_factory.mktemp("clusters"))
    yield created
    created.discard()


def create_topic(cluster: ProcessCluster) -> tuple[str, dict[str, str]]:
    """Create a topic, and return its name and the node in each role.

    The controller and one other broker each lead half of the partitions, and the third broker only follows.
    """
    controller = cluster.controller()
    leader, follower = (int(each) for each in BROKERS if int(each) != controller)
    name = f"t{next(topics)}"
    assignment = [[leader, controller, follower], [controller, leader, follower]] * (PARTITIONS // 2)
    cluster.admin.create_topics([NewTopic(name, PARTITIONS, replica_assignment=assignment)])[name].result()
    return name, dict(zip(VICTIMS, (str(leader), str(follower), str(controller), ZOOKEEPER), strict=True))


@pytest.mark.slower
@pytest.mark.timeout(900)
@pytest.mark.parametrize(("victim", "fault"), ALL if MESSAGES else DEFAULT_CASES)
def test_clients_continue_and_lose_nothing_during_a_fault(
    shared_cluster: SharedCluster, victim: str, fault: str
) -> None:
    cluster = shared_cluster.get()
    try:
        summary = run_case(cluster, victim, fault, MESSAGES or DEFAULT_MESSAGES)
    except BaseException as error:
        print(f"\n{victim} {fault}: {str(error) or error!r}", flush=True)
        shared_cluster.discard()
        raise
    print(f"\n{victim} {fault}: {summary}", flush=True)


def run_case(cluster: ProcessCluster, victim: str, fault: str, messages: int) -> str:
    """Run one case, and return a summary of its timings. An AssertionError lists all violations."""
    eventually(cluster.is_in_sync)
    topic, names = create_topic(cluster)
    with RecordingConsumer(cluster.bootstrap, topic, topic) as consumer:
        with RecordingProducer(
            cluster.bootstrap, topic, PARTITIONS, max(messages // TRAFFIC_S, MIN_RECORDS_PER_SECOND)
        ) as producer:

            def wait_for_progress() -> float:
                before = [*producer.sent]
                started = time.monotonic()
                eventually(lambda: not producer.stalled_partitions(before), what="writes to all partitions")
                return time.monotonic() - started

            def write(total: int) -> None:
                eventually(lambda: producer.total >= total)

            wait_for_progress()
            write(messages // 3)
            with FAULTS[fault](Victim(cluster, names[victim], wait_for_progress)):
                paused_s = wait_for_progress()
                write(producer.total + messages // 3)
            fault_ended = time.monotonic()
            eventually(cluster.is_in_sync, what="all replicas to be in sync")
            recovery_s = time.monotonic() - fault_ended
            wait_for_progress()
            write(messages)
        stored = [*read_partitions(cluster.bootstrap, topic, PARTITIONS)]
        ends = {index: records[-1][0] + 1 for index, records in enumerate(stored)}
        eventually(lambda: consumer.committed == ends, what="the group to consume all records")
    eventually(cluster.is_in_sync)
    problems = [
        *violations(topic, producer, consumer, stored),
        *cluster.replica_differences(topic, PARTITIONS),
        *cluster.tracebacks(),
    ]
    assert not problems, "\n".join(problems[:MAX_REPORTED])
    cluster.admin.delete_topics([topic])[topic].result()  # The metadata must be writable too.
    return f"writable after {paused_s:.1f} s, in sync {recovery_s:.1f} s after the repair, {producer.total} messages"
