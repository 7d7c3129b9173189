"""A connected confluent-kafka consumer continues after any fault that is followed by a reset."""

from contextlib import closing, suppress

import pytest
from confluent_kafka import Consumer

from pykbroker.errors import ApiError
from pykbroker.testing import Broker, Cluster
from pykbroker.testing.control_port.json_faults import add
from pykbroker.testing.fault_injection.broker_faults import BROKER_FAULTS
from pykbroker.testing.fault_injection.request_faults import REQUEST_FAULTS
from tests.support.faults.clients import FAULT_ARGUMENTS
from tests.support.waiting import DEADLINE_S, eventually

CLUSTER_FAULTS = ["kill", "move_leader"]
PRODUCER_FAULTS = {"expire_transaction", "fence_producer"}
FAULTS = sorted((REQUEST_FAULTS.keys() | BROKER_FAULTS.keys()) - PRODUCER_FAULTS)
CASES = [(Cluster, kind) for kind in CLUSTER_FAULTS + FAULTS] + [(Broker, kind) for kind in FAULTS]
SETTINGS = {
    "group.id": "g",
    "auto.offset.reset": "earliest",
    "enable.auto.commit": False,
    "heartbeat.interval.ms": 100,
    "fetch.wait.max.ms": 50,
    "reconnect.backoff.max.ms": 100,
    "log_level": 0,
}


def wait_for_value(consumer, value):
    def has_arrived():
        message = consumer.poll(0.05)
        return message is not None and message.value() == value

    eventually(has_arrived)


def inject(kafka, kind):
    if kind == "kill":
        kafka.kill(kafka.leader("t"))
    elif kind == "move_leader":
        kafka.move_leader("t")
    else:
        kafka.requests.clear()
        add(kafka.faults, kind, FAULT_ARGUMENTS.get(kind, {}))
    if kind in REQUEST_FAULTS:
        kafka.requests.wait(timeout=DEADLINE_S)
    if kind in ("flush_fails", "disk_full"):
        with suppress(ApiError, OSError):
            kafka.produce("t", "lost")


@pytest.mark.slower
@pytest.mark.parametrize(("start", "kind"), CASES)
def test_consumer_continues_after_a_fault_and_a_reset(start, kind):
    with start() as kafka, closing(Consumer(kafka.client_settings() | SETTINGS)) as consumer:
        kafka.create_topic("t", config={"flush.messages": 1})
        kafka.produce("t", "first")
        consumer.subscribe(["t"])
        wait_for_value(consumer, b"first")
        inject(kafka, kind)
        if kind in CLUSTER_FAULTS:
            kafka.produce("t", "from the new leader")
            wait_for_value(consumer, b"from the new leader")
        kafka.clear()
        kafka.produce("t", "second")
        wait_for_value(consumer, b"second")


@pytest.mark.slower(keep=1)
@pytest.mark.parametrize("deletions", [0, 1, 2])
def test_leader_epochs_continue_after_a_reset_under_any_controller(deletions):
    def epochs(topic):
        return [each.leader_epoch for each in cluster._router.image().topics[topic].partitions]

    with Cluster(settings={"default.replication.factor": 2}) as cluster:
        cluster.create_topic("moved")
        cluster.create_topic("untouched")
        cluster.move_leader("moved")
        (former,) = epochs("moved")
        if deletions:
            cluster.delete_topic("moved")
        if deletions == 2:
            cluster.create_topic("moved")
            assert epochs("moved") == [0]
            cluster.delete_topic("moved")
        cluster.clear()
        cluster.kill(cluster._router.controller().server.id)
        cluster.create_topic("moved", 2)
        cluster.create_topic("untouched")
        assert min(epochs("moved")) > former
        assert epochs("untouched") == [0]


def test_crash_in_one_test_does_not_change_the_leader_epochs_of_the_next():
    def epoch():
        return broker.harness.server.metadata.image.partition("t", 0).leader_epoch

    with Broker() as broker:
        broker.produce("t", "first")
        broker.faults.restart()
        broker.produce("t", "second")
        assert epoch() > 0
        broker.clear()
        broker.produce("t", "third")
        assert epoch() == 0
