"""A cluster grows and shrinks with `pykbroker reassign` while its controller and the command are killed.

Meanwhile a producer, a consumer group and a transactional copier run, and no record is lost or duplicated.
"""

from __future__ import annotations

import subprocess
import sys
import threading
from contextlib import ExitStack, closing, contextmanager

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

from pykbroker_conformance.clients import drivers
from pykbroker_conformance.clients.traffic import PARTITIONS, Traffic, started, wait_for_progress
from pykbroker_conformance.frame import BrokerInfo, Kafka
from pykbroker_conformance.harness.cluster import PykbrokerCluster
from tests.support.cli.fixtures import run_plain
from tests.support.cli.reassigning import Operator, small_topics
from tests.support.paths import ROOT
from tests.support.processes.process import ENVIRON, PYKBROKER
from tests.support.waiting import DEADLINE_S, eventually

__all__ = ["run_plain"]

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="the copier needs SIGALRM")


@contextmanager
def copying(bootstrap, source, target):
    """Run the transactional copier, and start it again whenever it gives up."""
    command = [
        sys.executable,
        "-m",
        "tests.support.processes.copier",
        bootstrap,
        source,
        target,
        "1000000000",
        "200",
        "0",
    ]
    stop = threading.Event()

    def supervise():
        while not stop.is_set():
            with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.DEVNULL) as copier:
                while copier.poll() is None and not stop.wait(0.1):
                    pass
                copier.kill()

    thread = threading.Thread(target=supervise)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


@contextmanager
def reassigning(bootstrap, line):
    """Start a command in a process of its own."""
    command = [*PYKBROKER, "reassign", *line.split(), "--execute", "--bootstrap-server", bootstrap]
    with subprocess.Popen(command, env=ENVIRON) as process:
        try:
            yield process
        finally:
            process.kill()


def restart_controller(operator, nodes):
    with operator.connect() as client:
        client.nodes()
        controller = nodes[client.controller]
    controller.kill9()
    controller.start()


def wait_until_in_sync(operator):
    eventually(lambda: all(set(state.in_sync) == state.brokers for state in operator.partitions().values()))


def wait_until_started(operator, before):
    eventually(
        lambda: any(state.replicas != before[each].replicas for each, state in operator.partitions().items())
    )


def committed_values(bootstrap, topic, count):
    """Read at least `count` committed records of partition 0."""
    settings = {"bootstrap.servers": bootstrap, "group.id": "checker", "isolation.level": "read_committed"}
    values = []
    with closing(Consumer(settings)) as consumer:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])

        def has_all():
            values.extend(int(each.value()) for each in consumer.consume(10_000, 0.5) if each.error() is None)
            return len(values) >= count

        eventually(has_all)
    return values


def grow_and_shrink(operator, bootstrap, nodes, add_three_brokers):
    with ExitStack() as stack:
        kafka = stack.enter_context(closing(Kafka(BrokerInfo(bootstrap))))
        driver = stack.enter_context(closing(drivers.make("confluent-kafka", bootstrap)))
        traffic = Traffic(driver, kafka.topic(PARTITIONS, replicas=3), kafka.group())
        operator.create({"copies": [[0, 1, 2]]})
        stack.enter_context(started([traffic]))
        stack.enter_context(copying(bootstrap, traffic.topic.name, "copies"))
        committed_values(bootstrap, "copies", 1)
        add_three_brokers()

        # The first command is killed, and the second one continues.
        before = operator.partitions()
        with reassigning(bootstrap, "balance --throttle 1"):
            wait_until_started(operator, before)
        assert operator.throttles()
        before = operator.partitions()
        with reassigning(bootstrap, "balance --throttle 100000000") as command:
            wait_until_started(operator, before)
            restart_controller(operator, nodes)
            assert command.wait(DEADLINE_S) == 0
        wait_until_in_sync(operator)
        for counts in operator.replicas(), operator.leaders():
            assert counts.keys() == set(range(6))
            assert max(counts.values()) - min(counts.values()) <= 1
        assert operator.throttles() == {}
        wait_for_progress([traffic])

        before = operator.partitions()
        with reassigning(bootstrap, "drain 3 4 5") as command:
            wait_until_started(operator, before)
            restart_controller(operator, nodes)
            assert command.wait(DEADLINE_S) == 0
        wait_until_in_sync(operator)
        assert operator.replicas().keys() == {0, 1, 2}
        wait_for_progress([traffic])

        with closing(Kafka(BrokerInfo(bootstrap))) as checker:
            traffic.finish(checker)
        expected = list(range(0, traffic.acknowledged, PARTITIONS))
        assert committed_values(bootstrap, "copies", len(expected)) == expected


@pytest.mark.slower
@pytest.mark.timeout(900)
def test_no_record_is_lost_or_duplicated_while_a_cluster_grows_and_shrinks(tmp_path, run_plain, monkeypatch):
    settings = {"min.insync.replicas": "2", "group.initial.rebalance.delay.ms": "0"}
    with PykbrokerCluster(tmp_path, settings) as cluster:
        operator = Operator(run_plain, monkeypatch, cluster.bootstrap)
        operator.create(small_topics(150, brokers=3, factor=3))
        grow_and_shrink(operator, cluster.bootstrap, cluster.nodes, lambda: [cluster.add() for _ in range(3)])
